"""The inputs and outputs of `kraft sql`, and its view of transactions on a real cluster."""

import json
import re
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from confluent_kafka import Producer
from typer.testing import CliRunner

from cli.app import app
from kraft.admin.operations.iceberg.sql import run_query
from kraft.admin.operations.target import Target
from kraft.admin.sql import OperationError, QueryWarning, query
from kraft.iceberg.statements import split_statements
from tests.admin.frame.keyboard import on_terminal
from tests.docs.snippets import ROOT
from tests.iceberg.lakes import running_lake
from tests.waiting import PATIENCE, eventually

pytestmark = [pytest.mark.cluster, pytest.mark.xdist_group("sql command")]


@pytest.fixture(scope="module")
def lake(tmp_path_factory):
    with running_lake(tmp_path_factory.mktemp("lake")) as running:
        topic = running.topic(name="orders", enabled=False)
        running.produce(topic, {"n": -1, "status": "=1+1"}, {"n": 2, "status": 'é, "b"'}, {"status": ""})
        yield running


def test_no_cell_of_a_csv_is_a_formula(lake):
    output = lake.kraft("sql -o csv", 'select n, status as "@s" from orders order by _offset').stdout
    assert output.splitlines() == ["n,'@s", "-1,'=1+1", '2,"é, ""b"""', ',""']


def test_parquet_on_stdout(lake):
    words = ["sql", "select n, n, interval 1 day from orders", "-o", "parquet", "-b", lake.bootstrap]
    table = pq.read_table(pa.BufferReader(CliRunner().invoke(app, words).stdout_bytes))
    assert table["n_1"].to_pylist() == [-1, 2, None]
    assert "one result" in lake.kraft("sql -o parquet", input="select 1; select 2", status=2).stderr


@pytest.mark.parametrize("source", ["orders", "(from orders where 'é to' similar to '.*')"])
def test_copy(lake, tmp_path, source):
    assert lake.sql(f"/* export */ copy {source} to '{tmp_path}/o.parquet';") == [{"Count": 3}]
    assert pq.read_table(tmp_path / "o.parquet")["n"].to_pylist() == [-1, 2, None]


def test_topics_are_listed_as_tables(lake):
    for text in ("show tables", "select table_name as name from information_schema.tables"):
        assert {"name": "orders"} in lake.sql(text)
    assert lake.sql("describe orders")[0]["column_name"] == "n"
    for text in ("show all tables", "from information_schema.columns"):
        assert "describe TOPIC" in lake.kraft("sql", text, status=2).stderr


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_queries_from_a_file_and_from_stdin(lake, tmp_path, encoding):
    script = "select 'é;'; -- a; b\r\nselect max(n)\nfrom orders"
    (file := tmp_path / "report.sql").write_bytes(script.encode(encoding))
    assert lake.kraft("sql -o name -f", file).rows == ["é;", "2"]
    assert lake.kraft("sql -o name", input=file.read_bytes()).rows == ["é;", "2"]
    assert "no query" in lake.kraft("sql", input="-- nothing", status=2).stderr


@pytest.mark.parametrize("script", ["select '€'".encode("cp1252"), "select 1".encode("utf-16-le")])
def test_the_encoding_of_a_script_is_not_guessed(lake, script):
    assert "Save it as UTF-8" in lake.kraft("sql", input=script, status=2).stderr


def test_the_advice_for_a_pivot_works(lake):
    pivot = "pivot (select n from orders) on n {} using count(*)"
    assert "lists its values" in lake.kraft("sql", pivot.format(""), status=2).stderr
    assert lake.sql(pivot.format("in (2)")) == [{"2": 1}]


def test_the_python_call_takes_its_address_from_the_environment(lake, monkeypatch):
    monkeypatch.setenv("KRAFT_BOOTSTRAP", lake.bootstrap)
    assert len(query("from orders")) == 3


@pytest.mark.parametrize("rest", ["select 'a;\n", "'a;", "/* a;\n", "select"])
def test_an_unfinished_statement_waits_for_more(rest):
    assert split_statements(f"select 1;;{rest}") == (["select 1"], rest)


def test_comments_are_no_statements():
    assert split_statements("select 'é'; /* a; */; -- é; b\n") == (["select 'é'"], "")


def test_a_name_with_more_parts_than_sql_has_is_not_taken_for_another(lake):
    lake.produce(lake.topic(name="a.c.d", enabled=False), {"n": 1})
    assert "the query is invalid" in lake.kraft("sql", "from a.b.c.d", status=2).stderr


def test_show_describes_one_topic(lake):
    assert lake.sql("show orders") == lake.sql("describe orders")


async def test_the_python_call_of_the_manual_works_within_an_event_loop(lake, capsys):
    (example,) = re.findall(r"(?s)```python\n(.*?)```", (ROOT / "docs/sql.md").read_text())
    exec(example.replace("localhost:9092", lake.bootstrap), {})
    assert "=1+1" in capsys.readouterr().out


