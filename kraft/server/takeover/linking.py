"""Builds a node's log from one of Kafka's logs.

| Kafka's file | in the node's log |
| --- | --- |
| a segment | a hard link. The node appends to a new segment behind the last link |
| an index | a copy, since a node overwrites indexes in place. The node rebuilds an index that is left out |
| a producer snapshot | a copy |
| nothing, at a gap between two segments | a segment with one empty batch |

A node takes a segment that ends before the next one for damage. Its own compaction therefore keeps the last
batch of a segment, if only as an empty batch. Kafka's compaction does not, so the gaps are filled here.

A kill may leave half a batch or preallocated zeros at the log's end. Only such a segment is copied, without
that rest. All other damage is left to the node, whose log never writes to a file with several names.
"""

import contextlib
import errno
import os
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Final
from uuid import UUID

from crc32c import crc32c

from kafkawire.batches.rewriter import placeholder_at
from kraft.server.broker.disks.partition_metadata import write_topic_id
from kraft.server.takeover.logs import KafkaLog, KafkaSegment, is_closed_index
from kraft.system import files
from logstore.checkpoints import LEADER_EPOCHS, epochs_text
from logstore.disk.files import (
    ABORTED_CHECKSUM,
    ABORTED_INDEX,
    LOG,
    OFFSET_INDEX,
    PRODUCER_SNAPSHOT,
    PURGED,
    TIME_INDEX,
    offset_in_name,
    path_of,
)
from logstore.disk.storage import BLOCK, LocalStorage
from logstore.epochs import NO_EPOCH, EpochCache
from logstore.producers.snapshots import CorruptSnapshotError, decode_snapshot, encode_snapshot
from logstore.segments.aborted import AbortedTransactions
from logstore.segments.index import OFFSET_ENTRY, TIME_ENTRY
from logstore.segments.scan import MAX_SPAN

_CANNOT_LINK: Final = (errno.EXDEV, errno.EPERM, errno.ENOTSUP, errno.EMLINK, errno.ENOSYS)
_ENTRY_SIZES: Final = {OFFSET_INDEX: OFFSET_ENTRY, TIME_INDEX: TIME_ENTRY}
_PIECE: Final = 1 << 20
_BLOCKS_PER_SEGMENT: Final = 5
_BLOCKS_PER_LOG: Final = 6


def needed_space(log: KafkaLog) -> int:
    """The bytes that the node's log needs beside the links, at most."""
    blocks = _BLOCKS_PER_LOG + _BLOCKS_PER_SEGMENT * len(log.segments)
    return (
        log.small_size
        + blocks * BLOCK
        + sum(segment.whole_size for segment in log.segments if not segment.is_whole)
    )


def link_log(log: KafkaLog, topic_id: UUID, folder: Path, *, fills_gaps: bool) -> None:
    """Create `folder` with the log's records. Nothing is synced. Raises OSError, StorageError."""
    folder.mkdir()
    write_topic_id(LocalStorage(), str(folder), topic_id)
    last = log.segments[-1]
    is_torn = not last.is_whole and log.end >= log.recovery_point
    for segment in log.segments:
        if segment is last and is_torn:
            _copy_whole_batches(segment, folder)
        elif segment.size:
            _link_segment(segment, folder)
        else:
            _file(folder, segment.base, LOG).touch()
    if last.is_whole or is_torn:
        _file(folder, log.end, LOG).touch()
    if fills_gaps:
        for gap in log.gaps:
            _fill(log, gap, folder)
    for offset, data in _producer_snapshots(log):
        _file(folder, offset, PRODUCER_SNAPSHOT).write_bytes(data)
    if log.epochs is not None:
        with_records = [
            entry for entry in log.epochs if entry.start_offset < max(log.end, log.recovery_point)
        ]
        (folder / LEADER_EPOCHS).write_text(epochs_text(with_records, with_checksum=True), "ascii")
    if log.cleaned_to:  # Kafka does not tell how far it has removed tombstones
        _file(folder, log.cleaned_to, PURGED).touch()


