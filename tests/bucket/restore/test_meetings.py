"""Restores that meet compaction, moves, full disks, mirrors and forged catalogs."""

import pytest
from msgspec.structs import replace

from chaos.bucket.cluster import scripted_cluster
from chaos.cluster.machines.nodes import Machine
from chaos.simulation.disk import DiskConditions
from chaos.simulation.planting import replaced
from kafkawire.apis import ApiKey
from kafkawire.private.backups import RESTORE_TOPIC, RestoreTopic
from kafkawire.private.mirrors import PUT_MIRROR, MirrorSettings, MirrorSource, PutMirror
from kafkawire.protocol.topics.alter_partition_reassignments import AlterPartitionReassignmentsRequest
from kraft.client.transactions import TransactionalProducer
from logstore.remote.extents import Extent
from metadata import first_ids
from metadata.image import TRANSACTION_STATE
from replication.backups.catalog import encode_catalog
from tests.bucket.restore.scripts import (
    append,
    ask,
    await_logs,
    back_up,
    committed_values,
    create,
    restored,
    set_default,
    stored,
)
from tests.bucket.restore.test_simulated_restores import (
    ORDERS,
    leader,
    old_cluster_with_orders,
    segments,
    without_last_batch,
)
from tests.chaos.children import in_a_child
from tests.mirrors.sides import MIRROR, Side
from tests.waiting import until

pytestmark = pytest.mark.cluster


def problems_of(cluster, broker_id):
    return " ".join(cluster.broker(broker_id).context.bucket.service.access.problems.values())


def join(cluster, broker_id):
    cluster.machines[broker_id] = Machine(cluster.site, broker_id, DiskConditions())
    cluster.machines[broker_id].start()
    cluster.world.until("no join", lambda: cluster.image.is_active(broker_id))


def move(cluster, name, *replicas):
    kind = AlterPartitionReassignmentsRequest.ReassignableTopic
    request = AlterPartitionReassignmentsRequest(
        topics=[kind(name, [kind.ReassignablePartition(0, [*replicas])])]
    )
    cluster.do(lambda client: client.call_any(ApiKey.ALTER_PARTITION_REASSIGNMENTS, request))


