"""`kraft produce` makes a record of each row of a CSV file, or refuses the file in one line."""

import csv
import io
import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from cli.commands.records.csv_cells import CellSplitter
from cli.commands.records.csv_input import CsvDrafts, CsvOptions
from cli.commands.records.csv_types import ColumnSurvey
from cli.commands.records.input_stream import LineSplitter
from kraft.admin.operations.errors import OperationError
from kraft.admin.operations.records.columns import CellType
from kraft.admin.operations.records.decoding.schemas import local_schema
from kraft.admin.operations.records.producing import RecordDraft
from kraft.admin.operations.records.query import ValueFormat
from tests.admin.records.registry import avro_record
from tests.admin.records.stored import contents, fill
from tests.admin.support import only_kraft

ROWS = [{"id": "007", "note": 'ring "twice",\nthen; wait'}, {"id": "2", "note": ""}, {"id": "3", "note": "ä"}]
PLAIN = 'id,note\n007,"ring ""twice"",\nthen; wait"\n2,\n3,ä\n'


def drafts_of(text: str | bytes, **options) -> list[RecordDraft]:
    data = text.encode() if isinstance(text, str) else text
    drafts = CsvDrafts(CsvOptions(RecordDraft(None), **{"is_guessed": True} | options))
    splitter = LineSplitter(keeps_returns=True)
    chunks = [*(data[at : at + 5] for at in range(0, len(data), 5)), b""]
    found = [drafts.of_line(line) for chunk in chunks for line in splitter.feed(chunk)]
    drafts.finish()
    return [each for each in found if each is not None]


def rows_of(text: str | bytes, **options) -> list[dict]:
    return [json.loads(each.value) for each in drafts_of(text, **options)]


def saved(**dialect) -> str:
    writer = csv.DictWriter(text := io.StringIO(), ["id", "note"], **dialect)
    writer.writeheader()
    writer.writerows(ROWS)
    return text.getvalue()


@pytest.mark.parametrize(
    "text",
    [
        PLAIN,
        PLAIN.rstrip(),
        PLAIN.replace("\n", "\r"),
        f"\n{PLAIN},\n\n\x1a",
        *(saved().encode(encoding) for encoding in ("utf-8", "utf-8-sig", "utf-16")),
        *(saved(delimiter=each) for each in ";\t|"),
        saved(quoting=csv.QUOTE_ALL),
        "sep=:\n" + saved(delimiter=":"),
        saved(lineterminator="$\n").replace("$", ",,"),
        'id, note\n007, "ring ""twice"",\nthen; wait"\n2, \n3, ä\n',
    ],
)
def test_each_way_to_save_a_table_gives_the_same_rows(text):
    assert rows_of(text) == ROWS


@given(st.lists(st.lists(st.text('a",;\n\r \t'), min_size=2, max_size=3), max_size=3))
def test_cells_are_those_that_pythons_module_wrote(rows):
    csv.writer(text := io.StringIO()).writerows(rows)
    splitter = CellSplitter(",")
    found = [splitter.feed(line) for line in text.getvalue().split("\n")[:-1]]
    assert [[cell or "" for cell in row] for row in found if row is not None] == rows


def test_a_row_has_a_limit():
    splitter = CellSplitter(",", limit=8)
    assert splitter.feed('a,"b') is None
    with pytest.raises(OperationError, match="exceeds 8 B"):
        splitter.feed("c,d,e")


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("a,b\n1\n", "has 1 cell, and the header has 2"),
        ("a,b\n1,2,3\n", "cell 3, '3', has no name"),
        ("Orders,\na,b\n", "cell 2, 'b', has no name"),
        ("Orders\na;b\n", "Delete the lines above the header"),
        ("a,a\n1,2\n", "'a' twice"),
        ("a,b\n1,2\na,b\n", "repeats the header"),
        ("tea,1.5\nmilk,2\n", "does not look like a header"),
        ("a,b;c\n", "both commas and semicolons"),
        ('a,b\n1,"open\n2,3\n', "not closed"),
        ('a,b\n1,"5" nail\n', "text follows the closing quote of cell 2"),
        ("a,b\n1,ä\n".encode("cp1252"), "0xe4 is not UTF-8"),
        ("a,b\n".encode("utf-16-le"), "not UTF-8"),
        ('{"a":1,"b":2}\n', "looks like JSON"),
        ("partition,offset,timestamp,key,value,headers\n", "a CSV export"),
    ],
)
def test_an_unclear_file_is_refused(text, message):
    with pytest.raises(OperationError, match=message):
        drafts_of(text)


