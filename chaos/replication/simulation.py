"""Replication simulation in virtual time: one seed is one history.

Brokers crash, lose power, pause, shut down and restart. Messages are lost or delayed, links are cut in one or
both directions, and controllers fail over. Meanwhile idempotent producers write and consumers read. Finally
all faults are healed; the logs must become identical and hold every acknowledged record.
"""

from __future__ import annotations

import random
from itertools import count
from typing import NamedTuple
from uuid import UUID

from chaos.cluster.checks.convergence import problems
from chaos.cluster.checks.invariants import ReplicationInvariants, ViolationError
from chaos.cluster.loss_budget import LossBudget
from chaos.replication.broker import BrokerEnvironment, BrokerMachine
from chaos.replication.clients import ALL, LEADER_ONLY, ModelConsumer, ModelProducer
from chaos.replication.climate import draw_climate, draw_shape
from chaos.replication.world import (
    CONTROLLER,
    FIRST_CLIENT,
    TOPIC,
    ControllerNode,
    Links,
    SimulatedSettings,
)
from chaos.simulation.scenario import RANDOM, Scenario, override
from chaos.simulation.trace import Trace
from chaos.simulation.virtual_time import Chances, EventQueue
from kafkawire.errors import KafkaError
from logstore.disk.storage import StorageError

CONVERGENCE_TIMEOUT = 20.0
"""Virtual seconds within which a healed cluster must converge."""
MAX_EVENTS = 100_000
DISK_STALLS = (0.0, 0.1, 0.5, 2.0)
"""Seconds added to every sync of a slow disk."""


class ReplicationResult(NamedTuple):
    """The result of a history."""

    seed: int
    problem: str | None
    trace: int
    """Checksum of everything that happened."""
    acknowledged: int
    events: int


