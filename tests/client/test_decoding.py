"""Fetch decoding returns no control records, aborted records or corrupt records."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kafkawire.compression import Compression
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.records import ControlType, build_batch, build_control_batch
from kraft.client.consuming.decoding import MAX_DECOMPRESSED, Packed, decode, split_batches, unpack
from kraft.client.consuming.offset_lookup import Found


def batch(offset: int, *values: bytes, producer: int = -1, epoch: int = 0, **options: object) -> bytes:
    return build_batch(
        [(0, None, value) for value in values],
        base_offset=offset,
        producer_id=producer,
        producer_epoch=0,
        base_sequence=0,
        leader_epoch=epoch,
        **options,
    )


def marker(offset: int, producer: int, kind: ControlType) -> bytes:
    return build_control_batch(
        kind, timestamp=0, producer_id=producer, producer_epoch=0, coordinator_epoch=0, base_offset=offset
    )


@given(
    steps=st.lists(
        st.tuples(st.sampled_from([1, 2, 3]), st.sampled_from(["write", "write", "commit", "abort"])),
        max_size=25,
    ),
    position=st.integers(0, 10),
)
def test_only_what_was_committed_is_left(steps: list[tuple[int, str]], position: int) -> None:
    data = b""
    offset = 0
    opened: dict[int, list[int]] = {}
    committed: list[int] = []
    aborted: list[tuple[int, int]] = []
    # End all transactions, as is the case below the last stable offset.
    for producer, step in [*steps, *((producer, "commit") for producer in (1, 2, 3))]:
        if step == "write":
            codec = Compression.LZ4 if producer > 1 else Compression.NONE
            data += batch(offset, b"", b"", producer=producer, transactional=True, compression=codec)
            opened.setdefault(producer, []).extend([offset, offset + 1])
            offset += 2
        elif producer in opened:
            written = opened.pop(producer)
            if step == "commit":
                committed += written
            else:
                aborted.append((producer, written[0]))
            data += marker(offset, producer, ControlType[step.upper()])
            offset += 1
    decoded = decode(memoryview(data), position, aborted, committed_only=True)
    assert [record.offset for record in decoded.records] == sorted(o for o in committed if o >= position)
    assert decoded.next_offset == max(position, offset)
    in_steps = []
    rest = Packed(memoryview(data), aborted)
    while rest is not None:
        part, _, rest = unpack(rest, position, 1, committed_only=True, lazy=True)
        in_steps = [*in_steps, *part.records]
        position = part.next_offset
    assert (in_steps, position) == (decoded.records, decoded.next_offset)
    everything = decode(memoryview(data), 0, aborted, committed_only=False)
    assert len(everything.records) == sum(step == "write" for _, step in steps) * 2


def test_places_know_the_epoch_before_them() -> None:
    data = batch(0, b"a", b"b", epoch=3) + batch(2, b"c", epoch=3) + batch(3, b"d", b"e", epoch=5)
    decoded = decode(memoryview(data), 1, None, committed_only=False)
    assert [record.value for record in decoded.records] == [b"b", b"c", b"d", b"e"]
    assert [decoded.after(offset) for offset in (1, 2, 3)] == [Found(2, 3), Found(3, 3), Found(4, 5)]
    assert decoded.end == Found(5, 5)
    assert decode(memoryview(b""), 7, None, committed_only=False).end == Found(7, -1)


def test_a_flipped_bit_is_noticed() -> None:
    data = bytearray(batch(0, b"value"))
    data[-3] ^= 1
    with pytest.raises(KafkaError) as refused:
        decode(memoryview(data), 0, None, committed_only=False)
    assert refused.value.code is ErrorCode.CORRUPT_MESSAGE


def test_records_before_a_corrupt_batch_come_first() -> None:
    data = memoryview(batch(0, b"good") + batch(1, b"bad")[:-1] + b"x")
    assert [each.value for each in decode(data, 0, None, committed_only=False).records] == [b"good"]
    with pytest.raises(KafkaError, match="offset 1"):
        decode(data, 1, None, committed_only=False)


@given(position=st.integers(0, 6), wanted=st.slices(6))
def test_lazy_records_are_a_sequence(position: int, wanted: slice) -> None:
    data = memoryview(batch(0, b"a", b"b", b"c") + batch(3, b"d") + batch(4, b"e", b"f"))
    lazy = split_batches(data, position, None, committed_only=False, lazy=True).records[wanted]
    assert [each.offset for each in lazy] == list(range(position, 6))[wanted]
    assert [lazy[index] for index in range(len(lazy))] == list(lazy)


def test_decompression_stops_at_its_limit() -> None:
    huge = build_batch([(0, None, bytes(MAX_DECOMPRESSED))], compression=Compression.LZ4)
    assert decode(memoryview(huge + batch(1, b"later")), 0, None, committed_only=False).next_offset == 1


def test_only_a_batch_that_is_read_in_parts_keeps_its_columns() -> None:
    data = memoryview(b"".join(batch(offset, b"first", b"second") for offset in (0, 2, 4)))
    records = split_batches(data, 0, None, committed_only=False, lazy=True).records
    (whole, _), (cut, _), _ = records.spans()
    assert [each.offset for each in records.part(0, 3)] == [0, 1, 2]
    assert whole.columns(keep=False) is not whole.columns(keep=False)
    assert cut.columns(keep=False) is cut.columns(keep=False)
