"""Long messages are coded in steps and pieces, with the same result as at once."""

import random
import tracemalloc
from collections.abc import Generator
from typing import Any, NamedTuple

import pytest

from benchmarks.holds.long_requests import long_request
from kafkawire import fetch, produce
from kafkawire.apis import ApiKey
from kafkawire.codec.topic_arrays import PARTITIONS_PER_STEP
from kafkawire.errors import KafkaError
from kafkawire.frames import FrameReader
from kafkawire.headers import parse_request_header
from kafkawire.messages import decode_response, encode_response, encode_response_in_pieces
from kafkawire.protocol.groups.list_groups import ListGroupsResponse
from kafkawire.steps import run_to_end

STEPS = 4
COUNT = STEPS * PARTITIONS_PER_STEP + 1
DECODERS = {
    ApiKey.PRODUCE: (produce.decode_produce_request, produce.decode_produce_request_in_steps),
    ApiKey.FETCH: (fetch.decode_fetch_request, fetch.decode_fetch_request_in_steps),
}


class NoRecords(NamedTuple):
    size: int = 0


def finish(steps: Generator[None, None, Any]) -> Any:
    """The result of work that takes at least STEPS steps."""
    for _ in range(STEPS):
        next(steps)
    return run_to_end(steps)


@pytest.mark.parametrize("version", [7, 12, 13])
@pytest.mark.parametrize(
    ("key", "path"),
    [
        (ApiKey.PRODUCE, "topic_data"),
        (ApiKey.PRODUCE, "topic_data.partition_data"),
        (ApiKey.FETCH, "topics.partitions"),
        (ApiKey.FETCH, "forgotten_topics_data.partitions"),
    ],
)
def test_requests(key: ApiKey, path: str, version: int) -> None:
    frame = memoryview(long_request(key, path, COUNT, version, records=b"batch"))[4:]
    body = frame[parse_request_header(frame).body :]
    at_once, in_steps = DECODERS[key]
    assert finish(in_steps(version, body)) == at_once(version, body)
    with pytest.raises(KafkaError):
        list(in_steps(version, body[:-1]))


@pytest.mark.parametrize("version", [7, 12])
def test_a_topic_stays_one_item_of_a_response(version: int) -> None:
    places = [(topic, index) for topic in "ab" for index in range(COUNT)]
    produced = [produce.ProduceResult(*each, 0, 1, 2, 3, None, None) for each in places]
    frame = finish(produce.encode_produce_response_in_steps(version, 1, produced))
    topics = decode_response(ApiKey.PRODUCE, version, frame[4:]).responses
    assert [[each.index for each in topic.partition_responses] for topic in topics] == [[*range(COUNT)]] * 2
    fetched = [fetch.FetchResult(*each, 0, 1, 1, 0, None, -1, NoRecords(), None) for each in places]
    (frame,) = finish(fetch.encode_fetch_response_in_steps(version, 1, fetched))
    topics = decode_response(ApiKey.FETCH, version, frame[4:]).responses
    assert [[each.partition_index for each in topic.partitions] for topic in topics] == [[*range(COUNT)]] * 2


def test_a_large_response_stays_in_pieces() -> None:
    response = ListGroupsResponse(groups=[ListGroupsResponse.ListedGroup("g" * 30_000)] * 200)
    pieces = finish(encode_response_in_pieces(ApiKey.LIST_GROUPS, 4, 1, response))
    assert max(map(len, pieces)) < 2_000_000
    assert b"".join(pieces) == encode_response(ApiKey.LIST_GROUPS, 4, 1, response)


def test_large_frames_arrive_without_copies() -> None:
    payloads = [random.Random(size).randbytes(size) for size in (9, 5_000_000, 9, 4_500_000, 9_000_000, 9)]
    stream = memoryview(b"".join(len(each).to_bytes(4) + each for each in payloads))
    reader = FrameReader(10_000_000)
    tracemalloc.start()
    try:
        while stream:
            room = reader.get_buffer()[: len(stream)]
            room[:] = stream[: len(room)]
            stream = stream[len(room) :]
            reader.received(len(room))
            while (frame := reader.next_frame()) is not None:
                assert frame == payloads.pop(0)
        assert tracemalloc.get_traced_memory()[1] < 2_000_000
    finally:
        tracemalloc.stop()
    assert not payloads
