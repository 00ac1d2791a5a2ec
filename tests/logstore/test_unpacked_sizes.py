"""A batch is refused when it is produced, or does not block searches and compaction when it is stored."""

import random
import struct
from collections.abc import Callable
from functools import cache

import pytest
from crc32c import crc32c

from kafkawire.compression import DEFAULT_LIMIT, Compression
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.records import BATCH_OVERHEAD, build_batch, headers, records
from logstore.config import LogConfig
from logstore.log import Log, Origin
from logstore.steps import run
from tests.long_appends import append_prepared

OpenLog = Callable[..., Log]
NOW_MS = 1_700_000_000_000
CODECS = [kind for kind in Compression if kind is not Compression.NONE]
COMPACTED = LogConfig(cleanup_policy="compact", delete_retention_ms=0, segment_ms=1)


@cache
def oversized(kind: Compression = Compression.ZSTD) -> bytes:
    value = bytes(DEFAULT_LIMIT // 8)
    return bytes(build_batch([(NOW_MS + 10, b"hidden", value)] * 8, compression=kind))


def malformed() -> bytes:
    """A valid record of the key `kept`, an incomplete record, and a right checksum."""
    batch = bytearray(build_batch([(NOW_MS + 10, b"kept", b"new"), (NOW_MS + 10, b"hidden", b"v")]))[:-2]
    struct.pack_into(">i", batch, 8, len(batch) - 12)
    struct.pack_into(">I", batch, 17, crc32c(batch[21:]))
    return bytes(batch)


@pytest.mark.parametrize("kind", CODECS)
def test_a_batch_that_unpacks_to_too_much_is_refused_without_being_a_sample(
    open_log: OpenLog, kind: Compression
) -> None:
    log = open_log(max_message_bytes=10_000_000)
    with pytest.raises(KafkaError) as refusal:
        append_prepared(log, oversized(kind), 0, NOW_MS)
    assert (refusal.value.code, log.end_offset) == (ErrorCode.MESSAGE_TOO_LARGE, 0)


@pytest.mark.parametrize("kind", CODECS)
def test_an_ordinary_large_batch_is_appended_without_being_decoded(
    open_log: OpenLog, kind: Compression
) -> None:
    value = random.Random(1).randbytes(700_000) + bytes(2_000_000)
    batch = build_batch([(NOW_MS, None, value)], compression=kind)
    assert open_log().append_as_leader(batch, 0, NOW_MS).first_offset == 0


@pytest.mark.parametrize("kind", CODECS)
def test_the_topic_limits_the_size_of_a_compressed_record(open_log: OpenLog, kind: Compression) -> None:
    def batch(size: int, kind: Compression) -> bytes:
        return bytes(build_batch([(NOW_MS, None, bytes(size))] * 3, compression=kind))

    # Around the value: attributes, two deltas, the key's length, the value's length of two bytes, headers.
    log = open_log(max_decompressed_message_bytes=1007)
    append_prepared(log, batch(1000, kind), 0, NOW_MS)
    append_prepared(log, batch(1001, Compression.NONE), 0, NOW_MS)
    with pytest.raises(KafkaError, match=r"max\.decompressed\.message\.bytes") as refusal:
        append_prepared(log, batch(1001, kind), 0, NOW_MS)
    assert (refusal.value.code, log.end_offset) == (ErrorCode.INVALID_RECORD, 6)


def put(log: Log, later_ms: int, key: bytes, value: bytes | None) -> None:
    log.append_as_leader(build_batch([(NOW_MS + later_ms, key, value)]), 0, NOW_MS)


def clean(log: Log) -> None:
    for file in log.files_to_sync():
        file.sync()
    log.synced_to(log.end_offset)
    run(log.compaction.clean(log.end_offset, NOW_MS, memory=1_000_000))


@pytest.mark.parametrize("undecodable", [oversized, malformed])
def test_a_search_ends_at_a_stored_batch_that_cannot_be_decoded(
    open_log: OpenLog, undecodable: Callable[[], bytes]
) -> None:
    log = open_log()
    put(log, 0, b"k", b"v")
    log.append_as_leader(undecodable(), 0, NOW_MS, origin=Origin.PREPARED)
    assert run(log.offset_for_time(NOW_MS + 5, up_to=log.end_offset)) == (NOW_MS + 10, 1, 0)
    log.request_start(2)
    assert run(log.max_timestamp(log.end_offset)) == (NOW_MS + 10, 2, 0)


@pytest.mark.parametrize("undecodable", [oversized, malformed])
def test_a_log_is_compacted_around_a_stored_batch_that_cannot_be_decoded(
    open_log: OpenLog, undecodable: Callable[[], bytes]
) -> None:
    log = open_log(config=COMPACTED)
    put(log, 0, b"kept", b"old")
    put(log, 0, b"replaced", b"1")
    log.append_as_leader(undecodable(), 0, NOW_MS, origin=Origin.PREPARED)
    put(log, 20, b"hidden", None)
    put(log, 30, b"replaced", b"2")
    for later_ms in (40, 50, 60):
        put(log, later_ms, b"last", b"v")
        clean(log)
    found: list[object] = []
    offset = 0
    while offset < log.end_offset:
        part = log.read(offset, 1, up_to=log.end_offset)
        data = part.bytes()
        offset = part.next_offset
        if data[BATCH_OVERHEAD:] == undecodable()[BATCH_OVERHEAD:]:
            found.append("whole")
        else:
            found += [(record.key, record.value) for at, _ in headers(data) for record in records(data, at)]
    # The tombstone outlives its retention, since the batch before it still has the key.
    assert found[:4] == [(b"kept", b"old"), "whole", (b"hidden", None), (b"replaced", b"2")]
