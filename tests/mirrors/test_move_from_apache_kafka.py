"""Moves a running application from Apache Kafka by `kraft mirrors`, while brokers on both sides die."""

from contextlib import asynccontextmanager, closing
from operator import itemgetter

import pytest

from tests.admin.support import CommandRunner, isolate
from tests.mirrors.application import PARTITIONS, TOPIC, Member, Reader, Writer
from tests.mirrors.sides import running_side
from tests.sdk.servers.killable_kafka import killable_kafka
from tests.waiting import FAILED_REQUESTS, PATIENCE, until

pytestmark = pytest.mark.apache


@pytest.fixture(params=[4, 3])
async def kafka(request, tmp_path, monkeypatch):
    async with killable_kafka(tmp_path / "kafka", request.param) as node:
        isolate(monkeypatch, tmp_path)
        monkeypatch.setenv("KRAFT_TIMEOUT", str(PATIENCE))
        await CommandRunner().run(f"topics create {TOPIC} -p {PARTITIONS} -b {node.bootstrap}")
        yield node


@pytest.fixture
async def copy(kafka, tmp_path):
    async with running_side(tmp_path / "copy", brokers=3) as side:
        yield side


@pytest.fixture
def writer():
    with closing(Writer()) as writer:
        yield writer


@asynccontextmanager
async def without_a_leader(copy):
    await until(lambda: copy.fetch(TOPIC), despite=FAILED_REQUESTS)
    process = copy.nodes.processes[(await copy.client.leader(TOPIC, 0)).node_id]
    await process.kill()
    yield
    await process.start(PATIENCE)


async def only_a_transaction_is_in_the_way(copy):
    await until(
        lambda: copy.json("mirrors promote old"),
        lambda preview: (
            ["transaction is open" in obstacle["reason"] for obstacle in preview["obstacles"]] == [True]
        ),
    )


async def test_every_record_is_read_once_at_its_old_offset(kafka, copy, writer):
    member = Member("billing")
    reader = Reader("reports")

    async def read(leaving):
        for client in (member, reader):
            await client.read_up_to(len(writer.committed) - leaving)

    await writer.connect(kafka.bootstrap)
    await writer.write()
    with member.connected(kafka.bootstrap), reader.connected(kafka.bootstrap):
        await read(leaving=5)
        creation = f"mirrors create old --source {kafka.bootstrap} --all --replication-factor 3 --execute"
        await copy.kraft(creation)

        await writer.begin()
        await only_a_transaction_is_in_the_way(copy)
        await kafka.kill()
        writer.send()
        await kafka.start()
        await only_a_transaction_is_in_the_way(copy)

        async with without_a_leader(copy):
            await writer.commit()
            await writer.write()
        await writer.write()
        await read(leaving=45)  # within a batch, and before aborted records

    with reader.connected(copy.bootstrap):  # the reader moves before the promotion, and the group afterwards
        await reader.read_up_to(len(writer.committed) - 25)
        await copy.kraft(f"mirrors promote old --wait {PATIENCE:g}s --execute")
        await copy.kraft("mirrors verify old")
        await kafka.kill()

        await writer.connect(copy.bootstrap)
        await writer.begin()
        async with without_a_leader(copy):
            writer.send()
        await writer.commit()
        await writer.write()
        with member.connected(copy.bootstrap):
            await read(leaving=0)

    assert len({value for _, _, value in writer.committed}) == 240
    for client in (member, reader):
        assert sorted(client.seen, key=itemgetter(0)) == sorted(writer.committed)
