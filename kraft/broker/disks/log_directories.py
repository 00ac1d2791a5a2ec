"""This broker's log directories: which replica's log lies where, what was checkpointed, how the last
process ended.

One directory is `topic-partition` with Kafka's files, `partition.metadata` among them, which holds the
topic's id: a topic that was deleted and created anew is another topic. Deleted logs are renamed
`….<id>-delete` at once and removed later; what the metadata does not know is set aside (`stray_logs`).

Nothing is changed before the first log is opened: a broker that the controllers refuse leaves all as it was.
"""

from __future__ import annotations

import contextlib
import math
import os
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from uuid import UUID

from kafkawire.errors import KafkaError
from kraft.broker.disks.cluster_memory import ClusterMemory
from kraft.broker.disks.offset_checkpoints import CHECKPOINTS, OffsetCheckpoints
from kraft.broker.disks.partition_metadata import PARTITION_METADATA, read_topic_id, write_topic_id
from kraft.broker.disks.stray_logs import STRAY, StrayLogs
from kraft.clock import Clock
from kraft.events import Events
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
from logstore.disk.storage import CrossDeviceError, Storage, StorageError, Syncable
from logstore.log import Log
from logstore.steps import Aside, LogSteps, run
from replication.partition import LocalReplica

_DELETED = "-delete"


Deleted = tuple[Log | None, str | None]
"""A deleted log, None if an earlier process deleted it, and the directory that is left, if one is."""