def test_flags_settle_an_unclear_header():
    assert rows_of("a,b;2025\n1,5;2\n", delimiter=";", is_guessed=False) == [{"a,b": "1,5", "2025": "2"}]


def test_a_key_is_the_text_of_its_column():
    assert [each.key for each in drafts_of("id,n\n007,1\n,2\n", key_column="id")] == [b"007", None]
    with pytest.raises(OperationError, match="would lose the zeros"):
        drafts_of("id,n\n007,1\n", key_column="id", has_integer_keys=True)
    with pytest.raises(OperationError, match="Did you mean 'id'"):
        drafts_of("id,n\n", key_column="ID")


SCHEMAS = {
    "order.avsc": avro_record(
        zip="string",
        count="int",
        price=["null", "double"],
        paid="boolean",
        tags={"type": "array", "items": "int"},
    ),
    "order.json": json.dumps(
        {
            "$defs": {"count": {"type": "integer"}},
            "properties": {
                "zip": {"type": ["string", "integer"]},
                "count": {"$ref": "#/$defs/count"},
                "price": {"anyOf": [{"type": "number"}, {"type": "null"}]},
                "paid": {"type": "boolean"},
                "tags": {"type": "array"},
            },
        }
    ),
    "order.proto": 'syntax = "proto3"; import "google/protobuf/wrappers.proto"; message Order { '
    "string zip = 1; "
    "int32 count = 2; google.protobuf.DoubleValue price = 3; bool paid = 4; repeated int32 tags = 5; }",
}


@pytest.mark.parametrize(
    "file", ["order.avsc", "order.json", pytest.param("order.proto", marks=pytest.mark.cluster)]
)
async def test_only_a_schema_converts_cells_and_never_guesses(tmp_path, file):
    (tmp_path / file).write_text(SCHEMAS[file])
    codec = await local_schema(tmp_path / file, ValueFormat.AUTO, None)

    def stored(row: str) -> dict:
        (draft,) = drafts_of(
            f"key;zip;count;price;paid;tags\nk;{row}\n", types=codec.columns(), key_column="key"
        )
        return json.loads(codec.bare(codec.write(draft.value)))

    assert stored("007;7;1.50;TRUE;[1]") == {
        "zip": "007",
        "count": 7,
        "price": 1.5,
        "paid": True,
        "tags": [1],
    }
    assert stored("7;0;;no;[]").get("price") is None
    assert [stored(f"7;0;1;{cell};[]")["paid"] for cell in "tf"] == [True, False]
    for row, message in {
        "a;007;1;true;[]": "column 'count' has '007', and a number would lose the zeros",
        "a;1.5;1;true;[]": "needs a whole number",
        "a;1;1,5;true;[]": "column 'price' has '1,5', and needs a number",
        "a;1;1;maybe;[]": "needs true or false",
        "a;1;1;true;1,2": "needs a JSON object or array",
    }.items():
        with pytest.raises(OperationError, match=message):
            stored(row)


async def test_avros_logical_types_keep_their_meaning(tmp_path):
    (tmp_path / "a.avsc").write_text(
        avro_record(
            day={"type": "int", "logicalType": "date"},
            at={"type": "long", "logicalType": "timestamp-millis"},
            sum={"type": "bytes", "logicalType": "decimal", "precision": 22, "scale": 2},
            note=["null", "string"],
            count=("int", 5),
        )
    )
    codec = await local_schema(tmp_path / "a.avsc", ValueFormat.AUTO, None)
    text = (
        'day,at,sum,note,count\n2025-01-31,0,12345678901234567890.1,,\n2025-01-31,1970-01-01T00:00Z,1,"",1\n'
    )
    rows = [
        json.loads(codec.bare(codec.write(each.value))) for each in drafts_of(text, types=codec.columns())
    ]
    times = {"day": "2025-01-31", "at": "1970-01-01T00:00:00Z"}
    assert rows == [
        times | {"sum": "12345678901234567890.10", "note": None, "count": 5},
        times | {"sum": "1.00", "note": "", "count": 1},
    ]


