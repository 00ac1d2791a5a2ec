"""A broker's lifecycle at the controller: registered, fenced, serving, shutting down.

Each process registers as a new incarnation and gets a broker epoch. Heartbeats with that epoch renew its
session. The controller unfences the broker once it has caught up with the metadata.
"""

import asyncio
import contextlib
from collections.abc import Callable

import msgspec
from msgspec.structs import replace

from kafkawire.errors import ErrorCode, KafkaError
from kraft.process.clock import Clock
from kraft.process.events import Events
from kraft.server.broker.cluster.controller_client import ControllerClient
from metadata.calls import COPIED
from metadata.controller.commands.all_commands import (
    BrokerHeartbeat,
    BrokerHeartbeatReply,
    LogDirsReport,
    RegisterBroker,
    RegisterBrokerReply,
    ShortenedLog,
)
from metadata.disk_use import DiskUse
from replication.leaderless import LeaderlessReplicas

_RETRY_BACKOFF = 0.05
_REJOIN_KEY = "broker.rejoin.epoch"
"""The controller names this key only to a removed broker. Its error codes have other causes too."""
_CHECK_MOUNTS = "Unless you have changed the disks on purpose, check log.dirs and the mounts."
_MOUNT_OR_ACCEPT = (
    "Mount the disk or correct log.dirs, and restart the broker. If the disk is gone, accept the loss with "
    "`kraft elect --unclean --execute`."
)

LEAVING_INTERVAL = 0.05
"""Seconds between the heartbeats of a broker that shuts down."""
RECONNECT_TIME = 1.0
"""Seconds for which a broker that shuts down waits for lost links to the controllers: two redials."""
HEARTBEATS_PER_SESSION = 3
"""Heartbeat attempts per session timeout. The controller may be paused while another controller is active."""


class HeartbeatSettings(msgspec.Struct, frozen=True):
    """Seconds: broker.heartbeat.interval.ms, and how long one heartbeat may take."""

    interval: float
    timeout: float


def heartbeat_settings(interval: float, session_timeout: float) -> HeartbeatSettings:
    """Fit the heartbeats into a session, which is shorter by default than Kafka's."""
    return HeartbeatSettings(min(interval, session_timeout / 2), session_timeout / HEARTBEATS_PER_SESSION)


class BrokerSupersededError(Exception):
    """The broker must stop: another process has its id, it was unregistered, or the quorum was recovered."""


class CopiedNodeError(BrokerSupersededError):
    """The node is a clone, and its original runs. Its files must not be used again."""


_CONTROLLER_ERRORS = frozenset({ErrorCode.REQUEST_TIMED_OUT, ErrorCode.UNKNOWN_SERVER_ERROR})
"""Errors of the controller itself. The broker retries them, although clients would not."""


class HeartbeatSources(msgspec.Struct, frozen=True):
    """Asked for each heartbeat."""

    metadata_offset: Callable[[], int]
    limps: Callable[[], bool]
    """Whether the disk has stalled recently."""
    disk_use: Callable[[], tuple[DiskUse, ...]]


