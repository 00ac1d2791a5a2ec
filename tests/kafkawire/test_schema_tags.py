"""The scan for schema ids sees what a consumer's decoder sees."""

import contextlib

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from kafkawire.batches.reader import parse_records
from kafkawire.batches.schema_tags import MAX_FOUND, WORK_PER_STEP, other_tags, schema_of
from kafkawire.errors import KafkaError
from kafkawire.kernels.tags import MAX_HEADERS
from kafkawire.records import BATCH_OVERHEAD, build_batch, read_header
from logstore.steps import run
from tests.example_counts import scaled

ID = b"\0\0\0\0\7"
GUID = b"\1" + bytes(range(16))
FIELDS = st.none() | st.builds(
    bytes.__add__,
    st.sampled_from([b"", ID, ID[:4], GUID, GUID[:9]]),
    st.sampled_from([b"", b"\7", b"x" * 200, b"y" * 9000]),
)
NAMES = st.sampled_from(["__key_schema_id", "__value_schema_id", "x__value_schema_id", "trace"])
RECORDS = st.lists(
    st.tuples(st.integers(0, 2**40), FIELDS, FIELDS, st.lists(st.tuples(NAMES, FIELDS), max_size=3)),
    min_size=1,
    max_size=6,
)


def scan(records, field="value", known=()):
    section = build_batch(records)[BATCH_OVERHEAD:]
    return other_tags(section, len(records), field, known)


def is_valid(record, field):
    data = getattr(record, field)
    header = dict(record.headers).get(f"__{field}_schema_id")
    return data is None or (data if header is None else header).startswith((ID, GUID))


@settings(max_examples=scaled(300))
@given(RECORDS, st.sampled_from(["key", "value"]), st.none() | st.tuples(st.integers(0), st.integers(0, 255)))
def test_the_scan_agrees_with_the_decoder(records, field, damage):
    batch = build_batch(records)
    section = bytearray(batch[BATCH_OVERHEAD:])
    if damage:
        section[damage[0] % len(section)] = damage[1]
    steps = other_tags(bytes(section), len(records), field, {ID, GUID})
    try:
        decoded = list(parse_records(bytes(section), read_header(batch)))
    except KafkaError:
        with contextlib.suppress(KafkaError):
            run(steps)
    else:
        assert [index for index, _ in run(steps)] == [
            n for n, each in enumerate(decoded) if not is_valid(each, field)
        ]


def test_a_tag_is_an_id_or_a_guid():
    assert [schema_of(each) for each in (ID, GUID, b"", b"hello")] == [
        7,
        "00010203-0405-0607-0809-0a0b0c0d0e0f",
        None,
        None,
    ]


def test_no_record_hides_behind_the_count():
    section = build_batch([(0, None, ID), (0, None, b"plain")])[BATCH_OVERHEAD:]
    with pytest.raises(KafkaError, match="follow the last record"):
        run(other_tags(section, 1, "value", {ID}))


def test_steps_and_findings_have_limits():
    assert len(list(scan([(0, None, ID)] * (9 * WORK_PER_STEP), known={ID}))) == 8
    assert len(run(scan([(0, None, b"x")] * (MAX_FOUND + 1)))) == MAX_FOUND
    headers = [("__value_schema_id", ID)] * (MAX_HEADERS - 1)
    names = map(str, range(3 * WORK_PER_STEP // MAX_HEADERS))
    assert len(list(scan([(0, None, b"", [*headers, (name, None)]) for name in names], known={ID}))) == 2
    assert run(scan([(0, None, ID, headers * 2)], known={ID})) == [(0, b"")]
