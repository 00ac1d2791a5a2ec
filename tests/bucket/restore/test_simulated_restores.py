"""Restores of clusters and topics, with the shipped nodes in virtual time."""

from functools import partial

import pytest
from msgspec.structs import replace

from chaos.bucket.cluster import scripted_cluster
from chaos.bucket.stores import StoreFault, Trouble
from chaos.cluster.machines.nodes import Machine
from chaos.simulation.disk import DiskConditions
from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.private.backups import RESTORE_TOPIC, RestoreTopic
from kafkawire.protocol.transactions.list_transactions import ListTransactionsRequest
from kraft.client.admin import Admin
from kraft.client.transactions import TransactionalProducer
from kraft.server.broker.bucket.restore import source
from kraft.server.controller.elections import UncleanReason
from logstore.remote import spans
from logstore.remote.upload import growth, merging, packing
from metadata.image import TRANSACTION_STATE
from replication.backups.catalog import encode_catalog
from tests.bucket.clusters import BucketCluster
from tests.bucket.restore.scripts import (
    append,
    ask,
    await_logs,
    back_up,
    committed_values,
    create,
    restored,
    restoring,
    set_default,
    side_of,
    stored,
)
from tests.chaos.children import in_a_child
from tests.mirrors.sides import Side
from tests.waiting import until

pytestmark = pytest.mark.cluster

ORDERS = ("orders", 0)
PRODUCER = {"producer_id": 7, "producer_epoch": 0}


def old_cluster_with_orders(brokers=1, rounds=3, configs=None):
    """Each record comes in a round of its own. Some records lie behind index pages."""
    source.LARGE_BYTES = 1
    source.LARGE_TOGETHER = 1
    spans.SPANS_PER_PAGE = 3
    growth.SEGMENT_BYTES = 1
    packing.LARGE_BYTES = 1
    merging.LARGE_BYTES = 1
    old_cluster = scripted_cluster(brokers=brokers)
    create(old_cluster, "orders", factor=brokers, configs=configs)
    for number in range(rounds):
        append(old_cluster, "orders", b"%d" % number, base_sequence=number, **PRODUCER)
        back_up(old_cluster)
    return old_cluster


def leader(cluster, name=ORDERS):
    return next(cluster.replicas(name))


def segments(cluster, name):
    return cluster.catalog.remote_log(leader(cluster, (name, 0)).key).spans


def refusal(cluster, method, *arguments):
    """The KafkaError that a method of `Side` raises."""

    async def refused(side):
        try:
            return await method(side, *arguments)
        except KafkaError as error:
            return error

    return ask(cluster, refused)


def a_dead_broker_does_not_hold_up_the_end_and_returns_with_all_records():
    old_cluster = old_cluster_with_orders(brokers=3, rounds=5)
    before = stored(leader(old_cluster).log)
    epoch = leader(old_cluster).leader_epoch
    objects = dict(old_cluster.store.objects)
    old_cluster.world.stores.faults.append(StoreFault(Trouble.AWAY, node_id=13))
    cluster = restored(old_cluster, 3)
    cluster.world.run_for(1)
    assert restoring(cluster) == {"orders"}
    cluster.machines[13].crash(power_lost=True)
    await_logs(cluster)
    assert (leader(cluster).high_watermark, leader(cluster).log.epoch_at(4)) == (5, epoch)
    assert leader(cluster).leader_epoch > old_cluster.image.leader_epochs_end + 1000
    assert leader(cluster).key[0] == old_cluster.image.topics.get("orders").topic_id.bytes
    cluster.machines[13].start()
    cluster.world.until("no return", lambda: len(cluster.image.topics.partition(*ORDERS).isr) == 3)
    assert [stored(replica.log) for replica in cluster.replicas(ORDERS)] == [before] * 3
    assert append(cluster, "orders", b"4", base_sequence=4, **PRODUCER) == 4
    assert old_cluster.store.objects == objects


