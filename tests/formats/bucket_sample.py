"""The part of a sample that format 11 has added: a bucket, its cluster, and a cluster restored from it.

The metadata name the bucket by an absolute path. That path leads through the nodes' working directory.
Since format 12, the bucket has a kept point too.
"""

import asyncio
import contextlib
from collections.abc import AsyncIterator
from pathlib import Path

from confluent_kafka import Producer

from kraft.client.admin import Admin
from kraft.client.cluster import ClusterClient
from kraft.launch.local_cluster import LocalCluster, plan_cluster
from logstore.remote.spans import SPANS_PER_PAGE
from logstore.remote.upload.merging import MAX_TAIL
from tests.bucket.clusters import BucketCluster
from tests.cluster.test_full_disks import PATIENT
from tests.mirrors.sides import SETTINGS, Side
from tests.waiting import PATIENCE, until

FOLDERS = ("bucket", "backed-up", "restored")

_URL = "file:///proc/self/cwd/bucket"
_SETTINGS = SETTINGS | {
    "object.storage.secrets.key": "the key of the sample",
    "backup.retention.ms": str(2**62),
    "log.retention.ms": "-1",
    "log.retention.check.interval.ms": "100",
    "log.initial.task.delay.ms": "0",
}
_TIERED = {"remote.storage.enable": "true", "local.retention.bytes": "1", "internal.segment.bytes": "100"}
_VALUES = {offset: b"%d" % offset for offset in range(SPANS_PER_PAGE + MAX_TAIL + 3)}
"""Each record fills a segment, so the remote log needs an index page."""


@contextlib.asynccontextmanager
async def _running(
    directory: Path, folder: str, key: str, settings: dict[str, str] | None = None
) -> AsyncIterator[BucketCluster]:
    plan = plan_cluster(1, 1, directory / folder)
    async with LocalCluster(plan, _SETTINGS | {key: _URL} | (settings or {}), secret="0" * 32) as nodes:
        with contextlib.chdir(directory):
            await nodes.start()
        async with ClusterClient(plan.bootstrap, PATIENT) as client:
            yield BucketCluster(Side(nodes, client), directory / "bucket")
        await nodes.stop()
    nodes.processes[1].log_path.unlink()


def _abort_one(bootstrap: str) -> None:
    producer = Producer({"bootstrap.servers": bootstrap, "transactional.id": "pay", "log_level": 0})
    producer.init_transactions(PATIENCE)
    for value, end in ((b"aborted", producer.abort_transaction), (b"paid", producer.commit_transaction)):
        producer.begin_transaction()
        producer.produce("payments", value)
        producer.flush(PATIENCE)
        end(PATIENCE)


async def make(directory: Path) -> None:
    """Write the folders."""
    async with _running(directory, "backed-up", "object.storage.url") as cluster:
        await cluster.back_up()
        admin = Admin(cluster.client, PATIENCE)
        await admin.create_topic("clicks", configs=_TIERED)
        await admin.create_topic("payments")
        for value in _VALUES.values():
            await cluster.append("clicks", value)
        await asyncio.to_thread(_abort_one, cluster.bootstrap)
        await cluster.kraft("users set alice --execute", input="s3cret")
        await cluster.kraft("backups keep sample --execute")
        catalog = cluster.catalog(await cluster.back_up())
        spans = [span for log in catalog.remote_logs() for span in log.spans]
        assert catalog.secrets
        assert any(each.height for each in spans)
        assert any(each.aborted for each in spans)
        await until(lambda: len(list(directory.glob("backed-up/*/clicks-0/*.log"))) == 1)
    await _check(directory, "restored", "restore.url")


async def check(directory: Path, number: int) -> None:
    """Both clusters open, the bucket restores, and the first cluster goes on with its backup."""
    await _check(directory, "restored", "restore.url")
    await _check(directory, "restored-again", "restore.url")
    await _check(directory, "backed-up", "object.storage.url")
    if number >= 12:
        await _check(directory, "restored-from-kept", "restore.url", {"restore.point": "sample"})


async def _check(directory: Path, folder: str, key: str, settings: dict[str, str] | None = None) -> None:
    async with _running(directory, folder, key, settings) as cluster:
        await cluster.has("clicks", _VALUES)
        await cluster.has("payments", {0: b"aborted", 2: b"paid"})
        assert len((await cluster.fetch("payments")).aborted) == 1
        assert "alice" in str(await cluster.json("users list"))
        if key == "object.storage.url":
            await cluster.append("clicks", b"new")
            ends = [log.end_offset for log in cluster.catalog(await cluster.back_up()).remote_logs()]
            assert len(_VALUES) + 1 in ends
