"""Extends a remote log by the batches of the local log, a remote segment at a time.

1. `basis` decides where the upload goes on.
2. Each batch is verified, and applied to the producers' state. The aborted transactions come from this state:
   compaction drops an entry of the local index while the bucket still has the transaction's records.
3. Each new segment gives a `Draft`, which counts once its objects are stored.

A remote segment lies within one local segment, so `segment.ms` limits the time that it covers.
"""

from collections.abc import Mapping, Sequence
from functools import partial
from typing import Final, NamedTuple

from crc32c import crc32c
from msgspec.structs import replace

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.records import BatchHeader, check_crc, read_header
from logstore.epochs import NO_EPOCH
from logstore.producers.producers import ProducerStates
from logstore.producers.replay import note_batch
from logstore.producers.snapshots import encode_snapshot
from logstore.remote.extents import Extent
from logstore.remote.producer_layers import NextLayer, next_layer
from logstore.remote.remote_log import RemoteLog
from logstore.remote.spans import Span
from logstore.remote.upload.basis import (
    OvertakenError,
    epochs_after,
    epochs_within,
    has_missed_purges,
    with_gap,
)
from logstore.remote.upload.drafts import Draft
from logstore.remote.upload.local_reads import confirm_gap, find_batches, read_range
from logstore.remote.upload.merging import Merged, choose_merged, small_tail
from logstore.remote.upload.packing import Packer
from logstore.remote.upload.reuse import find_reusable, has_content
from logstore.segments.aborted import AbortedTransactions
from logstore.segments.scan import control_of
from logstore.segments.segment import SegmentView
from logstore.segments.slices import LogSlice
from logstore.steps import LogSteps, in_thread
from logstore.validation import comparable_checksum
from logstore.view import LogView

SEGMENT_BYTES: Final = 4 << 20
"""Limit of a remote segment, which one batch may exceed."""
PRODUCERS_PER_STEP: Final = 1000
_BYTES_PER_STEP: Final = 1 << 20
_BATCH_COST: Final = 16 << 10
"""The work for a batch's header, in bytes of a checksum."""


class _Verified(NamedTuple):
    """The facts of new batches. `last_gap` has the last offsets that are missing between them, if any."""

    base_offset: int
    last: BatchHeader
    last_gap: range
    max_timestamp: int
    aborted: AbortedTransactions


