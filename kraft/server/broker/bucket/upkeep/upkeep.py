"""The part that runs the jobs between the rounds, while this broker is the backup coordinator."""

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Final

from kafkawire.errors import KafkaError
from kraft.server.broker.bucket.access import BucketAccess
from kraft.server.broker.bucket.rounds.calls import Calls
from kraft.server.broker.bucket.upkeep.deletion_guard import DeletionGuard
from kraft.server.broker.bucket.upkeep.expiry import Expiry
from kraft.server.broker.bucket.upkeep.keeping import Keeping
from kraft.server.broker.bucket.upkeep.kept_records import record_listed_points
from kraft.server.broker.bucket.upkeep.origins import OriginCopies
from kraft.server.broker.bucket.upkeep.repacking import Repacking
from kraft.server.broker.part import Part, Stage
from logstore.remote.extents import BucketError
from metadata.configs.bucket_keys import BACKUP_INTERVAL

LONGEST_CHECK_INTERVAL: Final = 30.0
MAX_SKIPPED_CHECKS: Final = 16
"""A failed attempt may have cost many requests, so the pauses double up to this number of intervals."""


class Upkeep(Part):
    """A former coordinator may finish its work beside the new one: the controller orders the two."""

    runs_from = Stage.UNFENCED

    def __init__(
        self, access: BucketAccess, calls: Calls, repacking: Repacking, keeping: Keeping, guard: DeletionGuard
    ) -> None:
        self._guard = guard
        self._access = access
        self._calls = calls
        self._repacking = repacking
        self._keeping = keeping

    async def run(self) -> None:
        """See `Part`."""
        access = self._access
        calls = self._calls
        async with asyncio.TaskGroup() as group:
            group.create_task(
                self._serve("expiry", lambda: Expiry(access, calls, self._keeping, self._guard).run_if_due)
            )
            group.create_task(self._serve("repacking", self._new_repacking))
            group.create_task(self._serve("copying", lambda: OriginCopies(access, calls).run_if_due))
            group.create_task(self._serve("the schedule", self._new_schedule))
            group.create_task(self._serve("keeping", lambda: partial(record_listed_points, access, calls)))

    def _new_repacking(self) -> Callable[[], Awaitable[None]]:
        self._repacking.restart()
        return self._repacking.survey_if_due

    def _new_schedule(self) -> Callable[[], Awaitable[None]]:
        self._keeping.restart_schedule()
        return self._keeping.follow_schedule

    async def _serve(self, subject: str, new_work: Callable[[], Callable[[], Awaitable[None]]]) -> None:
        """Each job follows the coordinator's role by itself: the other job may sleep through a change."""
        while True:
            while not self._access.coordinated_url:
                await self._access.base.metadata.changed()
            await self._repeat(self._access.coordinated_url, subject, new_work())

    async def _repeat(self, url: str, subject: str, work: Callable[[], Awaitable[None]]) -> None:
        access = self._access
        intervals = 1
        while access.coordinated_url == url:
            try:
                await work()
                problem = None
                intervals = 1
            except (BucketError, KafkaError) as error:
                cause = error.message if isinstance(error, KafkaError) else error
                problem = f"{subject} is blocked: {cause}"
                intervals = min(2 * intervals, MAX_SKIPPED_CHECKS)
            access.note_problem(subject, problem, delays_backup=subject == "copying")
            interval = access.base.configuration.current(access.image, BACKUP_INTERVAL) / 1000
            await asyncio.sleep(intervals * min(interval, LONGEST_CHECK_INTERVAL))
        access.note_problem(subject, None)
