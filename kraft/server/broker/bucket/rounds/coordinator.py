"""The backup coordinator: runs a round in each `backup.interval.ms`, and on request.

Two coordinators at once are harmless, since the controller commits one catalog for each number.
"""

import asyncio
import contextlib
from math import inf
from typing import Final

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.private.backups import CreatedBackup
from kraft.server.backoff import Backoff
from kraft.server.broker.bucket.access import BucketAccess
from kraft.server.broker.bucket.rounds.calls import CREATE, REPORT, Calls, Outcome, serving_brokers
from kraft.server.broker.bucket.rounds.round import Result, RoundRunner
from kraft.server.broker.bucket.rounds.status import STATUS_TIMEOUT, restore_point
from kraft.server.broker.bucket.upkeep.deletion_guard import DeletionGuard
from kraft.server.broker.bucket.upkeep.repacking import Repacking
from kraft.server.broker.part import Part, Stage
from logstore.remote.extents import BucketError
from metadata.configs.bucket_keys import BACKUP_INTERVAL
from metadata.delta import MetadataDelta

FIRST_PAUSE: Final = 0.25
LONGEST_PAUSE: Final = 30.0
"""Seconds between failing rounds."""
CREATE_WAIT: Final = 3.0
"""Seconds for which a call waits for its restore point."""
ABANDONED_AFTER: Final = 20.0
ABSENT_AFTER: Final = 15.0
"""Seconds until a silent broker is a problem. A broker that stops or starts is fenced or replies earlier."""


class BackupCoordinator(Part):
    """Runs a `Tenure` while this broker is the coordinator."""

    runs_from = Stage.UNFENCED

    def __init__(
        self, access: BucketAccess, calls: Calls, repacking: Repacking, guard: DeletionGuard
    ) -> None:
        self._access = access
        self._calls = calls
        self._repacking = repacking
        self._guard = guard
        self._tenure: Tenure | None = None
        calls.serve(CREATE, self._create)

    async def run(self) -> None:
        """See `Part`."""
        async with asyncio.TaskGroup() as group:
            while True:
                url = self._access.coordinated_url
                self._tenure = (
                    Tenure(self._access, self._calls, self._repacking, self._guard) if url else None
                )
                task = group.create_task(self._tenure.run()) if self._tenure else None
                while self._access.coordinated_url == url:
                    await self._access.base.metadata.changed()
                if task is not None:
                    task.cancel()
                    await asyncio.wait([task])
                    self._repacking.restart()  # its failures are the next coordinator's to find and report

    def metadata_changed(self, delta: MetadataDelta) -> None:
        """See `Part`."""
        if self._tenure is not None:
            self._tenure.metadata_changed(delta)

    async def _create(self, ticket: str) -> CreatedBackup:
        if self._tenure is None:
            raise KafkaError(ErrorCode.NOT_COORDINATOR, "the backup coordinator is changing")
        return await self._tenure.create(ticket)


