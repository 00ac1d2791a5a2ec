"""Encodes Produce requests and decodes their responses, versions 3 to 13."""

from itertools import groupby
from operator import itemgetter
from struct import Struct
from struct import error as struct_error
from typing import NamedTuple

from kafkawire.apis import APIS, ApiKey
from kafkawire.codec.primitives import (
    TopicRef,
    compact_nullable,
    compact_string,
    invalid,
    plain_nullable,
    plain_string,
)
from kafkawire.codec.reader import FieldReader
from kafkawire.codec.varints import unsigned
from kafkawire.frequent.endpoints import NodeEndpoint, read_endpoints
from kafkawire.headers import encode_request_header
from kafkawire.produce import ProduceRequest, ProduceResult

_API = APIS[ApiKey.PRODUCE]
_INT32 = Struct(">i")
_ACKS_TIMEOUT = Struct(">hi")
_RESULT_3 = Struct(">ihqq")
_RESULT_5 = Struct(">ihqqq")


class ProduceResponse(NamedTuple):
    """`endpoints` has the addresses of the leaders named in the results."""

    results: list[ProduceResult]
    throttle_ms: int
    endpoints: list[NodeEndpoint]


def encode_produce_request(
    version: int, correlation_id: int, request: ProduceRequest, client_id: str | None = None
) -> bytes:
    """Encode the whole frame. Consecutive partitions of a topic share one topic entry."""
    compact = _API.is_flexible(version)
    string = compact_string if compact else plain_string
    parts: list[bytes | memoryview] = [
        encode_request_header(ApiKey.PRODUCE, version, correlation_id, client_id),
        (compact_nullable if compact else plain_nullable)(request.transactional_id),
        _ACKS_TIMEOUT.pack(request.acks, request.timeout_ms),
    ]
    tags = b"\x00" if compact else b""
    runs = [(topic, list(run)) for topic, run in groupby(request.partitions, itemgetter(0))]
    parts.append(_count(compact, len(runs)))
    for topic, run in runs:
        parts += (string(topic) if isinstance(topic, str) else topic, _count(compact, len(run)))
        for _, partition, records in run:
            length = -1 if records is None else len(records)
            parts += (_INT32.pack(partition), _count(compact, length), records or b"", tags)
        parts.append(tags)
    parts.append(tags)
    return b"".join((_INT32.pack(sum(map(len, parts))), *parts))


def _count(compact: bool, count: int) -> bytes:
    return unsigned(count + 1) if compact else _INT32.pack(count)


def decode_produce_response(version: int, payload: memoryview) -> ProduceResponse:
    """Decode a response from a frame's payload: correlation id (int32, ignored), header, body.

    Raises KafkaError(INVALID_REQUEST) for malformed bytes.
    """
    try:
        return _read_response(version, FieldReader(payload, compact=_API.is_flexible(version), position=4))
    except IndexError, struct_error:
        raise invalid("the Produce response is incomplete") from None
    except UnicodeDecodeError:
        raise invalid("a string in the Produce response is not UTF-8") from None


def _read_response(version: int, reader: FieldReader) -> ProduceResponse:
    reader.tags()
    results: list[ProduceResult] = []
    for _ in reader.items():
        topic = reader.uuid() if version >= 13 else reader.string()
        results.extend(_read_partition(version, topic, reader) for _ in reader.items())
        reader.tags()
    throttle_ms = reader.int32()
    tags = reader.tags()
    endpoints = read_endpoints(tags.get(0)) if version >= 10 else []
    return ProduceResponse(results, throttle_ms, endpoints)


def _read_partition(version: int, topic: TopicRef, reader: FieldReader) -> ProduceResult:
    log_start = -1
    if version >= 5:
        partition, error_code, base_offset, append_time, log_start = reader.fields(_RESULT_5)
    else:
        partition, error_code, base_offset, append_time = reader.fields(_RESULT_3)
    message = None
    record_errors = []
    if version >= 8:
        for _ in reader.items():
            record_errors.append((reader.int32(), reader.nullable_string()))
            reader.tags()
        message = reader.nullable_string()
    leader = reader.tags().get(0)
    return ProduceResult(
        topic,
        partition,
        error_code,
        base_offset,
        append_time,
        log_start,
        message,
        None if leader is None or version < 10 else (leader.int32(), leader.int32()),
        tuple(record_errors),
    )
