"""The faults that harm the copies of one machine. `HarmedCopies` keeps a majority intact."""

import random
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from chaos.cluster.bit_flips import CONTROLLER_DOWN, OUTAGE_STEP, is_refusal_of, kind_of
from chaos.cluster.checks.invariants import ViolationError
from chaos.cluster.machines.nodes import LOG_DIR, Machine, NodeProcess
from chaos.cluster.simulation import AllFaults
from chaos.damage.copies import Harm, HarmedCopies, log_directory, storage_of
from chaos.damage.files import HARMS, REMOVE, choose_file, damage_file, directory_of
from chaos.damage.storage import DiskImage
from chaos.simulation.disk import DiskConditions
from kafkawire.aliases import TopicIdPartition
from kraft.server.broker.cluster.lifecycle import BrokerSupersededError, CopiedNodeError
from logstore.checkpoints import META_PROPERTIES
from logstore.disk.files import LOG

ROUND = 0.25
"""Seconds between two looks at the harmed copies, and at processes that are stopping."""
OUTAGES = 0.25
"""The share of the stops in which all other brokers die first, so that the last leader is harmed."""
PROMOTIONS = 0.5
"""The share of the harms after which the operator lets the harmed broker lead."""
WHOLE_LOGS = 0.15
"""The share of the removals on a stopped broker that take the file's whole log."""
IMAGE_AGE = (0.5, 6.0)
CLONE_LIFE = (2.0, 8.0)
WRONG_FOR = (2.0, 8.0)
"""Seconds."""
DAY_MS = 86_400_000
SKEWS_MS = (-7300 * DAY_MS, -730 * DAY_MS, -DAY_MS // 2, DAY_MS // 2, 300 * DAY_MS)
"""A dead battery, a wrong time zone, and a wrong date."""
KEEP_SESSIONS = frozenset(
    {"clone", "elect", "reassign", "throttle", "clock-jump", "cut-power", "kill-machine"}
)
"""The faults under which a running broker keeps its session, and so its id."""

Images = dict[Machine, DiskImage]


class DamageFaults(AllFaults):
    """Adds damaged files, reverted and cloned machines, and wrong clocks."""

    def __init__(self, *args: Any) -> None:
        super().__init__(*args)
        self.copies = HarmedCopies(self._machines, self._image)
        self.clones: list[Machine] = []
        self._originals: set[NodeProcess] = set()
        """The processes that served when their clones started."""
        self._actions |= {
            "damage-stopped": self._damage_stopped,
            "damage-running": self._damage_running,
            "damage-controller": self._damage_controller,
            "revert": self._revert,
            "clone": self._clone,
            "wrong-clock": self._wrong_clock,
            "clock-jump": self._clock_jump,
            "cut-power": self._lose_power,
            "empty-machine": self._empty_machine,
            "kill-machine": self._kill_machine,
        }

    def begin(self) -> None:
        """See `Faults`."""
        super().begin()
        self._look_at_copies()

    def _look_at_copies(self) -> None:
        if mended := self.copies.forget_mended():
            self._trace.note("mended", mended, "of", mended + len(self.copies.harms))
            self.exercised["harms mended"] += mended
        self._after(ROUND, self._look_at_copies)

    def heal(self) -> None:
        """See `Faults`. Damaged files stay as they are."""
        for clone in tuple(self.clones):
            self._destroy(clone)
        self._set_clocks(list(self._machines.values()), 0)
        super().heal()
        self._give_room()  # a node stops measuring a disk without a size

    def revive(self, machine: Machine) -> None:
        """See `Faults`. A destroyed clone stays down."""
        if machine in self.clones or machine is self._machines[machine.node_id]:
            super().revive(machine)

    def failed(self, process: NodeProcess, error: BaseException) -> None:
        """See `BitFlips`. A clone that is refused stays down, and no clone may end a healthy original."""
        machine = process.machine
        is_healthy = self._rates.every.keys() <= KEEP_SESSIONS and not process.is_leaving
        if is_healthy and process in self._originals and isinstance(error, BrokerSupersededError):
            raise ViolationError(f"a clone has made its healthy original exit: {error}")
        cause = next(
            (path for path in storage_of(machine).damaged if is_refusal_of(kind_of(path), error)), ""
        )
        if machine in self.clones and (cause or isinstance(error, CopiedNodeError)):
            self._trace.note("refused", machine.host, error)
            self.exercised["a clone was refused"] += 1
            self._destroy(machine)
        else:
            self._rotten[machine] = cause
            super().failed(process, error)

    def restart(self, broker_id: int) -> None:
        """Restart a broker of a healed cluster, cleanly or not."""
        self._restart(self._machines[broker_id], self._plan.chance(f"restart {broker_id}"))

    # -- machines ---------------------------------------------------------------------------------

    def _some_machine(self) -> list[Machine]:
        """The brokers of one machine. The machine is often the one that is harmed already."""
        brokers = [machine for machine in self._machines.values() if not machine.is_controller]
        harmable = [machine for machine in brokers if self.copies.may_harm(machine.node_id)]
        node = self.copies.node_of(self._rng.choice(harmable or brokers).node_id)
        return [machine for machine in brokers if self.copies.node_of(machine.node_id) == node]

    def _harm_all(self, brokers: Sequence[Machine], what: str) -> bool:
        """Count all copies of these brokers as harmed, if the majority stays intact."""
        if not self.copies.may_harm(brokers[0].node_id):
            return False
        for machine in brokers:
            self.copies.add(Harm(machine.node_id, None))
        self._trace.note("harm", [machine.node_id for machine in brokers], what)
        self.exercised[what] += 1
        return True

    def _stop(self, machines: Sequence[Machine], rng: random.Random, then: Callable[[], object]) -> None:
        """Stop the machines, cleanly or not, and call `then` once all are down."""

        def look() -> None:
            if self._healed or any(machine not in self._kept_down for machine in machines):
                self._release_all(machines)
            elif any(machine.process for machine in machines):
                self._after(ROUND, look)
            else:
                then()

        cleanly = rng.random() < 0.5
        for machine in machines:
            self._keep_down(machine, cleanly=cleanly)
        look()

    def _release_all(self, machines: Sequence[Machine]) -> None:
        for machine in machines:
            self._release(machine)

    def _while_stopped(
        self, victims: Sequence[Machine], rng: random.Random, harm: Callable[[], object]
    ) -> str:
        """Stop the brokers of a machine, harm them, and start them. The other brokers may die before."""
        others = (
            [machine for machine in self._brokers() if machine not in victims]
            if rng.random() < OUTAGES
            else []
        )
        rng.shuffle(others)

        def harm_and_start() -> None:
            harm()
            for group in (victims, *([machine] for machine in others)):
                self._after(rng.uniform(0.0, 2 * self._rates.down), self._release_all, group)
            self._promote(victims, rng)

        def stop(number: int) -> None:
            if self._healed:
                return
            if number == len(others):
                self._stop(victims, rng, harm_and_start)
            else:
                self._keep_down(others[number], cleanly=rng.random() < 0.3)
                self._after(rng.uniform(0.0, OUTAGE_STEP[0]), stop, number + 1)

        stop(0)
        return f"{[machine.node_id for machine in victims]} after {[machine.node_id for machine in others]}"

    def _promote(self, victims: Sequence[Machine], rng: random.Random) -> None:
        if rng.random() < PROMOTIONS and "replicas" not in self._busy:
            broker_id = rng.choice(victims).node_id
            self._take_on("replicas", partial(self._let_lead, broker_id, self._replicas_on(broker_id)))

    def _kill_machine(self) -> str | None:
        up = [machine for machine in self._some_machine() if machine.process]
        return self._end_all(up, power_lost=False) if up else None

    def _lose_power(self) -> str | None:
        brokers = self._some_machine()
        rng = self._rng

        def lose_unsynced() -> None:
            if self._harm_all(brokers, "a machine lost power"):
                for machine in brokers:
                    machine.crash(power_lost=True)

        if rng.random() < 0.5:
            return None if self._kept_down else self._while_stopped(brokers, rng, lose_unsynced)
        return (
            self._end_all(brokers, power_lost=True)
            if self._harm_all(brokers, "a machine lost power")
            else None
        )

    def _empty_machine(self) -> str | None:
        brokers = self._some_machine()

        def empty() -> None:
            if self._harm_all(brokers, "a machine lost its disk"):
                for machine in brokers:
                    machine.replace_disk()

        return None if self._kept_down else self._while_stopped(brokers, self._rng, empty)

    # -- files ------------------------------------------------------------------------------------

    def _damage_stopped(self) -> str | None:
        if self._kept_down:
            return None
        brokers = self._some_machine()
        rng = self._rng

        def damage() -> None:
            for _ in range(rng.choice((1, 1, 2, 5))):
                self._damage(rng.choice(brokers), rng)

        return self._while_stopped(brokers, rng, damage)

    def _damage_running(self) -> str | None:
        up = self._brokers()
        rng = self._rng
        rng.shuffle(up)
        if (victim := next((machine for machine in up if self._damage(machine, rng)), None)) is None:
            return None
        self._promote([victim], rng)
        return str(victim.node_id)

    def _damage(self, victim: Machine, rng: random.Random) -> bool:
        """Damage one file of a broker, if the majority can do without the file."""
        storage = storage_of(victim)
        harm = rng.choice(self._rates.harms or HARMS)
        owners = self._harmable_directories(victim.node_id)
        paths = [file for file in self._eligible(victim) if directory_of(file) in owners]
        if (path := choose_file(storage, paths, harm, rng)) is None:
            return False
        kind = kind_of(path)
        key = owners[directory_of(path)]
        is_noticed = kind == LOG and self._shape.scrub is not None
        self.copies.add(Harm(victim.node_id, key, None if is_noticed else victim.process))
        if harm == REMOVE and key is not None and victim.process is None and rng.random() < WHOLE_LOGS:
            storage.remove_for_good(directory_of(path))
            self._trace.note("harm", victim.node_id, harm, directory_of(path))
            self.exercised["remove a stopped broker's whole log"] += 1
        else:
            self._damage_file(victim, path, harm, rng)
        return True

    def _eligible(self, victim: Machine) -> list[str]:
        kinds = self._rates.rotting
        return [path for path in storage_of(victim).paths() if not kinds or kind_of(path) in kinds]

    def _damage_file(self, victim: Machine, path: str, harm: str, rng: random.Random) -> None:
        kind = kind_of(path)
        role = "controller" if victim.is_controller else "broker"
        self._trace.note("harm", victim.node_id, damage_file(storage_of(victim), path, harm, rng))
        self.exercised[f"{harm} a {'running' if victim.process else 'stopped'} {role}'s {kind}"] += 1
        if kind == META_PROPERTIES:
            victim.disks += 1  # a directory that is formatted again gets another id

    def _harmable_directories(self, broker_id: int) -> dict[str, TopicIdPartition | None]:
        """The directories whose files may be damaged, each with its partition."""
        owners: dict[str, TopicIdPartition | None] = {LOG_DIR: None}
        for topic, index, partition in self._image().topics.partitions():
            if broker_id in partition.replicas:
                owners[log_directory(topic.name, index)] = (topic.topic_id.bytes, index)
        return {path: key for path, key in owners.items() if self.copies.may_harm(broker_id, key)}

    def _damage_controller(self) -> str | None:
        rng = self._rng

        def damage(victim: Machine) -> None:
            harm = rng.choice(self._rates.harms or HARMS)
            if path := choose_file(storage_of(victim), self._eligible(victim), harm, rng):
                self._damage_file(victim, path, harm, rng)

        up = self._controllers()
        return self._while_spare(rng.choice(up), rng, damage) if up else None

    def _while_spare(
        self, victim: Machine, rng: random.Random, harm: Callable[[Machine], None]
    ) -> str | None:
        """Stop a controller, and harm it if the two other controllers have all metadata."""
        if len(self._controllers()) < 3 or self._kept_down:
            return None

        def harm_and_start() -> None:
            if not self._healed and victim.process is None and self._others_have_all_metadata(victim):
                harm(victim)
            self._release(victim)

        self._stop([victim], rng, partial(self._after, 4 * CONTROLLER_DOWN, harm_and_start))
        return str(victim.node_id)

    # -- images -----------------------------------------------------------------------------------

    def _with_images(self, machines: Sequence[Machine], use: Callable[[Images], object]) -> str | None:
        """Take images of running or stopped machines, and use the images later."""
        rng = self._rng

        def take() -> None:
            images = {machine: storage_of(machine).image() for machine in machines}
            self._trace.note("image", [machine.node_id for machine in machines])
            self._after(rng.uniform(*IMAGE_AGE), lambda: self._healed or use(images))

        def take_and_start() -> None:
            take()
            self._release_all(machines)

        if self._kept_down or rng.random() < 0.5:
            take()
        else:
            self._stop(machines, rng, take_and_start)
        return str([machine.node_id for machine in machines])

    def _revert(self) -> str | None:
        rng = self._rng

        def revert_controller(images: Images) -> None:
            def revert(victim: Machine) -> None:
                self._trace.note("harm", victim.node_id, "a controller was reverted")
                self.exercised["a controller was reverted"] += 1
                put_back(victim, images[victim])

            self._while_spare(next(iter(images)), rng, revert)

        def revert_brokers(images: Images) -> None:
            def revert() -> None:
                if self._harm_all(list(images), "a machine was reverted"):
                    for machine, image in images.items():
                        put_back(machine, image)

            if not self._kept_down:
                self._while_stopped(list(images), rng, revert)

        if len(controllers := self._controllers()) >= 3 and rng.random() < 0.3:
            return self._with_images([rng.choice(controllers)], revert_controller)
        return self._with_images(self._some_machine(), revert_brokers)

    def _clone(self) -> str | None:
        rng = self._rng

        def start(images: Images) -> None:
            if self.copies.ongoing or not self._harm_all(list(images), "a machine was cloned"):
                return
            life = rng.uniform(*CLONE_LIFE)
            for original, image in images.items():
                name = f"clone-{self.exercised['a machine was cloned']}-of-{original.node_id}"
                clone = Machine(original.site, original.node_id, DiskConditions(), name)
                put_back(clone, image)
                self.clones.append(clone)
                self.copies.ongoing.add(clone.node_id)
                if original.process is not None and original.process.serving:
                    self._originals.add(original.process)
                self.revive(clone)
                self._after(life, self._destroy, clone)
            if not self._kept_down and rng.random() < 0.5:
                self._while_stopped(list(images), rng, lambda: None)

        return self._with_images(self._some_machine(), start)

    def _destroy(self, clone: Machine) -> None:
        if clone not in self.clones:
            return
        self._trace.note("destroy", clone.host)
        self.clones.remove(clone)
        self.copies.ongoing.discard(clone.node_id)
        clone.crash(power_lost=True)

    # -- clocks -----------------------------------------------------------------------------------

    def _wrong_clock(self) -> str | None:
        """Boot a machine with a clock that is far off. The clock is corrected while the processes run."""
        rng = self._rng
        controllers = self._controllers()
        if self._kept_down or any(machine.clock.skew_ms for machine in self._machines.values()):
            return None
        victims = [rng.choice(controllers)] if controllers and rng.random() < 0.2 else self._some_machine()

        def set_wrong() -> None:
            self._set_clocks(victims, rng.choice(SKEWS_MS))
            self.exercised["a machine started with a wrong clock"] += 1
            self._after(rng.uniform(*WRONG_FOR), self._set_clocks, victims, 0)

        def set_wrong_and_start() -> None:
            set_wrong()
            self._release_all(victims)

        if not victims[0].is_controller:
            return self._while_stopped(victims, rng, set_wrong)
        self._stop(victims, rng, set_wrong_and_start)
        return str(victims[0].node_id)

    def _clock_jump(self) -> str | None:
        """Set the clock of a running machine far ahead, and correct the clock later."""
        if any(machine.clock.skew_ms for machine in self._machines.values()):
            return None
        victims = self._some_machine()
        self._set_clocks(victims, max(SKEWS_MS))
        self.exercised["a clock jumped ahead"] += 1
        self._after(self._rng.uniform(*WRONG_FOR), self._set_clocks, victims, 0)
        return str([machine.node_id for machine in victims])

    def _set_clocks(self, machines: Sequence[Machine], skew_ms: int) -> None:
        for machine in machines:
            if machine.clock.skew_ms != skew_ms:
                machine.clock.skew_ms = skew_ms
                self._trace.note("clock", machine.node_id, skew_ms)


def put_back(machine: Machine, image: DiskImage) -> None:
    """A machine boots from an image as after a power loss."""
    storage_of(machine).revert(image)
    machine.crash(power_lost=True)
