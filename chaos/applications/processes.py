"""The simulated processes of an application: its event loops, its connections and its services."""

import asyncio
import random
import signal
import socket
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from functools import partial
from typing import Any

from chaos.applications.report import FaultTimeline, summary_of
from chaos.applications.traffic import Traffic
from chaos.cluster.machines.loops import ProcessLoop
from chaos.cluster.machines.streams import SocketAddress, StreamEnd, Streams, StreamTransport
from chaos.simulation.virtual_time import EPOCH_MS
from kafkawire.errors import KafkaError
from kraft.client.connections import Connection

RESTART_DELAY = (0.3, 1.0)
"""Bounds in seconds. `Simulation.settle` polls more often, and so notices each restart."""
STOP_GRACE = 30.0
"""Seconds between the cancellation of a service and SIGKILL, as in Kubernetes."""


@dataclass(frozen=True, slots=True)
class Environment:
    """State shared by all processes of an application."""

    streams: Streams
    traffic: Traffic
    timeline: FaultTimeline
    brokers: tuple[SocketAddress, ...]
    chance: Callable[[str], random.Random]
    fail: Callable[[str, BaseException], None]
    """Fails the history with an exception of the named process."""


class _WatchedTransport(StreamTransport):
    """Shows each request to `Traffic`."""

    def __init__(self, end: StreamEnd, protocol: Connection, peer: SocketAddress, traffic: Traffic) -> None:
        self._traffic = traffic
        self._unsent = b""
        super().__init__(end, protocol, peer)

    def write(self, data: Any) -> None:
        left = memoryview(self._unsent + bytes(data))
        while len(left) >= (size := 4 + int.from_bytes(left[:4])):
            self._traffic.sending(self._end, left[4:size])
            super().write(left[:size])
            self._traffic.sent(self._end, left[4:size])
            left = left[size:]
        self._unsent = bytes(left)


class ApplicationLoop(ProcessLoop):
    """The loop of one process of an application."""

    def __init__(self, environment: Environment, name: str, machine: int) -> None:
        super().__init__(environment.streams.simulator, name, self._work_inline)
        self.machine = machine
        self.rng = environment.chance(f"{name} {self.simulator.now}")
        self.skew = 0.0
        """Seconds by which the wall clock is wrong."""
        self.signal_handlers: dict[int, Callable[[], object]] = {}
        self.on_error = lambda error: environment.fail(name, error)
        self._environment = environment

    def start(self, main: Callable[[], Awaitable[object]]) -> asyncio.Task[object]:
        """Run the main function of the process."""

        async def run() -> object:
            return await main()

        return self.create_task(run())

    def report_forgotten_errors(self) -> None:
        """Fail the history if a task ended with an exception that nobody has retrieved."""
        for task in self._tasks:
            if task._log_traceback and (error := task.exception()) is not None:
                self.on_error(error)

    def connections(self) -> list[StreamEnd]:
        """The established connections of the process."""
        return [end for end in self._environment.streams.open_ends if end.loop is self and end.on_lost]

    def wall_time(self) -> float:
        """See `time.time`."""
        return EPOCH_MS / 1000 + self.simulator.now + self.skew

    async def getaddrinfo(self, host: str, port: int, **_: object) -> list[tuple[object, ...]]:
        """A simulated name is its own address."""
        return [(socket.AF_INET, socket.SOCK_STREAM, socket.IPPROTO_TCP, "", (host, port))]

    async def create_connection(
        self, protocol_factory: Callable[[], asyncio.BaseProtocol], host: str = "", port: int = 0, **_: object
    ) -> tuple[asyncio.Transport, Connection]:
        """Connect to a broker. Any other address acts as a load balancer in front of the running brokers."""
        protocol = protocol_factory()
        environment = self._environment
        if not isinstance(protocol, Connection):
            raise NotImplementedError(
                f"cannot connect to {host}:{port}: only kraft's client has a network in a simulation. "
                "Replace other servers with fakes."
            )
        address = (host, port)
        streams = environment.streams
        if address not in environment.brokers:
            address = self.rng.choice(list(filter(streams.is_listening, environment.brokers)) or [address])
        end = await streams.connect(self.machine, address)
        return _WatchedTransport(end, protocol, address, environment.traffic), protocol

    def add_signal_handler(self, number: int, callback: Callable[..., object], *arguments: object) -> None:
        """Remember the handler. A simulated process gets no signal but SIGTERM."""
        self.signal_handlers[number] = partial(callback, *arguments)

    def remove_signal_handler(self, number: int) -> bool:
        """See `add_signal_handler`."""
        return self.signal_handlers.pop(number, None) is not None

    def _work_inline(
        self, work: Callable[[], Any], finished: Callable[[Any, BaseException | None], None]
    ) -> None:
        def run() -> None:
            try:
                finished(work(), None)
            except Exception as error:  # noqa: BLE001 - the caller of `run_in_executor` gets the exception
                finished(None, error)

        self.call_soon(run)


class Service:
    """One instance of a service under a supervisor, which restarts the process."""

    def __init__(
        self, environment: Environment, name: str, machine: int, main: Callable[[], Awaitable[object]]
    ) -> None:
        self.name = name
        self.machine = machine
        self._environment = environment
        self._main = main
        self._start()

    def _start(self) -> None:
        self._environment.timeline.event(f"{self.name} starts")
        self.is_restarting = False
        self.loop = ApplicationLoop(self._environment, self.name, self.machine)
        self.task = self.loop.start(self._main)
        self.task.add_done_callback(self._ended)

    def crash(self, *, power_lost: bool = False) -> None:
        """Kill the process, and start another after a moment. No `finally` block runs."""
        self._exit(power_lost=power_lost)
        self.is_restarting = True
        self.loop.simulator.call_at(self.loop.time() + self.loop.rng.uniform(*RESTART_DELAY), self._start)

    def stop(self) -> None:
        """Call the handler of SIGTERM. Without a handler, cancel the main task, as Ctrl-C does."""
        self.is_restarting = True
        self.loop.call_soon(self.loop.signal_handlers.get(signal.SIGTERM, self.task.cancel))
        self.loop.call_later(STOP_GRACE, self._restart, f"is killed {STOP_GRACE:g} s after its cancellation")

    def _restart(self, reason: str) -> None:
        self._environment.timeline.event(f"{self.name} {reason}")
        self.crash()

    def _exit(self, *, power_lost: bool) -> None:
        self.loop.kill()
        self._environment.streams.process_died(self.loop, silently=power_lost)

    def _ended(self, task: asyncio.Task[object]) -> None:
        try:
            task.result()
        except BaseException as error:  # noqa: BLE001 - the root of a process
            if _is_excused(error):
                self._restart(f"exits with {summary_of(error)}")
                return
            if not (task.cancelled() and self.is_restarting):
                self._environment.fail(self.name, error)
                return
        if self.is_restarting:
            self._restart("has stopped")
        else:
            self._environment.timeline.event(f"{self.name} returns")
            self._exit(power_lost=False)


def _is_excused(error: BaseException) -> bool:
    """Whether faults may explain the error. A wrong argument or value is a bug of the application."""
    if isinstance(error, BaseExceptionGroup):
        return all(map(_is_excused, error.exceptions))
    return isinstance(error, KafkaError) and not isinstance(error, ValueError)
