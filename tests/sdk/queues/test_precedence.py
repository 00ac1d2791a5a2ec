"""The order in which a worker takes ranked topics, in virtual time."""

import asyncio
from itertools import pairwise

import pytest

import kraft
from kraft.client.sharing.deliveries import Outcome
from kraft.client.sharing.member import ShareMember, ShareOptions
from kraft.client.sharing.precedence import MOST_RANKS, limited
from kraft.client.sharing.priorities import PRIORITIES, priority_topic, split_priority
from kraft.client.sharing.session import ShareSession
from kraft.sdk.queues.group_settings import configure_group
from kraft.testing import Simulation, simulated
from tests.sdk.queues.test_in_virtual_time import filled, healthy, three_brokers
from tests.sdk.simulated.programs import HISTORIES, connect, create


def test_names_map_both_ways() -> None:
    assert [split_priority(priority_topic("a.b", each)) for each in PRIORITIES] == [
        ("a.b", n) for n in PRIORITIES
    ]
    for name in ("a.priority-1", "a.priority-plus-0", "a.priority-plus-10", ".priority-plus-1"):
        assert split_priority(name) == (name, 0)


def test_ranks_beyond_the_limit_are_equal() -> None:
    ranks = limited({str(n): 2 * n for n in range(MOST_RANKS + 5)})
    assert list(ranks.values()) == [2 * min(n, MOST_RANKS - 1) for n in range(MOST_RANKS + 5)]


@pytest.mark.cluster
@pytest.mark.parametrize("has_watches", [True, False])
@three_brokers
async def test_an_urgent_task_gets_the_next_free_slot(
    has_watches: bool, sim: Simulation, monkeypatch
) -> None:
    if not has_watches:  # as with Apache Kafka
        monkeypatch.setattr(ShareSession, "is_own", False)
    started = []

    async def work(task: kraft.Task) -> None:
        started.append(task.priority)
        await sim.elapse(0.3)

    async with connect() as k:
        jobs = await filled(k, 6, partitions=3)
        await jobs.send_many(range(1000), key=lambda number: number, priority=-1)
        await jobs.send_many(range(3), key=lambda number: number, priority=1)
        async with jobs.queue("q", priorities=[2]).handle_in_background(work):
            await sim.until(lambda: len(started) == 11)
            assert started == [1] * 3 + [0] * 6 + [-1] * 2
            for partition in range(3):
                before = len(started)
                for priority in (0, 2, 1):
                    await jobs.send(0, partition=partition, priority=priority)
                await sim.until(lambda: len(started) == before + 4)  # noqa: B023
                assert started[before:] == [2, 1, 0, -1]


@pytest.mark.cluster
@three_brokers
async def test_an_idle_worker_finds_each_priority_and_then_starts_its_tasks_at_once(sim: Simulation) -> None:
    async with connect() as k, kraft.connect("localhost:9092") as sender:
        jobs = await filled(sender, 0)
        started = asyncio.Queue()
        queue = k.topic("jobs").queue("q")
        async with queue.handle_in_background(lambda task: started.put_nowait(task.priority)):
            await sim.elapse(1)
            assert await k.topics() == ["dlq.q", "jobs"]
            for priority, limit in ((9, 3), (-9, 3), (0, 0.02), (-9, 0.02), (9, 0.02)):
                await jobs.send(0, priority=priority)
                before = sim.now
                assert await started.get() == priority
                assert sim.now - before < limit
                await sim.elapse(1.3)


@pytest.mark.cluster
@healthy
async def test_empty_priorities_cost_a_backlog_no_requests(sim: Simulation) -> None:
    async with connect() as k:
        durations = []
        for name, priorities in (("plain", []), ("ranked", [1, 2, 3])):
            moments: list[float] = []
            async with (await filled(k, 500, name=name)).queue(name, priorities=priorities) as queue:
                await queue.handle(lambda _: moments.append(sim.now), concurrency=10, until_end=True)  # noqa: B023
            durations.append(moments[-1] - moments[0])
        assert durations[1] < 1.2 * durations[0]


