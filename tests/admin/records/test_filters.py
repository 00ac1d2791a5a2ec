"""Filters, and the merge of partitions, without a cluster."""

import json
from decimal import Decimal
from operator import eq, ge, gt, le, lt, ne

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from kafkawire.records import DecodedRecord, build_batch
from kraft.admin.operations.errors import OperationError
from kraft.admin.operations.records.decoding.decoders import RecordDecoder
from kraft.admin.operations.records.query import Decoding, RecordFilter, RecordQuery, ValueFormat
from kraft.admin.operations.records.scanning.fields import FieldCondition, FieldExpression
from kraft.admin.operations.records.scanning.matching import RecordMatcher
from kraft.admin.operations.records.scanning.merge import TimestampMerge
from kraft.admin.operations.target import Target
from kraft.client.consuming.decoding import split_batches
from tests.example_counts import scaled

ORDER = rb"""{"id":4.2e1,"ref":"42","paid":true,"note":null,"a.b":1,"big":12345678901234567890123,
"ci\u0074y":"K\u00f6ln","url":"a\/b","huge":1e999,"items":[{"name":"green tea","price":3},{"price":12}]}"""


async def passes(
    wanted: RecordFilter, value: bytes | None = None, key: bytes | None = None, headers=()
) -> bool:
    decoder = await RecordDecoder.load(Target("never-opened:1"), RecordQuery("t", filter=wanted))
    return bool(await RecordMatcher(decoder).matches([DecodedRecord(0, 0, key, value, list(headers))]))


async def test_conditions_on_fields():
    holding = """id=42 ref=42 ref="42" .id==42 $.id!=1 id>=42 ref>9 paid=true note note=null "a.b"=1 city=Köln
        url=a/b city<L items[].price>10 items[-1].price=12 items[*].name~tea big=12345678901234567890123"""
    failing = """id="42" paid=1 paid>0 missing missing!=1 a.b=1 items[0].price>10 items[5] city>1 id.x city[0]
        big=12345678901234567890124"""
    conditions = holding.split() + failing.split()
    assert [
        each for each in conditions if await passes(RecordFilter(fields=(each,)), ORDER)
    ] == holding.split()


@pytest.mark.parametrize(
    "spelled", ["10", "10.0", "1e1", '"10.00"', '"10"', "10.000000000000000001", '"9.5"']
)
async def test_all_comparisons_with_a_number_have_one_reading(spelled):
    value = f'{{"amount":{spelled}}}'.encode()
    signs = {"=": eq, "!=": ne, "<": lt, "<=": le, ">": gt, ">=": ge}
    for sign, compare in signs.items():
        is_expected = compare(Decimal(spelled.strip('"')), 10)
        assert await passes(RecordFilter(fields=(f"amount{sign}10",)), value) == is_expected
    assert await passes(RecordFilter(fields=('amount="10"',)), value) == (spelled == '"10"')


@pytest.mark.parametrize(
    ("spelled", "order"),
    [
        ("2025-01-31T23:30:00-05:00", 1),
        ("2025-02-01T09:00:00+09:00", -1),
        ("2025-02-01 02:00:00", 1),
        ("2025-02-01T02:30:00.000+0100", 0),
        ("2025-02-01T01:30:00.000000001Z", 1),
        ("2025-02-01", -1),
        ("2025-02-30", 1),
    ],
)
async def test_all_comparisons_with_a_time_have_one_reading(spelled, order):
    value = json.dumps({"at": spelled}).encode()
    for sign, compare in {"=": eq, "!=": ne, "<": lt, "<=": le, ">": gt, ">=": ge}.items():
        assert await passes(RecordFilter(fields=(f"at{sign}2025-02-01T01:30:00Z",)), value) == compare(
            order, 0
        )
    assert not await passes(RecordFilter(fields=('at="2025-02-01T01:30:00Z"',)), value)


@pytest.mark.parametrize("spelled", ["1,200.00", "$900", "900,50 €", "900%"])
async def test_a_formatted_number_is_not_passed_over(spelled):
    value = json.dumps({"amount": spelled}).encode()
    with pytest.raises(OperationError, match="formatted number"):
        await passes(RecordFilter(fields=("amount>500",)), value)
    assert not await passes(RecordFilter(fields=("amount=500",)), value)


