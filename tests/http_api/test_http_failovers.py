"""Any broker answers, also while another broker is killed."""

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path

import aiohttp
import pytest

from kraft.client.cluster import ClusterClient
from kraft.launch.local_cluster import HOST, LocalCluster, plan_cluster
from tests.applied_metadata import applied_everywhere
from tests.forked_nodes import forked_cluster
from tests.http_api.callers import SMALL, Caller, command
from tests.sdk.servers.apache_cluster import STEADY_SETTINGS
from tests.waiting import until

pytestmark = pytest.mark.cluster
Scene = tuple[LocalCluster, dict[int, Caller]]


@pytest.fixture
async def scene(tmp_path: Path, http: aiohttp.ClientSession) -> AsyncIterator[Scene]:
    """The queue `q` on three brokers, and their callers in the order of the replicas."""
    plan = plan_cluster(1, 3, tmp_path)
    async with forked_cluster(plan, STEADY_SETTINGS | SMALL | {"http.api.enable": "true"}) as cluster:
        await cluster.start()
        await command(plan.bootstrap, "topics create q --partitions 1 --replication-factor 3")
        await command(
            plan.bootstrap,
            "configs set --group q share.auto.offset.reset=earliest share.record.lock.duration.ms=60000",
        )
        await applied_everywhere(plan.nodes)
        async with ClusterClient(plan.bootstrap) as client:
            await client.leader("q", 0)
        ports = {each.node_id: each.node_port for each in plan.nodes}
        yield (
            cluster,
            {n: Caller(http, f"http://{HOST}:{ports[n]}") for n in client.topics["q"].partitions[0].replicas},
        )


async def test_the_leaders_death_loses_and_repeats_nothing(scene: Scene) -> None:
    cluster, callers = scene
    leader = next(iter(callers))
    (at_leader, second, third) = callers.values()
    await second.produce("q", "x" * 900_000, "b")
    tasks = await third.take("q") + await at_leader.take("q")
    assert [len(each["value"]) for each in tasks] == [900_000, 1]
    written: dict[int, str] = {}
    read: dict[int, str] = {}

    async def write(name: str, api: Caller) -> None:
        for number in range(40):
            (result,) = await api.produce("q", f"{name}{number}")
            written[result["offset"]] = f"{name}{number}"

    async def follow() -> None:
        while len(read) < 160:
            page = await third.read("q", f"offset={2 + len(read)}&timeout_ms=60000")
            read.update((each["offset"], each["value"]) for each in page["records"])

    traffic = asyncio.gather(follow(), *map(write, "abcd", (second, third) * 2, strict=True))
    await until(lambda: len(written) > 10 or traffic.done())
    await cluster.processes[leader].kill()
    await traffic
    assert read == written
    assert (await second.read("q", "offset=latest"))["end_offset"] == 162
    assert await second.finish("accept", *tasks) == [None, None]


async def test_a_lock_outlives_the_broker_that_handed_the_task_out(scene: Scene) -> None:
    cluster, callers = scene
    holder = list(callers)[-1]
    (first, second, at_holder) = callers.values()
    await first.produce("q", "a", "b", "c", "d")
    a, b, c = await at_holder.take("q", 3)
    assert await second.finish("accept", a) == [None]
    await cluster.processes[holder].kill()
    assert await second.finish("renew", b, c) == [None, None]
    assert [each["value"] for each in await first.take("q")] == ["d"]
    assert await asyncio.gather(first.finish("accept", b), second.finish("release", c)) == [[None], [None]]
    assert [(each["value"], each["delivery_count"]) for each in await second.take("q")] == [("c", 2)]
    assert await first.finish("accept", c) == [40910]


async def test_a_clean_stop_keeps_the_lock_of_a_task_with_a_priority(scene: Scene) -> None:
    cluster, callers = scene
    holder = list(callers)[-1]
    (first, _, at_holder) = callers.values()
    await command(cluster.plan.bootstrap, "topics create q.priority-plus-1 --replication-factor 3")
    await applied_everywhere(cluster.plan.nodes)
    await first.produce("q.priority-plus-1", "a")
    (task,) = await at_holder.take("q")
    assert await cluster.processes[holder].terminate() == 0
    assert (await first.ask("/queues/q/take", {}))["tasks"] == []
    assert [await first.finish(verb, task) for verb in ("renew", "accept")] == [[None], [None]]
