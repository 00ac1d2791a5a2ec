"""Builds a local log from a remote log, in a directory that does not count yet.

The log gets the same offsets, batches and leader epochs on each replica, so replicas copy nothing afterwards.
"""

from collections.abc import Collection
from typing import Final

from msgspec.structs import replace

from kafkawire.aliases import Buffer
from kafkawire.batches.rewriter import placeholder_at
from kafkawire.records import ControlType, build_control_batch, read_header, stamp
from logstore.checkpoints import CLEANED_OFFSETS, HIGH_WATERMARKS, LOG_STARTS, RECOVERY_POINTS
from logstore.config import LogConfig
from logstore.content import LogContent
from logstore.disk.files import sync_file
from logstore.disk.storage import Storage, StorageFullError
from logstore.epochs import EpochCache
from logstore.log import Log
from logstore.producers.producers import RESET_PRODUCER_ID, ProducerState, ProducerStates
from logstore.producers.snapshots import decode_snapshot
from logstore.recovery.recovery import LogLoader
from logstore.remote.remote_log import RemoteLog
from logstore.remote.spans import Span
from logstore.rolling import roll
from logstore.truncation import reset

SYNCED_BYTES: Final = 64 << 20
"""Bytes between syncs, which bound the dirty pages."""
BATCHES_PER_APPEND: Final = 500
"""Bounds the work of one append."""
_LONGEST_PLACEHOLDER: Final = 1 << 30


