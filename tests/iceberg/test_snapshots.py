"""Snapshots, manifests and statistics, as a reader of a table's changes finds them."""

import io
import math

import fastavro
import pyarrow as pa
from hypothesis import given, settings
from hypothesis import strategies as st
from pyiceberg import types
from pyiceberg.conversions import from_bytes

from kraft.iceberg import statistics
from kraft.iceberg.arrow_types import with_id
from kraft.iceberg.data_files import DataFiles
from kraft.iceberg.table import new_table
from tests.example_counts import scaled
from tests.iceberg.test_upkeep import MemoryFiles, Scene

ADDED = 1
DELETED = 2


async def test_the_added_and_deleted_entries_lead_from_each_snapshot_to_the_next():
    scene = Scene(has_upserts=True)
    await scene.commit(*((b"%d" % key, "first") for key in range(10)))
    for pair in ((b"0", None), (b"1", "second"), (b"1", None), (b"2", None)):
        await scene.commit(pair)
    table = scene.writer.table
    live = set()

    def read(path):
        return fastavro.reader(io.BytesIO(scene.files[table.name_in_folder(path)]))

    for snapshot in table.snapshots:
        manifests = [read(manifest["manifest_path"]) for manifest in read(snapshot["manifest-list"])]
        assert {manifest.metadata["schema-id"] for manifest in manifests} == {str(snapshot["schema-id"])}
        paths = [set(), set(), set()]
        for entry in (entry for manifest in manifests for entry in manifest):
            assert (entry["snapshot_id"] == snapshot["snapshot-id"]) == (entry["status"] in (ADDED, DELETED))
            paths[entry["status"]].add(entry["data_file"]["file_path"])
        existing, added, deleted = paths
        assert existing | deleted == live
        live = existing | added
    keys = ("operation", "added-records", "deleted-records")
    assert [tuple(map(snapshot["summary"].get, keys)) for snapshot in table.snapshots] == [
        ("append", "10", None),
        ("delete", None, None),
        ("overwrite", "1", None),
        ("delete", None, "1"),
        ("delete", None, None),
        ("replace", "7", "10"),
    ]
    logged = [table.name_in_folder(entry["metadata-file"]) for entry in table.metadata["metadata-log"]]
    assert [*logged, table.name] == [name for name in scene.files if name.endswith(".json")]


def file_of(schema, rows):
    stored = DataFiles(MemoryFiles(), new_table("folder"))
    stored.store_rows([pa.RecordBatch.from_pylist(rows, schema)], schema)
    return stored.data.popitem()[1]


KINDS = [
    (pa.bool_(), types.BooleanType(), st.booleans()),
    (pa.date32(), types.DateType(), st.integers(-(2**31), 2**31 - 1)),
    (pa.timestamp("us", "UTC"), types.TimestamptzType(), st.integers(-(2**63), 2**63 - 1)),
    (pa.float32(), types.FloatType(), st.floats(width=32)),
    (pa.float64(), types.DoubleType(), st.floats() | st.just(math.nan)),
    (
        pa.string(),
        types.StringType(),
        st.text("\0aé\ud7ff\U0010ffff", min_size=14, max_size=19) | st.just(""),
    ),
    (pa.binary(), types.BinaryType(), st.binary(max_size=19) | st.just(b"\xff" * 17)),
    *(
        (pa.decimal128(digits, 2), types.DecimalType(digits, 2), st.decimals(-999, 999, places=2))
        for digits in (9, 18, 38)
    ),
]


@settings(max_examples=scaled(200))
@given(st.sampled_from(KINDS), st.data())
def test_the_statistics_of_a_nested_field_agree_with_its_values(kind, data):
    arrow_type, iceberg_type, cells = kind
    values = data.draw(st.lists(st.none() | cells, min_size=1, max_size=4))
    pairs = pa.map_(with_id("key", pa.string(), 2, nullable=False), with_id("value", pa.int64(), 3))
    schema = pa.schema([with_id("map", pairs, 1), with_id("a", pa.struct([with_id("b", arrow_type, 5)]), 4)])
    file = file_of(schema, [{"a": None}, *({"a": {"b": value}} for value in values)])
    filled = [value for value in values if value is not None]
    nans = sum(isinstance(value, float) and math.isnan(value) for value in filled)
    assert (file.value_counts, file.null_value_counts) == ({5: len(values) + 1}, {5: values.count(None) + 1})
    assert file.nan_value_counts.get(5, 0) == nans
    assert bool(file.lower_bounds) == bool(filled and not nans)
    for bounds, extreme in ((file.lower_bounds, min), (file.upper_bounds, max)):
        if bounds:
            bound = from_bytes(iceberg_type, bounds[5])
            value = extreme(filled)
            is_long = isinstance(value, str | bytes) and len(value) > statistics.BOUND_LENGTH
            assert bound == (extreme(bound, value) if is_long else value)


def test_only_the_oldest_columns_of_a_wide_table_have_statistics():
    numbers = range(statistics.MAX_COLUMNS + 1, 0, -1)
    file = file_of(pa.schema([with_id(f"c{number}", pa.int64(), number) for number in numbers]), [{}])
    assert file.column_sizes.keys() == set(numbers[1:])
