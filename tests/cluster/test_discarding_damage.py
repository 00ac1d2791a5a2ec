"""An operator follows the doctor's advice, and gives up only the records that no replica has."""

import json
import struct
from contextlib import asynccontextmanager

import pytest

from kraft.client.cluster import ClusterClient
from kraft.client.producer import IdempotentProducer
from kraft.launch.local_cluster import plan_cluster
from tests.admin.support import isolate
from tests.cluster.test_cluster_rot import segments
from tests.cluster.test_damage_while_running import findings, until_lost
from tests.cluster.test_full_disks import PATIENT, SETTINGS, SmallCluster
from tests.forked_nodes import forked_cluster
from tests.waiting import PATIENCE, until

pytestmark = [pytest.mark.cluster, pytest.mark.asyncio]

TOPIC = "paid"
VALUES = [b"record %02d" % number for number in range(20)]
DISCARD = f"topics discard-damaged {TOPIC}"


@pytest.fixture(autouse=True)
def _isolated(monkeypatch, tmp_path):
    isolate(monkeypatch, tmp_path)
    monkeypatch.setenv("KRAFT_TIMEOUT", f"{PATIENCE}")


@asynccontextmanager
async def damaged_cluster(directory, damage, flags="", lost_files=()):
    """A broker for each entry of `damage`, which has the offsets whose batches are corrupt there."""
    plan = plan_cluster(1, len(damage), directory)
    async with forked_cluster(plan, SETTINGS) as nodes, ClusterClient(plan.bootstrap, PATIENT) as client:
        await nodes.start(PATIENCE)
        cluster = SmallCluster(nodes, client)
        await cluster.kraft(f"topics create {TOPIC} -p 1 --replication-factor {len(damage)} {flags}")
        async with IdempotentProducer(client) as producer:
            for value in VALUES:
                await (await producer.send(TOPIC, value, key=value, partition=0))
        await until(lambda: have_all(cluster))
        for broker in plan.brokers:
            await nodes.processes[broker].terminate()
        for broker, offsets in zip(plan.brokers, damage, strict=True):
            (segment,) = segments(cluster, broker, TOPIC)
            corrupt(segment, offsets)
            for path in segment.parent.iterdir():
                if path.suffix in lost_files:
                    path.unlink()
        for broker in plan.brokers:
            await nodes.processes[broker].start()
        yield cluster
        assert not cluster.tracebacks()


async def have_all(cluster):
    paths = (path for broker in cluster.nodes.plan.brokers for path in segments(cluster, broker, TOPIC))
    return all(VALUES[-1] in path.read_bytes() for path in paths)


def corrupt(segment, offsets):
    data = bytearray(segment.read_bytes())
    position = 0
    while position < len(data):
        offset, length = struct.unpack_from(">qi", data, position)
        position += 12 + length
        data[position - 2] ^= offset in offsets
    segment.write_bytes(data)


async def until_offered(cluster, ranges, unanswered=()):
    async def look():
        output = await cluster.kraft(f"{DISCARD} --output json", status=None)
        partitions = json.loads(output.stdout)["partitions"] if output.stdout else []
        return [
            (lost["start_offset"], lost["end_offset"], each["unanswered"])
            for each in partitions
            if not each["locating"]
            for lost in each["lost"]
        ]

    await until(look, lambda found: found == [(*each, list(unanswered)) for each in ranges])


async def assert_lacks_only(cluster, read_back, offsets):
    await until(lambda: findings(cluster), lambda found: not found)
    values = [record.value for _, record in await read_back(cluster.bootstrap, TOPIC, 1)]
    assert values == [value for offset, value in enumerate(VALUES) if offset not in offsets]


async def test_the_only_replica_loses_only_its_damaged_records(tmp_path, read_back):
    async with damaged_cluster(tmp_path, [{5, 6, 12}], "--config cleanup.policy=compact") as cluster:
        await until_offered(cluster, [(5, 7), (12, 13)])
        command = (await until_lost(cluster))["command"].removeprefix("kraft ")
        preview = await cluster.kraft(command)
        assert preview.rows[1:] == ["0 5 6 2 -", "0 12 12 1 -"]
        assert all(each in preview.stderr for each in ("a backup", "deleted keys", "discard 3 offsets"))
        await until_offered(cluster, [(5, 7), (12, 13)])

        assert "discarded 3 offsets" in (await cluster.kraft(f"{command} --execute")).stdout
        await assert_lacks_only(cluster, read_back, {5, 6, 12})
        assert "nothing to discard" in (await cluster.kraft(f"{command} --execute")).stdout


async def test_three_replicas_lose_only_the_records_that_all_lack(tmp_path, read_back):
    async with damaged_cluster(tmp_path, [{2, 7, 8, 9}, {8, 9, 10}, {6, 7, 8, 9, 15}]) as cluster:
        await until_offered(cluster, [(8, 10)])
        command = (await until_lost(cluster))["command"].removeprefix("kraft ")
        assert "deleted keys" not in (await cluster.kraft(f"{command} --execute")).stderr
        await assert_lacks_only(cluster, read_back, {8, 9})

        async def are_equal():
            return (
                len({segments(cluster, each, TOPIC)[0].read_bytes() for each in cluster.nodes.plan.brokers})
                == 1
            )

        await until(are_equal)


async def test_a_stopped_replica_prevents_a_discard_without_force(tmp_path, read_back):
    async with damaged_cluster(tmp_path, [{8}, {8}]) as cluster:
        await until_offered(cluster, [(8, 9)])
        stopped = cluster.nodes.plan.brokers[-1]
        await cluster.nodes.processes[stopped].terminate()
        await until_offered(cluster, [(8, 9)], [stopped])
        (finding,) = await findings(cluster)
        assert (finding["rule"], finding["command"]) == ("replica-damaged", f"kraft {DISCARD} --partition 0")
        assert f"broker {stopped} has not answered" in (await cluster.kraft(DISCARD)).stderr
        refused = await cluster.kraft(f"{DISCARD} --execute", status=1)
        assert f"broker {stopped} may have an intact copy" in refused.stderr

        await cluster.kraft(f"{DISCARD} --execute --force")
        await cluster.nodes.processes[stopped].start()
        await assert_lacks_only(cluster, read_back, {8})


async def test_a_barred_leader_serves_again_after_the_discard(tmp_path, read_back):
    async with damaged_cluster(tmp_path, [{8}] * 3, lost_files={".entries", ".snapshot"}) as cluster:
        await until_offered(cluster, [(8, 9)])
        finding = await until(lambda: until_lost(cluster), lambda found: "from leading" in found["summary"])
        discarded = await cluster.kraft(finding["command"].removeprefix("kraft ") + " --execute")
        assert "can stay open" in discarded.stderr
        await assert_lacks_only(cluster, read_back, {8})
