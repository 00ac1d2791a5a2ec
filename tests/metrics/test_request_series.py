"""The errors, waits and rates of clients, and the lag of followers."""

import asyncio
import socket
from collections import Counter
from contextlib import AsyncExitStack

import pytest

from kafkawire.apis import APIS, ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.fetch import FetchPartition, FetchRequest
from kafkawire.frequent.fetch_client import encode_fetch_request
from kafkawire.frequent.group_traffic import HeartbeatRequest
from kafkawire.messages import response_class
from kafkawire.protocol.records.list_offsets import ListOffsetsResponse
from kafkawire.records import build_batch
from kraft.client.cluster import ClusterClient, ClusterOptions
from kraft.launch.local_cluster import HOST
from kraft.server.metrics.response_errors import ResponseErrors
from metadata.records import ConfigResourceType
from tests.metrics.scraping import BATCH, KnownTraffic
from tests.waiting import PATIENCE, until

REQUESTS = "kafka_network_requestmetrics_"
TOPICS = "kafka_server_brokertopicmetrics_"
DELAYED = "kafka_server_delayedoperationpurgatory_numdelayedoperations"
CLEANER = "kafka_log_logcleanermanager_"
SOCKETS = "kafka_server_socket_server_metrics_"
FETCHERS = "kafka_server_replicafetchermanager_"


async def test_the_errors_of_each_kind_of_handler_are_counted(start) -> None:
    cluster = await start()
    await cluster.create("orders", [1])
    await cluster.commit("billing", "orders", 0)
    await cluster.produce(1, "unknown")
    await cluster.fetch(1, "orders", 99)
    await cluster.client.call(1, ApiKey.HEARTBEAT, HeartbeatRequest("billing", 1, "nobody", None), PATIENCE)
    with pytest.raises(AssertionError):
        await cluster.create("orders", [1])
    with pytest.raises(KafkaError, match="UNKNOWN_MEMBER_ID"):
        await cluster.commit("billing", "orders", 0, member_id="nobody")
    samples = await cluster.scrape()
    for request, error in {
        "Produce": "UNKNOWN_TOPIC_OR_PARTITION",
        "Fetch": "OFFSET_OUT_OF_RANGE",
        "Heartbeat": "UNKNOWN_MEMBER_ID",
        "CreateTopics": "TOPIC_ALREADY_EXISTS",
        "OffsetCommit": "UNKNOWN_MEMBER_ID",
    }.items():
        assert samples(REQUESTS + "errors_total", request=request, error=error) == [1], request
    assert not samples(REQUESTS + "errors_total", error="NONE")


def test_errors_are_found_at_any_depth_and_in_steps() -> None:
    errors = Counter()
    for api in APIS.values():
        assert not list(ResponseErrors(errors).count(api, response_class(api.key)()))
    assert not errors
    topic = ListOffsetsResponse.ListOffsetsTopicResponse
    partitions = [topic.ListOffsetsPartitionResponse(index, index % 2 * 6) for index in range(5000)]
    response = ListOffsetsResponse(topics=[topic("a", partitions), topic("b", partitions)])
    assert len(list(ResponseErrors(errors).count(APIS[ApiKey.LIST_OFFSETS], response))) == 5
    assert errors == {(ApiKey.LIST_OFFSETS, ErrorCode.NOT_LEADER_OR_FOLLOWER): 5000}


@pytest.mark.parametrize("size", [1000, 900_000], ids=["at once", "in steps"])
async def test_a_recompressed_batch_counts_as_it_was_received(start, size: int) -> None:
    cluster = await start()
    batch = build_batch([(0, None, bytes(size))])
    for codec in ("gzip", "uncompressed"):
        await cluster.create(codec, [1], compression_type=codec)
        assert not await cluster.produce(1, codec, batch=batch)
    samples = await cluster.scrape()
    for codec, conversions in (("gzip", 1), ("uncompressed", 0)):
        assert samples(TOPICS + "bytesin_total", topic=codec) == [len(batch)]
        assert samples(TOPICS + "producemessageconversions_total", topic=codec) == [conversions]


async def test_a_slow_reader_shows_in_the_send_time_and_the_connections(start) -> None:
    cluster = await start(message_max_bytes="20000000")
    await cluster.create("orders", [1])
    assert not await cluster.produce(1, "orders", batch=build_batch([(0, None, bytes(16 << 20))]))
    (closed,) = (await cluster.scrape())(SOCKETS + "connection_close_total")
    wanted = [FetchPartition("orders", 0, -1, 0, -1, -1, 1 << 25)]
    with socket.create_connection((HOST, cluster.plan.nodes[0].kafka_port)) as link:
        link.sendall(encode_fetch_request(11, 1, FetchRequest(-1, 0, 1, 1 << 25, 0, 0, -1, wanted, [], "")))
        reader, writer = await asyncio.open_connection(sock=link)
        size = int.from_bytes(await reader.readexactly(4))
        cluster.nodes.disks[1].clock.ahead += 1
        await reader.readexactly(size)
        samples = await cluster.until(lambda it: it(REQUESTS + "responsesendtimems", request="Fetch"))
        writer.close()
        await writer.wait_closed()
    assert min(samples(REQUESTS + "responsesendtimems", request="Fetch")) >= 1000
    samples = await cluster.shows(SOCKETS + "connection_close_total", [closed + 1])
    (created,), (still_open,) = (samples(f"{SOCKETS}connection_{it}") for it in ("creation_total", "count"))
    assert created == still_open + closed + 1