def test_a_point_that_may_group_thousands_is_refused():
    typed = {"types": {"a": CellType.NUMBER}}
    for options in (typed, {"survey": ColumnSurvey(), "infers_types": True}):
        with pytest.raises(OperationError, match="may separate thousands"):
            rows_of("a;b\n1.234;\n", **options)
    assert rows_of("a;b\n1.234;\n", delimiter=";", **typed)[0]["a"] == 1.234
    assert rows_of("a;b\n1.234;\n12,5;\n", survey=ColumnSurvey(), infers_types=True)


@pytest.mark.parametrize("place", [0, 250])
@pytest.mark.parametrize(("usual", "other"), [("1.5", "NA"), ("2025-01-31", "soon"), ("yes", "?")])
def test_a_cell_that_keeps_a_column_text_is_named(usual, other, place):
    survey = ColumnSurvey()
    for number in range(300):
        survey.see("mostly", other if number == place else usual)
        survey.see("rarely", usual if number == place else other)
    assert survey.exceptions == {"mostly": other}


@pytest.mark.parametrize(
    ("file", "text"),
    [("a.avsc", "null"), ("a.avsc", avro_record(a=[None, "string"])), ("a.avsc", "{"), ("a.json", "null")],
)
async def test_a_broken_schema_is_explained_without_pythons_words(tmp_path, file, text):
    (tmp_path / file).write_text(text)
    with pytest.raises(OperationError, match=r": The (Avro schema|JSON Schema) is invalid: ") as refusal:
        await local_schema(tmp_path / file, ValueFormat.AUTO, None)
    assert "Error(" not in refusal.value.reason


@only_kraft
async def test_files_and_pipes(cli, target, name, tmp_path):
    await fill(target, name, partitions=1)
    file = tmp_path / "rows.CSV"
    file.write_text(f"{PLAIN}4\n", "utf-8")
    refused = await cli.run(f"produce {name} --file", file, status=2)
    assert "line 6: the row has 1 cell, and the header has 2; 0 records written" in refused.stderr
    piped = await cli.run(f"produce {name} --input csv --key-field id", input=f"{PLAIN}4\n", status=2)
    assert "line 6: the row has 1 cell, and the header has 2; 3 records written" in piped.stderr
    file.write_text("a;b\n1;2\n")
    await cli.run(f"produce {name} --file", file)
    assert not (await cli.run(f"produce {name} --input lines --file", file)).stderr
    assert "Pass --input csv" in (await cli.run(f"produce {name}", input="a;b\n")).stderr
    await cli.run(f"produce {name} --key-separator ';' --file", file)
    await cli.run(f"produce {name} --key-separator ';' 'k;v'")
    records = [(key, value) for _, key, value, _ in (await contents(target, name))[0]]
    assert [(key.decode(), json.loads(value)) for key, value in records[:3]] == [
        (row["id"], row) for row in ROWS
    ]
    assert [value for _, value in records[3:]] == [
        b'{"a":"1","b":"2"}',
        b"a;b",
        b"1;2",
        b"a;b",
        b"b",
        b"2",
        b"v",
    ]
    missing = await cli.run(f"produce {name}x tea", status=1)
    assert f"Did you mean '{name}'? This command does not create topics" in missing.stderr


def test_two_rows_of_a_tsv_without_quoting_are_not_taken_for_one():
    text = 'id\tsize\n1\t"five\n2\t6"\n'
    with pytest.raises(OperationError, match="may be several rows"):
        rows_of(text)
    assert rows_of(text, is_guessed=False) == [{"id": "1", "size": "five\n2\t6"}]