class LogBuilder:
    """Call one `begin…`, add the remote segments in order, and `finish`. `directory` must have no segment.

    Each method waits for the disk, and raises StorageError. `now_ms` is the time of the catalog.
    """

    def __init__(
        self, storage: Storage, directory: str, config: LogConfig, remote: RemoteLog, now_ms: int
    ) -> None:
        config = replace(config, keeps_entries=False)  # entries name their partition, which may be a new one
        loaded = LogLoader(storage, directory, config, now_ms).begin()
        self._storage = storage
        self._content = LogContent(storage, directory, config, loaded, recovery_point=0, now_ms=now_ms)
        self._log = Log(directory, self._content, loaded)
        self._remote = remote
        self._epochs = EpochCache(remote.epochs)
        self._now_ms = now_ms
        self._unsynced = 0

    @property
    def has_open_transactions(self) -> bool:
        return self._log.first_undecided() is not None

    def begin_at_end(self, producers: bytes) -> None:
        """Leave all records of a tiered log in the bucket. `producers` is the remote log's snapshot."""
        self._log.begin_at_remote_end(self._remote, producers)
        if self._log.end_offset < self._remote.end_offset:
            raise StorageFullError(self._log.directory, "No space left on device")

    def begin(self, producers: bytes) -> None:
        """Begin at the first remote segment, with the producers' state that no batch from there on shows."""
        content = self._content
        remote = self._remote
        first_offset = min([remote.start_offset, *(span.base_offset for span in remote.spans)])
        if not first_offset:
            return
        reset(content, first_offset)
        content.cleaned_to = 0
        known = decode_snapshot(producers) if producers else []
        content.producers = ProducerStates(
            filter(None, (_before(producer, first_offset) for producer in known))
        )
        sync_file(self._storage, content.snapshots.save(first_offset, content.producers))

    def add(self, span: Span, data: Buffer) -> None:
        """Append a remote segment. Raises KafkaError or OffsetsOutOfOrder for batches that do not fit."""
        view = memoryview(data)
        start = 0
        position = 0
        count = 0
        self._content.now_ms = span.written_ms
        while position < len(view):
            header = read_header(view, position)
            if header.base_offset >= span.next_offset:
                break
            position = position + header.size
            count = count + 1
            if count % BATCHES_PER_APPEND == 0:
                self._append(view[start:position])
                start = position
        self._append(view[start:position])
        self._log.producers.forget_replicated(self._log.end_offset)
        self._unsynced += position
        if self._unsynced >= SYNCED_BYTES:
            # No power loss needs this sync: it only bounds the dirty pages, and `finish` syncs the log.
            self._sync()

    def skip(self, span: Span) -> None:
        """Fill the offsets of an unreadable span. Open transactions abort: their outcome may lie there."""
        for producer in self._open_transactions()[: span.next_offset - self._log.end_offset]:
            self._append_marker(ControlType.ABORT, producer.producer_id, producer.epoch)
        self._fill(span.next_offset)

    def _fill(self, end: int) -> None:
        """Reach `end` by empty batches."""
        while (offset := self._log.end_offset) < end:
            stops = (entry.start_offset for entry in self._epochs.starts_within(offset + 1, end, 1))
            count = min(next(stops, end) - offset, _LONGEST_PLACEHOLDER)
            self._append(placeholder_at(offset, self._next_epoch(), count))

    def _end_transactions(self, committed: Collection[int]) -> None:
        """Write the markers, and then forget all producers.

        A living producer begins at sequence 0 in the new topic, and would otherwise be out of order.
        """
        for producer in self._open_transactions():
            outcome = ControlType.COMMIT if producer.producer_id in committed else ControlType.ABORT
            self._append_marker(outcome, producer.producer_id, producer.epoch)
        if len(self._log.producers):
            self._append_marker(ControlType.ABORT, RESET_PRODUCER_ID, 0)

    def finish(self, committed: Collection[int] | None = None) -> dict[str, int]:
        """Sync and close the log. Returns its checkpoints by file name; the manifest has the log start.

        With `committed`, the log ends its open transactions, and commits those of these producers.

        No part of the log counts as clean. An upload reads the leader's log between cleanings, so the copy
        may have an old value beside a tombstone that a later cleaning has already handled. A cleaner that
        skipped this range would purge the tombstone, and the deleted key would come back. The log's
        `purged_to` says instead how far compaction may have left gaps.
        """
        content = self._content
        remote = self._remote
        self._fill(remote.end_offset)
        if committed is not None:
            self._end_transactions(committed)
        content.request_start(remote.start_offset)
        if remote.compacted_to:
            content.store_purge(min(remote.compacted_to, remote.end_offset))
            if content.segments.active.size:  # a recovery takes a gap before the last batch for damage
                roll(content)
        if content.end_offset:
            self._sync()
        if content.lacks_manifest:
            raise StorageFullError(content.directory, "no space is left for the manifest")
        self._log.close()
        end = content.end_offset
        return {RECOVERY_POINTS: end, HIGH_WATERMARKS: end, LOG_STARTS: 0, CLEANED_OFFSETS: 0}

    def abandon(self) -> None:
        """Close the files."""
        self._log.close(clean=False)

    def _append(self, batches: Buffer) -> None:
        self._log.append_as_follower(batches, epoch_starts=self._remote.epochs)

    def _open_transactions(self) -> list[ProducerState]:
        return [producer for producer in self._log.producers if producer.transaction_start is not None]

    def _next_epoch(self) -> int:
        return max(0, self._log.latest_epoch, self._epochs.epoch_at(self._log.end_offset))

    def _append_marker(self, outcome: ControlType, producer_id: int, epoch: int) -> None:
        marker = bytearray(
            build_control_batch(
                outcome,
                timestamp=self._now_ms,
                producer_id=producer_id,
                producer_epoch=epoch,
                coordinator_epoch=0,
            )
        )
        stamp(marker, 0, self._log.end_offset, self._next_epoch())
        self._append(marker)

    def _sync(self) -> None:
        self._log.sync()
        self._unsynced = 0


def _before(state: ProducerState, offset: int) -> ProducerState | None:
    """The part of a producer's last state that stems from batches below `offset`."""
    if state.last_offset >= offset:
        if state.transaction_start is None or state.transaction_start >= offset:
            return None
        state.batches.clear()
    return state
