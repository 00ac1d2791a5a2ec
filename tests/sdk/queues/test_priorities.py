"""Priorities and the order of topics, against kraft-node and Apache Kafka."""

import asyncio
import os

import pytest

import kraft
import kraft.testing
from kraft.sdk.config_requests import TOPIC, alter_configs, await_configs
from tests.waiting import until


async def test_each_way_of_sending_reaches_the_queue_with_its_priority(
    k: kraft.Client, jobs: kraft.Topic, name: str
) -> None:
    await jobs.send(0)
    await jobs.send(1, priority=1, timeout=60)
    await jobs.send_soon(-1, priority=-1)
    await jobs.send_many([1], priority=1)
    async with k.transaction() as tx:
        await tx.send(jobs, -1, priority=-1)
    await jobs.send(1, priority=1, after=0.2)
    assert await jobs.cancel_delayed(await jobs.send(7, priority=1, after=3600))
    await k.flush()
    done = []
    async with jobs.queue(name) as queue:
        while len(done) < 6:
            with await anext(queue) as task:
                done.append((task.value, task.priority))
    assert sorted(done) == [(each, each) for each in (-1, -1, 0, 1, 1, 1)]
    await jobs.delete()
    await until(k.topics, lambda topics: [each for each in topics if name in each] == [f"dlq.{name}"])


async def test_the_synchronous_client_has_priorities_and_several_topics(servers: str, name: str) -> None:
    def program() -> set[tuple[object, int]]:
        with kraft.sync.connect(servers) as k:
            numbers = k.topic(name, value=int)
            plain = k.topic(f"{name}-plain")
            numbers.create()
            plain.create()
            numbers.send(1, priority=1)
            numbers.send_soon(2, priority=1)
            numbers.send_many([3], priority=1)
            with k.transaction() as tx:
                tx.send(numbers, 4, priority=1)
            plain.send(b"5")
            k.flush()
            with k.queue([numbers, plain.name], name, order="strict") as queue:
                return {(task.value, task.priority) for task in (next(queue) for _ in range(5))}

    assert await asyncio.to_thread(program) == {(1, 1), (2, 1), (3, 1), (4, 1), (b"5", 0)}


async def test_side_topics_follow_a_raised_size_limit(k: kraft.Client, name: str) -> None:
    jobs = k.topic(name)
    cluster = k.runtime.cluster
    large = os.urandom(200_000)
    await jobs.create(partitions=1, config={"max.message.bytes": 10_000})
    await jobs.send(b"", priority=1, after=3600)
    async with jobs.queue(name) as queue:
        with pytest.raises(kraft.RecordTooLargeError):
            await jobs.send(large, priority=1, after=0.2)
        await alter_configs(cluster, TOPIC, name, {"max.message.bytes": "300000"})
        await await_configs(cluster, cluster.brokers, TOPIC, name, {"max.message.bytes": "300000"})
        await jobs.send(large, priority=1, after=0.2)
        (await anext(queue)).reject()
        if queue.dead_letter is not None:
            async with k.topic(queue.dead_letter).read() as dead_letters:
                assert (await anext(dead_letters)).value == large


async def test_a_readers_dead_letter_topic_follows_its_topics_size_limit(k: kraft.Client, name: str) -> None:
    source = k.topic(name)
    failed = k.topic(f"{name}.failed")
    large = os.urandom(200_000)
    await source.create()
    await failed.create(config={"max.message.bytes": 10_000})
    await source.send(large)
    async with source.read(group=name, dead_letter=failed.name) as records:
        await records.handle(lambda _: 1 / 0, until_end=True)
    assert await failed.values() == [large]


async def test_wrong_priorities_and_orders_are_refused(k: kraft.Client, jobs: kraft.Topic) -> None:
    for priority in (10, -10, "high", None, 1.0, True):
        with pytest.raises(kraft.UsageError, match="from -9 to 9"):
            await jobs.send(1, priority=priority)
    for options in ({"priorities": 3}, {"priorities": [10]}, {"order": "random"}):
        with pytest.raises(kraft.UsageError, match="is wrong"):
            jobs.queue("q", **options)
    for topics in ([], [jobs, jobs.name]):
        with pytest.raises(kraft.UsageError, match="each once"):
            k.queue(topics, "q")
    with pytest.raises(kraft.UsageError, match="249 characters"):
        await k.topic("x" * 240).send(b"", priority=1)
    with pytest.raises(kraft.UsageError, match="already a priority topic"):
        await k.topic("x.priority-plus-1").send(b"", priority=1)


def test_a_task_for_a_unit_test_has_a_priority() -> None:
    assert kraft.testing.task(kraft.testing.record("cat.png"), priority=-3).priority == -3


@pytest.mark.apache
async def test_apache_kafka_is_asked_for_urgent_tasks_before_each_fetch(
    apache_bootstrap: str, name: str
) -> None:
    async with kraft.connect(apache_bootstrap) as k:
        jobs = k.topic(name, value=int)
        seen = []
        await jobs.create(partitions=1)
        async with jobs.queue(name, priorities=[1, 2]) as queue:
            for priority in (2, 1, 0):  # each leader has then loaded its partition
                await jobs.send_many(range(1 if priority else 1000), priority=priority)
                (await anext(queue)).accept()
            for _ in range(5):
                with await anext(queue) as task:
                    seen.append(task.priority)
                    await jobs.send(1, priority=1)
                    await jobs.send(2, priority=2)
                for _ in range(2):
                    with await anext(queue) as task:
                        seen.append(task.priority)
    assert seen == [0, 2, 1] * 5


@pytest.mark.apache
async def test_a_worker_warns_if_apache_kafka_may_skip_the_first_tasks_of_a_priority(
    apache_bootstrap: str, name: str, caplog
) -> None:
    async with kraft.connect(apache_bootstrap) as k:
        jobs = k.topic(name, value=int)
        await jobs.create(partitions=1)
        async with jobs.queue(name, start="latest", priorities=[1]):
            await jobs.send(2, priority=2)
            await until(lambda: f"may skip the first tasks of {name}.priority-plus-2" in caplog.text)
    assert caplog.text.count("may skip the first tasks") == 1
