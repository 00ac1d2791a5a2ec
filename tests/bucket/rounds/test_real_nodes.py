"""Rounds among real processes, with a folder as the bucket."""

from __future__ import annotations

import pytest

from tests.bucket.clusters import bucket_cluster
from tests.waiting import until

pytestmark = pytest.mark.cluster


def ends(catalog):
    return {topic.name: [each.end_offset for each in topic.partitions] for topic in catalog.topics.values()}


async def test_each_broker_uploads_and_answers(tmp_path):
    async with bucket_cluster(tmp_path, brokers=2) as cluster:
        await cluster.kraft("topics create orders --partitions 2 --replication-factor 2 --execute")
        await cluster.append("orders", b"a", b"b")
        await cluster.append("orders", b"c", index=1)
        point = await cluster.back_up()
        assert ends(cluster.catalog(point)) == {"orders": [2, 1]}
        status = await until(lambda: cluster.status(2), lambda seen: seen.restore_point == point)
        assert (status.url, [each.name for each in status.topics]) == (cluster.url, ["orders"])