class LogDirectories:
    """Implements `replication.replicas.LogHost` over one or several directories. All methods raise
    StorageError."""

    def __init__(self, storage: Storage, paths: Sequence[str], clock: Clock) -> None:
        self.paths = tuple(paths)
        self._storage = storage
        self._clock = clock
        self._events = Events("log")
        self._found: dict[str, str] = {}
        self._opening: set[str] = set()
        self._made_anew: set[str] = set()
        self._counts = dict.fromkeys(self.paths, 0)
        self._preferred: dict[tuple[str, int], str] = {}
        self._checkpoints = OffsetCheckpoints(storage, self.paths)
        self._strays = StrayLogs(storage)
        self._live: dict[tuple[str, int], UUID] = {}
        """The topics' ids of the logs that are open."""
        self._doomed: dict[Deleted, float] = {}
        """Deleted logs, with the monotonic time at which their `file.delete.delay.ms` ends."""
        self._fresh: dict[str, None] = {}
        self.clean_epoch = -1
        """The broker epoch of the last process if it ended cleanly in every directory, else -1."""
        self._clean = True
        self._untouched = True
        self._load()
        holds_logs = bool(self._found) or len(self._strays) > 0
        self.memory = ClusterMemory(storage, self.paths, holds_logs=holds_logs)
        """Which cluster the logs belong to."""

    def _load(self) -> None:
        epochs = []
        for path in self.paths:
            epoch = clean_shutdown_epoch(self._storage, path)
            epochs.append(-1 if epoch is None else epoch)
            self._clean = self._clean and epoch is not None
            for name in self._storage.list(path):
                if name.endswith(_DELETED):
                    self._doomed[None, f"{path}/{name}"] = 0.0
                elif self._storage.exists(f"{path}/{name}/{PARTITION_METADATA}"):
                    if name.endswith(STRAY):
                        self._strays.found(f"{path}/{name}")
                    else:
                        self._add_found(path, name)
        # Controllers take a clean shutdown as proof that the broker has all its records (KIP-966).
        synced = self._checkpoints.at_start[RECOVERY_POINTS]
        has_all = all(f"{topic}-{index}" in self._found for (topic, index), end in synced.items() if end)
        self.clean_epoch = epochs[0] if len(set(epochs)) == 1 and has_all else -1

    def _add_found(self, path: str, name: str) -> None:
        if not name.rpartition("-")[2].isdecimal():
            self._events.warning(
                "log.ignored", directory=f"{path}/{name}", reason="not named topic-partition"
            )
        elif name in self._found:
            raise StorageError(
                f"{path}/{name}", f"this partition is also in {self._found[name]}; remove the outdated copy"
            )
        else:
            self._found[name] = path
            self._counts[path] += 1

    def open(self, topic: str, topic_id: UUID, index: int, config: LogConfig) -> tuple[Log, int]:
        """Do all of `open_steps` at once."""
        return run(self.open_steps(topic, topic_id, index, config))

    def open_steps(
        self, topic: str, topic_id: UUID, index: int, config: LogConfig
    ) -> LogSteps[tuple[Log, int]]:
        """See `LogHost`. A new log goes where it was asked for, else where the fewest are."""
        self._take_marks_back()
        key, name = (topic, index), f"{topic}-{index}"
        parent = self._found.get(name)
        if parent is not None and read_topic_id(self._storage, f"{parent}/{name}") != topic_id:
            self._made_anew.add(topic)
            self._set_aside(parent, name)
            del self._found[name]
            parent = None
        known = {each: offsets.get(key, 0) for each, offsets in self._checkpoints.at_start.items()}
        clean = self._clean
        if parent is None and len(self._strays):
            returned = self._strays.take_back(topic_id, key, CHECKPOINTS)
            if returned is not None:
                parent, known, clean = returned.parent, dict.fromkeys(CHECKPOINTS, 0), False
                known.update(returned.checkpoints)
                self._counts[parent] += 1
                self._forget_checkpoints(key)
                self._events.warning("log.returned", directory=f"{parent}/{name}")
        is_new = parent is None
        if parent is None:
            parent, known = self._place(key), dict.fromkeys(CHECKPOINTS, 0)
        elif not clean or not known[RECOVERY_POINTS]:
            # The directory may be unsynced: its creator was killed, or stopped while the log was empty.
            self._fresh[f"{parent}/{name}"] = None
        open_log = partial(
            Log.open,
            self._storage,
            f"{parent}/{name}",
            config,
            now_ms=self._clock.wall_ms(),
            recovery_point=known[RECOVERY_POINTS],
            clean=clean,
            log_start=known[LOG_STARTS],
        )
        create = partial(self._create, f"{parent}/{name}", topic_id, open_log)
        self._opening.add(name)
        try:
            opening = Aside(create, is_short=True) if is_new else Aside(open_log)
            log = yield from _opened(f"{parent}/{name}", opening)
        finally:
            self._opening.discard(name)
        self._found.pop(name, None)  # what was checkpointed of it was kept until here
        self._tell_what_was_lost(log)
        log.compaction.cleaned_to = min(known[CLEANED_OFFSETS], log.end_offset)
        self._checkpoints.lower(parent, key, log)
        self._live[key] = topic_id
        return log, known[HIGH_WATERMARKS]

    def _take_marks_back(self) -> None:
        """From now on an end of this process without `close` is not a clean one."""
        if self._untouched:
            self._untouched = False
            for path in self.paths:
                clear_clean_shutdown(self._storage, path)

    def _place(self, key: tuple[str, int]) -> str:
        """Where a new log is to lie."""
        fewest = min(self.paths, key=lambda path: self._counts[path])
        parent = self._preferred.pop(key, fewest)
        self._counts[parent] += 1
        self._forget_checkpoints(key)
        # Synced aside, before the first record is: a thousand at once would hold the broker up.
        self._fresh[f"{parent}/{key[0]}-{key[1]}"] = None
        return parent

    def _create(self, directory: str, topic_id: UUID, open_log: Callable[..., Log]) -> Log:
        is_empty = self._storage.make_directory(directory)
        write_topic_id(self._storage, directory, topic_id)
        return open_log(new=is_empty)

    def _tell_what_was_lost(self, log: Log) -> None:
        lost = log.recovered
        if lost is None:
            return
        # A torn end is what a killed process or lost power leaves; what was synced is not to be lost.
        tell = self._events.error if lost.was_synced else self._events.warning
        tell(
            "log.cut",
            directory=log.directory,
            offset=lost.offset,
            bytes=lost.size,
            was_synced=lost.was_synced,
        )

    def prefer(self, topic: str, index: int, path: str) -> None:
        """Put the partition's log into `path`, one of ours, when it comes here. Forgotten with the
        process."""
        self._preferred[topic, index] = path

    def new_names(self, logs: Iterable[Log] | None = None) -> list[Syncable]:
        """What to sync, before any records, so that the directories of new logs are found after a power cut:
        of `logs` or of all. Each directory is named once."""
        wanted = tuple(self._fresh) if logs is None else [log.directory for log in logs]
        fresh = [directory for directory in wanted if directory in self._fresh]
        for directory in fresh:
            del self._fresh[directory]
        return [_NewDirectory(self._storage, directory) for directory in fresh]

    def delete(self, log: Log) -> None:
        """See `LogHost`."""
        parent, _, name = log.directory.rpartition("/")
        doomed: str | None = self._doomed_name(parent, name)
        try:
            self._storage.rename(log.directory, f"{doomed}")
        except CrossDeviceError:
            # Files of a container's image can be removed, their directory cannot be renamed.
            self._storage.remove_directory(log.directory)
            doomed = None
        self._doomed[log, doomed] = self._clock.monotonic() + log.config.file_delete_delay_ms / 1000
        # Nothing may ever be synced here, and topics come and go.
        self._fresh.pop(log.directory, None)
        self._counts[parent] -= 1
        topic, _, index = name.rpartition("-")
        self._live.pop((topic, int(index)), None)

    def _doomed_name(self, parent: str, name: str) -> str:
        """A new one each time: a replica may have been here before, and not be removed yet."""
        stem = f"{parent}/{self._short_name(parent, name)}"
        number = 0
        while self._storage.exists(doomed := f"{stem}{f'.{number}' if number else ''}{_DELETED}"):
            number += 1
        return doomed

    def _short_name(self, parent: str, name: str) -> str:
        """What a partition's directory is called that gets a suffix: together at most 255 characters."""
        topic, _, index = name.rpartition("-")
        topic_id = self._live.get((topic, int(index))) or read_topic_id(self._storage, f"{parent}/{name}")
        return f"{topic[:200]}-{index}.{topic_id.hex if topic_id else 'unknown'}"

    def take_deleted(self, due_by: float = math.inf) -> list[Deleted]:
        """What was deleted and not removed; for `remove_deleted`, once no sync is under way that began
        before. Until then the files stay open, for that sync or an answer to a fetch.

        With `due_by` (monotonic seconds), only logs whose delay has ended by then.
        """
        deleted = [each for each, due in self._doomed.items() if due <= due_by]
        for each in deleted:
            del self._doomed[each]
        return deleted

    def remove_deleted(self, deleted: Iterable[Deleted] | None = None) -> None:
        """Remove what `take_deleted` returned, or would return. Takes long: call it in a thread."""
        for log, directory in self.take_deleted() if deleted is None else deleted:
            if log is not None:
                log.close(clean=False)
            if directory is not None:
                self._storage.remove_directory(directory)

    def set_strays_aside(self) -> None:
        """Do all of `stray_steps` at once."""
        run(self.stray_steps())

    def stray_steps(self) -> LogSteps[None]:
        """The metadata is known now: rename what it does not place here, one log in each step. A log that is
        being opened has been placed: if its topic was deleted meanwhile, `delete` follows."""
        for name in tuple(self._found):
            if name in self._found and name not in self._opening:
                self._set_aside(self._found.pop(name), name)
                yield None

    def _set_aside(self, parent: str, name: str) -> None:
        topic, _, index = name.rpartition("-")
        stem = f"{parent}/{self._short_name(parent, name)}"
        stray = self._strays.set_aside(
            f"{parent}/{name}", stem, (topic, int(index)), self._checkpoints.at_start
        )
        self._events.warning("log.stray", directory=f"{parent}/{name}", now=stray)
        self._counts[parent] -= 1

    # -- checkpoints ------------------------------------------------------------------------------

    def checkpoint_high_watermarks(self, partitions: Iterable[LocalReplica]) -> None:
        """Checkpoint the high watermarks, without waiting for the disk."""
        run(self._checkpoint(HIGH_WATERMARKS, partitions, lambda each: each.high_watermark))

    def checkpoint_recovery_points(self, partitions: Iterable[LocalReplica]) -> None:
        """Do all of `recovery_point_steps` at once."""
        run(self.recovery_point_steps(partitions))

    def recovery_point_steps(self, partitions: Iterable[LocalReplica]) -> LogSteps[None]:
        """Checkpoint the recovery points and the log start offsets."""
        yield from self._checkpoint(RECOVERY_POINTS, partitions, lambda each: each.log.recovery_point)
        yield from self._checkpoint(LOG_STARTS, partitions, lambda each: each.log.start_offset)

    def cleaned_offset_steps(self, partitions: Iterable[LocalReplica]) -> LogSteps[None]:
        """Checkpoint the offsets up to which logs are compacted."""
        return self._checkpoint(
            CLEANED_OFFSETS, partitions, lambda each: each.log.compaction.cleaned_to or None
        )

    def log_was_cut(self, partition: LocalReplica) -> None:
        """A log is shorter than it was: what is appended in place of its end is neither synced nor compacted
        nor before its start, and a restart must know."""
        path = partition.log.directory.rpartition("/")[0]
        self._checkpoints.lower(path, (partition.topic, partition.index), partition.log)

    def _forget_checkpoints(self, key: tuple[str, int]) -> None:
        """A log of this name begins, and perhaps there was another: a restart must not take what was
        checkpointed of that one for this one's. All that are gone are forgotten at once."""
        self._checkpoints.forget(key, self._is_here)

    def _is_here(self, key: tuple[str, int]) -> bool:
        topic, index = key
        return key in self._live or (f"{topic}-{index}" in self._found and topic not in self._made_anew)

    def _checkpoint(
        self, name: str, partitions: Iterable[LocalReplica], offset_of: Callable[[LocalReplica], int | None]
    ) -> LogSteps[None]:
        """Write the offsets of the open logs; logs that are not open yet keep theirs.

        `partitions` is iterated for each directory, because replicas come and go between steps.
        """
        for path in self.paths:
            written = self._checkpoints.offsets(path, name) if self._found else {}
            offsets = {key: offset for key, offset in written.items() if f"{key[0]}-{key[1]}" in self._found}
            for each in partitions:
                if each.log.directory.rpartition("/")[0] == path and (offset := offset_of(each)) is not None:
                    offsets[each.topic, each.index] = offset
            yield from self._checkpoints.replace(path, name, offsets)

    def close(self, replicas: Iterable[LocalReplica], broker_epoch: int) -> None:
        """Close every log, which has been synced, and say that it ended well: under `broker_epoch`, or, if
        that is -1 because the broker never registered, under the epoch of the process before."""
        self.checkpoint_high_watermarks(replicas)
        for partition in replicas:
            partition.log.close(clean=True)
        self.checkpoint_recovery_points(replicas)
        if self._found and not self._clean:
            return  # nobody has looked at these since the stop that was not clean
        epoch = broker_epoch if broker_epoch >= 0 else self.clean_epoch
        for path in self.paths:
            mark_clean_shutdown(self._storage, path, epoch)

    def space(self, path: str) -> tuple[int, int]:
        """Total and usable bytes of the volume; -1 where that is not known."""
        try:
            status = os.statvfs(path)
        except OSError:
            return -1, -1
        return status.f_blocks * status.f_frsize, status.f_bavail * status.f_frsize


def _opened(directory: str, opening: Aside[Log]) -> LogSteps[Log]:
    """See a log opened aside. Raises StorageError."""
    try:
        yield opening
    except GeneratorExit:  # the broker stops
        if opening.is_done:
            opening.result.close(clean=False)
        raise
    try:
        return opening.result
    except KafkaError as error:  # a batch that was synced is none any more
        raise StorageError(directory, str(error)) from error


class _NewDirectory:
    """The directory of a log that was just made: its name, and whose it is."""

    def __init__(self, storage: Storage, directory: str) -> None:
        self._storage = storage
        self._directory = directory

    def sync(self) -> None:
        """See `Syncable`. Nothing happens if it was deleted meanwhile."""
        with contextlib.suppress(FileNotFoundError):
            file = self._storage.open(f"{self._directory}/{PARTITION_METADATA}")
            try:
                file.sync()
            finally:
                file.close()
        self._storage.sync_directory(self._directory)
        self._storage.sync_directory(self._directory.rpartition("/")[0])