def power_losses_at_any_moment_leave_no_short_log():
    old_cluster = old_cluster_with_orders(rounds=5)
    assert segments(old_cluster, "orders")[0].height
    before = stored(leader(old_cluster).log)
    cluster = restored(old_cluster)
    machine = cluster.machines[11]
    losses = 0
    while restoring(cluster):
        cluster.world.run_for(0.03 * losses)
        machine.crash(power_lost=True)
        machine.start()
        cluster.world.until("no start", cluster.serves)
        assert [stored(replica.log) for replica in cluster.replicas(ORDERS)] in ([], [before])
        losses += 1
    assert losses
    service = cluster.machines[cluster.site.controllers[0]].process.member.service
    assert not service.elections.unclean[UncleanReason.LOG_LOST]
    assert append(cluster, "orders", b"5") == 5


def one_node_takes_writes_and_its_topics_regain_their_replicas():
    old_cluster = old_cluster_with_orders(brokers=3, rounds=1, configs={"min.insync.replicas": "2"})
    create(old_cluster, "pair", factor=2)
    create(old_cluster, "lone")
    back_up(old_cluster)
    cluster = restored(
        old_cluster, settings={"autopilot.enable": "true", "autopilot.stabilization.ms": "100"}
    )
    assert append(cluster, "orders", b"1") == 1
    for broker_id in (12, 13):
        cluster.machines[broker_id] = Machine(cluster.site, broker_id, DiskConditions())
        cluster.machines[broker_id].start()

    def shapes():
        in_sync = {topic.name: len(topic.partitions[0].isr) for topic in cluster.image.topics}
        return in_sync, cluster.image.configs.topic("orders")

    wanted = {"orders": 3, "pair": 2, "lone": 1}, {"min.insync.replicas": "2"}
    cluster.world.until("the topics do not grow", lambda: shapes() == wanted)
    assert back_up(cluster).number > old_cluster.catalog.name.number


def a_bad_object_stops_only_its_topic_until_either_remedy():
    old_cluster = old_cluster_with_orders()
    for name in ("lost", "intact"):
        create(old_cluster, name)
        append(old_cluster, name, b"a")
        back_up(old_cluster)
    damaged, lost = (
        segments(old_cluster, name)[at].content.object_name for name, at in (("orders", -1), ("lost", 0))
    )
    old_cluster.store.objects[damaged] = old_cluster.store.objects[damaged][:10]
    copy = old_cluster.store.objects.pop(lost)
    cluster = restored(old_cluster)
    await_logs(cluster, but=("orders", "lost"))
    problems = cluster.broker(11).context.bucket.service.access.problems
    assert f"orders is blocked: {damaged} is truncated" in problems["restore of orders"]
    assert f"lost is blocked: {lost} is missing" in problems["restore of lost"]
    assert refusal(cluster, Side.fetch, "lost").code is ErrorCode.NOT_LEADER_OR_FOLLOWER
    old_cluster.store.objects[lost] = copy
    set_default(cluster, *problems["restore of orders"].strip("`").split()[-1].split("="))
    await_logs(cluster)
    assert ask(cluster, Side.values, "orders") == {0: b"0", 1: b"1"}
    assert append(cluster, "orders", b"3") == 3
    assert ask(cluster, Side.values, "lost") == {0: b"a"}
    cluster.world.until("a problem stays", lambda: not problems)


def the_commands_for_several_damaged_topics_work_in_a_row():
    old_cluster = old_cluster_with_orders()
    names = ("a", "b", "c")
    for name in names:
        create(old_cluster, name)
        append(old_cluster, name, b"x")
        back_up(old_cluster)
    for name in names:
        del old_cluster.store.objects[segments(old_cluster, name)[0].content.object_name]
    cluster = restored(old_cluster)
    await_logs(cluster, but=names)
    cluster.world.run_for(30)
    problems = cluster.broker(11).context.bucket.service.access.problems
    for line in [problems[f"restore of {name}"] for name in names]:
        set_default(cluster, *line.strip("`").split()[-1].split("="))
        cluster.world.run_for(0.5)
    await_logs(cluster)
    assert [append(cluster, name, b"y") for name in names] == [1, 1, 1]


