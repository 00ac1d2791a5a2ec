"""Faults of an application's history, described in words for the report.

Some faults come at random times. Others follow a write within one round trip, because most bugs of an
application lie between two writes. No fault loses data that a broker has written.
"""

import random
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Any

from chaos.applications.processes import ApplicationLoop, Service
from chaos.applications.report import FaultTimeline
from chaos.cluster.faults import CLIENT_PAUSES, Faults
from chaos.cluster.machines.loops import Life
from chaos.cluster.machines.nodes import Machine
from chaos.cluster.machines.streams import StreamEnd
from kafkawire.apis import APIS, ApiKey
from kraft.testing.virtual.simulation import FaultKind

KINDS: Mapping[FaultKind, Mapping[str, float]] = {
    "node-crash": {"kill": 0.6, "kill-controller": 0.2, "leave": 0.2},
    "node-pause": {"pause": 0.3, "late-metadata": 0.1},
    "node-clock": {"clock-step": 0.3},
    "network-split": {"cut": 0.3, "one-way-cut": 0.2, "isolate": 0.3, "reconnect": 0.4},
    "slow-network": {"delay": 0.2, "slow-line": 0.2},
    "silent-connection": {"silence": 0.1},
    "service-crash": {"crash-service": 0.7},
    "service-stop": {"stop-service": 0.4},
    "service-pause": {"pause-service": 0.3},
    "service-clock": {"step-service-clock": 0.2},
}
"""The actions of each kind of fault, and the share of histories that have each action."""
MEAN_INTERVAL = (0.7, 3.0)
"""Bounds of the mean seconds between two timed faults of any kind."""
AIM_CHANCES = (0.03, 0.1, 0.3)
"""Probabilities that a fault follows a write."""
MAX_AIMED = 4
STRANDING_PERIOD = 5
"""Every fifth seed lets a service die while its records wait, if that history has crashing services."""
STRANDING_CHANCE = 0.3
"""The probability that a Produce request of such a history is the first that gets stuck."""
STRANDED_FOR = 6.0
"""Seconds until such a service is killed, unless it commits earlier. Automatic commits come every 5 s."""
LINE_RATES = (20_000, 200_000)
"""Bytes per second."""
CLOCK_SKEWS = (-3600, -30, -1, 1, 30, 3600)
"""Seconds."""
TEST_MACHINE = 1000


def draw_intervals(kinds: Collection[FaultKind], rng: random.Random) -> dict[str, float]:
    """Choose at least one action of these kinds, as `FaultRates.every`."""
    shares = {action: share for kind in sorted(kinds) for action, share in KINDS[kind].items()}
    chosen: list[str] = []
    while shares and not chosen:
        chosen = [action for action, share in shares.items() if rng.random() < share]
    return dict.fromkeys(chosen, rng.uniform(*MEAN_INTERVAL) * len(chosen))


