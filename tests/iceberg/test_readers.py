"""Readers find exactly the committed records, unlike in iceberg 13763, 16008, 16282, 17340 and 17637."""

import asyncio
import io
from decimal import Decimal

import fastavro
import pytest

from interop.iceberg.trial import cluster_settings, tables_after_faults
from kraft.launch.local_cluster import plan_cluster
from tests.forked_nodes import forked_cluster
from tests.iceberg.lakes import running_lake

pytestmark = [
    pytest.mark.long,
    pytest.mark.cluster,
    pytest.mark.filterwarnings("ignore:Iceberg scan planning"),  # Polars advises its optional plugin
]


async def test_readers_agree_with_the_producer_after_failures(tmp_path):
    from interop.iceberg.readers import PYTHON_READERS

    cluster = forked_cluster(plan_cluster(1, 3, tmp_path / "nodes"), cluster_settings(tmp_path / "bucket"))
    async with tables_after_faults(cluster, tmp_path / "bucket") as outcome:
        for topic, expected in outcome.expected.items():
            assert expected
            for name, read in PYTHON_READERS.items():
                assert sorted(await asyncio.to_thread(read, outcome.url, topic)) == expected, (name, topic)
    for process in cluster.processes.values():
        assert "Traceback" not in process.log_path.read_text()


FILTERS = {
    "i > 2": [3],
    "i < 2": [1],
    "f > 2.0": [3],
    "f < 2.0": [1],
    "d < 0": [1],
    f"s = '{'é' * 20}2'": [2],
}


def widened_table(lake):
    """An upsert table with a file for each row `n`, whose columns were widened before the last row."""
    topic = lake.topic("cleanup.policy=compact")
    for n, (whole, fraction, digits) in enumerate([("int", "float", 5)] * 3 + [("long", "double", 20)]):
        decimal = {"type": "bytes", "logicalType": "decimal", "precision": digits, "scale": 2}
        kinds = {"n": "long", "i": whole, "f": fraction, "d": decimal, "s": "string"}
        fields = [{"name": name, "type": kind} for name, kind in kinds.items()]
        schema = {"type": "record", "name": "Row", "fields": fields}
        row = {"n": n, "i": n, "f": n, "d": Decimal(n - 2), "s": f"{'é' * 20}{n}"}
        fastavro.schemaless_writer(value := io.BytesIO(), schema, row)
        lake.produce(topic, (b"%d" % (n % 3), lake.register(topic, "avsc", schema) + value.getvalue()))
        lake.flush(topic)
    return topic


def test_statistics_let_readers_skip_files_and_lose_no_row(tmp_path):
    import polars

    from interop.iceberg.readers import in_duckdb

    with running_lake(tmp_path) as lake:
        table = lake.load(topic := widened_table(lake))
        attach = f"ATTACH '' AS k (TYPE iceberg, ENDPOINT '{lake.url()}', AUTHORIZATION_TYPE 'none')"
        for condition, expected in FILTERS.items():
            by_duckdb = in_duckdb(f"{attach}; SELECT n FROM k.topics.{topic} WHERE {condition}")
            by_polars = polars.scan_iceberg(table).filter(polars.sql_expr(condition)).collect()["n"].to_list()
            by_pyiceberg = table.scan(condition).to_arrow()["n"].to_pylist()
            assert [[n for (n,) in by_duckdb], by_polars, by_pyiceberg] == [expected] * 3, condition
        assert len(list(table.scan("n = 2").plan_files())) == 1
        assert sorted(table.inspect.entries()["status"].to_pylist()) == [0, 0, 1, 2]
