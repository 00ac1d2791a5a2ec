"""The state of the backup, as any broker gives it to clients and metrics."""

import asyncio
import contextlib
from collections.abc import Callable
from math import inf
from typing import Final

from msgspec.structs import replace

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.private.backups import (
    KEPT_FAULT,
    BackupProblem,
    BackupStatus,
    CreatedBackup,
    RestorePoint,
    TopicInBucket,
)
from kafkawire.steps import Steps
from kraft.process.events import Events
from kraft.server.broker.bucket.access import BucketAccess
from kraft.server.broker.bucket.checks.kept_checks import missing_point_line
from kraft.server.broker.bucket.checks.scrubber import Scrubber
from kraft.server.broker.bucket.checks.wording import damage_lines
from kraft.server.broker.bucket.problems import backup_end, gather_problems
from kraft.server.broker.bucket.rounds.calls import CREATE, REPORT, Calls, Outcome
from logstore.remote.extents import BucketError
from metadata.configs.bucket_keys import BACKUP_INTERVAL, BACKUP_RETENTION, KEEP_PERIODS, STORE_URL, keep_key
from metadata.controller.bucket.urls import move_target
from metadata.controller.commands.bucket_commands import ConfirmMetadata
from metadata.controller.settings.tiering import is_left_out, is_tiered
from metadata.image import MetadataImage
from metadata.levels import Level, require
from replication.backups.expiry import forgetting_bound_ms
from replication.backups.names import CatalogName
from replication.backups.rounds import Lag, coordinator_of, is_coordinator

STATUS_TIMEOUT: Final = 2.0
RETRY_PAUSE: Final = 0.2
"""Seconds before a client learns that no coordinator has taken its request."""
CHECK_TIMEOUT: Final = 3.0
"""Seconds for the check of a requested restore point."""
MENDING_WAIT: Final = 0.5
"""Seconds for which a request waits for the end of known damage, before the client asks again."""
LOG_AFTER: Final = 10.0
LOG_EVERY: Final = 600.0
"""Seconds until partitions that stay behind are logged, and between such lines."""

IsVisible = Callable[[str], bool]


def restore_point(image: MetadataImage) -> RestorePoint | None:
    """The newest restore point."""
    name = CatalogName.parse(image.bucket.restore_point)
    return None if name is None else RestorePoint(name.number, name.time_ms)


