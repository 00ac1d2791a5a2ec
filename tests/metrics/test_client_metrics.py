"""Clients push their metrics (KIP-714), and `/metrics` shows them."""

import asyncio
import contextlib
import subprocess
import threading
from uuid import UUID

import confluent_kafka
import pytest
from hypothesis import given
from hypothesis import strategies as st
from opentelemetry.proto.metrics.v1.metrics_pb2 import MetricsData

from interop.jvm import SHORT_LIVED, java
from kafkawire.apis import ApiKey
from kafkawire.compression import Compression, compress
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.messages import decode_response, encode_request, request_class
from kafkawire.steps import run_to_end
from kraft.launch.local_cluster import HOST
from kraft.server.broker.monitoring.client_instances import MAX_POINTS, ClientInstances
from kraft.server.broker.monitoring.otlp import (
    LONGEST_TEXT,
    MAX_ATTRIBUTES,
    MAX_FIELDS,
    DataPoint,
    read_points,
)
from kraft.server.broker.monitoring.subscriptions import WantedMetrics, wanted_of
from kraft.server.metrics.collectors import clients
from tests.sdk.servers.apache import jars_of

GET = ApiKey.GET_TELEMETRY_SUBSCRIPTIONS


def attributes(values: dict) -> list[dict]:
    return [
        {"key": key, "value": {"int_value" if isinstance(it, int) else "string_value": it}}
        for key, it in values.items()
    ]


def gauge(name: str, value: float, labels: dict | None = None) -> dict:
    return {
        "name": name,
        "gauge": {"data_points": [{"as_double": value, "attributes": attributes(labels or {})}]},
    }


def payload(*metrics: dict) -> bytes:
    source = {
        "resource": {"attributes": attributes({"group.id": "g"})},
        "scope_metrics": [{"metrics": metrics}],
    }
    return MetricsData(resource_metrics=[source]).SerializeToString()


async def ask(cluster, key: ApiKey, client_id: str = "shop", **fields):
    reader, writer = await asyncio.open_connection(HOST, cluster.plan.nodes[0].kafka_port)
    with contextlib.closing(writer):
        writer.write(encode_request(key, 0, 1, request_class(key)(**fields), client_id))
        return decode_response(key, 0, await reader.readexactly(int.from_bytes(await reader.readexactly(4))))


async def push(cluster, terms, **fields) -> int:
    ids = {"client_instance_id": terms.client_instance_id, "subscription_id": terms.subscription_id}
    return (await ask(cluster, ApiKey.PUSH_TELEMETRY, **ids | fields)).error_code


@pytest.mark.long
async def test_librdkafka_pushes_its_metrics(start) -> None:
    cluster = await start()
    await cluster.create("orders", [1])
    await cluster.subscribe("all", metrics="*", interval_ms=200, match="client_software_name=confluent.*")
    seen = threading.Event()

    def produce() -> None:  # on a thread, because the producer's destructor waits for the broker
        producer = confluent_kafka.Producer(
            {"bootstrap.servers": cluster.plan.bootstrap, "client.id": "shop"}
        )
        producer.produce("orders", b"value")
        producer.flush(60)
        seen.wait()

    producing = asyncio.create_task(asyncio.to_thread(produce))
    try:
        name = "kafka_client_producer_connection_creation_total"
        await cluster.until(lambda samples: sum(samples(name, client_id="shop")) >= 1)
    finally:
        seen.set()
        await producing


@pytest.mark.apache
async def test_the_java_producer_pushes_cumulative_counts(start) -> None:
    jars = await jars_of(4)
    cluster = await start()
    await cluster.create("orders", [1])
    await cluster.subscribe("producers", metrics="org.apache.kafka.producer.", interval_ms=200)
    arguments = ("--bootstrap-server", cluster.plan.bootstrap, "--topic", "orders")
    command = java(jars, "org.apache.kafka.tools.ConsoleProducer", *arguments, options=SHORT_LIVED)
    with subprocess.Popen(command, stdin=subprocess.PIPE, bufsize=0) as producer:
        try:
            for total in (3, 6):
                producer.stdin.write(b"a\nb\nc\n")
                samples = await cluster.shows(
                    "kafka_client_producer_topic_record_send_total", [total], topic="orders"
                )
            assert samples(
                "kafka_client_producer_request_latency_avg", client_software_name="apache-kafka-java"
            )
        finally:
            producer.kill()