def the_origins_static_defaults_count_unless_the_new_node_has_its_own():
    old_cluster = scripted_cluster({"log.retention.hours": "1000", "log.retention.bytes": "5000"}, brokers=1)
    create(old_cluster, "orders")
    back_up(old_cluster)
    cluster = restored(old_cluster, settings={"log.retention.bytes": "9000"})
    await_logs(cluster)
    config = leader(cluster).log.config
    assert (config.retention_ms, config.retention_bytes) == (1000 * 3_600_000, 9000)


def a_log_without_room_waits_and_leaves_the_disk_to_other_topics():
    cluster = old_cluster_with_orders(rounds=0)
    append(cluster, "orders", bytes(500_000))
    back_up(cluster)
    set_default(cluster, "log.dir.reserve.bytes", "0")
    storage = cluster.machines[1].storage
    problems = cluster.broker(1).context.bucket.service.access.problems
    storage.capacity = storage.used + 200_000
    ask(cluster, Side.call, RESTORE_TOPIC, RestoreTopic("orders", "copy"))
    cluster.world.until("no problem", lambda: "has no room" in problems.get("restore of copy", ""))
    assert append(cluster, "orders", b"more") == 1
    storage.capacity *= 10
    await_logs(cluster)
    assert ask(cluster, Side.values, "copy") == {0: bytes(500_000)}


def a_tiered_topic_is_served_from_the_bucket():
    old_cluster = old_cluster_with_orders(configs={"remote.storage.enable": "true"})
    ask(old_cluster, Side.call, RESTORE_TOPIC, RestoreTopic("orders", "again"))
    await_logs(old_cluster)
    back_up(old_cluster)
    cluster = restored(old_cluster)
    await_logs(cluster)
    assert (leader(cluster).log.start_offset, leader(cluster).log.size) == (0, 0)
    for name in ("orders", "again"):
        ask(cluster, Side.has, name, {0: b"0", 1: b"1", 2: b"2"})
    assert append(cluster, "orders", b"2", base_sequence=2, **PRODUCER) == 2


def a_deleted_topic_comes_back_from_one_read_of_a_catalog():
    cluster = old_cluster_with_orders(rounds=2, configs={"retention.ms": "-1"})
    old_id = leader(cluster).key[0]
    asked = RestoreTopic("orders", "orders")
    assert refusal(cluster, Side.call, RESTORE_TOPIC, asked).code is ErrorCode.TOPIC_ALREADY_EXISTS
    cluster.do(lambda client: Admin(client).delete_topic("orders"))
    for name in "abc":
        create(cluster, name)
        newest = back_up(cluster)
    cluster.store.requests.clear()
    preview = ask(cluster, Side.call, RESTORE_TOPIC, replace(asked, validate_only=True))
    assert sum(verb == "get" and name.startswith("catalogs") for verb, name in cluster.store.requests) == 1
    assert "orders" not in cluster.image.topics
    for wrong, words in (
        (replace(asked, number=newest.number), "has no topic orders"),
        (replace(asked, at_ms=1), "the oldest restore point is"),
        (replace(asked, name=TRANSACTION_STATE), "only with the whole cluster"),
    ):
        assert words in refusal(cluster, Side.call, RESTORE_TOPIC, wrong).message
    assert ask(cluster, Side.call, RESTORE_TOPIC, asked) == preview
    assert append(cluster, "orders", b"new", base_sequence=0, **PRODUCER) == 3  # no duplicate of offset 0
    assert ask(cluster, Side.values, "orders") == {0: b"0", 1: b"1", 3: b"new"}
    assert leader(cluster).key[0] != old_id
    assert cluster.image.configs.topic("orders") == {"retention.ms": "-1"}


