"""Schedules the compaction of this broker's logs.

A log stays writable during its cleaning. Truncation or deletion aborts the cleaning, which restarts later.
After a cleaning without progress, the log backs off for at least as long as the attempt took. Other logs are
cleaned meanwhile. A running cleaning follows a new throttle, and starts again if its other settings change.
"""

import asyncio
import contextlib
import os
from collections.abc import Awaitable, Callable, Iterable
from functools import partial
from typing import Final

import msgspec

from kafkawire.errors import KafkaError
from kraft.process.clock import Clock
from kraft.process.events import Events
from kraft.server.broker.configuration import BrokerConfiguration
from kraft.server.broker.disks.log_directories import LogDirectories
from kraft.server.broker.part import Part, Stage
from kraft.server.stepping.loading import when_at_hand
from kraft.server.stepping.spread import spread
from logstore.compaction.cleanable import CleanableRange
from logstore.compaction.compaction import CleaningAborted
from logstore.disk.storage import StorageError, StorageFullError
from logstore.segments.loads import Load
from logstore.steps import BlockingRead, LogSteps
from metadata.delta import MetadataDelta
from metadata.image import MetadataImage
from replication.backups.cleaning import cleanable_end, purgeable_end
from replication.partition import LocalReplica
from replication.replicas import Replicas
from replication.tiers.limits import uploaded_end

CLEANER_LOGS_PER_STEP: Final = 64
SHORTEST_BACKOFF = 0.004
"""Seconds. With `log.cleaner.backoff.ms=0`, an idle cleaner would keep a core busy."""
FULL_BACKLOG_BYTES = 256 * 1024 * 1024
"""The dirty bytes at which the cleaner gets its largest share of the event loop."""
UNTHROTTLED: Final = 1e10
"""Bytes per second. No cleaner reaches this rate, so such a limit does not throttle it."""
_KEY_MAP_SECRET: Final = os.urandom(32)


class _SettingsChangedError(Exception):
    """The running cleaning relies on a setting that has changed."""


class CleanerSettings(msgspec.Struct, frozen=True):
    """The node's `log.cleaner.*`. `backoff` is seconds, `memory` bytes for keys, `chunk` bytes per read."""

    enabled: bool
    backoff: float
    memory: int
    chunk: int
    bytes_per_second: float

    @classmethod
    def of(cls, configuration: BrokerConfiguration, image: MetadataImage) -> CleanerSettings:
        """Read the current settings, including dynamic overrides."""
        rate = configuration.current_value(image, "log.cleaner.io.max.bytes.per.second")
        assert isinstance(rate, (int, float))
        return cls(
            enabled=bool(configuration.value("log.cleaner.enable")),
            backoff=configuration.current(image, "log.cleaner.backoff.ms") / 1000,
            memory=configuration.current_budget(image, "log.cleaner.dedupe.buffer.size"),
            chunk=configuration.current(image, "log.cleaner.io.buffer.size"),
            bytes_per_second=rate,
        )

    @classmethod
    def following(
        cls, configuration: BrokerConfiguration, image_now: Callable[[], MetadataImage]
    ) -> Callable[[], CleanerSettings]:
        """A function for the current settings. It caches them, because a cleaning asks in every turn."""
        known: tuple[object, CleanerSettings] | None = None

        def current() -> CleanerSettings:
            nonlocal known
            image = image_now()
            if known is None or known[0] is not image.configs.version:
                known = image.configs.version, cls.of(configuration, image)
            return known[1]

        return current


async def save_cleaned_offsets(replicas: Replicas, directories: LogDirectories, clock: Clock) -> None:
    """Checkpoint the offsets up to which the logs are compacted. Raises StorageError."""
    async with directories.saving_cleaned_offsets:
        await spread(directories.checkpoints.cleaned_offset_steps(replicas), clock)