class Growth:
    """The growth of `remote` up to the offset `end`. `producers` is the state at the remote log's end.

    The log must keep its leader epoch between steps. After an error, only the earlier drafts are of use.
    """

    def __init__(
        self,
        view: LogView,
        remote: RemoteLog,
        producers: ProducerStates,
        end: int,
        stored_layers: Mapping[Extent, bytes],
    ) -> None:
        """`stored_layers` are the layers of an earlier state of the producers, on which drafts may build."""
        self._view = view
        self._producers = producers
        self._stored_layers = stored_layers
        self._epochs = epochs_after(self._view, remote)
        self._end = end
        self.remote = remote

    def draft(self) -> LogSteps[Draft]:
        """The present state, without the producers that the log has expired."""
        producers = self._producers
        remote = self.remote
        producers.forget_replicated(remote.end_offset)

        def encode() -> NextLayer:
            kept = [
                producer
                for producer in producers
                if producer.transaction_start is not None or self._view.knows_producer(producer.producer_id)
            ]
            return next_layer(list(self._stored_layers.values()), encode_snapshot(kept) if kept else b"")

        layer = encode() if len(producers) <= PRODUCERS_PER_STEP else (yield from in_thread(encode))
        remote = replace(
            remote.with_producer_layers(list(self._stored_layers)[: layer.kept]),
            epochs=epochs_within(self._epochs, remote.start_offset, remote.end_offset),
            undecided_from=producers.first_undecided(),
        )
        return Draft(remote, layer.content)

    def add_segment(self, packer: Packer, most_bytes: int, old: Sequence[Span] = ()) -> LogSteps[Span | None]:
        """Add a segment with up to `most_bytes` of new batches; None if compaction has left no batch.

        A renewal passes the next segments of the `old` copy. The result may then be one of those.
        Raises StorageError, OvertakenError, and KafkaError for damage, which is reported to the log.
        """
        view = self._view
        offset = self.remote.end_offset
        floor = view.segment_at(offset).base_offset
        tail = small_tail(self.remote.spans, max(floor, self.remote.start_offset))
        most_bytes = max(1, min(most_bytes, SEGMENT_BYTES - sum(tail_span.size for tail_span in tail)))
        reusable = yield from find_reusable(view, old, range(offset, self._end), most_bytes)
        segment, found = yield from view.loads.in_steps(partial(self._next_batches, most_bytes, reusable))
        if reusable is not None and found.next_offset != reusable.next_offset:
            reusable = None  # changed batches come first
        self._note_cleanings()
        if not found.size:
            yield from confirm_gap(self._view, offset, self._end)
            self.remote = with_gap(self.remote, self._end)
            return None
        merged = choose_merged(tail, segment, found.position, found.size) if reusable is None else Merged()
        data, checksum = yield from read_range(
            segment, found.position - merged.size, merged.size + found.size
        )
        if not merged.begins(data):
            data = data[merged.size :]
            merged = Merged()
            checksum = crc32c(data)
        try:
            batches = yield from self._verify(memoryview(data)[merged.size :], found.size, segment)
        except KafkaError:
            segment.file.report_damage()
            raise
        if batches.base_offset > offset:
            yield from confirm_gap(self._view, offset, self._end)
        if batches.last_gap:  # only its successor shows that a batch's offset is too high
            yield from confirm_gap(self._view, batches.last_gap.start, self._end)
        if reusable is not None and has_content(reusable, len(data), checksum, batches.aborted.encode()):
            return self._append(reusable, merged, batches)
        extent, aborted = packer.add_segment(data, checksum, merged.aborted + batches.aborted.encode())
        ends = batches.base_offset, batches.last.next_offset
        span = Span(*ends, len(data), batches.max_timestamp, segment.written_ms, extent, aborted=aborted)
        return self._append(span, merged, batches)

    def _next_batches(self, most_bytes: int, reusable: Span | None) -> tuple[SegmentView, LogSlice]:
        """The batches before `reusable` if there are any, else its own batches, else any next batches."""
        offset = self.remote.end_offset
        if reusable is not None:
            for size, end in ((most_bytes, reusable.base_offset), (reusable.size, reusable.next_offset)):
                if offset < end:
                    segment, found = find_batches(self._view, offset, size, end)
                    if found.size:
                        return segment, found
        return find_batches(self._view, offset, most_bytes, self._end)

    def _note_cleanings(self) -> None:
        """Record what compaction has done to the batches that are read next."""
        view = self._view
        remote = self.remote
        if has_missed_purges(view, remote):
            raise OvertakenError
        if view.compacted_to > remote.end_offset:
            self.remote = replace(
                remote,
                compacted_to=max(remote.compacted_to, view.compacted_to),
                purged_to=max(remote.purged_to, view.purged_to),
            )

    def _verify(self, data: memoryview, size: int, segment: SegmentView) -> LogSteps[_Verified]:
        """Verify the `size` bytes of new batches, and apply the batches to the producers' state."""
        offset = self.remote.end_offset
        limit = min(self._end, segment.next_offset)
        header = read_header(data)
        first = header
        # Only the log start may lie inside a batch.
        lowest = offset if self.remote.spans else segment.base_offset
        position = 0
        work = 0
        timestamp = -1
        gap = range(0)
        aborted = AbortedTransactions()
        while position < size:
            header = read_header(data, position)
            base_offset = header.base_offset
            next_offset = header.next_offset
            is_in_order = lowest <= base_offset and offset < next_offset <= limit
            if not (is_in_order and check_crc(data, position, header)):
                raise _damaged(offset)
            if self._epochs.epoch_at(next_offset - 1) not in (header.partition_leader_epoch, NO_EPOCH):
                raise OvertakenError if offset < self._view.start_offset else _damaged(offset)
            if offset < self._view.start_offset and header.record_count <= header.last_offset_delta:
                raise OvertakenError  # records of the snapshot point may have been deleted and erased since
            if header.producer_id >= 0:
                marker = control_of(data, position, header)
                transaction = note_batch(self._producers, header, marker, base_offset, segment.written_ms)
                if transaction is not None:
                    aborted.append(transaction)
            if base_offset > offset:
                gap = range(offset, base_offset)
            timestamp = max(timestamp, header.largest_timestamp)
            lowest = next_offset
            offset = next_offset
            position += header.size
            work += header.batch_length + _BATCH_COST
            if work >= _BYTES_PER_STEP:
                work = 0
                yield None
        return _Verified(first.base_offset, header, gap, timestamp, aborted)

    def _append(self, span: Span, merged: Merged, batches: _Verified) -> Span:
        """Put the span of the new batches in the place of the merged spans."""
        parts = (*merged.spans, span)
        spans = self.remote.spans
        aborted_from = [
            tail_span.aborted_from for tail_span in merged.spans if tail_span.aborted_from is not None
        ]
        span = replace(
            span,
            base_offset=parts[0].base_offset,
            max_timestamp=max(part.max_timestamp for part in parts),
            aborted_from=min(
                (*aborted_from, *(transaction.first_offset for transaction in batches.aborted)), default=None
            ),
        )
        self.remote = replace(
            self.remote,
            end_offset=span.next_offset,
            spans=(*spans[: len(spans) - len(merged.spans)], span),
            compacted_to=max(self.remote.compacted_to, batches.last_gap.stop),
            last_checksum=comparable_checksum(batches.last),
        )
        return span


def _damaged(offset: int) -> KafkaError:
    return KafkaError(ErrorCode.CORRUPT_MESSAGE, f"the batch at offset {offset} is damaged")