class Tenure:
    """The time in which this broker coordinates one bucket. Schedules the rounds.

    Each request for a restore point gets the next number, and its caller repeats that number in a ticket
    until the request is served. One successful round serves all requests that came before its first attempt.
    """

    def __init__(
        self, access: BucketAccess, calls: Calls, repacking: Repacking, guard: DeletionGuard
    ) -> None:
        self._woken = asyncio.Event()
        """Set to have the time of the next round reconsidered."""
        self._access = access
        self._calls = calls
        self._now = access.base.clock.monotonic
        self._rounds = RoundRunner(access, calls, repacking, guard)
        self._token = access.token()
        self._asked = 0
        """The number of the last request."""
        self._serving = 0
        """The last request that the current attempts will serve."""
        self._served = 0
        """The last request that has its restore point."""
        self._asked_at = -inf
        self._asked_before_round = 0
        self._round_ended = asyncio.Condition()
        self._has_new_broker = False
        self._failing_since: dict[str, float] = {}

    def metadata_changed(self, delta: MetadataDelta) -> None:
        """Follow a new interval. A broker that returns gets a round at once, and with it the backup's age."""
        self._has_new_broker |= any(
            new and new.active and not (old and old.active) for old, new in delta.brokers.values()
        )
        if self._has_new_broker or delta.old.configs is not delta.new.configs:
            self._woken.set()

    async def create(self, ticket: str) -> CreatedBackup:
        """Wait a little for the ticket's restore point. Another tenure's ticket counts as a new request."""
        token, _, text = ticket.partition("-")
        is_own_ticket = token == self._token and text.isdecimal() and len(text) < 20
        number = int(text) if is_own_ticket else 0
        if not 0 < number <= self._asked:
            self._asked += 1
            number = self._asked
        self._asked_at = self._now()
        self._woken.set()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(CREATE_WAIT), self._round_ended:
                await self._round_ended.wait_for(lambda: self._served >= number)
        point = restore_point(self._access.image) if self._served >= number else None
        return CreatedBackup(f"{self._token}-{number}", point)

    @property
    def _is_asked(self) -> bool:
        return self._served < self._asked and self._now() < self._asked_at + ABANDONED_AFTER

    async def run(self) -> None:
        """Run rounds until cancelled."""
        backoff = Backoff(FIRST_PAUSE, LONGEST_PAUSE)
        try:
            while True:
                began = self._now()
                result = await self._serve(began)
                has_succeeded = result.is_current and not result.lags
                if has_succeeded or result.has_backlog:
                    backoff.reset()
                    await self._rest(began, 0.0 if result.has_backlog else None)
                else:
                    await self._rest(began, backoff.next())
        finally:
            self._note({}, {})

    async def _serve(self, began: float) -> Result:
        is_asked = self._is_asked
        self._has_new_broker = False
        self._asked_before_round = self._asked
        if self._serving == self._served:  # until then, later requests must not move the awaited log ends
            self._serving = self._asked
        result = await self._round(f"{self._token}-{self._serving}" if is_asked else "")
        outcome = Outcome(self._now() - began if result.is_current else None, result.lags)
        reports = dict.fromkeys(serving_brokers(self._access.image), outcome)
        await self._calls.ask_each(REPORT, reports, STATUS_TIMEOUT)
        if is_asked and result.is_current and not result.lags:
            self._served = self._serving
            async with self._round_ended:
                self._round_ended.notify_all()
        return result

    async def _round(self, ticket: str) -> Result:
        try:
            async with self._access.round_lock:
                result = await self._rounds.run(ticket)
        except (BucketError, KafkaError) as error:
            cause = error.message if isinstance(error, KafkaError) else str(error)
            self._note(
                self._rounds.problems | {"backup": f"no new restore point: {cause}"}, self._rounds.absences
            )
            return Result()
        self._note(self._rounds.problems, self._rounds.absences)
        return result

    def _note(self, problems: dict[str, str], absences: dict[str, str]) -> None:
        """A problem counts from its second round on, since each start or stop of a broker may fail one."""
        now = self._now()
        lines = problems | absences
        for subject, since in self._failing_since.items():
            if subject not in absences or now - since >= ABSENT_AFTER:
                self._access.note_problem(subject, lines.get(subject))
        self._failing_since = {subject: self._failing_since.get(subject, now) for subject in lines}

    async def _rest(self, began: float, retry_after: float | None) -> None:
        ended = self._now()
        with contextlib.suppress(TimeoutError):
            while True:
                self._woken.clear()
                pause = self._pause(ended - began, retry_after)
                async with asyncio.timeout(max(0.0, ended + pause - self._now())):
                    await self._woken.wait()

    def _pause(self, duration: float, retry_after: float | None) -> float:
        if self._has_new_broker:
            return FIRST_PAUSE
        if self._asked > self._asked_before_round:  # a last round has no time for the pause of a retry
            return 0.0
        access = self._access
        interval = (
            0 if self._is_asked else access.base.configuration.current(access.image, BACKUP_INTERVAL) / 1000
        )
        if retry_after is not None:
            return min(retry_after, max(interval, CREATE_WAIT))
        # A point is one round old when it is stored, and serves until the next round has ended. With an
        # interval of 30 s and rounds of 5 s, a pause of 20 s keeps the backup's age within the interval.
        return max(interval - 2 * duration, interval / 10)
