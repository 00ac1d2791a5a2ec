"""Rates, locks, stops and faults of queues, where virtual time makes each moment exact."""

import asyncio
import logging
from collections import Counter
from contextlib import AsyncExitStack, suppress

import pytest

import kraft
from kafkawire.apis import ApiKey
from kafkawire.protocol.configs.incremental_alter_configs import IncrementalAlterConfigsRequest
from kraft.client.sharing.deliveries import Outcome
from kraft.client.sharing.member import ShareMember, ShareOptions
from kraft.sdk.queues.group_settings import configure_group
from kraft.testing import Simulation, simulated
from tests.sdk.simulated.programs import HISTORIES, connect, create
from tests.sdk.telemetry.recorded import Recorded

pytestmark = pytest.mark.cluster

healthy = simulated(histories=1, faults=(), duration=0, brokers=1)
three_brokers = simulated(histories=1, faults=(), duration=0, brokers=3)


async def filled(k: kraft.Client, count: int, partitions: int = 1, name: str = "jobs") -> kraft.Topic:
    topic = k.topic(name, value=int)
    await topic.create(partitions=partitions)
    await topic.send_many(range(count), key=lambda number: number)
    return topic


@pytest.mark.parametrize(("members", "concurrency"), [(1, 50), pytest.param(50, 1, marks=pytest.mark.long)])
@healthy
async def test_fifty_workers_on_one_partition_are_all_busy(members, concurrency, sim: Simulation) -> None:
    running = set()
    counts = []

    async def work(task: kraft.Task) -> None:
        running.add(task.value)
        counts.append(len(running))
        await sim.elapse(1)
        running.remove(task.value)

    async with connect() as k, AsyncExitStack() as workers:
        jobs = await filled(k, 0)
        for _ in range(members):
            queue = jobs.queue("q", deliver_delayed=False)
            await workers.enter_async_context(queue.handle_in_background(work, concurrency=concurrency))
        await sim.elapse(2)
        await jobs.send_many(range(200))
        await sim.elapse(4 / 0.9)
        assert (len(counts), max(counts), running) == (200, 50, set())


@three_brokers
async def test_one_free_slot_serves_three_brokers_at_once(sim: Simulation) -> None:
    async with connect() as k:
        jobs = await filled(k, 0, partitions=3)
        started = asyncio.Queue()
        async with jobs.queue("q").handle_in_background(lambda task: started.put_nowait(task.delivery_count)):
            for partition in (0, 1, 2, 2, 0):
                await sim.elapse(2.3)
                before = sim.now
                await jobs.send(0, partition=partition)
                sending = sim.now - before
                assert await started.get() == 1
                assert sim.now - before < 3 * sending + 0.005


@three_brokers
async def test_idle_brokers_give_their_slots_back_and_get_few_requests(sim: Simulation) -> None:
    async with connect() as k:
        jobs = await filled(k, 0, partitions=3)
        started = []

        async def work(task: kraft.Task) -> None:
            started.append(task.value)
            await sim.elapse(5)

        queue = jobs.queue("q")
        async with queue.handle_in_background(work, concurrency=8):
            await sim.elapse(3)
            sessions = queue._feed.member._sessions.values()
            before = sum(each._requests._epoch for each in sessions)
            await sim.elapse(10)
            assert 0 < sum(each._requests._epoch for each in sessions) - before <= 3 * 5
            await jobs.send_many(range(9), partition=1)
            await sim.elapse(0.3)
            assert started == list(range(8))


@healthy
async def test_a_busy_worker_holds_back_no_partition(sim: Simulation) -> None:
    async with connect() as k:
        jobs = await filled(k, 0, partitions=2)
        async with jobs.queue("q"), jobs.queue("q") as free:
            await sim.elapse(11)  # each worker has one partition in its assignment
            for partition in (0, 1):
                await jobs.send(partition, partition=partition)
                assert [task.value for task in await free.poll(1)] == [partition]


@healthy
async def test_a_running_task_survives_a_change_of_the_lock_time(sim: Simulation, caplog) -> None:
    logging.getLogger("kraft").addHandler(caplog.handler)
    async with connect() as k, (await filled(k, 2)).queue("q", lock=3, attempts=4) as queue:
        long = await anext(queue)
        short = await anext(queue)
        async with k.topic("jobs", value=int).queue("q", lock=30, attempts=4, backoff=0) as rival:
            short.accept()
            assert (await rival.poll(8), long.is_lost) == ([], False)
    assert "all workers of queue q: share.record.lock.duration.ms from '3000' to '30000'" in caplog.text
    assert "share.delivery.count.limit" not in caplog.text


@healthy
async def test_a_long_task_keeps_its_lock_and_outcomes_do_not_wait_for_a_fetch(sim: Simulation) -> None:
    async with connect() as k:
        jobs = await filled(k, 1)
        async with jobs.queue("q", lock=3, backoff=0) as holder, jobs.queue("q") as rival:
            task = await anext(holder)
            waiting = asyncio.create_task(holder.poll(30))
            assert await rival.poll(10.2) == []
            task.accept()
            before = sim.now
            await holder.flush()
            assert sim.now - before < 0.2
            holder.stop()
            assert await waiting == []
        assert sim.now - before < 0.5


