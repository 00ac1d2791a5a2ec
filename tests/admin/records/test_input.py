"""Input files as editors, Windows and spreadsheets save them."""

import json

import msgspec
import pytest

from cli.commands.records.input_records import DraftMaker, InputFormat
from cli.commands.records.input_stream import LineSplitter
from kafkawire.records import DecodedRecord
from kraft.admin.operations.errors import OperationError
from kraft.admin.operations.records.decoding.decoders import DecodedHeader, FoundRecord
from kraft.admin.operations.records.decoding.values import DecodedValue, plain_value, recognised_value
from kraft.admin.operations.records.json_lines import format_line
from kraft.admin.operations.records.producing import RecordDraft


@pytest.mark.parametrize("encoding", ["utf-8", "utf-16-le", "utf-16-be", "utf-32-le", "utf-32-be"])
def test_marks_and_line_ends_do_not_reach_the_records(encoding):
    for text in ("ä\n\n😀", "ä\r\n\r\n😀\r\n\x1a", "ä\r\r😀\r", "ä\n\n\ufeff😀\n"):
        data = f"\ufeff{text}".encode(encoding)
        for size in (1, 3, 100):
            splitter = LineSplitter()
            chunks = [data[at : at + size] for at in range(0, len(data), size)]
            assert [line.decode() for chunk in (*chunks, b"") for line in splitter.feed(chunk)] == [
                "ä",
                "",
                "😀",
            ]


def test_a_line_keeps_its_bytes_is_complete_at_once_and_has_a_limit():
    splitter = LineSplitter(limit=5)
    assert splitter.feed(b"\xe4\n") == [b"\xe4"]
    assert splitter.feed(b" a\rb \n") == [b" a\rb "]
    with pytest.raises(OperationError, match="exceeds 5 B"):
        splitter.feed(b"123456")


@pytest.mark.parametrize(
    ("form", "line", "message"),
    [
        ("auto", b"{", "jq -c"),
        ("auto", b'[{"a":1},{"a":2}]', "a JSON array"),
        ("auto", b"partition,offset,timestamp,key,value,headers", "a CSV export"),
        ("auto", b'{"key":"a","value":"b"}', "--input records"),
        ("auto", "ab".encode("utf-16-le"), "not UTF-8"),
        ("auto", b"\x89PNG", "not UTF-8"),
        ("auto", b"\x03o-1\x12\x03tea", "not UTF-8"),
        ("auto", b"%PDF-1.7", "start of a document"),
        ("auto", b'<?xml version="1.0"?>', "start of a document"),
        ("auto", b'<order id="7">', "start of a document"),
        ("auto", b"```jsonl", "a comment"),
        ("auto", b"// exported today", "a comment"),
        ("auto", b"<binary> 0x00ff", "a placeholder printed by `kraft consume`"),
        ("json", b'{"a":"\xe4"}', "UTF-8"),
        ("records", b'{"value":["\xe4"]}', "UTF-8"),
        ("records", b'{"key":"a"}', "`value` is missing"),
        ("records", b'{"Key":"a","value":1}', "unknown field `Key`"),
        ("records", b'{"value":1,"timestamp":"01/02/2024"}', "is not a time"),
    ],
)
def test_an_unclear_line_is_refused(form, line, message):
    with pytest.raises(OperationError, match=message):
        DraftMaker(InputFormat(form), RecordDraft(None)).of_line(line)


def test_a_record_as_a_person_types_it():
    line = b'{"key": 7, "value": {"a": 1}, "headers": {"h": "x"}, "timestamp": "1970-01-01T00:00:01Z"}'
    draft = DraftMaker(InputFormat.RECORDS, RecordDraft(None)).of_line(line)
    assert draft == RecordDraft(b'{"a": 1}', b"7", (("h", b"x"),), None, 1000)


def exported(data: bytes, decoded: DecodedValue) -> dict:
    """A line with the same key and value, as jq reads it."""
    header = DecodedHeader("h", plain_value(b"\xff"))
    found = FoundRecord("t", 0, 0, 0, decoded, decoded, (header,))
    return json.loads(format_line(found, DecodedRecord(0, 0, data, data, [("h", b"\xff")])))


def imported(line: dict) -> RecordDraft:
    return DraftMaker(InputFormat.AUTO, RecordDraft(None)).of_line(json.dumps(line, sort_keys=True).encode())


INDENTED = '{\n  "n": 1.0, "card": "4111 ä"\n}'.encode()
PACKED = msgspec.msgpack.encode({"card": "4111"})
AVRO = b"\x084111", DecodedValue("avro", '{"n":1.50,"card":"4111"}', 5)


@pytest.mark.parametrize(
    ("data", "decoded"),
    [*((each, recognised_value(each)) for each in (INDENTED, PACKED, b"\0\xff")), AVRO],
    ids=["json", "msgpack", "binary", "avro"],
)
def test_an_edit_of_an_export_is_never_dropped(data, decoded):
    line = exported(data, decoded)
    assert imported(line) == RecordDraft(data, data, (("h", b"\xff"),), 0, 0)
    header = line["headers"][0] | {"value": "00"}
    for edit in ({"value": {"card": "****"}}, {"value": None}, {"key": "a"}, {"headers": [header]}):
        with pytest.raises(OperationError, match="_base64` disagree"):
            imported(line | edit)
    assert imported({name: each for name, each in line.items() if name != "value"}).value == data


