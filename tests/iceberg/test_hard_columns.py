"""Records and logs that could give a table wrong rows, or stop it. All run in memory."""

import json
import random

import pyarrow as pa
import pytest
from pyiceberg.schema import Schema, index_name_by_id

from kafkawire.batches.builder import build_batch
from kafkawire.batches.header import BATCH_OVERHEAD, read_header
from kafkawire.private.iceberg import TableGap, TableSettings
from kraft.client.consuming.lazy_records import FetchedBatch, LazyRecords
from kraft.client.consuming.offset_lookup import Found
from kraft.iceberg import upkeep
from kraft.iceberg.columns import OWN_COLUMNS
from kraft.iceberg.draft import Draft
from kraft.iceberg.reading import TableError, TopicReader
from kraft.iceberg.rows import RowDecoder
from kraft.iceberg.table import Position
from kraft.sdk.arrow.decoders import json_values
from kraft.sdk.schemas.api import RegistryApi
from tests.iceberg.test_upkeep import Scene

FRAME = b"\0\0\0\0\1"


class Topic(Scene):
    """One partition, whose registry has `schema` under the id 1. Also answers the reader's lookups."""

    def __init__(self, schema=None, **settings):
        super().__init__(**settings)
        self.schema = schema
        self.start = 0
        self.epoch_end = None
        self.reader = TopicReader(None, "topic", b"", RowDecoder("topic", RegistryApi(self)))
        self.reader._lookup = self
        self.reader.purges = self.purges

    async def exchange(self, method, path, body):
        if self.schema and path.partition("?")[0].endswith(("/ids/1", "/latest")):
            return 200, json.dumps({"schema": json.dumps(self.schema), "id": 1}).encode()
        return 404, b'{"error_code": 40403, "message": "Schema not found"}'

    async def epoch_ends(self, epochs):
        return dict.fromkeys(epochs, self.epoch_end)

    async def by_time(self, partitions, time):
        return dict.fromkeys(partitions, Found(self.start))

    async def purges(self, partitions):
        return dict.fromkeys(partitions, 0)

    async def write(self, *values, epoch=0, time=0, **options):
        """Commit one batch. A value is bytes, or a document for JSON."""
        records = [(time, None, it if isinstance(it, bytes) else json.dumps(it).encode()) for it in values]
        await self.write_batch(build_batch(records, base_offset=self.offset, **options), epoch)

    async def write_batch(self, data, epoch=0):
        draft = self.draft()
        header = read_header(data)
        records = LazyRecords.from_offset([FetchedBatch(header, data[BATCH_OVERHEAD:], 0)], 0)
        self.reader.decoder.begin_round()
        await self.reader.add(draft, self.settings, 0, records)
        self.offset = header.next_offset
        draft.progress = draft.progress.at(0, Position(self.offset, epoch))
        await self.writer.commit(draft.finish())

    def draft(self):
        return Draft(self.files, self.writer.table)

    async def aligned(self, *partitions):
        await self.reader.align(draft := self.draft(), self.settings, partitions)
        return draft.progress

    def column(self, name):
        return [row[name] for row in self.rows()]

    def rows(self):
        """The rows after a merge of all files."""
        draft = self.draft()
        draft.stored.rewrite(list(draft.data), draft.columns)
        (path,) = draft.data
        return sorted(self.read(draft.base.name_in_folder(path)), key=lambda row: row["_offset"])


def record(name="Row", **fields):
    return {"type": "record", "name": name, "fields": [{"name": k, "type": v} for k, v in fields.items()]}


@pytest.mark.parametrize(
    ("first", "empty", "expected"),
    [
        (["a"], [], []),
        (["a"], [None], [None]),
        ({"x": 1}, {}, {"x": None}),
        ({"x": [1]}, {"x": []}, {"x": []}),
        ([{"x": 1}], [{"x": None}], [{"x": None}]),
    ],
)
async def test_an_empty_value_stays_empty_in_its_existing_column(first, empty, expected):
    topic = Topic()
    await topic.write({"v": first})
    await topic.write({"v": empty})
    assert topic.column("v") == [first, expected]


@pytest.mark.parametrize(
    "values",
    [[{"a.b": 1}, {"a": {"b": 2}}], [{"a": {"b": 2}}, {"a.b": 1}], [{"_headers.element": 1}]],
)
async def test_no_two_fields_have_the_same_full_name(values):
    """Iceberg's Java library refuses such a schema."""
    topic = Topic()
    for value in values:
        await topic.write(value)
    names = list(index_name_by_id(Schema.model_validate(topic.writer.table.metadata["schemas"][-1])).values())
    assert len(set(names)) == len(names) == topic.writer.table.metadata["last-column-id"]
    assert not any(topic.column("_error"))