def test_incomplete_rows_are_reported(lake):
    lake.produce(topic := lake.topic(enabled=False), {"n": 1}, b"no json")
    assert "1 of 2 rows are incomplete" in lake.kraft("sql", f"select n from {topic}", status=2).stderr
    assert "incomplete" in lake.kraft("sql --allow-incomplete", f"select n from {topic}").stderr
    with pytest.warns(QueryWarning, match="not JSON"):
        query(f"from {topic}", lake.bootstrap)
    with pytest.raises(OperationError, match=r"absent.*incomplete"):
        query(f"select absent from {topic}", lake.bootstrap)


def test_a_flush_warns_only_of_records_that_cannot_be_decoded(lake):
    flush = f"iceberg flush --wait {PATIENCE}s"
    lake.produce(topic := lake.topic(), {"n": 1})
    assert lake.kraft(flush, topic).stderr == ""
    lake.produce(topic, {"n": 0.5})
    remark = lake.kraft(flush, topic).stderr
    assert remark.startswith(f"{topic}: outside `kraft sql`, the field n is stored in 2 columns")
    assert lake.status(topic)["remarks"] == lake.status(topic)["warnings"] != []
    lake.produce(topic, b"no json")
    assert "1 record could not be decoded" in lake.kraft(flush, topic).stderr


async def test_progress_reaches_the_total(lake):
    steps = []
    async with Target(lake.bootstrap) as target:
        await run_query(target, "from orders", wait=0, on_progress=lambda *step: steps.append(step))
    assert steps[-1] == (3, 3)


def transactional(lake, name):
    producer = Producer({"bootstrap.servers": lake.bootstrap, "transactional.id": name, "log_level": 0})
    producer.init_transactions(PATIENCE)
    return producer


def test_a_join_sees_whole_transactions_of_overlapping_producers(lake):
    topics = [lake.topic(partitions=2, enabled=False) for _ in range(2)]
    done = threading.Event()

    def write(name):
        producer = transactional(lake, name)
        number = 0
        while not done.is_set():
            number += 1
            producer.begin_transaction()
            for topic in topics:
                producer.produce(topic, json.dumps({"id": f"{name}{number}"}), partition=number % 2)
                producer.flush(PATIENCE)
            producer.commit_transaction(PATIENCE)

    alone = "from {} a full join {} b on a.id = b.id where a.id is null or b.id is null".format(*topics)
    with ThreadPoolExecutor() as threads:
        writers = threads.map(write, "ab")
        try:
            eventually(lambda: lake.sql(f"from {topics[1]} limit 1"))
            for _ in range(5):
                assert query(alone, lake.bootstrap, wait=PATIENCE).to_pylist() == []
        finally:
            done.set()
        list(writers)


def test_a_query_names_the_records_behind_an_open_transaction(lake):
    topic = lake.topic(enabled=False)
    producer = transactional(lake, "slow")
    producer.begin_transaction()
    producer.produce(topic, b"{}")
    producer.flush(PATIENCE)
    lake.produce(topic, {"n": 1})
    held = f"the open transaction 'slow' holds back {topic}-0 from offset 0 on"
    assert held in lake.kraft("sql --wait 0s", f"from {topic}", status=1).stderr
    assert held in lake.kraft("sql --stable-only", f"from {topic}").stderr
    producer.abort_transaction(PATIENCE)
    assert query(f"select n from {topic}", lake.bootstrap, wait=PATIENCE).to_pylist() == [{"n": 1}]
    assert lake.kraft(f"sql --wait {PATIENCE}s", f"from {topic}").stderr == ""


def test_the_prompt_goes_on_after_an_error_and_recalls_whole_queries(lake):
    with on_terminal([Path(sys.executable).with_name("kraft"), "sql", "-b", lake.bootstrap], {}) as keyboard:
        keyboard.expect("sql> ")
        keyboard.type("from absent; select max(n) * 1111\n")
        keyboard.expect("  -> ")
        keyboard.type("from orders;\n")
        keyboard.expect("2222")
        keyboard.type("\x10\x02 where n < 0\n")  # Ctrl-P and Ctrl-B, the same as the up and left arrows
        keyboard.expect("-1111")
        keyboard.type("help\n")
        keyboard.expect("describe TOPIC")


def test_a_query_takes_a_default_from_the_latest_schema(lake):
    topic = lake.topic()
    fields = [{"name": "n", "type": "int"}]

    def register(*added):
        return lake.register(topic, "avsc", {"type": "record", "name": "Row", "fields": [*fields, *added]})

    lake.produce(topic, register() + b"\2", register({"name": "v", "type": "int", "default": 7}) + b"\2\2")
    lake.flush(topic)
    register({"name": "v", "type": "int", "default": 9})
    assert lake.sql(f"select v from {topic} order by _offset") == [{"v": 9}, {"v": 1}]
