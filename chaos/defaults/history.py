"""Draws a cluster of one to three nodes with nothing set. The history runs as in `chaos.cluster.simulation`.

The topics of that simulation's writer, member and copier name no replication factor. Commits, transactions
and a queue bring the internal topics, and `writers` has the other ways to create a topic.
"""

from collections.abc import Mapping
from dataclasses import replace

from chaos.cluster.clients.clients import SimulatedClient
from chaos.cluster.clients.workers import SETTINGS as QUEUE_SETTINGS
from chaos.cluster.plan import Plan
from chaos.cluster.simulation import ClusterHistory, ClusterResult, outcome_of
from chaos.defaults.faults import FULL_SIZE, NodeFaults, min_isr_of
from chaos.defaults.writers import WRITERS, CreatingWriter, LastReaderOfCreated, ThreeReplicasWriter
from chaos.simulation.scenario import RANDOM, Scenario
from metadata.image import CONSUMER_OFFSETS, SHARE_GROUP_STATE, TRANSACTION_STATE

SETTINGS: Mapping[str, str] = {
    **QUEUE_SETTINGS,
    "offsets.topic.num.partitions": "2",
    "transaction.state.log.num.partitions": "2",
    "group.initial.rebalance.delay.ms": "0",
    "group.min.session.timeout.ms": "500",
    "transaction.abort.timed.out.transaction.cleanup.interval.ms": "1000",
}
"""These only make a history shorter. No key may concern replicas, syncs or elections."""
FAULTS: Mapping[str, tuple[float, float, float]] = {
    "leave": (5.0, 15.0, 0.4),
    "kill": (5.0, 15.0, 0.4),
    "power-cut": (3.0, 10.0, 0.1),
    "miss-disk": (6.0, 15.0, 0.4),
    "lose-disk": (6.0, 15.0, 0.4),
    "last-one": (3.0, 10.0, 0.3),
    "join": (1.5, 5.0, 0.6),
    "slow-disk": (4.0, 12.0, 0.75),
    "delay": (4.0, 12.0, 0.75),
}
"""Like `chaos.cluster.conditions.FAULTS`."""
CLIENTS: Mapping[str, float] = {"steady-clients": 0.5, "queues": 0.3, **dict.fromkeys(WRITERS, 0.4)}
"""The share of the histories with each kind of client."""
AUTOPILOT_SHARE = 0.3
"""The share of the histories with the autopilot, which `--init` turns on."""
FIRST_WRITER = 40
FIRST_READER = 50


def draw_scenario(plan: Plan) -> Scenario:
    """The plan's scenario, with values from the seed for what the scenario leaves open."""
    rng = plan.chance("defaults")
    every = {
        kind: rng.uniform(low, high)
        for kind, (low, high, missing) in FAULTS.items()
        if rng.random() >= missing
    }
    brokers = rng.randint(1, FULL_SIZE)
    shape = {
        "controllers": rng.choice((1, 3, 3)) if brokers == FULL_SIZE else 1,
        "brokers": brokers,
        "replicas": -1,
        "partitions": rng.choice((1, 2)),
        "producers": 1,
        "readers": 0,
        "members": 1,
        "copiers": 1,
        "rare_clients": tuple(kind for kind, share in CLIENTS.items() if rng.random() < share),
        "trial_disconnects": (),
    }
    rates = {"every": every or {"power-cut": 5.0}, "down": 0.2}
    return Scenario({**shape, **plan.scenario.shape}, {**rates, **plan.scenario.rates})


class DefaultsHistory(ClusterHistory):
    """Runs one plan."""

    faults_class = NodeFaults
    _faults: NodeFaults

    def __init__(self, plan: Plan, *, printed: bool = False) -> None:
        super().__init__(replace(plan, scenario=draw_scenario(plan)), printed=printed)

    def _settings(self) -> dict[str, str]:
        if self.plan.chance("autopilot").random() < AUTOPILOT_SHARE:
            return {**SETTINGS, "autopilot.enable": "true"}
        return {**SETTINGS}

    def _rare_clients(self) -> list[SimulatedClient]:
        kinds = self._shape.rare_clients
        writers = [
            writer(self._context, number)
            for number, (kind, writer) in enumerate(WRITERS.items(), FIRST_WRITER)
            if kind in kinds
        ]
        first_topics = {CONSUMER_OFFSETS, TRANSACTION_STATE, *(writer.topic for writer in writers)}
        if "queues" in kinds:
            first_topics.add(SHARE_GROUP_STATE)
        self._faults.first_topics = first_topics - {ThreeReplicasWriter.topic}
        return [*super()._rare_clients(), *writers]

    def _last(self) -> list[SimulatedClient]:
        writers = [
            client for client in self._clients if isinstance(client, CreatingWriter) and client.has_topic
        ]
        self._faults.exercised.update(f"topic {writer.topic}" for writer in writers)
        self._faults.exercised[f"brokers: {self._shape.brokers} to {len(self.image.brokers)}"] += 1
        readers = [LastReaderOfCreated(writer, number) for number, writer in enumerate(writers, FIRST_READER)]
        return [*super()._last(), *readers]

    def _missing(self) -> list[str]:
        found = super()._missing()
        if self._faults.missing is not None:
            found.append("no other broker copies the records of a stand-in")
        if len(self.image.brokers) > self._shape.brokers:
            found += self._not_grown()
        return found

    def _not_grown(self) -> list[str]:
        image = self.image
        brokers = len(image.brokers)
        found = [
            f"{topic.name}-{index} is only on {partition.replicas}"
            for topic, index, partition in image.topics.partitions()
            if len(partition.replicas) < brokers
        ]
        if brokers == FULL_SIZE:
            found += [
                f"{topic.name} has a minimum of 1" for topic in image.topics if min_isr_of(image, topic) < 2
            ]
        return found

    def _follow_up(self) -> None:
        self._accept_lost_disks()

    def _accept_lost_disks(self) -> None:
        """The operator acts only for a disk that will not return."""
        if self._faults.has_lost_copies and self._faults.missing is None:
            super()._accept_lost_disks()


def run_history(seed: int, scenario: Scenario = RANDOM) -> ClusterResult:
    """As `chaos.cluster.simulation.run_history`."""
    return outcome_of(DefaultsHistory(Plan(seed, scenario=scenario)))
