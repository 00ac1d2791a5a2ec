"""Tracks broker liveness on the active controller. This soft state is never written to the log.

A controller failover discards all sessions. The new controller gives each unfenced broker a short time to
make contact.
"""

from uuid import UUID

import msgspec
from msgspec.structs import replace

from metadata.controller.deadlines import Deadlines
from metadata.controller.decision import ControllerConfig
from metadata.disk_use import DiskUse
from metadata.image import BrokerState, MetadataImage

MAX_DUPLICATES = 16
"""Clones of one broker that the controller remembers."""


class Unconfirmed(msgspec.Struct, frozen=True):
    """Unfenced, but without contact since this controller took over or resumed from a pause."""

    until: float


class Alive(msgspec.Struct, frozen=True):
    """In contact. The session expires at `until` unless it is renewed."""

    until: float


class Disconnected(msgspec.Struct, frozen=True):
    """The stream broke. Only a new stream renews the session: a heartbeat may predate the crash."""

    until: float


Contact = Unconfirmed | Alive | Disconnected


class BrokerSession(msgspec.Struct, frozen=True):
    """One incarnation of a broker.

    `metadata_offset` is its last reported offset. All brokers must apply `shutdown_offset` before this broker
    may stop; -1 means not shutting down.
    """

    epoch: int
    contact: Contact
    metadata_offset: int = -1
    shutdown_offset: int = -1
    disks: tuple[DiskUse, ...] = ()


class DuplicateBroker(msgspec.Struct, frozen=True):
    """A process that was refused `since` that time, because a broker with the same directories ran elsewhere.

    The process is a clone if that broker made contact much later. Otherwise the broker's disk may have moved.
    """

    incarnation: UUID
    since: float
    is_clone: bool = False


