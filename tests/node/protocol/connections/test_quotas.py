"""Quotas on real sockets. The waits are long, and end when the test lifts the quota."""

import asyncio
import re
import socket
from collections.abc import Callable, Iterator
from urllib.request import urlopen

import pytest

from kafkawire.apis import ApiKey
from kraft.launch.local_cluster import plan_cluster
from tests.forked_nodes import forked_cluster
from tests.node.protocol.conftest import TIMEOUT, RunningBroker, Wire
from tests.waiting import eventually

pytestmark = pytest.mark.cluster

TEST = ("client-id", "test")
"""The entity of each `Wire`."""


@pytest.fixture(scope="module")
def broker(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RunningBroker]:
    """A node of this module, whose quotas disturb no other test."""
    with asyncio.Runner() as runner:
        cluster = forked_cluster(plan_cluster(1, 1, tmp_path_factory.mktemp("quotas")))
        (process,) = cluster.processes.values()
        try:
            addresses = runner.run(cluster.start())[1]
            yield RunningBroker(addresses.kafka, addresses.node, process.log_path, process.pid)
            assert "Traceback" not in process.log_path.read_text()
        finally:
            runner.run(cluster.stop())


def alter(wire: Wire, entity: tuple[str, str | None], **rates: float | None) -> None:
    ops = [{"key": key, "value": rate or 0.0, "remove": rate is None} for key, rate in rates.items()]
    entries = [{"entity": [{"entity_type": entity[0], "entity_name": entity[1]}], "ops": ops}]
    response = wire.call(ApiKey.ALTER_CLIENT_QUOTAS, 1, entries=entries, validate_only=False)
    assert response.entries[0].error_code == 0


@pytest.fixture
def limit(connect: Callable[[], Wire], topic: str) -> Iterator[Callable[..., None]]:
    """Changes quotas after `topic` exists, and lifts them after the test."""
    changed = []

    def change(entity: tuple[str, str | None], **rates: float | None) -> None:
        changed.append((entity, dict.fromkeys(rates)))
        alter(connect(), entity, **rates)

    yield change
    for entity, rates in changed:
        alter(connect(), entity, **rates)


def metric(broker: RunningBroker, series: str) -> float:
    with urlopen(f"http://{broker.node[0]}:{broker.node[1]}/metrics?scope=node", timeout=TIMEOUT) as response:
        found = re.search(rf"^{re.escape(series)} (.*)$", response.read().decode(), re.MULTILINE)
    return float(found[1]) if found else 0.0


def throttle_of_produce(wire: Wire, topic: str, batch: bytes) -> int:
    number = wire.send_produce([(topic, 0, batch)])
    return int(wire.response(ApiKey.PRODUCE, 9, number).throttle_time_ms)


@pytest.mark.parametrize("rate", [None, 10**9])
def test_a_changed_quota_ends_the_wait(broker, connect, limit, topic, batch, rate) -> None:
    running = connect()
    assert throttle_of_produce(running, topic, batch(bytes(10_000))) == 0
    limit(("user", "ANONYMOUS"), producer_byte_rate=10)
    assert throttle_of_produce(running, topic, batch(bytes(10_000))) > 900_000
    assert throttle_of_produce(connect(), topic, batch(b"reconnected")) > 900_000
    waiting = running.send_produce([(topic, 0, batch(b"last"))])
    limit(("user", "somebody else"), producer_byte_rate=10)
    assert metric(broker, "kraft_quota_muted_connections") == 2
    series = 'kraft_quota_throttles_total{entity="user=ANONYMOUS",quota="producer_byte_rate"}'
    assert metric(broker, series) == 2
    assert len(connect().read(topic)) == 3
    limit(("user", "ANONYMOUS"), producer_byte_rate=rate)
    assert running.produced(waiting)[0].base_offset == 3
    line = 'client.throttled client="user=ANONYMOUS" peer=.* quota="producer_byte_rate=10"'
    assert len(re.findall(line, broker.log_path.read_text())) == 1


def test_a_muted_client_that_leaves_is_noticed_and_loses_no_record(
    broker, connect, limit, topic, batch
) -> None:
    limit(TEST, producer_byte_rate=10)
    leaving = connect()
    for number in range(50):
        leaving.send_produce([(topic, 0, batch(b"%1000d" % number))], acks=0)
    eventually(lambda: metric(broker, "kraft_quota_muted_connections"))
    reader = connect()
    assert len(eventually(lambda: reader.read(topic))) == 1
    leaving.socket.shutdown(socket.SHUT_WR)
    assert leaving.is_closed()
    assert reader.fetch_one(topic, 0, min_bytes=50 * 1060, max_wait_ms=10_000).high_watermark == 50
    assert [int(each.value) for each in reader.read(topic)] == list(range(50))
    assert metric(broker, "kraft_quota_muted_connections") == 0
    assert throttle_of_produce(connect(), topic, batch(b"charged")) > 5_000_000


