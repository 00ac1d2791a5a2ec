"""Metrics have the true values under known traffic and failures."""

import asyncio

import pytest

import kraft
from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kafkawire.protocol.records.delete_records import DeleteRecordsRequest
from kafkawire.records import build_batch
from kraft.client.admin import Admin
from kraft.server.broker.monitoring.high_watermarks import PARTITIONS_PER_CALL
from kraft.server.metrics.collectors.groups import LONGEST_GROUP_ID
from tests.metrics.scraping import BATCH

TOPICS = "kafka_server_brokertopicmetrics_"
REPLICAS = "kafka_server_replicamanager_"
CONTROLLER = "kafka_controller_kafkacontroller_"
RAFT = "kafka_server_raftmetrics_"
REQUESTS = "kafka_network_requestmetrics_"
UNCLEAN = "kafka_controller_controllerstats_uncleanleaderelections_total"


async def test_traffic_is_counted_and_the_totals_outlive_a_topic(start) -> None:
    cluster = await start()
    await cluster.create("orders", [1], max_message_bytes=500)
    large = build_batch([(0, None, bytes(1000))])
    once = build_batch([(0, None, b"once")], producer_id=7, producer_epoch=0, base_sequence=0)
    for batch in (BATCH, BATCH, once, once):
        assert not await cluster.produce(1, "orders", batch=batch)
    assert await cluster.produce(1, "orders", batch=large) == ErrorCode.MESSAGE_TOO_LARGE
    assert await cluster.produce(1, "unknown") == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    assert not await cluster.fetch(1, "orders", 5)
    assert await cluster.fetch(1, "orders", 99) == ErrorCode.OFFSET_OUT_OF_RANGE

    samples = await cluster.shows("kafka_log_log_logendoffset", [11], topic="orders", partition=0)
    expected = {
        "messagesin": 11,
        "bytesin": 2 * len(BATCH) + len(once),
        "bytesout": len(BATCH) + len(once),
        "bytesrejected": len(large),
        "totalproducerequests": 5,
        "failedproducerequests": 0,
        "totalfetchrequests": 2,
        "failedfetchrequests": 0,
    }
    assert {name: samples(f"{TOPICS}{name}_total", topic="orders")[0] for name in expected} == expected
    assert samples(TOPICS + "totalproducerequests_total") == [6, 5]
    assert samples("kafka_log_log_size") == [expected["bytesin"]]
    assert samples("kafka_topic_partition_current_offset") == [11]
    assert samples("kafka_topic_partition_oldest_offset") == [0]
    assert sum(samples(REQUESTS + "requests_total", request="Produce")) == 6

    await Admin(cluster.client).delete_topic("orders")
    samples = await cluster.until(lambda samples: not any("topic" in each.labels for each in samples.all))
    assert samples(TOPICS + "messagesin_total") == [11]


async def test_the_time_of_a_request_includes_its_wait(start) -> None:
    cluster = await start()
    await cluster.create("orders", [1])
    waiting = asyncio.create_task(cluster.fetch(1, "orders", 0, wait_ms=60_000))
    samples = await cluster.shows(REQUESTS + "requests_total", [1], request="FetchConsumer")
    assert not samples(REQUESTS + "totaltimems", request="Fetch")
    cluster.nodes.disks[1].clock.ahead += 1
    async with kraft.connect(cluster.plan.bootstrap) as client:
        await client.topic("orders").send(b"wakes the fetch")
    await waiting
    samples = await cluster.scrape()
    assert samples(REQUESTS + "totaltimems", request="Fetch", quantile="0.50")[0] >= 1000
    total, queued, local, remote, *sending = (
        samples(f"{REQUESTS}{stage}timems", request="Fetch", quantile="0.50")[0]
        for stage in ("total", "requestqueue", "local", "remote", "responsequeue", "responsesend")
    )
    assert min(remote - 1000, local, *sending) > 0
    assert total == pytest.approx(queued + local + remote + sum(sending), abs=0.01)
    assert samples(TOPICS + "bytesout_total") == samples(TOPICS + "bytesin_total")


async def test_lag_appears_once_and_a_lost_broker_shows_everywhere(start) -> None:
    cluster = await start(1, 2)
    group = 'a "group"\\\n'
    await cluster.create("spread", [1], [2])
    await cluster.create("safe", [2, 1], min_insync_replicas=2)
    for broker, partition in ((1, 0), (2, 1), (2, 1)):
        assert not await cluster.produce(broker, "spread", partition)
    await cluster.commit(group, "spread", 1, 3)
    samples = await cluster.shows("kafka_consumergroup_lag", [4, 7], consumergroup=group, topic="spread")
    assert samples("kafka_consumergroup_lag_sum") == [11]
    assert samples("kafka_consumergroup_current_offset") == [1, 3]
    assert samples("kafka_consumergroup_current_offset_sum") == [4]
    assert samples("kafka_cluster_partition_atminisr", topic="safe") == [1]
    assert samples(REPLICAS + "underreplicatedpartitions") == [0, 0]
    await cluster.shows("kafka_topic_partition_current_offset", [5, 10], topic="spread")

    await cluster.stop(2)
    await cluster.shows("kafka_topic_partition_leader", [1, -1], topic="spread")
    await cluster.shows("kafka_cluster_partition_underminisr", [1], topic="safe")
    await cluster.shows(REPLICAS + "isrshrinks_total", [3])  # with both partitions of __consumer_offsets
    await cluster.shows("kafka_brokers", [1])
    assert await cluster.produce(1, "safe") == ErrorCode.NOT_ENOUGH_REPLICAS
    samples = await cluster.shows("kafka_consumergroup_lag", [4])
    assert samples("kafka_consumergroup_current_offset", partition=1) == [3]
    assert not samples("kafka_consumergroup_lag_sum")
    assert samples(TOPICS + "failedproducerequests_total", topic="safe") == [1]
    assert samples("kafka_topic_partition_under_replicated_partition", topic="safe") == [1]
    assert samples("kafka_topic_partition_leader_is_preferred", topic="safe") == [0]
    expected = {
        REPLICAS + "leadercount": [4],
        REPLICAS + "underreplicatedpartitions": [3],
        REPLICAS + "underminisrpartitioncount": [1],
        CONTROLLER + "offlinepartitionscount": [1],
        CONTROLLER + "globalpartitioncount": [5],
        CONTROLLER + "preferredreplicaimbalancecount": [3],
        CONTROLLER + "fencedbrokercount": [1],
        "kraft_partition_elections_total": [2],
        UNCLEAN: [0],
    }
    assert {name: samples(name) for name in expected} == expected

    await cluster.restart(2)
    await cluster.shows(REPLICAS + "isrexpands_total", [3, 0])
    await cluster.shows("kafka_consumergroup_lag", [4, 7])


