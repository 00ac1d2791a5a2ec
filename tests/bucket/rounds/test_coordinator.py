"""Rounds of whole clusters, in virtual time."""

import asyncio

import pytest
from msgspec.structs import replace

from chaos.bucket.cluster import scripted_cluster
from chaos.bucket.stores import StoreFault, Trouble
from chaos.mirrors.operators import call
from kafkawire.errors import KafkaError
from kafkawire.private.backups import RESTORE_TOPIC, RestoreTopic
from kraft.server.broker.bucket.rounds.hold import WatermarkHold
from kraft.server.broker.bucket.rounds.snapshot_taker import HOLD_LIMIT, SnapshotTaker
from kraft.server.object_store.secrets import metadata_of
from metadata.configs.bucket_keys import BACKUP_INTERVAL, SECRETS_KEY, STORE_URL
from metadata.controller.commands.acl_commands import AclCreation, CreateAcls
from metadata.controller.commands.partition_commands import AlterPartitionReassignments, Reassignment
from replication.backups.catalog import encode_catalog
from tests.bucket.rounds.scripts import (
    append,
    append_in_turn,
    ask,
    back_up,
    create,
    ends,
    forked,
    new_topic,
    order,
    points,
    problems,
    restart,
    setting,
    status,
)

pytestmark = pytest.mark.cluster

OFTEN = {BACKUP_INTERVAL: "100"}
ON_REQUEST = {BACKUP_INTERVAL: "3600000"}


@pytest.mark.parametrize("holds", [True, False])
@forked
def test_only_the_hold_keeps_a_record_from_a_point_that_lacks_its_cause(holds):
    cluster = scripted_cluster(OFTEN)
    create(cluster, (1,), (2,), (3,))
    begin = WatermarkHold.begin

    def begin_slowly(hold, token, limit):
        moment = begin(hold, token, limit)
        if not holds:
            hold._replicas.outbox.holds.release(hold._commits)
        if hold._replicas.local_id == 3:
            cluster.machines[3].process.loop.work(0.03)
        return moment

    WatermarkHold.begin = begin_slowly
    append_in_turn(cluster, (0, 1), 2)
    seen = [found for point in points(cluster) if (found := ends(point))]
    assert len(seen) > 5
    assert all(first - second in (0, 1) for first, second, _ in seen) == holds


@forked
def test_a_slow_broker_delays_the_other_brokers_once():
    cluster = scripted_cluster(OFTEN)
    create(cluster, (2,), (3,))
    begin = WatermarkHold.begin

    def begin_slowly(hold, token, limit):
        if hold._replicas.local_id == 3:
            cluster.machines[3].process.loop.work(0.5)
        return begin(hold, token, limit)

    WatermarkHold.begin = begin_slowly
    before = len(points(cluster))
    *_, second, longest = sorted(append_in_turn(cluster, (0,), 4))
    assert second < HOLD_LIMIT / 4 < longest < HOLD_LIMIT
    assert len(points(cluster)) > before + 3


@forked
def test_a_hold_outlasts_a_paused_coordinator_only_by_its_limit():
    cluster = scripted_cluster(OFTEN)
    create(cluster, (2,))
    begin = WatermarkHold.begin

    def pause_coordinator(hold, token, limit):
        if any(replica.high_watermark for replica in hold._replicas):
            cluster.machines[1].process.loop.pause()
        return begin(hold, token, limit)

    WatermarkHold.begin = pause_coordinator
    waits = append_in_turn(cluster, (0,), 1)
    assert max(waits) == pytest.approx(HOLD_LIMIT, abs=0.03)
    cluster.world.until("no broker takes over", lambda: ends(cluster.catalog) == [len(waits)])
    WatermarkHold.begin = begin
    cluster.machines[1].process.loop.resume()
    back_up(cluster)
    assert [ends(point) for point in points(cluster)] == sorted(map(ends, points(cluster)))


@forked
def test_a_broker_that_restarts_after_the_poll_leaves_its_partitions_behind():
    """The new process has no metadata yet, so its notes are empty, as if its partitions were new."""
    cluster = scripted_cluster(OFTEN)
    create(cluster, (1,), (2,))
    back_up(cluster)
    take = SnapshotTaker.take
    polls = []
    restarted = asyncio.Event()

    async def take_after_the_restart(taker, *arguments):
        polls.append(arguments)
        await restarted.wait()
        return await take(taker, *arguments)

    SnapshotTaker.take = take_after_the_restart
    append(cluster, 1)
    cluster.world.until("no round begins", lambda: polls)
    append(cluster, 0)
    (controller,) = (cluster.machines[node_id].process.loop for node_id in cluster.site.controllers)
    controller.pause()
    cluster.machines[2].crash(power_lost=False)
    cluster.machines[2].start()
    cluster.world.run_for(0.2)
    restarted.set()
    cluster.world.run_for(0.1)
    controller.resume()
    cluster.world.run_for(3)
    assert {tuple(ends(point)) for point in points(cluster) if ends(point)} == {(0, 0), (1, 1)}