def test_a_muted_client_with_more_than_a_buffer_loses_no_record(broker, connect, limit, topic, batch) -> None:
    limit(TEST, producer_byte_rate=10)
    leaving = connect()
    for _ in range(30):
        leaving.send_produce([(topic, 0, batch(bytes(10_000)))], acks=0)
    leaving.close()
    limit(TEST, producer_byte_rate=None)
    assert connect().fetch_one(topic, 0, min_bytes=300_000, max_wait_ms=10_000).high_watermark == 30


@pytest.mark.parametrize("others", [0, 400], ids=["short request", "long request"])
def test_a_throttled_fetch_is_empty_and_keeps_its_session(connect, limit, topic, batch, others) -> None:
    consumer = connect()
    for _ in range(3):
        consumer.produce(topic, batch(bytes(10_000)))
    unknown = [("unknown", each, 0) for each in range(others)]
    limit(TEST, consumer_byte_rate=10)
    first = consumer.fetch((topic, 0, 0), *unknown, session=(0, 0))
    assert (first.throttle_ms, len(Wire.records_of(first.results[0]))) == (0, 1)
    throttled = consumer.fetch((topic, 0, 1), *unknown, session=(first.session_id, 1))
    assert (throttled.error_code, throttled.session_id, throttled.results) == (0, first.session_id, [])
    assert throttled.throttle_ms > 900_000
    for version in (4, 12):
        opening = connect().fetch((topic, 0, 0), *unknown, session=(0, 0), version=version)
        assert (opening.session_id, opening.results, opening.throttle_ms > 900_000) == (0, [], True)
    waiting = consumer.send_fetch([], session=(first.session_id, 2))
    limit(TEST, consumer_byte_rate=None)
    (result,) = (each for each in consumer.fetched(waiting).results if each.topic == topic)
    assert [each.offset for each in Wire.records_of(result)] == [1, 2]


def test_request_time_throttles_each_kind_of_response_for_one_window(connect, limit, topic, batch) -> None:
    limit(TEST, request_percentage=1e-9)
    lookup = connect().call(ApiKey.FIND_COORDINATOR, 4, key_type=0, coordinator_keys=["g"])
    throttles = [
        lookup.throttle_time_ms,
        connect().call(ApiKey.API_VERSIONS, 2).throttle_time_ms,
        connect().call(ApiKey.METADATA, 12, topics=None).throttle_time_ms,
        throttle_of_produce(connect(), topic, batch(b"value")),
        connect().fetch((topic, 0, 0)).throttle_ms,
    ]
    assert all(0 < each <= 1000 for each in throttles), throttles


def test_acks_0_costs_no_request_time(broker, connect, limit, topic, batch) -> None:
    producer = connect()
    limit(("user", None), request_percentage=1e-9)
    for _ in range(100):
        producer.send_produce([(topic, 0, batch(b"value"))], acks=0)
    assert producer.produce(topic, batch(b"last")).base_offset == 100


@pytest.mark.linux
def test_an_address_gets_a_burst_of_connections_and_no_more(broker, connect, limit) -> None:
    limit(("ip", "127.0.0.9"), connection_creation_rate=1)

    def is_served(address: str) -> bool:
        wire = connect()
        wire.close()
        wire.socket = socket.create_connection(broker.address, TIMEOUT, (address, 0))
        try:
            return wire.call(ApiKey.API_VERSIONS, 2).error_code == 0
        except EOFError:
            return False

    served = [is_served("127.0.0.9") for _ in range(10)]
    assert served == [True] * 10
    assert not all(is_served("127.0.0.9") for _ in range(5))
    assert is_served("127.0.0.8")


async def test_a_broker_names_the_stored_quotas_at_its_start(tmp_path) -> None:
    plan = plan_cluster(1, 1, tmp_path)
    for start in range(2):
        cluster = forked_cluster(plan)
        try:
            wire = Wire((await cluster.start())[1].kafka)
            alter(wire, ("user", "shop"), producer_byte_rate=1024)
            wire.close()
        finally:
            await cluster.stop()
        lines = re.findall("quotas.enforced.*", cluster.processes[1].log_path.read_text())
        assert len(lines) == start
    assert 'entities=1 quotas="user=shop: producer_byte_rate=1024"' in lines[0]
