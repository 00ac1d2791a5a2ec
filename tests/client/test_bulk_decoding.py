"""Decoding in bulk agrees with decoding record by record, and buffers stay bounded."""

import asyncio
from typing import Any

import pytest
from aiokafka.record.default_records import DefaultRecordBatch
from crc32c import crc32c
from hypothesis import example, given
from hypothesis import strategies as st

import kraft
from kafkawire.apis import ApiKey
from kafkawire.batches.header import LOG_APPEND_TIME
from kafkawire.batches.reader import parse_records
from kafkawire.batches.uniform_runs import uniform_runs
from kafkawire.compression import Compression
from kafkawire.errors import KafkaError
from kafkawire.records import BATCH_OVERHEAD, build_batch, read_header
from kraft.client.cluster import ClusterClient
from kraft.client.consumer import Consumer, ConsumerOptions, TopicPartition
from kraft.client.consuming.decoding import Packed, unpack
from tests.kernel_builds import builds_of

FIELDS = st.sampled_from([None, *(b"\x81" * size for size in (0, 1, 2, 63, 64, 600, 8192))])
HEADERS = st.sampled_from([[], [], [("a", b"b"), ("c", None)]])
RUNS = st.lists(
    st.tuples(st.sampled_from([1, 40, 100]), st.sampled_from([0, 1, -1, 300]), FIELDS, FIELDS, HEADERS),
    min_size=1,
    max_size=3,
)


@pytest.fixture(scope="module", params=builds_of("kafkawire.batches.columns"))
def read_columns(request: pytest.FixtureRequest) -> Any:
    return builds_of("kafkawire.batches.columns")[request.param].read_columns


def batch_of(runs: list[Any], build: Any = build_batch) -> bytes:
    return build(
        [
            (10**6 + n * step, key, value and bytes([n]) + value[1:], headers)
            for count, step, key, value, headers in runs
            for n in range(count)
        ],
        base_offset=7,
    )


@given(runs=RUNS, change=st.sampled_from([{}, {"attributes": LOG_APPEND_TIME}, {"last_offset_delta": 999}]))
def test_columns_equal_the_records(read_columns: Any, runs: list[Any], change: dict[str, int]) -> None:
    data = batch_of(runs)
    header = read_header(data)._replace(**change)
    payload = data[BATCH_OVERHEAD:]
    expected = [(*each[:4], tuple(each.headers)) for each in parse_records(payload, header)]
    assert list(zip(*read_columns(memoryview(payload), header), strict=True)) == expected
    in_place = memoryview(data + data)[BATCH_OVERHEAD : len(data)]
    assert list(zip(*read_columns(in_place, header, BATCH_OVERHEAD), strict=True)) == expected


@given(runs=RUNS)
@example(runs=[(1, 0, bytearray(b"k"), None, [("é", memoryview(b"v"))])])
@example(runs=[(250, 1, None, b"v", [])] * 33)  # offsets of three bytes
def test_both_builds_write_and_read_as_aiokafka_reads(runs: list[Any]) -> None:
    (data,) = {batch_of(runs, each.build_batch) for each in builds_of("kafkawire.batches.builder").values()}
    theirs = [(r.offset, r.timestamp, r.key, r.value, tuple(r.headers)) for r in DefaultRecordBatch(data)]
    assert [row[2] for row in theirs] == [key for count, _, key, _, _ in runs for _ in range(count)]
    for build in builds_of("kafkawire.batches.columns").values():
        assert list(zip(*build.read_columns(data[BATCH_OVERHEAD:], read_header(data)), strict=True)) == theirs


def test_the_bytes_after_a_truncated_batch_do_not_complete_it(read_columns: Any) -> None:
    data = batch_of([(2, 300, b"k", bytes(64), [("a", b"b")])])
    for end in range(BATCH_OVERHEAD, len(data)):
        with pytest.raises(KafkaError):
            read_columns(memoryview(data)[BATCH_OVERHEAD:end], read_header(data), BATCH_OVERHEAD)


def test_large_batches_are_found_in_their_response() -> None:
    values = [bytes([n]) * 70_000 for n in range(6)]
    codecs = [Compression.NONE, Compression.NONE, Compression.LZ4] * 2
    batches = [build_batch([(0, None, values[n])], base_offset=n, compression=codecs[n]) for n in range(6)]
    packed = Packed(memoryview(b"".join([b"head", *batches]))[4:], None, 4)
    read = []
    while packed is not None:
        decoded, _, packed = unpack(packed, len(read), 1, committed_only=False, lazy=True)
        read += [record.value for record in decoded.records]
    assert read == values


@pytest.mark.parametrize("runs", [[(17, 1, b"k", b"v", [])], [(2, 300, None, bytes(64), [("a", b"b")])]])
def test_each_flipped_bit_is_judged_alike(read_columns: Any, runs: list[Any]) -> None:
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
    log.batches = [build_batch([(0, None, b"a")], base_offset=n) for n in range(9)]
    log.end = 9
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
