"""Injects and heals the faults of a history."""

import random
from collections import Counter
from collections.abc import Callable, Sequence
from functools import partial
from uuid import UUID

from chaos.cluster.checks.invariants import ViolationError
from chaos.cluster.clients.consumer_protocol_members import GROUP as MODERN_GROUP
from chaos.cluster.clients.new_topic_writers import NEW_TOPICS_ID
from chaos.cluster.conditions import ClusterShape, FaultRates
from chaos.cluster.loss_budget import LossBudget
from chaos.cluster.machines.disconnects import CONTROLLER_DISCONNECTS, Disconnect, disconnect_node
from chaos.cluster.machines.loops import ProcessLoop
from chaos.cluster.machines.nodes import Machine, NodeProcess, justifies_exit
from chaos.cluster.machines.streams import Streams
from chaos.cluster.plan import TOPIC, Plan
from chaos.simulation.batches import corrupt
from chaos.simulation.trace import Trace
from kafkawire.coordinator_keys import partition_of
from metadata.image import CONSUMER_OFFSETS, TRANSACTION_STATE, MetadataImage, PartitionImage

CLIENT_PAUSES = (0.5, 3.0, 4.0, 8.0)
"""Seconds, both below and above the session and transaction timeouts."""
LONG_DISCONNECT = (2.0, 9.0)
"""Seconds. Most disconnects outlast the session timeout and `replica.lag.time.max.ms`."""
PEER_DISCONNECTS = (
    Disconnect.PEERS,
    Disconnect.TO_PEERS,
    Disconnect.FROM_PEERS,
    Disconnect.BROKERS,
    Disconnect.CONTROLLERS,
)
METADATA_DELAYS = (0.5, 2.0, 6.0)
SHORT_DELAY = 0.4
"""Seconds."""
UNDER_MIN_ISR_SECONDS = (4.0, 7.0)
"""Seconds for which too few replicas are in sync; longer than the group session timeout."""