async def test_fields_are_found_in_decoded_values_and_never_in_broken_values():
    wanted = RecordFilter(fields=("id=42",))
    assert await passes(wanted, b'{"id":4.2e1}')
    assert await passes(wanted, msgspec.msgpack.encode({"id": 42}))
    for value in (None, b"", b'{"id":42', b"\xffid", b'{"id":' * 100_000):
        assert not await passes(wanted, value)


@pytest.mark.parametrize("text", ["", "=1", "a[", "a[x]=1", "a b", "a" * 10_000 + "!"], ids=len)
def test_a_malformed_condition_is_refused(text):
    with pytest.raises(OperationError, match="is not a condition"):
        FieldCondition(text)


@settings(max_examples=scaled(40))
@given(st.lists(st.tuples(st.sampled_from('a/"\\\nö😀'), st.booleans()), min_size=1))
async def test_no_escape_hides_a_string(characters):
    def spelled(character: str, is_escaped: bool) -> str:
        units = character.encode("utf-16-be").hex(" ", 2).split()
        return (
            "".join(f"\\u{each}" for each in units)
            if is_escaped
            else json.dumps(character, ensure_ascii=False)[1:-1]
        )

    text = "".join(character for character, _ in characters)
    document = f'{{"x":"{"".join(spelled(*each) for each in characters)}"}}'.encode()
    assert await passes(RecordFilter(value=text, fields=(f"x={json.dumps(text)}",)), document)


@pytest.mark.parametrize(
    ("key", "form", "is_skipped"),
    [
        (b"41", "auto", True),
        (None, "auto", True),
        (b"42", "auto", False),
        (msgspec.msgpack.encode({"id": 42}), "auto", False),
        (b"\0\0\0\0\1T", "auto", False),
        (b"B", "hex", False),
    ],
)
async def test_records_are_skipped_only_if_no_decoded_key_can_match(key, form, is_skipped):
    query = RecordQuery("t", filter=RecordFilter("*42*"), key_decoding=Decoding(ValueFormat(form)))
    matcher = RecordMatcher(await RecordDecoder.load(Target("never-opened:1"), query))
    batch = build_batch([(0, each, b"42") for each in (b"a", key, b"z")])
    fetched = split_batches(memoryview(batch), 0, None, committed_only=False, lazy=True)
    assert matcher.lacks_key(fetched.records) == is_skipped


async def test_keys_and_headers_match_as_a_whole():
    keys = [None, b"", b"k1", b"k10", b"k*", b"[k]?\n", b"\0\xff", "größe".encode()]
    expected = {"k1": [2], "k1*": [2, 3], "": [1], r"k\*": [4], "[k]?*": [5], "0x00ff": [6], "*öß*": [7]}
    for pattern, indexes in expected.items():
        assert [n for n, key in enumerate(keys) if await passes(RecordFilter(pattern), key=key)] == indexes
    headers = [("a", b"1"), ("a", b"x=2"), ("b", None)]
    assert await passes(RecordFilter(headers=("a=1", "a=x=*", "b")), headers=headers)
    assert not await passes(RecordFilter(headers=("a=1", "b=")), headers=headers)
    assert not await passes(RecordFilter("*a" * 30 + "b"), key=b"a" * 1000)


@settings(max_examples=scaled(40))
@given(st.lists(st.lists(st.integers(0, 9), max_size=6), max_size=4), st.booleans(), st.randoms())
def test_the_merge_keeps_each_partition_in_order_and_its_rest_in_the_cursor(logs, backward, random):
    merge = TimestampMerge({each: range(len(log)) for each, log in enumerate(logs)}, backward=backward)
    left = {each: list(offsets) for each, offsets in merge.unread.items()}
    while merge.remaining:
        if unread := [each for each, offsets in merge.unread.items() if offsets]:
            each = random.choice(unread)
            offset = merge.unread[each][-backward]
            record = DecodedRecord(offset, logs[each][offset], None, None, [])
            merge.add(each, range(offset, offset + 1), [record], record.timestamp)
        for each, record in merge.release(2):
            assert left[each].pop(-backward) == record.offset
        assert {each: list(merge.remaining.get(each, ())) for each in left} == left


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("status!=paid && total>100", [3]),
        ("status=paid and total>100", [1]),
        ("status=paid&&total>100", [1]),
        ("status = paid AND .total > 100", [1]),
        ("status=new or total>100", [1, 2, 3]),
        ("status=new || coupon", [2, 3, 4]),
        ("status=Tom and Jerry", [4]),
        ('coupon="a && b=1" && total=0', [4]),
    ],
    ids=["ampersands", "and", "no spaces", "capitals", "or", "bars", "one text", "quoted"],
)
async def test_joined_conditions_select_what_they_say(text, expected):
    orders = [{"status": status, "total": total} for status in ("paid", "new") for total in (5, 500)]
    orders.append({"status": "Tom and Jerry", "total": 0, "coupon": "a && b=1"})
    wanted = RecordFilter(fields=(text,))
    assert [n for n, each in enumerate(orders) if await passes(wanted, json.dumps(each).encode())] == expected


