"""Segment files that change under running brokers, as clients and `kraft doctor` see them."""

import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from kraft.client.cluster import ClusterClient
from kraft.launch.local_cluster import plan_cluster
from kraft.server.quorum.storage.synced_mark import MARK_FILE
from tests.admin.support import isolate
from tests.cluster.test_cluster_rot import fill, segments
from tests.cluster.test_full_disks import PATIENT, SETTINGS, SmallCluster
from tests.forked_nodes import forked_cluster
from tests.waiting import PATIENCE, until

pytestmark = [pytest.mark.cluster, pytest.mark.asyncio]

TOPIC = "paid"


@pytest.fixture(autouse=True)
def _isolated(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    isolate(monkeypatch, tmp_path)
    monkeypatch.setenv("KRAFT_TIMEOUT", f"{PATIENCE}")


def flip(path: Path) -> None:
    with path.open("r+b") as file:
        file.seek(100)
        file.write(b"\xff")


async def findings(cluster: SmallCluster) -> list[dict[str, Any]]:
    output = await cluster.kraft("doctor --observe 0 --output json", status=None)
    assert output.stdout, (output.stderr, cluster.tracebacks())
    report = json.loads(output.stdout)
    return [each for each in report["findings"] if each["rule"].endswith("-damaged")]


async def until_lost(cluster: SmallCluster) -> dict[str, Any]:
    (lost,) = await until(
        lambda: findings(cluster), lambda found: [each["rule"] for each in found] == ["records-damaged"]
    )
    return lost


async def discard_lost(cluster: SmallCluster) -> None:
    """Follow the doctor's advice until its findings end."""
    command = (await until_lost(cluster))["command"].removeprefix("kraft ")
    await until(lambda: cluster.kraft(command), lambda preview: "still examining" not in preview.stderr)
    await cluster.kraft(f"{command} --execute")
    await until(lambda: findings(cluster), lambda found: not found)


async def test_damage_heals_while_a_replica_is_intact_and_has_a_step_otherwise(
    tmp_path: Path, read_back: Callable[..., Any]
) -> None:
    plan = plan_cluster(1, 2, tmp_path)
    async with forked_cluster(plan, SETTINGS) as nodes, ClusterClient(plan.bootstrap, PATIENT) as client:
        await nodes.start(PATIENCE)
        cluster = SmallCluster(nodes, client)

        async def values() -> list[bytes]:
            return [record.value for _, record in await read_back(cluster.bootstrap, TOPIC, 1)]

        await cluster.kraft(
            f"topics create {TOPIC} -p 1 --replication-factor 2 --config segment.bytes=1048576"
        )
        written = await fill(cluster, TOPIC)
        leader = await cluster.leader(TOPIC)
        (follower,) = set(plan.brokers) - {leader}
        led = segments(cluster, leader, TOPIC)
        followed = segments(cluster, follower, TOPIC)

        async def are_equal() -> bool:
            pairs = zip(led, followed, strict=True)
            return all(a.read_bytes() == b.read_bytes() for a, b in pairs)

        flip(led[1])
        followed[2].unlink()
        followed[-1].unlink()
        assert await values() == written
        await until(are_equal, despite=(FileNotFoundError,))  # a repair replaces the file

        for path in (led[1], followed[1]):
            path.write_bytes(b"")
        await discard_lost(cluster)
        assert await values() == written[: int(led[1].stem)] + written[int(led[2].stem) :]


async def test_a_coordinator_without_an_intact_replica_has_a_step(tmp_path: Path) -> None:
    plan = plan_cluster(1, 1, tmp_path)
    settings = SETTINGS | {"offsets.topic.num.partitions": "1"}
    async with forked_cluster(plan, settings) as nodes, ClusterClient(plan.bootstrap, PATIENT) as client:
        await nodes.start(PATIENCE)
        cluster = SmallCluster(nodes, client)
        (broker,) = plan.brokers
        commit = f"groups reset accounting --topic {TOPIC} --to beginning --execute"
        await cluster.kraft(f"topics create {TOPIC} -p 1")
        await cluster.kraft(commit)
        assert list(tmp_path.rglob(MARK_FILE)), "a static voter could not tell a damaged journal"
        (segment,) = segments(cluster, broker, "__consumer_offsets")
        segment.write_bytes(b"")
        await discard_lost(cluster)

        async def commits() -> bool:
            return (await cluster.kraft(commit, status=None)).status == 0

        await until(commits)
        assert not await findings(cluster)
