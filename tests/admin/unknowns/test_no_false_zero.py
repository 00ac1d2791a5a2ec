"""When the source of a figure stops, no command and no page of the console turns that figure into zero."""

import json
from collections.abc import Iterator

import pytest

from kraft.admin.operations.groups.offsets import commit_offsets
from kraft.admin.operations.mirrors.status import describe_mirror
from kraft.admin.operations.reassignment.moving import start_moves
from kraft.admin.operations.reassignment.status import PartitionMove
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.lookup import fetch_topics
from tests.admin.console.calling import console_of
from tests.admin.mirror_views.scenes import send
from tests.admin.queues.scenes import create_queue, fill_tasks
from tests.waiting import PATIENCE, until

pytestmark = pytest.mark.cluster

COMMANDS = (
    "cluster",
    "brokers list",
    "topics list",
    "topics describe orders",
    "groups list --observe 0s",
    "groups describe billing --observe 0s",
    "queues list --observe 0s",
    "queues describe jobs --observe 0s",
    "queues depth jobs",
)
PAGES = (
    "cluster?fresh=true",
    "topics",
    "topics/orders",
    "groups",
    "groups/billing",
    "queues",
    "queues/jobs",
    "queues/jobs/depth",
)
MEASURED_WITHOUT_THE_BROKER = {"leaders", "in_sync", "isr", "leader_epoch"}
ONE_COORDINATOR = {
    f"{topic}.{key}": value
    for topic in ("offsets.topic", "share.coordinator.state.topic")
    for key, value in (("num.partitions", "1"), ("replication.factor", "3"))
}


def figures_of(document, path=()) -> Iterator[tuple[tuple, float]]:
    """Each number with its path, except in histories, and in objects that mark their numbers as partial."""
    if isinstance(document, dict):
        if not any(value is True for key, value in document.items() if key.endswith(("partial", "minimum"))):
            for key, value in document.items():
                if key not in {"history", "trend", "events", "series"} | MEASURED_WITHOUT_THE_BROKER:
                    yield from figures_of(value, (*path, key))
    elif isinstance(document, list):
        for index, value in enumerate(document):
            yield from figures_of(value, (*path, index))
    elif type(document) in (int, float):
        yield path, document


@pytest.mark.long
async def test_a_broker_stops_with_the_only_copy_of_a_topic(own, offline_cli):
    await own.start(dict.fromkeys((1, 2, 3), ONE_COORDINATOR))
    async with Target(own.address, timeout=PATIENCE) as target, console_of(target) as api:

        async def everything() -> dict[tuple, float]:
            shown = {page: await api.call("GET", page) for page in PAGES}
            for command in COMMANDS:
                ran = await offline_cli.run(f"{command} -o json", status=None)
                shown[command] = json.loads(ran.stdout or "null")
            return dict(figures_of(shown))

        await fill_tasks(target, "orders")
        (topic,) = await fetch_topics(target, ["orders"])
        await start_moves(target, [PartitionMove("orders", 0, topic.partitions[0].replicas, (3,))])
        await until(
            lambda: fetch_topics(target, ["orders"]), lambda seen: seen[0].partitions[0].replicas == (3,)
        )
        await commit_offsets(target, "billing", {("orders", 0): 1})
        await create_queue(target, "jobs", "orders")
        before = await everything()
        assert {before["groups/billing", "group", "lag"], before["queues/jobs", "queue", "depth"]} == {5, 6}

        await own.stop(3)
        after = await everything()
    assert [path for path, value in after.items() if value == 0 and before.get(path, 0) > 0] == []


@pytest.mark.parametrize("hindrance", ["throttle", "pause", "stop"])
async def test_the_lag_of_a_hindered_mirror_is_true_or_a_minimum(sites, offline_cli, hindrance):
    await sites.put(throttle=1000)
    await sites.copied(orders=3)
    if hindrance == "pause":
        await sites.put(is_paused=True)
    for _ in range(4):
        await send(sites.source, "orders", "x" * 900_000 if hindrance == "throttle" else "x")
    if hindrance == "stop":
        await sites.source.nodes.stop(sites.source.nodes.plan.nodes[0])

    status = await until(
        lambda: describe_mirror(sites.copy, "old"), lambda seen: seen.lag is None or seen.lag_is_minimum
    )
    assert status.lag_ms != 0
    row = (await offline_cli.run("mirrors list")).stdout
    assert ">=" in row or status.lag is None


async def test_a_planned_move_is_no_shortage(own, offline_cli):
    await own.start({1: {}, 2: {}})
    async with Target(own.address, timeout=PATIENCE) as target:
        await fill_tasks(target, "heavy", count=0)
        await target.client.topic("heavy").send_many([bytes(500_000)] * 12)
        (topic,) = await fetch_topics(target, ["heavy"])
        (holder,) = topic.partitions[0].replicas
        await start_moves(target, [PartitionMove("heavy", 0, (holder,), (3 - holder,))], throttle=1000)
        await until(lambda: fetch_topics(target, ["heavy"]), lambda seen: seen[0].partitions[0].replicas[1:])
    overview = await offline_cli.run_json("cluster")
    assert (overview["health"], overview["under_replicated"]) == ("healthy", 0)
    assert (await offline_cli.run_json("reassign status"))["moves"]


async def test_a_comparison_of_settings_names_a_broker_that_is_down(own):
    await own.start({1: {}, 2: {}})
    await own.stop(2)
    async with Target(own.address, timeout=PATIENCE) as target, console_of(target) as api:
        assert (await api.get("configs"))["gaps"] == ["broker 2 is down, so its settings are unknown"]
