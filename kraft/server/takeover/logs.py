"""Examines one of Kafka's logs. Only the first and the last batches of each segment are read."""

import contextlib
import os
from bisect import bisect_left
from collections.abc import Callable, Iterator
from itertools import pairwise
from pathlib import Path
from typing import Final
from uuid import UUID
from zlib import crc32

import msgspec
from msgspec.structs import replace

from kafkawire.errors import KafkaError
from kafkawire.records import BATCH_OVERHEAD, BatchHeader, read_header
from kraft.server.broker.disks.partition_metadata import read_topic_id
from kraft.server.takeover.model import TakeoverError
from kraft.system import files
from logstore.checkpoints import read_epochs
from logstore.disk.files import LOG, OFFSET_INDEX, SWAP, offset_in_name
from logstore.disk.storage import LocalFile, LocalStorage
from logstore.epochs import EpochStart
from logstore.segments.index import OFFSET_ENTRY
from logstore.segments.scan import in_order, scan_headers, scan_valid

LET_KAFKA_FINISH: Final = "Let Kafka run until it has finished, and stop it cleanly."
_LIVE_ATTEMPTS: Final = 5
_MAGIC_AT: Final = 16
_OLD_PREFIX: Final = 17
"""Bytes up to the magic byte, which all message formats have in the same place."""


class KafkaSegment(msgspec.Struct, frozen=True):
    """A segment file of `size` bytes. Its whole batches end at the byte `whole_size` and the offset `end`."""

    path: Path
    base: int
    size: int
    whole_size: int
    end: int
    last: BatchHeader | None
    is_sparse: bool
    """Whether the examined batches show that compaction has removed records."""
    modified_ms: int
    first_ms: int
    """The timestamp of the first batch; -1 without one."""

    @property
    def is_whole(self) -> bool:
        return self.whole_size == self.size


class KafkaLog(msgspec.Struct, frozen=True):
    """A partition's folder, with at least one segment. The offsets come from Kafka's checkpoints."""

    folder: Path
    topic: str
    partition: int
    topic_id: UUID | None
    """None before Kafka 2.8, and after a kill in the first moments of the log."""
    segments: tuple[KafkaSegment, ...]
    epochs: tuple[EpochStart, ...] | None
    small_size: int
    """The bytes of the files that are no segments, as far as they are on the disk."""
    start: int = 0
    recovery_point: int = 0
    high_watermark: int = 0
    cleaned_to: int = 0

    @property
    def end(self) -> int:
        return self.segments[-1].end

    @property
    def size(self) -> int:
        return sum(segment.whole_size for segment in self.segments)

    @property
    def first_ms(self) -> int:
        """The timestamp of the first batch; -1 without one."""
        return next((segment.first_ms for segment in self.segments if segment.last), -1)

    @property
    def last_ms(self) -> int:
        """The timestamp of the last batch; -1 without one."""
        return next(
            (segment.last.largest_timestamp for segment in reversed(self.segments) if segment.last), -1
        )

    @property
    def is_compacted(self) -> bool:
        """Whether anything shows that the log was ever compacted."""
        return self.cleaned_to > 0 or any(segment.is_sparse for segment in self.segments)

    @property
    def last_epoch(self) -> int:
        """The leader epoch of the last batch; -1 without one."""
        return next(
            (segment.last.partition_leader_epoch for segment in reversed(self.segments) if segment.last), -1
        )

    @property
    def gaps(self) -> Iterator[range]:
        """The offsets between the last batch of a whole segment and the next segment."""
        for segment, following in pairwise(self.segments):
            if segment.is_whole and segment.end < following.base:
                yield range(segment.end, following.base)


@contextlib.contextmanager
def reading(path: Path) -> Iterator[LocalFile]:
    """One of Kafka's files, opened so that nothing can write to it. Raises OSError."""
    with contextlib.closing(LocalFile(LocalStorage(), str(path), os.open(path, os.O_RDONLY))) as file:
        yield file


def segment_files(folder: Path) -> dict[int, Path]:
    """The segments of a log by their base offsets, in ascending order. Raises OSError."""
    bases = ((offset_in_name(name, LOG), name) for name in sorted(os.listdir(folder)))
    return {base: folder / name for base, name in bases if base is not None}


def examine_log(folder: Path) -> KafkaLog | None:
    """None for a folder without segments. Raises TakeoverError, OSError, StorageError."""
    if swap := next((name for name in os.listdir(folder) if name.endswith(SWAP)), None):
        raise TakeoverError(f"{folder / swap}: a compaction is unfinished. {LET_KAFKA_FINISH}")
    return _outline(folder)


def examine_live_log(folder: Path) -> KafkaLog | None:
    """As `examine_log`, while Kafka deletes files and appends. A clean stop will leave whole segments."""
    log = despite_deletions(lambda path: _outline(path) if files.exists(path) else None, folder)
    if log is None:
        return None
    last = replace(log.segments[-1], size=log.segments[-1].whole_size)
    return replace(log, segments=(*log.segments[:-1], last))


