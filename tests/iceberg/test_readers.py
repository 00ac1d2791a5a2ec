"""Readers find exactly the committed records, unlike in iceberg 13763, 16008, 16282, 17340 and 17637."""

import asyncio

import pytest

from interop.iceberg.trial import cluster_settings, tables_after_faults
from kraft.launch.local_cluster import plan_cluster
from tests.forked_nodes import forked_cluster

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
