"""The main paths of queues, against kraft-node and Apache Kafka."""

import asyncio
import pickle
import threading
from collections import Counter

import pytest

import kraft
from kafkawire.task_errors import TRACEBACK_HEADER
from tests.sdk.servers.apache import FORBIDDEN, PASSWORD, USER
from tests.sdk.telemetry.recorded import Recorded


async def dead_letters_of(k: kraft.Client, topic: str, count: int) -> list[kraft.Record]:
    async with k.topic(topic).read() as dead_letters:
        return [await anext(dead_letters) for _ in range(count)]


async def test_tasks_that_were_sent_before_the_first_worker_are_done_once(k: kraft.Client, name: str) -> None:
    jobs = k.topic(name, value=int)
    done = []
    await jobs.create(partitions=3)
    await jobs.send_many(range(100), key=lambda number: number)

    async def work(task: kraft.Task) -> None:
        done.append((task.value, task.delivery_count))

    for _ in range(2):
        async with jobs.queue(name) as queue:
            await queue.handle(work, concurrency=7, until_end=True)
    assert sorted(done) == [(number, 1) for number in range(100)]


async def test_a_worker_takes_no_more_than_it_can_start(jobs: kraft.Topic, name: str) -> None:
    await jobs.send_many(range(20))
    started = asyncio.Event()
    others_done = asyncio.Event()
    quick = []

    async def slow(_: kraft.Task) -> None:
        started.set()
        await others_done.wait()

    async def fast(task: kraft.Task) -> None:
        quick.append((task.value, task.delivery_count))
        if len(quick) == 19:
            others_done.set()

    async with jobs.queue(name).handle_in_background(slow):
        await started.wait()
        async with jobs.queue(name) as queue:
            await queue.handle(fast, until_end=True)
    assert quick == [(number, 1) for number in range(1, 20)]


async def test_failing_rejected_and_unreadable_tasks_become_dead_letters(
    k: kraft.Client, jobs: kraft.Topic, name: str, caplog
) -> None:
    await jobs.send_many([0, 1, 2], key=str)
    await k.topic(name).send(b"no number")
    attempts = []

    async def work(task: kraft.Task) -> None:
        attempts.append((task.value, task.delivery_count))
        if task.value == 1:
            task.reject("too odd \ud800")
        _ = 1 / task.value

    async with jobs.queue(name, attempts=3, backoff=0.01) as queue:
        is_on_kraft_node = await queue._feed.member.is_on_kraft_node()
        await queue.handle(work, until_end=True)
    assert sorted(attempts) == [(0, 1), (0, 2), (0, 3), (1, 1), (2, 1)]
    dead_letters = await dead_letters_of(k, f"dlq.{name}", 3)
    assert {each.value for each in dead_letters} == {jobs.encode_value(0), jobs.encode_value(1), b"no number"}
    errors = {each.value: each.dead_letter_error for each in dead_letters}
    if is_on_kraft_node:
        assert errors[jobs.encode_value(0)] == "ZeroDivisionError: division by zero"
        assert errors[jobs.encode_value(1)] == "too odd ?"
        assert errors[b"no number"].startswith("DeserializationError: ")
        assert any(b"_ = 1 / task.value" in (each.header(TRACEBACK_HEADER) or b"") for each in dead_letters)
    else:
        assert all(each.startswith("Offset ") for each in errors.values())
    assert f"<Task {name}-0 at offset 3> does not fit its type, and goes to dlq.{name}" in caplog.text
    assert (
        f"attempt 1 of 3 for <Task {name}-0 at offset 0> in queue {name} failed: ZeroDivisionError"
        in caplog.text
    )
    assert await k.topic(queue.dead_letter).replay() == 3
    replayed = (await dead_letters_of(k, name, 7))[4:]
    assert {each.value for each in replayed} == {each.value for each in dead_letters}
    assert {name for each in replayed for name, _ in each.headers} == {
        "kraft.replay.topic",
        "kraft.replay.group",
    }


async def test_a_loop_gives_each_task_its_outcome(jobs: kraft.Topic, name: str) -> None:
    await jobs.send_many(range(3))
    seen = []
    async with jobs.queue(name, until_end=True, backoff=0, dead_letter=None) as queue:
        async for task in queue:
            seen.append((task.value, task.delivery_count))
            assert pickle.loads(pickle.dumps(task)).value == task.value
            with task:
                if task.value == 1 and task.delivery_count == 1:
                    task.release()
                elif task.value == 2:
                    task.reject()
        await queue.flush()
        assert queue.dead_letter is None
    assert sorted(seen) == [(0, 1), (1, 1), (1, 2), (2, 1)]


async def test_a_task_without_an_outcome_stops_the_loop_and_returns(jobs: kraft.Topic, name: str) -> None:
    await jobs.send(7)
    async with jobs.queue(name, backoff=0) as queue:
        with pytest.raises(kraft.UsageError, match="has no outcome"):
            _ = [task async for task in queue]
    async with jobs.queue(name) as queue:
        (task,) = await queue.poll(60, max_tasks=5)
        assert (task.value, task.delivery_count) == (7, 2)


@pytest.mark.long
async def test_locks_outlast_their_duration(jobs: kraft.Topic, name: str) -> None:
    await jobs.send(1)
    async with jobs.queue(name, lock=9, backoff=0) as holder, jobs.queue(name) as rival:
        task = await anext(holder)
        assert await rival.poll(10) == []
        task.accept()
        await holder.flush()