@forked
def test_a_round_of_a_thousand_partitions_costs_three_requests_a_broker():
    cluster = scripted_cluster(ON_REQUEST, brokers=2)
    create(cluster, *[(1,), (2,)] * 500)
    first = back_up(cluster)
    cluster.world.run_for(1)
    cluster.store.requests.clear()
    for start in (0, 1):
        append(cluster, *range(start, 1000, 2))
    order(cluster, setting(BACKUP_INTERVAL, "1000"))
    cluster.world.run_for(1.5)
    assert status(cluster).restore_point.number == first.number + 1
    assert ends(cluster.catalog) == [1] * 1000
    # Each broker puts its records. The catalog and its new base are put once, and read by the other broker.
    assert sorted(verb for verb, _ in cluster.store.requests) == ["get", "get", "put", "put", "put", "put"]


@forked
def test_an_idle_cluster_writes_nothing_and_does_not_age_also_after_restarts():
    cluster = scripted_cluster({SECRETS_KEY: "ab" * 32})
    create(cluster, (1, 2, 3), (2, 3, 1))
    append(cluster, 0)
    point = back_up(cluster)
    restart(cluster, *cluster.machines)
    cluster.world.run_for(8)
    cluster.store.requests.clear()
    offset = cluster.image.offset
    cluster.world.run_for(8)
    assert (cluster.store.requests, cluster.image.offset) == ([], offset)
    for found in (status(cluster, broker_id) for broker_id in cluster.brokers):
        assert (found.restore_point, found.problems) == (point, ())
        assert found.age_ms < 1100
    assert back_up(cluster) == point


@forked
def test_a_change_of_the_metadata_alone_gives_a_restore_point():
    cluster = scripted_cluster(brokers=1)
    number = back_up(cluster).number
    acl = CreateAcls((AclCreation(2, "t", 3, "User:ann", "*", 3, 3),))
    for expected, change in enumerate((acl, setting("log.retention.ms", "123456")), number + 1):
        order(cluster, change)
        cluster.world.run_for(2.5)
        assert status(cluster).restore_point.number == expected


@forked
def test_busy_metadata_leave_room_for_restore_points():
    cluster = scripted_cluster(OFTEN)
    create(cluster, (1,), (2,))
    before = len(points(cluster))
    for step in range(30):
        order(cluster, new_topic(f"new-{step}", (1 + step % 3,)))
        order(cluster, AlterPartitionReassignments((Reassignment("t", 0, (1 + step % 3,)),)))
    assert len(points(cluster)) >= before + 5


@forked
def test_a_request_waits_for_records_with_acks_1_and_survives_its_coordinator():
    cluster = scripted_cluster(ON_REQUEST)
    create(cluster, (2, 3))
    back_up(cluster)
    cluster.machines[3].crash(power_lost=False)
    append(cluster, 0, acks=1)
    waiting = ask(cluster)
    assert waiting.restore_point is None
    assert "t-0 is behind: broker 2 waits for in-sync replicas" in [
        problem.message for problem in waiting.problems
    ]
    cluster.machines[1].crash(power_lost=False)
    cluster.machines[3].start()
    back_up(cluster, waiting.ticket)
    assert ends(cluster.catalog) == [1]


@forked
def test_a_partition_without_a_leader_is_named_and_the_others_go_on():
    cluster = scripted_cluster(brokers=2)
    create(cluster, (1,), (2,))
    point = back_up(cluster)
    cluster.machines[2].crash(power_lost=False)
    append(cluster, 0)
    cluster.world.run_for(8)
    found = status(cluster)
    assert (found.restore_point, found.topics[0].behind, found.age_ms > 8000) == (point, 1, True)
    assert (ends(cluster.catalog), cluster.catalog.name.number) == ([1, 0], point.number + 1)
    assert problems(cluster) == "t-1 is behind: no replica can lead"
    cluster.machines[2].start()
    cluster.world.until("no restore point comes", lambda: cluster.catalog.name.is_whole)


