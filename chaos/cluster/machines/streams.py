"""TCP-like connections between simulated processes: ordered, with delays, disconnects and resets.

Data sent in a disconnected direction is buffered. A disconnect that lasts `dead_after` closes both sides, as
keep-alives and heartbeats would. The connections of a dead process are reset, but a machine without power
sends no reset.
"""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from chaos.cluster.machines.loops import Life, ProcessLoop, Simulator, current_process
from chaos.simulation.network import NetworkConditions
from chaos.simulation.virtual_time import Randomness

SocketAddress = tuple[str, int]
MachinePort = tuple[int, int]
"""A machine and a port number."""
Accept = Callable[["StreamEnd", Any], None]
"""Takes the server's end of a new connection and the client's first message."""
PACKET = 1400
"""Bytes that arrive together on a slow line."""


@dataclass(frozen=True, slots=True)
class _Listening:
    loop: ProcessLoop
    machine: int
    accept: Accept


class StreamEnd:
    """One side of a connection, which belongs to a process."""

    __slots__ = (
        "_early",
        "_held",
        "_network",
        "_on_data",
        "_stuck",
        "arrival",
        "closed",
        "loop",
        "machine",
        "on_lost",
        "other",
        "port",
        "silent",
    )

    other: StreamEnd

    def __init__(self, network: Streams, loop: ProcessLoop, machine: int, port: MachinePort) -> None:
        self._network = network
        self.port = port
        """The port that accepted the connection."""
        self.loop = loop
        self.machine = machine
        self.closed = False
        self.silent = False
        """Whether incoming data vanish without a reset, as after a power loss or behind a firewall."""
        self._on_data: Callable[[bytes], None] | None = None
        self.on_lost: Callable[[], None] | None = None
        self.arrival = 0.0
        """Arrival time of the last data sent."""
        self._stuck: list[bytes | None] = []
        """Data that was in flight when the direction was disconnected."""
        self._held: list[bytes | None] = []
        """Data sent since the disconnect."""
        self._early: list[bytes] = []

    def receive(self, on_data: Callable[[bytes], None], on_lost: Callable[[], None]) -> None:
        """Deliver buffered and future data to `on_data`."""
        self._on_data = on_data
        self.on_lost = on_lost
        early = self._early
        self._early = []
        for data in early:
            on_data(data)
        if self.closed:
            self.loop.call_soon(on_lost)  # the connection was lost before `receive`

    def send(self, data: bytes) -> None:
        """Send data. It arrives in order unless it is lost."""
        if not self.closed and self.loop.life is not Life.DEAD:
            self._network.send(self, data)

    def close(self) -> None:
        """Close this side without a callback. The peer is notified after all data sent."""
        if not self.closed:
            self.closed = True
            self._network.closing(self)

    def arrive(self, data: bytes | None) -> None:
        """Called when data reaches this side; None means end of stream."""
        if self.closed:
            return
        network = self._network
        if network.is_disconnected(self.other):
            self.other._stuck.append(data)
        elif data is None:
            self.lose()
        elif self._on_data is None:
            self._early.append(data)
        else:
            network.on_arrival(self.machine, data)
            self._on_data(data)

    def lose(self) -> None:
        """Notify this side that the connection is lost."""
        if not self.closed:
            self.closed = True
            self._network.forget(self)
            if self.on_lost is not None:
                self.on_lost()

    def take_held(self) -> list[bytes | None]:
        """Take the data buffered during a disconnect."""
        held = self._stuck + self._held
        self._stuck = []
        self._held = []
        return held

    def hold(self, data: bytes | None) -> None:
        """Buffer data until the disconnect is healed."""
        self._held.append(data)


