"""A cluster of many real brokers: their idle cost, and faults under a counted load.

    python -m benchmarks.many_brokers --brokers 100 --partitions 20000

Three controllers and the brokers run with default settings. Partitions have three replicas, and a record. An
idle broker is compared with one of five brokers that have as many partitions each. Then a broker is killed,
the active controller is killed, and ten brokers restart one after the other. The status is 1 if a record is
lost or stored twice, or if an election had no cause.
"""

import argparse
import asyncio
import contextlib
import os
import re
import statistics
import sys
import time
from collections import Counter
from collections.abc import AsyncIterator, Collection
from pathlib import Path
from typing import NamedTuple

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, TopicPartition

from benchmarks import clients, machine
from benchmarks.bench import Bench, node_pids
from benchmarks.figures import Figure, Other, text_table
from benchmarks.parts.wire import Wire
from benchmarks.traffic import Traffic
from benchmarks.wide_cluster import METADATA_VERSION, PARTITIONS_PER_TOPIC, TIMEOUT, WideCluster
from kafkawire.aliases import PartitionName
from kafkawire.apis import ApiKey
from kafkawire.protocol.cluster.metadata import MetadataRequest
from kraft.launch.forking import fork_server
from kraft.launch.local_cluster import HOST, MAX_NODES, LocalCluster, plan_cluster
from replication.fetches.streams import RESTING_WAIT

CONTROLLERS = 3
FEW = 5
RESTARTS = 10
SETTLING = 10.0
"""Seconds from the last write until a cluster counts as idle."""
TOPIC = "counted"
PAUSE = 0.01
"""Seconds between the records of the counted load."""

_ELECTED = re.compile(r"controller\.active .*?term=(\d+)")


class Idle(NamedTuple):
    """An idle broker's percent of a core, its share of the packets a second, and the machine's busy cores."""

    cpu: float
    packets: float
    cores: float


