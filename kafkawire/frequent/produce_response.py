"""The Produce response as a broker writes it. See `kafkawire.produce`."""

from collections.abc import Iterator, Sequence
from functools import partial
from struct import Struct
from typing import Final, NamedTuple

from kafkawire.codec.primitives import (
    TopicRef,
    compact_nullable,
    compact_string,
    plain_nullable,
    plain_string,
)
from kafkawire.codec.topic_arrays import write_topics
from kafkawire.codec.varints import unsigned
from kafkawire.frequent.endpoints import NodeEndpoint, encode_endpoints
from kafkawire.steps import Steps

_FLEXIBLE: Final = 9

_INT32: Final = Struct(">i")
_SIZE_AND_CORRELATION: Final = Struct(">ii")
_HEAD_PLAIN: Final = Struct(">iii")  # frame size, correlation id, topics
_HEAD_FLEXIBLE: Final = Struct(">iiBB")  # frame size, correlation id, no tags, topics + 1
_PARTITION_3: Final = Struct(">ihqq")
_PARTITION_5: Final = Struct(">ihqqq")
_PARTITION_8: Final = Struct(">ihqqqi")  # ends in the number of record errors
# One topic, one partition, no error message: everything after the topic's name.
_SINGLE_3: Final = Struct(">iihqqi")
_SINGLE_5: Final = Struct(">iihqqqi")
_SINGLE_8: Final = Struct(">iihqqqihi")
_SINGLE_9: Final = Struct(">BihqqqBBBBiB")
_REST_OF_SINGLE_9: Final = (
    _HEAD_FLEXIBLE.size - 4 + _SINGLE_9.size
)  # the frame's size without the topic's name
_LEADER: Final = Struct(">BBBiiB")  # one tag, number 0, 9 bytes: leader id, epoch, no tags
# A compact count or size is stored plus one, and 0 stands for null.
_NULL: Final = 0
_NO_ENTRIES: Final = 1
_ONE_ENTRY: Final = 2
_NO_TAGS: Final = 0


class ProduceResult(NamedTuple):
    """The result for one partition.

    `base_offset` is -1 on an error. `log_append_time_ms` is -1 without LogAppendTime. `leader` is (leader id,
    leader epoch) for a client that asked the wrong broker; versions before 10 omit it.
    """

    topic: TopicRef
    partition: int
    error_code: int
    base_offset: int
    log_append_time_ms: int
    log_start_offset: int
    error_message: str | None
    leader: tuple[int, int] | None
    record_errors: tuple[tuple[int, str | None], ...] = ()
    """Index in the batch and reason of each invalid record (KIP-467); from version 8 on."""


def encode_produce_response(
    version: int,
    correlation_id: int,
    results: Sequence[ProduceResult],
    throttle_ms: int = 0,
    endpoints: Sequence[NodeEndpoint] = (),
) -> bytes:
    """Encode the whole frame. Consecutive results of a topic share one topic entry.

    `endpoints` is sent from version 10 on. The commonest response, one result without details, is packed
    directly.
    """
    if len(results) == 1 and not endpoints:
        topic, partition, error, base, append_time, log_start, message, leader, invalid = results[0]
        if message is None and leader is None and not invalid:
            if version >= _FLEXIBLE:
                name = compact_string(topic) if isinstance(topic, str) else topic
                return (
                    _HEAD_FLEXIBLE.pack(_REST_OF_SINGLE_9 + len(name), correlation_id, _NO_TAGS, _ONE_ENTRY)
                    + name
                    + _SINGLE_9.pack(
                        _ONE_ENTRY,  # partitions
                        partition,
                        error,
                        base,
                        append_time,
                        log_start,
                        _NO_ENTRIES,  # record errors
                        _NULL,  # error message
                        _NO_TAGS,  # of the partition
                        _NO_TAGS,  # of the topic
                        throttle_ms,
                        _NO_TAGS,  # of the response
                    )
                )
            return _encode_single_plain(version, correlation_id, results[0], throttle_ms)
    out = bytearray()
    topics = 0
    for written in _write(version, results, out):
        topics = written
    return _frame(version, correlation_id, topics, out, throttle_ms, endpoints)


def encode_produce_response_in_steps(
    version: int,
    correlation_id: int,
    results: Sequence[ProduceResult],
    throttle_ms: int = 0,
    endpoints: Sequence[NodeEndpoint] = (),
) -> Steps[bytes]:
    """Encode like `encode_produce_response`, and yield after every few partitions."""
    out = bytearray()
    topics = 0
    for written in _write(version, results, out):
        topics = written
        yield
    return _frame(version, correlation_id, topics, out, throttle_ms, endpoints)


def _write(version: int, results: Sequence[ProduceResult], out: bytearray) -> Iterator[int]:
    compact = version >= _FLEXIBLE
    return write_topics(
        results, out, partial(_write_flexible if compact else _write_plain, version, out), compact=compact
    )


def _frame(
    version: int,
    correlation_id: int,
    topics: int,
    out: bytearray,
    throttle_ms: int,
    endpoints: Sequence[NodeEndpoint],
) -> bytes:
    """The frame around the `topics` items in `out`."""
    out += _INT32.pack(throttle_ms)
    if version < _FLEXIBLE:
        return _HEAD_PLAIN.pack(8 + len(out), correlation_id, topics) + out
    head = b"\x00" + unsigned(topics + 1)  # the header has no tags
    out += encode_endpoints(endpoints) if endpoints and version >= 10 else b"\x00"
    return _SIZE_AND_CORRELATION.pack(4 + len(head) + len(out), correlation_id) + head + out


def _encode_single_plain(version: int, correlation_id: int, result: ProduceResult, throttle_ms: int) -> bytes:
    topic, partition, error, base, append_time, log_start, _, _, _ = result
    assert isinstance(topic, str)
    name = plain_string(topic)
    if version >= 8:
        rest = _SINGLE_8.pack(1, partition, error, base, append_time, log_start, 0, -1, throttle_ms)
    elif version >= 5:
        rest = _SINGLE_5.pack(1, partition, error, base, append_time, log_start, throttle_ms)
    else:
        rest = _SINGLE_3.pack(1, partition, error, base, append_time, throttle_ms)
    return _HEAD_PLAIN.pack(8 + len(name) + len(rest), correlation_id, 1) + name + rest


def _write_plain(version: int, out: bytearray, results: list[ProduceResult]) -> None:
    for _, partition, error, base, append_time, log_start, message, _, invalid in results:
        if version >= 8:
            out += _PARTITION_8.pack(partition, error, base, append_time, log_start, len(invalid))
            for index, reason in invalid:
                out += _INT32.pack(index) + plain_nullable(reason)
            out += plain_nullable(message)
        elif version >= 5:
            out += _PARTITION_5.pack(partition, error, base, append_time, log_start)
        else:
            out += _PARTITION_3.pack(partition, error, base, append_time)


def _write_flexible(version: int, out: bytearray, results: list[ProduceResult]) -> None:
    for _, partition, error, base, append_time, log_start, message, leader, invalid in results:
        out += _PARTITION_5.pack(partition, error, base, append_time, log_start)
        if message is None and leader is None and not invalid:
            out += b"\x01\x00\x00"
            continue
        out += unsigned(len(invalid) + 1)
        for index, reason in invalid:
            out += _INT32.pack(index) + compact_nullable(reason) + b"\x00"
        out += compact_nullable(message)
        out += b"\x00" if leader is None or version < 10 else _LEADER.pack(1, 0, 9, *leader, 0)
