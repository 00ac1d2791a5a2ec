"""Checks and recompresses a producer's records before a leader appends them.

A batch is decoded and checked record by record if:

- the configuration needs that (`LogConfig.decodes_records`);
- its header is doubtful (`check_client_batch`), for example without a max timestamp;
- its framing allows more decompressed bytes than the limits do;
- the broker picked the batch as a sample (`Origin.SAMPLED`).

Most of these batches pass `is_valid_as_sent`, and need no preparation. Of the others, a small batch is
prepared at once, and a larger batch in steps (see `logstore.steps`).

Source: `LogValidator`, with `BrokerCompressionType` for the names.
"""

from kafkawire.aliases import Buffer
from kafkawire.batches.unpacking import give_back, unpack
from kafkawire.compression import DEFAULT_LIMIT, Compression
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.kernels.cursor import ANY_OFFSETS, RecordCursor
from kafkawire.kernels.filtering import renumber
from kafkawire.records import (
    BATCH_OVERHEAD,
    BatchHeader,
    recompress_batch,
    stamp_max_timestamp,
)
from logstore.config import CODECS, LogConfig
from logstore.record_checks import InvalidRecordsError, check_records
from logstore.steps import BlockingCall, LogSteps, run
from logstore.validation import check_client_batch, check_size, writable

AT_ONCE = 16 * 1024
"""Byte limit of a batch, compressed and decompressed, that is prepared without steps."""
MAX_DECOMPRESSED_BYTES = DEFAULT_LIMIT
"""Byte limit of one batch's decompressed records."""
_HIGHEST_QUICK_LEVEL = 9
"""Above this compression level even a small batch takes milliseconds."""


class LongPreparation:
    """The work on a batch that is too large to prepare at once for `config`.

    Run the `steps`, then append their result. The batch's buffer must not change until then.
    """

    def __init__(self, records: Buffer, header: BatchHeader, config: LogConfig, now_ms: int) -> None:
        self.config = config
        self.records = records
        self.header = header
        self._now_ms = now_ms

    @property
    def is_sample(self) -> bool:
        """Whether neither the configuration nor the header requires the preparation."""
        return not (
            self.config.decodes_records
            or check_client_batch(self.records, self.header, self.config, self._now_ms)
        )

    def steps(self, limit: int = MAX_DECOMPRESSED_BYTES) -> LogSteps[Buffer | None]:
        """See `prepare`."""
        return prepare(self.records, self.header, self.config, self._now_ms, limit)


def prepare_at_once(
    records: Buffer, header: BatchHeader, config: LogConfig, now_ms: int
) -> Buffer | LongPreparation:
    """Return the batch in `records`, ready to store, or else the lengthy work that the batch needs.

    Raises KafkaError (see `prepare`).
    """
    if header.size <= AT_ONCE and (config.compression_level or 0) <= _HIGHEST_QUICK_LEVEL:
        prepared = run(prepare(records, header, config, now_ms, AT_ONCE))
        if prepared is not None:
            return prepared
    return LongPreparation(records, header, config, now_ms)


def prepare(
    records: Buffer, header: BatchHeader, config: LogConfig, now_ms: int, limit: int
) -> LogSteps[Buffer | None]:
    """Check the records of one batch, correct its max timestamp and offsets, and compress it as configured.

    Returns `records` itself if nothing changes. Returns None if the records decompress to more than `limit`
    bytes, and `limit` is below MAX_DECOMPRESSED_BYTES.

    Raises KafkaError: CORRUPT_MESSAGE where the records do not decompress, INVALID_RECORD, MESSAGE_TOO_LARGE,
    RECORD_LIST_TOO_LARGE, INVALID_TIMESTAMP.
    """
    kind = CODECS.get(config.compression_type, header.compression)
    payload = memoryview(records)[BATCH_OVERHEAD : header.size]
    if header.compression is not Compression.NONE:
        unpacked = yield from _decompress(header.compression, payload, limit)
        if unpacked is None:
            return None
        payload = unpacked
    valid, largest = yield from _valid_records(header, payload, config, now_ms)
    if largest != header.max_timestamp:
        header = header._replace(max_timestamp=largest)
        records = writable(records)
        stamp_max_timestamp(records, 0, header, largest)
    if header.compression is not kind or valid is not payload:
        if kind is Compression.NONE:
            check_size(BATCH_OVERHEAD + len(valid), config, recompressed=True)
        compressing = BlockingCall(lambda: recompress_batch(header, valid, kind, config.compression_level))
        yield compressing
        records = compressing.result
        check_size(len(records), config, recompressed=True)
    if header.compression is not Compression.NONE and len(payload) > AT_ONCE:
        yield BlockingCall(lambda: give_back(payload))
    return records


def _valid_records(
    header: BatchHeader, payload: memoryview, config: LogConfig, now_ms: int
) -> LogSteps[tuple[memoryview, int]]:
    """The records to store, and their max timestamp. Raises InvalidRecordsError.

    Some older clients number the records inside a compressed batch wrongly. Kafka renumbers such records
    whenever it has to compress or decompress them, and so does this function. Otherwise it returns `payload`
    itself. A mere sample is refused instead: the client's unchecked batches would keep their wrong offsets.
    """
    try:
        return payload, (yield from check_records(header, payload, config, now_ms))
    except InvalidRecordsError:
        is_compressed = header.compression or CODECS.get(config.compression_type)
        if not (is_compressed and config.decodes_records):
            raise
        if (renumbered := (yield from _renumbered(header, payload))) is None:
            raise
    return renumbered, (yield from check_records(header, renumbered, config, now_ms))


def _renumbered(header: BatchHeader, payload: memoryview) -> LogSteps[memoryview | None]:
    """The records with consecutive offsets. None if they are malformed, or would grow beyond the limit."""
    cursor = RecordCursor(payload, header.record_count, ANY_OFFSETS)
    section = bytearray()
    try:
        while cursor.next_step() and len(section) <= MAX_DECOMPRESSED_BYTES:
            renumber(section, cursor)
            yield None
    except KafkaError:
        return None
    return memoryview(section) if len(section) <= MAX_DECOMPRESSED_BYTES else None


def _decompress(kind: Compression, section: memoryview, limit: int) -> LogSteps[memoryview | None]:
    unpacking = BlockingCall(lambda: unpack(kind, section, limit, is_new=True))
    yield unpacking
    try:
        return unpacking.result
    except KafkaError as error:
        if limit < MAX_DECOMPRESSED_BYTES:
            return None
        if error.code in (ErrorCode.CORRUPT_MESSAGE, ErrorCode.INVALID_RECORD):
            raise InvalidRecordsError(error.code, [(0, error.message)]) from None
        raise
