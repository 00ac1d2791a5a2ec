"""Extents, the tree of spans, and the agreement of epochs, against plain lists."""

from itertools import count, takewhile

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from kafkawire.records import build_batch
from logstore.epochs import EpochCache, EpochStart
from logstore.remote.extents import DamagedObjectError, read_with
from logstore.remote.remote_log import RemoteLog
from logstore.remote.spans import Span, find_segments, folded, without_head, without_tail
from logstore.remote.upload.packing import NewObject
from tests.bucket.upload.leaders import SlowStore, offsets
from tests.example_counts import scaled


@settings(max_examples=scaled(50))
@given(st.binary(min_size=1), st.integers(0))
def test_an_extent_refuses_truncated_and_changed_bytes(data, bit):
    extent = NewObject("data/1").add(data)
    changed = bytearray(data)
    extent.verify(data)
    changed[bit // 8 % len(data)] ^= 1 << bit % 8
    for wrong in (changed, data[:-1]):
        with pytest.raises(DamagedObjectError, match="data/1"):
            extent.verify(wrong)


@pytest.mark.usefixtures("small_limits")
@settings(max_examples=scaled(60), suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(st.lists(st.tuples(st.sampled_from(["add", "add", "head", "tail"]), st.integers(1, 30)), max_size=15))
def test_the_tree_has_the_segments_of_a_list(changes):
    store = SlowStore()
    names = count()
    spans = ()
    start = 0
    end = 0

    def add(data):
        store.objects[name := str(next(names))] = data
        return NewObject(name).add(data)

    for change, amount in changes:
        if change == "head":
            spans = read_with(store.read, without_head(spans, start := min(end, start + amount)))
        elif change == "tail":
            spans = read_with(store.read, without_tail(spans, end := max(start, end - amount)))
        for _ in range(amount if change == "add" else 0):
            data = b"".join(build_batch([(at % 17, None, b"")], base_offset=at) for at in (end, end + 1))
            spans += (Span(end, end + 2, len(data), max(end % 17, (end + 1) % 17), 0, add(data)),)
            end += 2
        remote = RemoteLog(start, end, spans := folded(spans, add))
        assert offsets(store.batches(remote)) in (list(range(start, end)), list(range(start - 1, end)))
        assert remote.size == len(store.batches(remote))
        late = [
            span
            for span in store.segments(remote)
            if 16 in (span.base_offset % 17, (span.next_offset - 1) % 17)
        ]
        assert (
            read_with(store.read, find_segments(spans, lambda span: span.max_timestamp == 16, 3)) == late[:3]
        )


def epochs_of(records, start):
    cache = EpochCache(EpochStart(epoch, offset) for offset, epoch in enumerate(records))
    cache.truncate_start(start)
    return tuple(cache.entries)


def epochs(*choices):
    return st.lists(st.sampled_from(choices), max_size=6).map(sorted)


@settings(max_examples=scaled(300))
@given(epochs(0, 1, 2), epochs(2, 3, 5), epochs(2, 4, 6), st.integers(0, 6), st.integers(0, 6))
def test_logs_agree_up_to_their_last_common_record(common, own, other, own_start, other_start):
    own = common + own
    other = common + other
    own_start = min(own_start, len(own))
    other_start = min(other_start, len(other))
    equal = len(list(takewhile(lambda pair: pair[0] == pair[1], zip(own, other, strict=False))))
    remote = RemoteLog(own_start, len(own), epochs=epochs_of(own, own_start))
    agreed = remote.agreed_end(epochs_of(other, other_start), len(other))
    assert agreed == equal or (agreed == 0 and equal <= max(own_start, other_start))


def test_an_epoch_that_was_used_again_at_another_offset_does_not_count():
    remote = RemoteLog(0, 6, epochs=epochs_of([0, 0, 0, 1, 1, 1], 0))
    assert remote.agreed_end(epochs_of([0, 0, 1, 1, 1, 1], 0), 6) == 2
    assert remote.agreed_end(epochs_of([0, 0, 0, 0, 1, 1], 0), 6) == 3
