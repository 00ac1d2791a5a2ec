"""A table has the latest value of each key, follows its topic, and says when it cannot."""

import asyncio
import logging
from collections.abc import Iterable
from dataclasses import dataclass

import pytest

import kraft
from kraft.sdk.schemas.errors import RegistryOutageError
from kraft.testing import Simulation, simulated
from tests.sdk.reading.test_jumps import delete_before

COMPACT = {"cleanup.policy": "compact"}


@dataclass
class Sku:
    number: int


async def test_a_table_follows_its_topic(k: kraft.Client, name: str) -> None:
    prices = k.topic(name, key=str, value=int | None)
    await prices.create(partitions=3, config=COMPACT)
    for key, value in (("tea", 1), ("milk", 2), ("tea", 3), ("rum", 4), ("rum", None)):
        await prices.send(value, key=key)
    table = k.topic(name, key=str, value=int).table()
    with pytest.raises(kraft.UsageError, match="not open"):
        len(table)
    async with table:
        assert table == {"tea": 3, "milk": 2}
        assert ("rum" in table, table.get("rum"), table.record("tea").value) == (False, None, 3)
        keys = iter(table)
        async with k.transaction() as tx:
            await tx.send(prices, None, key="milk")
        await prices.send(5, key="milk")
        await prices.send(None, key="tea")
        await table.catch_up()
        assert table == {"milk": 5}
        assert sorted(keys) == ["milk", "tea"]
    assert table.copy() == {"milk": 5}
    with pytest.raises(kraft.UsageError, match="not open"):
        await table.catch_up()


async def test_a_wrong_value_spoils_one_key_and_a_wrong_key_the_table(k: kraft.Client, name: str) -> None:
    raw = k.topic(name)
    await raw.create()
    await raw.send(b"\xff", key="bad")
    await raw.send(b"fine", key="good")
    await raw.send(b"without a key")
    table = await k.topic(name, key=str, value=str).table()
    assert (table["good"], "bad" in table, len(table)) == ("fine", True, 2)
    with pytest.raises(kraft.DeserializationError, match="offset 0"):
        table["bad"]
    await raw.send(b"", key=b"\xff")
    with pytest.raises(kraft.DeserializationError, match="key at offset 3"):
        await table.catch_up()
    with pytest.raises(kraft.DeserializationError, match="key at offset 3"):
        table["good"]


async def test_keys_need_a_hash_and_the_newer_partition_wins(k: kraft.Client, name: str) -> None:
    topic = k.topic(name, key=Sku, value=str)
    await topic.create(partitions=3, config={"retention.ms": -1})  # the timestamps are of 1970
    for partition, timestamp in enumerate((1000, 3000, 2000)):
        await topic.send(str(timestamp), key=Sku(1), partition=partition, timestamp=timestamp)
    with pytest.raises(kraft.UsageError, match="frozen=True"):
        await topic.table()
    assert list((await k.topic(name, value=str).table()).values()) == ["3000"]