class BackupState:
    """Keeps the coordinator's last report, and gathers the brokers' problems on request."""

    def __init__(self, access: BucketAccess, calls: Calls, scrubber: Scrubber) -> None:
        self._scrubber = scrubber
        self._access = access
        self._base = access.base
        self._calls = calls
        self._current_at: float | None = None
        self._lags: tuple[Lag, ...] = ()
        self._log_at = inf
        calls.serve(REPORT, self._note)

    @property
    def age_ms(self) -> int | None:
        """As in `BackupStatus`. Until the first report, the age follows from the restore point's time."""
        if (point := restore_point(self._access.image)) is None:
            return None
        if self._current_at is None:
            return max(0, self._base.directories.expiry.now_ms() - point.time_ms)
        return round((self._base.clock.monotonic() - self._current_at) * 1000)

    async def _note(self, outcome: Outcome) -> None:
        now = self._base.clock.monotonic()
        self._lags = outcome.lags
        is_log_due = now >= self._log_at and bool(self._lags)
        if outcome.age is not None:
            self._current_at = now - outcome.age
            self._log_at = inf
        elif self._log_at == inf:
            self._log_at = now + LOG_AFTER
        elif is_log_due and is_coordinator(self._access.image, self._base.identity.node_id):
            self._log_at = now + LOG_EVERY
            Events("broker").warning("backup.behind", reason=self._lags[0].line())

    async def _problems(
        self, is_visible: IsVisible, *, only_delays: bool = False
    ) -> tuple[BackupProblem, ...]:
        own = self._access.problem_lines(only_delays=only_delays)
        problems = await gather_problems(self._base, own, only_delays=only_delays)
        image = self._access.image
        if image.bucket.url and (coordinator := coordinator_of(image)) is not None:
            for lag in self._lags:
                line = lag.line(names_topic=is_visible(lag.topic))
                problems.append(BackupProblem(coordinator, line, lag.is_backlog))
        return (*problems, *self._damage_problems(is_visible))

    def _damage_problems(self, is_visible: IsVisible) -> list[BackupProblem]:
        lines = damage_lines(self._access.image, is_visible)
        return [BackupProblem(self._base.identity.node_id, line) for line in lines]

    async def check(self, is_visible: IsVisible, timeout: float) -> BackupStatus:
        """Answer CHECK_BACKUPS."""
        failure = await self._scrubber.check_on_request(timeout)
        status = await self.describe(is_visible)
        if failure is None:
            status = replace(status, problems=(*status.problems, *await self._kept_problems()))
        if failure is None or any(failure in problem.message for problem in status.problems):
            return status
        problem = BackupProblem(self._base.identity.node_id, f"the bucket cannot be checked: {failure}")
        return replace(status, problems=(*status.problems, problem))

    async def _kept_problems(self) -> list[BackupProblem]:
        line = None
        try:
            with contextlib.suppress(TimeoutError):  # the regular check covers a large bucket
                async with asyncio.timeout(STATUS_TIMEOUT):
                    line = await missing_point_line(self._access)
        except BucketError as error:
            line = f"{KEPT_FAULT}s cannot be checked: {error}"
        return [BackupProblem(self._base.identity.node_id, line)] if line else []

    async def describe(self, is_visible: IsVisible, *, asks_others: bool = True) -> BackupStatus:
        """Answer DESCRIBE_BACKUPS, or GLANCE_AT_BACKUPS."""
        if asks_others:
            problems = await self._problems(is_visible)
        else:
            lines = self._access.problem_lines(only_delays=False)
            own = (BackupProblem(self._base.identity.node_id, line) for line in lines)
            problems = (*own, *self._damage_problems(is_visible))
        with contextlib.suppress(BucketError, TimeoutError):  # the problems have the cause
            async with asyncio.timeout(STATUS_TIMEOUT):
                await self._access.current_catalog()
        image = self._access.image
        catalog = self._access.catalog
        current = self._base.configuration.current
        schedule = {period: current(image, keep_key(period)) for period in KEEP_PERIODS}
        return BackupStatus(
            url=image.bucket.url or None,
            moving_to=move_target(image) or None,
            restore_point=restore_point(image),
            age_ms=self.age_ms,
            interval_ms=current(image, BACKUP_INTERVAL),
            retention_ms=current(image, BACKUP_RETENTION),
            forgets_within_ms=forgetting_bound_ms(
                current(image, BACKUP_RETENTION), current(image, BACKUP_INTERVAL)
            ),
            schedule={period: count for period, count in schedule.items() if count},
            lacks_secrets=catalog is not None and catalog.secrets == b"",
            problems=problems,
            ended=backup_end(image),
            topics=tuple(await self._base.turns.finish(self._topics(image, is_visible))),
        )

    def _topics(self, image: MetadataImage, is_visible: IsVisible) -> Steps[list[TopicInBucket]]:
        saved = self._access.catalog.topics if self._access.catalog else {}
        topics = []
        is_moving = bool(move_target(image))
        for topic in image.topics:
            yield
            restored = topic.restored
            found = saved.get(topic.topic_id.bytes)
            size = 0
            if not (image.bucket.url or restored) or not is_visible(topic.name):
                continue
            if found:
                for log in found.partitions:
                    size += log.size
                    yield
            origin = restored.urls[0] if restored and restored.urls[0] != image.bucket.url else None
            if is_moving and is_tiered(image.configs.topic(topic.name)):
                origin = origin or image.bucket.url
            behind = len(found.behind) if found else 0
            is_restoring = bool(restored and restored.needs_logs)
            left_out = is_left_out(image.configs.topic(topic.name))
            topics.append(TopicInBucket(topic.name, size, behind, is_restoring, origin, is_left_out=left_out))
        return topics

    async def create(
        self, ticket: str, is_visible: IsVisible, *, despite_damage: bool = False
    ) -> CreatedBackup:
        """Answer CREATE_BACKUP. Raises KafkaError if the cluster has no bucket, and is not about to."""
        image = self._access.image
        created = CreatedBackup(ticket)
        if not image.bucket.url:
            await self._check_wanted(is_visible)
        try:
            coordinator = coordinator_of(image)
            created = await self._calls.ask(-1 if coordinator is None else coordinator, CREATE, ticket)
        except KafkaError:
            await asyncio.sleep(RETRY_PAUSE)
        if created.restore_point and not despite_damage:
            created = await self._checked(created.ticket, created.restore_point)
        if created.restore_point:
            return created
        return replace(created, problems=await self._problems(is_visible, only_delays=True))

    async def _checked(self, ticket: str, point: RestorePoint) -> CreatedBackup:
        """The reply for a new restore point, which shares objects that may have been lost long ago.

        While damage is known, the reply has no restore point and no ticket. So the next request starts
        another round, which uploads the damaged records again.
        """
        damage = self._access.damage
        if not damage.entries:
            await self._scrubber.check_on_request(CHECK_TIMEOUT)  # the round has shown that the store works
        if not damage.entries:
            return CreatedBackup(ticket, point)
        await self._base.metadata.wait_until(lambda _: not damage.entries, MENDING_WAIT)
        return CreatedBackup("")

    async def _check_wanted(self, is_visible: IsVisible) -> None:
        require(self._access.image, Level.BUCKET, "A backup")
        if self._access.configured_url:
            return
        image = await self._calls.command(ConfirmMetadata())
        if not (image.bucket.url or self._access.configured_url or await self._problems(is_visible)):
            raise KafkaError(ErrorCode.INVALID_REQUEST, f"The cluster has no bucket. Set {STORE_URL}.")
