"""Runs the rounds of a soak on a secure cluster of real processes."""

import asyncio
import statistics
from collections.abc import Callable, Iterator
from pathlib import Path
from random import Random
from typing import Final

import msgspec

from chaos.harness.stage import NodeEndedError
from chaos.soak.churn import MOST_AT_ONCE, PATIENCE, Churn, ChurnError, Tally
from chaos.soak.churn_kafka import KafkaChurn, short_expiries
from chaos.soak.churn_secure import SecureChurn
from chaos.soak.growth import MOST_PRODUCER_IDS, Measure, Round
from chaos.soak.options import SoakOptions
from chaos.soak.processes import Usage, family_usage, stored_bytes
from kafkawire.errors import KafkaError
from kraft.client.cluster import ClusterClient, ClusterOptions
from kraft.client.connections import CONNECTION_FAILURES
from kraft.launch.children import concurrently, reserve_port
from kraft.launch.local_cluster import HOST, ClusterPlan, LocalCluster, NodePlan, plan_cluster

SAMPLES_A_ROUND: Final = 60
FIRST_PRODUCERS: Final = MOST_PRODUCER_IDS + 300
"""Producers before the first round. Even a short soak then has a log with more than a broker may keep."""

_START_TIMEOUT: Final = 180.0
_SETTINGS: Final = {
    # Most clients use the plain listener, because a handshake for each would cost most of the soak's CPU.
    "listener.security.protocol.map": "SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,NODE:SSL",
    "super.users": "User:ANONYMOUS",
    "auto.create.topics.enable": "false",
    "metadata.log.max.record.bytes.between.snapshots": "4000",
    # A busy machine must not cause failovers: they would move memory from one process to another.
    "broker.session.timeout.ms": "30000",
    "broker.heartbeat.interval.ms": "2000",
    "broker.disconnect.grace.ms": "20000",
    "controller.quorum.election.timeout.ms": "3000",
    "controller.quorum.fetch.timeout.ms": "10000",
    "auto.leader.rebalance.enable": "false",
}
_CLIENT: Final = ClusterOptions("soak", connect_timeout=30.0, metadata_timeout=30.0, stall_check=10.0)
_PRODUCER_IDS: Final = "kafka_server_replicamanager_produceridcount"
_SNAPSHOTS: Final = "kraft_quorum_snapshots_total"
_FAILURES: Final = (ChurnError, KafkaError, *CONNECTION_FAILURES)


def _plan(options: SoakOptions, directory: Path) -> ClusterPlan:
    plan = plan_cluster(options.controllers, options.brokers, directory)
    nodes = [
        msgspec.structs.replace(node, plain_port=reserve_port(HOST)) if node.serves else node
        for node in plan.nodes
    ]
    return msgspec.structs.replace(plan, nodes=tuple(nodes))


