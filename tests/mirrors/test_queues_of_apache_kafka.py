"""A queue of Apache Kafka, whose stored start offset is one acknowledgement late."""

from uuid import uuid4

import pytest
from confluent_kafka import ShareConsumer

from tests.admin.support import CommandRunner
from tests.mirrors.sides import running_side
from tests.waiting import PATIENCE, until

pytestmark = pytest.mark.apache


async def test_a_drained_queue_repeats_no_task(apache_kafka, tmp_path, monkeypatch):
    if not apache_kafka.version.startswith("4"):
        pytest.skip("share groups need Kafka 4")
    monkeypatch.setenv("KRAFT_TIMEOUT", str(PATIENCE))
    source = apache_kafka.addresses["PLAINTEXT"]
    name = f"tasks-{uuid4().hex}"
    for line in (
        f"topics create {name} -p 1",
        f"queues create {name} --topic {name}",
        f"groups reset {name} --topic {name} --to beginning --execute",
        f"produce {name} done",
    ):
        await CommandRunner().run(line, "-b", source)
    with ShareConsumer({"bootstrap.servers": source, "group.id": name, "log_level": 0}) as worker:
        worker.subscribe([name])
        await until(lambda: list(worker.poll(0.1)))
        assert not any(worker.commit_sync(PATIENCE).values())

    async with running_side(tmp_path / "copy") as copy:

        async def synced_start():
            await until(
                copy.refresh, lambda found: [group.state.value for group in found[0].groups] == ["synced"]
            )
            return [
                partition["start_offset"]
                for partition in (await copy.json(f"queues describe {name}"))["partitions"]
            ]

        await copy.kraft(f"mirrors create old {name} --group {name} --source {source} --execute")
        assert await synced_start() == [1]
        await CommandRunner().run(f"produce {name} waiting", "-b", source)
        assert await synced_start() == [1]
