"""Removed records leave the bucket, whatever shares their objects, and kept points stay."""

from functools import partial

import pytest

from chaos.bucket.cluster import scripted_cluster
from chaos.bucket.operators import configure
from chaos.bucket.stores import StoreFault, Trouble
from chaos.cluster.clients.operator_client import TOPIC_RESOURCE
from kafkawire.apis import ApiKey
from kafkawire.private.backups import RESTORE_TOPIC, RestoreTopic
from kafkawire.private.restore_points import (
    KEEP_POINT,
    LIST_POINTS,
    RELEASE_POINT,
    KeepPoint,
    PointQuery,
    ReleasePoint,
)
from kafkawire.produce import ProducePartition, ProduceRequest
from kafkawire.protocol.records.delete_records import DeleteRecordsRequest
from kafkawire.records import build_batch
from kraft.client.admin import Admin
from logstore.invariants import ViolatedInvariantError
from metadata.configs.bucket_keys import KEEP_PERIODS
from metadata.records import BucketRecord
from replication.backups.expiry import check_deletion, undisturbed_forgetting_ms
from replication.backups.kept_points import plan_schedule
from replication.backups.names import CatalogName
from tests.bucket.restore.scripts import append, ask, await_logs, back_up, create, restored, set_default
from tests.bucket.rounds.scripts import forked, restart, status
from tests.mirrors.sides import Side

pytestmark = pytest.mark.cluster

BOUND = undisturbed_forgetting_ms(1000, 100) / 1000 + 1


def bucket_contains(cluster, text):
    return any(text in data for data in cluster.store.objects.values())


@forked
def test_a_kept_point_has_its_own_records_until_its_release_and_no_others():
    cluster = scripted_cluster({"backup.interval.ms": "60000", "backup.retention.ms": "1000"}, brokers=1)
    for name in ("people", "orders", "audit"):
        create(cluster, name)
    create(cluster, "cache", configs={"backup.enable": "false"})
    back_up(cluster)
    for name in ("people", "orders", "audit", "cache"):
        append(cluster, name, f"a record of {name}".encode())
    back_up(cluster)
    assert bucket_contains(cluster, b"of people")
    assert not bucket_contains(cluster, b"of cache")
    cluster.do(lambda client: Admin(client).delete_topic("people"))
    point = back_up(cluster)
    assert ask(cluster, Side.call, KEEP_POINT, KeepPoint("audited", point.number)).is_done
    cluster.do(lambda client: Admin(client).delete_topic("orders"))
    set_default(cluster, "backup.interval.ms", "100")
    cluster.world.run_for(30 + BOUND)  # the upkeep sleeps out the earlier interval first
    assert not bucket_contains(cluster, b"of people")
    assert cluster.image.bucket.expired_below > point.number
    ask(cluster, Side.call, RESTORE_TOPIC, RestoreTopic("orders", "back", number=point.number))
    await_logs(cluster)
    ask(cluster, Side.has, "back", {0: b"a record of orders"})
    cluster.do(lambda client: Admin(client).delete_topic("back"))
    assert ask(cluster, Side.call, RELEASE_POINT, ReleasePoint("audited")).is_done
    cluster.world.run_for(BOUND)
    assert not bucket_contains(cluster, b"of orders")
    assert bucket_contains(cluster, b"of audit")


SHORT = {
    "backup.interval.ms": "100",
    "backup.retention.ms": "1000",
    "log.cleaner.enable": "true",
    "log.cleaner.backoff.ms": "200",
}
TIERED = {"remote.storage.enable": "true", "local.retention.ms": "1", "segment.ms": "100"}
COMPACTED = {"cleanup.policy": "compact", "max.compaction.lag.ms": "100", "delete.retention.ms": "100"}


async def send(cluster, client, topic, *records):
    """Append one batch with these keys and values."""
    batch = memoryview(build_batch([(cluster.world.now_ms, key, value) for key, value in records]))
    request = ProduceRequest(None, -1, 10_000, [ProducePartition(topic, 0, batch)])
    response = await client.call((await client.leader(topic, 0)).node_id, ApiKey.PRODUCE, request)
    assert not response.results[0].error_code


def write(cluster, topic, *records):
    cluster.do(lambda client: send(cluster, client, topic, *records))


def alter(cluster, topic, configs):
    cluster.do(partial(configure, (TOPIC_RESOURCE, topic), configs))


def delete_first_record(cluster):
    topic = DeleteRecordsRequest.DeleteRecordsTopic
    request = DeleteRecordsRequest([topic("people", [topic.DeleteRecordsPartition(0, 1)])], 1000)
    leader = cluster.image.topics.partition("people", 0).leader

    async def delete(client):
        await client.metadata([])
        await client.call(leader, ApiKey.DELETE_RECORDS, request)

    cluster.do(delete)


