"""Nodes of this release and of the latest replace each other under load. An older cluster stops once."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Sequence
from pathlib import Path

import pytest

import kraft
from kraft.client.cluster import ClusterClient
from kraft.client.producing.lanes import ProducerOptions
from kraft.launch.children import StartError, concurrently
from kraft.launch.local_cluster import LocalCluster, plan_cluster
from kraft.server.transport.releases import OLDEST_RELEASE
from metadata.levels import FIRST_RELEASES, NEWEST_LEVEL, Level
from tests.admin.support import CommandOutput, CommandRunner, isolate
from tests.cluster.conftest import Load, ObservedCluster
from tests.forked_nodes import forked_cluster
from tests.releases import LATEST, OLDEST, RELEASES
from tests.upgrades.old_release import old_twin, unpacked_wheel
from tests.waiting import until

pytestmark = [pytest.mark.cluster, pytest.mark.long, pytest.mark.xdist_group("releases")]

START_TIMEOUT = 120.0
PARTITIONS = 3
SETTINGS = {"offsets.topic.num.partitions": "2", "transaction.state.log.num.partitions": "2"}


class MixedCluster:
    """Three controllers and three brokers, each run by the `old` or the `new` release."""

    def __init__(self, old: LocalCluster, new: LocalCluster, client: ClusterClient) -> None:
        self.old = old
        self.new = new
        self.observed = ObservedCluster(new, client)

    async def start(self, release: LocalCluster, *node_ids: int) -> None:
        await concurrently([release.processes[each].start(START_TIMEOUT) for each in node_ids])

    async def stop(self, node_id: int) -> None:
        (process,) = [
            each.processes[node_id] for each in (self.old, self.new) if each.processes[node_id].running
        ]
        assert await process.terminate(START_TIMEOUT) == 0, process.log_tail()

    async def restart_all(self, release: LocalCluster) -> None:
        """Stop the brokers and then the controllers that run, and start all nodes with `release`."""
        for node_id in sorted(release.processes):
            if any(each.processes[node_id].running for each in (self.old, self.new)):
                await self.stop(node_id)
        await self.start(release, *release.processes)

    async def until_whole(self) -> None:
        """Wait until all replicas and all voters are in sync."""

        async def voters_in_sync() -> bool:
            quorum = await self.observed.admin.quorum()
            return [each.log_end_offset for each in quorum.voters] == [quorum.high_watermark] * 3

        await self.observed.until(lambda: self.observed.all_report_in_sync(self.observed.brokers))
        await self.observed.until(voters_in_sync)

    async def command(self, line: str, status: int | None = 0) -> CommandOutput:
        bootstrap = self.new.plan.bootstrap
        return await CommandRunner().run(line, "--timeout", "60", "-b", bootstrap, status=status)

    async def until_refused(self, reason: str) -> None:
        """Wait until the finalization fails for this reason. A restarted controller needs time to link."""

        async def refused() -> bool:
            return reason in (await self.command("features upgrade --execute", status=1)).stderr

        await until(refused)

    async def finalize(self, feature: str = "") -> None:
        async def succeeds() -> bool:
            return (await self.command(f"features upgrade {feature} --execute", status=None)).status == 0

        await until(succeeds)
        assert await self.level() == NEWEST_LEVEL

    async def level(self) -> int:
        rows = (await self.command("features list")).rows
        return next((int(row.split()[1]) for row in rows if row.startswith("cluster.version ")), 0)


@pytest.fixture(scope="module")
def old_site(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Path:
    return unpacked_wheel(tmp_path_factory.mktemp("old-release"), getattr(request, "param", LATEST))


@pytest.fixture
async def mixed(
    old_site: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> AsyncIterator[MixedCluster]:
    isolate(monkeypatch, tmp_path)
    async with (
        forked_cluster(plan_cluster(3, 3, tmp_path), SETTINGS) as new,
        old_twin(new, old_site) as old,
        ClusterClient(new.plan.bootstrap) as client,
    ):
        cluster = MixedCluster(old, new, client)
        yield cluster
        assert cluster.observed.tracebacks() == []


class Work:
    """A steady producer, and a group that copies one more record in a transaction after each restart."""

    def __init__(self, mixed: MixedCluster, client: kraft.Client, topics: Sequence[str]) -> None:
        self._mixed = mixed
        self.load = Load(mixed.observed, topics[0], PARTITIONS, ProducerOptions(linger=0.05))
        self._inputs, self._copies = (client.topic(each, value=int) for each in topics[1:])
        self._sent = 0

    async def replace(self, release: LocalCluster, *node_ids: int) -> None:
        """Restart one node after the other with `release`."""
        for node_id in node_ids:
            await self._mixed.stop(node_id)
            await self.load.more(30)
            await self._mixed.start(release, node_id)
            await self._mixed.until_whole()
            await self.copy_one()

    async def copy_one(self) -> None:
        await self._inputs.send(self._sent)
        self._sent += 1
        async for tx in self._inputs.process(group="copying", until_end=True):
            await tx.send(self._copies, tx.record.value)

    async def check(self) -> None:
        await self.load.stop()
        verdict = await self.load.verdict()
        assert verdict.held, verdict
        assert verdict.totals.read == verdict.totals.sent == verdict.totals.acknowledged
        await self._copies.send(-1)
        copied = []
        async with self._copies.read(isolation_level="read_committed") as records:
            while (value := (await anext(records)).value) >= 0:
                copied.append(value)
        assert copied == list(range(self._sent))


async def refusal_of(release: LocalCluster, node_id: int) -> str:
    """Start a node that must exit, and return its last words."""
    process = release.processes[node_id]
    with contextlib.suppress(StartError):  # a controller is ready before it has read the log
        await process.start(START_TIMEOUT)
    async with asyncio.timeout(START_TIMEOUT):
        await process.wait()
    return process.log_tail()


@pytest.mark.parametrize("old_site", [OLDEST, "0.4.0", "0.5.0", "0.6.0", "0.19.1"], indirect=True)
async def test_an_older_cluster_stops_once_for_an_upgrade_or_a_rollback(mixed: MixedCluster) -> None:
    old = mixed.old
    new = mixed.new
    await mixed.start(old, *old.processes)
    await mixed.until_whole()
    topics = [await mixed.observed.create_topic(count) for count in (PARTITIONS, 1, 1)]
    level = await mixed.level()
    async with kraft.connect(new.plan.bootstrap) as client:
        work = Work(mixed, client, topics)
        inputs = client.topic(topics[1], value=int)
        done = []

        async def finish_tasks() -> None:
            async with inputs.queue("tasks") as queue:
                await queue.handle(lambda task: done.append(task.value), until_end=True)

        await work.copy_one()
        for release in (new, old, new):
            if level >= Level.QUEUES:
                await finish_tasks()
            await work.load.more(30)
            await mixed.restart_all(release)
            await mixed.until_whole()
            await work.copy_one()
        assert await mixed.level() == level
        assert "upgrade-not-finalized" in (await mixed.command("doctor -o json", status=None)).stdout
        if level < Level.QUEUES:
            with pytest.raises(kraft.KafkaError, match="kraft features upgrade"):
                await finish_tasks()

        await mixed.finalize()
        await work.replace(new, 1, 101)
        await finish_tasks()
        assert sorted(done) == list(range(6))
        await work.check()

    reason = f"has data of cluster.version {NEWEST_LEVEL}"
    if not level:
        reason = f"needs kraft-node {FIRST_RELEASES[NEWEST_LEVEL]} or later"
    for node_id in (1, 101):
        await mixed.stop(node_id)
        assert reason in await refusal_of(old, node_id)


@pytest.mark.parametrize(
    ("old_site", "stated"),
    [
        (OLDEST, "states no version, as kraft-node 0.1.0"),
        *((each, f"runs kraft-node {each}") for each in ("0.3.0", "0.19.1")),
    ],
    indirect=["old_site"],
)
async def test_a_node_among_older_nodes_names_the_remedy_and_can_go_back(
    mixed: MixedCluster, stated: str
) -> None:
    old = mixed.old
    remedy = f". A rolling upgrade needs {OLDEST_RELEASE} or later. Stop all nodes"
    await mixed.start(old, *old.processes)
    await mixed.until_whole()
    load = Load(mixed.observed, await mixed.observed.create_topic(PARTITIONS), PARTITIONS)
    dialled = f"node 102 {stated}{remedy}"
    refused = f"node 102 runs a release before {OLDEST_RELEASE}{remedy}"
    for node_id, lines in ((1, [dialled]), (101, [dialled, refused])):
        await mixed.stop(node_id)
        process = mixed.new.processes[node_id]
        starting = asyncio.create_task(process.start(None))
        for line in lines:
            await until(process.log_path.read_text, lambda log, line=line: line in log)
        await load.more(30)
        starting.cancel()
        await asyncio.gather(starting, return_exceptions=True)  # a broker may have exited with the line
        await process.kill()
        await mixed.start(old, node_id)
        await mixed.until_whole()
    await load.stop()
    assert (await load.verdict()).held


@pytest.mark.parametrize("founder", [OLDEST, "0.4.0"])
async def test_the_latest_release_rolls_forth_and_back_at_an_old_level(
    mixed: MixedCluster, founder: str, tmp_path_factory: pytest.TempPathFactory
) -> None:
    old = mixed.old
    new = mixed.new
    async with old_twin(new, unpacked_wheel(tmp_path_factory.mktemp("founder"), founder)) as first:
        await mixed.start(first, *first.processes)
        await mixed.until_whole()
        topics = [await mixed.observed.create_topic(count) for count in (PARTITIONS, 1, 1)]
        level = await mixed.level()
    await mixed.start(old, *old.processes)
    await mixed.until_whole()
    async with kraft.connect(new.plan.bootstrap) as client:
        work = Work(mixed, client, topics)
        await work.copy_one()

        await work.replace(new, 101, 1, 102, 103, 2)
        await mixed.until_refused("Upgrade these nodes first: broker 3")
        await work.replace(new, 3)
        topics.append(await mixed.observed.create_topic(2))

        await work.replace(old, 2, 103, 1, 101, 3, 102)
        assert len((await mixed.observed.topic(topics[-1])).partitions) == 2

        await work.replace(new, 3, 1, 2)
        await mixed.until_refused("The controller only supports versions")
        await work.replace(new, 102, 101, 103)
        assert await mixed.level() == level < Level.QUEUES
        await mixed.finalize()
        await work.replace(new, 1, 101)
        await work.check()

    await mixed.stop(1)
    (new.plan.directory / "broker-1").rename(new.plan.directory / "replaced")
    # The broker reads the metadata while it registers, and either may be refused first.
    reasons = ("broker 1 is too old for this cluster", "this release supports levels up to")
    last_words = await refusal_of(old, 1)
    assert any(reason in last_words for reason in reasons), last_words


async def test_a_new_cluster_with_an_old_voter_waits_for_the_command(mixed: MixedCluster) -> None:
    await mixed.start(mixed.new, 101, 102, 1, 2, 3)
    await mixed.until_refused("Start these nodes first, since their release is unknown: controller 103")
    await mixed.start(mixed.old, 103)
    await mixed.until_whole()
    await mixed.stop(103)
    await mixed.start(mixed.new, 103)
    await mixed.observed.create_topic(1)
    await mixed.until_whole()
    assert await mixed.level() == 0

    await mixed.finalize("cluster.version")
    await mixed.stop(103)
    (mixed.new.plan.directory / "controller-103").rename(mixed.new.plan.directory / "replaced")
    assert f"the cluster has cluster.version {NEWEST_LEVEL}" in await refusal_of(mixed.old, 103)


@pytest.mark.parametrize("old_site", ["0.21.0"], indirect=True)
async def test_the_defaults_of_topics_wait_for_level_18(mixed: MixedCluster) -> None:
    admin = mixed.observed.admin

    async def shapes(*names: str) -> list[tuple[int, int]]:
        """The replicas and the minimum of each topic."""
        minimums = await admin.min_insync_replicas(names)
        return [(len((await admin.topic(name)).partitions[0].replicas), minimums[name]) for name in names]

    await mixed.start(mixed.old, *mixed.old.processes)
    await mixed.until_whole()
    await admin.create_topic("orders", partitions=PARTITIONS, replication_factor=3)
    await admin.create_topic("lax", replication_factor=3, configs={"min.insync.replicas": "1"})
    await mixed.until_whole()
    topics = ["orders", *[await mixed.observed.create_topic(1) for _ in range(2)]]
    async with kraft.connect(mixed.new.plan.bootstrap) as client:
        work = Work(mixed, client, topics)
        await work.replace(mixed.new, 101, 1, 102, 2, 103, 3)
        await admin.create_topic("unnamed")
        await admin.create_topic("three", replication_factor=3)
        await work.replace(mixed.old, 3, 103, 2, 102, 1, 101)
        assert await shapes("orders", "unnamed", "three") == [(3, 1), (1, 1), (3, 1)]
        await work.replace(mixed.new, 1, 2, 3, 101, 102, 103)

        preview = await until(lambda: mixed.command("features upgrade", None), lambda shown: not shown.status)
        assert "rises from 1 to 2 for __consumer_offsets, orders, three." in " ".join(preview.stderr.split())
        await mixed.finalize()
        await admin.create_topic("new")
        await mixed.until_whole()
        names = ("orders", "three", "new", "lax", "unnamed")
        await until(lambda: shapes(*names), lambda found: found == [(3, 2), (3, 2), (3, 2), (3, 1), (1, 1)])
        await work.replace(mixed.new, 1)
        await work.check()


async def test_the_latest_release_mixes_and_returns_under_a_running_queue(mixed: MixedCluster) -> None:
    level = RELEASES[LATEST].format
    old = mixed.old
    new = mixed.new
    await mixed.start(old, *old.processes)
    await mixed.until_whole()
    topics = [await mixed.observed.create_topic(count) for count in (PARTITIONS, 1, 1)]
    async with kraft.connect(new.plan.bootstrap) as client:
        work = Work(mixed, client, topics)
        inputs = client.topic(topics[1], value=int)
        done = []

        async def replace_and_finish_tasks(release: LocalCluster, *node_ids: int) -> None:
            await work.replace(release, *node_ids)
            async with inputs.queue("tasks") as queue:
                await queue.handle(lambda task: done.append(task.value), until_end=True)

        async def replicas() -> list[object]:
            return [
                each.replicas for name in topics for each in (await mixed.observed.topic(name)).partitions
            ]

        placed = await replicas()
        await replace_and_finish_tasks(new, 1, 101, 2, 102, 3)
        await replace_and_finish_tasks(old, 2, 101, 1, 3)
        await replace_and_finish_tasks(new, 3, 103, 1, 101, 2)
        assert await mixed.level() == level
        await mixed.finalize()
        await replace_and_finish_tasks(new, 2)
        assert sorted(done) == list(range(15))
        assert await replicas() == placed
        await work.check()

    await mixed.stop(1)
    if level < NEWEST_LEVEL:
        assert f"has data of cluster.version {NEWEST_LEVEL}" in await refusal_of(old, 1)
    else:  # finalizing has changed nothing, so the release can still return
        await mixed.start(old, 1)
        await mixed.until_whole()
