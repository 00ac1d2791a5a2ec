"""Work on a producer's records before a leader appends them.

Three things need the records themselves: the keys of a compacted topic, a `compression.type` other than the
batch has, and a header without the records' times. A small batch is prepared at once. The preparation of a
larger one goes in steps (see `logstore.steps`), between which a shell serves other requests.
Source: `LogValidator`, with `BrokerCompressionType` for the names.
"""

from __future__ import annotations

from kafkawire.aliases import Buffer
from kafkawire.batches.unpacking import give_back, unpack
from kafkawire.compression import DEFAULT_LIMIT, Compression
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.records import (
    BATCH_OVERHEAD,
    BatchHeader,
    raw_records,
    read_header,
    recompress_batch,
    stamp_max_timestamp,
)
from logstore.config import LogConfig
from logstore.steps import Aside, LogSteps
from logstore.validation import check_client_batch, writable

AT_ONCE = 16 * 1024
"""Most bytes of a batch, and of its records when they are unpacked, that are worked on at once."""
MOST = DEFAULT_LIMIT
"""Most bytes that the records of one batch may unpack to."""
_RECORDS_PER_STEP = 64

_KINDS = {
    "uncompressed": Compression.NONE,
    "gzip": Compression.GZIP,
    "snappy": Compression.SNAPPY,
    "lz4": Compression.LZ4,
    "zstd": Compression.ZSTD,
}


class MoreRoomNeededError(Exception):
    """The records unpack to more than was allowed for now."""


class LongPreparation(Exception):  # noqa: N818 - nothing is wrong
    """A batch is too large to be prepared at once for `config`. Take the `steps`, then append their result.
    The buffer of the batch has to stay as it is until then."""

    def __init__(self, records: Buffer, header: BatchHeader, config: LogConfig) -> None:
        super().__init__(f"a batch of {header.size} bytes")
        self.config = config
        self._records = records
        self._header = header

    def steps(self, limit: int = MOST) -> LogSteps[Buffer]:
        """See `prepare`."""
        return prepare(self._records, self._header, self.config, limit)


def prepare_at_once(
    records: Buffer, header: BatchHeader, config: LogConfig, now_ms: int
) -> tuple[Buffer, BatchHeader]:
    """The one batch of `records` as it is to be stored, and its header.

    Raises LongPreparation if that takes long, KafkaError (see `prepare`, `check_client_batch`).
    """
    if header.size <= AT_ONCE:
        steps = prepare(records, header, config, AT_ONCE)
        try:
            while True:
                step = next(steps)
                if step is not None:
                    step()
        except StopIteration as end:
            prepared: Buffer = end.value
            header = read_header(prepared)
            check_client_batch(header, len(prepared), config, now_ms)
            return prepared, header
        except MoreRoomNeededError:
            pass
    raise LongPreparation(records, header, config)


def prepare(records: Buffer, header: BatchHeader, config: LogConfig, limit: int) -> LogSteps[Buffer]:
    """Check the keys of the one batch in `records`, complete its header, and compress it as configured.

    Returns `records` itself if nothing was to be changed.

    Raises MoreRoomNeededError if the records do not unpack to `limit` bytes, which is less than MOST.
    Raises KafkaError: CORRUPT_MESSAGE where the records do not decompress, INVALID_RECORD, MESSAGE_TOO_LARGE,
    RECORD_LIST_TOO_LARGE.
    """
    kind = _KINDS.get(config.compression_type, header.compression)
    section = memoryview(records)[BATCH_OVERHEAD : header.size]
    payload = section
    if header.compression is not Compression.NONE:
        unpacking = Aside(lambda: unpack(header.compression, section, limit))
        yield unpacking
        try:
            payload = unpacking.result
        except KafkaError:
            if limit < MOST:
                raise MoreRoomNeededError from None
            raise
    timeless = not 0 <= header.max_timestamp >= header.base_timestamp  # some producers leave out the largest
    if config.compacts or timeless:
        largest = yield from _check_records(header, payload, needs_keys=config.compacts)
        if timeless and largest > header.max_timestamp:
            header = header._replace(max_timestamp=largest)
            records = writable(records)
            stamp_max_timestamp(records, 0, header, largest)
    if header.compression is not kind:
        if kind is Compression.NONE:
            _check_size(BATCH_OVERHEAD + len(payload), config)
        compressing = Aside(lambda: recompress_batch(header, payload, kind))
        yield compressing
        records = compressing.result
        _check_size(len(records), config)
    if len(payload) > AT_ONCE:
        yield Aside(lambda: give_back(payload))
    return records


def _check_records(header: BatchHeader, payload: memoryview, *, needs_keys: bool) -> LogSteps[int]:
    """Return the largest timestamp (ms) of the records. With `needs_keys` refuse what cannot be compacted: a
    record without a key, or with another offset than the one behind the record before it."""
    expected = header.base_offset
    largest = -1
    for record in raw_records(header, payload):
        if needs_keys:
            if record.key is None:
                raise KafkaError(ErrorCode.INVALID_RECORD, "a compacted topic takes no record without a key")
            if record.offset != expected:
                raise KafkaError(ErrorCode.INVALID_RECORD, f"a record at {record.offset}, {expected} is next")
        largest = max(largest, record.timestamp)
        expected += 1
        if expected % _RECORDS_PER_STEP == 0:
            yield None
    return largest


def _check_size(size: int, config: LogConfig) -> None:
    """Refuse a batch that is too large when it is compressed as the topic wants it."""
    if size > config.max_message_bytes:
        raise KafkaError(
            ErrorCode.MESSAGE_TOO_LARGE,
            f"{size} bytes as {config.compression_type}, max.message.bytes is {config.max_message_bytes}",
        )
    if size > config.segment_bytes:
        raise KafkaError(
            ErrorCode.RECORD_LIST_TOO_LARGE,
            f"{size} bytes as {config.compression_type}, segment.bytes is {config.segment_bytes}",
        )
