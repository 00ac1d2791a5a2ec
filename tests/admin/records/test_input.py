"""Input files as editors, Windows and spreadsheets save them."""

from __future__ import annotations

import pytest

from cli.commands.records.input_records import DraftMaker, InputFormat
from cli.commands.records.input_stream import LineSplitter
from kraft.operations.errors import OperationError
from kraft.operations.records.producing import RecordDraft


@pytest.mark.parametrize("encoding", ["utf-8", "utf-16-le", "utf-16-be", "utf-32-le", "utf-32-be"])
def test_marks_and_line_ends_do_not_reach_the_records(encoding):
    for text in ("ä\n\n😀", "ä\r\n\r\n😀\r\n\x1a", "ä\r\r😀\r", "ä\n\n\ufeff😀\n"):
        data = f"\ufeff{text}".encode(encoding)
        for size in (1, 3, 100):
            splitter, chunks = LineSplitter(), [data[at : at + size] for at in range(0, len(data), size)]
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
        ("auto", b'{"key":"a","value":"b"}', "--input records"),
        ("auto", "ab".encode("utf-16-le"), "not UTF-8"),
        ("auto", b"```jsonl", "a comment"),
        ("auto", b"// exported today", "a comment"),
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
