"""Message sets of the formats 0 and 1, as brokers serve them from old segments."""

import struct
from zlib import crc32

import pytest
from aiokafka.record.legacy_records import LegacyRecordBatchBuilder

from kafkawire.batches import old_formats
from kafkawire.compression import Compression, compress
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.records import build_batch
from kraft.client.consuming.decoding import decode

CODECS = [Compression.GZIP, Compression.SNAPPY, Compression.LZ4]


def entry(magic: int, offset: int, value: bytes | None, attributes: int = 0, timestamp: int = 5) -> bytes:
    message = bytes([magic, attributes]) + (struct.pack(">q", timestamp) if magic else b"")
    message += struct.pack(">ii", -1, -1 if value is None else len(value)) + (value or b"")
    return struct.pack(">qiI", offset, len(message) + 4, crc32(message)) + message


def read(data: bytes, position: int = 0) -> list[tuple]:
    """The offset, timestamp and value of each record."""
    decoded = decode(memoryview(data), position, None, committed_only=True)
    assert not decoded.records or decoded.next_offset == decoded.records[-1].offset + 1
    return [(each.offset, each.timestamp, each.value) for each in decoded.records]


@pytest.mark.parametrize(("magic", "timestamp"), [(0, -1), (1, 5)])
def test_short_messages_gaps_and_an_incomplete_end(magic: int, timestamp: int) -> None:
    assert read(entry(magic, 0, b"a")) == [(0, timestamp, b"a")]
    data = (
        entry(magic, 3, b"a") + entry(magic, 4, None) + entry(magic, 9, b"") + entry(magic, 10, b"end")[:-1]
    )
    assert read(data, 4) == [(4, timestamp, None), (9, timestamp, b"")]


@pytest.mark.parametrize("magic", [0, 1])
@pytest.mark.parametrize("codec", [Compression.NONE, Compression.GZIP])
def test_the_messages_of_another_client(magic: int, codec: int) -> None:
    builder = LegacyRecordBatchBuilder(magic, int(codec), 10_000)
    for offset in range(3):
        builder.append(offset, 1000 + offset, b"key", b"%d" % offset)
    data = bytearray(builder.build())
    if codec:
        data[:8] = (2).to_bytes(8)  # as the broker does
    records = decode(memoryview(data), 1, None, committed_only=False).records
    assert records == [(n, 1000 + n if magic else -1, b"key", b"%d" % n, []) for n in (1, 2)]


@pytest.mark.parametrize("codec", CODECS)
def test_wrapped_offsets_and_timestamps(codec: Compression) -> None:
    packed = bytearray(compress(codec, entry(0, 100, b"a") + entry(0, 102, b"b")))
    if codec is Compression.LZ4:
        packed[6] = 0x1A  # the wrong header checksum of format 0
    assert read(entry(0, 102, bytes(packed), codec)) == [(100, -1, b"a"), (102, -1, b"b")]
    relative = compress(codec, entry(1, 0, b"a") + entry(1, 2, b"b"))
    assert read(entry(1, 102, relative, codec, 77)) == [(100, 5, b"a"), (102, 5, b"b")]
    assert read(entry(1, 102, relative, codec | 8, 77), 101) == [(102, 77, b"b")]


def test_a_change_of_format_is_left_to_the_next_fetch() -> None:
    new = build_batch([(5, None, b"new")], base_offset=1)
    assert read(entry(1, 0, b"old") + new) == [(0, 5, b"old")]
    assert read(new + entry(1, 2, bytes(100)), 1) == [(1, 5, b"new")]


@pytest.mark.parametrize(
    "bad",
    [
        entry(1, 1, b"a")[:-1] + b"b",
        entry(1, 1, b"no gzip", Compression.GZIP),
        entry(1, 1, compress(Compression.GZIP, b""), Compression.GZIP),
        entry(1, 1, compress(Compression.GZIP, entry(1, 0, b"a")[:-1]), Compression.GZIP),
        struct.pack(">qiIb", 1, -12, 0, 1),
        struct.pack(">qiI", 1, 6, crc32(b"\1\0")) + b"\1\0",
    ],
    ids=["checksum", "codec", "empty", "shortened", "size", "short"],
)
def test_a_corrupt_message_is_raised_after_the_good_messages(bad: bytes) -> None:
    assert read(entry(1, 0, b"good") + bad) == [(0, 5, b"good")]
    with pytest.raises(KafkaError, match="offset 1") as raised:
        read(bad, 1)
    assert raised.value.code is ErrorCode.CORRUPT_MESSAGE


def test_a_conversion_is_limited() -> None:
    packed = compress(Compression.GZIP, entry(1, 0, bytes(old_formats.MAX_CONVERTED)))
    assert len(read(entry(1, 0, packed, Compression.GZIP) + entry(1, 1, packed, Compression.GZIP))) == 1
