"""Tables of Debezium's events equal their sources, or say why not. All run in memory."""

import asyncio
import base64
import io
import json
import random
from datetime import UTC, date, datetime
from decimal import Decimal

import fastavro
import pyarrow as pa
import pytest
from msgspec.structs import replace

from kafkawire.batches.builder import build_batch
from kafkawire.batches.header import BATCH_OVERHEAD, read_header
from kafkawire.private.iceberg import TableSettings
from kraft.client.consuming.lazy_records import FetchedBatch, LazyRecords
from kraft.client.consuming.offset_lookup import Found
from kraft.iceberg.copying import copy_to_folder
from kraft.iceberg.draft import Draft
from kraft.iceberg.files import MissingFileError
from kraft.iceberg.reading import TopicReader
from kraft.iceberg.rows import RowDecoder
from kraft.iceberg.table import Position, new_table
from kraft.iceberg.upserts import source, versions
from kraft.iceberg.upserts.source import WARNINGS, Doubt
from kraft.iceberg.upserts.unchanged import PLACEHOLDER
from kraft.iceberg.versions import write_version
from kraft.sdk.schemas.api import RegistryApi
from tests.iceberg.queries import QueriedTopic
from tests.iceberg.test_upkeep import MemoryFiles


def struct(columns, **more):
    fields = [
        {"field": name, **({"type": kind} if isinstance(kind, str) else kind)}
        for name, kind in columns.items()
    ]
    return {"type": "struct", "fields": fields, **more}


def named(kind, name):
    return {"type": kind, "name": name if name.startswith("org.") else f"io.debezium.{name}"}


def decimal(precision, scale):
    parameters = {"scale": str(scale), "connect.decimal.precision": str(precision)}
    return named("bytes", "org.apache.kafka.connect.data.Decimal") | {"parameters": parameters}


def encoded(data):
    return base64.b64encode(data if isinstance(data, bytes) else data.to_bytes(30, signed=True)).decode()


NUMERIC = struct({"scale": "int32", "value": "bytes"}, name="io.debezium.data.VariableScaleDecimal")