@pytest.mark.parametrize("name", ["x" * 100_000, "a\0b"], ids=["long", "zero"])
async def test_a_name_that_no_column_can_have_is_an_error(name):
    topic = Topic()
    await topic.write({"a": 1}, {"a": 2, name: 3})
    assert (topic.column("a"), list(map(bool, topic.column("_value")))) == ([1, 2], [False, True])
    assert len(topic.files[topic.pointer]) < 10_000


async def test_a_merge_of_narrow_rows_into_a_wide_schema_takes_little_memory(monkeypatch):
    topic = Topic()
    peak = [0]
    await topic.write(*[{"n": 1}] * 27_000)
    await topic.write({f"key{number}": 1 for number in range(480)})
    nulls = pa.nulls
    before = pa.total_allocated_bytes()
    monkeypatch.setattr(
        pa, "nulls", lambda *given: (peak.append(pa.total_allocated_bytes() - before), nulls(*given))[1]
    )
    (draft := topic.draft()).stored.rewrite(list(draft.data), draft.columns)
    assert max(peak) < 64 << 20


def connect_value(schema, value):
    after = {"field": "after", "type": "struct", "fields": [schema | {"field": "v"}]}
    return {"schema": {"type": "struct", "fields": [after]}, "payload": {"op": "c", "after": {"v": value}}}


@pytest.mark.parametrize(
    ("scale", "expected"), [(-2, "1E+2"), (40, "1E-40"), (10**7, "AQ=="), (10**30, "AQ==")]
)
async def test_a_decimal_of_connect_with_any_scale_stops_no_table(scale, expected):
    topic = Topic(opens_envelopes=True)
    schema = {"type": "bytes", "name": "org.apache.kafka.connect.data.Decimal"}
    await topic.write(connect_value(schema | {"parameters": {"scale": str(scale)}}, "AQ=="))
    assert topic.column("v") == [expected]


async def test_a_deep_schema_of_connect_stops_no_table():
    topic = Topic(opens_envelopes=True)
    schema = {"type": "int32"}
    for _ in range(150):
        schema = {"type": "struct", "fields": [schema | {"field": "v"}]}
    await topic.write(connect_value(schema, None))
    assert topic.column("_error") == [None]


async def test_avro_without_an_id_may_begin_with_a_zero_byte():
    topic = Topic(record(n="int", text="string"), uses_latest_schema=True)
    await topic.write(b"\0\x08zero", b"\x02\x06one", FRAME + b"\x04\x06two")
    assert topic.column("text") == ["zero", "one", "two"]


def doubled(levels):
    """A record of 2**levels nulls."""
    kind = record("R0", a="null")
    for level in range(1, levels):
        kind = record(f"R{level}", a=kind, b=kind["name"])
    return kind


@pytest.mark.parametrize(
    ("kind", "body"),
    [
        ({"type": "array", "items": {"type": "fixed", "name": "F", "size": 0}}, b"\x80\x80\x08\0"),
        (["string", {"type": "array", "items": "null"}], b"\x02\x80\x80\x08\0"),
        (["string", doubled(15)], b"\x02"),
    ],
)
async def test_a_few_bytes_of_avro_never_stand_for_countless_values(kind, body):
    topic = Topic(record(v=kind))
    await topic.write(FRAME + body)
    assert "no bytes" in topic.column("_error")[0]


async def test_a_deep_value_of_a_recursive_avro_schema_is_an_error():
    """fastavro's compiled reader would overflow the stack, and end the process."""
    topic = Topic(record(next=["null", "Row"]))
    await topic.write(FRAME + b"\x02" * 500_000 + b"\0", FRAME + b"\x02\0")
    assert [bool(error) for error in topic.column("_error")] == [True, False]


async def test_a_header_name_that_is_no_utf8_costs_no_record():
    topic = Topic()
    data = build_batch([(0, None, b'{"n": 1}', [("name", b"")]), (0, None, b'{"n": 2}')])
    await topic.write_batch(data.replace(b"name", b"na\xffe"))
    assert topic.column("n") == [1, 2]


async def test_the_least_timestamp_is_null():
    topic = Topic()
    await topic.write({"n": 1}, time=-(2**63))
    assert topic.column("_timestamp") == [None]


