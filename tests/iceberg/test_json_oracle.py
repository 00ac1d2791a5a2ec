"""JSON with drifting types has the same values in `kraft sql`, in the table, and in DuckDB's `read_json`."""

import asyncio
import json
import os
import random
import signal
import tempfile
from contextlib import suppress
from datetime import UTC, datetime
from itertools import islice
from pathlib import Path

import duckdb
import pyarrow as pa
import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from tests.example_counts import scaled
from tests.iceberg.lakes import OWN, running_lake
from tests.iceberg.queries import QueriedTopic
from tests.waiting import PATIENCE, eventually

KEYS = ("a", "b", "a_string", "a.b", "it's")
SCALARS = ([0, 10, -3], [9.5, 10, -0.25], ["text", "10", "", "é\n"], [True, False])
TIMES = ("2026-01-02T01:00:00+05:00", "2026-01-01T23:00:00.5Z", "2025-12-31T23:59:59-01:30")
ALL_FIELDS = f"select * exclude ({', '.join(OWN)}) from t order by id"


class Drifting:
    """Makes the values of one field. They keep their type for a while, and then change it."""

    def __init__(self, chance, depth=0):
        self._chance = chance
        self._depth = depth
        self._parts = {}
        self._kind = None

    def value(self):
        chance = self._chance
        if self._kind is None or chance.random() < 0.15:
            self._kind = chance.choice([*SCALARS, *[list, dict] * (3 - self._depth)])
        if chance.random() < 0.1:
            return None
        if self._kind is list:
            return [self._part(None) for _ in range(chance.randrange(3))]
        return self.fields() if self._kind is dict else chance.choice(self._kind)

    def fields(self):
        return {key: self._part(key) for key in self._chance.sample(KEYS, self._chance.randrange(4))}

    def _part(self, key):
        return self._parts.setdefault(key, Drifting(self._chance, self._depth + 1)).value()


def random_commits(chance, count):
    source = Drifting(chance)
    ids = iter(range(10**6))
    return [
        [
            source.fields() | {"id": next(ids), "made": chance.choice(TIMES)}
            for _ in range(chance.randrange(1, 5))
        ]
        for _ in range(count)
    ]


def read_json(documents):
    with tempfile.TemporaryDirectory() as folder, duckdb.connect() as database:
        (file := Path(folder, "records.json")).write_text("\n".join(map(json.dumps, documents)))
        rows = "read_json(?, sample_size = -1, map_inference_threshold = -1, field_appearance_threshold = 0)"
        database.execute("SET TimeZone = 'UTC'")
        return database.sql(f"FROM {rows} ORDER BY id", params=[str(file)]).to_arrow_table()


def comparable(value, key=None):
    """Hides how an engine shows mixed types, as text or as JSON, and whether a missing field is null."""
    if isinstance(value, dict):
        return {name: comparable(part, name) for name, part in value.items() if part is not None}
    if isinstance(value, list):
        return list(map(comparable, value))
    if key == "made":
        time = datetime.fromisoformat(value) if isinstance(value, str) else value
        return time.replace(tzinfo=time.tzinfo or UTC)
    if isinstance(value, str):
        with suppress(ValueError):
            return comparable(json.loads(value))
    return str(value) if isinstance(value, bool) else value


def rows_of(result):
    return comparable(result.to_pylist(maps_as_pydicts="strict"))


def by_fields(rows, metadata):
    """Reads a table as another engine would: the property `kraft.columns` names the field of each column."""
    origins = json.loads(metadata["properties"]["kraft.columns"])

    def joined(value, kind):
        if isinstance(value, list):
            return [joined(item, kind["element"]) for item in value]
        if not isinstance(value, dict):
            return value
        filled = [
            part for part in kind["fields"] if part["name"] not in OWN and value[part["name"]] is not None
        ]
        fields = {
            origins[str(part["id"])]["field"]: joined(value[part["name"]], part["type"]) for part in filled
        }
        assert len(fields) == len(filled)
        return fields

    return comparable(
        [joined(row, metadata["schemas"][-1]) for row in sorted(rows, key=lambda row: row["id"])]
    )


def unordered(kind):
    if pa.types.is_struct(kind):
        return {field.name: unordered(field.type) for field in kind}
    return [unordered(kind.value_type)] if pa.types.is_list(kind) else kind


async def written(commits):
    topic = QueriedTopic()
    for documents in commits:
        await topic.write(*documents)
    return topic


@settings(max_examples=scaled(25))
@given(st.integers(0, 2**32), st.integers(2, 6))
@example(1, 3)  # a struct is null in one file, and gains a nested struct in the next
def test_any_order_and_any_commits_give_the_values_of_read_json(seed, count):
    commits = random_commits(chance := random.Random(seed), count)
    documents = [document for commit in commits for document in commit]
    expected = read_json(documents)
    topic = asyncio.run(written(commits))
    found = topic.arrow(ALL_FIELDS)
    assert (rows_of(found), topic.warnings) == (rows_of(expected), [])
    assert by_fields(topic.rows(), topic.writer.table.metadata) == rows_of(expected)
    for field in expected.schema:
        if field.type in (pa.int64(), pa.float64(), pa.bool_()):
            assert found[field.name].type == field.type

    at_once = asyncio.run(written([chance.sample(documents, len(documents))])).arrow(ALL_FIELDS)
    assert unordered(pa.struct(at_once.schema)) == unordered(pa.struct(found.schema))
    assert rows_of(at_once) == rows_of(found)


def kill_writer(lake):
    """False while the table's broker has not started its writer, as just after a restart."""
    broker = lake.status("t")["writer"]
    if not broker or not (pids := lake.writer_pids(broker)):
        return False
    try:
        os.kill(pids[-1], signal.SIGKILL)
    except ProcessLookupError:
        return False
    return True


@pytest.mark.long
@pytest.mark.cluster
def test_the_values_agree_while_writers_and_brokers_are_killed(tmp_path):
    chance = random.Random(1)
    documents = []
    with running_lake(tmp_path, 2) as lake:
        keys = "-c iceberg.enable=true -c iceberg.commit.interval.ms=100 -c min.insync.replicas=1"
        lake.kraft(f"topics create t --partitions 2 --replication-factor 2 {keys}")
        lake.flush("t")
        commits = iter(random_commits(chance, 16))
        for victim in ("writer", "broker", "writer", "broker"):
            broker = eventually(lambda: lake.status("t")["writer"])
            for commit in islice(commits, 4):
                lake.produce("t", *commit)
                documents += commit
            if victim == "writer":
                eventually(lambda: kill_writer(lake))
            else:
                lake.run(lake.nodes.processes[broker].kill())
                lake.run(lake.nodes.processes[broker].start(PATIENCE))
            expected = rows_of(read_json(documents))
            answer = eventually(lambda: lake.kraft("sql -o json", ALL_FIELDS, status=None).stdout)
            assert comparable(json.loads(answer)) == expected
            rows = lake.arrow("t").to_pylist()
            assert by_fields(rows, json.loads(lake.load("t").metadata.model_dump_json())) == expected
