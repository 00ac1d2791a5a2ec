"""Restarts of brokers and workers repeat no task, and cost no attempt."""

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from typing import Any, NamedTuple

import pytest

import kraft
from coordinator.share.partition import CLAIM_GRACE
from kafkawire.apis import ApiKey
from kafkawire.protocol.topics.alter_partition_reassignments import AlterPartitionReassignmentsRequest
from kraft.client.sharing.deliveries import Delivery, Outcome
from kraft.client.sharing.member import ShareMember, ShareOptions
from kraft.client.sharing.membership import ShareMembership
from kraft.sdk.queues.group_settings import configure_group
from kraft.testing import Simulation, simulated
from tests.sdk.simulated.programs import connect

pytestmark = pytest.mark.cluster

one_broker = simulated(histories=1, faults=(), duration=0, brokers=1)
three_brokers = simulated(histories=1, faults=(), duration=0, brokers=3)


async def stop(sim: Any, broker: int) -> None:
    """Stop a broker as SIGTERM does."""
    machine = sim._machines[broker]
    sim._faults._keep_down(machine, cleanly=True)
    await sim.until(lambda: machine.process is None)


async def start(sim: Any, broker: int) -> None:
    """Start a broker, and wait until its replicas are in sync."""
    machine = sim._machines[broker]
    sim._faults._release(machine)
    await sim.until(lambda: machine.process.serving and not any("sync" in each for each in sim._pending()))


class Member(NamedTuple):
    engine: ShareMember
    got: list[Delivery]
    lost: list[Delivery]


@asynccontextmanager
async def member_of(k: kraft.Client, limit: int) -> AsyncIterator[Member]:
    got = []
    lost = []
    failures = []
    note_loss = lambda deliveries, _: lost.extend(deliveries)  # noqa: E731
    engine = ShareMember(k.runtime.cluster, ShareOptions("q"), got.extend, note_loss, failures.append)
    engine.subscribe(["jobs"])
    await engine.start()
    engine.limit = limit
    try:
        yield Member(engine, got, lost)
    finally:
        await engine.close(20)
    assert failures == []


async def queue_of(k: kraft.Client, count: int, **options: Any) -> kraft.Topic:
    jobs = k.topic("jobs", value=int)
    await jobs.create(partitions=1)
    await jobs.send_many(range(count))
    await configure_group(k.runtime, "jobs", "q", options, 2)
    return jobs


def offsets(deliveries: list[Delivery]) -> list[int]:
    return [each.offset for each in deliveries]


@one_broker
async def test_a_task_that_is_given_back_costs_no_attempt_and_no_pause(sim: Simulation) -> None:
    async with connect() as k:
        await queue_of(k, 1, attempts=2, backoff=30)
        async with member_of(k, 1) as member:
            for number in range(5):
                await sim.until(lambda: member.engine.unsettled)
                assert member.got[number].is_free_to_give_back
                member.engine.settle(member.got[number], Outcome.GIVE_BACK)
            assert ({each.count for each in member.got}, member.lost, sim.now < 10) == ({1}, [], True)


@one_broker
async def test_locks_and_outcomes_outlive_a_restart_of_the_only_broker(sim: Simulation) -> None:
    async with connect() as k:
        jobs = await queue_of(k, 5)
        async with member_of(k, 4) as holder:
            await sim.until(lambda: len(holder.got) == 4)
            (done, refused, unbegun, running) = holder.got
            held = []
            holder.engine.limit = 0
            holder.engine.on_held.append(lambda: held.append(running.is_held))
            async with member_of(k, 0) as rival:
                await stop(sim, 1)
                assert not any(each.is_held or each.is_lost for each in holder.got)
                holder.engine.settle(done, Outcome.ACCEPT)
                holder.engine.settle(refused, Outcome.REJECT)
                holder.engine.settle(unbegun, Outcome.GIVE_BACK)
                rival.engine.limit = 10
                await sim.elapse(3)
                await start(sim, 1)
                await jobs.send(5)
                await holder.engine.flush()
                await sim.elapse(1)
                assert (sorted(offsets(rival.got)), held) == ([2, 4, 5], [True])
                await sim.elapse(CLAIM_GRACE + 40)
                assert sorted(offsets(rival.got)) == [2, 4, 5]
                assert {each.count for each in rival.got} == {1}
                assert (done.is_confirmed, running.is_held, holder.lost) == (True, True, [])


@one_broker
async def test_a_lock_is_lost_after_a_lock_time_in_doubt(sim: Simulation) -> None:
    async with connect() as k:
        await queue_of(k, 1, lock=3)
        async with member_of(k, 1) as member:
            await sim.until(lambda: member.got)
            await stop(sim, 1)
            await sim.elapse(2)
            assert member.lost == []
            await sim.elapse(1.5)
            assert member.lost == member.got
            await start(sim, 1)