async def test_subscriptions_are_advertised_matched_and_merged(start) -> None:
    cluster = await start()
    assert GET not in [each.api_key for each in (await ask(cluster, ApiKey.API_VERSIONS)).api_keys]
    assert await cluster.subscribe("bad", match="client_id=(") == ErrorCode.INVALID_CONFIG
    await cluster.subscribe("all", metrics="a.")
    await cluster.subscribe(
        "shops", metrics="b.", interval_ms=200_000, match="client_id=sh.p, client_source_address=127.*"
    )
    assert GET in [each.api_key for each in (await ask(cluster, ApiKey.API_VERSIONS)).api_keys]
    shop = await ask(cluster, GET)
    other = await ask(cluster, GET, "shopping")
    assert (shop.requested_metrics, shop.push_interval_ms) == (["a.", "b."], 200_000)
    assert (other.requested_metrics, other.push_interval_ms) == (["a."], 300_000)

    early = await ask(cluster, GET, client_instance_id=shop.client_instance_id)
    assert early.error_code == ErrorCode.THROTTLING_QUOTA_EXCEEDED
    await cluster.subscribe("all", metrics="*")
    assert await push(cluster, shop) == ErrorCode.UNKNOWN_SUBSCRIPTION_ID
    shop = await ask(cluster, GET, client_instance_id=shop.client_instance_id)
    assert shop.requested_metrics == ["*"]
    assert await push(cluster, shop) == ErrorCode.NONE
    assert await push(cluster, shop) == ErrorCode.THROTTLING_QUOTA_EXCEEDED
    assert await push(cluster, shop, terminating=True) == ErrorCode.NONE
    assert await push(cluster, shop, terminating=True) == ErrorCode.INVALID_REQUEST


async def test_pushes_are_checked_shown_and_expired(start, monkeypatch) -> None:
    monkeypatch.setattr(clients, "MAX_NAMES", 2)
    cluster = await start(telemetry_max_bytes="1000")
    await cluster.subscribe("all", metrics="org.")
    inflating = compress(Compression.GZIP, payload(gauge("org." * 300, 1)))
    for fields, code in (
        ({"client_instance_id": None}, ErrorCode.INVALID_REQUEST),
        ({"compression_type": 9}, ErrorCode.UNSUPPORTED_COMPRESSION_TYPE),
        ({"metrics": bytes(1001)}, ErrorCode.TELEMETRY_TOO_LARGE),
        ({"metrics": b"\xff"}, ErrorCode.INVALID_RECORD),
        ({"metrics": inflating, "compression_type": Compression.GZIP}, ErrorCode.INVALID_RECORD),
    ):
        assert await push(cluster, await ask(cluster, GET), **fields) == code

    total = {"data_points": [{"as_int": 7}], "is_monotonic": True, "aggregation_temporality": 2}
    odd = gauge(
        "org.a b\n", 0.5, {"__name__": "up", "1": "x", "client.id": "other", "node.id": -1, "t": '"\n'}
    )
    metrics = payload(
        {"name": "org.apache.kafka.sent", "sum": total}, gauge("unasked", 1), odd, odd, gauge("org.third", 1)
    )
    for kind in Compression:
        assert not await push(
            cluster, await ask(cluster, GET), metrics=compress(kind, metrics), compression_type=kind
        )
    samples = await cluster.shows("kraft_metrics_dropped_samples", [5], scope="clients")
    assert samples("kafka_client_sent_total", group_id="g") == [7] * 5
    assert samples("kafka_client_org_a_b_", client_id="shop", name__="up", node_id=-1, t='"\n') == [0.5] * 5
    cluster.nodes.disks[1].clock.ahead += 901
    await cluster.shows("kafka_client_sent_total", [])


def test_instances_and_their_points_are_bounded() -> None:
    instances = ClientInstances(max_instances=2, max_bytes=100)
    points = [DataPoint("a", (), 1, False)] * (MAX_POINTS + 1)

    def seen(number: int, now: float = 0):
        return instances.seen(UUID(int=number), {}, WantedMetrics(("*",), 1000), now)

    first = seen(1)
    second = seen(2)
    instances.keep(first, points, 60)
    instances.keep(second, points[:1], 60)
    assert (len(first.points), len(second.points), instances.cut_pushes) == (MAX_POINTS, 0, 2)
    third = seen(3)
    instances.keep(first, points[:1], 60)
    instances.keep(third, points[:1], 100)
    assert list(instances.by_id.values()) == [second, third]
    assert third.points
    assert [seen(4, now=61)] == list(instances.by_id.values())


def test_a_stored_pattern_that_is_invalid_matches_no_client() -> None:
    assert not run_to_end(wanted_of({"client_id": "("}, [{"metrics": "*", "match": "client_id=("}])).prefixes


def test_a_payload_is_read_within_bounds() -> None:
    wide = gauge("n" * 1000, 1, {str(number): "v" for number in range(100)})
    (point,) = run_to_end(read_points(payload(wide, wide), 1))
    assert (len(point.name), len(point.attributes)) == (LONGEST_TEXT, 1 + MAX_ATTRIBUTES)
    with pytest.raises(KafkaError, match="fields in one message"):
        run_to_end(read_points(b"\x0a\x00" * (MAX_FIELDS + 1), 1))


@given(st.integers(0, 60), st.binary(max_size=12))
def test_a_damaged_payload_is_read_or_refused(position: int, damage: bytes) -> None:
    data = bytearray(payload(gauge("name", 1, {"node": 1})))
    data[position : position + len(damage)] = damage
    with contextlib.suppress(KafkaError):
        run_to_end(read_points(bytes(data), 10))
