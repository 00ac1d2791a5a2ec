"""Clients that keep running while an empty cluster takes the place of their cluster.

Both clusters have the same secret, and therefore the same cluster id.
"""

import asyncio
import contextlib
import logging
import shutil
from dataclasses import dataclass

import pytest
from confluent_kafka import Producer

import kraft
from kafkawire.errors import ErrorCode, KafkaError
from kraft.client.cluster import Broker, ClusterClient, parse_bootstrap
from kraft.client.connections import DisconnectedError
from kraft.client.transactions import TransactionalProducer
from kraft.launch.local_cluster import plan_cluster
from tests.forked_nodes import forked_cluster
from tests.waiting import PATIENCE, until

pytestmark = pytest.mark.cluster


@dataclass
class Order:
    item: str


@dataclass
class User:
    age: int


class Address:
    """One address, and the clusters that follow each other there."""

    def __init__(self, directory) -> None:
        self.plan = plan_cluster(1, 1, directory)
        self.bootstrap = self.plan.bootstrap
        self._running = contextlib.AsyncExitStack()

    async def start(self) -> None:
        cluster = forked_cluster(
            self.plan, {"group.initial.rebalance.delay.ms": "0"}, "the same secret for each cluster"
        )
        await (await self._running.enter_async_context(cluster)).start()

    async def kill(self) -> None:
        await self._running.aclose()

    async def wipe(self) -> None:
        await self.kill()
        shutil.rmtree(self.plan.directory)

    async def replace(self) -> None:
        await self.wipe()
        await self.start()


@pytest.fixture
async def address(tmp_path):
    address = Address(tmp_path / "cluster")
    try:
        await address.start()
        yield address
    finally:
        await address.kill()


def produce(producer: Producer, topic: str, value: bytes) -> None:
    errors = []
    producer.produce(topic, value, on_delivery=lambda error, _: errors.append(error))
    producer.flush(PATIENCE)
    assert errors == [None]


async def test_another_clients_producer_id_collides_with_no_id_of_the_new_cluster(address):
    def connect() -> Producer:
        return Producer({"bootstrap.servers": address.bootstrap, "enable.idempotence": True})

    old = connect()
    await asyncio.to_thread(produce, old, "warm", b"before")
    await address.replace()
    new = connect()
    sent = []
    for number in range(3):
        for name, producer in (("old", old), ("new", new)):
            sent.append(f"{name}-{number}".encode())
            await asyncio.to_thread(produce, producer, "orders", sent[-1])
    async with kraft.connect(address.bootstrap) as k:
        assert sorted(await k.topic("orders").values()) == sorted(sent)


async def test_the_sdk_says_so_and_sends_its_buffered_records_to_the_new_cluster(address, caplog):
    async with kraft.connect(address.bootstrap) as k:
        orders = k.topic("orders", value=str)
        wide = k.topic("wide", value=str)
        await wide.create(partitions=50)
        await orders.send("before")
        await wide.send("before", partition=49)
        await address.wipe()
        await until(k.runtime.cluster.open_connections, lambda count: count == 0)
        failures = []
        await orders.send_soon("buffered")
        await wide.send_soon("has no partition", partition=49, on_failure=failures.append)
        await address.start()
        await k.flush()
        await orders.send("after")
        assert sorted(await orders.values()) == ["after", "buffered"]
    assert [failure.code for failure in failures] == [ErrorCode.INCONSISTENT_CLUSTER_ID]
    (said,) = [each for each in caplog.records if "a new cluster has replaced" in each.getMessage()]
    assert said.levelno == logging.WARNING


async def test_the_delay_topic_of_a_buffered_record_has_its_settings_in_the_new_cluster(address):
    async with kraft.connect(address.bootstrap) as k:
        orders = k.topic("orders", value=str)
        await orders.send("before", after=3600)
        settings = await k.runtime.admin.topic_configs("kraft-delayed.orders")
        await address.wipe()
        await until(k.runtime.cluster.open_connections, lambda count: count == 0)
        await orders.send_soon("buffered", after=3600)
        await address.start()
        await k.flush()
        assert settings["cleanup.policy"] == "compact"
        assert await k.runtime.admin.topic_configs("kraft-delayed.orders") == settings


async def test_a_restart_with_the_same_data_is_no_new_cluster(address):
    async with kraft.connect(address.bootstrap) as k:
        orders = k.topic("orders", value=str)
        await orders.send("before")
        await address.kill()
        await address.start()
        await orders.send("after")
        assert k.runtime.cluster.replacements == 0


async def test_no_record_is_stored_with_a_schema_id_of_the_former_cluster(address):
    registry = kraft.SchemaRegistry()
    async with kraft.connect(address.bootstrap) as old:
        orders = old.topic("orders", value=registry.avro(Order))
        await orders.send(Order("tea"))
        (former,) = await old.topic("orders").values()
        await address.replace()
        async with kraft.connect(address.bootstrap) as new:
            await new.topic("users", value=registry.avro(User)).send(User(7))
            (user,) = await new.topic("users").values()
            assert user[:5] != former[:5]  # which also protects the serializers of other clients

            await orders.send(Order("milk"))
            assert await new.topic("orders", value=registry.avro(Order)).values() == [Order("milk")]

        notes = old.topic("notes", value=str)
        await notes.send("before")
        await orders.send(Order("before"), priority=1)
        await address.wipe()
        await until(old.runtime.cluster.open_connections, lambda count: count == 0)
        await orders.send_soon(Order("buffered"))
        await orders.send_soon(Order("urgent"), priority=1)
        await notes.send_soon("has no schema id")
        await address.start()
        with pytest.raises(kraft.KafkaError, match=r"2 of the earlier records .* a new cluster has replaced"):
            await old.flush()
        assert await notes.values() == ["has no schema id"]
        await orders.send_soon(Order("sugar"))
        await old.flush()
    async with kraft.connect(address.bootstrap) as new:
        assert await new.topic("orders", value=registry.avro(Order)).values() == [Order("sugar")]