class Sessions:
    """The session of every broker that may be alive, fenced or not. Times are monotonic seconds."""

    def __init__(self, config: ControllerConfig, image: MetadataImage, now: float) -> None:
        self._config = config
        self._sessions: dict[int, BrokerSession] = {}
        self._expiries = Deadlines()
        self._awaited: dict[int, int] = {}
        """For a broker that shuts down: the last broker that was seen to lack its handover."""
        self._duplicates: dict[int, dict[UUID, DuplicateBroker]] = {}
        for broker in image.brokers.values():
            if broker.state is not BrokerState.FENCED:
                leaving = broker.state is BrokerState.SHUTTING_DOWN
                session = BrokerSession(
                    broker.epoch,
                    Unconfirmed(now + config.takeover_grace),
                    shutdown_offset=image.offset if leaving else -1,
                )
                self._put(broker.broker_id, session)

    def _put(self, broker_id: int, session: BrokerSession) -> None:
        self._sessions[broker_id] = session
        self._expiries.put(broker_id, session.contact.until)

    def start(self, broker_id: int, epoch: int, now: float) -> None:
        """Start the session of a broker that has registered."""
        self._put(broker_id, BrokerSession(epoch, self._alive(now)))

    def record_heartbeat(self, broker_id: int, epoch: int, metadata_offset: int, now: float) -> None:
        """Record a heartbeat."""
        duplicates = self._duplicates.get(broker_id, {})
        for duplicate in duplicates.values():
            if now - duplicate.since >= self._config.session_timeout:
                duplicates[duplicate.incarnation] = replace(duplicate, is_clone=True)
        session = self._sessions.get(broker_id)
        if session is None or session.epoch != epoch:
            session = BrokerSession(epoch, self._alive(now))
        contact = session.contact if isinstance(session.contact, Disconnected) else self._alive(now)
        self._put(broker_id, replace(session, contact=contact, metadata_offset=metadata_offset))

    def connected(self, broker_id: int, epoch: int, now: float) -> None:
        """Record that the broker's stream is open."""
        session = self._sessions.get(broker_id)
        if session is None or session.epoch != epoch:
            session = BrokerSession(epoch, self._alive(now))
        self._put(broker_id, replace(session, contact=self._alive(now)))

    def disconnected(self, broker_id: int, epoch: int, now: float) -> None:
        """Record that the broker's stream broke. Ignored for another incarnation's session."""
        session = self._sessions.get(broker_id)
        if session is not None and session.epoch == epoch and not isinstance(session.contact, Disconnected):
            until = min(now + self._config.disconnect_grace, session.contact.until)
            self._put(broker_id, replace(session, contact=Disconnected(until)))

    def metadata_offset(self, broker_id: int) -> int:
        """The last applied metadata offset that the broker reported, or -1."""
        session = self._sessions.get(broker_id)
        return -1 if session is None else session.metadata_offset

    def record_disks(self, broker_id: int, disks: tuple[DiskUse, ...]) -> None:
        """Record the disk use from a heartbeat. Ignored for a broker without a session."""
        if (session := self._sessions.get(broker_id)) is not None:
            self._put(broker_id, replace(session, disks=disks))

    def disks(self, broker_id: int) -> tuple[DiskUse, ...]:
        """The disk use that the broker reported last; empty if unknown."""
        session = self._sessions.get(broker_id)
        return () if session is None else session.disks

    def shutting_down(self, broker_id: int, offset: int) -> None:
        """Record that a controlled shutdown began, with records up to `offset`."""
        self._put(broker_id, replace(self._sessions[broker_id], shutdown_offset=offset))

    def may_stop(self, broker_id: int, image: MetadataImage) -> bool:
        """Whether the broker and all active brokers have applied its leadership handover."""
        session = self._sessions[broker_id]

        def lags(other: int) -> bool:
            known = self._sessions.get(other)
            is_behind = known is not None and known.metadata_offset < session.shutdown_offset
            return is_behind and image.is_active(other)

        if session.metadata_offset < session.shutdown_offset or lags(self._awaited.get(broker_id, -1)):
            return False
        self._awaited[broker_id] = next(filter(lags, self._sessions), -1)
        return self._awaited[broker_id] < 0

    def extend_after_pause(self, now: float, paused: float) -> None:
        """Briefly extend sessions that expired while this controller did not run for `paused` seconds.

        Their heartbeats may still be unread.
        """
        until = now + min(paused, self._config.takeover_grace)
        for broker_id in self.expired(now):
            session = self._sessions[broker_id]
            if isinstance(session.contact, Alive):
                self._put(broker_id, replace(session, contact=Unconfirmed(until)))

    def end(self, broker_id: int) -> None:
        """End the session of a fenced or removed broker."""
        self._sessions.pop(broker_id, None)
        self._awaited.pop(broker_id, None)
        self._expiries.drop(broker_id)

    def occupied(self, broker_id: int, now: float) -> bool:
        """Whether a live process may hold this id, which blocks other registrations."""
        session = self._sessions.get(broker_id)
        return session is not None and isinstance(session.contact, Alive) and now < session.contact.until

    def duplicate(self, broker_id: int, incarnation: UUID, now: float) -> DuplicateBroker | None:
        """What is known of a process that claims the directories of a broker at another address.

        None if the process has not met that broker alive.
        """
        duplicates = self._duplicates.setdefault(broker_id, {})
        if incarnation not in duplicates and self.occupied(broker_id, now):
            if len(duplicates) >= MAX_DUPLICATES:
                del duplicates[next(iter(duplicates))]
            duplicates[incarnation] = DuplicateBroker(incarnation, now)
        return duplicates.get(incarnation)

    def expired(self, now: float) -> list[int]:
        """Brokers whose session has expired."""
        return self._expiries.due(now)

    def next_deadline(self) -> float:
        """The earliest session expiry; infinity without sessions."""
        return self._expiries.earliest()

    def _alive(self, now: float) -> Alive:
        return Alive(now + self._config.session_timeout)
