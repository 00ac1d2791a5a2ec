"""Finds the damage in this broker's logs, and has it repaired (see `log_repairs`).

Segments of an earlier process are verified after the start, and all segments periodically. Reads verify too
(see `logstore.recovery.integrity`). The partition's leader learns of the damage, and of failed repairs
(`replication.damaged_replicas`).

A log calls the scrubber when it has grown or is in doubt. The other logs cost nothing between two scrubs.
"""

import asyncio
import contextlib
from collections import OrderedDict
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from itertools import islice
from math import inf

import msgspec

from kafkawire.aliases import TopicIdPartition
from kafkawire.errors import ErrorCode, KafkaError
from kraft.process.clock import Clock
from kraft.process.events import Events
from kraft.server.broker.configuration import BrokerConfiguration
from kraft.server.broker.disks.log_repairs import CHUNK, LogRepairs, name_of
from kraft.server.broker.disks.set_aside_copies import SET_ASIDE, SetAsideCopies
from kraft.server.broker.metadata.cache import MetadataCache
from kraft.server.broker.part import Part, Stage
from kraft.server.stepping.budgets import LOGS_PER_INTERVAL, LOGS_PER_STEP
from kraft.server.stepping.pace import in_turns
from kraft.server.stepping.spread import spread
from kraft.server.transport.client.client import Peer
from kraft.server.transport.server.handlers import Handlers
from logstore.disk.storage import StorageError, StorageFullError
from logstore.recovery.repair import RepairAborted, RepairTooLarge
from logstore.segments.damage import Damage
from logstore.segments.segment import SegmentView
from logstore.steps import LogStep
from replication.fetches.fetch_messages import ReplicaHealth
from replication.partition import LocalReplica
from replication.replicas import Replicas

POLL_INTERVAL = 1.0
"""Seconds between checks for work."""
RETRY_AFTER = 5.0
"""Seconds to back off after no replica could repair a log."""
MAX_RETRY_AFTER = 60.0
"""The longest backoff. Each attempt may copy a whole segment before it fails."""
RETRY_TOO_LARGE_AFTER = 3600.0
"""Seconds to back off from a range that fits no segment. Only compaction or retention shrinks it."""
ATTEMPTS_BEFORE_NEW_COPY = 3
"""Refused repairs in a row after which a log is beyond repair."""
FILES_PER_POLL = 100
"""Segment files whose presence and size are checked at a time."""
LONG_BACKLOG = 100
BACKLOG_PAUSE = 0.01
"""Seconds between segments while more than LONG_BACKLOG logs wait. The byte limit misses tiny segments."""
SETTLING_TIME = 30.0
"""Seconds for which a long backlog waits after a start, while the replicas join their ISRs."""


class ScrubberSettings(msgspec.Struct, frozen=True):
    """`log.scrub.*`: seconds between full verifications, and bytes verified per second."""

    interval: float
    bytes_per_second: float

    @classmethod
    def of(cls, configuration: BrokerConfiguration) -> ScrubberSettings:
        """Read the settings from the node's configuration."""
        return cls(
            interval=configuration.seconds("log.scrub.interval.ms"),
            bytes_per_second=configuration.number("log.scrub.io.max.bytes.per.second"),
        )