@pytest.mark.parametrize(
    "cells",
    [
        *("95|350||-0", '""|"1"| 2 ', "1|2.5|.5|5.|1E+3", "01067|10115", "00.5|1", "+1|2", "1|NA", "1_000|1"),
        *("True|f|YES|no|", "y|n", "1|true", "|", 'a|""', "2025/01/31|", "2025/13/31|", "1| "),
        *("31.01.2025|01.02.2025", "1/2/2025|1/31/2025|", "1/2/2025|31/1/2025"),
        *("30.02.2025", "31.01.2025 14:30:05", '"12,5"|9', "5%"),
    ],
)
def test_inferred_values_are_those_of_duckdb(cells: str, tmp_path) -> None:
    duckdb = pytest.importorskip("duckdb")
    file = tmp_path / "cells.csv"
    survey = ColumnSurvey()
    file.write_text(text := "k,v\n" + "".join(f"x,{cell}\n" for cell in cells.split("|")))
    _, rows = (rows_of(text, survey=survey, infers_types=True) for _ in range(2))
    expected = duckdb.sql(f"select to_json(v) from read_csv('{file}', header = true, delim = ',')").fetchall()
    assert [row["v"] for row in rows] == [json.loads(each or "null") for (each,) in expected]


async def test_the_default_names_the_flag_that_infers_types(cli, target, name):
    await fill(target, name)
    produce = f"produce {name} --input csv"
    text = "knots,zip,late\n95,10115,1\nNaN,01067,x\n"
    (line,) = (await cli.run(produce, input=text)).stderr.splitlines()
    assert line == "Numbers are stored as text in: knots. --infer-types stores them as numbers."
    for flag in ("--no-infer-types", "--infer-types"):
        assert (await cli.run(f"{produce} {flag}", input=text)).stderr == ""
    assert (await cli.run(f"consume {name} --exit")).stdout.splitlines()[3:] == [
        '{"knots":"NaN","zip":"01067","late":"x"}',
        '{"knots":95,"zip":"10115","late":"1"}',
        '{"knots":null,"zip":"01067","late":"x"}',
    ]
    await cli.run(f"produce {name} --input json --infer-types", input="1", status=2)


async def test_numbers_and_dates_that_stay_text_are_named(cli, target, name):
    await fill(target, name)
    text = (
        "price;total;share;day;at;host;zip\n"
        "12,5;$1,234.50;5%;1/2/2025;1/31/2025 9:05;10.0.0.1;01067\n"
        "9;$9.00;10%;3/4/2025;2/1/2025 2:30 PM;10.0.0.2;10115\n"
    )
    output = await cli.run(f"produce {name} --input csv --infer-types", input=text)
    numbers, dates = output.stderr.splitlines()
    assert "stored as text in: price, total, share. " in numbers
    assert "stored as text in: day. " in dates
    rows = [json.loads(each) for each in (await cli.run(f"consume {name} --exit")).stdout.splitlines()]
    assert [(row["price"], row["day"], row["at"]) for row in rows] == [
        ("12,5", "1/2/2025", "2025-01-31 09:05:00"),
        ("9", "3/4/2025", "2025-02-01 14:30:00"),
    ]


def test_dates_in_both_orders_stay_text() -> None:
    survey = ColumnSurvey()
    _, rows = (rows_of("day\n31/1/2025\n1/31/2025\n", survey=survey, infers_types=True) for _ in range(2))
    assert [row["day"] for row in rows] == ["31/1/2025", "1/31/2025"]


@pytest.mark.parametrize("space", [" ", "\xa0", "\u202f"])
def test_any_space_can_separate_thousands(space: str) -> None:
    survey = ColumnSurvey()
    survey.see("price", f"1{space}234,5")
    assert survey.formatted_columns == ["price"]


def test_an_unnamed_first_column_has_duckdbs_name() -> None:
    assert rows_of('"",item\n0,tea\n,milk\n') == [{"column0": "0", "item": "tea"}, {"item": "milk"}]
