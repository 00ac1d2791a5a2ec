"""A cell of CSV is no formula, and either means what its text meant, or is reported."""

import csv
import json
import re

from hypothesis import example, given
from hypothesis import strategies as st

from kraft.admin.operations.records.csv_rows import csv_line, download_header, download_row
from kraft.admin.operations.records.decoding.decoders import FoundRecord
from kraft.admin.operations.records.decoding.values import DecodedValue, plain_value

TEXTS = st.text(';"=+-@5 \\\n\t\u2028\uff1da', max_size=8)
FORMULA = re.compile(r'(^|;)"*\s*[=+@\uff1d]')


def cell_of(text):
    line = csv_line(["value"], [text])
    ((cell,),) = csv.reader([line.text])
    assert cell.isprintable()
    return cell, line.changed


@given(st.lists(TEXTS) | st.dictionaries(TEXTS, TEXTS), st.sampled_from([None, 2, "\t"]))
@example({"note": "call; +49 151"}, 2)
@example([";-5;=a"], None)
def test_json_keeps_its_value(document, indent):
    cell, changed = cell_of(json.dumps(document, indent=indent, ensure_ascii=False))
    assert (json.loads(cell), changed) == (document, [])
    assert not FORMULA.search(cell)


@given(TEXTS)
def test_any_other_change_is_reported(text):
    cell, changed = cell_of(text)
    assert changed == ([] if cell == text else ["value"])


def test_a_download_names_the_changed_cells_of_each_row():
    value = DecodedValue("avro", '"call; +49"', 10)
    record = FoundRecord("t", 0, 0, 0, plain_value(b"+49"), value, ())
    (row,) = csv.DictReader([download_header(), download_row(record)])
    assert (row["key"], json.loads(row["value"]), row["changed"]) == ("'+49", "call; +49", "key")