def without_last_batch(remote):
    last = replace(remote.spans[-1], next_offset=remote.end_offset - 1)
    return replace(remote, end_offset=last.next_offset, spans=(*remote.spans[:-1], last), producers=None)


def old_cluster_with_a_point_between_two_markers():
    """A cluster, and a point in which a commit has its marker in partition 0, and not yet in partition 1.

    A second transaction is still open. No round can be timed so exactly, so the catalog is edited: the last
    partition of each topic loses its last batch. In the transaction log, that batch completes the commit.
    """
    old_cluster = scripted_cluster(brokers=1)
    create(old_cluster, "orders", partitions=2)

    async def write(client):
        make = partial(TransactionalProducer, client, clock_ms=old_cluster.machines[1].clock.wall_ms)
        async with make("a") as open_, make("b") as decided:
            for producer, value in ((open_, b"open"), (decided, b"decided")):
                await producer.init()
                producer.begin()
                for index in (0, 1):
                    await producer.send("orders", value, partition=index)
            await until(
                lambda: [leader(old_cluster, ("orders", index)).log.end_offset for index in (0, 1)] == [2, 2]
            )
            await decided.commit()
            await until(lambda: leader(old_cluster, ("orders", 1)).log.end_offset == 3)
            await BucketCluster.back_up(side_of(client))
            return old_cluster.catalog

    catalog = old_cluster.do(write)
    topics = {
        topic_id: replace(
            topic, partitions=(*topic.partitions[:-1], without_last_batch(topic.partitions[-1]))
        )
        for topic_id, topic in catalog.topics.items()
    }
    old_cluster.store.objects[str(catalog.name)] = encode_catalog(replace(catalog, topics=topics))
    return old_cluster, catalog.name.number


def a_topic_has_each_transaction_whole_or_not_at_all():
    cluster, number = old_cluster_with_a_point_between_two_markers()
    ask(cluster, Side.call, RESTORE_TOPIC, RestoreTopic("orders", "copy", number=number))
    await_logs(cluster)
    assert [committed_values(leader(cluster, ("copy", index)).log) for index in (0, 1)] == [[b"decided"]] * 2


def a_coordinator_waits_for_its_whole_log_and_then_ends_the_transactions():
    old_cluster, number = old_cluster_with_a_point_between_two_markers()
    hidden = segments(old_cluster, TRANSACTION_STATE)[0].content.object_name
    copy = old_cluster.store.objects.pop(hidden)
    cluster = restored(old_cluster, settings={"restore.point": str(number)})
    listed = cluster.do(lambda client: client.call_any(ApiKey.LIST_TRANSACTIONS, ListTransactionsRequest()))
    assert listed.error_code == ErrorCode.COORDINATOR_LOAD_IN_PROGRESS
    old_cluster.store.objects[hidden] = copy
    await_logs(cluster)
    logs = [leader(cluster, ("orders", index)).log for index in (0, 1)]
    cluster.world.until("a transaction hangs", lambda: all(log.first_undecided() is None for log in logs))
    assert list(map(committed_values, logs)) == [[b"decided"]] * 2


@pytest.mark.parametrize(
    "script",
    [
        a_dead_broker_does_not_hold_up_the_end_and_returns_with_all_records,
        power_losses_at_any_moment_leave_no_short_log,
        one_node_takes_writes_and_its_topics_regain_their_replicas,
        a_bad_object_stops_only_its_topic_until_either_remedy,
        the_commands_for_several_damaged_topics_work_in_a_row,
        the_origins_static_defaults_count_unless_the_new_node_has_its_own,
        a_log_without_room_waits_and_leaves_the_disk_to_other_topics,
        a_tiered_topic_is_served_from_the_bucket,
        a_deleted_topic_comes_back_from_one_read_of_a_catalog,
        a_topic_has_each_transaction_whole_or_not_at_all,
        a_coordinator_waits_for_its_whole_log_and_then_ends_the_transactions,
    ],
)
def test_script(script):
    in_a_child(script)