@three_brokers
async def test_a_member_that_closes_during_a_change_of_the_leader_stores_its_outcomes(sim: Any) -> None:
    async with connect() as k:
        await queue_of(k, 2)
        async with member_of(k, 2) as member:
            await sim.until(lambda: len(member.got) == 2)
            await stop(sim, member.got[0].broker)
            for each in member.got:
                member.engine.settle(each, Outcome.ACCEPT)
        assert [each.is_confirmed for each in member.got] == [True, True]


@one_broker
async def test_a_lock_is_in_doubt_while_its_leader_is_silent_for_the_grace(sim: Any) -> None:
    async with kraft.connect("localhost:9092") as k:
        await queue_of(k, 1)
        async with member_of(k, 1) as holder:
            await sim.until(lambda: holder.got)
            (task,) = holder.got
            loop = sim._machines[1].process.loop
            loop.pause()
            await sim.elapse(CLAIM_GRACE)
            assert (task.is_held, task.is_lost) == (False, False)
            loop.resume()
            await sim.until(lambda: task.is_held)


@one_broker
async def test_a_second_worker_gets_half_of_the_locks(sim: Simulation) -> None:
    async with connect() as k:
        await queue_of(k, 6000)
        async with member_of(k, 2000) as first:
            await sim.until(lambda: len(first.got) == 2000)
            async with member_of(k, 2000) as second:
                await sim.elapse(1)
                for part in range(15):
                    for each in first.got[100 * part : 100 * part + 100]:
                        first.engine.settle(each, Outcome.ACCEPT)
                    await sim.elapse(0.2)
                assert (first.engine.unsettled, second.engine.unsettled) == (1000, 1000)


@three_brokers
async def test_a_rolling_restart_of_brokers_and_workers_runs_each_task_once(sim: Simulation) -> None:
    runs = Counter[int]()
    counts = set()

    async def run(task: kraft.Task) -> None:
        runs[task.value] += 1
        counts.add(task.delivery_count)
        await sim.elapse(8 if task.value % 500 == 0 else 0.25)

    async def work(stopped: asyncio.Event) -> None:
        async with kraft.connect("localhost:9092") as own:
            queue = own.topic("jobs", value=int).queue("q", deliver_delayed=False)
            async with queue.handle_in_background(run, concurrency=40):
                await stopped.wait()

    def start_worker() -> tuple[asyncio.Event, asyncio.Task[None]]:
        stopped = asyncio.Event()
        return stopped, asyncio.create_task(work(stopped))

    async def send(jobs: kraft.Topic) -> None:
        for first in range(0, 10_000, 100):
            await jobs.send_many(range(first, first + 100), key=lambda number: number)
            await sim.elapse(0.4)

    async with kraft.connect("localhost:9092") as k:
        jobs = k.topic("jobs", value=int)
        await jobs.create(partitions=3)
        workers = [start_worker() for _ in range(3)]
        sending = asyncio.create_task(send(jobs))
        await sim.until(lambda: len(runs) > 500)
        for broker in (1, 2, 3):
            await stop(sim, broker)
            workers.pop(0)[0].set()
            await start(sim, broker)
            workers.append(start_worker())
            await sim.elapse(4)
        assert len(runs) < 10_000, "the restarts happened under load"
        await sending
        await sim.until(lambda: len(runs) == 10_000 and not any(sim._pending()))
        for stopped, _ in workers:
            stopped.set()
        await asyncio.gather(*(task for _, task in workers))
    assert ([task for task, count in runs.items() if count > 1], counts) == ([], {1})


async def restart(sim: Simulation) -> float:
    """Restart the only broker, and return the time of its return."""
    await stop(sim, 1)
    await start(sim, 1)
    return sim.now


def pause(engine: ShareMember) -> Callable[[], None]:
    """Stop a member's steps, and return the function that resumes them."""
    engine._step = lambda: None

    def resume() -> None:
        del engine._step
        engine._step()

    return resume


@three_brokers
async def test_a_backlog_goes_on_as_soon_as_all_members_are_back(sim: Any) -> None:
    async with connect() as k:
        await queue_of(k, 20)
        async with member_of(k, 2) as holder:
            await sim.until(lambda: len(holder.got) == 2)
            async with member_of(k, 0) as rival:
                for broker in (1, 2, 3):
                    await stop(sim, broker)
                    stopped_at = sim.now
                    rival.engine.limit = broker
                    await sim.until(lambda: len(rival.got) == rival.engine.limit)
                    assert sim.now - stopped_at < 1.5
                    await start(sim, broker)
                assert (offsets(rival.got), holder.lost, rival.lost) == ([2, 3, 4], [], [])


