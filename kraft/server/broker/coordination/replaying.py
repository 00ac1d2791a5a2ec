"""Loads a shard from its partition's log, in small steps."""

from collections.abc import Callable, Collection, Iterator
from typing import Final

from coordinator.checkpoints import CHECKPOINT_KEY, Checkpoint, LiveRecords, decode_checkpoint
from coordinator.decision import LogRecord, Shard, TransactionMarker
from kafkawire.batches.reader import parse_records, records_section
from kafkawire.kernels.decoding import record_starts
from kafkawire.records import BatchHeader, DecodedRecord, parse_control_record, records
from kraft.process.clock import Clock
from kraft.server.stepping.fair_shares import WorkClass
from kraft.server.stepping.pace import Pace
from kraft.server.stepping.runner import StepPolicy
from logstore.steps import LogSteps
from replication.committed_reader import Batch, Batches, CommittedReader
from replication.partition import LocalReplica

REPLAYED_BYTES_PER_STEP: Final = 16_384
"""Bytes of a coordinator's log that are replayed."""
REPLAYED_AT_ONCE: Final = 150
"""Records of one batch that are replayed in one step."""
_FIRST_SEARCH_WIDTH: Final = 16
_LISTED_READ_BYTES: Final = 8192
"""Small, because the records that a checkpoint lists may be far apart."""


class LoadPolicy(StepPolicy):
    """Loads run in the scheduler's control class, since all clients of the partition wait for them."""

    def __init__(self, clock: Clock) -> None:
        self.pace = Pace(clock.monotonic, WorkClass.CONTROL)

    async def pause(self) -> None:
        """See `StepPolicy`."""
        await self.pace.pause()


class Replay[S: Shard]:
    """A shard that is being loaded, and the live records among those that it has replayed."""

    def __init__(self, partition: LocalReplica, make_shard: Callable[[], S]) -> None:
        self.shard = make_shard()
        self.live = LiveRecords()
        self._make_shard = make_shard
        self._log = partition.log
        self._reader = CommittedReader(partition)

    def steps(self) -> LogSteps[None]:
        """Replay what the latest checkpoint lists, and all later records. Raises KafkaError, StorageError.

        If a listed record is missing, the whole log is replayed into a new shard. Either compaction has
        passed the checkpoint and the log is short, or the record was lost and an older value takes its place.

        A deposed leader's records were truncated before this election. Records above the high watermark count
        too: either they commit, or the shard is dropped.
        """
        start = 0
        if (checkpoint := (yield from self._find_checkpoint())) is not None:
            if (yield from self._replay_listed(iter(checkpoint.offsets))):
                start = checkpoint.end
                self.live.checkpointed = self.live.written
            else:
                self.shard = self._make_shard()
                self.live = LiveRecords()
        yield from self._replay_from(max(start, self._log.start_offset))

    def _read(self, offset: int, max_bytes: int) -> LogSteps[Batches]:
        return self._reader.read(offset, max_bytes, up_to=self._log.end_offset)

    def _find_checkpoint(self) -> LogSteps[Checkpoint | None]:
        """Search backwards, in ranges of offsets that grow until a range fills one read."""
        end = self._log.end_offset
        width = _FIRST_SEARCH_WIDTH
        while end > self._log.start_offset:
            start = max(end - width, self._log.start_offset)
            offset = start
            latest = None
            size = 0
            while offset < end:
                batches, offset = yield from self._reader.read(offset, REPLAYED_BYTES_PER_STEP, up_to=end)
                if not batches:
                    break
                start = min(start, batches[0].header.base_offset)
                for batch in batches:
                    size += len(batch.data)
                    latest = _checkpoint_in(batch) or latest
                yield None
            if latest is not None:
                return latest
            end = start
            if size < REPLAYED_BYTES_PER_STEP:
                width *= 2
        return None

    def _replay_listed(self, offsets: Iterator[int]) -> LogSteps[bool]:
        """Returns whether the log has a record at each of the ascending offsets."""
        wanted = next(offsets, None)
        while wanted is not None:
            if not self._log.start_offset <= wanted < self._log.end_offset:
                return False
            found = yield from self._read(wanted, _LISTED_READ_BYTES)
            if not found.batches:
                return False
            for batch in found.batches:
                listed: set[int] = set()
                while wanted is not None and wanted < batch.header.next_offset:
                    listed.add(wanted)
                    wanted = next(offsets, None)
                if listed and (yield from self._replay_batch(batch, listed)) != len(listed):
                    return False
            yield None
        return True

    def _replay_from(self, offset: int) -> LogSteps[None]:
        while offset < self._log.end_offset:
            found = yield from self._read(offset, REPLAYED_BYTES_PER_STEP)
            if not found.batches:
                return
            for batch in found.batches:
                yield from self._replay_batch(batch, range(offset, batch.header.next_offset))
            offset = found.next_offset
            yield None

    def _replay_batch(self, batch: Batch, offsets: Collection[int]) -> LogSteps[int]:
        """Replay the batch's records at `offsets`, and return their number.

        A record brings along its direct predecessor in the batch if both have the same key. An offset commit
        with its own expiry is such a pair, and only the first record has the topic's id.
        """
        count = 0
        skipped: DecodedRecord | None = None
        for number, record in enumerate(_records_including(batch, offsets), 1):
            if number % REPLAYED_AT_ONCE == 0:
                yield None
            if record.offset not in offsets:
                skipped = record
            elif record.key is not None and record.key != CHECKPOINT_KEY:
                if skipped is not None and (skipped.offset + 1, skipped.key) == (record.offset, record.key):
                    self._replay_record(batch.header, skipped)
                self._replay_record(batch.header, record)
                count += 1
        return count

    def _replay_record(self, header: BatchHeader, stored: DecodedRecord) -> None:
        offset, timestamp, key, value, _ = stored
        assert key is not None
        if header.is_control:
            control = parse_control_record(stored)
            marker = TransactionMarker(
                control.kind, header.producer_id, header.producer_epoch, control.coordinator_epoch
            )
            self.shard.replay_marker(marker)
            self.live.add_marker(marker, offset)
            return
        if header.is_transactional:
            record = LogRecord(
                key, value, timestamp, offset, header.producer_id, header.producer_epoch, transactional=True
            )
        else:
            record = LogRecord(key, value, timestamp, offset)
        self.shard.replay(record)
        self.live.add(record)


def _checkpoint_in(batch: Batch) -> Checkpoint | None:
    """A checkpoint is alone in its batch, and covers only earlier offsets."""
    if batch.header.record_count != 1 or CHECKPOINT_KEY not in bytes(batch.data):
        return None
    record = next(records(batch.data, header=batch.header))
    checkpoint = decode_checkpoint(record.value or b"") if record.key == CHECKPOINT_KEY else None
    return checkpoint if checkpoint is not None and checkpoint.end <= record.offset else None


def _records_including(batch: Batch, offsets: Collection[int]) -> Iterator[DecodedRecord]:
    """At least the records at `offsets` and their predecessors. Others are skipped by their lengths."""
    header = batch.header
    has_gaps = header.record_count != header.next_offset - header.base_offset
    if has_gaps or len(offsets) >= header.record_count:
        return records(batch.data, header=header)
    payload = records_section(header, batch.data)
    positions = record_starts(payload, 0, max(offsets) + 1 - header.base_offset)
    numbers = sorted({offset - header.base_offset - back for offset in offsets for back in (0, 1)})
    selected = [payload[positions[number] : positions[number + 1]] for number in numbers if number >= 0]
    return parse_records(b"".join(selected), header._replace(record_count=len(selected)))