@pytest.mark.cluster
@healthy
async def test_topics_are_served_in_turn_or_in_strict_order(sim: Simulation) -> None:
    async with connect() as k:
        topics = [await filled(k, 4, name=name) for name in "ba"]
        await topics[1].send(9, priority=1)
        orders = {"strict": [], "in_turn": []}
        for order, names in orders.items():
            async with k.queue(topics, order, order=order) as queue:
                await queue.handle(lambda task: names.append(task.topic), until_end=True)  # noqa: B023
        assert orders["strict"] == ["a.priority-plus-1", *"bbbbaaaa"]
        assert orders["in_turn"][0] == "a.priority-plus-1"
        assert sum(one != other for one, other in pairwise(orders["in_turn"])) >= 6


@pytest.mark.cluster
@healthy
async def test_a_dead_letter_returns_with_its_priority_and_delays_need_no_worker(sim: Simulation) -> None:
    async with connect() as k:
        jobs = await filled(k, 0)
        async with kraft.connect("localhost:9092") as sender:
            await sender.topic("jobs", value=int).send(1, priority=2, after=11)
        relay = asyncio.create_task(jobs.deliver_delayed())
        await sim.elapse(13)
        relay.cancel()
        await asyncio.wait([relay])
        async with jobs.queue("q", deliver_delayed=False) as queue:
            (await anext(queue)).reject()
            await sim.elapse(1)
            assert await k.topic("dlq.q").replay(origins=["jobs"]) == 1
            with await anext(queue) as task:
                assert (task.value, task.priority) == (1, 2)


@pytest.mark.cluster
@healthy
async def test_a_queue_that_starts_at_latest_takes_the_first_task_of_a_new_priority(sim: Simulation) -> None:
    async def note(task: kraft.Task) -> None:
        got.append(task.value)

    async with connect() as k:
        jobs = await filled(k, 0)
        got = []
        await jobs.send(0, priority=1)
        async with jobs.queue("q", start="latest").handle_in_background(note):
            await sim.elapse(1)
            await jobs.send(1, priority=2)
            await sim.elapse(5)
        await jobs.send(2, priority=3)
        async with jobs.queue("q", start="latest").handle_in_background(note):
            await sim.elapse(5)
    assert got == [1, 2]


@pytest.mark.cluster
@healthy
async def test_the_engine_fetches_once_and_closes_the_sessions_of_former_ranks(sim: Simulation) -> None:
    async with connect() as k:
        first = await filled(k, 0, name="a")
        _ = await filled(k, 1, name="b")
        await configure_group(k.runtime, "a", "q", {}, 2)
        got = []
        problems = []
        lost = lambda *reason: problems.append(reason)  # noqa: E731
        options = ShareOptions("q", ignores_assignment=True)
        member = ShareMember(k.runtime.cluster, options, got.extend, lost, problems.append)
        member.subscribe("ab", {"a": 1, "b": 2})
        await member.start()
        member.limit = 2
        await member.fetch_once()
        assert [each.partition.topic for each in got] == ["b"]
        before = sim.now
        await member.fetch_once()
        assert (len(got), sim.now - before < 0.2) == (1, True)
        member.subscribe("ab")
        await first.send(0)
        await member.fetch_once()
        assert [each.partition.topic for each in got] == ["b", "a"]
        member.settle(got[0], Outcome.ACCEPT)
        await sim.elapse(1)
        assert (len(member._sessions), got[0].is_confirmed) == (1, True)
        await member.close(5)
        assert problems == []


@pytest.mark.long
@pytest.mark.cluster
@simulated(histories=HISTORIES)
async def test_the_tasks_of_every_priority_are_done_under_faults(sim: Simulation) -> None:
    done = set()

    async def work(task: kraft.Task) -> None:
        await sim.elapse(task.value % 5 / 4)
        done.add(task.value)

    async def worker() -> None:
        async with connect() as k, k.topic("jobs", value=int).queue("q", attempts=10, lock=3) as queue:
            await queue.handle(work, concurrency=3)

    async with kraft.connect("localhost:9092") as k:
        jobs = k.topic("jobs", value=int)
        await create(sim, jobs, 2)
        sim.service(worker, instances=2)
        for number in range(40):
            if number < 3:  # faults may refuse a new topic
                await create(sim, k.topic(priority_topic("jobs", number - 1)), 2)
            await jobs.send(number, key=number, priority=number % 3 - 1)
            await sim.elapse(0.2)
        await sim.settle()
        dead_letters = await sim.values(k.topic("dlq.q", value=int))
    assert done | set(dead_letters) == set(range(40))