class Run:
    """One cluster. Broker 1 is never struck, since it answers the questions."""

    def __init__(self, bench: Bench, cluster: LocalCluster, partitions: int, niceness: int) -> None:
        self._bench = bench
        self._cluster = cluster
        self._niceness = niceness
        self._brokers = cluster.plan.brokers
        self.wide = WideCluster(cluster, max(partitions, PARTITIONS_PER_TOPIC))
        self.started_in = 0.0

    async def start(self) -> None:
        """Start the nodes, create the partitions, and write to each."""
        began = time.perf_counter()
        await self._cluster.start(TIMEOUT)
        self.started_in = time.perf_counter() - began
        self._lower_priority(self._brokers)
        filled = await self.wide.fill()
        settled = await self.wide.settle()
        self._bench.say(
            f"{len(self._brokers)} brokers: started in {self.started_in:.1f} s, "
            f"filled in {filled:.1f} s, in sync after {settled:.1f} s"
        )

    def _lower_priority(self, brokers: Collection[int]) -> None:
        if self._niceness:
            for each in brokers:
                pid = self._cluster.processes[each].pid
                os.setpriority(os.PRIO_PROCESS, pid, self._niceness)
                # Each node leads a session, and Linux may share the cores out among the sessions first.
                with contextlib.suppress(FileNotFoundError):
                    Path(f"/proc/{pid}/autogroup").write_text(str(self._niceness))

    async def idle(self) -> Idle:
        """Measure for one period of the resting fetches."""
        await asyncio.sleep(SETTLING)
        pids = {name: pid for name, pid in node_pids(self._cluster).items() if name.startswith("broker")}
        before = _loopback_packets()
        with self._bench.metered("idle", pids) as measured:
            cores = await asyncio.to_thread(machine.busy_cores, RESTING_WAIT)
        cpu = statistics.mean(each.total for each in measured.cpu.values()) / measured.seconds
        idle = Idle(100 * cpu, (_loopback_packets() - before) / measured.seconds / len(pids), cores)
        self._bench.say(f"an idle broker: {idle.cpu:.2f} % of a core, {idle.packets:.0f} packets a second")
        return idle

    async def faults(self) -> list[Figure]:
        """Strike under the counted load, and read the records back."""
        bootstrap = self._cluster.plan.bootstrap
        count = 2 * len(self._brokers)
        await asyncio.to_thread(
            clients.create_topic, bootstrap, TOPIC, count, 3, {"min.insync.replicas": "2"}
        )
        struck = self._brokers[:0:-1][: 1 + RESTARTS]
        killed, *restarted = struck
        epochs = await asyncio.to_thread(self._leader_epochs, struck)
        terms = self._terms()
        with Traffic(bootstrap, TOPIC, {"sticky.partitioning.linger.ms": 0}, PAUSE) as traffic:
            await traffic.flows(time.perf_counter())
            waits = []
            for name, fault in (
                ("a broker is killed", lambda: self._kill(killed)),
                ("the active controller is killed", self._kill_controller),
                (f"{len(restarted)} brokers restart in turn", lambda: self._restart(restarted)),
            ):
                began = time.perf_counter()
                await fault()
                await traffic.flows(time.perf_counter())
                took = f"{time.perf_counter() - began:.1f} s until all were in sync"
                waits.append(Figure(f"{name}: longest write", traffic.take_longest_wait(), "s", note=took))
                self._bench.say(f"{name}: {took}")
        stored = await asyncio.to_thread(_stored, bootstrap, count)
        sent = f"of {traffic.acknowledged:,} acknowledged"
        later = await asyncio.to_thread(self._leader_epochs, struck)
        moved = sum(later.get(name) != epoch for name, epoch in epochs.items())
        figures = [
            *waits,
            _fault("lost", sum(not stored[each] for each in range(traffic.acknowledged)), "records", sent),
            _fault("stored twice", stored.total() - len(stored), "records"),
            _fault("false elections of controllers before the faults", len(terms) - 1, "elections"),
            _fault("false elections of controllers", len(self._terms().keys() - terms) - 1, "elections"),
            _fault(
                "false elections of leaders before the faults", sum(map(bool, epochs.values())), "leaders"
            ),
        ]
        if epochs:  # in a small cluster, every partition has a struck replica
            note = f"of {len(epochs):,} without a struck replica"
            figures.append(_fault("false elections of leaders", moved, "leaders", note))
        return figures

    async def _kill(self, broker_id: int) -> None:
        await self._cluster.processes[broker_id].kill()
        await asyncio.sleep(3)
        await self._start_again(broker_id)

    async def _kill_controller(self) -> None:
        terms = self._terms()
        process = self._cluster.processes[terms[max(terms)]]
        await process.kill()
        await asyncio.sleep(5)  # longer than a broker's session
        await process.start(TIMEOUT)
        await self.wide.settle()

    async def _restart(self, brokers: Collection[int]) -> None:
        for broker_id in brokers:
            await self.wide.stop([broker_id])
            await self._start_again(broker_id)

    async def _start_again(self, broker_id: int) -> None:
        await self.wide.start([broker_id])
        self._lower_priority([broker_id])
        await self.wide.settle()

    def _terms(self) -> dict[int, int]:
        """The controller that became active in each term, from the logs."""
        return {
            int(term): node.node_id
            for node in self._cluster.plan.nodes
            if node.votes
            for term in _ELECTED.findall(self._cluster.processes[node.node_id].log_path.read_text())
        }

    def _leader_epochs(self, struck: Collection[int]) -> dict[PartitionName, int]:
        """The leader epochs of the partitions without a replica on these brokers."""
        port = next(node.kafka_port for node in self._cluster.plan.nodes if node.kafka_port)
        with Wire(HOST, port) as wire:
            request = MetadataRequest(topics=None, allow_auto_topic_creation=False)
            topics = wire.call(ApiKey.METADATA, METADATA_VERSION, request).topics
        return {
            (topic.name, each.partition_index): each.leader_epoch
            for topic in topics
            for each in topic.partitions
            if set(each.replica_nodes).isdisjoint(struck)
        }