class BrokerLifecycle:
    """Registers and sends heartbeats."""

    def __init__(
        self,
        broker_id: int,
        controller: ControllerClient,
        settings: HeartbeatSettings,
        sources: HeartbeatSources,
        leaderless: LeaderlessReplicas,
        clock: Clock,
        on_reply: Callable[[float, int], None],
    ) -> None:
        self._broker_id = broker_id
        self._controller = controller
        self._settings = settings
        self._sources = sources
        self._leaderless = leaderless
        self._clock = clock
        self._is_older_copy = False
        self._wants_shutdown = False
        self._wake = asyncio.Event()
        self._may_stop = asyncio.Event()
        self.unfenced = asyncio.Event()
        self.shortened_logs: tuple[ShortenedLog, ...] = ()
        self.unknown_leader_epoch = -1
        """Sent with each heartbeat; see `BrokerHeartbeat`."""
        self.unreachable: tuple[int, ...] = ()
        """Sent with each heartbeat; see `BrokerHeartbeat`."""
        self.unreachable_from: tuple[int, ...] = ()
        """From the last reply; see `BrokerHeartbeatReply`."""
        self._log_dirs_report: LogDirsReport | None = None
        self.on_unregistered: list[Callable[[], None]] = []
        """Called each time that the controller refuses an unregistered broker. May raise to stop the node."""
        self._on_reply = on_reply
        """Called with the time at which a heartbeat was sent, and the metadata offset of its reply."""
        self.removal_advice = ""
        """What an unregistered broker says in place of the controller's advice, if anything."""
        self._events = Events("broker")

    async def register(self, registration: RegisterBroker) -> int:
        """Register with the active controller, retrying forever; returns the broker epoch.

        Raises CopiedNodeError, and KafkaError for a permanent error, such as a wrong cluster id.
        """
        waits_for: ErrorCode | None = None
        while True:
            registration = replace(registration, wall_ms=self._clock.wall_ms())
            try:
                reply = await self._controller.call(registration, self._settings.timeout)
            except KafkaError as error:
                if (error.message or "").startswith(COPIED):
                    raise CopiedNodeError(error.message) from None
                if unregistered := error.code is ErrorCode.BROKER_ID_NOT_REGISTERED:
                    for observer in self.on_unregistered:
                        observer()
                if waits_for is not error.code:
                    waits_for = error.code
                    self._log_or_raise(error)
                takes_long = unregistered or error.code is ErrorCode.INVALID_TIMESTAMP
                await asyncio.sleep(self._settings.interval if takes_long else _RETRY_BACKOFF)
                continue
            assert isinstance(reply, RegisterBrokerReply)
            self._controller.broker_epoch = reply.broker_epoch
            self._events.info("broker.registered", epoch=reply.broker_epoch)
            if reply.missing_log_dirs or reply.waiting_partitions:
                self._events.warning(
                    "broker.log_dirs_missing",
                    directories=reply.missing_log_dirs,
                    offline_partitions=reply.waiting_partitions,
                    reason="a log directory of an earlier start is empty, replaced or not in log.dirs, "
                    "or has lost the folder of a partition",
                    advice=_MOUNT_OR_ACCEPT if reply.waiting_partitions else _CHECK_MOUNTS,
                )
            self._is_older_copy = reply.is_older_copy
            if reply.is_older_copy:
                self._events.warning(
                    "broker.older_copy",
                    reason="the log directories are from a shutdown before the broker's last start, "
                    "so their logs may lack records",
                )
            return reply.broker_epoch

    def _log_or_raise(self, error: KafkaError) -> None:
        """Log a retriable error in one line, or raise a permanent error."""
        if error.code is ErrorCode.DUPLICATE_BROKER_REGISTRATION:
            self._events.info("broker.waits_for_old_session", reason=error.message)
        elif error.code is ErrorCode.BROKER_ID_NOT_REGISTERED:
            # The process stays up: it may be a controller too, which the quorum needs.
            self._events.error("broker.unregistered", reason=self._reason(error))
        elif error.code is ErrorCode.INVALID_TIMESTAMP:
            self._events.error("broker.waits_for_clock", reason=error.message)
        elif error.code in _CONTROLLER_ERRORS or error.code.retriable:
            self._events.warning("broker.waits_for_controller", reason=error.message or error.code.name)
        else:
            raise error

    def _reason(self, error: KafkaError) -> str | None:
        is_removed = _REJOIN_KEY in (error.message or "")
        return self.removal_advice if is_removed and self.removal_advice else error.message

    @property
    def has_due_reports(self) -> bool:
        """Whether the controller waits for log ends. The logs of a fenced broker do not compete."""
        return self.unfenced.is_set() and self._leaderless.has_due_reports

    def heartbeat_now(self) -> None:
        """Send a heartbeat now, because the broker's state or the active controller has changed."""
        self._wake.set()
        self._controller.retry_now()

    def report_log_dirs(self, report: LogDirsReport | None) -> None:
        """Send this report with each heartbeat, beginning now."""
        self._log_dirs_report = report
        if report is not None:
            self.heartbeat_now()

    async def run(self) -> None:
        """Send heartbeats until cancelled. Raises BrokerSupersededError.

        The interval counts from a heartbeat's start. A busy broker sees the reply late, when the session is
        already running out.
        """
        loop = asyncio.get_running_loop()
        while True:
            self._wake.clear()
            sent_at = loop.time()
            try:
                await self._send_heartbeat()
            except KafkaError as error:
                if error.code in (ErrorCode.STALE_BROKER_EPOCH, ErrorCode.BROKER_ID_NOT_REGISTERED):
                    raise BrokerSupersededError(
                        f"broker {self._broker_id} has lost its registration: {self._reason(error)}"
                    ) from error
                self._events.warning("heartbeat.failed", reason=error.message or error.code.name)
                await asyncio.sleep(_RETRY_BACKOFF)
                continue
            if self.has_due_reports:
                continue
            timer = loop.call_at(sent_at + self._settings.interval, self._wake.set)
            try:
                await self._wake.wait()
            finally:
                timer.cancel()

    async def _send_heartbeat(self) -> None:
        sent_at = self._clock.monotonic()
        log_ends = self._leaderless.take_reports(sent_at) if self.unfenced.is_set() else ()
        heartbeat = BrokerHeartbeat(
            self._broker_id,
            self._controller.broker_epoch,
            self._sources.metadata_offset(),
            want_shutdown=self._wants_shutdown,
            limps=self._sources.limps(),
            unknown_leader_epoch=self.unknown_leader_epoch,
            shortened_logs=self.shortened_logs,
            unreachable=self.unreachable,
            disks=self._sources.disk_use(),
            log_dirs_report=self._log_dirs_report,
            log_ends=log_ends,
            is_older_copy=self._is_older_copy and bool(log_ends),
            wall_ms=self._clock.wall_ms(),
        )
        reply = await self._controller.call(heartbeat, self._settings.timeout)
        assert isinstance(reply, BrokerHeartbeatReply)
        self._on_reply(sent_at, reply.metadata_offset)
        self.unreachable_from = reply.unreachable_from
        if reply.should_shutdown:
            self._may_stop.set()
        if reply.is_fenced == self.unfenced.is_set():
            self._events.info("broker.fenced" if reply.is_fenced else "broker.unfenced")
        if reply.is_fenced:
            self.unfenced.clear()
        else:
            if not self.unfenced.is_set():
                self._leaderless.begin_round()
            self.shortened_logs = ()
            self.unfenced.set()

    async def leave(self, timeout: float, is_abandoned: Callable[[float], bool]) -> bool:
        """Request a controlled shutdown. Returns whether the leaderships moved within `timeout` seconds.

        The wait ends early once no controller can grant it. `is_abandoned` gets the seconds waited so far.
        """
        self._wants_shutdown = True
        self._settings = replace(self._settings, interval=min(self._settings.interval, LEAVING_INTERVAL))
        self.heartbeat_now()
        now = asyncio.get_running_loop().time
        began = now()
        while not self._may_stop.is_set():
            waited = now() - began
            if waited >= timeout or (waited >= LEAVING_INTERVAL and is_abandoned(waited)):
                self._events.warning("broker.left_uncontrolled", waited=round(min(waited, timeout), 2))
                return False
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(LEAVING_INTERVAL):
                    await self._may_stop.wait()
        return True
