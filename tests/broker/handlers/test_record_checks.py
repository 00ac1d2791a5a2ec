"""Checks of the records in produced batches, and the errors that producers receive."""

import random
from typing import Any

import pytest

from kafkawire.compression import Compression, compress
from kafkawire.errors import ErrorCode
from kafkawire.kernels.validate import MAX_RECORD_ERRORS
from kafkawire.produce import ProducePartition, ProduceResult
from kafkawire.records import BATCH_OVERHEAD, build_batch, read_header, records, stamp_max_timestamp
from kraft.server.broker.handlers.records.refused_batches import RefusedBatches
from kraft.server.broker.handlers.records.sampling import (
    ENOUGH_RECORDS,
    FIRST_BATCHES,
    SAMPLE_INTERVAL,
)
from logstore.preparation import AT_ONCE
from tests import produce_requests
from tests.counted_calls import calls_of
from tests.produce_requests import CLOCK, OwnHandler, RecordingConnection, led_partition

NOW_MS = CLOCK.wall_ms()
DAY_MS = 86_400_000
CODECS = [kind for kind in Compression if kind]


class OneConnection:
    """A producer's connection to the only replica of a topic."""

    def __init__(self, **config: Any) -> None:
        partition = led_partition("t", isr=(1,), **config)
        self.log = partition.log
        self.handler = OwnHandler(partition)
        self.connection = RecordingConnection()

    async def produce(self, batch: bytes) -> ProduceResult:
        (result,) = await self.handler.send(("t", batch), connection=self.connection).results()
        return result

    async def gain_trust(self, kind: Compression = Compression.NONE) -> None:
        for _ in range(FIRST_BATCHES):
            assert not (await self.produce(good(kind))).error_code

    def stored(self) -> bytes:
        return self.log.read(0, 1 << 20, up_to=self.log.end_offset).bytes()


def good(kind: Compression = Compression.NONE) -> bytes:
    return build_batch([(NOW_MS, b"key", b"value")], compression=kind)


def sealed(batch: bytes | bytearray) -> bytes:
    """The batch with its length and checksum corrected, and NOW_MS as its max timestamp."""
    data = bytearray(batch)
    data[8:12] = (len(data) - 12).to_bytes(4, "big")
    stamp_max_timestamp(data, 0, read_header(data), NOW_MS)
    return bytes(data)


def unreadable(kind: Compression) -> bytes:
    """A batch whose fault only shows when its records are decoded."""
    return sealed(good(kind)[:BATCH_OVERHEAD] + compress(kind, b"\x7e" * 20))


def indexes(result: ProduceResult) -> list[int]:
    return [index for index, _ in result.record_errors]


@pytest.mark.parametrize("kind", Compression)
async def test_the_first_batches_of_each_connection_and_codec_are_decoded(kind: Compression) -> None:
    client = OneConnection()
    await client.gain_trust(kind)
    client.connection = RecordingConnection()
    await client.gain_trust(Compression((kind + 1) % len(Compression)))
    result = await client.produce(unreadable(kind))
    assert (result.error_code, indexes(result)) == (ErrorCode.INVALID_RECORD, [0])
    assert client.log.end_offset == 2 * FIRST_BATCHES


async def test_later_batches_are_sampled_and_a_fault_ends_the_trust() -> None:
    client = OneConnection()
    bad = unreadable(Compression.NONE)
    await client.gain_trust()
    for _ in range(SAMPLE_INTERVAL - FIRST_BATCHES):
        assert not (await client.produce(bad)).error_code
    assert (await client.produce(bad)).error_code == ErrorCode.INVALID_RECORD
    await client.gain_trust()
    assert (await client.produce(bad)).error_code == ErrorCode.INVALID_RECORD


@pytest.mark.parametrize("kind", Compression)
async def test_after_one_long_batch_the_next_is_not_decoded(kind: Compression) -> None:
    client = OneConnection()
    batch = build_batch([(NOW_MS, None, b"")] * ENOUGH_RECORDS, compression=kind)
    await client.produce(batch)
    assert calls_of(lambda: client.handler.send(("t", batch), connection=client.connection)) < ENOUGH_RECORDS
    assert client.log.end_offset == 2 * ENOUGH_RECORDS


async def test_a_key_asks_for_all_batches_to_be_decoded() -> None:
    client = OneConnection(validate_all_records=True)
    await client.gain_trust()
    assert (await client.produce(unreadable(Compression.NONE))).error_code == ErrorCode.INVALID_RECORD