class LogCleaner(Part):
    """Cleans one log at a time, in rounds. A round serves each due log once, the dirtiest first.

    `settings` returns the current settings; `sync` makes logs durable. `needed_from` gives the offset
    from which a reader inside the cluster still needs a log's tombstones and markers.
    """

    runs_from = Stage.STARTED

    def __init__(
        self,
        replicas: Replicas,
        directories: LogDirectories,
        clock: Clock,
        settings: Callable[[], CleanerSettings],
        sync: Callable[[Iterable[LocalReplica]], Awaitable[None]],
        needed_from: Callable[[LocalReplica], int],
        on_failure: Callable[[BaseException], None],
    ) -> None:
        self._replicas = replicas
        self._directories = directories
        self._waits = directories.cleaner_waits
        self._clock = clock
        self._settings = settings
        self._sync = sync
        self._needed_from = needed_from
        self._on_failure = on_failure
        self._uncleanable: dict[tuple[bytes, int], int | None] = {}
        """The logs whose cleaning has failed: None after damage, else the first segment's offset then."""
        self._fruitless: dict[tuple[bytes, int], tuple[float, float]] = {}
        """The end and the length of each log's last cleaning without progress, in monotonic seconds."""
        self._served: set[tuple[bytes, int]] = set()
        """The logs that have had their turn in this round."""
        self.backlog_bytes = 0
        """The dirty bytes of all logs that were due when the cleaner last chose a log."""
        self.dirtiest_ratio = 0.0
        """The largest dirty ratio of any compacted log at that time."""
        self.last_search = clock.monotonic()
        """That time."""
        self.last_seconds = 0.0
        """The duration of the latest cleaning."""
        self._configured = asyncio.Event()
        self._events = Events("log")

    def metadata_changed(self, delta: MetadataDelta) -> None:
        """Let a changed `log.cleaner.backoff.ms` apply to the current pause."""
        if delta.new.configs is not delta.old.configs:
            self._configured.set()

    async def run(self) -> None:
        """Run until cancelled, or until a disk fails that the broker cannot do without."""
        if not self._settings().enabled:
            return
        try:
            while True:
                with self._directories.states.tolerating():
                    await self._clean_next()
        except StorageError as failure:
            self._on_failure(failure)
        finally:
            self._waits.suspend()

    async def _clean_next(self) -> None:
        # A cleaning purges tombstones by the date, and writes dates into the log.
        partition = None if self._directories.expiry.is_held else await self._next_log()
        if partition is None:
            self._waits.watch(set())
            await self._back_off()
            return
        began = self._clock.monotonic()
        with contextlib.suppress(_SettingsChangedError):
            if not await self._clean(partition):
                ended = self._clock.monotonic()
                self._fruitless[partition.key] = ended, ended - began

    async def _back_off(self) -> None:
        began = asyncio.get_running_loop().time()
        with contextlib.suppress(TimeoutError):
            while True:
                self._configured.clear()
                async with asyncio.timeout_at(began + max(self._settings().backoff, SHORTEST_BACKOFF)):
                    await self._configured.wait()

    async def _next_log(self) -> LocalReplica | None:
        """The dirtiest due log of this round, else of a new round."""
        due = await self._due_logs()
        self._waits.watch({partition.key for partition in due})
        waiting = [partition for partition in due if partition.key not in self._served]
        if not waiting:
            self._served.clear()
        chosen = max(waiting or due, key=due.__getitem__, default=None)
        if chosen is not None:
            self._served.add(chosen.key)
        return chosen

    async def _due_logs(self) -> dict[LocalReplica, float]:
        """The logs that need a cleaning, with their dirty ratios."""
        now_ms = self._clock.wall_ms()
        now = self._clock.monotonic()
        backoff = self._settings().backoff
        self._uncleanable = {
            key: start for key, start in self._uncleanable.items() if self._may_be_damaged(key, start)
        }
        self._fruitless = {
            key: (ended, took)
            for key, (ended, took) in self._fruitless.items()
            if now < ended + max(took, backoff)
        }
        due: dict[LocalReplica, float] = {}
        backlog_bytes = 0
        dirtiest_ratio = 0.0
        for number, partition in enumerate(self._replicas, 1):
            if number % CLEANER_LOGS_PER_STEP == 0:
                await asyncio.sleep(0)
            if (
                partition.key in self._uncleanable
                or partition.key in self._fruitless
                or not self._is_wanted(partition)
            ):
                continue
            partition.log.compaction.close_quiet_segment(self._directories.expiry.now_ms())
            try:
                cleanable = await when_at_hand(partial(self._cleanable, partition, now_ms))
            except KafkaError as error:
                self._mark_uncleanable(partition, error)
                continue
            if cleanable is None:
                continue
            dirtiest_ratio = max(dirtiest_ratio, cleanable.ratio)
            if cleanable.is_due(partition.log.config):
                due[partition] = cleanable.ratio
                backlog_bytes += cleanable.dirty
        self.backlog_bytes = backlog_bytes
        self.dirtiest_ratio = dirtiest_ratio
        self.last_search = now
        return due

    def _cleanable(self, partition: LocalReplica, now_ms: int) -> CleanableRange | Load | None:
        measure = partial(partition.log.compaction.cleanable, cleanable_end(partition), now_ms)
        return partition.log.loads.attempt("cleanable", measure) if self._is_wanted(partition) else None

    def _may_be_damaged(self, key: tuple[bytes, int], start_then: int | None) -> bool:
        """Whether an uncleanable log still exists, and its damage may not have been deleted."""
        partition = self._replicas.by_key(key)
        if partition is None:
            return False
        return partition.log.first_segment_offset == start_then or partition.log.integrity.is_suspect

    def _is_wanted(self, partition: LocalReplica) -> bool:
        """Whether the replica still exists, is not moving, has not failed, and is to be compacted."""
        here = self._replicas.by_key(partition.key) is partition and not partition.log.is_moving
        log = partition.log
        return here and log.failed is None and (log.config.compacts or log.compaction.is_behind)

    def _mark_uncleanable(self, partition: LocalReplica, error: KafkaError) -> None:
        log = partition.log
        is_located = log.integrity.has_reports
        self._uncleanable[partition.key] = None if is_located else log.first_segment_offset
        if not is_located:
            log.integrity.mark_all_unchecked()  # the next verification locates the damage
        self._events.error("log.uncleanable", **_name(partition), failure=str(error))

    async def _clean(self, partition: LocalReplica) -> bool:
        """Clean a log; return False if no progress was made. Raises StorageError."""
        log = partition.log
        size = log.size
        before = log.compaction.cleaned_to
        began = self._clock.monotonic()
        try:
            # No power loss needs this sync: a cleaning ends at the recovery point, which it only raises.
            await self._sync((partition,))
            await self._compact(partition)
        except CleaningAborted, FileNotFoundError:
            self._events.info("log.cleaning_aborted", **_name(partition))
            return False
        except KafkaError as error:
            self._mark_uncleanable(partition, error)
            return False
        except StorageFullError as error:
            if log.failed is not None:
                raise
            self._events.warning("log.cleaning_aborted", **_name(partition), reason=str(error))
            return False
        if not log.config.compacts:  # the log has repeated a missed cleaning
            self._replicas.report_fitness(partition, self._clock.monotonic())
        await save_cleaned_offsets(self._replicas, self._directories, self._clock)
        seconds = round(self._clock.monotonic() - began, 3)
        self.last_seconds = seconds
        cleaned_to = log.compaction.cleaned_to
        self._events.info(
            "log.cleaned", **_name(partition), to=cleaned_to, before=size, after=log.size, seconds=seconds
        )
        if (offset := log.compaction.undecodable) is not None:
            self._events.warning("log.undecodable", **_name(partition), offset=offset)
        return cleaned_to > before

    async def _compact(self, partition: LocalReplica) -> None:
        self._check_wanted(partition)
        settings = self._settings()
        relied_on = self._fixed_settings(partition)
        end = cleanable_end(partition)

        def check() -> None:
            self._check_wanted(partition)
            if self._fixed_settings(partition) != relied_on:
                raise _SettingsChangedError
            if partition.settings.has_bucket and uploaded_end(partition) < end:  # a new bucket
                raise _SettingsChangedError

        steps = partition.log.compaction.clean(
            end,
            self._directories.expiry.now_ms(),
            memory=settings.memory,
            chunk=settings.chunk,
            purge_below=min(purgeable_end(partition), self._needed_from(partition)),
            secret=_KEY_MAP_SECRET,
        )
        with contextlib.closing(steps):
            await spread(
                self._pacing_producers(steps),
                self._clock,
                lambda: self._settings().bytes_per_second,
                check,
                self.backlog_bytes / FULL_BACKLOG_BYTES,
            )

    def _pacing_producers(self, steps: LogSteps[None]) -> LogSteps[None]:
        """Report the reads among the steps. A throttled cleaner is meant to give way, and slows nobody."""
        for step in steps:
            if isinstance(step, BlockingRead):
                if self._settings().bytes_per_second < UNTHROTTLED:
                    self._waits.suspend()
                else:
                    self._waits.note_read(step.size)
            yield step

    def _fixed_settings(self, partition: LocalReplica) -> tuple[int, ...]:
        """The settings that a cleaning reads only at its start."""
        settings = self._settings()
        config = partition.log.config
        of_topic = config.compacts, config.min_compaction_lag_ms, config.delete_retention_ms
        return settings.memory, settings.chunk, *of_topic

    def _check_wanted(self, partition: LocalReplica) -> None:
        if not self._is_wanted(partition):
            raise CleaningAborted

    def uncleanable(self) -> list[LocalReplica]:
        """The replicas whose cleaning has failed."""
        return [replica for key in self._uncleanable if (replica := self._replicas.by_key(key)) is not None]

    def retry(self, partition: LocalReplica) -> None:
        """Make an uncleanable log eligible again."""
        self._uncleanable.pop(partition.key, None)


def _name(partition: LocalReplica) -> dict[str, object]:
    return {"topic": partition.topic, "partition": partition.index}