@pytest.mark.parametrize("lazy", [False, True])
async def test_a_registry_with_a_url_gives_a_new_client_no_id_of_the_former_cluster(address, lazy):
    url = f"http://127.0.0.1:{address.plan.nodes[0].node_port}"
    shared = kraft.SchemaRegistry(url, timeout=PATIENCE).avro(Order)
    async with kraft.connect(address.bootstrap) as old:
        await old.topic("orders", value=shared).send(Order("tea"))
    await address.replace()
    new = kraft.connect(address.bootstrap, lazy=True) if lazy else await kraft.connect(address.bootstrap)
    try:
        await new.topic("orders", value=shared).send(Order("milk"))
        assert await new.topic("orders", value=kraft.SchemaRegistry().avro(Order)).values() == [Order("milk")]
    finally:
        await new.close()


async def test_a_lazy_client_notices_a_cluster_that_came_while_it_was_closed(address):
    registry = kraft.SchemaRegistry()
    k = kraft.connect(address.bootstrap, lazy=True)
    orders = k.topic("orders", value=registry.avro(Order))
    await orders.send(Order("tea"))
    await k.close()
    await address.replace()
    await orders.send(Order("milk"))
    await k.close()
    async with kraft.connect(address.bootstrap) as new:
        assert await new.topic("orders", value=registry.avro(Order)).values() == [Order("milk")]


async def test_readers_groups_and_transactions_begin_anew(address):
    async def send_all(k, *values: str) -> None:
        async with k.transaction() as transaction:
            for value in values:
                await transaction.send(k.topic("orders", value=str), value, partition=0)

    async def take(reader, count: int) -> list[str]:
        async with asyncio.timeout(PATIENCE):
            return [(await anext(reader)).value for _ in range(count)]

    async with kraft.connect(address.bootstrap) as k:
        orders = k.topic("orders", value=str)
        await send_all(k, "a", "b")
        async with (
            orders.read(wait_for_topics=True) as alone,
            orders.read(group="billing", wait_for_topics=True) as member,
        ):
            assert await take(alone, 2) == await take(member, 2) == ["a", "b"]
            await address.replace()
            await until(k.topics, lambda topics: topics == [])
            await send_all(k, "c", "d", "e", "f")
            assert await take(alone, 4) == await take(member, 4) == ["c", "d", "e", "f"]


async def test_background_handlers_wait_for_their_topic_in_each_cluster(address):
    seen = []

    def note(record) -> None:
        seen.append(record.value)

    async with kraft.connect(address.bootstrap, lazy=True, metadata_max_age_ms=500) as k:
        orders = k.topic("orders", value=str)
        handlers = [
            orders.read().handle_in_background(note),
            orders.read(group="a", dead_letter="failed").handle_in_background(
                lambda it: note(it) or it.reject()
            ),
            orders.read(group="b").handle_batches_in_background(lambda batch: note(*batch)),
            orders.process(group="c").handle_in_background(lambda tx: note(tx.record)),
            orders.queue("d").handle_in_background(note),
        ]
        with pytest.raises(kraft.UnknownTopicError):
            await orders.read(wait_for_topics=False).handle_in_background(note).wait()

        async def serve(value: str) -> None:
            await until(k.health, lambda health: "waits for topic orders" in str(health.warnings))
            await orders.send(value)
            await until(lambda: seen.count(value) == len(handlers) or any(each.error for each in handlers))
            assert [each.error for each in handlers] == [None] * len(handlers)
            await until(k.topics, lambda topics: "failed" in topics)
            await until(k.topic("failed", value=str).values, lambda values: values == [value])

        await until(k.health, lambda health: "queue d is not open" in str(health.warnings) or not health)
        await serve("first")
        await address.replace()
        await serve("second")


async def test_the_new_cluster_refuses_a_transaction_of_the_former_cluster(address):
    async with kraft.connect(address.bootstrap) as k:
        producer = TransactionalProducer(k.runtime.cluster, "payments")
        await producer.init()
        await address.replace()
        await k.topic("orders").create()
        producer.begin()
        await producer.send("orders", b"stale")
        with pytest.raises(KafkaError) as raised:
            await producer.commit()
        await producer.close()
    assert raised.value.code is ErrorCode.INVALID_PRODUCER_ID_MAPPING


async def test_a_recycled_bootstrap_address_does_not_take_a_client_from_its_living_cluster(
    address, tmp_path, monkeypatch
):
    other = Address(tmp_path / "other")
    try:
        await other.start()
        async with ClusterClient(f"{address.bootstrap},{other.bootstrap}") as cluster:
            await cluster.refresh()
            monkeypatch.setattr("kraft.client.cluster._SIGN_OF_LIFE", PATIENCE)  # for a slow machine
            cluster.brokers[2] = Broker(2, *parse_bootstrap(other.bootstrap)[0])
            with pytest.raises(DisconnectedError, match="belongs to another cluster"):
                await cluster.connection(2)
            assert cluster.replacements == 0
    finally:
        await other.kill()
