"""A cluster on either side of a mirror, driven by commands."""

from contextlib import asynccontextmanager

from kraft.admin.operations.errors import OperationError
from kraft.admin.operations.records.query import RecordQuery
from kraft.admin.operations.records.scanning.scan import TopicScan
from kraft.admin.operations.target import Target
from kraft.launch.children import reserve_port
from kraft.launch.local_cluster import ClusterPlan, NodePlan
from tests.applied_metadata import applied_everywhere
from tests.forked_nodes import forked_cluster
from tests.sdk.servers.apache import BROKER_SETTINGS
from tests.sdk.servers.apache_cluster import STEADY_SETTINGS
from tests.waiting import PATIENCE, until


@asynccontextmanager
async def two_brokers(directory):
    roles = {1: "controller,broker", 2: "broker"}
    nodes = tuple(NodePlan(number, role, reserve_port(), reserve_port()) for number, role in roles.items())
    async with forked_cluster(ClusterPlan(nodes, directory), BROKER_SETTINGS | STEADY_SETTINGS) as cluster:
        await cluster.start(PATIENCE)
        await applied_everywhere(nodes)
        yield cluster.plan.bootstrap


class Site:
    def __init__(self, address, runner):
        self.address = address
        self.target = Target(address, timeout=PATIENCE)
        self.flags = ["-b", address, f"--timeout={PATIENCE}"]
        self._runner = runner

    async def __call__(self, line, *words, **options):
        return await self._runner.run(line, *words, *self.flags, **options)

    async def json(self, line, *words, **options):
        return await self._runner.run_json(line, *words, *self.flags, **options)

    async def write(self, topic, *values):
        """Write a batch for each value, into partition 0."""
        for value in values:
            await self(f"produce {topic} --partition 0", value)

    async def records(self, topic):
        scan = await TopicScan.prepare(self.target, RecordQuery(topic))
        return [record async for matches in scan.matches() for _, record in matches]

    async def values(self, topic):
        return {record.offset: record.value.decode() for record in await self.records(topic)}

    async def has(self, topic, values):
        await until(lambda: self.values(topic), lambda seen: seen == values, despite=(OperationError,))

    async def reports(self, mirror, *kinds):
        """Wait until the mirror has exactly these problems, and return the problems."""
        found = await until(
            lambda: self.json("mirrors describe", mirror),
            lambda seen: tuple(problem["kind"] for problem in seen["problems"]) == kinds,
        )
        return found["problems"]
