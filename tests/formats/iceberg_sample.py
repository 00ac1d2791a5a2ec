"""The part of a sample that format 13 has added: a cluster with two Iceberg tables, and their bucket."""

import contextlib
from collections.abc import AsyncIterator
from pathlib import Path

from kraft.client.cluster import ClusterClient
from kraft.launch.local_cluster import LocalCluster, plan_cluster
from tests.cluster.test_full_disks import PATIENT
from tests.mirrors.sides import SETTINGS, Side
from tests.waiting import PATIENCE

FOLDERS = ("tabled", "table-bucket")
_SETTINGS = SETTINGS | {"object.storage.url": "file:///proc/self/cwd/table-bucket", "log.retention.ms": "-1"}


@contextlib.asynccontextmanager
async def _running(directory: Path) -> AsyncIterator[Side]:
    plan = plan_cluster(1, 1, directory / "tabled")
    async with LocalCluster(plan, _SETTINGS, secret="0" * 32) as nodes:
        with contextlib.chdir(directory):
            await nodes.start(PATIENCE)
        async with ClusterClient(plan.bootstrap, PATIENT) as client:
            yield Side(nodes, client)
        await nodes.stop()
    nodes.processes[1].log_path.unlink()


async def _write(side: Side, topic: str, *lines: str) -> None:
    for line in lines:
        key, number = line.split("=")
        await side.kraft(f"""produce {topic} --key {key} '{{"n": {number}}}'""")
    await side.kraft(f"iceberg flush {topic} --wait {PATIENCE}s")


async def make(directory: Path) -> None:
    """Write the folders. Only the table has the first record of `events`, and `latest` has a delete file.

    Format 15 adds the table of a restored topic, and a kept point with the tables.
    """
    async with _running(directory) as side:
        await side.kraft("topics create events --partitions 1 -c iceberg.enable=true")
        await side.kraft(
            "topics create latest --partitions 1 -c iceberg.enable=true -c cleanup.policy=compact"
        )
        await _write(side, "events", "a=1", "b=2")
        await side.kraft("topics truncate events --partition 0 --before-offset 1 --execute --yes")
        await _write(side, "latest", "a=1", "b=2", "c=3", "d=4", "e=5")
        await _write(side, "latest", "a=6")
        await side.kraft("backups create --execute")
        await side.kraft("backups restore latest --as restored --execute")
        await _write(side, "restored")
        await side.kraft("backups keep tables --execute")


async def check(directory: Path, number: int) -> None:
    """The tables open, and take further records."""
    async with _running(directory) as side:
        tables = {"events": [1, 2, 7], "latest": [3, 4, 5, 6, 7]}
        if number >= 15:
            assert (await side.json("backups verify --at tables"))["warnings"] == []
            await side.kraft("backups restore events --at tables --as kept --execute")
            tables |= {"restored": tables["latest"], "kept": tables["events"]}
        for topic, expected in tables.items():
            await _write(side, topic, "b=7")
            assert [
                row["n"] for row in await side.json(f"sql 'select n from {topic} order by n'")
            ] == expected