def despite_deletions[T](read: Callable[[Path], T], folder: Path) -> T:
    """Read a log's folder, and begin again if a running Kafka deletes a file meanwhile."""
    for _ in range(_LIVE_ATTEMPTS - 1):
        with contextlib.suppress(FileNotFoundError):
            return read(folder)
    return read(folder)


def _outline(folder: Path) -> KafkaLog | None:
    small_size = sum(_size_on_disk(file.stat()) for file in folder.iterdir() if LOG not in file.name)
    segments = tuple(examine_segment(*segment_file) for segment_file in segment_files(folder).items())
    if not segments:
        return None
    storage = LocalStorage()
    (topic, _, partition) = folder.name.rpartition("-")
    topic_id = read_topic_id(storage, str(folder))
    epochs = read_epochs(storage, str(folder))
    return KafkaLog(
        folder=folder,
        topic=topic,
        partition=int(partition),
        topic_id=topic_id if topic_id and topic_id.int else None,
        segments=segments,
        epochs=None if epochs is None else tuple(epochs),
        small_size=small_size,
    )


def _size_on_disk(status: os.stat_result) -> int:
    """The index of an open segment has 10 MB, nearly all of them in a hole."""
    return min(status.st_size, 512 * getattr(status, "st_blocks", status.st_size))


def examine_segment(base: int, path: Path) -> KafkaSegment:
    """Raises TakeoverError, OSError, StorageError."""
    with reading(path) as file:
        size = file.size()
        indexed = _last_indexed_position(path.with_suffix(OFFSET_INDEX))
        tail = _scan(file, base, indexed, size)
        if indexed and not tail.headers:  # the index is wrong, or ahead of the segment
            tail = _scan(file, base, 0, size)
        for position in (0, tail.end):
            _refuse_old_format(file, position)
        first = None
        with contextlib.suppress(KafkaError):  # the node finds the damage
            first = read_header(file.read_at(0, BATCH_OVERHEAD))
    last = tail.headers[-1] if tail.headers else None
    begins_late = first is not None and first.base_offset > base
    is_sparse = (
        begins_late
        or any(header.record_count <= header.last_offset_delta for header in tail.headers)
        or any(header.next_offset < following.base_offset for header, following in pairwise(tail.headers))
    )
    end = base if last is None else last.next_offset
    modified_ms = path.stat().st_mtime_ns // 10**6
    first_ms = -1 if first is None else first.largest_timestamp
    return KafkaSegment(
        path=path,
        base=base,
        size=size,
        whole_size=tail.end,
        end=end,
        last=last,
        is_sparse=is_sparse,
        modified_ms=modified_ms,
        first_ms=first_ms,
    )


class _Tail(msgspec.Struct):
    """The last headers of a scan, and the position behind them."""

    headers: list[BatchHeader]
    end: int = 0


def _scan(file: LocalFile, base: int, position: int, size: int) -> _Tail:
    tail = _Tail([])
    with contextlib.suppress(KafkaError):
        for at, header in in_order(scan_headers(file, position, size), base):
            tail.headers = [*tail.headers[-7:], header]
            tail.end = at + header.size
    # The last batch decides the segment's end, and with it the replica's rank in the election.
    if tail.headers and not any(scan_valid(file, tail.end - tail.headers[-1].size, tail.end)):
        tail.end -= tail.headers.pop().size
    return tail


def is_closed_index(index: Path, entry_size: int) -> bool:
    """Whether the index exists without the zeros that follow its entries until Kafka closes it."""
    with contextlib.suppress(FileNotFoundError), index.open("rb") as file:
        size = file.seek(0, os.SEEK_END)
        file.seek(max(0, size - entry_size))
        return not size or any(file.read())
    return False


def _last_indexed_position(path: Path) -> int:
    """The position in the last entry of an offset index, or 0. Zeros follow the entries of an open index."""
    with contextlib.suppress(FileNotFoundError), reading(path) as file:

        def position_of(number: int) -> int:
            return int.from_bytes(file.read_at(number * OFFSET_ENTRY + 4, 4))

        numbers = range(file.size() // OFFSET_ENTRY)
        count = bisect_left(numbers, True, key=lambda number: not position_of(number))
        return position_of(count - 1) if count else 0
    return 0


def _refuse_old_format(file: LocalFile, position: int) -> None:
    """Refuse a message of the formats 0 and 1, which its own checksum tells from damage."""
    prefix = file.read_at(position, _OLD_PREFIX)
    length = int.from_bytes(prefix[8:12])
    if len(prefix) < _OLD_PREFIX or prefix[_MAGIC_AT] > 1 or not 4 < length <= file.size() - position:
        return
    if crc32(file.read_at(position + _MAGIC_AT, length - 4)) == int.from_bytes(prefix[12:_MAGIC_AT]):
        raise TakeoverError(
            f"{file.path}: has messages in format {prefix[_MAGIC_AT]}, from before Kafka 0.11. Delete these "
            "records with Kafka, or move the cluster with `kraft copy`."
        )
