"""The Produce request as a broker reads it. See `kafkawire.produce`."""

from struct import Struct
from typing import Final, NamedTuple

from kafkawire.apis import APIS, ApiKey
from kafkawire.codec.primitives import MALFORMED, TopicRef, invalid, malformed, read_unsigned, skip_tags
from kafkawire.codec.topic_arrays import TopicsReader
from kafkawire.codec.values import read_string
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.headers import parse_request_header
from kafkawire.steps import Steps

MAX_PARTITIONS: Final = 100_000
"""Limit of the partitions in one request. Each takes far more memory than wire bytes."""

_VERSIONS: Final = range(APIS[ApiKey.PRODUCE].min_version, APIS[ApiKey.PRODUCE].max_version + 1)
_ZSTD: Final = 7
_FLEXIBLE: Final = 9
_TOPIC_IDS: Final = 13
_FLEXIBLE_VERSIONS: Final = frozenset(range(_FLEXIBLE, _VERSIONS.stop))

_INT32: Final = Struct(">i")
_ACKS_TIMEOUT: Final = Struct(">hi")
_INDEX_LENGTH: Final = Struct(">ii")

# A compact count or size is a varint of the number plus one. 0 stands for null.
_COMPACT_NULL: Final = 0
_COMPACT_ONE: Final = 2
# Each byte of a varint has seven bits of the number, low bits first. A larger byte says that more follow.
_SEVEN_BITS: Final = 0x7F

# The layout of a request with a single batch.
_SINGLE_HEAD: Final = Struct(">BhiBB")
"""Size of the transactional id, acks, timeout, count of topics, and the topic's first byte."""
_TOPIC_AT: Final = _SINGLE_HEAD.size - 1
_TOPIC_ID_END: Final = _TOPIC_AT + 16
_NAME_AT: Final = _TOPIC_AT + 1
_SINGLE_PARTITION: Final = Struct(">BiBB")
"""Count of partitions, partition index, and the first two bytes from the batch's size on."""
_COUNT_AND_INDEX_SIZE: Final = _SINGLE_PARTITION.size - 2


class ProducePartition(NamedTuple):
    """The records for one partition: one batch, as a view into the frame. None where the client sent null."""

    topic: TopicRef
    partition: int
    records: memoryview | None


class ProduceRequest(NamedTuple):
    """`acks` is 0, 1 or -1 (all in-sync replicas); `timeout_ms` bounds the wait for them."""

    transactional_id: str | None
    acks: int
    timeout_ms: int
    partitions: list[ProducePartition]


def knows_zstd(version: int) -> bool:
    """Whether batches may be compressed with zstd (KIP-110)."""
    return version >= _ZSTD


def decode_produce_request(version: int, body: memoryview) -> ProduceRequest:
    """Decode a request, with the partitions of all topics in wire order.

    Raises KafkaError: INVALID_REQUEST for invalid lengths or counts, UNSUPPORTED_VERSION. Trailing bytes are
    ignored.
    """
    return decode_single_batch(version, body) or decode_any_batches(version, body)


def decode_any_batches(version: int, body: memoryview) -> ProduceRequest:
    """Decode like `decode_produce_request`, without trying `decode_single_batch` first."""
    partitions: list[ProducePartition] = []
    try:
        request, position = _read_head(version, body, partitions)
        position = _TOPICS[version].read(body, position, partitions)
        if version >= _FLEXIBLE and body[position]:
            skip_tags(body, position)
    except MALFORMED as error:
        raise malformed(error) from None
    return request


def decode_produce_request_in_steps(version: int, body: memoryview) -> Steps[ProduceRequest]:
    """Decode like `decode_produce_request`, and yield after every few partitions."""
    try:
        request, position = _read_head(version, body, [])
        position = yield from _TOPICS[version].read_in_steps(body, position, request.partitions)
        if version >= _FLEXIBLE and body[position]:
            skip_tags(body, position)
    except MALFORMED as error:
        raise malformed(error) from None
    return request


def expects_no_response(frame: memoryview) -> bool:
    """Whether a frame of any API is a Produce request with acks=0, outside a transaction."""
    try:
        header = parse_request_header(frame)
        if header.api_key != ApiKey.PRODUCE:
            return False
        request, _ = _read_head(header.api_version, frame[header.body :], [])
    except (KafkaError, *MALFORMED):
        return False
    return request.acks == 0 and request.transactional_id is None


