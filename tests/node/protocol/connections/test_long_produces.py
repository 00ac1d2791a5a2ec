"""Long Produce requests: other clients proceed, order is kept, and decompressed size is bounded."""

import select
import time
from collections.abc import Callable
from typing import Any

import pytest

from kafkawire.compression import Compression
from kafkawire.errors import ErrorCode
from kafkawire.records import build_batch, headers

Batch = Callable[..., bytes]
MEBIBYTE = 1 << 20


def idempotent(sequence: int, size: int) -> bytes:
    """A zstd batch with one record of the given number of zero bytes."""
    record = (time.time_ns() // 1_000_000, b"key", bytes(size))
    numbers = {"producer_id": 4711, "producer_epoch": 0, "base_sequence": sequence}
    return build_batch([record], compression=Compression.ZSTD, **numbers)  # type: ignore[arg-type]


@pytest.mark.parametrize("configs", [{"compression_type": "gzip"}, {"cleanup_policy": "compact"}])
def test_others_are_answered_while_records_are_worked_on(
    connect: Any, make_topic: Any, topic: str, batch: Batch, configs: dict[str, str]
) -> None:
    busy = connect()
    other = connect()

    def is_other_first() -> bool:
        wanted = make_topic(**configs)
        number = busy.send_produce([(wanted, 0, idempotent(at, 50 * MEBIBYTE)) for at in range(3)])
        for _ in range(3):
            assert other.produce(topic, batch(b"x")).error_code == ErrorCode.NONE
        readable, _, _ = select.select([busy.socket], [], [], 0)
        assert [result.base_offset for result in busy.produced(number)] == [0, 1, 2]
        return not readable

    # A busy machine may hold up this process for a whole try. Blocking work fails every try.
    assert any(is_other_first() for _ in range(5)), "the work was over before others were answered"


def test_a_producers_batches_stay_in_order(connect: Any, make_topic: Any) -> None:
    wire = connect()
    topic = make_topic(compression_type="gzip")
    sizes = [3 * MEBIBYTE, 10, 100_000, 10, 10 * MEBIBYTE, 10]
    numbers = [wire.send_produce([(topic, 0, idempotent(at, size))]) for at, size in enumerate(sizes)]
    assert [wire.produced(number)[0].base_offset for number in numbers] == list(range(len(sizes)))
    repeated = wire.produce(topic, idempotent(4, sizes[4]))
    assert (repeated.error_code, repeated.base_offset) == (ErrorCode.NONE, 4)
    stored = wire.fetch_one(topic, 0, partition_max_bytes=50 * MEBIBYTE).records.view
    assert {header.compression for _, header in headers(stored)} == {Compression.GZIP}


def test_records_sent_before_a_disconnect_are_stored(connect: Any, make_topic: Any) -> None:
    """With acks=0 a client may send and leave at once."""
    topic = make_topic(cleanup_policy="compact")
    leaving = connect()
    reader = connect()
    for at, size in enumerate([20 * MEBIBYTE, 10, 100_000, 10]):
        leaving.send_produce([(topic, 0, idempotent(at, size))], acks=0)
    leaving.close()
    for offset in range(4):
        fetched = reader.fetch_one(topic, offset, max_wait_ms=10_000)
        assert fetched.records.size > 0, f"nothing came at {offset}"


def test_the_decompressed_size_of_a_batch_is_bounded(connect: Any, make_topic: Any, batch: Batch) -> None:
    wire = connect()
    topic = make_topic(compression_type="lz4")
    parts = [idempotent(0, 129 * MEBIBYTE), batch(b"small")]
    results = [result.error_code for part in parts for result in [wire.produce(topic, part)]]
    assert results == [ErrorCode.MESSAGE_TOO_LARGE, ErrorCode.NONE]


def test_many_partitions_in_one_request(connect: Any, make_topic: Any, batch: Batch) -> None:
    wire = connect()
    topic = make_topic(partitions=250)
    parts = [(topic, index % 251, batch(b"%d" % index)) for index in range(1000)]
    results = wire.produced(wire.send_produce(parts))
    assert [result.partition for result in results] == [index for _, index, _ in parts]
    wrong = [result.partition for result in results if result.error_code]
    assert set(wrong) == {250}
    assert results[-1].base_offset == 3