@pytest.mark.parametrize("kind", Compression)
@pytest.mark.parametrize("size", [10, 300_000])
async def test_a_malformed_header_of_the_last_record_is_refused(kind: Compression, size: int) -> None:
    client = OneConnection(validate_all_records=True)
    await client.gain_trust(kind)
    rows = [(NOW_MS, None, bytes(size), [("name", None)])] * 2
    section = build_batch(rows)[BATCH_OVERHEAD:-1] + b"\x02"  # a value of one byte, which is missing
    header = build_batch(rows, compression=kind)[:BATCH_OVERHEAD]
    result = await client.produce(sealed(header + compress(kind, section)))
    assert (result.error_code, indexes(result)) == (ErrorCode.INVALID_RECORD, [1])


def all_at_offset_0(kind: Compression, rows: list[tuple[int, bytes | None, bytes]]) -> bytes:
    section = b"".join(build_batch([row])[BATCH_OVERHEAD:] for row in rows)
    return sealed(build_batch(rows, compression=kind)[:BATCH_OVERHEAD] + compress(kind, section))


@pytest.mark.parametrize("kind", CODECS)
@pytest.mark.parametrize("count", [3, 3000])
async def test_the_records_of_a_compressed_batch_are_renumbered(kind: Compression, count: int) -> None:
    client = OneConnection(validate_all_records=True)
    rows = [(NOW_MS, b"%d" % number, bytes(50)) for number in range(count)]
    assert not (await client.produce(all_at_offset_0(kind, rows))).error_code
    assert list(records(client.stored())) == list(records(build_batch(rows)))


async def test_records_that_the_broker_compresses_are_renumbered() -> None:
    client = OneConnection(compression_type="lz4")
    rows = [(NOW_MS, None, b"value")] * 3
    assert not (await client.produce(all_at_offset_0(Compression.NONE, rows))).error_code
    assert [record.offset for record in records(client.stored())] == [0, 1, 2]


async def test_a_broker_that_only_samples_stores_no_wrongly_numbered_batch() -> None:
    client = OneConnection()
    batch = all_at_offset_0(Compression.GZIP, [(NOW_MS, None, b"")] * 3)
    for _ in range(2 * FIRST_BATCHES):
        assert (await client.produce(batch)).error_code == ErrorCode.INVALID_RECORD


async def test_renumbered_records_are_checked_too() -> None:
    batch = all_at_offset_0(Compression.GZIP, [(NOW_MS, key, b"") for key in (b"a", b"b", None)])
    result = await OneConnection(cleanup_policy="compact").produce(batch)
    assert (result.error_code, indexes(result)) == (ErrorCode.INVALID_RECORD, [2])


@pytest.mark.parametrize("size", [10, 300_000])
async def test_valid_records_do_not_excuse_a_wrong_checksum(size: int) -> None:
    client = OneConnection(validate_all_records=True)
    batch = build_batch([(NOW_MS, b"key", bytes(size))]).replace(b"key", b"kex")
    assert (await client.produce(batch)).error_code == ErrorCode.CORRUPT_MESSAGE
    assert client.log.end_offset == 0


@pytest.mark.parametrize("kind", CODECS)
async def test_a_payload_that_is_not_of_its_codec_is_refused(kind: Compression) -> None:
    client = OneConnection()
    if kind is not Compression.SNAPPY:  # a bare snappy block has no magic number
        await client.gain_trust(kind)
    end = client.log.end_offset
    result = await client.produce(sealed(good(kind)[:BATCH_OVERHEAD] + b"no compression at all"))
    assert (result.error_code, indexes(result)) == (ErrorCode.CORRUPT_MESSAGE, [0])
    assert client.log.end_offset == end


async def test_lz4_with_linked_blocks_is_refused() -> None:
    client = OneConnection()
    batch = good(Compression.LZ4)
    await client.gain_trust(Compression.LZ4)
    linked = sealed(batch.replace(b"\x4d\x18\x60\x40\x82", b"\x4d\x18\x40\x40\xc0"))
    assert list(records(linked)) == list(records(batch)), "only Java's consumer cannot read it"
    result = await client.produce(linked)
    assert (result.error_code, indexes(result)) == (ErrorCode.INVALID_RECORD, [0])


async def test_an_implausible_record_count_is_checked() -> None:
    client = OneConnection()
    batch = bytearray(good(Compression.ZSTD))
    await client.gain_trust(Compression.ZSTD)
    batch[23:27] = (2**30 - 1).to_bytes(4, "big")
    batch[57:61] = (2**30).to_bytes(4, "big")
    assert (await client.produce(sealed(batch))).error_code == ErrorCode.INVALID_RECORD


@pytest.mark.parametrize("size", [1, 20_000])
async def test_records_without_a_key_are_named(size: int) -> None:
    batch = build_batch([(NOW_MS, key, bytes(size)) for key in (b"a", None, b"b", None)])
    result = await OneConnection(cleanup_policy="compact").produce(batch)
    assert (result.error_code, indexes(result)) == (ErrorCode.INVALID_RECORD, [1, 3])
    assert "record 1" in result.error_message