@dataclass(slots=True)
class Streams:
    """The network. Machines are numbers; processes listen at addresses."""

    simulator: Simulator
    rng: Randomness
    conditions: NetworkConditions
    disconnects: set[tuple[int, int]] = field(default_factory=set)
    """(sender, receiver) pairs of machines between which nothing gets through."""
    blocked: set[MachinePort] = field(default_factory=set)
    """Ports whose connections carry nothing in either direction."""
    on_arrival: Callable[[int, bytes], None] = lambda *_: None
    bandwidths: dict[int, float] = field(default_factory=dict)
    """Bytes per second on each connection of a client's machine. Other machines have no limit."""
    _listening: dict[SocketAddress, _Listening] = field(default_factory=dict)
    _open: dict[StreamEnd, None] = field(default_factory=dict)

    @property
    def open_ends(self) -> list[StreamEnd]:
        """Both ends of every connection, oldest first."""
        return list(self._open)

    # -- connecting -------------------------------------------------------------------------------

    def listen(self, address: SocketAddress, loop: ProcessLoop, machine: int, accept: Accept) -> None:
        """Accept connections until the process ends."""
        self._listening[address] = _Listening(loop, machine, accept)

    def is_listening(self, address: SocketAddress) -> bool:
        """Whether a process accepts connections at the address."""
        return address in self._listening

    async def connect(self, machine: int, address: SocketAddress, hello: Any = None) -> StreamEnd:
        """Connect from the current process. Raises ConnectionRefusedError. May never return."""
        loop = current_process()
        established: asyncio.Future[StreamEnd] = loop.create_future()
        self._later(self.simulator.host, self._try_connect, established, loop, machine, address, hello)
        return await established

    def _try_connect(
        self,
        caller: asyncio.Future[StreamEnd],
        loop: ProcessLoop,
        machine: int,
        address: SocketAddress,
        hello: Any,
    ) -> None:
        if caller.done() or loop.life is Life.DEAD:
            return
        found = self._listening.get(address)
        if found is not None and self._is_unreachable(machine, (found.machine, address[1])):
            # The kernel retries until the caller gives up.
            self.simulator.call_at(
                self.simulator.now + 0.1, self._try_connect, caller, loop, machine, address, hello
            )
            return
        if found is None or found.loop.life is Life.DEAD:
            self._later(loop, _refuse, caller, address)
            return
        port = (found.machine, address[1])
        near = StreamEnd(self, loop, machine, port)
        far = StreamEnd(self, found.loop, found.machine, port)
        near.other = far
        far.other = near
        self._open[near] = None
        self._open[far] = None
        self.simulator.timer(found.loop, self.simulator.now, found.accept, (far, hello), None)
        self._later(loop, _establish, caller, near)

    def _is_unreachable(self, machine: int, port: MachinePort) -> bool:
        return (
            (machine, port[0]) in self.disconnects
            or (port[0], machine) in self.disconnects
            or port in self.blocked
        )

    def is_disconnected(self, sender: StreamEnd) -> bool:
        """Whether nothing gets through from this side."""
        return (sender.machine, sender.other.machine) in self.disconnects or sender.port in self.blocked

    def _later(self, loop: ProcessLoop, callback: Callable[..., None], *args: Any) -> None:
        delay = self.rng.uniform(*self.conditions.latency)
        self.simulator.timer(loop, self.simulator.now + delay, callback, args, None)

    # -- sending ----------------------------------------------------------------------------------

    def send(self, sender: StreamEnd, data: bytes | None) -> None:
        """Schedule delivery to the other side."""
        receiver = sender.other
        if self.is_disconnected(sender):
            sender.hold(data)
            return
        simulator = self.simulator
        low, high = self.conditions.latency
        arrival = simulator.now + low + (high - low) * self.rng.random()
        arrival = max(arrival, sender.arrival)  # preserve order
        sender.arrival = arrival
        if receiver.silent:
            return
        if receiver.closed:
            # The machine's new process does not know the connection.
            simulator.timer(sender.loop, arrival, sender.lose, (), None)
        elif data and (rate := self.bandwidths.get(sender.machine) or self.bandwidths.get(receiver.machine)):
            for start in range(0, len(data), PACKET):
                packet = data[start : start + PACKET]
                sender.arrival += len(packet) / rate
                simulator.timer(receiver.loop, sender.arrival, receiver.arrive, (packet,), None)
        else:
            simulator.timer(receiver.loop, arrival, receiver.arrive, (data,), None)

    def closing(self, end: StreamEnd) -> None:
        """Close one side. The peer is notified at once, or after a timeout if the link is disconnected."""
        self.forget(end)
        if self.is_disconnected(end):
            self._fall_silent(end)
        else:
            self.send(end, None)

    def _fall_silent(self, end: StreamEnd) -> None:
        when = self.simulator.now + self.rng.uniform(0.5, 1.0) * self.conditions.dead_after
        self.simulator.timer(end.other.loop, when, end.other.lose, (), None)

    def forget(self, end: StreamEnd) -> None:
        """Remove this side from the open connections."""
        self._open.pop(end, None)

    # -- faults -----------------------------------------------------------------------------------

    def disconnect(self, sender: int, receiver: int) -> None:
        """Block traffic from one machine to the other."""
        self.disconnects.add((sender, receiver))
        self._give_up_later(self._between(sender, receiver))

    def block(self, machine: int, port: int) -> None:
        """Drop all traffic of the connections to a port."""
        self.blocked.add((machine, port))
        self._give_up_later(
            [end for end in self._open if end.port == (machine, port) and end.machine == machine]
        )

    def _give_up_later(self, ends: list[StreamEnd]) -> None:
        when = self.simulator.now + self.conditions.dead_after
        for end in ends:
            self.simulator.call_at(when, self._give_up, end)

    def heal(self, sender: int, receiver: int) -> None:
        """Heal the disconnect and deliver the buffered data."""
        self.disconnects.discard((sender, receiver))
        self._send_held(self._between(sender, receiver))

    def unblock(self, machine: int, port: int) -> None:
        """Open the port and deliver the buffered data."""
        self.blocked.discard((machine, port))
        self._send_held([end for end in self._open if end.port == (machine, port)])

    def _send_held(self, ends: list[StreamEnd]) -> None:
        for end in ends:
            for data in end.take_held():
                self.send(end, data)

    def heal_all(self) -> None:
        """Heal every disconnect."""
        for direction in sorted(self.disconnects):
            self.heal(*direction)
        for port in sorted(self.blocked):
            self.unblock(*port)

    def reset(self, one: int, other: int) -> None:
        """Break every connection between two machines."""
        for end in self._between(one, other):
            end.other.take_held()
            self._reset(end)
            self._reset(end.other)

    def process_died(self, loop: ProcessLoop, *, silently: bool) -> None:
        """End the process's connections. After a power loss the peers are not notified."""
        for address, found in tuple(self._listening.items()):
            if found.loop is loop:
                del self._listening[address]
        for end in [end for end in self._open if end.loop is loop]:
            end.closed = True
            if silently:
                end.silent = True
                self.forget(end)
                self._fall_silent(end)
            else:
                self.closing(end)

    def _reset(self, end: StreamEnd) -> None:
        delay = self.rng.uniform(*self.conditions.notice)
        self.simulator.timer(end.loop, self.simulator.now + delay, end.lose, (), None)

    def _between(self, sender: int, receiver: int) -> list[StreamEnd]:
        return [end for end in self._open if end.machine == sender and end.other.machine == receiver]

    def _give_up(self, end: StreamEnd) -> None:
        if self.is_disconnected(end) and end in self._open:
            self._reset(end)
            self._reset(end.other)