async def test_a_throttled_client_has_its_rate_and_its_wait(start) -> None:
    cluster = await start(quota_window_size_seconds="1000")
    await cluster.limit_rates(rate=1)
    await cluster.create("orders", [1])
    async with ClusterClient(cluster.plan.bootstrap, ClusterOptions(client_id='a "shop"')) as client:
        await client.refresh(["orders"])
        await KnownTraffic(client).produce(1, "orders", batch=build_batch([(0, None, bytes(20_000))]))
        samples = await cluster.until(lambda it: it("kafka_server_produce_byte_rate"))
    labels = {"user": "ANONYMOUS", "client_id": 'a "shop"'}
    assert samples("kafka_server_produce_byte_rate", **labels) == [pytest.approx(2, rel=0.05)]
    assert samples("kafka_server_produce_throttle_time", **labels) == [pytest.approx(1e7, rel=0.05)]
    assert samples("kafka_server_request_throttle_time", **labels) == [0]


async def test_a_follower_that_cannot_copy_has_lag(start) -> None:
    cluster = await start(1, 2)
    throttled = {f"{side}_replication_throttled_replicas": "*" for side in ("leader", "follower")}
    await cluster.create("orders", [1, 2], **throttled)
    await cluster.shows(FETCHERS + "maxlag", [0, 0])
    await cluster.until(lambda samples: samples(FETCHERS + "minfetchrate")[1:] > [0])
    await cluster.stop(2)
    await cluster.shows("kafka_topic_partition_in_sync_replica", [1])
    await cluster.configure(ConfigResourceType.BROKER, "1", leader_replication_throttled_rate=1)
    for _ in range(4):
        await cluster.produce(1, "orders", batch=build_batch([(0, None, bytes(600_000))]))
    await cluster.restart(2)

    def lags_as_the_logs_say(samples) -> bool:
        ends = samples("kafka_log_log_logendoffset")
        return len(ends) == 2 and ends[1] < 4 and samples(FETCHERS + "maxlag") == [0, 4 - ends[1]]

    await cluster.until(lags_as_the_logs_say)


@pytest.mark.long
async def test_a_scrape_has_its_stated_size_at_10000_partitions_and_1000_clients(start) -> None:
    cluster = await start()
    await cluster.limit_rates()
    topics = [f"orders-of-a-region-{number}" for number in range(100)]
    for topic in topics:
        await cluster.create(topic, *[[1]] * 100, is_awaited=topic == topics[-1])
    for topic in topics:
        await cluster.commit("billing-of-orders", topic, *[0] * 100)
    async with AsyncExitStack() as stack:
        for number in range(1000):
            options = ClusterOptions(client_id=f"service-instance-{number}")
            client = await stack.enter_async_context(ClusterClient(cluster.plan.bootstrap, options))
            await client.refresh(topics[:1])
            await KnownTraffic(client).produce(1, topics[number % 100], batch=BATCH)
            await KnownTraffic(client).fetch(1, topics[number % 100], 0)
        text = await until(lambda: cluster.text(1), lambda it: it.count("\nkafka_server_fetch_byte") == 1000)
        of_node = await cluster.text(1, "?scope=node")
    print(text.count("\n"), len(text), of_node.count("\n"), len(of_node))
    assert text.count("\nkafka_consumergroup_lag{") == 10_000
    assert len(text) < 25_000_000
    assert len(of_node) < 250_000


async def test_waiting_requests_and_copied_bytes_are_counted(start) -> None:
    cluster = await start(1, 2, replica_lag_time_max_ms="600000")
    await cluster.create("orders", [1, 2])
    await cluster.produce(1, "orders")
    await cluster.shows(TOPICS + "replicationbytesin_total", [0, len(BATCH)])
    await cluster.shows(DELAYED, [0, 0], delayedOperation="Fetch")
    async with AsyncExitStack() as stack:
        fetches = []
        for _ in range(3):  # equal fetches wait as one
            client = await stack.enter_async_context(ClusterClient(cluster.plan.bootstrap, ClusterOptions()))
            await client.refresh(["orders"])
            end = (await cluster.scrape())("kafka_log_log_logendoffset", topic="orders")[0]
            fetches.append(asyncio.create_task(KnownTraffic(client).fetch(1, "orders", int(end), 100_000)))
        await cluster.shows(DELAYED, [3, 0], delayedOperation="Fetch")
        await cluster.produce(1, "orders")
        await asyncio.gather(*fetches)
    await cluster.shows(DELAYED, [0, 0], delayedOperation="Fetch")


async def test_the_cleaner_shows_a_log_that_is_not_dirty_enough(start) -> None:
    cluster = await start(log_cleaner_backoff_ms="10")
    configs = {"cleanup_policy": "compact", "min_cleanable_dirty_ratio": 1, "segment_bytes": 1 << 20}
    await cluster.create("prices", [1], **configs)
    await cluster.shows(CLEANER + "max_dirty_percent", [0])
    for _ in range(2):
        assert not await cluster.produce(1, "prices", batch=build_batch([(0, b"key", bytes(600_000))]))
    samples = await cluster.shows(CLEANER + "max_dirty_percent", [100])
    assert samples(CLEANER + "uncleanable_partitions_count") == [0]