def decode_single_batch(version: int, body: memoryview) -> ProduceRequest | None:
    """Decode the commonest request in constant time: one batch, no transaction, no tags.

    Returns None for any other request, also for a malformed request. The body is read from left to right:

        head | topic: id, or size and name | count and index of the partition | size | batch | 3 x no tags

    Each "compact" number is a varint that stores the real number plus one, or 0 for null.
    """
    try:
        has_transaction, acks, timeout_ms, compact_topics, compact_name_size = _SINGLE_HEAD.unpack_from(body)
        if has_transaction or compact_topics != _COMPACT_ONE or version not in _FLEXIBLE_VERSIONS:
            return None

        topic: TopicRef
        if version >= _TOPIC_IDS:
            topic_end = _TOPIC_ID_END
            topic = body[_TOPIC_AT:topic_end].tobytes()
        elif _COMPACT_NULL < compact_name_size <= _SEVEN_BITS:  # the size fits into one byte
            topic_end = _NAME_AT + (compact_name_size - 1)
            topic = body[_NAME_AT:topic_end].tobytes().decode()
        else:
            return None

        compact_partitions, index, first_byte, second_byte = _SINGLE_PARTITION.unpack_from(body, topic_end)
        size_at = topic_end + _COUNT_AND_INDEX_SIZE
        # All three branches read the batch's size. The first two save the call for batches below 16 KiB.
        if first_byte <= _SEVEN_BITS:
            compact_size = first_byte
            batch_at = size_at + 1
        elif second_byte <= _SEVEN_BITS:
            compact_size = (first_byte & _SEVEN_BITS) | (second_byte << 7)
            batch_at = size_at + 2
        else:
            compact_size, batch_at = read_unsigned(body, size_at)
        batch_end = batch_at + (compact_size - 1)

        # The partition, the topic and the request each end with their number of tags.
        has_tags = body[batch_end] or body[batch_end + 1] or body[batch_end + 2]
        if compact_partitions != _COMPACT_ONE or compact_size == _COMPACT_NULL or has_tags:
            return None
    except (KafkaError, *MALFORMED):
        return None
    # `tuple.__new__` builds a named tuple without a call of its Python constructor.
    partition = tuple.__new__(ProducePartition, (topic, index, body[batch_at:batch_end]))
    return tuple.__new__(ProduceRequest, (None, acks, timeout_ms, [partition]))


def _read_head(
    version: int, body: memoryview, partitions: list[ProducePartition]
) -> tuple[ProduceRequest, int]:
    """The request whose `partitions` are still to be read, and the position of its topics."""
    if version not in _TOPICS:
        raise KafkaError(ErrorCode.UNSUPPORTED_VERSION, f"Produce version {version}")
    if version >= _FLEXIBLE:
        transactional_id, position = read_string(body, 0, True, True) if body[0] else (None, 1)
    else:
        transactional_id, position = read_string(body, 0, False, True) if body[0] < 0x80 else (None, 2)
    acks, timeout_ms = _ACKS_TIMEOUT.unpack_from(body, position)
    return tuple.__new__(ProduceRequest, (transactional_id, acks, timeout_ms, partitions)), position + 6


def _read_flexible(
    body: memoryview, position: int, topic: TopicRef, count: int, into: list[ProducePartition]
) -> int:
    while count:
        count -= 1
        (index,) = _INT32.unpack_from(body, position)
        length = body[position + 4]
        position = position + 5
        if length > 0x7F:
            if (second := body[position]) <= 0x7F:  # up to 16 KiB: most batches
                length = length & 0x7F | second << 7
                position = position + 1
            else:
                length, position = read_unsigned(body, position - 1)
        records = None
        if length:
            end = position + length - 1
            records = body[position:end]
            position = end
        # Reading the tags also finds records that are incomplete.
        position = skip_tags(body, position) if body[position] else position + 1
        into.append(tuple.__new__(ProducePartition, (topic, index, records)))
    return position


def _read_plain(
    body: memoryview, position: int, topic: TopicRef, count: int, into: list[ProducePartition]
) -> int:
    while count:
        count -= 1
        index, length = _INDEX_LENGTH.unpack_from(body, position)
        position += 8
        records = None
        if length >= 0:
            end = position + length
            if end > len(body):
                raise invalid(f"records of {length} bytes")
            records = body[position:end]
            position = end
        into.append(tuple.__new__(ProducePartition, (topic, index, records)))
    return position


_TOPICS: Final = {
    version: TopicsReader(
        _read_flexible if version >= _FLEXIBLE else _read_plain,
        MAX_PARTITIONS,
        compact=version >= _FLEXIBLE,
        by_id=version >= _TOPIC_IDS,
    )
    for version in _VERSIONS
}