async def test_a_deleted_key_does_not_return_from_another_partition(
    k: kraft.Client, name: str, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("kraft.sdk.reading.latest_records._MOST_DELETIONS", 2)
    topic = k.topic(name, key=str, value=int | None)
    await topic.create(partitions=2, config={"retention.ms": -1})  # the timestamps are of 1970
    keys = ("forgotten", "deleted", "renewed")
    for key in keys:
        await topic.send(None, key=key, partition=1, timestamp=2000)
    async with topic.table() as table:
        assert "several partitions" not in caplog.text
        for key, timestamp in zip(keys, (1000, 1000, 3000), strict=True):
            await topic.send(timestamp, key=key, partition=0, timestamp=timestamp)
        await table.catch_up()
        assert table == {"forgotten": 1000, "renewed": 3000}
    assert caplog.text.count(f"{name} has a key in several partitions") == 1


async def test_tombstones_in_each_partition_end_the_warning(k: kraft.Client, name: str, caplog) -> None:
    topic = k.topic(name, key=str, value=int | None)
    await topic.create(partitions=2)
    await topic.send(1, key="tea", partition=0)
    await topic.send(None, key="tea", partition=1)
    async with topic.table():
        assert caplog.text.count("has a key in several partitions") == 1
    await topic.send(None, key="tea", partition=0)
    await delete_before(topic, 1)  # as compaction does
    async with topic.table() as table:
        assert (len(table), caplog.text.count("has a key in several partitions")) == (0, 1)


async def test_a_table_of_keys_in_chosen_partitions_is_silent(k: kraft.Client, name: str, caplog) -> None:
    topic = k.topic(name, value=int)
    await topic.create(partitions=3)
    for number in range(21):
        await topic.send(1, key=b"%d" % number, partition=number % 3)
    await delete_before(topic, 1)
    async with topic.table() as table:
        assert (len(table), caplog.text) == (20, "")


async def test_a_table_warns_once_of_records_without_a_key(
    k: kraft.Client, name: str, caplog: pytest.LogCaptureFixture
) -> None:
    topic = k.topic(name, value=int)
    await topic.create(partitions=1)
    await topic.send_many([1, 2])
    async with topic.table() as table:
        assert not table
    assert caplog.text.count(f"{name} leaves out records without a key") == 1

    await topic.send(3, key="a")
    await delete_before(topic, 2)
    async with topic.table() as table:
        assert (len(table), caplog.text.count("without a key")) == (1, 1)


def test_a_synchronous_table_takes_the_keys_that_send_takes(bootstrap: str, name: str) -> None:
    with kraft.sync.connect(bootstrap, fetch_max_wait_ms=20) as k:
        topic = k.topic(name, value=str)
        topic.create(config=COMPACT)
        with topic.table() as table:
            assert not table
            topic.send("one", key=1)
            topic.send("a", key="a")
            table.catch_up()
            assert (table[1], table["a"], table[b"a"], 1.5 in table) == ("one", "a", "a", False)
        left_open = topic.table()
    assert len(left_open) == 2
    left_open.close()


@pytest.mark.cluster
@simulated(histories=1, brokers=1, faults=(), timeout=600)
async def test_a_table_does_not_outlive_its_topic(sim: Simulation) -> None:
    async with kraft.connect("localhost:9092") as k, kraft.connect("localhost:9092") as admin:
        for name in ("deleted", "recreated"):
            topic = admin.topic(name, key=str, value=str)
            await topic.create()
            await topic.send("old", key="a")
            async with k.topic(name, key=str, value=str).table() as table:
                await topic.delete()
                if name == "recreated":
                    await topic.create()
                await sim.elapse(40)
                with pytest.raises(kraft.UnknownTopicError, match="was deleted"):
                    table["a"]


@pytest.mark.cluster
@simulated(histories=1, brokers=1, faults=(), timeout=600)
async def test_a_table_does_not_catch_up_with_a_recreated_topic(sim: Simulation) -> None:
    async with kraft.connect("localhost:9092") as k, kraft.connect("localhost:9092") as admin:
        topic = admin.topic("prices", key=str, value=str)
        await topic.create()
        await topic.send("old", key="a")
        async with k.topic("prices", key=str, value=str).table() as table:
            await topic.delete()
            await topic.create()
            with pytest.raises(kraft.UnknownTopicError):
                await table.catch_up()


class WithRegistry(kraft.Serializer[str]):
    """Text that needs a registry, which is unreachable for `outages` calls."""

    outages = 0

    async def prepare_decoding(self, payloads: Iterable[bytes]) -> None:
        if self.outages:
            self.outages -= 1
            raise RegistryOutageError("No schema registry serves")


@pytest.mark.cluster
@simulated(histories=1, brokers=1, faults=(), timeout=600)
async def test_a_loaded_table_outlasts_its_registry(sim: Simulation, caplog) -> None:
    logging.getLogger("kraft").addHandler(caplog.handler)
    text = WithRegistry(str.encode, bytes.decode)
    async with kraft.connect("localhost:9092") as k:
        topic = k.topic("names", key=str, value=text)
        await topic.create()
        await topic.send("old", key="a")
        text.outages = 1
        with pytest.raises(kraft.RegistryError):
            await topic.table()
        async with topic.table() as table:
            text.outages = 2
            await topic.send("new", key="a")
            await table.catch_up()
            assert (table["a"], text.outages) == ("new", 0)
            assert "waits for its schema registry" in caplog.text
            caplog.clear()
            await topic.send("newer", key="a")
            await table.catch_up()
            assert (table["a"], "schema registry" in caplog.text) == ("newer", False)


@pytest.mark.cluster
@simulated(histories=1, brokers=1, faults=(), timeout=600)
async def test_handlers_warn_only_while_their_registry_is_away(sim: Simulation, caplog) -> None:
    logging.getLogger("kraft").addHandler(caplog.handler)
    text = WithRegistry(str.encode, bytes.decode)
    async with kraft.connect("localhost:9092") as k:
        topic = k.topic("names", value=text)
        await topic.create()
        await topic.send("ada")
        for outages in (1, 0):
            for source in (topic.read(), topic.queue(f"queue-{outages}")):
                caplog.clear()
                text.outages = outages
                seen = []
                async with source.handle_in_background(seen.append):
                    await sim.until(seen.__len__)
                assert ("waits for the schemas" in caplog.text) == bool(outages)


@pytest.mark.long
@pytest.mark.cluster
@simulated(histories=4, faults=("node-crash", "network-split", "silent-connection"))
async def test_a_table_and_the_values_agree_after_faults(sim: Simulation) -> None:
    loaded: list[dict[int, int]] = []
    is_sent = asyncio.Event()

    async def follow() -> None:
        async with kraft.connect("localhost:9092") as k, k.topic("n", key=int, value=int).table() as table:
            await is_sent.wait()
            await table.catch_up()
            loaded.append(table.copy())

    async with kraft.connect("localhost:9092") as k:
        topic = k.topic("n", key=int, value=int)
        await topic.create(partitions=3)
        sim.service(follow)
        for number in range(100):
            await topic.send(number, key=number % 7)
            await sim.elapse(0.2)
        await sim.settle()
        is_sent.set()
        await sim.until(lambda: loaded)
        assert loaded == [{number % 7: number for number in range(100)}]
        assert await topic.values() == await sim.values(topic)