def write_tombstone(cluster):
    write(cluster, "people", (b"the secret name", None))
    for _ in range(8):  # a cleaning purges the tombstone only if there is something new to clean
        write(cluster, "people", (b"filler", b""))
        cluster.world.run_for(0.5)


REMOVALS = {
    "age": ({}, lambda cluster: alter(cluster, "people", {"retention.ms": "1"})),
    "size": ({}, lambda cluster: alter(cluster, "people", {"retention.bytes": "0"})),
    "age, tiered": (TIERED, lambda cluster: alter(cluster, "people", {"retention.ms": "1"})),
    "inside a batch": ({}, delete_first_record),
    "inside a batch, tiered": (TIERED, delete_first_record),
    "tombstone": (COMPACTED, write_tombstone),
    "left out": ({}, lambda cluster: alter(cluster, "people", {"backup.enable": "false"})),
}


@pytest.mark.parametrize("way", REMOVALS)
@forked
def test_a_removed_record_leaves_an_idle_bucket_within_the_bound(way):
    configs, remove = REMOVALS[way]
    cluster = scripted_cluster(SHORT, brokers=1)
    create(cluster, "people", configs=configs)
    create(cluster, "audit")
    cluster.world.stores.faults.append(StoreFault(Trouble.AWAY))  # so that one round uploads both topics
    write(cluster, "people", (b"the secret name", b"the secret address"), (b"other", b"a neighbour"))
    write(cluster, "audit", (None, b"kept for ever"))
    cluster.world.stores.faults.clear()
    back_up(cluster)
    cluster.world.run_for(2.0)
    assert bucket_contains(cluster, b"the secret")
    remove(cluster)
    cluster.world.run_for(BOUND + 1)  # retention looks once a second
    assert not bucket_contains(cluster, b"the secret")
    await_logs(second := restored(cluster))
    ask(second, Side.has, "audit", {0: b"kept for ever"})
    if way.startswith("inside"):
        assert ask(second, Side.values, "people", offset=1) == {1: b"a neighbour"}
    if way == "left out":
        assert append(second, "people", b"next") == 2


@forked
def test_the_bound_of_the_status_holds_across_a_restart_just_before_the_deletion():
    cluster = scripted_cluster(SHORT, brokers=1)
    create(cluster, "people")
    write(cluster, "people", (None, b"the secret address"))
    back_up(cluster)
    cluster.do(lambda client: Admin(client).delete_topic("people"))
    deadline = cluster.world.simulator.now + status(cluster).forgets_within_ms / 1000
    restart(cluster, 1)
    assert bucket_contains(cluster, b"the secret")
    cluster.world.run_for(deadline - cluster.world.simulator.now)
    assert not bucket_contains(cluster, b"the secret")


DAY_MS = 86_400_000


def test_the_schedule_keeps_the_first_point_of_the_last_periods_that_have_one():
    points = [
        CatalogName(number, day * DAY_MS + number, "a", True) for number, day in enumerate((1, 1, 9, 40))
    ]
    counts = dict.fromkeys(KEEP_PERIODS, 0) | {"daily": 2, "monthly": 2}
    stale = points[0].kept_copy("b", "daily-1970-01-02")
    yearly = points[0].kept_copy("c", "yearly-1970")
    plan = plan_schedule([*points, stale, yearly, points[0].kept_copy("d", "mine")], counts)
    assert {name: point.number for name, point in plan.keep.items()} == {
        "daily-1970-01-10": 2,
        "daily-1970-02-10": 3,
        "monthly-1970-01": 0,
        "monthly-1970-02": 3,
    }
    assert plan.release == [stale]


@forked
def test_a_cluster_is_restored_from_a_point_of_the_schedule():
    cluster = scripted_cluster(SHORT, brokers=1)
    create(cluster, "orders")
    append(cluster, "orders", b"first")
    back_up(cluster)
    cluster.world.run_for(BOUND)
    set_default(cluster, "backup.keep.yearly", "1")
    cluster.world.run_for(1.0)
    cluster.do(lambda client: Admin(client).delete_topic("orders"))
    cluster.world.run_for(BOUND)
    (kept,) = ask(cluster, Side.call, LIST_POINTS, PointQuery()).kept
    assert kept.name.startswith("yearly-")
    await_logs(second := restored(cluster, settings={"restore.point": str(kept.restore_point.number)}))
    ask(second, Side.has, "orders", {0: b"first"})


@pytest.mark.parametrize(
    "name", ["catalogs/000000000005-1-a.whole", "data/000000000006-a", "data/000000000001-used"]
)
def test_expiry_stops_before_it_deletes_what_must_stay(name):
    with pytest.raises(ViolatedInvariantError):
        check_deletion([name], BucketRecord(expired_below=5), {"data/000000000001-used"})
