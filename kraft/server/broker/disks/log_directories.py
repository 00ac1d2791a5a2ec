"""This broker's log directories: finds, opens, deletes and closes their logs.

Each log is a directory `topic-partition` with Kafka's files. A log is resumed only under its own topic id
(`partition_metadata`), which distinguishes a recreated topic. Deleted logs are renamed `….<id>-delete` at
once and removed later. Logs that the metadata do not assign to this broker are set aside (`stray_logs`).

The controllers are told which logs can be resumed, and which logs recovery has shortened. So an empty log
that replaces a lost log never has the lost log's rank in an election. The logs of a failed directory go
offline (`directory_states`), and are not replaced at all.

After a clean stop, logs open from the summaries of one checkpoint (`closed_logs`).

Nothing changes before the first log is opened, so a rejected broker leaves its directories untouched.
"""

import asyncio
import contextlib
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from functools import cache, partial
from itertools import chain, islice
from typing import NamedTuple
from uuid import UUID

from kafkawire.aliases import TopicIdPartition
from kafkawire.errors import KafkaError
from kraft.process.clock import Clock
from kraft.process.events import Events
from kraft.server.broker.disks.built_logs import BuiltLogs
from kraft.server.broker.disks.cleaner_waits import CleanerWaits
from kraft.server.broker.disks.closed_logs import CLOSED_LOGS, ClosedLog, read_closed_logs, write_closed_logs
from kraft.server.broker.disks.cluster_memory import ClusterMemory
from kraft.server.broker.disks.deleted_logs import DeletedLogs
from kraft.server.broker.disks.directory_states import DirectoryStates
from kraft.server.broker.disks.dirty_ranges import REPORTED_BYTES, DirtyRanges
from kraft.server.broker.disks.disk_waits import DiskWaits
from kraft.server.broker.disks.file_jobs import FileJobs
from kraft.server.broker.disks.found_logs import MOVED_IN, FoundLog, ambiguous, choose_log, without_trace
from kraft.server.broker.disks.future_logs import FUTURE, FutureLogs
from kraft.server.broker.disks.log_names import DELETED, deleted_name, parent_of, stem_of
from kraft.server.broker.disks.name_guard import NameGuard
from kraft.server.broker.disks.offset_checkpoints import CHECKPOINTS, OffsetCheckpoints
from kraft.server.broker.disks.partition_metadata import (
    TopicIds,
    has_topic_id,
    read_topic_ids,
    write_topic_id,
)
from kraft.server.broker.disks.placement import Placement
from kraft.server.broker.disks.recovery_report import RecoveryReport
from kraft.server.broker.disks.reserve import DiskReserve
from kraft.server.broker.disks.shortened_logs import ShortenedLogs
from kraft.server.broker.disks.stray_census import StrayCensus, StrayLog
from kraft.server.broker.disks.stray_logs import STRAY, StrayLogs, move_directory
from kraft.server.broker.disks.truncated_records import TruncatedRecords
from kraft.server.stepping.disk_threads import in_disk_thread
from kraft.server.system.expiry_clock import ExpiryClock
from logstore.checkpoints import (
    CLEANED_OFFSETS,
    HIGH_WATERMARKS,
    LOG_STARTS,
    RECOVERY_POINTS,
    clean_shutdown_epoch,
    clear_clean_shutdown,
    mark_clean_shutdown,
)
from logstore.config import LogConfig
from logstore.disk.dirty_pages import DirtyPages
from logstore.disk.storage import CrossDeviceError, File, Storage, StorageError, StorageFullError
from logstore.log import Log
from logstore.recovery.recovery import Recovered
from logstore.recovery.summary import LogSummary
from logstore.segments.loads import LoadObserver
from logstore.segments.segment_files import SegmentFile
from logstore.segments.walk import Batch
from logstore.steps import BlockingCall, LogSteps, in_thread, run
from replication.partition import LocalReplica
from replication.replicas import NoRoomForLogError, OfflineLogError

_Resumed = tuple[str, dict[str, int], bool]
"""A log to resume: its log directory, its checkpoints, and whether it was closed cleanly."""


class _LiveLog(NamedTuple):
    topic_id: UUID
    log: Log