def _refuse(caller: asyncio.Future[StreamEnd], address: SocketAddress) -> None:
    if not caller.done():
        caller.set_exception(ConnectionRefusedError(f"nobody listens at {address[0]}:{address[1]}"))


def _establish(caller: asyncio.Future[StreamEnd], end: StreamEnd) -> None:
    if caller.done():
        end.close()
    else:
        caller.set_result(end)


class StreamTransport(asyncio.Transport):
    """The asyncio transport of one end, for a BufferedProtocol."""

    def __init__(self, end: StreamEnd, protocol: asyncio.BufferedProtocol, peer: SocketAddress) -> None:
        super().__init__({"peername": peer})
        self._end = end
        self._protocol = protocol
        self._reading = True
        self._unread: list[bytes] = []
        protocol.connection_made(self)
        end.receive(self._received, self._lost)

    def _received(self, data: bytes) -> None:
        if not self._reading:
            self._unread.append(data)
            return
        protocol = self._protocol
        left = memoryview(data)
        while left and not self._end.closed:
            buffer = memoryview(protocol.get_buffer(len(left)))
            count = min(len(buffer), len(left))
            buffer[:count] = left[:count]
            protocol.buffer_updated(count)
            left = left[count:]
            if not self._reading and left:
                self._unread.append(bytes(left))
                return

    def _lost(self) -> None:
        self._protocol.connection_lost(ConnectionResetError("the connection was reset"))

    def get_protocol(self) -> asyncio.BaseProtocol:
        return self._protocol

    def set_protocol(self, protocol: asyncio.BaseProtocol) -> None:
        assert isinstance(protocol, asyncio.BufferedProtocol)
        self._protocol = protocol

    def write(self, data: Any) -> None:
        self._end.send(bytes(data))

    def is_closing(self) -> bool:
        return self._end.closed

    def close(self) -> None:
        if not self._end.closed:
            self._end.close()
            self._end.loop.call_soon(self._protocol.connection_lost, None)

    def abort(self) -> None:
        self.close()

    def get_write_buffer_size(self) -> int:
        return 0

    def pause_reading(self) -> None:
        self._reading = False

    def resume_reading(self) -> None:
        self._reading = True
        unread = self._unread
        self._unread = []
        for data in unread:
            self._received(data)

    def is_reading(self) -> bool:
        return self._reading
