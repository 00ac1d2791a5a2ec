"""The time, the network, the object store and the clients that the clusters of a history share."""

from collections import Counter
from collections.abc import Callable, Iterable
from itertools import count

from chaos.bucket.ledger import Instant
from chaos.bucket.stores import Stores
from chaos.cluster.checks.invariants import ViolationError
from chaos.cluster.clients.clients import SimulatedClient
from chaos.cluster.machines.loops import Simulator
from chaos.cluster.machines.streams import Streams
from chaos.cluster.plan import Plan
from chaos.cluster.simulation import CONVERGENCE_TIMEOUT, MAX_CALLBACKS, POLL_INTERVAL
from chaos.simulation.network import NetworkConditions
from chaos.simulation.trace import Trace
from chaos.simulation.virtual_time import SimulatedClock

LATENCY = 0.005


class World:
    """The methods that let time pass raise ViolationError, and the errors of clients."""

    def __init__(self, plan: Plan, *, printed: bool = False) -> None:
        self.plan = plan
        self.simulator = Simulator()
        self.trace = Trace(self.simulator, printed=printed)
        conditions = NetworkConditions(latency=(0.0002, LATENCY))
        self.streams = Streams(self.simulator, plan.chance("network"), conditions, on_arrival=self.trace.add)
        self.stores = Stores(self.simulator, plan.chance("store"), self.trace)
        self.cluster_numbers = count()
        self.client_numbers = count()
        self.clients: list[SimulatedClient] = []
        """The clients that run."""
        self.exercised = Counter[str]()

    @property
    def instant(self) -> Instant:
        return Instant(self.simulator.now, self.simulator.callbacks_run)

    @property
    def now_ms(self) -> int:
        return SimulatedClock(self.simulator).wall_ms()

    def kill_clients(self) -> None:
        """End the processes of all clients."""
        while self.clients:
            loop = self.clients.pop().loop
            loop.kill()
            self.streams.process_died(loop, silently=True)

    def start(self, *clients: SimulatedClient) -> None:
        """Start clients."""
        self.clients += clients
        for client in clients:
            client.start()

    def run_for(self, seconds: float) -> None:
        """Let virtual time pass."""
        self.simulator.run(self.simulator.now + seconds)
        self.clients[:] = [client for client in self.clients if not client.done]
        if self.simulator.callbacks_run > MAX_CALLBACKS:
            raise ViolationError(f"more than {MAX_CALLBACKS} callbacks: a process is in a busy loop")

    def until(
        self, complaint: str, is_true: Callable[[], object], timeout: float = CONVERGENCE_TIMEOUT
    ) -> None:
        """Run until a condition is true."""
        self.overcome(lambda: () if is_true() else (complaint,), timeout)

    def overcome(self, obstacles: Callable[[], Iterable[str]], timeout: float = CONVERGENCE_TIMEOUT) -> None:
        """Run until no obstacle is left."""
        deadline = self.simulator.now + timeout
        while obstacle := next(iter(obstacles()), None):
            if self.simulator.now > deadline:
                raise ViolationError(f"after {timeout:g} s: {obstacle}")
            self.run_for(POLL_INTERVAL)
