"""The Fetch request as a broker reads it. See `kafkawire.fetch`."""

from functools import partial
from struct import Struct
from typing import NamedTuple

from kafkawire.apis import APIS, ApiKey
from kafkawire.codec.primitives import MALFORMED, TopicRef, malformed, skip_tags
from kafkawire.codec.reader import FieldReader
from kafkawire.codec.topic_arrays import PartitionsReader, TopicsReader
from kafkawire.codec.values import read_string
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.steps import Steps

MAX_PARTITIONS = 30_000
"""Limit of fetched or forgotten partitions per request. Each takes far more memory than wire bytes."""

_VERSIONS = range(APIS[ApiKey.FETCH].min_version, APIS[ApiKey.FETCH].max_version + 1)
_SESSIONS = 7
_RACKS = 11
_FLEXIBLE = 12
_TOPIC_IDS = 13
_REPLICA_STATE = 15
_REPLICA_STATE_TAG = 1

_INT32 = Struct(">i")
_FIXED_4 = Struct(">iiiib")  # replica, max wait, min bytes, max bytes, isolation level
_FIXED_7 = Struct(">iiiibii")  # with session id and epoch
_FIXED_15 = Struct(">iiibii")  # without the replica
_PARTITION_4 = Struct(">iqi")
_PARTITION_5 = Struct(">iqqi")
_PARTITION_9 = Struct(">iiqqi")
_PARTITION_12 = Struct(">iiqiqi")


class FetchPartition(NamedTuple):
    """The request for one partition. Epochs and `log_start_offset` are -1 if unknown or omitted."""

    topic: TopicRef
    partition: int
    current_leader_epoch: int
    fetch_offset: int
    last_fetched_epoch: int
    log_start_offset: int
    max_bytes: int


class FetchRequest(NamedTuple):
    """A Fetch request. `replica_id` is -1 for a consumer; `isolation_level` 1 is read_committed.

    Without fetch sessions `session_id` is 0 and `session_epoch` -1. `forgotten` lists (topic, partition) to
    drop from the session. `topic_ids` says that topics are referred to by id.
    """

    replica_id: int
    max_wait_ms: int
    min_bytes: int
    max_bytes: int
    isolation_level: int
    session_id: int
    session_epoch: int
    partitions: list[FetchPartition]
    forgotten: list[tuple[TopicRef, int]]
    rack_id: str
    topic_ids: bool = False


def decode_fetch_request(version: int, body: memoryview) -> FetchRequest:
    """Decode a request, with the partitions of all topics in wire order.

    Raises KafkaError: INVALID_REQUEST for invalid lengths or counts, UNSUPPORTED_VERSION. Trailing bytes are
    ignored.
    """
    partitions: list[FetchPartition] = []
    forgotten: list[tuple[TopicRef, int]] = []
    try:
        fixed, position = _read_head(version, body)
        position = _TOPICS[version].read(body, position, partitions)
        if version >= _FLEXIBLE and body[position] == 1:  # most requests forget nothing
            position += 1
        elif version >= _SESSIONS:
            position = _FORGOTTEN[version].read(body, position, forgotten)
        return _read_end(version, body, position, fixed, partitions, forgotten)
    except MALFORMED as error:
        raise malformed(error) from None


def decode_fetch_request_in_steps(version: int, body: memoryview) -> Steps[FetchRequest]:
    """Decode like `decode_fetch_request`, and yield after every few partitions."""
    partitions: list[FetchPartition] = []
    forgotten: list[tuple[TopicRef, int]] = []
    try:
        fixed, position = _read_head(version, body)
        position = yield from _TOPICS[version].read_in_steps(body, position, partitions)
        if version >= _SESSIONS:
            position = yield from _FORGOTTEN[version].read_in_steps(body, position, forgotten)
        return _read_end(version, body, position, fixed, partitions, forgotten)
    except MALFORMED as error:
        raise malformed(error) from None


def _read_head(version: int, body: memoryview) -> tuple[tuple[int, ...], int]:
    """The fields of `FetchRequest` before its partitions, and the position of the topics."""
    if version not in _TOPICS:
        raise KafkaError(ErrorCode.UNSUPPORTED_VERSION, f"Fetch version {version}")
    if version >= _REPLICA_STATE:
        return (-1, *_FIXED_15.unpack_from(body)), _FIXED_15.size
    if version >= _SESSIONS:
        return _FIXED_7.unpack_from(body), _FIXED_7.size
    return (*_FIXED_4.unpack_from(body), 0, -1), _FIXED_4.size


def _read_end(
    version: int,
    body: memoryview,
    position: int,
    fixed: tuple[int, ...],
    partitions: list[FetchPartition],
    forgotten: list[tuple[TopicRef, int]],
) -> FetchRequest:
    """Read the fields after the forgotten topics, and build the request."""
    rack_id: str | None = ""
    if version >= _FLEXIBLE:
        rack_id, end = ("", position + 1) if body[position] == 1 else read_string(body, position, True, False)
        if body[end]:
            skip_tags(body, end)
            if version >= _REPLICA_STATE:
                fixed = (_read_replica_id(body, end), *fixed[1:])
    elif version >= _RACKS and (body[position] or body[position + 1]):
        rack_id, _ = read_string(body, position, False, False)
    return tuple.__new__(FetchRequest, (*fixed, partitions, forgotten, rack_id, version >= _TOPIC_IDS))


def _read_replica_id(body: memoryview, position: int) -> int:
    """The replica id from a follower's tagged replica state; -1 if absent."""
    state = FieldReader(body, compact=True, position=position).tags().get(_REPLICA_STATE_TAG)
    return -1 if state is None else state.int32()


def _read_flexible(
    body: memoryview, position: int, topic: TopicRef, count: int, into: list[FetchPartition]
) -> int:
    while count:
        count -= 1
        into.append(tuple.__new__(FetchPartition, (topic, *_PARTITION_12.unpack_from(body, position))))
        position += 32
        position = skip_tags(body, position) if body[position] else position + 1
    return position


def _read_plain(
    version: int, body: memoryview, position: int, topic: TopicRef, count: int, into: list[FetchPartition]
) -> int:
    epoch = -1
    log_start = -1
    while count:
        count -= 1
        if version >= 9:
            index, epoch, offset, log_start, limit = _PARTITION_9.unpack_from(body, position)
            position += 28
        elif version >= 5:
            index, offset, log_start, limit = _PARTITION_5.unpack_from(body, position)
            position += 24
        else:
            index, offset, limit = _PARTITION_4.unpack_from(body, position)
            position += 16
        into.append(tuple.__new__(FetchPartition, (topic, index, epoch, offset, -1, log_start, limit)))
    return position


def _read_forgotten(
    body: memoryview, position: int, topic: TopicRef, count: int, into: list[tuple[TopicRef, int]]
) -> int:
    end = position + 4 * count
    into += [(topic, _INT32.unpack_from(body, at)[0]) for at in range(position, end, 4)]
    return end


def _topics_reader[T](version: int, partitions: PartitionsReader[T]) -> TopicsReader[T]:
    return TopicsReader(partitions, MAX_PARTITIONS, compact=version >= _FLEXIBLE, by_id=version >= _TOPIC_IDS)


_TOPICS = {
    version: _topics_reader(
        version, _read_flexible if version >= _FLEXIBLE else partial(_read_plain, version)
    )
    for version in _VERSIONS
}
_FORGOTTEN = {version: _topics_reader(version, _read_forgotten) for version in _VERSIONS}
