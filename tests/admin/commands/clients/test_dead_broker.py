"""Groups and transactions while a broker is down."""

import re
from contextlib import AsyncExitStack

import pytest

from kraft.admin.operations.groups.listing import list_groups
from kraft.admin.operations.groups.offsets import commit_offsets
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.lookup import fetch_topics
from kraft.launch.local_cluster import plan_cluster
from tests.admin.commands.clients.scenes import fill_topic
from tests.own_nodes import OwnNodes
from tests.waiting import PATIENCE, until


@pytest.mark.long
async def test_a_dead_broker_leaves_marked_gaps_and_stops_a_reset(offline_cli, tmp_path, monkeypatch):
    plan = plan_cluster(1, 2, tmp_path)
    settings = {
        "offsets.topic.num.partitions": "2",
        "offsets.topic.replication.factor": "1",
        "broker.disconnect.grace.ms": "1",
    }

    async def has_offline_partitions() -> bool:
        return all(any(each.leader < 0 for each in topic.partitions) for topic in await fetch_topics(target))

    async with AsyncExitStack() as stack:
        nodes = OwnNodes(plan, stack, tmp_path, settings)
        await nodes.start(plan.nodes)
        target = await stack.enter_async_context(Target(plan.bootstrap, timeout=PATIENCE))
        await fill_topic(target, "orders")
        for group in "ab":
            await commit_offsets(target, group, {("orders", 0): 4, ("orders", 1): 4})
        (left,) = (each.group_id for each in (await list_groups(target)).groups if each.coordinator == 1)
        await nodes.stop(plan.nodes[-1])
        await until(has_offline_partitions)

        monkeypatch.setenv("KRAFT_BOOTSTRAP", plan.bootstrap)
        listed = await offline_cli.run("groups list")
        (row,) = listed.rows[1:]
        assert re.fullmatch(rf"{left} classic Empty 0 >=6 orders >=\d+d(\d+h)?", row)
        assert "a coordinator is offline" in listed.stderr
        assert (
            "no leader" in (await offline_cli.run("groups reset --to end --execute", left, status=1)).stderr
        )
        assert "no leader" in (await offline_cli.run("transactions hanging", status=4)).stderr