class Fault(Figure):
    """A count that must be zero."""


def _fault(name: str, count: int, unit: str, note: str = "") -> Figure:
    return Fault(name, count, unit, note=note)


def _loopback_packets() -> int:
    line = next(each for each in Path("/proc/net/dev").read_text().splitlines() if "lo:" in each)
    return int(line.partition(":")[2].split()[1])


def _stored(bootstrap: str, partitions: int) -> Counter[int]:
    """How often the topic has each number."""
    consumer = Consumer({**clients.member_settings(bootstrap), "enable.partition.eof": True})
    stored: Counter[int] = Counter()
    unread = set(range(partitions))
    deadline = time.monotonic() + TIMEOUT
    with contextlib.closing(consumer):
        consumer.assign([TopicPartition(TOPIC, each, OFFSET_BEGINNING) for each in unread])
        while unread:
            if time.monotonic() > deadline:
                raise clients.ClientFailedError(f"{len(unread)} partitions were not read to their ends")
            for message in consumer.consume(10_000, timeout=0.5):
                if (error := message.error()) is None:
                    stored[int(message.value() or b"")] += 1
                elif error.code() == KafkaError._PARTITION_EOF:
                    unread.discard(message.partition() or 0)
                else:
                    raise KafkaException(error)
    return stored


@contextlib.asynccontextmanager
async def _running(bench: Bench, brokers: int, partitions: int, niceness: int) -> AsyncIterator[Run]:
    with bench.directory() as directory, fork_server() as forks:
        async with LocalCluster(plan_cluster(CONTROLLERS, brokers, directory), forks=forks) as cluster:
            run = Run(bench, cluster, partitions, niceness)
            await run.start()
            yield run


async def measure(bench: Bench, brokers: int, partitions: int, niceness: int) -> list[Figure]:
    """Run the small cluster, and then the large one."""
    async with _running(bench, FEW, partitions * FEW // brokers, niceness) as run:
        few = await run.idle()
    async with _running(bench, brokers, partitions, niceness) as run:
        many = await run.idle()
        other = f"one among {FEW}"
        return [
            Figure(f"start of {brokers} brokers", run.started_in, "s"),
            Figure("an idle broker: CPU", many.cpu, "%", beside=(Other(other, few.cpu),)),
            Figure("an idle broker: packets", many.packets, "a second", beside=(Other(other, few.packets),)),
            Figure(
                "the idle machine", many.cores, "cores", note="with the kernel's probes, and the controllers"
            ),
            *await run.faults(),
        ]


def main() -> int:
    """Print the figures. Returns 1 after a loss, a duplicate or a false election."""
    parser = argparse.ArgumentParser(
        prog="python -m benchmarks.many_brokers", description=__doc__.partition("\n")[0]
    )
    parser.add_argument("--brokers", type=int, default=100, help=f"from {FEW} to {MAX_NODES}; default: 100")
    parser.add_argument("--partitions", type=int, default=20_000, help="default: 20000")
    parser.add_argument(
        "--niceness",
        type=int,
        default=0,
        help="lower the brokers' priority, as if the controllers had machines of their own",
    )
    parser.add_argument("--directory", type=Path, help="where nodes keep their data")
    chosen = parser.parse_args()
    if not FEW <= chosen.brokers <= MAX_NODES:
        parser.error(f"--brokers must be from {FEW} to {MAX_NODES}")
    described = machine.describe()
    bench = Bench(quick=False, parent=chosen.directory, profiles=None)
    figures = asyncio.run(measure(bench, chosen.brokers, chosen.partitions, chosen.niceness))
    print(f"\n{text_table(figures)}\n\nMachine: {described}.")
    return int(any(isinstance(each, Fault) and each.value > 0 for each in figures))


if __name__ == "__main__":
    sys.exit(main())