class Faults:
    """Injects machine and link faults at random times until `heal`. `image` is the committed metadata."""

    def __init__(
        self,
        machines: dict[int, Machine],
        streams: Streams,
        plan: Plan,
        shape: ClusterShape,
        rates: FaultRates,
        trace: Trace,
        image: Callable[[], MetadataImage],
    ) -> None:
        self._machines = machines
        self._streams = streams
        self._plan = plan
        self._rng = plan.chance("faults")
        self._counts = dict.fromkeys(rates.every, 0)
        self.happened: list[str] = []
        """Every fault that took place, as `kind#number`."""
        self.exercised = Counter[str]()
        """Counts of rare situations, and of checks that had something to judge."""
        self._kept_down: dict[Machine, Callable[[], object] | None] = {}
        """Machines that do not restart, each with the action that waits for the end of its process."""
        self._shape = shape
        self._rates = rates
        self._trace = trace
        self._healed = False
        self._image = image
        self._loss_budget = LossBudget(shape.min_isr, image, self._running, self._logs_are_intact)
        self.clients: Sequence[ProcessLoop] = ()
        """The processes of clients that may be paused."""
        self.lossy: set[object] = set()
        """Broker incarnations that may have lost data."""
        self._loses_isr_answer = False
        self._actions = self._common_actions()

    def _common_actions(self) -> dict[str, Callable[[], str | None]]:
        return {
            "kill": self._kill,
            "kill-controller": self._kill_controller,
            "power-cut": self._power_loss,
            "power-cut-all": self._power_loss_all,
            "pause": self._pause,
            "leave": self._leave,
            "cut": self._disconnect,
            "one-way-cut": self._one_way_disconnect,
            "partial-cut": self._partial_disconnect,
            "cut-clients": partial(self._disconnect_partly, Disconnect.CLIENTS),
            "cut-peers": partial(self._disconnect_partly, *PEER_DISCONNECTS),
            "cut-port": partial(self._disconnect_partly, Disconnect.NODE_PORT),
            "cut-follower": self._disconnect_follower,
            "lose-isr-answer": self._lose_isr_answer,
            "isolate": self._isolate,
            "delay": self._delay,
            "reconnect": self._reconnect,
            "slow-disk": self._slow_disk,
            "full-disk": self._full_disk,
            "failed-sync": self._failed_sync,
            "bit-flip": self._bit_flip,
            "clock-step": self._clock_step,
            "pause-client": self._pause_client,
            "late-metadata": self._late_metadata,
            "late-coordinator": self._late_coordinator,
            "replace-disk": self._replace_disk,
            "kill-coordinators": self._kill_coordinators,
            "starve": self._starve,
        }

    # -- schedule ---------------------------------------------------------------------------------

    def begin(self) -> None:
        """Start injecting faults."""
        for kind in self._actions:
            if kind in self._rates.every and self._plan.has(kind):
                self._schedule(kind)

    def _schedule(self, kind: str) -> None:
        name = f"{kind}#{self._counts[kind]}"
        self._counts[kind] += 1
        chance = self._plan.chance(name)
        delay = chance.expovariate(1.0 / self._rates.every[kind])
        self._streams.simulator.call_at(self._streams.simulator.now + delay, self._happen, kind, name, chance)

    def _happen(self, kind: str, name: str, chance: random.Random) -> None:
        if self._healed:
            return
        self._schedule(kind)
        self._act(kind, name, chance)

    def happen_now(self, kind: str) -> None:
        """Inject a fault now, unless this history is fault-free."""
        if not self._healed and self._rates.every and self._plan.has(kind):
            number = self._counts.get(kind, 0)
            self._counts[kind] = number + 1
            name = f"{kind}#{number}"
            self._act(kind, name, self._plan.chance(name))

    def _act(self, kind: str, name: str, chance: random.Random) -> None:
        if self._plan.has(name):
            self._rng = chance
            what = self._actions[kind]()
            if what is not None:
                self._note(name, what)

    def _note(self, name: str, what: str) -> None:
        self.happened.append(name)
        self._trace.note("fault", name, what)

    def _in(self, mean: float, action: Callable[[], None]) -> None:
        delay = self._rng.expovariate(1.0 / mean)
        self._streams.simulator.call_at(self._streams.simulator.now + delay, action)

    def _after(self, seconds: float, action: Callable[..., object], *args: object) -> None:
        self._streams.simulator.call_at(self._streams.simulator.now + seconds, action, *args)

    def _lasting(self, undo: Callable[[], None]) -> None:
        self._in(self._rates.lasting, undo)

    def heal(self) -> None:
        """Heal all faults and stop injecting."""
        for machine in self._brokers():
            if machine.process is not None:
                machine.process.catch_up()
        self._trace.note("mend")
        self._healed = True
        self._kept_down.clear()
        self._streams.heal_all()
        self._streams.conditions.latency = (0.0002, self._shape.latency)
        for client in self.clients:
            client.resume()
        for machine in self._machines.values():
            machine.storage.capacity = None
            machine.storage.fail_syncs(0)
            machine.disk.conditions.stall = 0.0
            if machine.process is not None:
                machine.process.loop.resume()
            else:
                self.revive(machine)

    # -- processes --------------------------------------------------------------------------------

    def failed(self, process: NodeProcess, error: BaseException) -> None:
        """Handle a fatal process error. Raises ViolationError unless an injected fault explains it."""
        if not justifies_exit(error):
            raise ViolationError(f"node {process.node_id} failed: {error!r}") from error
        self._trace.note("failed", process.node_id, error)
        self._end(process.machine, power_lost=False)

    def _end(self, machine: Machine, *, power_lost: bool) -> None:
        if power_lost and machine.process is not None:
            self.lossy.add(machine.process.incarnation)
        machine.crash(power_lost=power_lost)
        self._in(self._rates.down, lambda: self.revive(machine))
        if (then := self._kept_down.get(machine)) is not None:
            self._kept_down[machine] = None
            then()

    def _keep_down(
        self, machine: Machine, *, cleanly: bool, then: Callable[[], object] = lambda: None
    ) -> None:
        """End a process and call `then`. The machine stays down until `_release`."""
        self._kept_down[machine] = then
        if cleanly and machine.process is not None:
            self._end_cleanly(machine, lambda: None)
        else:
            self._end(machine, power_lost=False)

    def _release(self, machine: Machine) -> None:
        self._kept_down.pop(machine, None)
        self.revive(machine)

    def revive(self, machine: Machine) -> None:
        """Start a process unless one runs, or the machine is kept down."""
        if machine.process is None and machine not in self._kept_down:
            self._trace.note("start", machine.node_id)
            machine.start()

    def _brokers(self) -> list[Machine]:
        return [
            machine for machine in self._machines.values() if machine.process and not machine.is_controller
        ]

    def _controllers(self) -> list[Machine]:
        return [machine for machine in self._machines.values() if machine.process and machine.is_controller]

    def _others_have_all_metadata(self, victim: Machine) -> bool:
        """Whether one of two other controllers is active, and neither is behind."""
        processes = [machine.process for machine in self._controllers() if machine is not victim]
        services = [process.member.service for process in processes if process and process.member]
        return (
            len(services) == 2
            and any(service.active for service in services)
            and all(service.image.offset == self._image().offset for service in services)
        )

    def _kill(self) -> str | None:
        up = self._brokers()
        if not up or self._loss_budget.is_spent():
            return None
        victims = up if self._rng.random() < 0.1 else [self._rng.choice(up)]
        return self._end_all(victims, power_lost=False)

    def _kill_controller(self) -> str | None:
        up = self._controllers()
        if not up:
            return None
        victims = up if self._rng.random() < 0.1 else [self._rng.choice(up)]
        return self._end_all(victims, power_lost=self._rng.random() < 0.5)

    def _power_loss(self) -> str | None:
        up = self._brokers()
        if not up or self._loss_budget.is_spent():
            return None
        victim = self._rng.choice(up)
        if not self._shape.flush:
            if not self._loss_budget.may_lose_power(victim.node_id):
                return None
            self._spend_loss_budget()
        return self._end_all([victim], power_lost=True)

    def _power_loss_all(self) -> str | None:
        """Let all machines lose power.

        Records survive only if they are synced before the acknowledgement and the last leader has no bit rot.
        That leader's recovery would truncate the log at the damage.
        """
        if not self._shape.flush or self._loss_budget.is_spent():
            return None
        return self._end_all([*self._brokers(), *self._controllers()], power_lost=True)

    def _end_all(self, victims: Sequence[Machine], *, power_lost: bool) -> str:
        for machine in victims:
            self._end(machine, power_lost=power_lost)
        return f"{[machine.node_id for machine in victims]}{' power' if power_lost else ''}"

    def _spend_loss_budget(self) -> None:
        self._loss_budget.spend()
        for machine in self._machines.values():
            if not machine.is_controller:
                machine.storage.capacity = None
                machine.storage.fail_syncs(0)

    def _logs_are_intact(self) -> bool:
        """Whether no broker has corrupt or unverified log data."""
        logs = [
            partition.log
            for machine in self._brokers()
            if machine.process is not None and machine.process.broker is not None
            for partition in machine.process.broker.replicas
        ]
        return not any(log.integrity.damaged or log.integrity.unchecked for log in logs)

    def _running(self) -> dict[int, UUID | None]:
        return {
            machine.node_id: None
            if machine.process is None or machine in self._kept_down
            else machine.process.incarnation
            for machine in self._machines.values()
            if not machine.is_controller
        }

    def _pause(self) -> str | None:
        machine = self._rng.choice(list(self._machines.values()))
        process = machine.process
        if process is None:
            return None
        process.loop.pause()
        self._lasting(process.loop.resume)
        return str(machine.node_id)

    def _pause_client(self) -> str | None:
        """Pause a client. Other clients may take over its work before it resumes."""
        if not self.clients:
            return None
        client = self._rng.choice(self.clients)
        seconds = self._rng.choice(CLIENT_PAUSES)
        client.pause()
        self._streams.simulator.call_at(self._streams.simulator.now + seconds, client.resume)
        return f"{client.name} {seconds}"

    def _leave(self) -> str | None:
        """Restart one node with SIGTERM, as in a rolling restart."""
        machine = self._rng.choice(list(self._machines.values()))
        if machine.process is None or self._loss_budget.is_spent():
            return None
        self._end_cleanly(machine, lambda: None)
        return str(machine.node_id)

    def _end_cleanly(self, machine: Machine, then: Callable[[], object]) -> None:
        process = machine.process
        assert process is not None

        def left() -> None:
            if machine.process is process:
                self._trace.note("left", machine.node_id)
                self._end(machine, power_lost=False)
                then()

        process.leave(left)

    # -- links ------------------------------------------------------------------------------------

    def _everybody(self) -> list[int]:
        clients = {end.machine for end in self._streams.open_ends}
        return sorted(clients | set(self._machines))

    def _disconnect_for_a_while(self, directions: Sequence[tuple[int, int]]) -> str:
        for sender, receiver in directions:
            self._streams.disconnect(sender, receiver)

        def heal() -> None:
            for sender, receiver in directions:
                self._heal_link(sender, receiver)

        self._lasting(heal)
        return str(list(directions))

    def _heal_link(self, sender: int, receiver: int) -> None:
        """End a disconnect, unless `heal` has ended it: the link may since belong to a trial's disconnect."""
        if not self._healed:
            self._streams.heal(sender, receiver)

    def _disconnect(self) -> str:
        one, other = self._rng.sample(self._everybody(), 2)
        return self._disconnect_for_a_while([(one, other), (other, one)])

    def _one_way_disconnect(self) -> str:
        one, other = self._rng.sample(self._everybody(), 2)
        return self._disconnect_for_a_while([(one, other)])

    def _partial_disconnect(self) -> str:
        """Disconnect some links of a node, in any direction."""
        node = self._rng.choice(list(self._machines))
        others = [other for other in self._everybody() if other != node]
        peers = [other for other in others if self._rng.random() < 0.5]
        return self._disconnect_for_a_while(
            [direction for other in peers for direction in ((node, other), (other, node))]
        )

    def _disconnect_partly(self, *disconnects: Disconnect) -> str:
        disconnect = self._rng.choice(disconnects)
        machines = self._machines.values()
        victim = self._rng.choice(
            [
                machine
                for machine in machines
                if disconnect in CONTROLLER_DISCONNECTS or not machine.is_controller
            ]
        )
        seconds = self._rng.uniform(*LONG_DISCONNECT)
        heal = disconnect_node(self._streams, machines, victim.node_id, disconnect)
        self._after(seconds, lambda: self._healed or heal())
        return f"{victim.node_id} {disconnect.value} {seconds:.1f}"

    def _some_partition(self) -> PartitionImage | None:
        """A partition of the writers' topic that has a leader."""
        topic = self._image().topics.get(TOPIC)
        partition = None if topic is None else self._rng.choice(list(topic.partitions))
        return partition if partition is not None and partition.has_leader else None

    def _disconnect_follower(self, partition: PartitionImage | None = None) -> str | None:
        """Disconnect an in-sync follower from its leader for so long that the leader drops the follower."""
        partition = partition or self._some_partition()
        if partition is None or len(partition.isr) < 2:
            return None
        leader = partition.leader
        follower = self._rng.choice([broker_id for broker_id in partition.isr if broker_id != leader])
        seconds = self._shape.lag + self._rng.uniform(0.5, 1.5)
        for direction in ((leader, follower), (follower, leader)):
            self._streams.disconnect(*direction)
            self._after(seconds, self._heal_link, *direction)
        return f"{follower} from {leader} {seconds:.1f}"

    def _lose_isr_answer(self) -> str:
        self._loses_isr_answer = True
        return "of the next change"

    def image_changed(self, old: MetadataImage, new: MetadataImage) -> None:
        """After `lose-isr-answer`, hide a committed change of an ISR from its leader, which asks again."""
        if not self._loses_isr_answer or self._healed:
            return
        for topic, number, partition in new.topics.partitions():
            before = old.topics.partition(topic.name, number)
            if topic.name != TOPIC or before is None or not partition.has_leader:
                continue
            if before.leader_epoch == partition.leader_epoch and before.isr != partition.isr:
                self._loses_isr_answer = False
                self.exercised["a leader missed a change of its ISR"] += 1
                self._hold_back(self._machines[partition.leader], 3 * SHORT_DELAY)
                for controller in self._controllers():
                    link = controller.node_id, partition.leader
                    self._streams.disconnect(*link)
                    self._after(SHORT_DELAY / 4, self._streams.reset, *link)
                    self._after(SHORT_DELAY / 2, self._heal_link, *link)
                return

    def _isolate(self) -> str:
        """Isolate a node completely, or only from the other nodes so that clients still trust it."""
        node = self._rng.choice(list(self._machines))
        whole = self._rng.random() < 0.5
        others = [
            other for other in (self._everybody() if whole else sorted(self._machines)) if other != node
        ]
        return self._disconnect_for_a_while(
            [direction for other in others for direction in ((node, other), (other, node))]
        )

    def _delay(self) -> str:
        slow = self._rng.choice((0.02, 0.05, 0.2))
        usual = (0.0002, self._shape.latency)
        self._streams.conditions.latency = (0.0002, slow)

        def heal() -> None:
            self._streams.conditions.latency = usual

        self._lasting(heal)
        return str(slow)

    def _reconnect(self) -> str:
        one, other = self._rng.sample(self._everybody(), 2)
        self._streams.reset(one, other)
        return f"{one} {other}"

    # -- disks and clocks -------------------------------------------------------------------------

    def _slow_disk(self) -> str:
        machine = self._rng.choice(list(self._machines.values()))
        stall = self._rng.choice((0.02, 0.1, 1.0, 4.0))
        machine.disk.conditions.stall = stall

        def heal() -> None:
            machine.disk.conditions.stall = 0.0

        self._lasting(heal)
        return f"{machine.node_id} {stall}"

    def _full_disk(self) -> str | None:
        machine = self._rng.choice(list(self._machines.values()))
        if not machine.is_controller and self._loss_budget.is_spent():
            return None
        machine.storage.capacity = machine.storage.used + self._rng.randrange(1, 4000)

        def heal() -> None:
            machine.storage.capacity = None

        self._lasting(heal)
        return str(machine.node_id)

    def _failed_sync(self) -> str | None:
        """Fail a sync. If every batch is synced, a power loss may follow to expose unsynced data."""
        machine = self._rng.choice(list(self._machines.values()))
        if not machine.is_controller and self._loss_budget.is_spent():
            return None
        machine.storage.fail_syncs(1)
        if self._rng.random() < 0.5:
            self._in(1.0, self._lose_all_power)
        return str(machine.node_id)

    def _lose_all_power(self) -> None:
        if not self._healed:
            self._power_loss_all()

    def _bit_flip(self) -> str | None:
        """Corrupt the disk of a killed or cleanly stopped broker.

        Until it is repaired, the broker counts against the same limit as brokers that lost power.
        """
        up = self._brokers()
        if not up or self._loss_budget.is_spent():
            return None
        victim = self._rng.choice(up)
        if not self._loss_budget.may_lose_power(victim.node_id):
            return None
        self._spend_loss_budget()
        if self._rng.random() < 0.5:
            self._end_cleanly(victim, lambda: self._trace.note("rot", self._rot(victim, was_killed=False)))
            return str(victim.node_id)
        self._end_all([victim], power_lost=False)
        return self._rot(victim, was_killed=True)

    def _rot(self, victim: Machine, *, was_killed: bool) -> str | None:
        batches = victim.stored_batches()
        if not batches:
            return None
        damage = corrupt(victim.storage, self._rng.choice(batches), self._rng, was_killed=was_killed)
        return f"{victim.node_id} {damage}"

    def _clock_step(self) -> str:
        machine = self._rng.choice(list(self._machines.values()))
        machine.clock.skew_ms = self._rng.choice((-3_600_000, -1000, 0, 1000, 3_600_000))
        return f"{machine.node_id} {machine.clock.skew_ms}"

    # -- faults that need a rare state of the cluster ---------------------------------------------

    def _late_metadata(self) -> str | None:
        """Withhold metadata updates from one broker for a while."""
        up = self._brokers()
        return self._hold_back(self._rng.choice(up), self._rng.choice(METADATA_DELAYS)) if up else None

    def _late_coordinator(self) -> str | None:
        """Briefly withhold metadata updates from the new-topic writers' transaction coordinator."""
        victim = self._coordinator(TRANSACTION_STATE, NEW_TOPICS_ID)
        if victim is None or self._rng.random() < 0.5:
            return None
        return self._hold_back(victim, SHORT_DELAY)

    def _hold_back(self, machine: Machine, seconds: float) -> str | None:
        process = machine.process
        if process is None or process.broker is None:
            return None
        process.broker.hold_back()
        self._after(seconds, process.catch_up)
        return f"{machine.node_id} {seconds}"

    def _replace_disk(self) -> str | None:
        """Restart a broker with an empty directory. The other brokers must have all records."""
        up = self._brokers()
        if not up or self._loss_budget.is_spent():
            return None
        victim = self._rng.choice(up)
        if not self._loss_budget.may_lose_power(victim.node_id):
            return None
        self._spend_loss_budget()
        self._end(victim, power_lost=True)
        victim.replace_disk()
        return str(victim.node_id)

    def _coordinator(self, name: str, key: str) -> Machine | None:
        topic = self._image().topics.get(name)
        if topic is None:
            return None
        leader = topic.partitions[partition_of(key, len(topic.partitions))].leader
        return next((machine for machine in self._brokers() if machine.node_id == leader), None)

    def _leaders_of(self, name: str) -> list[Machine]:
        topic = self._image().topics.get(name)
        leaders = {partition.leader for partition in topic.partitions} if topic is not None else set()
        return [machine for machine in self._brokers() if machine.node_id in leaders]

    def _kill_coordinators(self) -> str | None:
        """Kill all group coordinators at once."""
        victims = [] if self._loss_budget.is_spent() else self._leaders_of(CONSUMER_OFFSETS)
        return self._end_all(victims, power_lost=False) if victims else None

    def _starve(self) -> str | None:
        """Leave a group coordinator running alone, below min.insync.replicas."""
        up = self._brokers()
        survivor = self._coordinator(CONSUMER_OFFSETS, MODERN_GROUP)
        if len(up) < 2 or survivor is None or self._loss_budget.is_spent():
            return None
        until = self._streams.simulator.now + self._rng.uniform(*UNDER_MIN_ISR_SECONDS)
        for machine in up:
            if machine is not survivor:
                machine.crash(power_lost=False)
                self._streams.simulator.call_at(until, self.revive, machine)
        return f"{survivor.node_id} is left"