class ReplicationHistory:
    """One seed, from empty disks to equal logs."""

    def __init__(self, seed: int, scenario: Scenario = RANDOM, *, printed: bool = False) -> None:
        rng = self._rng = random.Random(seed)
        self.events = 0
        self._queue = EventQueue()
        self._chances = Chances(self._queue, rng)
        self._climate = override(draw_climate(rng), scenario.rates)
        self._shape = override(draw_shape(rng), scenario.shape)
        self.trace = Trace(self._queue, printed=printed)
        self.trace.note(self._shape, self._climate)
        links = Links(self._queue, rng, self._shape.latency, self._shape.loss)
        controller = ControllerNode(self._queue, rng, links, self._shape)
        settings = SimulatedSettings(self._shape)
        self._cluster = BrokerEnvironment(
            self._queue, rng, links, controller, settings, self.trace, self._climate.down
        )
        self.invariants = self._cluster.invariants = ReplicationInvariants(self._cluster, self.trace)
        for broker_id in range(1, self._shape.brokers + 1):
            self._cluster.machines[broker_id] = BrokerMachine(broker_id, self._cluster)
        controller.on_image = self.invariants.image_changed
        self._loss_budget = LossBudget(self._shape.min_isr, lambda: self._cluster.image, self._running)
        self._client_ids = count(FIRST_CLIENT)
        self._producers: list[ModelProducer] = []
        self._consumers: list[ModelConsumer] = []

    def run(self) -> None:
        """Run the history. Raises ViolationError, or any exception of a core."""
        controller, climate = self._cluster.controller, self._climate
        self._start_cluster()
        self._start_clients()
        end = self._queue.time() + climate.length
        for mean, action in (
            (climate.crash, self._crash),
            (climate.cut, self._cut),
            (climate.pause, self._pause),
            (climate.leave, self._leave),
            (climate.take_over, controller.take_over),
            (climate.reconfigure, self._reconfigure),
            (climate.elect, controller.elect_preferred),
            (climate.late_metadata, self._delay_metadata),
            (climate.slow_disk, self._slow_disk),
            (climate.replace_disk, self._replace_disk),
            (climate.rot, self._rot),
            (climate.recreate, self._recreate_topic),
        ):
            self._chances.repeat(mean, end, action)
        while self._step(end):
            pass
        self._heal()
        self._converge()

    def _start_cluster(self) -> None:
        for machine in self._machines:
            machine.start()
        self._controller_tick()
        while len(self._cluster.image.active_brokers()) < len(self._machines):
            self._step(self._queue.time() + 10.0)
        self._cluster.controller.create_topic()

    @property
    def _machines(self) -> list[BrokerMachine]:
        return list(self._cluster.machines.values())

    def _step(self, until: float) -> bool:
        self.events += 1
        if self.events > MAX_EVENTS:
            raise ViolationError(f"more than {MAX_EVENTS} events: a process is in a busy loop")
        return self._queue.step(until)

    def _controller_tick(self) -> None:
        self._cluster.controller.tick()
        self._queue.call_at(self._queue.time() + 0.1, self._controller_tick)

    def _start_clients(self) -> None:
        topic = self._cluster.image.topics.get(TOPIC)
        assert topic is not None
        for index in range(self._shape.partitions):
            key = (topic.topic_id.bytes, index)
            for acks in (ALL, ALL, LEADER_ONLY):
                batches = self._rng.randint(5, 20)
                self._producers.append(
                    ModelProducer(self._cluster, next(self._client_ids), key, acks, batches)
                )
            self._consumers.append(ModelConsumer(self._cluster, next(self._client_ids), key))
        begins = [each.begin for each in self._producers] + [each.begin for each in self._consumers]
        for begin in begins:
            self._queue.call_at(self._queue.time() + self._rng.random(), begin)

    # Faults.

    def _crash(self) -> None:
        up = [machine for machine in self._machines if machine.process is not None]
        if not up or self._loss_budget.is_spent():
            return
        power = self._rng.random() < self._climate.power
        victims = up if self._rng.random() < self._climate.together else [self._rng.choice(up)]
        if power and not self._shape.flush:
            victims = victims[:1]
            power = self._loss_budget.may_lose_power(victims[0].broker_id)
            if power:
                self._loss_budget.spend()
        for machine in victims:
            machine.crash(power_lost=power)

    def _running(self) -> dict[int, UUID | None]:
        return {
            machine.broker_id: None if machine.process is None else machine.process.incarnation
            for machine in self._machines
        }

    def _cut(self) -> None:
        a, b = self._rng.sample((CONTROLLER, *self._cluster.machines), 2)
        others = [each for each in (CONTROLLER, *self._cluster.machines) if each != a]
        match self._rng.randrange(4):
            case 0:
                cuts = [(a, b)]
            case 1:
                cuts = [(a, b), (b, a)]
            case 2:
                cuts = [(a, other) for other in others]
            case _:
                cuts = [(a, other) for other in others] + [(other, a) for other in others]
        self.trace.note("cut", cuts)
        for source, target in cuts:
            self._cluster.links.cut(source, target)
            self._chances.after(self._climate.cut_for, self._cluster.links.heal, source, target)

    def _pause(self) -> None:
        process = self._rng.choice(self._machines).process
        if process is not None:
            process.pause()
            self._chances.after(self._climate.pause_for, process.resume)

    def _leave(self) -> None:
        machine = self._rng.choice(self._machines)
        if machine.process is not None and not self._loss_budget.is_spent():
            timeout = self._rng.choice((0.2, 1.0, 3.0))
            machine.process.enter(machine.process.leave, timeout)

    def _delay_metadata(self) -> None:
        broker_id = self._rng.choice(self._machines).broker_id
        self.trace.note("late-metadata", broker_id)
        self._cluster.controller.lagging.add(broker_id)
        self._chances.after(self._climate.cut_for, self._cluster.controller.lagging.discard, broker_id)

    def _slow_disk(self) -> None:
        process = self._rng.choice(self._machines).process
        if process is not None:
            process.disk_stall = self._rng.choice(DISK_STALLS)
            self.trace.note("slow-disk", process.broker_id, process.disk_stall)

    def _expendable_machine(self) -> BrokerMachine | None:
        """A machine that may lose data. No other machine fails until it has caught up."""
        machine = self._rng.choice(self._machines)
        if (
            self._min_isr_changes
            or self._loss_budget.is_spent()
            or not self._loss_budget.may_lose_power(machine.broker_id)
        ):
            return None
        self._loss_budget.spend()
        return machine

    def _replace_disk(self) -> None:
        if machine := self._expendable_machine():
            machine.crash(power_lost=True)
            machine.replace_disk()
            self.trace.note("replace-disk", machine.broker_id)

    def _rot(self) -> None:
        if machine := self._expendable_machine():
            machine.crash_and_rot()

    def _recreate_topic(self) -> None:
        if len(self._cluster.image.active_brokers()) <= self._shape.brokers - self._shape.replicas:
            return  # the controller refuses a partition without an active replica
        self.trace.note("recreate")
        self._cluster.controller.delete_topic()
        self._cluster.controller.create_topic()
        while self._producers:
            self._producers.pop().running = False
        while self._consumers:
            self._consumers.pop().running = False
        self._start_clients()

    @property
    def _min_isr_changes(self) -> bool:
        return self._climate.reconfigure is not None and (self._shape.flush or self._shape.min_isr == 1)

    def _reconfigure(self) -> None:
        if self._min_isr_changes:
            # Otherwise the loss allowed in a power cut would depend on when each broker saw the change.
            value = self._rng.randint(1, self._shape.replicas)
            self.trace.note("min.insync.replicas", value)
            self._cluster.controller.set_min_isr(value)

    # The end.

    def _heal(self) -> None:
        self.trace.note("mend")
        self._cluster.links.heal_all()
        self._cluster.controller.lagging.clear()
        for machine in self._machines:
            machine.start()
            if machine.process is not None:
                machine.process.disk_stall = 0.0
                machine.process.resume()

    def _converge(self) -> None:
        deadline = self._queue.time() + CONVERGENCE_TIMEOUT
        next_check = self._queue.time()
        while self._step(deadline):
            if self._queue.time() >= next_check:
                next_check += 0.25
                if not self._problems():
                    return
        raise ViolationError(
            f"{CONVERGENCE_TIMEOUT} s after all faults were healed: {'; '.join(self._problems())}"
        )

    def _problems(self) -> list[str]:
        """Reasons why the cluster has not converged."""
        waiting = [f"producer {number} waits" for number, each in enumerate(self._producers) if not each.done]
        return [*waiting, *problems(self._cluster, self.invariants)]


def run_history(seed: int, scenario: Scenario = RANDOM, *, printed: bool = False) -> ReplicationResult:
    """Run one history. `problem` reports a violated invariant or a core's exception."""
    history = ReplicationHistory(seed, scenario, printed=printed)
    problem = None
    try:
        history.run()
    except (
        ViolationError,
        AssertionError,
        LookupError,
        ValueError,
        TypeError,
        AttributeError,
        KafkaError,
        StorageError,
    ) as error:
        if printed:
            raise
        problem = f"{type(error).__name__}: {error}"
    checksum, acknowledged = history.trace.checksum, history.invariants.acknowledgements
    return ReplicationResult(seed, problem, checksum, acknowledged, history.events)
