"""Erases deleted records from this broker's disks by their deadlines, and reports the overdue logs.

Each replica does this by itself, as a leader or a follower. `logstore.erasure` has the rules.
"""

import asyncio
import contextlib
from collections import Counter
from functools import partial
from typing import Final

from kafkawire.aliases import TopicIdPartition
from kafkawire.errors import KafkaError
from kafkawire.private.backups import OVERDUE_ERASURE
from kraft.process.events import Events
from kraft.server.broker.base import BrokerBase
from kraft.server.broker.disks.durability import Durability
from kraft.server.broker.disks.erasure_deadlines import Deadlines, read_deadlines, write_deadlines
from kraft.server.broker.disks.log_cleaner import CleanerSettings
from kraft.server.broker.part import Part, Stage
from kraft.server.stepping.disk_threads import in_disk_thread
from kraft.server.stepping.pace import in_turns
from kraft.server.stepping.spread import spread
from logstore.compaction.compaction import CleaningAborted
from logstore.disk.storage import StorageError, StorageFullError
from logstore.steps import LogSteps
from logstore.timers import FIRST_EXPIRY_CHECK
from metadata.levels import Level, allows
from replication.partition import LocalReplica

WORK_SECONDS: Final = 60.0
"""The time for the work itself, beyond the checks' intervals, before a log counts as overdue."""

_NO_ROOM: Final = "the disk has no room to rewrite a segment"
_DAMAGED: Final = "a batch in the first segment is damaged or cannot be decoded"
_WAITING: Final = "the erasure is waiting for retention, replication or other work on the log"
_NOT_COMPACTED: Final = "compaction has not kept up with max.compaction.lag.ms, or with another replica"


