"""Redpanda's compaction clears the transactional flag of a batch, which changes no record."""

import pytest

from kafkawire.compression import Compression
from kafkawire.records import build_batch, headers
from replication.mirrors.comparison import are_equal


def header_of(value, **options):
    batch = build_batch([(1, b"key", value)], producer_id=7, producer_epoch=0, base_sequence=0, **options)
    return next(iter(headers(batch)))[1]


@pytest.mark.parametrize("size", [0, 1, 100_000])
def test_only_the_records_decide(size):
    ours = header_of(bytes(size) + b"a", transactional=True)
    assert are_equal(ours, header_of(bytes(size) + b"a")) is True
    assert are_equal(ours, header_of(bytes(size) + b"b")) is False


def test_a_batch_that_was_compressed_anew_is_no_evidence():
    ours = header_of(bytes(999), transactional=True, compression=Compression.GZIP)
    assert are_equal(ours, header_of(bytes(999), compression=Compression.GZIP)) is True
    assert are_equal(ours, header_of(bytes(999), compression=Compression.ZSTD)) is None
