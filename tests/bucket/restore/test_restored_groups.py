"""A topic that is restored under its name has its side topics, and its groups go on where they were."""

import asyncio
from contextlib import asynccontextmanager, closing, suppress

import pytest
from msgspec.structs import replace

import kraft
from chaos.bucket.cluster import scripted_cluster
from chaos.bucket.objects import catalog_in
from chaos.bucket.stores import StoreFault, Trouble
from chaos.bucket.world import World
from chaos.cluster.clients.group_deleters import commit_once
from chaos.cluster.plan import Plan
from chaos.mirrors.operators import call
from chaos.mirrors.workloads import FAILURES
from kafkawire.errors import KafkaError
from kafkawire.private.backups import RESTORE_TOPIC, RestoreTopic
from kraft.client.consuming.membership import GroupOptions
from kraft.client.coordinators import Coordinator, CoordinatorType
from kraft.client.group_consumer import GroupConsumer
from kraft.sdk.client import Client
from kraft.sdk.runtime import ClientRuntime
from metadata.configs.restore_keys import SKIP_DAMAGED
from metadata.image import CONSUMER_OFFSETS
from tests.bucket.restore.scripts import ask, await_logs, back_up, create, set_default
from tests.bucket.restore.test_simulated_restores import refusal
from tests.bucket.rounds.scripts import forked, problems
from tests.mirrors.sides import Side

pytestmark = pytest.mark.cluster

JOBS = kraft.TopicPartition("jobs", 0)
SIDE_TOPICS = ("jobs.priority-plus-1", "kraft-delayed.jobs")
UNDER_ITS_NAME = RestoreTopic("jobs", "jobs")


@asynccontextmanager
async def sdk(client):
    await client.refresh()
    servers = ",".join(f"{broker.host}:{broker.port}" for broker in client.brokers.values())
    async with Client(ClientRuntime({"bootstrap_servers": servers}, dial=client._dial)) as k:
        yield k


async def commit(client, group, offset):
    with closing(Coordinator(client, CoordinatorType.GROUP, group)) as coordinator:
        await commit_once(coordinator, group, {JOBS: offset})


async def committed(client, group):
    async with GroupConsumer(client, [], GroupOptions(group)) as outsider:
        return next((found.offset for found in (await outsider.committed([JOBS])).values()), None)


async def fill(client):
    async with sdk(client) as k:
        jobs = k.topic("jobs", value=int)
        await jobs.create(partitions=1, replicas=len(client.brokers))
        await jobs.send(100, priority=1)
        await jobs.send(101, priority=1)
        await jobs.send(200, after=10**6)
        await jobs.send_many(range(10))


async def work(client):
    """The queue leaves the tasks 101, 2, and those from 6 on. The group `exact` commits in a transaction."""
    async with sdk(client) as k:
        jobs = k.topic("jobs", value=int)
        async with jobs.queue("packers", deliver_delayed=False) as queue:
            tasks = []
            while len(tasks) < 12:
                tasks += await queue.poll(max_tasks=12)
            for task in tasks:
                if task.value in (100, 0, 1, 3, 4, 5):
                    task.accept()
        async with jobs.process(group="exact", deliver_delayed=False) as processor:
            async for tx in processor:
                if tx.record.offset == 3:
                    break
    await commit(client, "billing", 6)
    await commit(client, "ahead", 500)


async def delete(client):
    async with sdk(client) as k:
        await k.topic("jobs").delete()


async def unfinished_tasks(client):
    found = []

    async def note(task):
        found.append(task.value)

    async with sdk(client) as k, k.topic("jobs", value=int).queue("packers", deliver_delayed=False) as queue:
        await queue.handle(note, until_end=True)
    return sorted(found)


def cluster_with_deleted_jobs(seed=0, brokers=1):
    settings = {"log.message.timestamp.after.max.ms": str(10**15)}  # the SDK's clock is not simulated here
    cluster = scripted_cluster(settings, brokers=brokers, world=World(Plan(seed)))
    cluster.do(fill)
    if brokers > 1:  # the positions then lie in a later leader epoch than the first
        leader = cluster.machines[cluster.image.topics.by_name["jobs"].partitions[0].leader]
        leader.crash(power_lost=False)
        cluster.world.run_for(10)
        leader.start()
        cluster.world.until("the broker does not return", cluster.serves)
    cluster.do(work)
    back_up(cluster)
    cluster.do(delete)
    return cluster


def restore_and_lose_the_store(cluster):
    """The store is gone before a broker has read the positions."""

    async def restore(client):
        reply = await call(RESTORE_TOPIC, UNDER_ITS_NAME, client)
        cluster.world.stores.faults.append(StoreFault(Trouble.AWAY))
        return reply

    return cluster.do(restore)


@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.long) for seed in range(1, 6))])
@forked
def test_no_fault_lets_the_topic_serve_without_its_groups(seed):
    cluster = cluster_with_deleted_jobs(seed, brokers=3)
    world = cluster.world
    rng = world.plan.chance("faults")
    assert restore_and_lose_the_store(cluster).side_topics == SIDE_TOPICS
    world.stores.faults.clear()
    world.run_for(rng.choice((0.0, 0.3)) * rng.random())
    victim = cluster.machines[rng.choice(cluster.brokers)]
    victim.crash(power_lost=rng.random() < 0.5)

    def first_answer():
        for _ in range(100):
            with suppress(*FAILURES):
                return cluster.do(lambda client: committed(client, "billing"))
            world.run_for(0.1)
        pytest.fail("the group gets no answer")

    assert first_answer() == 6
    victim.start()
    await_logs(cluster)
    assert cluster.do(lambda client: committed(client, "exact")) == 4
    assert cluster.do(lambda client: committed(client, "ahead")) == 10
    assert cluster.do(unfinished_tasks) == [2, 6, 7, 8, 9, 101]