async def test_lag_stays_when_unread_records_are_deleted(start) -> None:
    cluster = await start(1, 2)
    await cluster.create("orders", [1])
    await cluster.produce(1, "orders")
    for group in "ab":  # one group on each broker
        await cluster.commit(group, "orders", 0)
    await cluster.shows("kafka_consumergroup_lag", [5, 5])
    make = DeleteRecordsRequest.DeleteRecordsTopic
    request = DeleteRecordsRequest([make("orders", [make.DeleteRecordsPartition(0, 3)])])
    await cluster.client.call(1, ApiKey.DELETE_RECORDS, request)
    samples = await cluster.shows("kraft_consumergroup_deleted_unread", [3, 3])
    assert samples("kafka_consumergroup_lag") == samples("kafka_consumergroup_lag_sum") == [5, 5]
    assert samples("kraft_consumergroup_beyond_end") == [0, 0]


async def test_members_count_and_odd_commits_do_no_harm(start) -> None:
    cluster = await start()
    await cluster.create("orders", [1], [1])
    await cluster.produce(1, "orders")
    await cluster.commit("ahead", "orders", 99, -1)
    await cluster.commit("g" * (LONGEST_GROUP_ID + 1), "orders", 0)
    samples = await cluster.shows("kraft_metrics_dropped_samples", [7], scope="groups")
    assert samples("kafka_consumergroup_lag") == [-94, -1]
    assert samples("kafka_consumergroup_members") == [0]
    assert samples("kraft_consumergroup_beyond_end") == [94]
    async with (
        kraft.connect(cluster.plan.bootstrap) as client,
        client.topic("orders").read(group="live") as records,
    ):
        await anext(records)
        await cluster.shows("kafka_consumergroup_members", [1], consumergroup="live")


@pytest.mark.long
async def test_lag_covers_more_partitions_than_one_call(start) -> None:
    cluster = await start(1, 2)
    await cluster.create("wide", *[[1]] * (PARTITIONS_PER_CALL + 1))
    await cluster.produce(1, "wide", PARTITIONS_PER_CALL)
    for group in "ab":  # one group on each broker
        await cluster.commit(group, "wide", *[0] * (PARTITIONS_PER_CALL + 1))
    await cluster.shows("kafka_consumergroup_lag_sum", [5, 5])


@pytest.mark.long
async def test_an_unclean_election_is_counted(start) -> None:
    cluster = await start(1, 2)
    await cluster.create("risky", [1, 2], unclean_leader_election_enable="true")
    await cluster.stop(2)
    await cluster.shows("kafka_topic_partition_in_sync_replica", [1])
    await cluster.stop(1)
    await cluster.shows(CONTROLLER + "offlinepartitionscount", [1])
    await cluster.restart(2)
    await cluster.shows(UNCLEAN, [1])
    await cluster.shows("kraft_partition_unclean_elections_total", [1], reason="out_of_sync")


@pytest.mark.long
async def test_the_quorum_shows_its_new_leader(start) -> None:
    cluster = await start(3, 1)

    def agree(samples) -> bool:
        leaders = set(samples(RAFT + "current_leader"))
        states = sorted(
            each.labels["current_state"] for each in samples.all if "current_state" in each.labels
        )
        return (
            len(leaders) == 1
            and states == [*["follower"] * (len(cluster.urls) - 2), "leader", "observer"]
            and sum(samples(CONTROLLER + "activecontrollercount")) == 1
            and samples("kafka_brokers") == [1]
        )

    before = await cluster.until(agree)
    await cluster.stop(int(before(RAFT + "current_leader")[0]))
    await cluster.shows("kraft_quorum_connected_voters", [2, 2])
    after = await cluster.until(agree)
    assert min(after(RAFT + "current_epoch")) > min(before(RAFT + "current_epoch"))
    assert min(after("kraft_quorum_elections_total")) >= 1
    assert any(each > 0 for each in after(RAFT + "election_latency_max_total"))
    for messages, size in (("request", "outgoing_byte"), ("response", "incoming_byte")):
        channel = "kafka_server_raftchannelmetrics_{}_total".format
        assert 0 < after(channel(messages))[0] < after(channel(size))[0]


async def test_each_replica_counts_its_producer_ids(start) -> None:
    cluster = await start()
    for topic, producer_ids in (("orders", (7, 8, 8)), ("invoices", (7,))):
        await cluster.create(topic, [1])
        for each in producer_ids:
            batch = build_batch([(0, None, b"x")], producer_id=each, producer_epoch=0, base_sequence=0)
            assert not await cluster.produce(1, topic, batch=batch)
    await cluster.shows(f"{REPLICAS}produceridcount", [3])
