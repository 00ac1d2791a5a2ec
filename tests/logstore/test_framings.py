"""A log accepts only the framings that both Java and librdkafka read.

The verdicts are those of kafka-clients 4.4.0 and of confluent-kafka, on these very framings.
"""

import gzip
from collections.abc import Callable
from struct import pack

import cramjam
import pytest
from crc32c import crc32c

from kafkawire.batches.unpacking import unpack
from kafkawire.compression import Compression, compress
from kafkawire.errors import KafkaError
from kafkawire.records import BATCH_OVERHEAD, build_batch
from logstore.log import Log, Origin
from logstore.preparation import LongPreparation
from logstore.steps import run

Framing = Callable[[bytes], bytes]
GZIP, SNAPPY, LZ4, ZSTD = list(Compression)[1:]
SKIPPED = pack("<II", 0x184D2A50, 3) + b"abc"
LZ4_HEADER = compress(LZ4, b"")[:7]
LZ4_END = bytes(4)
XERIAL_HEADER = compress(SNAPPY, b"")


def in_halves(frame: Framing) -> Framing:
    return lambda data: frame(data[: len(data) // 2]) + frame(data[len(data) // 2 :])


def stored_block(data: bytes) -> bytes:
    return pack("<I", len(data) | 1 << 31) + data


def lz4_with_checksums(data: bytes) -> bytes:
    compressor = cramjam.lz4.Compressor(content_checksum=True, block_linked=False)
    compressor.compress(data)
    return bytes(compressor.finish())


def many_blocks(data: bytes) -> bytes:
    return b"".join(stored_block(data[start : start + 100]) for start in range(0, len(data), 100))


READABLE: dict[str, tuple[Compression, Framing]] = {
    "gzip": (GZIP, gzip.compress),
    "bare snappy": (SNAPPY, lambda data: bytes(cramjam.snappy.compress_raw(data))),
    "empty snappy block": (SNAPPY, lambda data: compress(SNAPPY, data) + b"\0\0\0\1\0"),
    "lz4 with checksums": (LZ4, lz4_with_checksums),
    "stored lz4 blocks": (LZ4, lambda data: LZ4_HEADER + many_blocks(data) + LZ4_END),
    "two zstd frames": (ZSTD, in_halves(lambda data: compress(ZSTD, data))),
    "skipped zstd frame": (ZSTD, lambda data: SKIPPED + compress(ZSTD, data)),
}
UNREADABLE: dict[str, tuple[Compression, Framing]] = {
    "two gzip members": (GZIP, in_halves(gzip.compress)),
    "empty gzip member": (GZIP, lambda data: gzip.compress(b"") + gzip.compress(data)),
    "junk in snappy": (SNAPPY, lambda data: XERIAL_HEADER + b"\0\0\0\3\0ab" + compress(SNAPPY, data)[16:]),
    "two lz4 frames": (LZ4, in_halves(lambda data: compress(LZ4, data))),
    "empty lz4 frame": (LZ4, lambda data: compress(LZ4, data) + compress(LZ4, b"")),
    "skipped lz4 frame": (LZ4, lambda data: compress(LZ4, data) + SKIPPED),
    "empty stored block": (LZ4, lambda data: LZ4_HEADER + stored_block(b"") + compress(LZ4, data)[7:]),
    "empty lz4 block": (LZ4, lambda data: LZ4_HEADER + b"\1\0\0\0\0" + compress(LZ4, data)[7:]),
    "lz4 dictionary": (LZ4, lambda data: b"\x04\x22\x4d\x18\x61\x40\1\0\0\0\xd0" + compress(LZ4, data)[7:]),
    "dependent blocks": (LZ4, lambda data: b"\x04\x22\x4d\x18\x40\x40\xc0" + compress(LZ4, data)[7:]),
}
both_sizes = pytest.mark.parametrize("records", [10, 5000])


def framed(codec: Compression, framing: Framing, records: int) -> bytearray:
    plain = build_batch([(1, None, b"value %d" % number) for number in range(records)])
    batch = bytearray(plain[:BATCH_OVERHEAD] + framing(bytes(plain[BATCH_OVERHEAD:])))
    batch[22] |= codec
    batch[8:12] = pack(">i", len(batch) - 12)
    batch[17:21] = pack(">I", crc32c(batch[21:]))
    return batch


def append(log: Log, batch: bytearray, origin: Origin = Origin.SAMPLED) -> None:
    answer = log.append_as_leader(batch, 0, 1, origin=origin)
    if isinstance(answer, LongPreparation):
        log.append_as_leader(run(answer.steps()), 0, 1, origin=Origin.PREPARED)


@both_sizes
@pytest.mark.parametrize("name", READABLE)
def test_a_framing_that_both_clients_read_is_accepted(open_log, name: str, records: int) -> None:
    log = open_log()
    append(log, framed(*READABLE[name], records))
    assert log.end_offset == records


@both_sizes
@pytest.mark.parametrize("name", UNREADABLE)
def test_a_framing_that_stops_a_client_is_refused(open_log, name: str, records: int) -> None:
    log = open_log()
    (codec, framing) = UNREADABLE[name]
    with pytest.raises(KafkaError, match=r"(?i)gzip data|snappy block|lz4"):
        # The framing of lz4 is checked in each batch, and not only in a sample.
        append(log, framed(codec, framing, records), Origin.CLIENT if codec is LZ4 else Origin.SAMPLED)
    assert log.end_offset == 0


@pytest.mark.parametrize("name", ["two gzip members", "two lz4 frames", "lz4 dictionary"])
def test_the_broker_still_reads_what_an_earlier_release_has_stored(name: str) -> None:
    codec, framing = UNREADABLE[name]
    assert unpack(codec, framing(b"records")) == b"records"
