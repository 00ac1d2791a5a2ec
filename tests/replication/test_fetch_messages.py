"""Replica fetch messages from other nodes are validated before use."""

from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec.structs import asdict

from kafkawire.errors import ErrorCode, KafkaError
from replication.fetches.fetch_messages import (
    MAX_PARTITIONS_PER_FETCH,
    FetchedCompacted,
    FetchedPartition,
    FetchFrom,
    ReplicaFetchReply,
    StreamFetch,
    decode_fetch,
    decode_reply,
    encode_fetch,
    encode_reply,
)
from tests.example_counts import scaled

number = st.integers(-(2**63), 2**63 - 1)
topic_ids = st.binary(min_size=16, max_size=16)
fetch_froms = st.builds(FetchFrom, topic_ids, number, number, number, number)
fetcheds = st.builds(
    FetchedPartition, topic_ids, number, number, number, number, st.integers(0, 2**31), number, number
)
keys = st.tuples(topic_ids, number)
anything: Any = st.recursive(
    st.none() | st.booleans() | number | st.floats() | st.text(max_size=3) | st.binary(max_size=17),
    lambda inner: st.lists(inner, max_size=9) | st.dictionaries(st.text(max_size=2), inner, max_size=2),
    max_leaves=20,
)


def fetch_from_wire(value: Any) -> StreamFetch:
    return decode_fetch(memoryview(encode_fetch(value)))


def fetch_reply_from_wire(value: Any) -> ReplicaFetchReply:
    return decode_reply(memoryview(encode_reply(value)))[0]


@given(st.tuples(*[number] * 6), st.lists(fetch_froms), st.lists(keys))
def test_requests_survive_the_wire(numbers: Any, changed: list[FetchFrom], dropped: list[Any]) -> None:
    request = StreamFetch(*numbers, changed, dropped, [])
    assert fetch_from_wire(request) == request


@given(number, number, st.lists(fetcheds))
def test_replies_survive_the_wire(error: int, session: int, partitions: list[FetchedPartition]) -> None:
    reply = fetch_reply_from_wire(ReplicaFetchReply(error, session, partitions))
    assert (reply.error, reply.session_id) == (error, session)
    assert reply.partitions == [FetchedCompacted(**asdict(each)) for each in partitions]


@pytest.mark.parametrize("parse", [fetch_from_wire, fetch_reply_from_wire])
@settings(max_examples=scaled(300))
@given(value=anything)
def test_arbitrary_values_are_an_invalid_request(parse: Any, value: Any) -> None:
    with pytest.raises(KafkaError) as caught:
        parse(value)
    assert caught.value.code is ErrorCode.INVALID_REQUEST


GOOD_FETCH: list[Any] = [2, 5, 0, 1, 500, 1000, [[b"i" * 16, 0, 0, 0, -1]], [[b"i" * 16, 1]]]
GOOD_REPLY: list[Any] = [0, 7, [[b"i" * 16, 0, 0, 0, 0, 0, -1, -1]]]


def spoilt(value: list[Any], path: tuple[int, ...], by: object) -> list[Any]:
    """A copy of `value` with the item at `path` replaced."""
    copy = list(value)
    head, *rest = path
    copy[head] = spoilt(copy[head], tuple(rest), by) if rest else by
    return copy


@pytest.mark.parametrize("by", [None, "1", 1.0, float("inf"), float("nan"), [], {}, True])
@pytest.mark.parametrize(
    "path", [(0,), (4,), (6,), (6, 0), (6, 0, 0), (6, 0, 3), (7, 0), (7, 0, 0), (7, 0, 1)]
)
def test_a_request_with_one_wrong_item_is_refused(path: tuple[int, ...], by: object) -> None:
    if by == [] and path == (6,):
        return
    with pytest.raises(KafkaError) as caught:
        fetch_from_wire(spoilt(GOOD_FETCH, path, by))
    assert caught.value.code is ErrorCode.INVALID_REQUEST


@pytest.mark.parametrize("by", [None, "1", 1.0, float("inf"), {}, True])
@pytest.mark.parametrize("path", [(0,), (1,), (2,), (2, 0), (2, 0, 0), (2, 0, 3), (2, 0, 5)])
def test_a_reply_with_one_wrong_item_is_refused(path: tuple[int, ...], by: object) -> None:
    with pytest.raises(KafkaError) as caught:
        fetch_reply_from_wire(spoilt(GOOD_REPLY, path, by))
    assert caught.value.code is ErrorCode.INVALID_REQUEST


def test_records_of_negative_size_are_refused() -> None:
    with pytest.raises(KafkaError):
        fetch_reply_from_wire(spoilt(GOOD_REPLY, (2, 0, 5), -1))


def test_too_many_partitions_are_refused() -> None:
    for place in (6, 7):
        with pytest.raises(KafkaError) as caught:
            fetch_from_wire(spoilt(GOOD_FETCH, (place,), GOOD_FETCH[place] * (MAX_PARTITIONS_PER_FETCH + 1)))
        assert "too many" in caught.value.message