@pytest.mark.parametrize(
    "operand", ["x, b>1", "x b=1", "x & b", "x and b", "'x'", "x|y", "x*", "<none>", "=x", "1 &&", "x && y z"]
)
async def test_an_operand_like_syntax_is_a_text_with_a_doubt(operand):
    wanted = RecordFilter(fields=(f"a!={operand}",))
    assert [await passes(wanted, json.dumps({"a": each}).encode()) for each in (operand, "x")] == [
        False,
        True,
    ]
    (condition,) = FieldExpression(f"a!={operand}").conditions
    assert "with the literal text" in condition.doubt


@pytest.mark.parametrize("text", ["a<>x", "a>", "1<a<5"])
def test_an_order_like_syntax_has_a_doubt(text):
    assert "with the literal text" in FieldExpression(text).conditions[0].doubt


@pytest.mark.parametrize("text", ["make && make install", "x||y", "x && y", "id=1 and n>2"])
async def test_a_text_with_a_joiner_is_still_found(text):
    for sign in "=~":
        assert await passes(RecordFilter(fields=(f"(a){sign}{text}",)), json.dumps({"(a)": text}).encode())
        assert await passes(RecordFilter(fields=(f"a{sign}{text}",)), json.dumps({"a": text}).encode())
    assert await passes(RecordFilter(headers=(f"a={text}",)), headers=[("a", text.encode())])


@pytest.mark.parametrize("text", ["a=1 && b=2 || c=3", "(a=1 || b=2)"])
async def test_nested_conditions_are_refused(text):
    with pytest.raises(OperationError, match="own --field"):
        await passes(RecordFilter(fields=(text,)), ORDER)


async def test_headers_are_joined_as_in_the_console():
    assert await passes(RecordFilter(headers=("a=1 && b",)), headers=[("a", b"1"), ("b", None)])


async def test_a_header_matches_by_a_part_of_its_value():
    headers = [("trace", b"at a\nTimeout *[x]\nat b"), ("a~b", b"1"), ("none", None)]
    expected = {"trace~Timeout *[x]": True, "trace~T*t": False, "none~": False, "a~b": True, "a~b=1": True}
    assert {
        each: await passes(RecordFilter(headers=(each,)), headers=headers) for each in expected
    } == expected


@pytest.mark.parametrize(
    ("wanted", "name"),
    [
        (RecordFilter(fields=("http.status=200",)), '"http.status"'),
        (RecordFilter(fields=(".Total>1",)), "total"),
        (RecordFilter(fields=("items.price>1",)), "items[].price"),
        (RecordFilter(fields=("city=Köln",)), "customer.address.city"),
        (RecordFilter(headers=("trace_id~1",)), "trace-id"),
    ],
)
async def test_a_name_that_no_record_has_gets_the_nearest_name(wanted, name):
    order = {
        "http.status": 200,
        "total": 5,
        "items": [{"price": 3}],
        "customer": {"address": {"city": "Köln"}},
    }
    matcher = RecordMatcher(
        await RecordDecoder.load(Target("never-opened:1"), RecordQuery("t", filter=wanted))
    )
    assert not await matcher.matches(
        [DecodedRecord(0, 0, None, json.dumps(order).encode(), [("trace-id", b"1")])]
    )
    (note,) = matcher.unmet(0)
    assert note.startswith("no searched record has")
    assert note.endswith(f"Did you mean {name!r}?")
