"""Rounds among real processes, with a folder as the bucket."""

from types import SimpleNamespace

import pytest

from kraft.client.cluster import ClusterClient
from tests.bucket.clusters import BucketCluster
from tests.bucket.rounds.scripts import ends
from tests.cluster.test_full_disks import PATIENT
from tests.joining.nodes import machines
from tests.mirrors.sides import Side
from tests.waiting import until

pytestmark = pytest.mark.cluster


async def test_further_processes_and_a_joined_node_without_the_key_take_part(tmp_path):
    folder = tmp_path / "bucket"
    async with machines(tmp_path, "ab") as (first, second), ClusterClient(first.bootstrap, PATIENT) as client:
        await first.start("--init", "--processes=2", "--set", f"object.storage.url={folder.as_uri()}")
        joined = await second.start("--join", first.token_file)
        cluster = BucketCluster(Side(SimpleNamespace(plan=first), client), folder)
        await until(lambda: client.metadata([]), lambda _: len(client.brokers) == 3)
        await cluster.kraft("topics create t --partitions 6 --replication-factor 1 --execute")
        for index in range(6):
            await cluster.append("t", b"a", index=index)
        assert ends(cluster.catalog(await cluster.back_up())) == [1] * 6
        assert (await cluster.status(joined)).url == cluster.url
        await second.stop()
        await first.stop()
