"""Every interface that reads an untidy topic gives the model's records, or fails when the model says so."""

import asyncio
from contextlib import AsyncExitStack, asynccontextmanager

import pytest

from kraft.admin.operations.topics.lookup import require_topic
from kraft.sdk.reading import open_transactions
from tests.admin.console.calling import console_of
from tests.admin.records.oracle.interfaces import INTERFACES, ReadFailedError, Tools
from tests.admin.records.oracle.model import Refusal, Selection, expected
from tests.admin.records.oracle.topics import TopicGenerator
from tests.waiting import PATIENCE, until

seeds = pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.long) for seed in (1, 2))])


@asynccontextmanager
async def generating(target, cli, folder, name, seed, **sdk_settings):
    async with AsyncExitStack() as stack:
        api = await stack.enter_async_context(console_of(target))
        yield Tools(target, cli, api, folder, sdk_settings), TopicGenerator(target, stack, name, seed)


@pytest.fixture
async def scene(target, cli, tmp_path, name, seed):
    async with generating(target, cli, tmp_path, name, seed) as tools_and_generator:
        yield tools_and_generator


async def outcome(interface, tools, topic, selection):
    try:
        async with asyncio.timeout(PATIENCE):
            return sorted(await interface.read(tools, topic.name, selection))
    except ReadFailedError as error:
        return " ".join(str(error).split())


def difference(interface, topic, selection, found):
    """A line if the interface has not done what the model says."""
    wanted = expected(topic, selection)
    if isinstance(wanted, Refusal):
        is_right = isinstance(found, str) and all(words in found for words in wanted.words)
    else:
        everything = expected(topic, Selection(partitions=selection.partitions, stable_only=True))
        shown = interface.view(topic, everything)
        wanted = sorted(record.number or 0 for record in wanted if record in shown)
        is_right = found == wanted
    return None if is_right else f"{interface.read.__name__} of {selection}: {found}, but wanted {wanted}"


async def check(tools, topic, selections):
    differences = []
    for interface in INTERFACES.values():
        for selection in dict.fromkeys(map(interface.narrowed, selections)):
            found = await outcome(interface, tools, topic, selection)
            differences.append(difference(interface, topic, selection, found))
    assert not any(differences), "\n".join(filter(None, differences))


@seeds
async def test_ended_transactions_and_unsorted_times(scene):
    tools, generator = scene
    await generator.create()
    await generator.write(12)
    await generator.transact()
    await check(tools, generator.topic, generator.selections())


@seeds
async def test_a_transaction_that_stays_open(scene, monkeypatch):
    monkeypatch.setattr(open_transactions, "TRANSACTION_WAIT", 0.05)
    tools, generator = scene
    await generator.create()
    await generator.write(12)
    await generator.transact()
    await generator.leave_open()
    everything, _, bounded, _ = generator.selections()
    held = {record.partition for record in generator.topic.records if record.fate == "open"}
    beside = Selection(partitions=tuple({0, 1, 2} - held))
    stable = [selection._replace(stable_only=True) for selection in (everything, bounded)]
    await check(tools, generator.topic, [everything, bounded, beside, *stable])


@pytest.mark.parametrize("seed", [0])
async def test_a_transaction_that_ends_during_the_read(scene, monkeypatch):
    looks = []
    latest_offsets = open_transactions.latest_offsets

    async def counted(cluster, partitions, *, stable):
        offsets = await latest_offsets(cluster, partitions, stable=stable)
        looks.append(stable)
        return offsets

    monkeypatch.setattr(open_transactions, "latest_offsets", counted)
    tools, generator = scene
    await generator.create()
    for interface in INTERFACES.values():
        await generator.leave_open()
        looks.clear()
        reading = asyncio.create_task(outcome(interface, tools, generator.topic, Selection()))
        await until(lambda: any(looks) or reading.done())  # noqa: B023
        await generator.abort()
        assert difference(interface, generator.topic, Selection(), await reading) is None


@pytest.mark.parametrize("seed", [0])
async def test_a_compacted_topic(scene, kind):
    tools, generator = scene
    await generator.create(compacted=True)
    generator.topic.has_upserts = kind == "kraft"
    await generator.write(30)
    await generator.compact()
    await generator.transact()
    everything, _, bounded, _ = generator.selections()
    await check(tools, generator.topic, [everything, bounded])


@pytest.mark.long
@pytest.mark.cluster
async def test_an_offline_partition(own_cluster, offline_cli, tmp_path, name):
    target, nodes = await own_cluster(2)
    async with generating(target, offline_cli, tmp_path, name, 0, request_timeout_ms=2000) as scene:
        tools, generator = scene
        await generator.create()
        await generator.write(20)
        await nodes.stop(nodes.plan.nodes[1])
        described = await until(
            lambda: require_topic(target, name),
            lambda topic: all(partition.leader != 2 for partition in topic.partitions),
        )
        online = tuple(partition.index for partition in described.partitions if partition.leader == 1)
        generator.topic.offline = frozenset({0, 1, 2}.difference(online))
        assert generator.topic.offline
        await check(tools, generator.topic, [Selection(), Selection(partitions=online)])