@forked
def test_unread_offsets_hold_the_topic_back_and_a_reset_stays():
    cluster = cluster_with_deleted_jobs()
    restore_and_lose_the_store(cluster)
    cluster.world.run_for(5)
    assert cluster.image.topics.by_name["jobs"].awaits_groups
    assert not list(cluster.replicas(("jobs", 0)))

    async def gets_no_answer(client):
        with pytest.raises((TimeoutError, KafkaError)):
            await asyncio.wait_for(committed(client, "billing"), 5)

    cluster.do(gets_no_answer)
    cluster.do(lambda client: commit(client, "billing", 1))
    cluster.world.stores.faults.clear()
    await_logs(cluster)
    assert cluster.do(lambda client: committed(client, "billing")) == 1
    assert cluster.do(lambda client: committed(client, "exact")) == 4


@forked
def test_running_programs_go_on_after_a_restore_that_loses_its_controller():
    cluster = cluster_with_deleted_jobs()
    (controller,) = (cluster.machines[node_id] for node_id in cluster.site.controllers)
    read = []

    async def bill(client):
        async with sdk(client) as k:
            jobs = k.topic("jobs", value=int)
            async with jobs.read(group="billing", deliver_delayed=False) as records:
                while len(read) < 4:
                    read.extend(record.value for record in await records.poll())

    async def run_beside_the_restore(client):
        return await asyncio.gather(bill(client), unfinished_tasks(client))

    restore_and_lose_the_store(cluster)
    programs = cluster.begin(run_beside_the_restore)
    cluster.world.run_for(3)
    controller.crash(power_lost=True)
    cluster.world.stores.faults.clear()
    cluster.world.run_for(6)
    controller.start()
    cluster.world.until("the programs do not finish", lambda: programs.done)
    assert read == [6, 7, 8, 9]
    assert programs.result[1] == [2, 6, 7, 8, 9, 101]


@forked
def test_lost_offsets_hold_the_topic_back_until_they_are_skipped():
    cluster = cluster_with_deleted_jobs()
    restore_and_lose_the_store(cluster)
    catalog = catalog_in(cluster.store.objects, cluster.image.topics.by_name["jobs"].restored.catalog)
    (offsets,) = (topic for topic in catalog.topics.values() if topic.name == CONSUMER_OFFSETS)
    extent = offsets.partitions[0].spans[0].content
    damaged = bytearray(cluster.store.objects[extent.object_name])
    damaged[extent.position] ^= 1
    cluster.store.objects[extent.object_name] = bytes(damaged)
    cluster.world.stores.faults.clear()
    cluster.world.run_for(10)
    assert f"`kraft configs set --cluster {SKIP_DAMAGED}={CONSUMER_OFFSETS}`" in problems(cluster)
    assert cluster.image.topics.by_name["jobs"].awaits_groups

    set_default(cluster, SKIP_DAMAGED, CONSUMER_OFFSETS)
    await_logs(cluster)
    assert cluster.do(lambda client: committed(client, "billing")) is None
    assert cluster.do(unfinished_tasks) == [2, 6, 7, 8, 9, 101]
    assert "offsets of groups" not in problems(cluster)


@forked
def test_a_copy_gets_neither_and_a_new_side_topic_is_not_passed_over():
    cluster = cluster_with_deleted_jobs()
    copy = ask(cluster, Side.call, RESTORE_TOPIC, replace(UNDER_ITS_NAME, name="copy"))
    assert (copy.with_groups, copy.side_topics, copy.left_out) == (False, (), SIDE_TOPICS)
    create(cluster, "kraft-delayed.jobs")
    assert "created anew" in refusal(cluster, Side.call, RESTORE_TOPIC, UNDER_ITS_NAME).message
    assert "jobs" not in cluster.image.topics


@forked
def test_a_restore_counts_the_side_topics_that_return_and_names_those_that_stay():
    async def send_more(client):
        async with sdk(client) as k:
            await k.topic("jobs", value=int).send(102, priority=1)
            await k.topic("jobs", value=int).send(10)

    async def delete_topic(client, name):
        async with sdk(client) as k:
            await k.runtime.admin.delete_topic(name)

    cluster = scripted_cluster({"log.message.timestamp.after.max.ms": str(10**15)}, brokers=1)
    cluster.do(fill)
    back_up(cluster)
    number = cluster.image.bucket.next_number - 1
    cluster.do(send_more)
    back_up(cluster)
    preview = replace(UNDER_ITS_NAME, number=number, validate_only=True)

    cluster.do(lambda client: delete_topic(client, "jobs"))
    alone = ask(cluster, Side.call, RESTORE_TOPIC, preview)
    assert (alone.records, alone.newer.records, alone.left_as_they_are) == (10, 1, SIDE_TOPICS)

    cluster.do(lambda client: delete_topic(client, "jobs.priority-plus-1"))
    both = ask(cluster, Side.call, RESTORE_TOPIC, preview)
    assert (both.records, both.newer.records, both.left_as_they_are) == (12, 2, ("kraft-delayed.jobs",))