class Captured:
    """A source table's events, which wait in their partitions until a commit takes them."""

    def __init__(self, partitions=1, **columns):
        self.columns = {"id": "int32", **columns}
        self.key = ["id"]
        self.settings = TableSettings(has_upserts=True, opens_envelopes=True)
        self.files = MemoryFiles()
        self.table = new_table("folder")
        self.time = 10**15
        self.waiting = [[] for _ in range(partitions)]
        self.sent = [[] for _ in range(partitions)]
        self.schemas = []
        self.removed = 0
        """Records that compaction has removed from the end of each partition."""
        self.reader = TopicReader(None, "topic", b"", RowDecoder("topic", RegistryApi(self)))

    async def exchange(self, method, path, body):
        number = int(path.partition("?")[0].rpartition("/")[2])
        return 200, json.dumps({"schema": json.dumps(self.schemas[number - 1])}).encode()

    def avro(self, schema, value):
        self.schemas.append(schema)
        fastavro.schemaless_writer(stream := io.BytesIO(), schema, value)
        return len(self.schemas).to_bytes(5) + stream.getvalue()

    def send(self, key, value, to=0, headers=()):
        """The record's timestamp is later than the capture of the next events, as in Kafka Connect."""
        key, value = (json.dumps(part).encode() if isinstance(part, dict) else part for part in (key, value))
        self.waiting[to].append((self.time // 1000 + 500, key, value, headers))
        self.sent[to].append(self.waiting[to][-1])

    def drop(self):
        """Begin a new table, which reads all records again, as after `kraft iceberg drop`."""
        self.files = MemoryFiles()
        self.table = new_table("folder")
        self.waiting = [list(records) for records in self.sent]

    def change(self, op, to=0, old_id=None, **row):
        self.time += 10
        key = None
        if row and self.key:
            schema = struct({name: self.columns[name] for name in self.key})
            key = {"schema": schema, "payload": {name: row[name] for name in self.key}}
        schema = struct({"after": struct(self.columns), "op": "string", "ts_us": "int64"})
        payload = {"after": row if op in "cru" else None, "op": op, "ts_us": self.time}
        headers = () if old_id is None else [("__debezium.oldkey", b'{"id":%d}' % old_id)]
        self.send(key, {"schema": schema, "payload": payload}, to, headers)
        if op == "d":
            self.send(key, None, to)

    async def drafted(self, *partitions):
        draft = Draft(self.files, self.table)
        draft.progress = replace(draft.progress, has_upserts=True)
        self.reader.decoder.begin_round()
        for partition, waiting in enumerate(self.waiting):
            offset = draft.progress.of(partition).offset
            if waiting and (partition in partitions or not partitions):
                data = build_batch(waiting, base_offset=offset)
                batch = FetchedBatch(read_header(data), data[BATCH_OVERHEAD:], 0)
                await self.reader.add(draft, self.settings, partition, LazyRecords.from_offset([batch], 0))
                offset += len(waiting)
                waiting.clear()
            draft.progress = draft.progress.at(partition, Position(offset + self.removed))
        return draft

    async def commit(self, *partitions):
        change = await asyncio.to_thread((await self.drafted(*partitions)).finish)
        self.table = write_version(self.files, self.table, change, [], 0)

    async def arrow(self):
        if any(self.waiting):
            await self.commit()
        draft = Draft(self.files, self.table)
        draft.stored.rewrite(list(draft.data), draft.columns)
        parts = [draft.stored.open(path).read() for path in draft.data]
        return parts[0] if parts else draft.columns.schema.empty_table()

    async def rows(self, *names):
        return sorted(
            (tuple(row[name] for name in names) for row in (await self.arrow()).to_pylist()), key=repr
        )

    @property
    def warnings(self):
        return self.table.progress.source.warnings()


@pytest.mark.parametrize(
    "seed", [*range(3), *(pytest.param(seed, marks=pytest.mark.long) for seed in range(3, 40))]
)
async def test_random_changes_in_any_partitions_give_the_rows_of_the_source(seed, monkeypatch):
    """With odd seeds, partitions also lag behind each other, and updates are complete."""
    chance = random.Random(seed)
    table = Captured(3, a="string", b="string")
    model = {}
    monkeypatch.setattr("kraft.iceberg.draft.ROW_GROUP_BYTES", 3000)
    monkeypatch.setattr("kraft.iceberg.data_files.LARGE_FILE", 3000)
    lags = bool(seed % 2)
    for step in range(150):
        key = chance.randrange(12)
        other = chance.randrange(12)
        to = chance.randrange(3)
        table.columns["id"] = "int32" if step < 70 else "int64"
        changed = dict.fromkeys(chance.sample("ab", chance.randrange(3)), f"text {step}")
        sent = (model.get(key, {}) if lags else dict.fromkeys("ab", PLACEHOLDER)) | changed
        if chance.random() < 0.015:
            table.change("t", to)
            model.clear()
        elif key not in model:
            model[key] = {"a": f"a {step}", "b": f"b {step}"}
            table.change("c", to, id=key, **model[key])
        elif chance.random() < 0.6:
            model[key] |= changed
            table.change("u", to, id=key, **sent)
        else:
            table.change("d", to, id=key)
            row = model.pop(key) | changed
            if other not in model and other != key:
                model[other] = row
                table.change("c", chance.randrange(3), old_id=key, id=other, **sent)
        if lags and chance.random() < 0.05:
            await table.commit(to)
        if step % 50 == 49:
            expected = [(key, row["a"], row["b"], None) for key, row in model.items()]
            assert await table.rows("id", "a", "b", "_error") == sorted(expected, key=repr)
    assert not table.warnings


@pytest.mark.parametrize(
    ("kind", "key"),
    [
        ("int64", 10),
        ("string", "10"),
        (decimal(9, 2), encoded(1000)),
        (NUMERIC, {"scale": 1, "value": encoded(100)}),
    ],
)
async def test_a_key_of_another_type_is_the_same_key(kind, key):
    table = Captured(n="int32")
    table.change("r", id=10, n=1)
    table.change("r", id=1, n=2)
    await table.commit()
    table.columns["id"] = kind
    table.change("u", id=key, n=3)
    assert await table.rows("n") == [(2,), (3,)]


async def test_the_columns_of_a_key_do_not_run_together():
    table = Captured(id="string", part="string")
    table.key = ["id", "part"]
    for first, second in (("a", "bc"), ("ab", "c"), ("a:1:b", "c"), ("a", "b:1:c"), ("a", None), ("b", None)):
        table.change("c", id=first, part=second)
    assert len(await table.rows()) == 6


async def test_avro_keys_are_decoded_with_their_own_schemas():
    def record(name, **fields):
        return {"type": "record", "name": name, "fields": [{"name": k, "type": v} for k, v in fields.items()]}

    table = Captured()
    price = record("VariableScaleDecimal", scale="int", value="bytes")
    for kind, body, cents in (("int", "long text", b"\1"), ("long", PLACEHOLDER, b"\2")):
        envelope = record(
            "Envelope", after=["null", record("Value", body="string", price=price)], op="string"
        )
        event = {"after": {"body": body, "price": {"scale": 2, "value": cents}}, "op": "u"}
        table.send(table.avro(record("Key", id=kind), {"id": 7}), table.avro(envelope, event))
        await table.commit()
    assert await table.rows("body", "price") == [("long text", Decimal("0.02"))]


async def test_rows_that_were_compared_by_bytes_lose_their_doubles_at_the_next_commit():
    table = Captured(n="int32")
    table.settings = replace(table.settings, opens_envelopes=False)
    for kind, key, n in (("int32", 1, 1), ("int32", 2, 2), ("int64", 1, 3)):
        table.send({"schema": struct({"id": kind}), "payload": {"id": key}}, {"id": key, "n": n})
    assert len(await table.rows()) == 3
    table.settings = replace(table.settings, opens_envelopes=True)
    table.change("c", id=3, n=4)
    assert await table.rows("id", "n") == [(1, 3), (2, 2), (3, 4)]


async def test_rows_with_undecoded_types_are_reported_until_they_are_replaced():
    table = Captured(blob="bytes")
    table.settings = replace(table.settings, opens_envelopes=False)
    table.send({"id": 1}, {"id": 1, "blob": "AP8="})
    await table.commit()
    table.settings = replace(table.settings, opens_envelopes=True)
    table.time = table.time + 10**6
    for key, warnings in ((2, [WARNINGS[Doubt.OLD_TYPES]]), (1, [])):
        table.change("r", id=key, blob="AP8=")
        await table.commit()
        assert table.warnings == warnings


async def test_each_form_of_the_placeholder_keeps_the_value():
    texts = {"type": "array", "items": {"type": "string"}}
    forms = {
        "blob": ("bytes", encoded(b"data"), encoded(PLACEHOLDER.encode())),
        "texts": (texts, ["a", "b"], [PLACEHOLDER]),
        "uuids": (texts, ["a"], ["b68a35a7-17ad-35b3-af2a-ae46edb4545a"]),
        "numbers": (texts | {"items": {"type": "int32"}}, [1], list(PLACEHOLDER.encode())),
        "hstore": ("string", "{}", f'{{"{PLACEHOLDER}":"{PLACEHOLDER}"}}'),
        "map": (
            {"type": "map", "keys": {"type": "string"}, "values": {"type": "string"}},
            {"a": "b"},
            {PLACEHOLDER: PLACEHOLDER},
        ),
    }
    table = Captured(**{name: form[0] for name, form in forms.items()})
    table.change("c", id=1, **{name: form[1] for name, form in forms.items()})
    before = await table.rows(*forms, "_error")
    table.change("u", id=1, **{name: form[2] for name, form in forms.items()})
    assert await table.rows(*forms, "_error") == before


async def test_a_placeholder_is_an_error_until_the_earlier_row_arrives():
    table = Captured(2, body="string", n="int32")
    table.change("c", 0, id=1, body="text", n=1)
    delayed = table.waiting[0].pop()
    table.change("u", 1, id=1, body=PLACEHOLDER, n=2)
    ((error,),) = await table.rows("_error")
    assert "REPLICA IDENTITY FULL" in error
    assert table.warnings == [source.LACKING]
    table.waiting[0].append(delayed)
    assert await table.rows("body", "n", "_error") == [("text", 2, None)]
    assert not table.warnings


@pytest.mark.parametrize("first", [0, 1])
async def test_a_changed_key_keeps_its_large_values_or_is_reported(first):
    table = Captured(2, body="string")
    table.change("c", id=1, body="text")
    await table.commit()
    table.change("d", 0, id=1)
    table.change("c", 1, old_id=1, id=2, body=PLACEHOLDER)
    await table.commit(first)
    expected = ([(2, "text")], []) if first else ([(2, PLACEHOLDER)], [source.LACKING])
    assert (await table.rows("id", "body"), table.warnings) == expected


async def test_a_value_that_was_taken_from_an_outdated_row_is_reported():
    table = Captured(2, body="string")
    table.change("c", 0, id=1, body="first")
    await table.commit()
    table.change("u", 0, id=1, body="second")
    table.change("u", 1, id=1, body=PLACEHOLDER)
    await table.commit(1)
    await table.commit(0)
    assert table.warnings == [WARNINGS[Doubt.UNORDERED]]
    table.drop()
    assert (await table.rows("body"), table.warnings) == ([("second",)], [])


async def test_a_row_that_is_older_than_a_forgotten_deletion_is_reported(monkeypatch):
    monkeypatch.setattr(versions, "MAX_DELETIONS", 1)
    table = Captured(2)
    for key in (1, 2):
        table.change("c", 0, id=key)
        table.change("d", 1, id=key)
    await table.commit(1)
    assert await table.rows("id") == [(1,)]
    assert table.warnings == [WARNINGS[Doubt.UNORDERED]]
    assert not table.table.progress.source.aged(table.time + source.DELETIONS_MICROSECONDS).deletions.file


@pytest.mark.parametrize("op", ["t", "u"])
@pytest.mark.parametrize(("partitions", "warnings"), [(2, [WARNINGS[Doubt.UNORDERED]]), (1, [])])
async def test_changes_at_one_time_in_two_partitions_are_reported(op, partitions, warnings):
    table = Captured(partitions)
    table.change("c", 0, id=1)
    table.time -= 10
    table.change(op, partitions - 1, **({} if op == "t" else {"id": 1}))
    await table.commit()
    assert table.warnings == warnings


async def test_changes_without_events_are_reported_until_all_rows_are_replaced():
    table = Captured(old="int32")
    table.change("c", id=1, old=1)
    table.columns |= {"harmless": "int32"}
    table.change("c", id=2, old=1)
    await table.commit()
    assert not table.warnings
    table.columns = {"id": "int32", "harmless": "int32", "new": {"type": "int32", "default": 5}}
    table.change("r", id=1, new=5)
    await table.commit()
    assert "default for new" in table.warnings[0]
    assert "renamed old" in table.warnings[1]
    table.change("r", id=2, new=5)
    await table.commit()
    assert not table.warnings
    table.key = ["id", "new"]
    table.change("u", id=2, new=5)
    await table.commit()
    assert "key has changed" in table.warnings[0]
    anew = Captured(**table.columns)
    anew.key = table.key
    anew.change("r", id=2, new=5)
    assert (await anew.rows("id"), anew.warnings) == ([(2,)], [])


async def test_settings_that_cannot_work_are_reported():
    table = Captured()
    table.key = []
    table.change("c", id=1)
    table.change("u", id=1)
    table.send({"id": 2}, {"op": "c", "after": {"id": 2}})
    assert await table.rows("id") == [(1,), (2,), (None,)]
    assert table.table.warnings() == [WARNINGS[Doubt.NO_KEY], WARNINGS[Doubt.NO_SCHEMA]]


async def test_a_snapshot_with_schemas_ends_the_warning_of_events_without():
    table = Captured()
    table.send({"id": 1}, {"op": "c", "after": {"id": 1}, "ts_us": table.time})
    assert (await table.rows("id"), table.warnings) == ([(1,)], [WARNINGS[Doubt.NO_SCHEMA]])
    table.change("r", id=1)
    assert (await table.rows("id"), table.warnings) == ([(1,)], [])


async def test_a_snapshot_ends_the_warning_of_a_placeholder():
    table = Captured(body="string")
    table.change("u", id=1, body=PLACEHOLDER)
    assert (await table.rows("body"), table.warnings) == ([(PLACEHOLDER,)], [source.LACKING])
    table.change("r", id=1, body="text")
    assert (await table.rows("body"), table.warnings) == ([("text",)], [])


@pytest.mark.parametrize(("key", "warnings"), [([], [WARNINGS[Doubt.NO_KEY]]), (["id"], [])])
async def test_only_an_update_without_a_key_is_reported(key, warnings):
    table = Captured()
    table.key = key
    table.change("c", id=1)
    table.change("u", id=1)
    await table.commit()
    assert table.warnings == warnings


async def test_unwrapped_records_are_rows():
    table = Captured()
    schema = struct({"price": decimal(5, 2), "__deleted": "string"})
    for key, deleted in ((1, "false"), (2, "false"), (3, "false"), (2, "true")):
        table.send({"id": key}, {"schema": schema, "payload": {"price": encoded(key), "__deleted": deleted}})
    table.send({"id": 3}, None)
    assert await table.rows("price") == [(Decimal("0.01"),)]
    assert ["TRUNCATE" in line for line in table.warnings] == [True]
    anew = Captured(price=decimal(5, 2))
    anew.change("r", id=1, price=encoded(1))
    assert (await anew.rows("price"), anew.warnings) == ([(Decimal("0.01"),)], [])


@pytest.mark.parametrize(("before", "after"), [(False, True), (True, False), (True, True), (False, False)])
async def test_a_table_says_that_it_mixes_events_with_rows(before, after):
    table = Captured()
    table.settings = TableSettings(has_upserts=True, opens_envelopes=before)
    table.change("c", id=1)
    await table.commit()
    draft = Draft(table.files, table.table)
    await QueriedTopic().reader.align(draft, replace(table.settings, opens_envelopes=after), [0])
    assert ["was changed" in line for line in draft.source.warnings()] == [True] * (before != after)
    table.settings = replace(table.settings, opens_envelopes=after)
    table.drop()
    await table.commit()
    assert table.warnings == []


async def test_a_table_that_opens_the_events_no_longer_advises_to():
    table = Captured()
    table.settings = TableSettings(has_upserts=True)
    event = {"op": "c", "after": {"id": 1}, "source": {"db": "shop"}}
    table.send({"id": 1}, {"schema": struct({"after": struct(table.columns)}), "payload": event})
    await table.commit()
    assert ["debezium.enable=true" in line for line in table.table.warnings()] == [True]
    table.settings = replace(table.settings, opens_envelopes=True)
    table.drop()
    assert (await table.rows("id"), table.table.warnings()) == ([(1,)], [])


async def test_a_producers_own_choice_of_partitions_is_no_reason_for_a_warning():
    table = Captured(3)
    table.settings = TableSettings(has_upserts=True)
    for number in range(30):
        table.send(b"%d" % number, {"n": 1}, number % 3)
    table.removed = 1
    assert (len(await table.rows("n")), table.warnings) == (30, [])


OLD_SENTENCES = {
    Doubt.NO_SCHEMA: "change events have no schema, so decimals and bytes are base64 text",
    Doubt.NO_KEY: "change events have no key, so updates and deletions cannot be applied",
    Doubt.UNORDERED: "changes in different partitions could not be put in order",
    Doubt.OLD_TYPES: "rows that were written before kraft-node 0.14 may have bytes as base64 text",
    Doubt.UNWRAPPED: "some records are plain rows instead of change events",
    Doubt.SWITCHED: "iceberg.debezium.enable was changed, and the older rows were not decoded again",
    Doubt.SPREAD_KEYS: "some keys occur in several partitions, for example because partitions were added",
}


@pytest.mark.parametrize("doubt", Doubt)
async def test_a_sentence_of_an_old_table_becomes_a_code_and_ends_with_its_rows(doubt):
    def summary():
        return table.table.snapshots[-1]["summary"]

    table = Captured()
    table.change("r", id=1)
    await table.commit()
    progress = json.loads(summary()["kraft.progress"])
    ((time, _),) = progress["source"]["layouts"]
    withdrawn = "some keys are not in the partitions that the default partitioners choose"
    progress["source"]["doubts"] = {OLD_SENTENCES[doubt]: time, withdrawn: time}
    summary()["kraft.progress"] = json.dumps(progress)
    assert table.warnings == [WARNINGS[doubt]]
    table.change("c", id=2)
    await table.commit()
    assert json.loads(summary()["kraft.progress"])["source"]["doubts"] == {doubt.value: time}
    table.change("r", id=1)
    await table.commit()
    assert table.warnings == []


async def test_a_compacted_topic_reports_a_key_in_two_partitions():
    table = Captured(2)
    table.settings = TableSettings(has_upserts=True)
    table.send(b"key", {"n": 1}, 0)
    await table.commit()
    table.send(b"key", None, 1)
    assert await table.rows("n") == [(1,)]
    assert table.warnings == [WARNINGS[Doubt.SPREAD_KEYS]]
    table.send(b"key", None, 0)
    table.send(b"key", {"n": 2}, 1)
    table.drop()
    assert (await table.rows("n"), table.warnings) == ([(2,)], [])


async def test_a_loss_in_one_partition_makes_the_table_read_all_partitions_again():
    table = Captured(2)
    log = QueriedTopic()
    table.change("c", 0, id=1)
    table.change("t", 1)
    await table.commit()
    draft = Draft(table.files, table.table)
    log.epoch_end = Found(0, 0)
    draft.progress = draft.progress.at(1, Position(1, epoch=0))
    await log.reader.align(draft, table.settings, [0, 1])
    assert [position.offset for position in draft.progress.positions.values()] == [0, 0]
    assert not draft.source.truncations


async def test_a_field_has_its_new_type_once_all_rows_are_replaced():
    table = Captured(price="string")
    topic = QueriedTopic(has_upserts=True, opens_envelopes=True)
    table.change("r", id=1, price="BOI=")
    await table.commit()
    table.columns["price"] = decimal(5, 2)
    table.change("r", id=1, price="BOI=")
    await table.commit()
    topic.files.update(table.files)
    topic.writer.table = table.table
    assert topic.select("price") == [Decimal("12.50")]


async def test_a_missing_file_fails_the_commit():
    table = Captured()
    table.change("c", id=1)
    await table.commit()
    table.files.clear()
    table.change("u", id=1)
    with pytest.raises(MissingFileError):
        await table.commit()


async def test_rounds_grow_with_the_table_so_that_a_first_load_is_linear():
    table = Captured()
    for count, is_full in ((2, True), (5, False), (49, True)):
        for _ in range(count):
            table.change("c", id=table.time % 10**6)
        draft = await table.drafted()
        assert draft.is_full(1) == is_full
        table.table = write_version(table.files, table.table, draft.finish(), [], 0)


SECOND = datetime(1970, 1, 1, 0, 0, 1, tzinfo=UTC)
LOCAL_SECOND = SECOND.replace(tzinfo=None)
TYPES = [
    ("int8", -128, -128),
    (named("int32", "time.Year"), 2155, 2155),
    (named("string", "data.EnumSet"), "a,b", "a,b"),
    ("double", "Infinity", float("inf")),
    ("bytes", "AP8=", b"\0\xff"),
    (named("bytes", "data.Bits"), "BQ==", b"\5"),
    (decimal(20, 0), encoded(2**64 - 1), 2**64 - 1),
    (decimal(65, 30), encoded(1), "1E-30"),
    (decimal(10, 2), 12.5, Decimal("12.50")),
    (NUMERIC, {"scale": 3, "value": "MDk="}, Decimal("12.345")),
    (NUMERIC, {"scale": 20, "value": encoded(10**20 // 3)}, Decimal("0." + "3" * 20)),
    ({"type": "array", "items": NUMERIC}, [{"scale": -2, "value": encoded(-1)}, None], [-100, None]),
    (named("int64", "time.MicroTime"), 86_400_000_000, "24:00:00.000000"),
    (named("int64", "time.MicroTime"), -3_020_399_000_000, "-838:59:59.000000"),
    (named("int64", "time.NanoTime"), 1000, "00:00:00.000001"),
    (named("int32", "org.apache.kafka.connect.data.Time"), 1, "00:00:00.001000"),
    (named("int64", "time.MicroDuration"), 273_906_500_000, "76:05:06.500000"),
    (named("string", "time.Interval"), "P1Y2M3DT4H5M6.78S", "P1Y2M3DT4H5M6.78S"),
    (named("string", "time.IsoDate"), "2017-09-15Z", date(2017, 9, 15)),
    (named("string", "time.IsoTime"), "04:05:11.789Z", "04:05:11.789"),
    (named("string", "time.IsoTimestamp"), "1970-01-01T00:00:01Z", LOCAL_SECOND),
    (named("string", "time.ZonedTimestamp"), "1970-01-01T00:00:01Z", SECOND),
    (named("int64", "time.NanoTimestamp"), 10**9, LOCAL_SECOND),
    (named("int64", "org.apache.kafka.connect.data.Timestamp"), 1000, LOCAL_SECOND),
    (struct({"year": "int32"}, name="io.debezium.time.StructuredDate"), {"year": 0}, {"year": 0}),
    ({"type": "map", "keys": {"type": "string"}, "values": {"type": "string"}}, {"a": None}, [("a", None)]),
    ({"type": "map", "keys": {"type": "int16"}, "values": {"type": "double"}}, [[1, 0.5]], [[1, 0.5]]),
    (named("array", "data.FloatVector") | {"items": {"type": "float"}}, [1, 0.5], [1, 0.5]),
    (struct({"wkb": "bytes", "srid": "int32"}), {"wkb": "AQ==", "srid": 4326}, {"wkb": b"\1", "srid": 4326}),
]


async def test_the_documented_types_arrive_as_their_values():
    names = [f"c{number}" for number in range(len(TYPES))]
    kinds, sent, expected = zip(*TYPES, strict=True)
    table = Captured(**dict(zip(names, kinds, strict=True)))
    table.change("c", id=1, **dict(zip(names, sent, strict=True)))
    table.change("c", id=2)
    assert await table.rows("id", *names, "_error") == [(1, *expected, None), (2, *[None] * len(names), None)]


async def test_infinite_times_are_duckdbs_infinities():
    sent = {
        "Timestamp": (9223372036825200000, -9223372036832400000),
        "MicroTimestamp": (9223372036825200000, -9223372036832400000),
        "NanoTimestamp": (2**63 - 1, -(2**63)),
        "ZonedTimestamp": ("infinity", "-infinity"),
    }
    table = Captured(
        **{name: named("string" if "Zoned" in name else "int64", f"time.{name}") for name in sent}
    )
    for key in (0, 1):
        table.change("c", id=key, **{name: pair[key] for name, pair in sent.items()})
    rows = (await table.arrow()).sort_by("id")
    assert [rows[name].cast(pa.int64()).to_pylist() for name in sent] == [[2**63 - 1, 1 - 2**63]] * 4


async def test_a_number_beyond_all_decimals_keeps_its_digits():
    table = Captured(n=NUMERIC)
    table.change("c", id=1, n={"scale": 0, "value": encoded(10**50 + 1)})
    table.change("c", id=2, n={"scale": 0, "value": encoded(2)})
    assert await table.rows("id", "n", "_rest") == [(1, None, f'{{"n":"{10**50 + 1}"}}'), (2, 2, None)]


async def test_a_restored_table_still_knows_its_recent_deletions():
    table = Captured(2)
    table.change("c", 0, id=1)
    table.change("d", 1, id=1)
    await table.commit(1)
    origin = table.files
    table.files = MemoryFiles()
    table.table = copy_to_folder(origin, table.table, table.files, "restored", 0)
    assert (await table.rows("id"), table.warnings) == ([], [])