async def test_a_cut_within_the_last_epoch_keeps_the_earlier_rows():
    topic = Topic()
    await topic.write(*[{"n": 1}] * 8)
    topic.epoch_end = Found(5, 0)
    assert (await topic.aligned(0)).of(0).offset == 5


@pytest.mark.parametrize("end", [7, 10])
async def test_a_log_without_the_epoch_of_the_last_row_is_read_again(end):
    """After two unclean elections, the first leader's records stand where the table has the second's."""
    topic = Topic()
    await topic.write(*[{"n": 1}] * 5)
    await topic.write(*[{"n": -1}] * 3, epoch=1)
    topic.epoch_end = Found(end, 0)
    assert (await topic.aligned(0)).of(0).offset <= 5


async def test_a_cut_commit_marker_takes_the_rows_of_its_transaction():
    topic = Topic()
    await topic.write({"n": 1}, transactional=True, producer_id=1, producer_epoch=0, base_sequence=0)
    topic.offset += 1  # the marker
    await topic.write({"n": 2})
    topic.epoch_end = Found(1, 0)
    assert (await topic.aligned(0)).of(0).offset == 0


async def test_upserts_do_not_begin_without_a_partition_that_has_rows():
    topic = Topic()
    await topic.write({"n": 1})
    topic.settings = TableSettings(has_upserts=True)
    with pytest.raises(TableError, match="topic-0 has no leader"):
        await topic.aligned(1)


async def test_a_later_partition_has_a_gap_too():
    topic = Topic()
    await topic.write({"n": 1})
    topic.start = 3
    assert (await topic.aligned(1)).gaps == (TableGap(1, 0, 3),)


async def test_the_daily_rewrites_end_while_upserts_go_on(monkeypatch):
    monkeypatch.setattr(upkeep, "LARGE_FILE", 0)
    monkeypatch.setattr("kraft.iceberg.writer._MERGES_PER_ROUND", 1)
    scene = Scene(has_upserts=True)
    for file in range(2):
        await scene.commit(*((b"%d-%d" % (file, key), "text") for key in range(20)))
    scene.now_ms += upkeep.DAY_MS
    for key in range(5):
        await scene.commit((b"0-%d" % key, None), (b"1-%d" % key, None))
    operations = [snapshot["summary"]["operation"] for snapshot in scene.writer.table.snapshots]
    assert operations.count("replace") == 2


def random_value(chance, depth=0):
    match chance.randrange(4 if depth > 2 else 8):
        case 4 | 5:
            return [random_value(chance, depth + 1) for _ in range(chance.randrange(3))]
        case 6 | 7:
            return {
                chance.choice(["a", "A", "a.a", "a_list", ""]): random_value(chance, depth + 1)
                for _ in range(chance.randrange(3))
            }
        case number:
            return [None, 7, "text", True][number]


def leaves(value):
    if isinstance(value, dict | list):
        return [
            leaf for part in (value.values() if isinstance(value, dict) else value) for leaf in leaves(part)
        ]
    if isinstance(value, str) and value[0] in "[{":
        return leaves(json.loads(value))
    return [] if value is None else [repr(value)]


@pytest.mark.parametrize("seed", range(3))
async def test_random_documents_keep_their_values_through_growth_and_a_merge(seed):
    topic = Topic()
    chance = random.Random(seed)
    documents = []
    for _ in range(12):
        documents += (values := [{"v": random_value(chance)} for _ in range(chance.randrange(1, 6))])
        await topic.write(*values)
    found = [sorted(leaves([row[name] for name in row if name not in OWN_COLUMNS])) for row in topic.rows()]
    assert found == [sorted(leaves(document)) for document in documents]


async def test_no_column_has_a_name_that_spark_reserves():
    await (topic := Topic()).write({"_partition": 1, "_change_type": True})
    assert topic.rows()[0].keys() - OWN_COLUMNS.keys() == {"_partition_long", "_change_type_boolean"}


async def test_sparse_objects_are_decoded_in_parts(monkeypatch):
    monkeypatch.setattr(json_values, "MAX_OBJECTS", 4)
    topic = Topic()
    await topic.write(*({"n": count, "parts": [{"a": 1}] * count} for count in (1, 2, 9, 3)))
    assert [(row["n"], bool(row["_error"])) for row in topic.rows()] == [
        (1, False),
        (2, False),
        (9, False),
        (3, False),
    ]
