"""Restores of records and offsets whose retention time has passed."""

import pytest

from chaos.bucket.cluster import scripted_cluster
from kafkawire.apis import ApiKey
from kafkawire.private.backups import RESTORE_TOPIC, RestoreTopic
from kafkawire.protocol.groups.offset_fetch import OffsetFetchRequest
from kraft.client.group_consumer import GroupConsumer, GroupOptions
from tests.bucket.restore.scripts import append, ask, await_logs, back_up, create, restored, set_default
from tests.chaos.children import in_a_child
from tests.mirrors.sides import Side

pytestmark = pytest.mark.cluster

RETENTION = 10
CONFIGS = {"retention.ms": f"{RETENTION}000"}


def start_of(cluster, name):
    return max(replica.log.start_offset for replica in cluster.replicas((name, 0)))


def append_dated(cluster, name):
    append(cluster, name, b"old", timestamp=cluster.machines[1].clock.wall_ms())


def commit(cluster, offset):
    async def work(client):
        async with GroupConsumer(client, ["orders"], GroupOptions("audit")) as consumer:
            while not consumer.assignment:
                await consumer.poll()
            await consumer.commit(dict.fromkeys(consumer.assignment, offset))

    cluster.do(work)


def committed(cluster):
    request = OffsetFetchRequest(groups=[OffsetFetchRequest.OffsetFetchRequestGroup("audit", topics=None)])
    (group,) = cluster.do(lambda client: client.call_any(ApiKey.OFFSET_FETCH, request)).groups
    assert not group.error_code
    return [topic.partitions[0].committed_offset for topic in group.topics]


def an_emptied_topic_comes_back_for_its_retention_time():
    cluster = scripted_cluster(brokers=2)
    create(cluster, "plain", factor=2, configs=CONFIGS)
    create(cluster, "tiered", factor=2, configs=CONFIGS | {"remote.storage.enable": "true"})
    names = "plain", "tiered"
    for name in names:
        append_dated(cluster, name)
    number = back_up(cluster).number
    cluster.world.until("no expiry", lambda: all(start_of(cluster, topic_name) for topic_name in names))
    for name in names:
        ask(cluster, Side.call, RESTORE_TOPIC, RestoreTopic(name, f"{name}-2", number=number))
    await_logs(cluster)
    cluster.world.run_for(RETENTION - 3)
    assert [start_of(cluster, f"{topic_name}-2") for topic_name in names] == [0, 0]
    cluster.world.until(
        "no expiry", lambda: all(start_of(cluster, f"{topic_name}-2") for topic_name in names), 6
    )


def a_tight_disk_ends_the_grace():
    cluster = scripted_cluster({"log.dir.reserve.bytes": "100000"}, brokers=1)
    create(cluster, "orders", configs=CONFIGS)
    append_dated(cluster, "orders")
    asked = RestoreTopic("orders", "copy", number=back_up(cluster).number)
    cluster.world.run_for(RETENTION)
    assert ask(cluster, Side.call, RESTORE_TOPIC, asked).grace_ms == RETENTION * 1000
    await_logs(cluster)
    machine = cluster.machines[1]
    machine.crash(power_lost=False)  # only a start measures a disk whose size was unknown
    machine.storage.capacity = machine.storage.used + 200_000
    machine.start()
    cluster.world.until("no start", cluster.serves, 3)
    cluster.world.until("no expiry", lambda: start_of(cluster, "copy"), RETENTION - 5)


def a_cluster_keeps_its_old_records_and_offsets_until_told_otherwise():
    settings = {"offsets.retention.minutes": "1", "offsets.retention.check.interval.ms": "1000"}
    old_cluster = scripted_cluster(settings, brokers=1)
    create(old_cluster, "orders", configs={"retention.ms": "50000"})
    append_dated(old_cluster, "orders")
    commit(old_cluster, 1)
    back_up(old_cluster)
    for machine in old_cluster.machines.values():
        machine.crash(power_lost=True)
    old_cluster.world.run_for(100)
    cluster = restored(old_cluster, settings=settings)
    await_logs(cluster)
    cluster.world.run_for(5)
    assert (start_of(cluster, "orders"), committed(cluster)) == (0, [1])
    set_default(cluster, "restore.grace.ms", "0")
    cluster.world.until("no expiry", lambda: start_of(cluster, "orders"), 3)
    assert committed(cluster) == [1]
    cluster.world.run_for(60)
    assert committed(cluster) == []


@pytest.mark.parametrize(
    "script",
    [
        an_emptied_topic_comes_back_for_its_retention_time,
        a_tight_disk_ends_the_grace,
        a_cluster_keeps_its_old_records_and_offsets_until_told_otherwise,
    ],
)
def test_script(script):
    in_a_child(script)
