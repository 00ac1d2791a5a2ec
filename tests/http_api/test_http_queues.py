"""Taking and finishing tasks on one broker."""

from __future__ import annotations

import asyncio
from uuid import UUID

import pytest

from kafkawire.compression import Compression
from kafkawire.records import build_batch
from kraft.client.consuming.offset_lookup import TopicPartition
from kraft.client.sharing.deliveries import PartitionId, read_acquired
from kraft.server.http_api.queues import member, service
from tests.http_api.callers import OPEN, Start, command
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
    (first,), (second,) = await api.take("q"), await api.take("q")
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