@pytest.mark.parametrize(
    ("missing", "stored", "doubt"),
    [
        ("value_checksum", AVRO[0], "goes unnoticed"),
        ("value_base64", b'{"n": 1.5, "card": "4111"}', "was avro"),
    ],
)
def test_a_schemas_value_that_cannot_be_checked_or_encoded_is_a_doubt(missing, stored, doubt):
    line = exported(*AVRO)
    doubts = []
    del line[missing]
    maker = DraftMaker(InputFormat.RECORDS, RecordDraft(None), on_doubt=doubts.append)
    assert maker.of_line(json.dumps(line).encode()).value == stored
    assert [doubt in each for each in doubts] == [True]


KCAT = b'{"topic":"t","partition":1,"offset":7,"tstype":"create","ts":5,"broker":1,%s}'
RPK = b'{"topic":"t",%s,"timestamp":5,"partition":1,"offset":7}'
FULL = RecordDraft(b'{"a":1}', b"k", (("h", b"x"), ("h", None)), 1, 5)


@pytest.mark.parametrize("form", ["auto", "records"])
@pytest.mark.parametrize(
    ("line", "expected"),
    [
        (KCAT % rb'"headers":["h","x","h",null],"key":"k","payload":"{\"a\":1}"', FULL),
        (KCAT % b'"key":"k","payload":null', RecordDraft(None, b"k", (), 1, 5)),
        (RPK % rb'"key":"k","value":"{\"a\":1}","headers":[{"key":"h","value":"x"},{"key":"h"}]', FULL),
        (RPK % b'"value":"v"', RecordDraft(b"v", None, (), 1, 5)),
    ],
    ids=["kcat", "kcat tombstone", "rpk", "rpk without key"],
)
def test_dumps_of_other_tools_are_read_as_records(form, line, expected):
    assert DraftMaker(InputFormat(form), RecordDraft(None)).of_line(line) == expected


@pytest.mark.parametrize("first", [b"Backup of Monday", b'{"exported":"Monday"}'])
def test_a_title_does_not_turn_records_into_values(first):
    maker = DraftMaker(InputFormat.AUTO, RecordDraft(None))
    maker.of_line(first)
    with pytest.raises(OperationError, match="is an exported record"):
        maker.of_line(RPK % b'"value":"v"')


def test_a_separator_does_not_cut_a_json_object():
    assert DraftMaker(InputFormat.AUTO, RecordDraft(None), b":").of_line(b'a:{"b":1}').key == b"a"
    with pytest.raises(OperationError, match="--key-field"):
        DraftMaker(InputFormat.AUTO, RecordDraft(None), b":").of_line(b'{"b":1}')


def with_doubts(line: bytes, form: str = "auto") -> tuple[RecordDraft, str]:
    doubts: list[str] = []
    draft = DraftMaker(InputFormat(form), RecordDraft(None), on_doubt=doubts.append).of_line(line)
    return draft, " ".join(doubts)


@pytest.mark.parametrize(
    "line",
    [
        b'{"partition":0,"offset":3,"value":"b","error":"timeout"}',
        b'{"Partition":0,"Offset":3,"Value":"b"}',
        b'{"partitionID":0,"offset":3,"value":{"payload":"b"}}',
    ],
)
def test_a_value_that_describes_another_record_stays_a_value(line):
    draft, doubt = with_doubts(line)
    assert (draft.value, "stored as a value" in doubt) == (line, True)


def test_null_beside_handwritten_base64_stands_for_the_bytes():
    line = b'{"value":null,"value_base64":"/w==","headers":[{"name":"h","value":null,"value_base64":"/w=="}]}'
    draft, doubt = with_doubts(line, "records")
    assert (draft, "`value` is null" in doubt) == (RecordDraft(b"\xff", None, (("h", b"\xff"),)), True)


LONG = 2**62 + 1


@pytest.mark.parametrize(
    ("data", "decoded"),
    [
        (msgspec.msgpack.encode({"id": LONG}), recognised_value(msgspec.msgpack.encode({"id": LONG}))),
        (b"\x01", DecodedValue("avro", f'{{"id":{LONG}}}', 1)),
    ],
    ids=["msgpack", "avro"],
)
def test_an_integer_that_jq_has_rounded_keeps_its_bytes(data, decoded):
    line = exported(data, decoded)
    assert with_doubts(json.dumps(line).encode())[1] == ""
    draft, doubt = with_doubts(json.dumps(line | {"value": {"id": 4611686018427388000}}).encode())
    assert (draft.value, "last digits" in doubt) == (data, True)
    with pytest.raises(OperationError, match="disagree"):
        imported(line | {"value": {"id": LONG + 10**6}})


def test_bytes_that_rpk_has_replaced_are_named():
    assert "U+FFFD" in with_doubts(RPK % rb'"value":"\ufffd\u0000"')[1]


def test_a_guessed_format_must_fit_each_line():
    guessing = DraftMaker(InputFormat.AUTO, RecordDraft(None))
    for line in (b"<order>7</order>", b"<order>", "\x1b[1mä\t".encode()):
        assert guessing.of_line(line).value == line
    with pytest.raises(OperationError, match="--input whole"):
        guessing.of_line(b"\x18\x02")
    assert DraftMaker(InputFormat.LINES, RecordDraft(None)).of_line(b"\x18\x02").value == b"\x18\x02"