class Soak:
    """One soak. Its attributes hold the results so far. `on_round` is called after each round."""

    def __init__(self, options: SoakOptions, directory: Path, on_round: Callable[[Soak], None]) -> None:
        self.options = options
        self.rounds: list[Round] = []
        self.pids: dict[str, set[int]] = {}
        """The process ids that each name has had."""
        self.replacements = 0
        self.snapshots = 0
        """The most snapshots that one controller has taken. Each snapshot trims the metadata log."""
        self._on_round = on_round
        self._plan = _plan(options, directory)
        self._brokers = [node for node in self._plan.nodes if node.serves]
        settings = short_expiries(options.expiry, options.retention) | _SETTINGS
        self._nodes = LocalCluster(self._plan, settings, secure=True)
        assert self._nodes.security is not None
        self._secure = SecureChurn(self._plan, self._nodes.security.login())
        self._cluster = self._connect()
        self._kafka = KafkaChurn(
            self._cluster,
            self._connect,
            replicas=min(3, options.brokers),
            abandons_groups=options.lets_groups_expire,
            use_login=self._secure.use_login,
        )
        self._churn = Churn([*self._kafka.kinds(), *self._secure.kinds()], Random(options.seed))

    @property
    def kinds(self) -> list[str]:
        return [kind.name for kind in self._churn.kinds]

    @property
    def tally(self) -> Tally:
        return self._churn.tally

    def _connect(self) -> ClusterClient:
        return ClusterClient(",".join(f"{HOST}:{node.plain_port}" for node in self._brokers), _CLIENT)

    async def execute(self) -> None:
        """Run all rounds, and end the nodes.

        Raises StartError or NodeEndedError. Raises ChurnError, KafkaError or one of CONNECTION_FAILURES if
        the cluster cannot be prepared or measured.
        """
        async with self._nodes, self._cluster:
            await self._nodes.start(_START_TIMEOUT)
            await self._kafka.prepare()
            share = FIRST_PRODUCERS // MOST_AT_ONCE
            await concurrently([self._kafka.write_as_new_producers(share) for _ in range(MOST_AT_ONCE)])
            began = asyncio.get_running_loop().time()
            for number in range(1, self.options.rounds + 1):
                self.rounds.append(await self._round(began + number * self.options.round_seconds))
                self._on_round(self)

    async def _round(self, end: float) -> Round:
        before = Tally(self.tally.succeeded.copy(), self.tally.failed.copy())
        memory: dict[str, list[int]] = {}
        work = asyncio.create_task(self._churn_and_rest(end))
        try:
            while not work.done():
                for usage in self._usages():
                    memory.setdefault(usage.name, []).append(usage.memory)
                await asyncio.wait([work], timeout=self.options.round_seconds / SAMPLES_A_ROUND)
        finally:
            work.cancel()
            await asyncio.wait([work])
        result = work.result()
        for name, samples in memory.items():
            result.figures[name] = {Measure.MEMORY: statistics.fmean(samples), **result.figures.get(name, {})}
        result.succeeded = self.tally.succeeded - before.succeeded
        result.failed = self.tally.failed - before.failed
        return result

    async def _churn_and_rest(self, end: float) -> Round:
        await self._churn.run(end - self.options.rest - asyncio.get_running_loop().time())
        await asyncio.sleep(self.options.rest)
        result = Round(self._figures_at_rest())
        await self._replace_replica()
        for node in self._plan.nodes:
            metrics = await self._metrics(node)
            if node.serves:
                result.producer_ids[node.name] = int(metrics[_PRODUCER_IDS])
            if node.votes:
                self.snapshots = max(self.snapshots, int(metrics[_SNAPSHOTS]))
        return result

    async def _replace_replica(self) -> None:
        try:
            await self._kafka.replace_replica()
        except _FAILURES as failure:
            self.tally.last_failures["replaced replicas"] = str(failure) or type(failure).__name__
        else:
            self.replacements += 1

    async def _metrics(self, node: NodePlan) -> dict[str, float]:
        """Ask until the node responds. A busy machine may fail some requests."""
        now = asyncio.get_running_loop().time
        deadline = now() + PATIENCE
        while True:
            try:
                return await self._secure.metrics(node)
            except _FAILURES:
                if now() > deadline:
                    raise
            await asyncio.sleep(1.0)

    def _usages(self) -> Iterator[Usage]:
        for process in self._nodes.processes.values():
            if not process.running:
                raise NodeEndedError(f"{process.name} ended by itself")
            for usage in family_usage(process.name, process.pid):
                self.pids.setdefault(usage.name, set()).add(usage.pid)
                yield usage

    def _figures_at_rest(self) -> dict[str, dict[Measure, float]]:
        figures: dict[str, dict[Measure, float]] = {
            usage.name: {Measure.DESCRIPTORS: usage.descriptors, Measure.THREADS: usage.threads}
            for usage in self._usages()
        }
        for node in self._plan.nodes:
            (directory,) = self._plan.log_dirs(node)
            measure = Measure.JOURNAL if node.votes else Measure.STORED
            figures.setdefault(node.name, {})[measure] = stored_bytes(directory)
        return figures
