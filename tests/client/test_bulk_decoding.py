"""Decoding in bulk agrees with decoding record by record, and buffers stay bounded."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest
from crc32c import crc32c
from hypothesis import given
from hypothesis import strategies as st

import kraft
from kafkawire.apis import ApiKey
from kafkawire.batches.columns import read_columns
from kafkawire.batches.header import LOG_APPEND_TIME
from kafkawire.batches.reader import parse_records
from kafkawire.batches.uniform_runs import uniform_runs
from kafkawire.errors import KafkaError
from kafkawire.records import BATCH_OVERHEAD, build_batch, read_header
from kraft.client.cluster import ClusterClient
from kraft.client.consumer import Consumer, ConsumerOptions, TopicPartition

FIELDS = st.sampled_from([None, *(b"\x81" * size for size in (0, 1, 2, 63, 64, 600, 8192))])
HEADERS = st.sampled_from([[], [], [("a", b"b"), ("c", None)]])
RUNS = st.lists(
    st.tuples(st.sampled_from([1, 40, 100]), st.sampled_from([0, 1, -1, 300]), FIELDS, FIELDS, HEADERS),
    min_size=1,
    max_size=3,
)


def batch_of(runs: list[Any]) -> bytes:
    return build_batch(
        [
            (10**6 + n * step, key, value and bytes([n]) + value[1:], headers)
            for count, step, key, value, headers in runs
            for n in range(count)
        ],
        base_offset=7,
    )


@given(runs=RUNS, change=st.sampled_from([{}, {"attributes": LOG_APPEND_TIME}, {"last_offset_delta": 999}]))
def test_columns_equal_the_records(runs: list[Any], change: dict[str, int]) -> None:
    data = batch_of(runs)
    header, payload = read_header(data)._replace(**change), data[BATCH_OVERHEAD:]
    expected = [(*each[:4], tuple(each.headers)) for each in parse_records(payload, header)]
    assert list(zip(*read_columns(memoryview(payload), header), strict=True)) == expected


@pytest.mark.parametrize("runs", [[(17, 1, b"k", b"v", [])], [(2, 300, None, bytes(64), [("a", b"b")])]])
def test_each_flipped_bit_is_judged_alike(runs: list[Any]) -> None:
    data = batch_of(runs)
    header = read_header(data)
    for bit in range(8 * (len(data) - BATCH_OVERHEAD)):
        payload = bytearray(data[BATCH_OVERHEAD:])
        payload[bit // 8] ^= 1 << bit % 8
        try:
            expected = [each[1:4] for each in parse_records(bytes(payload), header)]
        except KafkaError:
            with pytest.raises(KafkaError):
                read_columns(payload, header)
        else:
            assert list(zip(*read_columns(payload, header)[1:4], strict=True)) == expected


def test_equal_sizes_form_runs() -> None:
    runs = uniform_runs(batch_of([(100, 0, b"k", b"v", [])])[BATCH_OVERHEAD:], 100)
    assert [each.length for each in runs or ()] == [64, 36]


async def test_malformed_batch_fails_only_when_looked_at(fake: Any) -> None:
    bad = bytearray(build_batch([(0, None, b"bad")], base_offset=1))
    bad[BATCH_OVERHEAD] += 2
    bad[17:21] = crc32c(bad[21:]).to_bytes(4)
    log = fake.partitions[0]
    log.batches = [build_batch([(0, None, b"a")]), bytes(bad), build_batch([(0, None, b"b")], base_offset=2)]
    log.end = 3
    async with kraft.connect(fake.bootstrap) as k, k.topic("t").read(partitions=[0]) as records:
        assert (await anext(records)).value == b"a"
        for _ in range(2):
            with pytest.raises(kraft.DeserializationError, match="t-0: the batch at offset 1"):
                await anext(records)
        assert len(await anext(records.batches())) == 1
        assert (await anext(records)).value == b"b"


@pytest.mark.parametrize(("buffer_bytes", "fetches"), [(1, 1), (10**6, 2)])
async def test_full_buffer_stops_fetching(fake: Any, buffer_bytes: int, fetches: int) -> None:
    log = fake.partitions[0]
    log.batches, log.end = [build_batch([(0, None, b"a")], base_offset=n) for n in range(9)], 9
    options = ConsumerOptions(buffer_bytes=buffer_bytes)
    async with (
        ClusterClient(fake.bootstrap) as cluster,
        Consumer(cluster, options) as consumer,
        asyncio.timeout(20),
    ):
        consumer.assign({TopicPartition("t", 0): 0})
        while fake.requests.count((1, ApiKey.FETCH)) < fetches:
            await consumer.poll(0, 0)
        for _ in range(100):
            await consumer.poll(0, 0)
        assert fake.requests.count((1, ApiKey.FETCH)) == fetches
        while consumer.positions["t", 0] < 9:
            await consumer.poll()