class LogScrubber(Part):
    """Repairs one log at a time, and verifies one segment at a time beside the repairs. Logs take turns.

    `on_repaired` is called with each repaired log.
    """

    runs_from = Stage.STARTED

    def __init__(
        self,
        replicas: Replicas,
        metadata: MetadataCache,
        peer_of: Callable[[int], Peer | None],
        clock: Clock,
        settings: ScrubberSettings,
        on_repaired: Callable[[LocalReplica], None],
        on_failure: Callable[[BaseException], None],
        set_aside: SetAsideCopies,
    ) -> None:
        self._replicas = replicas
        self._repairs = LogRepairs(replicas, metadata, peer_of, clock, set_aside)
        self._awaited: set[TopicIdPartition] = set()
        """The logs for whose verification a follower waits. While there are any, nothing is throttled."""
        self._set_aside = set_aside
        self._repairing = asyncio.Lock()
        self._clock = clock
        self._settings = settings
        self._on_repaired = on_repaired
        self._on_failure = on_failure
        self._retry_at: dict[TopicIdPartition, float] = {}
        self._refusals: dict[TopicIdPartition, int] = {}
        """The refused repairs of each damaged log since its last successful repair."""
        self._damaged: list[LocalReplica] = []
        self._has_damaged = asyncio.Event()
        self._reported: set[tuple[TopicIdPartition, int]] = set()
        self._watched: dict[TopicIdPartition, None] = {}
        """The logs for the next survey. Any thread may add a log."""
        self._doubted: OrderedDict[LocalReplica, None] = OrderedDict()
        self._routine: OrderedDict[LocalReplica, None] = OrderedDict()
        """Both have logs that wait for the verification of their next segment. Doubted logs go first."""
        self._settled_at = -inf
        self._has_unverified = asyncio.Event()
        self._files: Iterator[tuple[LocalReplica, SegmentView]] = iter(())
        """The rest of the round over all segment files."""
        self._surveyed = 0
        self._next_full_scrub = clock.monotonic() + settings.interval
        self._events = Events("log")

    def register(self, handlers: Handlers) -> None:
        """See `Part`."""
        handlers.handle(SET_ASIDE, self._set_aside.answer)

    def replica_added(self, replica: LocalReplica) -> None:
        """See `Part`."""
        integrity = replica.log.integrity
        integrity.watch(partial(self._watched.setdefault, replica.key))
        integrity.call_scrubber()

    async def run(self) -> None:
        """Run until cancelled. Begin again after the failure of a log directory."""
        while True:
            await self._run_until_failure()
            await asyncio.sleep(POLL_INTERVAL)

    async def _run_until_failure(self) -> None:
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(self._verify())
                group.create_task(self._repair_in_rounds())
                await self._watch()
        except* StorageError as failures:
            self._on_failure(failures.exceptions[0])

    async def _watch(self) -> None:
        """Look for work."""
        async for replica in in_turns(self._replicas, self._clock):  # a failure may have cut a survey short
            self.replica_added(replica)
        while True:
            self._check_files()
            self._damaged = await self._survey()
            keys = {partition.key for partition in self._damaged}
            self._retry_at = {key: at for key, at in self._retry_at.items() if key in keys}
            self._refusals = {key: count for key, count in self._refusals.items() if key in keys}
            for outcomes in (self._repairs.refused, self._repairs.searched):
                for key in outcomes.keys() - keys:
                    del outcomes[key]
            self._reported = {report for report in self._reported if report[0] in keys}
            if keys:
                self._has_damaged.set()
            await asyncio.sleep(POLL_INTERVAL * max(1.0, self._surveyed / LOGS_PER_INTERVAL))

    def _check_files(self) -> None:
        """Look for missing and short files, which a replica without readers would not notice."""
        due = list(islice(self._files, FILES_PER_POLL))
        if len(due) < FILES_PER_POLL:
            self._files = self._all_files()
        for partition, segment in due:
            if self._is_usable(partition) and partition.log.integrity.check_file(segment):
                self._events.warning("log.file_removed", **name_of(partition), segment=segment.base_offset)

    def _all_files(self) -> Iterator[tuple[LocalReplica, SegmentView]]:
        for partition in self._replicas:
            for segment in partition.log.view.segments:
                yield partition, segment

    async def _repair_in_rounds(self) -> None:
        """Give each damaged log one attempt at a repair in every round."""
        while True:
            await self._has_damaged.wait()
            self._has_damaged.clear()
            for partition in self._damaged:
                now = self._clock.monotonic()
                is_due = self._retry_at.get(partition.key, now) <= now
                if is_due and self._is_usable(partition) and self._needs_repair(partition):
                    async with self._repairing:
                        await self._repair(partition)
                    self._has_damaged.set()  # the log may have further corrupt segments
                    await asyncio.sleep(0)  # a failed repair may not have awaited anything

    async def _survey(self) -> list[LocalReplica]:
        """Queue the unverified logs among the watched logs, and return the damaged logs."""
        if self._clock.monotonic() >= self._next_full_scrub:
            self._next_full_scrub = self._clock.monotonic() + self._settings.interval
            await self._begin_full_scrub()
        damaged: list[LocalReplica] = []
        self._surveyed = 0
        waiting = len(self._routine)
        for number, key in enumerate(tuple(self._watched), 1):
            del self._watched[key]  # before the look, so that no call from another thread is lost
            if (partition := self._replicas.by_key(key)) is not None:
                self._look_at(partition)
                if self._needs_repair(partition):
                    damaged.append(partition)
            if number % LOGS_PER_STEP == 0:
                self._surveyed = number
                await asyncio.sleep(0)
        if len(self._routine) > waiting:
            self._settled_at = self._clock.monotonic() + SETTLING_TIME
        return damaged

    async def _begin_full_scrub(self) -> None:
        async for partition in in_turns(self._replicas, self._clock):
            integrity = partition.log.integrity
            if not integrity.needs_scrub:  # an unfinished verification must reach its end
                integrity.mark_all_unchecked()
                integrity.is_in_doubt = False
                self._queue(partition)

    def _look_at(self, partition: LocalReplica) -> None:
        integrity = partition.log.integrity
        integrity.age()
        is_ill = self._needs_repair(partition) or bool(partition.health)
        if is_ill and self._is_usable(partition):
            self._replicas.report_health(partition, self._health(partition), self._clock.monotonic())
        self._queue(partition)
        if is_ill or integrity.has_fresh_batches or not partition.activity.is_idle:
            self._watched[partition.key] = None

    def _queue(self, partition: LocalReplica) -> None:
        """Let a log wait for its next verification, if it needs one."""
        integrity = partition.log.integrity
        self._awaited.discard(partition.key)
        if not self._is_usable(partition) or not integrity.needs_scrub:
            integrity.is_in_doubt = False
            return
        if integrity.is_awaited:
            self._awaited.add(partition.key)
        if integrity.is_in_doubt:
            self._routine.pop(partition, None)
        (self._doubted if integrity.is_in_doubt else self._routine)[partition] = None
        self._has_unverified.set()

    def _health(self, partition: LocalReplica) -> int:
        if not (partition.log.integrity.damaged or partition.log.is_barred):
            return ReplicaHealth.INTACT
        has_failed = self._refusals.get(partition.key, 0) >= ATTEMPTS_BEFORE_NEW_COPY
        return ReplicaHealth.BEYOND_REPAIR if has_failed else ReplicaHealth.DAMAGED

    async def _verify(self) -> None:
        while True:
            await self._has_unverified.wait()
            waiting = self._doubted or self._routine
            has_backlog = len(waiting) > LONG_BACKLOG
            if not waiting:
                self._has_unverified.clear()
            elif has_backlog and not self._doubted and self._clock.monotonic() < self._settled_at:
                await asyncio.sleep(POLL_INTERVAL)
            else:
                await self._verify_next(waiting)
                await asyncio.sleep(BACKLOG_PAUSE if has_backlog else 0)

    async def _verify_next(self, waiting: OrderedDict[LocalReplica, None]) -> None:
        partition = next(iter(waiting))
        if self._is_usable(partition):
            await self._spread(partition, partition.log.integrity.scrub(CHUNK))
        waiting.pop(partition, None)
        self._queue(partition)

    def _is_usable(self, partition: LocalReplica) -> bool:
        return self._replicas.by_key(partition.key) is partition and partition.log.failed is None

    async def _spread(self, partition: LocalReplica, steps: Iterable[LogStep]) -> None:
        with contextlib.suppress(RepairAborted, FileNotFoundError):
            check = partial(self._check_exists, partition)
            await spread(steps, self._clock, self._bytes_per_second, check)

    def _bytes_per_second(self) -> float:
        return inf if self._awaited else self._settings.bytes_per_second

    def _check_exists(self, partition: LocalReplica) -> None:
        if self._replicas.by_key(partition.key) is not partition:
            raise RepairAborted("the replica has left")

    # Repairs.

    def _needs_repair(self, partition: LocalReplica) -> bool:
        log = partition.log
        return bool(log.integrity.damaged) or log.is_barred or partition in self._replicas.barred_winners

    def refused_damage(self, partition: LocalReplica) -> Sequence[Damage]:
        """The ranges for which the last repair has heard all other replicas, and has got no copy."""
        return self._repairs.refused.get(partition.key, ())

    def was_searched(self, partition: LocalReplica, damage: Damage) -> bool:
        """Whether a repair has looked for a copy of this range, also in the stray logs."""
        searched = self._repairs.searched.get(partition.key, ())
        return any(tried.start <= damage.start and damage.end <= tried.end for tried in searched)

    async def give_up(self, partition: LocalReplica, offsets: range) -> None:
        """Replace what no replica has of these damaged offsets by empty batches, and keep what is dropped.

        Raises KafkaError if some of the offsets are still damaged, StorageError.
        """
        async with self._repairing:
            with contextlib.suppress(RepairAborted, FileNotFoundError, StorageFullError):
                await self._repairs.keep_before_discard(partition, offsets)
                self._check_exists(partition)
                await self._repairs.repair(partition, offsets)
        left = partition.log.integrity.next_damage(max(offsets.start, partition.log.local_start_offset))
        if left is not None and left.start < offsets.stop:
            raise KafkaError(
                ErrorCode.KAFKA_STORAGE_ERROR, f"offset {left.start} is still damaged; try again"
            )
        self._events.warning("log.discarded", **name_of(partition), offset=offsets.start, end=offsets.stop)
        self._note_repair(partition)

    async def _repair(self, partition: LocalReplica) -> None:
        """Try every other replica. Raises StorageError."""
        self._report_damage(partition)
        # Clients wait for an elected replica, and its sources may be about to start.
        is_awaited = partition in self._replicas.barred_winners
        self._retry_at[partition.key] = self._clock.monotonic() + (
            POLL_INTERVAL if is_awaited else RETRY_AFTER
        )
        try:
            has_progressed = await self._repairs.repair(partition)
        except RepairTooLarge as reason:
            self._events.warning("log.unrepairable", **name_of(partition), reason=str(reason))
            self._refusals[partition.key] = ATTEMPTS_BEFORE_NEW_COPY
            self._retry_at[partition.key] = self._clock.monotonic() + RETRY_TOO_LARGE_AFTER
            return
        except KafkaError as reason:  # a source has an unreadable marker
            self._events.warning("log.unrepairable", **name_of(partition), reason=str(reason))
            has_progressed = False
        except RepairAborted, FileNotFoundError:
            return
        except StorageFullError:
            if partition.log.failed is not None:
                raise
            return
        if has_progressed:
            self._note_repair(partition)
        elif not is_awaited and self._repairs.sources(partition):
            self._back_off(partition)

    def _note_repair(self, partition: LocalReplica) -> None:
        self._retry_at.pop(partition.key, None)
        self._refusals.pop(partition.key, None)
        if self._is_usable(partition):
            self._replicas.report_health(partition, self._health(partition), self._clock.monotonic())
            self._on_repaired(partition)

    def _back_off(self, partition: LocalReplica) -> None:
        count = min(self._refusals.get(partition.key, 0) + 1, 16)
        self._refusals[partition.key] = count
        backoff = min(RETRY_AFTER * 2 ** (count - 1), MAX_RETRY_AFTER)
        self._retry_at[partition.key] = self._clock.monotonic() + backoff

    def _report_damage(self, partition: LocalReplica) -> None:
        """Log each corrupt segment once."""
        for base_offset, offset in partition.log.integrity.damaged.items():
            if (partition.key, base_offset) not in self._reported:
                self._reported.add((partition.key, base_offset))
                end = partition.log.view.segment_at(base_offset).next_offset
                self._events.error(
                    "log.damaged", **name_of(partition), segment=base_offset, offset=offset, segment_end=end
                )
