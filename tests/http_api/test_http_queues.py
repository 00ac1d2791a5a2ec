"""Taking and finishing tasks on one broker."""

import asyncio
import base64
import threading
from typing import Any
from uuid import UUID

import pytest

from kafkawire.compression import Compression
from kafkawire.records import build_batch
from kraft.client.cluster import ClusterClient
from kraft.client.consuming.offset_lookup import TopicPartition
from kraft.client.producer import IdempotentProducer
from kraft.client.sharing import session
from kraft.client.sharing.deliveries import Acquired, PartitionId, read_acquired
from kraft.server.http_api.queues import member, service
from tests.http_api.callers import OPEN, Start, command
from tests.security.links.test_http_logins import ACLS
from tests.waiting import until

FROM_FIRST = "configs set --group q share.auto.offset.reset=earliest"
LOST = 40910


async def test_each_outcome(start: Start) -> None:
    node, nobody = await start({})
    api = nobody.as_user("ann", "a")
    await command(node, FROM_FIRST)
    await api.produce("q", "a", "b", "c")
    a, b, c = await api.take("q", 3)
    assert await api.finish("renew", a, b) == [None, None]
    assert await nobody.as_user("bob", "b").finish("accept", a) == [40301]
    assert await api.code("/queues/other/accept", {"receipts": [a["receipt"]]}) == 422
    for verb, task in (("accept", a), ("accept", a), ("reject", c), ("release", b)):
        assert await api.finish(verb, task) == [None]
    (again,) = await api.take("q")
    assert (again["value"], again["delivery_count"]) == ("b", 2)
    assert await api.finish("accept", b, again, c) == [LOST, None, LOST]
    assert await api.finish("renew", a) == [LOST]
    assert await api.ask("/queues/q/take", b"") == {"tasks": [], "lock_ms": 30_000}


async def test_a_dead_letter_gets_the_error_of_the_caller(start: Start) -> None:
    node, api = await start(OPEN)
    await api.produce("q", "a")
    await command(node, "queues create q --topic q --dead-letters dlq.q")
    assert await api.finish("reject", *await api.take("q"), error="no stock\n  at pack()") == [None]
    page = await api.ask("/topics/dlq.q/partitions/0/records?offset=0&timeout_ms=30000")
    error, traceback = (base64.b64decode(each["value"]) for each in page["records"][0]["headers"][-2:])
    assert (error, traceback) == (b"no stock", b"  at pack()")


async def test_waiting_workers_get_one_task_each(start: Start) -> None:
    node, api = await start(OPEN)
    await command(node, FROM_FIRST)
    await command(node, "topics create q --partitions 3")
    workers = asyncio.gather(*(api.take("q") for _ in range(9)))
    for value in range(9):
        await api.produce("q", value)
    assert sorted((each["value"], each["delivery_count"]) for (each,) in await workers) == [
        (n, 1) for n in range(9)
    ]


async def test_the_task_of_a_silent_worker_is_delivered_again(start: Start) -> None:
    node, api = await start(OPEN | {"group.share.min.record.lock.duration.ms": "1000"})
    await command(node, f"{FROM_FIRST} share.record.lock.duration.ms=1000")
    await api.produce("q", "a")
    (first,) = await api.take("q")
    (second,) = await api.take("q")
    assert second["delivery_count"] > first["delivery_count"]
    assert await api.finish("accept", first) == [LOST]


async def test_members_and_tasks_have_limits(start: Start, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(service, "MAX_MEMBERS", 2)
    monkeypatch.setattr(member, "MAX_HELD", 1)
    monkeypatch.setattr(member, "IDLE_SECONDS", 0.02)
    node, api = await start(OPEN)
    await command(node, FROM_FIRST)
    await api.produce("q", "a")
    (task,) = await api.take("q")
    assert [await api.code(f"/queues/{name}/take", {"topic": "q"}) for name in ("q", "r")] == [429, 429]
    assert await api.finish("accept", task) == [None]
    await until(lambda: api.code("/queues/r/take", {"topic": "q"}), lambda code: code == 200)
    assert await api.finish("accept", task) == [None], "a repetition after the member has left"


def test_a_batch_that_unpacks_beyond_the_limit_is_not_read() -> None:
    batch = build_batch([(0, None, bytes(100_000))], compression=Compression.GZIP)
    place = TopicPartition("q", 0), PartitionId(UUID(int=1), 0), 1
    found = [read_acquired(batch, [(range(1), 1)], *place, limit).unreadable for limit in (200_000, 50_000)]
    assert found == [[], [range(1)]]


async def test_a_topic_that_is_created_again_is_a_new_topic(start: Start) -> None:
    node, api = await start(OPEN)
    await command(node, FROM_FIRST)
    await api.produce("q", "old")
    (old,) = await api.take("q")
    path = "/topics/q/partitions/0/records?offset=1&timeout_ms=60000"
    waiting = asyncio.create_task(api.code(path))
    await command(node, "topics delete q --yes")
    assert await waiting == 40401
    assert (await api.produce("q", "new"))[0]["offset"] == 0
    (new,) = await api.take("q")
    assert (new["value"], await api.finish("accept", old, new)) == ("new", [LOST, None])


async def test_higher_priorities_come_first_if_the_caller_may_read_them(start: Start) -> None:
    node, nobody = await start(ACLS)
    ann = nobody.as_user("ann", "a")
    bob = nobody.as_user("bob", "b")
    await command(node, FROM_FIRST)
    await command(node, "acls create --principal bob --topic q --group q --operation read")

    async def fill() -> None:
        for topic, priority in (("q.priority-minus-1", -1), ("q", 0), ("q.priority-plus-2", 2)):
            await ann.produce(topic, priority)

    async def order() -> list[int]:
        await fill()
        tasks = [(await ann.take("q"))[0] for _ in range(3)]
        assert await ann.finish("accept", *tasks) == [None] * 3
        return [each["value"] for each in tasks]

    await until(order, lambda seen: seen == [2, 0, -1])  # a lower priority passes a leader that loads
    await fill()
    assert [each["value"] for each in await bob.take("q")] == [0]
    assert (await bob.ask("/queues/q/take", {}))["tasks"] == []


async def test_only_few_plain_bytes_are_decoded_on_the_event_loop(
    start: Start, monkeypatch: pytest.MonkeyPatch
) -> None:
    on_loop: list[bool] = []

    def counted(*arguments: Any) -> Acquired:
        on_loop.append(threading.current_thread() is own_thread)
        return read_acquired(*arguments)

    own_thread = threading.current_thread()
    monkeypatch.setattr(session, "read_acquired", counted)
    node, api = await start(OPEN)
    await command(node, FROM_FIRST)
    await command(node, "topics create q")
    async with ClusterClient(f"127.0.0.1:{node.port()}") as cluster, IdempotentProducer(cluster) as producer:
        for size, codec in ((1, Compression.NONE), (100_000, Compression.NONE), (5 << 20, Compression.GZIP)):
            await (await producer.send("q", b"x" * size, compression=codec))
            assert [len(each["value"]) for each in await api.take("q")] == [size]
    assert on_loop == [True, False, False]


async def test_the_first_worker_sets_up_a_safe_queue(start: Start) -> None:
    _, api = await start(OPEN)
    await api.produce("q", "sent before")
    assert await api.finish("reject", *await api.take("q")) == [None]
    page = await api.ask("/topics/dlq.q/partitions/0/records?offset=0&timeout_ms=30000")
    assert [record["value"] for record in page["records"]] == ["sent before"]