class LogEraser(Part):
    """Checks all logs once in `log.retention.check.interval.ms`, and rewrites one log at a time."""

    runs_from = Stage.UNFENCED

    def __init__(self, base: BrokerBase, durability: Durability) -> None:
        self._base = base
        self._durability = durability
        self._interval = base.configuration.seconds("log.retention.check.interval.ms")
        self._deadlines: Deadlines = {}
        self._stored: Deadlines | None = None
        """The content of the files; None until they are read."""
        self._obstacles: dict[TopicIdPartition, str] = {}
        """The reasons why the last attempts have failed."""
        self._overdue: dict[TopicIdPartition, str] = {}
        self._checked = asyncio.Event()
        self._events = Events("log")

    def problem_lines(self) -> list[str]:
        """The overdue erasures. The lines name no topic, since the caller may not be allowed to see it."""
        return [
            f"{OVERDUE_ERASURE} in {count} {'partition' if count == 1 else 'partitions'}: "
            f"{reason} (see log.erasure_overdue in the broker's log)"
            for reason, count in sorted(Counter(self._overdue.values()).items())
        ]

    async def run(self) -> None:
        """Run until cancelled, or until a disk fails that the broker cannot do without."""
        try:
            async with asyncio.TaskGroup() as group:  # two tasks, so that a long rewrite delays no report
                group.create_task(self._check_regularly())
                group.create_task(self._erase_after_checks())
        except* StorageError as failures:
            self._base.on_failure(failures.exceptions[0])

    # Deadlines.

    async def _check_regularly(self) -> None:
        await asyncio.sleep(min(self._interval, FIRST_EXPIRY_CHECK))
        while True:
            with self._base.directories.states.tolerating():
                await self._check()
                await self._store_deadlines()
            await asyncio.sleep(self._interval)

    async def _check(self) -> None:
        directories = self._base.directories
        if self._stored is None:
            read = partial(read_deadlines, directories.storage, directories.states.online)
            self._deadlines = await in_disk_thread(read)
            self._stored = self._deadlines
        now_ms = directories.expiry.now_ms()
        late_ms = now_ms - round((2 * self._interval + WORK_SECONDS) * 1000)
        deadlines = {}
        overdue = {}
        async for replica in in_turns(self._base.replicas, self._base.clock):
            key = replica.key
            log = replica.log
            if pending := log.erasure.deadlines(self._deadlines.get(key, ()), now_ms):
                deadlines[key] = pending
            if pending and pending[0].due_ms < late_ms:
                overdue[key] = self._obstacles.get(key, _WAITING)
            elif log.compaction.was_due_before(late_ms):
                overdue[key] = _NOT_COMPACTED
            if key in overdue and overdue[key] != self._overdue.get(key):
                self._events.warning(
                    "log.erasure_overdue", topic=replica.topic, partition=replica.index, reason=overdue[key]
                )
        self._deadlines = deadlines
        self._overdue = overdue
        self._obstacles = {key: reason for key, reason in self._obstacles.items() if key in deadlines}
        if deadlines:
            self._checked.set()

    async def _store_deadlines(self) -> None:
        directories = self._base.directories
        deadlines = self._deadlines
        if deadlines == self._stored or not allows(self._base.metadata.image, Level.RECORDED_DELETIONS):
            return
        for path in directories.states.online:
            with contextlib.suppress(StorageFullError):  # one copy is enough; else the next check tries again
                await in_disk_thread(partial(write_deadlines, directories.storage, path, deadlines))
                self._stored = deadlines

    # Rewriting.

    async def _erase_after_checks(self) -> None:
        directories = self._base.directories
        while True:
            await self._checked.wait()
            self._checked.clear()
            async for key, (deadline, *_) in in_turns(self._deadlines.items(), self._base.clock):
                replica = self._base.replicas.by_key(key)
                is_due = deadline.due_ms <= directories.expiry.now_ms()
                if replica is not None and is_due and replica.log.erasure.erased_to < deadline.offset:
                    with directories.states.tolerating():
                        await self._try_to_erase(replica)

    async def _try_to_erase(self, replica: LocalReplica) -> None:
        try:
            await self._erase(replica)
        except CleaningAborted, FileNotFoundError:
            self._obstacles.pop(replica.key, None)
        except KafkaError:
            self._obstacles[replica.key] = _DAMAGED
        except StorageFullError:
            if replica.log.failed is not None:
                raise
            self._obstacles[replica.key] = _NO_ROOM

    async def _erase(self, replica: LocalReplica) -> None:
        log = replica.log
        start = replica.log.start_offset
        await self._take_steps(replica, log.erasure.prepare(start))
        if not log.erasure.needs_rewrite(start):
            return
        if log.first_segment_offset in log.integrity.damaged:
            self._obstacles[replica.key] = _DAMAGED
        elif self._base.directories.reserve.volume_of(log.directory).is_tight:
            self._obstacles[replica.key] = _NO_ROOM
        else:
            await self._make_durable(replica, start)
            await self._take_steps(replica, log.erasure.erase(start, replica.high_watermark))
            self._events.info("log.erased", topic=replica.topic, partition=replica.index, start=start)

    async def _make_durable(self, replica: LocalReplica, start: int) -> None:
        """Sync the log, and checkpoint its start. Raises CleaningAborted if the checkpoint was put off.

        The swap rewrites the manifest, which a power loss may then destroy. Without the checkpoint, the log
        would start before the erased records again.
        """
        # No power loss needs this sync: without it, `erase` would wait for the periodic sync.
        await self._durability.syncs.sync((replica,))
        await self._durability.write_checkpoints()
        is_here = self._base.replicas.by_key(replica.key) is replica
        if not is_here or not self._base.directories.checkpoints.has_saved_start(replica, start):
            raise CleaningAborted

    async def _take_steps(self, replica: LocalReplica, steps: LogSteps[None]) -> None:
        """Take steps at the cleaner's rate, for as long as the log stays where it is."""
        base = self._base

        def check() -> None:
            is_here = base.replicas.by_key(replica.key) is replica and not replica.log.is_moving
            if not is_here or replica.log.failed is not None:
                raise CleaningAborted

        def rate() -> float:
            return CleanerSettings.of(base.configuration, base.metadata.image).bytes_per_second

        with contextlib.closing(steps):
            check()
            await spread(steps, base.clock, rate, check)