class ApplicationFaults(Faults):
    """Adds faults of services and of clients' connections."""

    timeline: FaultTimeline

    def __init__(self, *args: Any) -> None:
        super().__init__(*args)
        self.services: dict[int, Service] = {}
        """Services by machine."""
        self._simulator = self._streams.simulator
        self._has_begun = False
        self._aims = self._plan.chance("aims")
        self._aim_chance = self._aims.choice(AIM_CHANCES)
        self._aims_left = MAX_AIMED
        self._strandings = self._plan.chance("strandings")
        self._may_strand = "crash-service" in self._rates.every and self._plan.seed % STRANDING_PERIOD == 0
        self._stranded: ApplicationLoop | None = None
        """The process whose records reach no broker."""
        self._target: StreamEnd | None = None
        """The connection of the write that the current fault follows."""
        self._occasion = ""
        self._length = ""
        """Phrases for the description of the current fault."""
        self._actions |= {
            "silence": self._silence,
            "slow-line": self._slow_line,
            "crash-service": self._on_service(self._crash_service),
            "stop-service": self._on_service(self._stop_service),
            "pause-service": self._on_service(self._pause_service),
            "step-service-clock": self._on_service(self._step_service_clock),
        }

    @property
    def are_over(self) -> bool:
        """Whether all faults are healed."""
        return self._healed and self._stranded is None

    def begin(self) -> None:
        """Inject faults for the plan's length. Later calls do nothing."""
        if not self._has_begun:
            self._has_begun = True
            super().begin()
            self._simulator.call_at(self._simulator.now + self._plan.length, self.heal)

    def heal(self) -> None:
        """See `Faults`. Silent connections stay silent, and a service's pause runs to its end."""
        self.timeline.event("the network and the nodes are healed")
        self._streams.bandwidths.clear()
        for service in self.services.values():
            service.loop.skew = 0.0
        for machine in self._machines.values():
            machine.clock.skew_ms = 0
        super().heal()

    def aim(self, end: StreamEnd, key: ApiKey) -> None:
        """Decide at random whether a fault follows this write."""
        self.begin()
        if end.loop is self._stranded and key is ApiKey.OFFSET_COMMIT:
            occasion = f"just after it sent {APIS[key].name}"
            self._simulator.call_at(self._simulator.now + self._shape.latency, self._end_stranding, occasion)
        chance = self._aim_chance if end.machine in self.services or not self.services else AIM_CHANCES[0]
        if self._rates.every and self._aims_left and self._aims.random() < chance:
            self._aims_left -= 1
            delay = self._aims.uniform(0, 3 * self._shape.latency)
            self._simulator.call_at(self._simulator.now + delay, self._strike, end, key)

    def _strike(self, end: StreamEnd, key: ApiKey) -> None:
        self._target = end
        self._occasion = f", just after {end.loop.name} sent {APIS[key].name}"
        self.happen_now(self._aims.choice(list(self._rates.every)))
        self._target = None
        self._occasion = ""

    # -- services ---------------------------------------------------------------------------------

    def strand(self, end: StreamEnd) -> None:
        """Decide whether a Produce request gets stuck. Its service then dies at its next commit.

        That crash finds commits that pass unacknowledged records. Random crashes hit that moment too rarely.
        """
        service = self.services.get(end.machine)
        if service and self._may_strand and not self._healed and self._strandings.random() < STRANDING_CHANCE:
            self._may_strand = False
            self._stranded = service.loop
            self.timeline.event(f"the records of {service.name} get stuck on their way")
            self._simulator.call_at(
                self._simulator.now + STRANDED_FOR, self._end_stranding, "while its records wait"
            )
        if end.loop is self._stranded:
            end.silent = True
            end.other.silent = True

    def _end_stranding(self, occasion: str) -> None:
        loop = self._stranded
        self._stranded = None
        if loop is not None and loop.life is Life.RUNNING:
            self.timeline.event(f"{loop.name} is killed, {occasion}")
            self.services[loop.machine].crash()

    def _on_service(self, action: Callable[[Service], str]) -> Callable[[], str | None]:
        def act() -> str | None:
            up = [candidate for candidate in self.services.values() if candidate.loop.life is Life.RUNNING]
            if not up:
                return None
            aimed = [candidate for candidate in up if self._target and candidate.loop is self._target.loop]
            service = self._rng.choice(aimed or up)
            return f"{service.name} {action(service)}"

        return act

    def _crash_service(self, service: Service) -> str:
        service.crash(power_lost=self._rng.random() < 0.2)
        return "is killed"

    def _stop_service(self, service: Service) -> str:
        service.stop()
        return "is cancelled"

    def _pause_service(self, service: Service) -> str:
        seconds = self._rng.choice(CLIENT_PAUSES)
        service.loop.pause()
        self._simulator.call_at(self._simulator.now + seconds, service.loop.resume)
        return f"is paused for {seconds:g} s"

    def _step_service_clock(self, service: Service) -> str:
        service.loop.skew = self._rng.choice(CLOCK_SKEWS)
        return f"has its clock set to {service.loop.skew:+g} s"

    # -- connections ------------------------------------------------------------------------------

    def _client(self) -> int:
        return self._target.machine if self._target else self._rng.choice([TEST_MACHINE, *self.services])

    def _silence(self) -> str:
        """Drop all data of a client's open connections for good, as a firewall does. New connections work."""
        client = self._client()
        for end in self._streams.open_ends:
            if end.machine == client:
                end.silent = True
                end.other.silent = True
        return f"the open connections of {self._name(client)} fall silent"

    def _slow_line(self) -> str:
        client = self._client()
        rate = self._rng.choice(LINE_RATES)
        self._streams.bandwidths[client] = rate
        return f"the connections of {self._name(client)} slow down to {rate // 1000} kB/s"

    def _reconnect(self) -> str:
        if self._target is None:
            return super()._reconnect()
        self._streams.reset(self._target.machine, self._target.other.machine)
        return f"{self._target.machine} {self._target.other.machine}"

    # -- descriptions -----------------------------------------------------------------------------

    def _name(self, machine: int | str) -> str:
        if (node := self._machines.get(int(machine))) is not None:
            return f"{'controller' if node.is_controller else 'broker'} {machine}"
        service = self.services.get(int(machine))
        return "the test" if service is None else service.name

    def _note(self, name: str, what: str) -> None:
        match name.partition("#")[0], *what.split():
            case "pause", node:
                what = f"{self._name(node)} is paused"
            case "leave", node:
                what = f"{self._name(node)} shuts down"
            case "late-metadata", node, seconds:
                what = f"{self._name(node)} gets no metadata for {seconds} s"
            case "clock-step", node, skew_ms:
                what = f"{self._name(node)} has its clock set to {int(skew_ms) // 1000:+} s"
            case "reconnect", one, other:
                what = f"the connections between {self._name(one)} and {self._name(other)} are reset"
            case "delay", seconds:
                what = f"all messages take up to {seconds} s"
        self.timeline.event(what + self._length + self._occasion)
        self._length = ""

    def _lasting(self, undo: Callable[[], None]) -> None:
        seconds = self._rng.expovariate(1.0 / self._rates.lasting)
        self._simulator.call_at(self._simulator.now + seconds, undo)
        self._length = f" for {seconds:.2f} s"

    def _end_all(self, victims: Sequence[Machine], *, power_lost: bool) -> str:
        super()._end_all(victims, power_lost=power_lost)
        return ", ".join(f"{self._name(machine.node_id)} is killed" for machine in victims)

    def _disconnect_for_a_while(self, directions: Sequence[tuple[int, int]]) -> str:
        super()._disconnect_for_a_while(directions)
        first = directions[0][0]
        others = ", ".join(self._name(receiver) for sender, receiver in directions if sender == first)
        return (
            f"{self._name(first)} {'is disconnected from' if directions[1:] else 'cannot send to'} {others}"
        )

    def revive(self, machine: Machine) -> None:
        """See `Faults`."""
        if machine.process is None:
            self.timeline.event(f"{self._name(machine.node_id)} starts")
        super().revive(machine)
