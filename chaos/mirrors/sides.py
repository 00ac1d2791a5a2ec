"""One of the two clusters, with its machines and faults."""

from collections.abc import Callable, Mapping
from dataclasses import replace
from functools import partial
from itertools import count
from typing import Any

from chaos.cluster import full_disks
from chaos.cluster.clients.clients import ClientContext, Recorder
from chaos.cluster.conditions import ClusterShape, FaultRates, draw_shape
from chaos.cluster.machines.nodes import KAFKA_PORT, Machine, Site, host
from chaos.cluster.machines.streams import Streams
from chaos.cluster.plan import TOPIC, Plan
from chaos.cluster.simulation import FIRST_CONTROLLER
from chaos.cluster.watched import WatchedCluster
from chaos.mirrors.ledger import Ledger
from chaos.simulation.disk import DiskConditions
from chaos.simulation.scenario import override
from chaos.simulation.trace import Trace
from kafkawire.aliases import PartitionName
from metadata.image import MetadataImage, TopicImage

FAULTS: Mapping[str, tuple[float, float, float]] = {
    "kill": (2.0, 6.0, 0.4),
    "power-cut": (2.0, 6.0, 0.6),
    "power-cut-all": (6.0, 12.0, 0.5),
    "kill-controller": (4.0, 10.0, 0.8),
    "leave": (2.0, 6.0, 0.6),
    "pause": (2.0, 6.0, 0.6),
    "cut": (0.3, 2.0, 0.6),
    "cut-follower": (2.0, 6.0, 0.7),
    "cut-sides": (4.0, 10.0, 0.7),
    "isolate": (3.0, 8.0, 0.7),
    "reconnect": (0.1, 1.0, 0.6),
    "late-metadata": (3.0, 8.0, 0.7),
    "full-disk": (2.0, 6.0, 0.8),
    full_disks.KIND: (4.0, 10.0, 0.8),
    "elect": (1.0, 4.0, 0.5),
    "reassign": (1.5, 5.0, 0.5),
    "pause-mirror": (3.0, 8.0, 0.6),
    "trim": (0.7, 3.0, 0.25),
    "trim-uncopied": (2.0, 6.0, 0.7),
    "grow": (4.0, 10.0, 0.6),
}
"""Like `chaos.cluster.conditions.FAULTS`. The last six kinds are clients' requests."""
SETTINGS = {
    "coordinator.checkpoint.interval.records": "10",
    "offsets.topic.num.partitions": "1",
    "transaction.state.log.num.partitions": "1",
    "log.cleaner.enable": "true",
    "log.cleaner.backoff.ms": "1000",
    "log.cleaner.min.cleanable.ratio": "0.01",
    "log.retention.check.interval.ms": "2000",
}
IDS = 10
"""The distance between the two sides' node ids, which also name the machines on their common network."""
LATENCY = 0.005


class SideFaults(full_disks.FullDisks):
    """Adds broken links between the clusters, and outages that a story orders."""

    def __init__(self, *args: Any) -> None:
        super().__init__(*args)
        self._actions["cut-sides"] = lambda: self._disconnect_for_a_while(self._links_between())

    def _links_between(self) -> list[tuple[int, int]]:
        others = [number for number in range(2 * IDS) if number not in self._machines]
        return [(own, other) for own in self._machines for other in others]

    def isolate_from_other_side(self) -> None:
        """Let nothing reach the other cluster's brokers, until `heal`."""
        for link in self._links_between():
            self._streams.disconnect(*link)

    def keep_down(self, *brokers: int) -> None:
        """Kill these brokers, and let all others run."""
        for node_id, machine in self._machines.items():
            if node_id in brokers:
                self._keep_down(machine, cleanly=False)
            else:
                self._release(machine)

    def restart(self, broker_id: int, stopped: Callable[[], object]) -> None:
        """Restart a broker with SIGTERM."""
        self._end_cleanly(self._machines[broker_id], stopped)


def _draw(plan: Plan) -> tuple[ClusterShape, FaultRates]:
    rng = plan.chance("side")
    every = {
        kind: rng.uniform(low, high)
        for kind, (low, high, missing) in FAULTS.items()
        if rng.random() >= missing and plan.has(kind)
    }
    brokers = 4 if "reassign" in every else 3
    shape = replace(draw_shape(rng), controllers=1, brokers=brokers, partitions=2, latency=LATENCY)
    rates = FaultRates(every, down=rng.uniform(0.1, 1.2), lasting=rng.uniform(0.2, 2.0))
    return override(shape, plan.scenario.shape), override(rates, plan.scenario.rates)


class Side(WatchedCluster):
    """A cluster of one controller, and three or four brokers. Side 0 is the first source."""

    def __init__(self, number: int, plan: Plan, streams: Streams, trace: Trace) -> None:
        plan = replace(plan, seed=2 * plan.seed + number)
        simulator = streams.simulator
        shape, self.rates = _draw(plan)
        trace.note(shape, self.rates)
        self.brokers = tuple(range(number * IDS + 1, number * IDS + 1 + shape.brokers))
        self.bootstrap = ",".join(f"{host(broker)}:{KAFKA_PORT}" for broker in self.brokers)
        self.ledger = Ledger()
        self.trace = trace
        super().__init__(simulator.checks)
        site = Site(
            simulator,
            streams,
            plan.chance,
            (FIRST_CONTROLLER + number * IDS,),
            shape.settings()
            | SETTINGS
            | (full_disks.SETTINGS if full_disks.KIND in self.rates.every else {}),
            shape.quorum(),
            lambda process, error: simulator.checks.append(partial(self.faults.failed, process, error)),
            self._started,
            cluster_id=f"simulated-side-{number}",
        )
        nodes = (*site.controllers, *self.brokers)
        self.machines = {node: Machine(site, node, DiskConditions()) for node in nodes}
        self.faults: SideFaults = SideFaults(
            self.machines, streams, plan, shape, self.rates, trace, lambda: self.image
        )
        self.context = ClientContext(
            simulator=simulator,
            streams=streams,
            recorder=Recorder(simulator),
            chance=plan.chance,
            bootstrap=self.brokers,
            topic=TOPIC,
            copies=TOPIC,
            partitions=shape.partitions,
        )
        self.client_numbers = count(number, 2)

    def _image_changed(self, old: MetadataImage, new: MetadataImage) -> None:
        super()._image_changed(old, new)
        self.ledger.image_changed(old, new)
        for topic, index, partition in new.topics.partitions():
            if old.topics.partition(topic.name, index) is not partition:
                self.trace.detail("image {}-{} {}", topic.name, index, partition)
            if not index and topic.mirrored != getattr(old.topics.get(topic.name), "mirrored", None):
                self.trace.detail("mirrored {} {}", topic.name, topic.mirrored)

    def topics(self) -> list[TopicImage]:
        """The clients' topics."""
        return sorted(
            (topic for topic in self.image.topics if not topic.internal), key=lambda topic: topic.name
        )

    def partitions(self) -> list[PartitionName]:
        """The partitions of the clients' topics."""
        return [(topic.name, index) for topic in self.topics() for index in range(len(topic.partitions))]