def a_cleaned_log_survives_a_power_loss_and_a_second_restore():
    cleans = {"log.cleaner.enable": "true", "log.cleaner.backoff.ms": "300"}
    old_cluster = scripted_cluster(cleans | {"object.storage.url": ""}, brokers=1)
    configs = {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0", "delete.retention.ms": "1"}
    create(old_cluster, "orders", configs=configs | {"segment.ms": "100", "max.compaction.lag.ms": "100"})
    for value in (b"a", None, b"b", b"c"):
        append(old_cluster, "orders", value)
        old_cluster.world.run_for(1)
    assert 0 not in ask(old_cluster, Side.values, "orders")
    set_default(old_cluster, "object.storage.url", old_cluster.url)
    back_up(old_cluster)
    cluster = restored(old_cluster, settings=cleans)
    await_logs(cluster)
    cluster.machines[11].crash(power_lost=True)
    cluster.machines[11].start()
    cluster.world.until("no start", cluster.serves)
    join(cluster, 12)
    move(cluster, "orders", 12, 11)
    ask(cluster, Side.has, "orders", {3: b"c"})
    assert append(cluster, "orders", b"d") == 4
    back_up(cluster)
    third = restored(cluster, settings=cleans)
    ask(third, Side.has, "orders", {4: b"d"})
    assert min(ask(third, Side.values, "orders")) >= 2


def a_partition_moves_to_a_new_broker_during_its_restore():
    old_cluster = old_cluster_with_orders(rounds=2)
    before = stored(leader(old_cluster).log)
    hidden = segments(old_cluster, "orders")[-1].content.object_name
    copy = old_cluster.store.objects.pop(hidden)
    cluster = restored(old_cluster)
    join(cluster, 12)
    move(cluster, "orders", 12)
    cluster.world.run_for(2)
    old_cluster.store.objects[hidden] = copy
    await_logs(cluster)
    cluster.world.until("no move", lambda: cluster.image.topics.partition(*ORDERS).replicas == (12,))
    assert stored(leader(cluster).log) == before


def without_room_at_the_leader(factor):
    cluster = scripted_cluster({"log.dir.reserve.bytes": "0"}, brokers=3)
    create(cluster, "orders", factor=factor)
    append(cluster, "orders", bytes(500_000))
    back_up(cluster)
    disks = {broker_id: cluster.machines[broker_id].storage for broker_id in cluster.brokers}
    for disk in disks.values():
        disk.capacity = disk.used + 200_000
    ask(cluster, Side.call, RESTORE_TOPIC, RestoreTopic("orders", "copy"))
    full = cluster.image.topics.partition("copy", 0).leader
    cluster.world.until("no problem", lambda: "has no room" in problems_of(cluster, full))
    del disks[full]
    for disk in disks.values():
        disk.capacity *= 10
    return cluster, list(disks)


def a_leader_without_room_gives_way_to_its_followers():
    cluster, _ = without_room_at_the_leader(3)
    assert append(cluster, "copy", b"new") == 1


def a_partition_without_room_can_move_to_another_broker():
    cluster, others = without_room_at_the_leader(1)
    move(cluster, "copy", others[0])
    await_logs(cluster)
    assert ask(cluster, Side.values, "copy") == {0: bytes(500_000)}


def mirror(cluster, source):
    async def address(client):
        await client.metadata([])
        return next(f"{broker.host}:{broker.port}" for broker in client.brokers.values())

    asked = PutMirror(
        MIRROR, MirrorSettings(refresh_ms=500, replication_factor=1), MirrorSource(source.do(address))
    )
    ask(cluster, Side.call, PUT_MIRROR, asked)
    cluster.world.until("no copy", lambda: "orders" in cluster.image.topics)


def a_mirror_resumes_and_is_promoted():
    source = old_cluster_with_orders(rounds=1)
    old_cluster = scripted_cluster(brokers=1, world=source.world)
    mirror(old_cluster, source)
    ask(old_cluster, Side.has, "orders", {0: b"0"})
    back_up(old_cluster)
    cluster = restored(old_cluster)
    append(source, "orders", b"1")
    ask(
        cluster,
        Side.call,
        PUT_MIRROR,
        PutMirror(MIRROR, MirrorSettings(refresh_ms=500, replication_factor=1)),
    )
    ask(cluster, Side.has, "orders", {0: b"0", 1: b"1"})
    ask(cluster, Side.promote)
    assert append(cluster, "orders", b"2") >= 2


def transact(cluster, name, then):
    """Returns the producer's id."""

    async def work(client):
        async with TransactionalProducer(
            client, "a", clock_ms=cluster.machines[cluster.brokers[0]].clock.wall_ms
        ) as producer:
            await producer.init()
            producer.begin()
            await producer.send(name, b"value", partition=0)
            await until(lambda: leader(cluster, (name, 0)).log.end_offset)
            await then(producer)

    cluster.do(work)
    return next(iter(leader(cluster, (name, 0)).log.producers)).producer_id


def an_own_commit_does_not_decide_a_mirrored_transaction():
    source = old_cluster_with_orders(rounds=0)
    cluster = scripted_cluster(brokers=1, world=source.world)
    create(cluster, "own")
    with replaced([(first_ids, "first_producer_id", lambda _: 0)]):  # as upgraded clusters count
        aborting = transact(source, "orders", TransactionalProducer.abort)
        assert transact(cluster, "own", TransactionalProducer.commit) == aborting
    mirror(cluster, source)
    ask(cluster, Side.has, "orders", {0: b"value"})
    back_up(cluster)
    catalog = cluster.catalog
    topics = {
        topic_id: replace(topic, partitions=tuple(map(without_last_batch, topic.partitions)))
        for topic_id, topic in catalog.topics.items()
        if topic.name in ("orders", TRANSACTION_STATE)
    }
    cluster.store.objects[str(catalog.name)] = encode_catalog(replace(catalog, topics=topics))
    asked = RestoreTopic("orders", "copy", number=catalog.name.number)
    assert ask(cluster, Side.call, RESTORE_TOPIC, asked).was_mirrored
    await_logs(cluster)
    assert committed_values(leader(cluster, ("copy", 0)).log) == []


def a_lost_catalog_is_not_offered_for_skipping():
    cluster = old_cluster_with_orders(rounds=1)
    name = cluster.image.bucket.catalog
    cluster.store.objects.pop(segments(cluster, "orders")[0].content.object_name)
    ask(cluster, Side.call, RESTORE_TOPIC, RestoreTopic("orders", "copy"))
    cluster.machines[1].crash(power_lost=False)
    del cluster.store.objects[name]
    cluster.machines[1].start()
    cluster.world.until("no start", cluster.serves)
    cluster.world.until("no advice", lambda: "or restore another point" in problems_of(cluster, 1))


def only_data_objects_are_copied_from_an_origin():
    old_cluster = old_cluster_with_orders(rounds=1, configs={"remote.storage.enable": "true"})
    catalog = old_cluster.catalog
    ((topic_id, topic),) = old_cluster.catalog.topics.items()
    (log,) = topic.partitions
    log = replace(log, spans=(replace(log.spans[0], aborted=Extent("keys/private.pem", 0, 0, 0)),))
    forged = replace(catalog, topics={topic_id: replace(topic, partitions=(log,))})
    old_cluster.store.objects |= {str(catalog.name): encode_catalog(forged), "keys/private.pem": b"a secret"}
    cluster = restored(old_cluster)
    cluster.world.run_for(10)
    assert "keys/private.pem" not in cluster.store.objects
    assert "is not the name of a data object" in problems_of(cluster, 11)


@pytest.mark.parametrize(
    "script",
    [
        a_cleaned_log_survives_a_power_loss_and_a_second_restore,
        a_partition_moves_to_a_new_broker_during_its_restore,
        a_leader_without_room_gives_way_to_its_followers,
        a_partition_without_room_can_move_to_another_broker,
        a_mirror_resumes_and_is_promoted,
        an_own_commit_does_not_decide_a_mirrored_transaction,
        a_lost_catalog_is_not_offered_for_skipping,
        only_data_objects_are_copied_from_an_origin,
    ],
)
def test_script(script):
    in_a_child(script)
