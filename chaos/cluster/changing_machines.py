"""Machines that are added, drained and lost for good, in a cluster with the autopilot."""

from collections.abc import Mapping
from functools import partial
from typing import Any
from uuid import UUID

from chaos.cluster import full_disks
from chaos.cluster.conditions import AUTOPILOT_KINDS, ClusterShape
from chaos.cluster.machines.nodes import Machine
from chaos.cluster.voter_changes import VoterChanges
from chaos.simulation.disk import DiskConditions
from kafkawire.errors import KafkaError
from kafkawire.versions.admin import UpgradeType
from metadata.autopilot.settings import grows
from metadata.autopilot.votes import QUORUM_SIZES
from metadata.controller.commands.all_commands import Command
from metadata.controller.commands.autopilot_commands import SetDrain
from metadata.controller.commands.feature_commands import FeatureUpdate, UpdateFeatures
from metadata.image import MetadataImage
from metadata.levels import KRAFT_VERSION
from metadata.records import TopicOrigin

MAX_NEW_BROKERS = 3
START_TIME = 1.5
"""Seconds that the operator gives a new broker before a drain."""
REST = 2.5
"""Seconds without a change of a partition or a voter, after which the autopilot counts as at rest."""
_BEFORE_GROWTH = (TopicOrigin.UNNAMED, TopicOrigin.GROWING)


def autopilot_settings(shape: ClusterShape, every: Mapping[str, float]) -> dict[str, str]:
    """The nodes' settings for these faults. Most pauses and disconnects are shorter than a loss."""
    if every.keys().isdisjoint(AUTOPILOT_KINDS):
        return {}
    return {
        "autopilot.enable": "true",
        "autopilot.replace.after.ms": "3000",
        "autopilot.stabilization.ms": "700",
        "autopilot.move.bytes.per.second": "2000000" if "limit-writers" in shape.rare_clients else "30000",
    }