@forked
def test_an_absent_store_is_named_and_asked_less_and_less():
    cluster = scripted_cluster({BACKUP_INTERVAL: "30000"}, brokers=1)
    create(cluster, (1,))
    back_up(cluster)
    cluster.world.stores.faults.append(StoreFault(Trouble.AWAY))
    append(cluster, 0)
    cluster.world.run_for(90)
    cluster.store.requests.clear()
    cluster.world.run_for(60)
    assert 1 <= len(cluster.store.requests) <= 5
    assert f"{cluster.url} cannot be reached" in problems(cluster)
    cluster.world.stores.faults.clear()
    cluster.world.until("the backup does not go on", lambda: ends(cluster.catalog) == [1], 35)
    back_up(cluster)
    assert problems(cluster) == ""


@forked
def test_a_running_cluster_turns_the_bucket_on_and_off_and_keeps_out_of_a_used_prefix():
    first = scripted_cluster(brokers=1)
    back_up(first)
    cluster = scripted_cluster({STORE_URL: ""}, brokers=2, world=first.world)
    create(cluster, (12,))
    append(cluster, 0)
    assert status(cluster).url is None
    with pytest.raises(KafkaError, match="has no bucket"):
        ask(cluster)
    cluster.world.clients.clear()  # a failed client would raise again
    order(cluster, setting(STORE_URL, first.url))
    cluster.world.run_for(1)
    assert "belongs to another cluster" in problems(cluster)
    assert (cluster.image.bucket.url, cluster.world.stores.writers[first.url]) == ("", {1})
    numbers = []
    for _ in range(2):
        order(cluster, setting(STORE_URL, cluster.url))
        numbers.append(back_up(cluster).number)
        assert (ends(cluster.catalog), problems(cluster)) == ([1], "")
        order(cluster, setting(STORE_URL, ""))
        cluster.world.until("the bucket stays", lambda: not cluster.image.bucket.url)
    assert numbers[0] < numbers[1]


@forked
def test_a_static_url_neither_moves_the_bucket_nor_turns_it_off():
    cluster = scripted_cluster(brokers=1)
    point = back_up(cluster)
    cluster.site.settings[STORE_URL] = "s3://logs/other"
    restart(cluster, 1)
    assert f"the cluster's bucket stays {cluster.url}" in problems(cluster)
    del cluster.site.settings[STORE_URL]
    restart(cluster, 1)
    assert (back_up(cluster), problems(cluster)) == (point, "")


@forked
def test_the_rounds_go_on_from_a_catalog_that_the_metadata_lack():
    cluster = scripted_cluster(brokers=1)
    create(cluster, (1,))
    back_up(cluster)
    name = cluster.catalog.name._replace(number=50, time_ms=cluster.catalog.name.time_ms + 3_600_000)
    cluster.store.objects[str(name)] = encode_catalog(replace(cluster.catalog, name=name))
    restart(cluster, 1)
    append(cluster, 0)
    point = back_up(cluster)
    assert (point.number, point.time_ms) == (51, name.time_ms + 1)


@pytest.mark.parametrize("restarted", [(), (2,), (1, 2)])
@forked
def test_a_lost_catalog_is_replaced(restarted):
    cluster = scripted_cluster(brokers=2)
    create(cluster, (2,))
    append(cluster, 0)
    point = back_up(cluster)
    del cluster.store.objects[cluster.image.bucket.catalog]
    restart(cluster, *restarted)
    assert back_up(cluster).number > point.number
    assert ends(cluster.catalog) == [1]


@forked
def test_restore_points_go_on_without_a_topic_whose_restore_takes_long():
    cluster = scripted_cluster(brokers=1)
    create(cluster, (1,))
    append(cluster, 0)
    back_up(cluster)
    objects = cluster.store.objects
    hidden = {name: objects.pop(name) for name in tuple(objects) if name.startswith("data/")}
    cluster.do(lambda client: call(RESTORE_TOPIC, RestoreTopic("t", "again"), client))
    order(cluster, new_topic("later", (1,)))
    cluster.world.run_for(3)
    assert set(metadata_of(points(cluster)[-1], None).topics.by_name) == {"t", "later"}
    assert "again-0 is behind: the topic is being restored" in problems(cluster)
    assert ask(cluster).restore_point is None
    objects |= hidden
    back_up(cluster)
    assert "again" in metadata_of(cluster.catalog, None).topics
    assert ends(cluster.catalog, "again") == [1]