@one_broker
@pytest.mark.parametrize("other", ["gone", "cannot claim", "silent"])
async def test_a_new_leader_waits_only_for_members_that_may_claim(sim: Simulation, other: str) -> None:
    async with connect() as k:
        await queue_of(k, 2)
        async with member_of(k, 1) as first:
            await sim.until(lambda: first.got)
            first.engine.settle(first.got[0], Outcome.ACCEPT)
            first.engine.limit = 0
        membership = ShareMembership(k.runtime.cluster, "q", lambda: None)
        if other == "cannot claim":
            membership.member_id = "AAAAAAAAAAAAAAAAAAAAAQ"
        if other != "gone":
            membership.subscribe(("jobs",))
            await membership.join()
        membership.disconnect()
        back_at = await restart(sim)
        async with member_of(k, 1) as second:
            await sim.until(lambda: second.got)
            assert (sim.now - back_at >= CLAIM_GRACE) == (other == "silent")


@one_broker
async def test_records_that_were_held_back_wait_for_their_transaction(sim: Simulation) -> None:
    async with connect() as k:
        jobs = await queue_of(k, 1)
        async with member_of(k, 5) as member:
            await sim.until(lambda: member.got)
            with suppress(LookupError):
                async with k.transaction() as tx:
                    await tx.send(jobs, 1)
                    await sim.elapse(1)
                    await jobs.send(2)
                    await restart(sim)
                    await sim.elapse(CLAIM_GRACE + 1)
                    assert offsets(member.got) == [0]
                    raise LookupError
            await sim.elapse(1)
            assert (offsets(member.got), member.lost) == ([0, 2], [])


@one_broker
async def test_a_member_that_has_missed_a_grace_loses_to_the_newer_holder(sim: Simulation) -> None:
    async with connect() as k, kraft.connect("localhost:9092") as own:
        await queue_of(k, 1, lock=60)
        async with member_of(own, 1) as late:
            await sim.until(lambda: late.got)
            async with member_of(k, 1) as newer:
                resume_late = pause(late.engine)
                await restart(sim)
                await sim.until(lambda: newer.got)
                resume_newer = pause(newer.engine)
                await restart(sim)
                resume_late()
                await sim.elapse(2)
                resume_newer()
                await sim.elapse(2)
                assert (late.lost, newer.lost, newer.got[0].is_held) == (late.got, [], True)


@three_brokers
async def test_a_member_claims_its_locks_in_a_topic_that_it_has_left(sim: Simulation) -> None:
    async with connect() as k:
        await queue_of(k, 1)
        async with member_of(k, 1) as holder:
            await sim.until(lambda: holder.got)
            holder.engine.subscribe([])
            async with member_of(k, 1) as rival:
                await sim.elapse(1)
                await stop(sim, (task := holder.got[0]).broker)
                await sim.elapse(2 * CLAIM_GRACE)
                assert (rival.got, task.is_held, holder.engine.assignment) == ([], True, ())
                holder.engine.settle(task, Outcome.ACCEPT)
                await holder.engine.flush()
                assert (task.is_confirmed, holder.engine._membership.topics) == (True, ())


async def reassign(k: kraft.Client, replicas: list[int]) -> None:
    topic = AlterPartitionReassignmentsRequest.ReassignableTopic
    move = topic("jobs", [topic.ReassignablePartition(0, replicas)])
    request = AlterPartitionReassignmentsRequest(topics=[move])
    await k.runtime.cluster.call_any(ApiKey.ALTER_PARTITION_REASSIGNMENTS, request)


@three_brokers
async def test_a_report_does_not_count_for_claims_of_an_earlier_epoch(sim: Simulation) -> None:
    async with connect() as k:
        await queue_of(k, 1)
        async with member_of(k, 1) as holder:
            await sim.until(lambda: holder.got)
            async with member_of(k, 1) as rival:
                (session,) = holder.engine._sessions.values()
                leader = holder.got[0].broker
                resume = pause(holder.engine)
                await reassign(k, [leader, leader % 3 + 1])
                await sim.elapse(2)
                session._unreported = dict.fromkeys(session.wanted)  # as after the response to a claim
                session._announce(asyncio.get_running_loop().time())
                await sim.elapse(1)
                resume()
                await sim.elapse(CLAIM_GRACE)
                await k.runtime.cluster.refresh(["jobs"])
                assert k.runtime.cluster.known_leader("jobs", 0).epoch == 1
                assert (rival.got, holder.got[0].is_held) == ([], True)


@three_brokers
async def test_a_member_reports_only_after_the_claims_of_all_its_ranks(sim: Simulation) -> None:
    async with connect() as k:
        await queue_of(k, 1)
        async with member_of(k, 1) as holder:
            await sim.until(lambda: holder.got)
            holder.engine.subscribe(["jobs"], {"jobs": 1})
            async with member_of(k, 1) as rival:
                for broker in (1, 2, 3):
                    await stop(sim, broker)
                    await sim.elapse(CLAIM_GRACE + 1)
                    await start(sim, broker)
                assert (rival.got, holder.got[0].is_held) == ([], True)