class ChangingMachines(VoterChanges):
    """The operator keeps as many brokers as the partitions need, and leaves the rest to the autopilot."""

    def __init__(self, *args: Any) -> None:
        super().__init__(*args)
        self._gone: set[int] = set()
        self._drained: set[int] = set()
        """The brokers whose drain was ordered, whether or not the order has arrived."""
        self._added = 0
        self._unchanged: tuple[object, float] = (None, 0.0)
        self._actions |= {
            "new-broker": self._new_broker,
            "lose-machine": self._lose_machine,
            "drain-for-good": self._drain_for_good,
        }

    def revive(self, machine: Machine) -> None:
        """See `Faults`. A lost machine never starts again."""
        if machine.node_id not in self._gone:
            super().revive(machine)

    def _running(self) -> dict[int, UUID | None]:
        """See `Faults`. A lost broker counts as down until its replicas are replaced."""
        held = {
            broker_id for entry in self._image().topics.partitions() for broker_id in entry.partition.replicas
        }
        return super()._running() | dict.fromkeys(held & self._gone)

    def quorum_problems(self) -> list[str]:
        """See `VoterChanges`. With the autopilot, the reasons why it has not come to rest."""
        if self._rates.every.keys().isdisjoint(AUTOPILOT_KINDS):
            return super().quorum_problems()
        leader = self._leader()
        image = self._image()
        now = self._streams.simulator.now
        if leader is None or leader.autopilot.rounds is None:
            return ["no autopilot runs"]
        voters = leader.driver.voters.ids
        plan = leader.autopilot.rounds.plan
        if self._unchanged[0] != (image.topics, voters):
            self._unchanged = (image.topics, voters), now
        found = self._misplaced(image)
        if image.autopilot.moves or image.autopilot.lowered or image.autopilot.rate:
            found.append(f"the autopilot has left {image.autopilot}")
        if len(voters) not in QUORUM_SIZES or not self._gone.isdisjoint(voters):
            found.append(f"the voters are {voters}")
        if plan.acts or plan.outage or now - self._unchanged[1] < REST:
            found.append(f"the autopilot is not at rest: {plan}")
        return found + [obstacle.sentence for obstacle in plan.obstacles if found]

    def _misplaced(self, image: MetadataImage) -> list[str]:
        drained = {drain.broker_id for drain in image.autopilot.drains}
        found = [
            f"{topic.name}-{number} is still on {partition.replicas}"
            for topic, number, partition in image.topics.partitions()
            if not (self._gone | drained).isdisjoint(partition.replicas)
        ]
        if len({broker.broker_id for broker in image.active_brokers()} - drained) >= 3:
            growing = (
                topic for topic in image.topics if grows(topic) and topic.origin is not TopicOrigin.GROWN
            )
            found += [f"{topic.name} has not grown" for topic in growing]
        return found

    def _order_now(self, command: Command, name: str) -> None:
        """Give the active controller a command. It may be refused, or get lost."""
        leader = self._leader()
        process = None if leader is None else self._machines[leader.driver.node_id].process
        if leader is None or process is None or self._healed:
            return

        async def carry_out() -> None:
            try:
                await leader.service.execute(command)
            except KafkaError as error:
                self._trace.note("order", name, error.code.name)
            else:
                self.exercised[f"autopilot: {name}"] += 1

        process.loop.call_soon(lambda: process.spawn(carry_out()))

    def _staying(self) -> list[Machine]:
        return [
            machine
            for machine in self._machines.values()
            if not machine.is_controller and machine.node_id not in self._drained
        ]

    def _make_room(self) -> bool:
        """Add a broker if the partitions could not do without one. Returns whether one may go."""
        needed = 3 if len(self._staying()) >= 3 else 1
        return len(self._staying()) > needed or self._new_broker() is not None

    def _new_broker(self) -> str | None:
        if self._added == MAX_NEW_BROKERS:
            return None
        self._added += 1
        node_id = self._shape.brokers + self._added
        site = next(iter(self._machines.values())).site
        machine = Machine(site, node_id, DiskConditions())
        self._machines[node_id] = machine
        if full_disks.KIND in self._rates.every:
            machine.storage.capacity = full_disks.CAPACITY
        self.revive(machine)
        if KRAFT_VERSION not in self._image().features:
            upgrade = UpdateFeatures((FeatureUpdate(KRAFT_VERSION, 1, UpgradeType.UPGRADE),))
            self._order_now(upgrade, "dynamic quorum")
        return str(node_id)

    def _drain_for_good(self) -> str | None:
        victim = self._rng.choice(self._staying()).node_id
        if not self._make_room():
            return None
        self._drained.add(victim)
        self._after(START_TIME, self._order_now, SetDrain(victim), "drain")
        if self._rng.random() < 0.25:
            undo = partial(self._order_now, SetDrain(victim, is_drained=False), "drain undone")
            self._after(START_TIME + self._rng.uniform(0.0, 2.0), undo)
        return str(victim)

    def _lose_machine(self) -> str | None:
        leader = self._leader()
        up = self._brokers()
        if leader is not None and len(leader.driver.voters.ids) == 5 and self._rng.random() < 0.5:
            victim = self._machines.get(self._rng.choice(leader.driver.voters.ids))
            if victim is None or not self._gone.isdisjoint(leader.driver.voters.ids):
                return None
            return self._lose(victim) if leader.driver.voters == leader.driver.committed_voters else None
        if not up or self._loss_budget.is_spent() or self._kept_down or not self._has_three_of_everything():
            return None
        victim = self._rng.choice(up)
        if self._gone | {victim.node_id} >= set(range(1, self._shape.brokers + 1)):
            return None  # new clients know only the first brokers
        if not self._loss_budget.may_lose_power(victim.node_id) or not self._make_room():
            return None
        self._spend_loss_budget()
        return self._lose(victim)

    def _has_three_of_everything(self) -> bool:
        image = self._image()
        is_grown = all(topic.origin not in _BEFORE_GROWTH for topic in image.topics)
        return is_grown and all(len(entry.partition.isr) >= 3 for entry in image.topics.partitions())

    def _lose(self, victim: Machine) -> str:
        self._gone.add(victim.node_id)
        self._end(victim, power_lost=True)
        del self._machines[victim.node_id]
        self.exercised[f"autopilot: lost {'controller' if victim.is_controller else 'broker'}"] += 1
        return str(victim.node_id)