class LogDirectories:
    """A `replication.replicas.LogHost` over one or several directories.

    All methods raise StorageError for a failure that the broker does not survive. `on_offline_logs` is called
    after each failure that the broker survives. `load_observers` see each read that waits for a disk. For
    `vital`, `unusable` and `may_go_offline`, see `DirectoryStates`.
    """

    def __init__(
        self,
        storage: Storage,
        paths: Sequence[str],
        clock: Clock,
        *,
        reserve: DiskReserve | None = None,
        expiry: ExpiryClock | None = None,
        vital: Collection[str] = (),
        unusable: Mapping[str, str] | None = None,
        may_go_offline: bool = False,
        on_offline_logs: Callable[[], None] = lambda: None,
        load_observers: Sequence[LoadObserver] = (),
    ) -> None:
        self._is_loaded = False
        self.states = DirectoryStates(
            paths, vital, unusable, may_go_offline=may_go_offline, on_offline=self._drop_directory
        )
        self.expiry = expiry or ExpiryClock(clock)
        self.paths = tuple(paths)
        self.reserve = reserve or DiskReserve(storage, paths, clock)
        self.waits = DiskWaits()
        self.cleaner_waits = CleanerWaits()
        self.saving_cleaned_offsets = asyncio.Lock()
        self._load_observers = load_observers
        self.dirty = {path: DirtyRanges(path, self.waits.behind) for path in paths}
        self._census = StrayCensus(storage)
        self.truncated_records = TruncatedRecords(storage, self.reserve)
        self.offline_logs: dict[TopicIdPartition, None] = {}
        """The logs that have gone offline, until the metadata say so."""
        self._report_offline_logs = on_offline_logs
        self._storage = storage
        self._clock = clock
        self._events = Events("log")
        self.shortened = ShortenedLogs(storage)
        self._opening: set[str] = set()
        self._names = NameGuard(storage, paths)
        self._recreated: set[str] = set()
        self._live: dict[tuple[str, int], _LiveLog] = {}
        self.file_jobs = FileJobs()
        self._untouched = True
        self._marked = set(paths)
        """The directories that may have a clean shutdown marker."""
        self._summarizes = False
        self.states.insist(self._load)
        self._recovery = RecoveryReport(0 if self._clean else len(self._found), clock.monotonic)
        self._is_loaded = True

    def _load(self) -> None:
        """Read the online directories."""
        storage = self._storage
        paths = self.states.online
        self._found: dict[str, list[FoundLog]] = {}
        """The logs that were found at the start and are not open yet, by name; one for each directory."""
        self.deleted = DeletedLogs(storage, self._clock)
        self.placement = Placement(storage, self.states, self.reserve)
        self.checkpoints = OffsetCheckpoints(storage, self.states, self._found)
        self.futures = FutureLogs(
            storage, self.states, self.checkpoints, self.placement, self.deleted, self._swap_failed
        )
        self._strays = StrayLogs(storage)
        self.built = BuiltLogs(storage, self.placement, self.deleted)
        markers = {path: clean_shutdown_epoch(storage, path) for path in paths}
        epochs = set(markers.values())
        self._clean = None not in epochs
        self._closed_together = self._clean and len(epochs) == 1
        ids_of = cache(lambda topic_id: TopicIds(*[UUID(bytes=topic_id)] * 2))
        for path, marker in markers.items():
            closed = read_closed_logs(storage, path, marker) if self._clean and marker is not None else {}
            for name in storage.list(path):
                topic_id, summary = closed.get(name, (b"", None))
                if summary is not None and summary.end_offset:
                    self._add_log(name, FoundLog(path, ids_of(topic_id), summary))
                else:  # the topic id of an empty log was not synced
                    self._add_found(path, name, summary)
        # Controllers take a clean shutdown as proof that the broker has all its records (KIP-966).
        synced = self.checkpoints.at_start[RECOVERY_POINTS]
        known = {name for name, logs in self._found.items() for found in logs if found.ids.readable}
        absent = [key for key, end in synced.items() if end and "{}-{}".format(*key) not in known]
        self.vanished = without_trace(storage, paths, absent)
        """The logs that had synced records, and that this broker has neither found nor put away itself."""
        has_all = not absent and bool(synced or not known)  # without recovery points, no lost end would show
        epoch = epochs.pop() if self._closed_together and has_all else None
        self.clean_epoch = -1 if epoch is None else epoch
        """The previous broker epoch if the shutdown was clean in every online directory, else -1."""
        self.memory = ClusterMemory(storage, paths, holds_logs=bool(self._found) or len(self._strays) > 0)
        """The identity of the cluster that the logs belong to."""

    def _add_found(self, path: str, name: str, summary: LogSummary | None) -> None:
        directory = f"{path}/{name}"
        if name.endswith(DELETED):
            self.deleted.add(None, directory)
        elif name.endswith(FUTURE):
            self.futures.found(directory)
        elif not has_topic_id(self._storage, directory):
            return
        elif name.endswith(STRAY):
            self._strays.found(directory)
        elif not name.rpartition("-")[2].isdecimal():
            self._events.warning("log.ignored", directory=directory, reason="not named topic-partition")
        else:
            self._add_log(name, FoundLog(path, read_topic_ids(self._storage, directory), summary))

    def _add_log(self, name: str, found: FoundLog) -> None:
        if name in self._found and not self.states.may_go_offline:
            raise ambiguous(name, self._found[name][0].parent, found.parent)
        self._found.setdefault(name, []).append(found)
        self.placement.add(found.parent)

    @property
    def log_count(self) -> int:
        """The number of logs, open or not."""
        return len(self._live) + len(self._found)

    def resumable(self, path: str) -> Iterator[tuple[UUID, int]]:
        """Topic id and partition of each unopened log in a log directory that `open_steps` could resume."""
        yield from self._strays.within(path)
        for name, logs in self._found.items():
            for found in logs:
                if found.parent == path:
                    yield from ((topic_id, int(name.rpartition("-")[2])) for topic_id in found.ids.readable)

    def open(
        self, topic: str, topic_id: UUID, index: int, config: LogConfig, *, is_counted_on: bool = True
    ) -> tuple[Log, int]:
        """Do all of `open_steps` at once."""
        return run(self.open_steps(topic, topic_id, index, config, is_counted_on=is_counted_on))

    def open_steps(
        self, topic: str, topic_id: UUID, index: int, config: LogConfig, *, is_counted_on: bool = True
    ) -> LogSteps[tuple[Log, int]]:
        """See `LogHost`. If a directory fails meanwhile, a new log is created in another directory."""
        yield from self._clear_clean_shutdown()
        key = (topic, index)
        existed = self.has_log(topic, topic_id, index)
        for _ in self.paths:
            if (topic_id.bytes, index) in self.offline_logs:
                break
            with self.states.tolerating():
                return (yield from self._open_steps(topic_id, key, config, is_counted_on))
            if existed and not self.has_log(topic, topic_id, index):
                break
        self.offline_logs[topic_id.bytes, index] = None
        self._report_offline_logs()
        raise OfflineLogError

    def has_log(self, topic: str, topic_id: UUID, index: int, *, is_counted_on: bool = True) -> bool:
        """See `LogHost`."""
        found = self._found.get(f"{topic}-{index}", ())
        key = (topic_id, index)
        returns = is_counted_on and key in self._strays
        return any(topic_id in log.ids for log in found) or returns or key in self.built

    def _open_steps(
        self, topic_id: UUID, key: tuple[str, int], config: LogConfig, is_counted_on: bool
    ) -> LogSteps[tuple[Log, int]]:
        name = "{}-{}".format(*key)
        index = key[1]
        yield from self.file_jobs.waiting_steps(key)
        yield from self._outdate_leftovers(key)
        if name not in self._found:
            self._names.check(name, self.states.online, self._opening)
        replaced = self._set_others_aside(topic_id, key)
        resumed = self._take_found(topic_id, key)
        if resumed is None and is_counted_on:
            resumed = yield from self._take_stray(topic_id, key)
        resumed = resumed or (yield from self._take_built(topic_id, key))
        for outdated in self._strays.outdate(topic_id, index):
            self._events.warning("log.outdated", directory=outdated)
        if resumed is None:
            self._forget_checkpoints(key)
            yield from self.checkpoints.correction_steps()
            parent = self.placement.choose(key)
            known = dict.fromkeys(CHECKPOINTS, 0)
            clean = self._clean
        else:
            parent, known, clean = resumed
            if not clean or not known[RECOVERY_POINTS]:
                # The directory may be unsynced: its creator was killed, or stopped while the log was empty.
                self.placement.sync_later(f"{parent}/{name}")
        self._opening.add(name)
        try:
            if resumed is None:  # another log may have come during the steps above
                self._names.check(name, self.states.online, self._opening)
            for path in replaced:
                yield from in_thread(partial(self._storage.sync_directory, path))
            log = yield from self._open_in(parent, topic_id, key, config, known, clean, is_new=not resumed)
        except NoRoomForLogError:
            self.placement.remove(f"{parent}/{name}")
            raise
        finally:
            self._opening.discard(name)
        if parent in self.states.offline:
            log.close(clean=False)
            raise StorageError(parent, self.states.offline[parent])
        self._found.pop(name, None)  # the log's checkpoints were kept until now
        self._live[key] = _LiveLog(topic_id, log)
        log.loads.observers = self._load_observers
        log.observe_appends(self._note_append, REPORTED_BYTES)
        self._recovery.advance(len(self._found))
        return log, known[HIGH_WATERMARKS]

    def _open_in(
        self,
        parent: str,
        topic_id: UUID,
        key: tuple[str, int],
        config: LogConfig,
        known: dict[str, int],
        clean: bool,
        *,
        is_new: bool,
    ) -> LogSteps[Log]:
        """Open a log in a log directory, and bring the directory's checkpoints in line with the log."""
        name = "{}-{}".format(*key)
        log = yield from self._restore(name, topic_id, config, known)
        if log is None:  # a log with a mark has no summary
            log = yield from self._open_files(f"{parent}/{name}", topic_id, config, known, clean, is_new)
            if parent in self.states.online:
                self.shortened.note(topic_id, key[1], log, known[RECOVERY_POINTS])
        log.compaction.cleaned_to = min(known[CLEANED_OFFSETS], log.end_offset)
        yield from self.checkpoints.lowering_steps(parent, key, log)
        if known[LOG_STARTS] > self.checkpoints.offsets(parent, LOG_STARTS).get(key, 0):
            yield from self.checkpoints.entry_steps(parent, key, log)  # a stray log brings its start along
        return log

    def _note_append(self, file: SegmentFile, start: int, end: int) -> None:
        self.dirty[parent_of(parent_of(file.path))].add(file, start, end)  # a log may move

    def _restore(
        self, name: str, topic_id: UUID, config: LogConfig, known: dict[str, int]
    ) -> LogSteps[Log | None]:
        """Open a log from its summary; None unless the summary agrees with the checkpoints and the files."""
        if name not in self._found:
            return None
        ((parent, ids, summary),) = self._found[name]
        if summary is None or ids != (topic_id, topic_id):
            return None
        if known[RECOVERY_POINTS] not in (0, summary.end_offset):
            return None
        directory = f"{parent}/{name}"
        now_ms = self.expiry.now_ms()
        if summary.end_offset and not self._has_checkpointed_start(directory):
            return None  # only the manifest knows the log start
        work = partial(
            Log.from_summary,
            self._storage,
            directory,
            config,
            summary,
            now_ms,
            known[LOG_STARTS],
            high_watermark=known[HIGH_WATERMARKS],
            identity=_identity(directory, topic_id),
        )
        return (yield from _opened(directory, BlockingCall(work, is_short=summary.is_quick)))

    def _open_files(
        self, directory: str, topic_id: UUID, config: LogConfig, known: dict[str, int], clean: bool, new: bool
    ) -> LogSteps[Log]:
        open_log = partial(
            Log.open,
            self._storage,
            directory,
            config,
            now_ms=self.expiry.now_ms(),
            recovery_point=known[RECOVERY_POINTS],
            clean=clean,
            log_start=known[LOG_STARTS],
            start_is_exact=clean and not new and self._has_checkpointed_start(directory),
            identity=_identity(directory, topic_id),
            before_cut=partial(self._record_loss, directory, topic_id, known[HIGH_WATERMARKS]),
        )
        begin = self._create if new else partial(self._resume, synced=known[RECOVERY_POINTS])
        return _opened(directory, BlockingCall(partial(begin, directory, topic_id, open_log), is_short=new))

    def _has_checkpointed_start(self, directory: str) -> bool:
        parent, _, name = directory.rpartition("/")
        topic, _, index = name.rpartition("-")
        key = topic, int(index)
        return LOG_STARTS in self.checkpoints.left_for(parent, key, are_current=self._closed_together)

    def _outdate_leftovers(self, key: tuple[str, int]) -> LogSteps[None]:
        """Set aside what a failed swap has left: a new log of that name would begin with those records."""
        for directory, stem in self.futures.take_leftovers(key):
            if parent_of(directory) in self.states.online and has_topic_id(self._storage, directory):
                outdated = self._strays.set_aside_for_good(directory, stem)
                yield from in_thread(partial(self._storage.sync_directory, parent_of(directory)))
                self._events.warning("log.outdated", directory=outdated)

    def _set_others_aside(self, topic_id: UUID, key: tuple[str, int]) -> list[str]:
        """Leave at most the replica's log among the found logs of its name. Returns the paths to sync."""
        name = "{}-{}".format(*key)
        found = self._choose_found(name, topic_id) if name in self._found else None
        others = [log for log in self._found.get(name, ()) if log is not found]
        for other in others:
            if found is None:
                self._recreated.add(key[0])
            self._set_aside(name, other, is_replaced=found is not None)
        return [] if found is None else [log.parent for log in others]

    def _take_found(self, topic_id: UUID, key: tuple[str, int]) -> _Resumed | None:
        name = "{}-{}".format(*key)
        if name not in self._found:
            return None
        (found,) = self._found[name]
        if found.ids.written != topic_id:
            self._events.warning("log.topic_id_repaired", directory=f"{found.parent}/{name}")
        known = self.checkpoints.left_for(found.parent, key, are_current=self._closed_together)
        return found.parent, {**dict.fromkeys(CHECKPOINTS, 0), **known}, self._clean

    def _take_stray(self, topic_id: UUID, key: tuple[str, int]) -> LogSteps[_Resumed | None]:
        if (topic_id, key[1]) in self._strays:
            self._forget_checkpoints(key)
            yield from self.checkpoints.correction_steps()
        if (returned := self._strays.restore(topic_id, key, CHECKPOINTS)) is None:
            return None
        self.placement.add(returned.parent)
        self._events.warning("log.returned", directory=f"{returned.parent}/{key[0]}-{key[1]}")
        return returned.parent, {**dict.fromkeys(CHECKPOINTS, 0), **returned.checkpoints}, False

    def _take_built(self, topic_id: UUID, key: tuple[str, int]) -> LogSteps[_Resumed | None]:
        """Resume a log from a backup. The log's name is synced before it counts."""
        if (topic_id, key[1]) in self.built:
            self._forget_checkpoints(key)
            yield from self.checkpoints.correction_steps()
        if (topic_id, key[1]) not in self.built:
            return None
        parent, known = self.built.put_in_place(topic_id, key)
        yield from in_thread(partial(self._storage.sync_directory, parent))
        return parent, known, True

    def _choose_found(self, name: str, topic_id: UUID) -> FoundLog | None:
        """The replica's log among the logs of its name, or None."""
        logs = [log for log in self._found[name] if topic_id in log.ids]
        if len(logs) > 1:
            tied = self.states.tied_to(topic_id, int(name.rpartition("-")[2]))
            return choose_log(self._storage, name, logs, tied or ())
        return logs[0] if logs else None

    def _clear_clean_shutdown(self) -> LogSteps[None]:
        """Remove the clean shutdown markers, which only `close` writes again."""
        if self._untouched:
            self._untouched = False
            self._recovery.begin()
        for path in self.paths:
            if path in self._marked and path in self.states.online:
                with self.states.tolerating():
                    if self._found:  # the broker does not serve yet
                        self._unmark(path)
                    else:
                        yield from in_thread(partial(self._unmark, path))

    def _unmark(self, path: str) -> None:
        if path in self._marked:  # logs that open together all wait for one removal
            self._storage.remove(f"{path}/{CLOSED_LOGS}")
            clear_clean_shutdown(self._storage, path)
            self._marked.discard(path)

    def _create(self, directory: str, topic_id: UUID, open_log: Callable[..., Log]) -> Log:
        is_empty = False
        try:
            is_empty = self._storage.make_directory(directory)
            write_topic_id(self._storage, directory, topic_id)
            return open_log(new=is_empty)
        except StorageFullError as error:
            if is_empty:  # the next attempt may choose another log directory
                self._storage.remove_directory(directory)
            self._events.warning("log.postponed", directory=directory, reason=error.reason)
            raise NoRoomForLogError(error.path, error.reason) from error

    def _resume(self, directory: str, topic_id: UUID, open_log: Callable[..., Log], *, synced: int) -> Log:
        write_topic_id(self._storage, directory, topic_id, read_topic_ids(self._storage, directory))
        self._storage.remove(f"{directory}/{MOVED_IN}")
        log = open_log()
        self.shortened.mark(log, synced)
        if log.recovered is None and log.end_offset < synced:  # lost files, or a crash within a truncation
            self._events.error(
                "log.cut", directory=directory, offset=log.end_offset, bytes=0, was_synced=True
            )
        return log

    def _record_loss(
        self, directory: str, topic_id: UUID, high_watermark: int, lost: Recovered, rest: Iterator[Batch]
    ) -> None:
        """Report what a recovery is about to cut, and keep it if it may be committed. Runs in its thread."""
        # A torn tail is normal after a kill or power loss. The loss of synced records is an error.
        report = self._events.error if lost.was_synced else self._events.warning
        report(
            "log.cut", directory=directory, offset=lost.offset, bytes=lost.size, was_synced=lost.was_synced
        )
        self.shortened.mark_directory(directory)
        first = list(islice(rest, 1))
        if first or lost.was_synced or (lost.size and lost.offset < high_watermark):
            offsets = range(lost.offset, high_watermark)
            self.truncated_records.keep_recovered(directory, topic_id, offsets, chain(first, rest))

    def delete(self, log: Log) -> None:
        """See `LogHost`."""
        parent, _, name = log.directory.rpartition("/")
        topic, _, index = name.rpartition("-")
        log.changes.abandon()  # another log may get the directory's name
        live = self._live.pop((topic, int(index)), None)
        if live is None and log.failed is not None:
            return  # the log has gone offline
        renamed: str | None = deleted_name(
            self._storage, stem_of(parent, name, live.topic_id if live else None)
        )
        with self.states.tolerating():
            try:
                self._storage.rename(log.directory, f"{renamed}")
            except CrossDeviceError, StorageFullError:
                # The files can be removed from a container's image, and without room for a new name.
                self._storage.remove_directory(log.directory)
                renamed = None
        remains = renamed if parent in self.states.online else None
        self.deleted.add(log, remains, log.config.file_delete_delay_ms)
        self.placement.remove(log.directory)

    def stray_steps(self) -> LogSteps[None]:
        """Set aside the logs that the metadata do not assign to this broker, one per step.

        A log that is being opened is skipped: if its topic was deleted meanwhile, `delete` follows.
        """
        for name in tuple(self._found):
            while name in self._found and name not in self._opening:
                with self.states.tolerating():
                    self._set_aside(name, self._found[name][0])
                yield None

    def _set_aside(self, name: str, found: FoundLog, *, is_replaced: bool = False) -> None:
        parent, ids, _ = found
        self._found[name].remove(found)
        if not self._found[name]:
            del self._found[name]
        self._recovery.advance(len(self._found))
        topic, _, index = name.rpartition("-")
        key = (topic, int(index))
        stem = stem_of(parent, name, ids.named or ids.written)
        known = self.checkpoints.left_for(parent, key, are_current=self._closed_together)
        checkpoints = {topic_id: {key: offset} for topic_id, offset in known.items()}
        stray = self._strays.set_aside(f"{parent}/{name}", stem, key, checkpoints)
        reason = "not assigned to this broker" if ids.readable else "its topic id is unreadable"
        if is_replaced:
            reason = "the replica's log is in another log directory"
        self._events.warning("log.stray", directory=f"{parent}/{name}", now=stray, reason=reason)
        self.placement.remove(f"{parent}/{name}")

    @property
    def storage(self) -> Storage:
        """The file system of the directories."""
        return self._storage

    async def stray_logs(self) -> dict[str, list[StrayLog]]:
        """The stray logs on disk, by log directory."""
        return await self._census.take(self.states.online)

    async def remove_stray(self, stray: StrayLog) -> bool:
        """Remove a stray log, and free its space. False if the log is gone already. Raises StorageError.

        The log is renamed first, so that no part of it can return to its replica.
        """
        if not self._storage.exists(stray.directory):
            return False
        self._strays.forget(stray.directory)
        number = 0
        while self._storage.exists(renamed := f"{stray.directory.removesuffix(STRAY)}{number}{DELETED}"):
            number += 1
        move_directory(self._storage, stray.directory, renamed)
        await in_disk_thread(partial(self.deleted.remove, [(None, renamed)]))
        self._events.warning("log.stray_removed", directory=stray.directory, bytes=stray.size)
        return True

    # -- failures ---------------------------------------------------------------------------------

    def _drop_directory(self, path: str) -> None:
        """Take the logs of a failed directory offline, and leave its files alone from now on."""
        if not self._is_loaded:
            return  # `_load` begins again without that directory
        self.offline_logs.update({(topic_id.bytes, index): None for topic_id, index in self.resumable(path)})
        for name, logs in tuple(self._found.items()):
            self._found[name] = [log for log in logs if log.parent != path]
            if not self._found[name]:
                del self._found[name]
        for part in (self.deleted, self._strays, self.memory, self.built):
            part.drop(path)
        for key, live in tuple(self._live.items()):
            if parent_of(live.log.directory) == path:
                self._take_offline(key, self.states.offline[path])
        self._report_offline_logs()

    def _take_offline(self, key: tuple[str, int], reason: str) -> None:
        topic_id, log = self._live.pop(key)
        log.fail(reason)
        self.offline_logs[topic_id.bytes, key[1]] = None
        self.placement.take_unsynced_directories([log])  # never to be synced
        self.deleted.add(log, None)  # only to close its files

    def _swap_failed(self, replica: LocalReplica, reason: str) -> None:
        key = replica.topic, replica.index
        if key in self._live and self._live[key].log is replica.log:
            self._take_offline(key, reason)
            self._report_offline_logs()

    # -- checkpoints and the stop -----------------------------------------------------------------

    def _forget_checkpoints(self, key: tuple[str, int]) -> None:
        """Drop the checkpoints of all deleted logs: a restart would apply them to a recreated log."""
        self.checkpoints.forget(key, self._exists)

    def _exists(self, key: tuple[str, int]) -> bool:
        topic, index = key
        return key in self._live or (f"{topic}-{index}" in self._found and topic not in self._recreated)

    def prepare_summaries(self, replicas: Iterable[LocalReplica]) -> None:
        """Let `close` write the checkpoint of closed logs. Call it before the last sync."""
        marked = self.shortened.marked
        for partition in replicas:
            if partition.log.directory not in marked:
                with self.states.tolerating(), contextlib.suppress(StorageFullError):
                    partition.log.prepare_summary()
        self._summarizes = True

    def dirty_pages(self) -> Sequence[DirtyPages]:
        """See `Storage`."""
        return self._storage.dirty_pages()

    def sync_volume(self, path: str) -> Callable[[File], bool] | None:
        """See `Storage`."""
        return self._storage.sync_volume(path)

    def close(self, replicas: Iterable[LocalReplica], broker_epoch: int) -> None:
        """Close all logs, which must be synced, and write the clean shutdown marker with `broker_epoch`.

        An unregistered broker passes -1 and keeps the previous process's epoch.
        """
        run(self.checkpoints.high_watermark_steps(replicas))
        closed: dict[str, dict[str, ClosedLog]] = {path: {} for path in self.paths}
        for partition in replicas:
            with self.states.tolerating():
                if not self._summarizes:
                    partition.log.close(clean=True)
                elif (summary := partition.log.close_with_summary()) is not None:
                    path, _, name = partition.log.directory.rpartition("/")
                    closed[path][name] = ClosedLog(partition.key[0], summary)
        self.checkpoints.write_recovery_points(replicas)
        if self._found and not self._clean:
            return  # these logs have not been recovered since an unclean stop
        epoch = broker_epoch if broker_epoch >= 0 else self.clean_epoch
        for path in self.states.online:
            with self.states.tolerating():
                mark_clean_shutdown(self._storage, path, epoch)
                if closed[path]:
                    write_closed_logs(self._storage, path, epoch, closed[path])

    def space(self, path: str) -> tuple[int, int]:
        """Total and usable bytes of the volume; -1 where that is not known."""
        return self._storage.space(path)


def _identity(directory: str, topic_id: UUID) -> bytes:
    """The topic id and the partition of a log, for its entries."""
    return topic_id.bytes + directory.rpartition("-")[2].encode()


def _opened[Opened: Log | None](directory: str, opening: BlockingCall[Opened]) -> LogSteps[Opened]:
    """Open a log in a thread. Raises StorageError."""
    try:
        yield opening
    except GeneratorExit:  # the broker stops
        if opening.is_done and (log := opening.result) is not None:
            log.close(clean=False)
        raise
    try:
        return opening.result
    except KafkaError as error:  # a synced batch is corrupt
        raise StorageError(directory, str(error)) from error