async def test_the_record_errors_of_a_response_are_bounded() -> None:
    batch = build_batch([(NOW_MS, None, None)] * (MAX_RECORD_ERRORS + 1))
    results = await OneConnection(cleanup_policy="compact").handler.send(*[("t", batch)] * 4).results()
    assert sum(len(result.record_errors) for result in results) == MAX_RECORD_ERRORS


@pytest.mark.parametrize("shifts", [(0, -DAY_MS), (-DAY_MS, 0), (0, DAY_MS, 0)])
async def test_the_timestamp_of_each_record_is_checked(shifts: tuple[int, ...]) -> None:
    client = OneConnection(message_timestamp_before_max_ms=DAY_MS // 2)
    await client.gain_trust()
    result = await client.produce(build_batch([(NOW_MS + shift, None, b"") for shift in shifts]))
    assert result.error_code == ErrorCode.INVALID_TIMESTAMP
    assert indexes(result) == [index for index, shift in enumerate(shifts) if shift]


async def test_a_wrong_max_timestamp_is_corrected() -> None:
    client = OneConnection()
    await client.produce(sealed(build_batch([(NOW_MS, None, b""), (NOW_MS + 9, None, b"")])))
    assert read_header(client.stored()).max_timestamp == NOW_MS + 9


async def test_a_transactional_batch_needs_a_transactional_id() -> None:
    batch = build_batch(
        [(NOW_MS, None, b"")], producer_id=1, producer_epoch=0, base_sequence=0, transactional=True
    )
    result = await OneConnection().produce(batch)
    assert result.error_code == ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED


@pytest.mark.parametrize(("codec", "fast", "tight"), [("gzip", 1, 9), ("lz4", 9, 12), ("zstd", -5, 9)])
async def test_recompression_uses_the_topics_level(codec: str, fast: int, tight: int) -> None:
    text = b" ".join(random.Random(1).choices([b"order", b"paid", b"sent", b"lost"], k=2000))
    sizes = []
    for level in (fast, tight):
        client = OneConnection(compression_type=codec, **{f"compression_{codec}_level": level})
        await client.produce(build_batch([(NOW_MS, None, text)]))
        assert [record.value for record in records(client.stored())] == [text]
        sizes.append(client.log.size)
    assert sizes[0] > sizes[1]


async def test_many_small_batches_are_not_decoded_in_one_turn() -> None:
    client = OneConnection(cleanup_policy="compact")
    client.handler.clock.monotonic = lambda: client.log.end_offset / 1000  # a batch takes 1 ms
    response = client.handler.send(*[("t", good())] * 100)
    assert client.log.end_offset < 10
    assert [result.base_offset for result in await response.results()] == list(range(100))


def test_names_too_long_for_a_topic_are_not_remembered() -> None:
    batch = build_batch([(NOW_MS, None, b"")], producer_id=1, producer_epoch=0, base_sequence=0)
    refused = RefusedBatches()
    refused.note(ProducePartition("t" * 250, 0, memoryview(batch)), ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, 0.0)
    assert not refused.by_partition


@pytest.mark.parametrize(("policy", "count"), [("delete", 45_000), ("compact", 50_001)])
async def test_a_producer_does_not_wait_for_the_long_checks_of_others(policy: str, count: int) -> None:
    client = OneConnection(cleanup_policy=policy)
    client.handler.clock.monotonic = lambda: 0.0
    long = build_batch([(NOW_MS, b"", b"")] * count, compression=Compression.LZ4)
    others = [client.handler.send(("t", long), connection=RecordingConnection()) for _ in range(2)]
    own = await client.produce(build_batch([(NOW_MS, b"key", bytes(20_000))]))
    offsets = [(await response.results())[0].base_offset for response in others]
    assert 0 <= own.base_offset < offsets[0]


@pytest.mark.parametrize("size", [10, 4 * AT_ONCE])
async def test_a_producer_without_zstd_may_write_to_a_topic_with_zstd(
    monkeypatch: pytest.MonkeyPatch, size: int
) -> None:
    monkeypatch.setattr(produce_requests, "VERSION", 6)
    client = OneConnection(compression_type="zstd")
    assert not (await client.produce(build_batch([(NOW_MS, None, bytes(size))]))).error_code
    assert read_header(client.stored()).compression is Compression.ZSTD
    refused = await client.produce(good(Compression.ZSTD))
    assert refused.error_code == ErrorCode.UNSUPPORTED_COMPRESSION_TYPE
