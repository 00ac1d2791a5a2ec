"""Produce and Fetch requests have a bounded number of topics."""

from collections.abc import Callable

import pytest

from kafkawire import fetch, produce
from kafkawire.codec.varints import unsigned
from kafkawire.errors import KafkaError


def plain_topics(count: int) -> bytes:
    return count.to_bytes(4) + bytes(6) * count


def compact_topics(count: int) -> bytes:
    return unsigned(count + 1) + b"\1\1\0" * count


@pytest.mark.parametrize(
    ("version", "body"),
    [
        (3, lambda count: bytes(8) + plain_topics(count)),
        (9, lambda count: bytes(7) + compact_topics(count) + b"\0"),
    ],
)
def test_empty_topics_of_a_produce_are_bounded(version: int, body: Callable[[int], bytes]) -> None:
    produce.decode_produce_request(version, memoryview(body(produce.MAX_PARTITIONS)))
    with pytest.raises(KafkaError, match="topics"):
        produce.decode_produce_request(version, memoryview(body(produce.MAX_PARTITIONS + 1)))


@pytest.mark.parametrize(
    ("version", "body"),
    [
        (7, lambda count: bytes(25) + plain_topics(count) + plain_topics(0)),
        (7, lambda count: bytes(25) + plain_topics(0) + plain_topics(count)),
        (12, lambda count: bytes(25) + compact_topics(count) + compact_topics(0) + b"\1\0"),
        (12, lambda count: bytes(25) + compact_topics(0) + compact_topics(count) + b"\1\0"),
    ],
)
def test_empty_topics_of_a_fetch_are_bounded(version: int, body: Callable[[int], bytes]) -> None:
    fetch.decode_fetch_request(version, memoryview(body(fetch.MAX_PARTITIONS)))
    with pytest.raises(KafkaError, match="topics"):
        fetch.decode_fetch_request(version, memoryview(body(fetch.MAX_PARTITIONS + 1)))