@healthy
async def test_retries_back_off_and_a_hanging_handler_times_out(sim: Simulation) -> None:
    starts = []

    async def hang(_: kraft.Task) -> None:
        starts.append(sim.now)
        await asyncio.Event().wait()

    async with connect() as k, (await filled(k, 1)).queue("q", attempts=3) as queue:
        await queue.handle(hang, timeout=5, until_end=True)
    assert [each - starts[0] for each in starts] == pytest.approx([0, 6, 13], abs=0.5)


@healthy
async def test_a_handler_that_ignores_its_timeout_ends_the_worker() -> None:
    async def stubborn(_: kraft.Task) -> None:
        with suppress(asyncio.CancelledError):
            await asyncio.Event().wait()
        await asyncio.Event().wait()

    async with connect() as k, (await filled(k, 1)).queue("q") as queue:
        with pytest.raises(kraft.HandlerTimeoutError, match="cannot be cancelled"):
            await queue.handle(stubborn, timeout=1)


@pytest.mark.parametrize(
    "ending",
    ["cancel", *(pytest.param(each, marks=pytest.mark.long) for each in ("stop", "close", "client"))],
)
@healthy
async def test_a_stop_lets_running_tasks_finish_within_a_bound(ending: str, sim: Simulation, caplog) -> None:
    logging.getLogger("kraft").addHandler(caplog.handler)
    started = []

    async def work(task: kraft.Task) -> None:
        started.append(task.value)
        await sim.elapse(1000 if task.value == 0 else 2)

    async with kraft.connect("localhost:9092") as k:
        queue = await (await filled(k, 4)).queue("q", drain_timeout_ms=4000, backoff=0).open()
        handling = asyncio.create_task(queue.handle(work, concurrency=2))
        await sim.until(lambda: len(started) == 2)
        before = sim.now
        if ending in ("cancel", "stop"):
            (handling.cancel if ending == "cancel" else queue.stop)()
        else:
            await (queue if ending == "close" else k).close()
        (result,) = await asyncio.gather(handling, return_exceptions=True)
        assert sim.now - before == pytest.approx(4, abs=0.3)
    assert " failed: the worker has stopped, and has cancelled the handler" in caplog.text
    kinds = {"cancel": asyncio.CancelledError, "client": kraft.ClientClosedError}
    assert isinstance(result, kinds.get(ending, type(None)))
    left = {}
    async with connect() as k, k.topic("jobs", value=int).queue("q") as queue:
        await queue.handle(lambda task: left.update({task.value: task.delivery_count}), until_end=True)
    assert left == {0: 2, 2: 1, 3: 1}


@healthy
async def test_a_lost_lock_is_reported_and_the_task_returns(sim: Simulation, caplog) -> None:
    logging.getLogger("kraft").addHandler(caplog.handler)
    recorded = Recorded()
    async with connect(telemetry=recorded.telemetry) as k, (await filled(k, 1)).queue("q", lock=3) as queue:
        task = await anext(queue)
        (session,) = queue._feed.member._sessions.values()
        session._connection.close()
        await sim.until(lambda: task.is_lost)
        task.accept()
        with pytest.raises(kraft.CommitFailedError, match="outcome of 1 of its tasks"):
            await queue.flush()
        assert "queue q has lost the task of jobs-0 at offset 0" in caplog.text
        caplog.clear()
        with await anext(queue) as again:
            assert (again.offset, again.delivery_count) == (0, 2)
        await queue.flush()
        assert "has lost the task" not in caplog.text
    assert recorded.total("kraft.client.lost_locks") == 1


@healthy
async def test_a_stop_gives_back_the_tasks_that_have_not_begun_for_free(sim: Simulation) -> None:
    async with connect() as k:
        jobs = await filled(k, 0)
        async with jobs.queue("q", backoff=30) as queue:
            assert await queue.poll(1) == []
            queue._feed.want(1)  # as when a task arrives just after the end of a `poll`
            await jobs.send(0)
            await sim.until(lambda: queue._feed.member.unsettled)
        async with jobs.queue("q") as queue:
            assert [task.delivery_count for task in await queue.poll(5)] == [1]


@healthy
async def test_a_task_does_not_begin_without_its_lock(sim: Simulation) -> None:
    begun = []

    async def work(task: kraft.Task) -> None:
        begun.append((task.value, task.delivery_count, task._delivery.is_held))
        if len(begun) == 1:  # the second task has been taken, and its handler is about to be called
            (session,) = queue._feed.member._sessions.values()
            session.drop("the test has closed the connection")

    async with connect() as k, (await filled(k, 2)).queue("q", lock=3, backoff=0) as queue:
        await queue.handle(work, concurrency=2, until_end=True)
    assert {(value, is_held) for value, _, is_held in begun} == {(0, True), (1, True)}