async def test_plain_functions_run_on_threads(jobs: kraft.Topic, name: str) -> None:
    await jobs.send_many(range(3))
    together = threading.Barrier(3, timeout=60)
    loops = []

    async def finish() -> None:
        loops.append(asyncio.get_running_loop())

    def work(_: kraft.Task) -> object:
        together.wait()
        return finish()

    async with jobs.queue(name) as queue:
        await queue.handle(work, concurrency=3, until_end=True)
    assert loops == [asyncio.get_running_loop()] * 3


async def test_transactions_and_delays_feed_a_queue(k: kraft.Client, jobs: kraft.Topic, name: str) -> None:
    with pytest.raises(ZeroDivisionError):  # noqa: PT012
        async with k.transaction() as tx:
            await tx.send(jobs, 1)
            _ = 1 / 0
    await jobs.send(2, after=0.05)
    async with k.transaction() as tx:
        await tx.send(jobs, 3)
    async with jobs.queue(name) as queue:
        tasks = [await anext(queue), await anext(queue)]
        assert {each.value for each in tasks} == {2, 3}
        for each in tasks:
            each.accept()
        await queue.handle(tasks.append, until_end=True)
    assert len(tasks) == 2


async def test_a_queue_can_start_at_the_end(jobs: kraft.Topic, name: str) -> None:
    await jobs.send(1)
    async with jobs.queue(name, start="latest", until_end=True) as queue:
        assert [task async for task in queue] == []


async def test_refused_settings_and_names_are_explained(jobs: kraft.Topic, name: str) -> None:
    with pytest.raises(kraft.SettingsError, match=r"refuses the settings .*delivery\.count\.limit"):
        await jobs.queue(name, attempts=1000).open()
    with pytest.raises(kraft.SettingsError, match="Locks are renewed automatically"):
        await jobs.queue(name, lock=100_000).open()
    with pytest.raises(kraft.SettingsError, match=r"Pass dead_letter='dlq\.failed'"):
        await jobs.queue(name, dead_letter="failed").open()
    await jobs.send(1)
    async with jobs.read(group=f"{name}-readers") as records:
        await anext(records)
        with pytest.raises(kraft.UsageError, match="name of a consumer group"):
            await jobs.queue(f"{name}-readers", configure=False).open()


async def test_a_broker_without_share_groups_is_named(bootstrap: str, has_queues: bool, name: str) -> None:
    if has_queues:
        pytest.skip("the broker has share groups")
    async with kraft.connect(bootstrap) as k:
        await k.topic(name).create()
        with pytest.raises(kraft.KafkaError, match=r"Queues need kraft-node 0\.5 or Apache Kafka 4\.2"):
            await k.topic(name).queue(name).open()


@pytest.mark.apache
async def test_a_denied_group_is_named(apache_kafka, name: str) -> None:
    login = {"sasl_mechanism": "PLAIN", "sasl_plain_username": USER, "sasl_plain_password": PASSWORD}
    address = apache_kafka.addresses["SASL_PLAINTEXT"]
    async with kraft.connect(address, security_protocol="SASL_PLAINTEXT", **login) as k:
        await k.topic(name).create()
        with pytest.raises(kraft.SecurityError, match=FORBIDDEN):
            await k.topic(name).queue(FORBIDDEN).open()


async def test_health_traces_and_metrics_show_a_queue(servers: str, name: str) -> None:
    recorded = Recorded()
    states = []
    async with kraft.connect(servers, telemetry=recorded.telemetry, fetch_max_wait_ms=50) as k:
        jobs = k.topic(name, value=int)
        await jobs.create(partitions=1)
        with recorded.tracer.start_as_current_span("upload"):
            await jobs.send(0)

        async def work(task: kraft.Task) -> None:
            states.extend((await k.health()).readers)
            with recorded.tracer.start_as_current_span("resize"):
                _ = 1 / task.value

        async with jobs.queue(name, attempts=2, backoff=0) as queue:
            await queue.handle(work, until_end=True)
        assert (await k.health()).readers == ()
    assert states == [kraft.ReaderHealth((name,), name, "reading", 1, None)] * 2
    path = ["upload", f"send {name}", f"process {name}", "resize"]
    assert [recorded.ancestry(each) for each in recorded.spans("resize")] == [path, path]
    assert [each.attributes["kraft.attempt"] for each in recorded.spans(f"process {name}")] == [1, 2]
    counters = (
        "messaging.client.consumed.messages",
        "kraft.client.handler.retries",
        "kraft.client.dead_letters",
    )
    assert [recorded.total(each) for each in counters] == [2, 1, 1]


def test_the_synchronous_queue_handles_iterates_and_stops(servers: str, name: str) -> None:
    done = Counter[int]()
    with kraft.sync.connect(servers, fetch_max_wait_ms=50) as k:
        jobs = k.topic(name, value=int)
        jobs.create(partitions=1)
        jobs.send_many(range(10))
        with jobs.queue(name, backoff=0) as queue:
            for task in queue:
                with task:
                    done[task.value] += 1
                if task.value == 2:
                    queue.stop()
            queue.flush()
        assert sorted(done) == [0, 1, 2]

        def work(task: kraft.Task) -> None:
            if task.value == 5 and task.delivery_count == 1:
                raise OSError("try again")
            done[task.value] += 1

        with jobs.queue(name) as queue:
            queue.handle(work, concurrency=4, until_end=True)
    assert done == Counter(range(10))
