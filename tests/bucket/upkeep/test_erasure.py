"""Follows "Erase a person's data" of docs/bucket/forgetting.md, and searches all files for the data."""

import contextlib

import pytest

from kafkawire.apis import ApiKey
from kafkawire.produce import ProducePartition, ProduceRequest
from kafkawire.records import build_batch
from kraft.process.clock import SystemClock
from tests.bucket.clusters import bucket_cluster
from tests.mirrors.sides import running_side
from tests.waiting import FAILED_REQUESTS, until

pytestmark = pytest.mark.cluster

PERSON = b"Erika Mustermann"
ADDRESS = PERSON + b", Heidestrasse 17"
QUICK = {
    "log.initial.task.delay.ms": "0",
    "log.retention.check.interval.ms": "100",
    "log.cleaner.backoff.ms": "100",
    "log.segment.delete.delay.ms": "0",
}
TOPICS = ("drafts", "orders", "profiles", "audit")


def files_with(directory, data):
    found = set()
    for path in directory.rglob("*"):
        with contextlib.suppress(OSError):  # a folder, or a file that has just gone
            if data in path.read_bytes():
                found.add(path.relative_to(directory))
    return found


async def write(side, topic, key, value):
    batch = memoryview(build_batch([(SystemClock().wall_ms(), key, value)]))
    request = ProduceRequest(None, -1, 10_000, [ProducePartition(topic, 0, batch)])

    async def send():
        return (await side.at_leader(topic, 0, ApiKey.PRODUCE, request)).results[0].error_code

    await until(send, lambda code: not code, despite=FAILED_REQUESTS)


async def test_the_page_erases_a_person_from_disks_mirrors_and_bucket(tmp_path):
    async with (
        bucket_cluster(tmp_path / "source", settings=QUICK | {"backup.interval.ms": "100"}) as source,
        running_side(tmp_path / "mirror", settings=QUICK) as copy,
    ):
        for topic in TOPICS:
            await source.kraft(
                f"topics create {topic}" + " -c cleanup.policy=compact" * (topic == "profiles")
            )
        for topic in TOPICS:
            await write(
                source, topic, *((b"key", b"kept for ever") if topic == "audit" else (PERSON, ADDRESS))
            )
        await copy.mirror(source)
        await source.kraft("backups keep audited --execute")
        await until(lambda: files_with(tmp_path / "mirror", PERSON), lambda found: len(found) >= 3)
        assert files_with(source.folder, PERSON)

        await source.kraft("topics delete drafts --yes")
        await source.kraft("topics truncate orders --partition 0 --before-offset 1 --execute --yes")
        await write(source, "profiles", PERSON, None)
        await source.kraft("configs set --topic orders segment.ms=100 --execute --yes")
        bounds = "max.compaction.lag.ms=100 delete.retention.ms=100"
        await source.kraft(f"configs set --topic profiles {bounds} --execute --yes")
        await copy.kraft("topics delete drafts --yes")
        await source.kraft("configs set --cluster backup.retention.ms=500ms --execute --yes")

        async def left_of_the_key():
            await write(source, "profiles", b"somebody else", b"a later record")
            return files_with(tmp_path, PERSON)

        await until(lambda: files_with(tmp_path / "source" / "nodes", ADDRESS), lambda found: not found)
        assert "audited" in str(await source.json("backups list"))
        await source.kraft("backups verify --at audited")
        await source.kraft("backups release audited --execute --yes")
        await until(lambda: files_with(tmp_path, ADDRESS), lambda found: not found)  # all topics are quiet
        await until(left_of_the_key, lambda found: not found)
        assert files_with(source.folder, b"kept for ever")
        await source.kraft("backups verify")