@healthy
async def test_tasks_keep_their_attempts_while_the_schemas_are_missing(sim: Simulation) -> None:
    class Registered(kraft.Serializer):
        async def prepare_decoding(self, payloads) -> None:
            if list(payloads) and sim.now < 12:
                raise kraft.RegistryError("the registry is down")

    async with connect() as k:
        jobs = k.topic("jobs", value=Registered(str.encode, bytes.decode))
        await jobs.create()
        await jobs.send("cat")
        async with jobs.queue("q", lock=3) as queue:
            with await anext(queue) as task:
                assert (task.value, task.delivery_count, sim.now >= 12) == ("cat", 1, True)


@healthy
async def test_a_worker_outlasts_the_deletion_of_its_topic(sim: Simulation) -> None:
    async with connect() as k:
        jobs = await filled(k, 1)
        done = []
        async with jobs.queue("q").handle_in_background(lambda task: done.append(task.value)):
            await sim.until(lambda: done)
            await jobs.delete()
            await sim.elapse(3)
            assert [each.state for each in (await k.health()).readers] == ["joining"]
            await filled(k, 2)
            await sim.until(lambda: done == [0, 0, 1])


@healthy
async def test_a_worker_sets_its_group_up_again_for_a_new_topic_of_the_same_name(sim: Simulation) -> None:
    async with connect() as k, kraft.connect("localhost:9092") as operator:
        jobs = await filled(k, 1)
        done = []
        async with jobs.queue("q").handle_in_background(lambda task: done.append(task.value)):
            await sim.until(lambda: done)
            # A new cluster has neither the group's start nor the topic's id.
            resource = IncrementalAlterConfigsRequest.AlterConfigsResource
            unset = resource(32, "q", [resource.AlterableConfig("share.auto.offset.reset", 1, None)])
            request = IncrementalAlterConfigsRequest([unset])
            await jobs.runtime.cluster.call_any(ApiKey.INCREMENTAL_ALTER_CONFIGS, request, 10)
            await operator.topic("jobs").delete()
            await sim.elapse(3)
            await filled(operator, 2)
            await sim.elapse(30)
            assert done == [0, 0, 1]


@healthy
async def test_the_engine_changes_its_topics_and_its_limit_while_it_runs(sim: Simulation) -> None:
    async with connect() as k:
        for name in "ab":
            await filled(k, 5, name=name)
        await configure_group(k.runtime, "a", "q", {}, 2)
        got = []
        problems = []
        lost = lambda *reason: problems.append(reason)  # noqa: E731
        member = ShareMember(k.runtime.cluster, ShareOptions("q"), got.extend, lost, problems.append)
        await member.start()
        for topics, limit in (("a", 2), ("b", 2), ("b", 3), ("", 9), ("ab", 20)):
            member.subscribe(topics)
            member.limit = limit
            await sim.elapse(2)
            if topics == "":
                assert [each.partition.topic for each in got] == ["a", "a", "b"]
                member.settle(got[0], Outcome.ACCEPT)
                await member.flush()
        assert (len(got), member.unsettled, got[0].is_confirmed) == (10, 9, True)
        await member.close(5)
        assert (problems, all(each.is_confirmed for each in got)) == ([], True)


@healthy
async def test_the_engine_gathers_only_after_several_records_that_leave_room(sim: Simulation) -> None:
    async with connect() as k:
        jobs = await filled(k, 0)
        await configure_group(k.runtime, "jobs", "q", {}, 2)
        got = []
        problems = []
        lost = lambda *reason: problems.append(reason)  # noqa: E731
        member = ShareMember(
            k.runtime.cluster, ShareOptions("q", gather=1), got.extend, lost, problems.append
        )
        member.subscribe(["jobs"])
        await member.start()
        member.limit = 4
        await sim.elapse(2)
        for sent, arrived in ((1, 1), (1, 2), (4, 6), (2, 8), (1, 8), (0, 8), (0, 9)):
            if sent:
                await jobs.send_many(range(sent))
            await sim.elapse(0.2)
            assert len(got) == arrived
            for each in got:
                member.settle(each, Outcome.ACCEPT)
            await sim.elapse(0.1 if sent else 0.4)
        await member.close(5)
        assert (problems, all(each.is_confirmed for each in got)) == ([], True)


@pytest.mark.long
@simulated(histories=HISTORIES)
async def test_every_task_is_done_or_set_aside_under_faults(sim: Simulation) -> None:
    done = Counter[int]()

    async def work(task: kraft.Task) -> None:
        await sim.elapse(task.value % 5 / 4)
        if task.value == 13:
            task.reject()
        else:
            done[task.value] += 1

    async def worker() -> None:
        async with connect() as k, k.topic("jobs", value=int).queue("q", attempts=10, lock=3) as queue:
            await queue.handle(work, concurrency=3)

    async with kraft.connect("localhost:9092") as k:
        jobs = k.topic("jobs", value=int)
        await create(sim, jobs, 3)
        sim.service(worker, instances=2)
        for number in range(40):
            await jobs.send(number, key=number)
            await sim.elapse(0.2)
        await sim.settle()
        dead_letters = await sim.values(k.topic("dlq.q", value=int))
    assert 13 in dead_letters
    assert done.keys() | set(dead_letters) == set(range(40))