def _file(folder: Path, offset: int, suffix: str) -> Path:
    return Path(path_of(str(folder), offset, suffix))


def _copy_whole_batches(segment: KafkaSegment, folder: Path) -> None:
    """The node recovers this segment, which rebuilds its indexes."""
    with segment.path.open("rb") as source, (folder / segment.path.name).open("xb") as target:
        for position in range(0, segment.whole_size, _PIECE):
            target.write(source.read(min(_PIECE, segment.whole_size - position)))
    _copy_aborted(segment.path, folder / segment.path.name)


def try_link(source: Path, target: Path) -> bool:
    """Create a hard link. False if the file system has none for these two paths. Raises OSError."""
    try:
        os.link(source.resolve() if source.is_symlink() else source, target)
    except OSError as error:
        if error.errno not in _CANNOT_LINK:
            raise
        return False
    return True


def _link_segment(segment: KafkaSegment, folder: Path) -> None:
    source = segment.path
    target = folder / segment.path.name
    if not try_link(source, target):
        shutil.copyfile(source, target)
        status = source.stat()
        os.utime(target, ns=(status.st_atime_ns, status.st_mtime_ns))  # retention may judge by this time
    if all(is_closed_index(source.with_suffix(suffix), size) for suffix, size in _ENTRY_SIZES.items()):
        for suffix in _ENTRY_SIZES:
            shutil.copyfile(source.with_suffix(suffix), target.with_suffix(suffix))
    _copy_aborted(source, target)


def _copy_aborted(source: Path, target: Path) -> None:
    """A missing transaction index means "no aborts" only beside an offset index (Kafka's `LogLoader`)."""
    if not files.exists(source.with_suffix(OFFSET_INDEX)):
        target.with_suffix(ABORTED_INDEX).write_bytes(AbortedTransactions(is_lost=True).encode())
        return
    aborted = b""
    with contextlib.suppress(FileNotFoundError):
        aborted = source.with_suffix(ABORTED_INDEX).read_bytes()
    if aborted:
        target.with_suffix(ABORTED_INDEX).write_bytes(aborted)
    # Without a checksum of the empty index, the first start would search the segment for aborts.
    target.with_suffix(ABORTED_CHECKSUM).write_bytes(crc32c(aborted).to_bytes(4))


def _fill(log: KafkaLog, gap: range, folder: Path) -> None:
    earlier = [segment for segment in log.segments if segment.base <= gap.start]
    last = next((segment.last for segment in reversed(earlier) if segment.last), None)
    epochs = EpochCache(log.epochs or ())
    modified = earlier[-1].modified_ms / 1000
    for base in gap[:: MAX_SPAN - 1]:
        offset = min(base + MAX_SPAN - 1, gap.stop) - 1
        epoch = epochs.epoch_at(offset)
        if epoch == NO_EPOCH:
            epoch = 0 if last is None else last.partition_leader_epoch
        path = _file(folder, base, LOG)
        path.write_bytes(placeholder_at(offset, epoch))
        os.utime(path, (modified, modified))  # retention judges a segment without timestamps by this time


def _producer_snapshots(log: KafkaLog) -> Iterator[tuple[int, bytes]]:
    """The intact snapshots. Those within the compacted part lose their open transactions.

    Compaction may have removed the markers of such transactions, and no replay would end them. None of them
    matters: Kafka compacts only decided transactions, and removes the aborted records at once.
    """
    for name in os.listdir(log.folder):
        offset = offset_in_name(name, PRODUCER_SNAPSHOT)
        if offset is None or offset > log.end:
            continue
        data = (log.folder / name).read_bytes()
        if offset <= log.cleaned_to:
            try:
                states = decode_snapshot(data)
            except CorruptSnapshotError:
                continue
            for state in states:
                state.transaction_start = None
            data = encode_snapshot(states)
        yield offset, data
