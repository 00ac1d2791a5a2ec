"""Accepts client connections within the connection limits.

As in Kafka, connections beyond `max.connections` wait in the kernel's backlog. Connections beyond
`max.connections.per.ip` are closed at once. New connections also wait if they would take the last file
descriptors, which logs need.
"""

import asyncio
import contextlib
import socket
from collections.abc import Callable, Mapping
from functools import partial
from typing import Final, NamedTuple

from kraft.process.clock import SystemClock
from kraft.process.events import Events
from kraft.server.binding import bind_host, start_listening
from kraft.server.broker.network.connection import ClientConnection, Dispatch, SharedByConnections
from kraft.server.broker.network.connection_limits import ConnectionLimits
from kraft.server.broker.network.connection_quota import UNLIMITED, ConnectionCounts, ConnectionQuota
from kraft.server.broker.network.logins import Logins
from kraft.server.broker.network.request_memory import MemoryWaits, RequestMemory
from kraft.server.broker.network.tls_handshakes import Handshake, Handshakes, NewConnection
from kraft.server.config.values import SecurityProtocol
from kraft.server.security.audit import AuditLog
from kraft.server.security.tls.node_tls import NodeTls
from kraft.server.system.open_files import FilesForClients, limit
from kraft.server.transport.raw_sockets import next_connection
from metadata.image import RELAY_LISTENER

IDLE_CHECKS: Final = 40
"""Checks of all connections per `connections.max.idle.ms`."""
BACKLOG: Final = 512
ACCEPTS_PER_PASS: Final = 64
"""Connections that are accepted together."""
TLS_ACCEPTS_PER_PASS: Final = 8
"""The same under TLS. Handshakes set the pace there, so more would only lengthen the pass."""

_ACCEPT_BACKOFF: Final = 1.0
"""Seconds to wait when no file descriptor is left for a connection."""
_QUOTA_CHECK_INTERVAL: Final = 0.1
"""Seconds until a full listener notices a raised limit, or the next second of its rate."""

_EVENTS = Events("listener")


class _Bound(NamedTuple):
    """A bound socket, and the name of its listener."""

    listener: str
    socket: socket.socket


class ListenerSecurity(NamedTuple):
    """The protocols of the file's listeners, the source of certificates, the log of refusals, and SASL."""

    protocols: Mapping[str, SecurityProtocol] = {}
    tls: NodeTls | None = None
    audit: AuditLog | None = None
    logins: Logins | None = None


_PLAINTEXT: Final = ListenerSecurity()


class Listeners:
    """The listening sockets. `quota` is called for each new connection.

    The sockets are bound early, so that a port in use is noticed at once. They accept only when the broker
    may serve. `within_rate` gets each socket and its address, and closes the sockets that it refuses.
    `listener_of` gets a plain listener with a connection's two addresses, and names the listener whose
    advertised addresses that client gets.
    """

    def __init__(
        self,
        dispatch: Dispatch,
        limits: ConnectionLimits,
        quota: Callable[[str], ConnectionQuota] = lambda _: UNLIMITED,
        now: Callable[[], float] = SystemClock.monotonic,
        within_rate: Callable[[socket.socket, str], bool] = lambda *_: True,
        security: ListenerSecurity = _PLAINTEXT,
        listener_of: Callable[[str, str, str], str] | None = None,
    ) -> None:
        self._listener_of = listener_of
        self._dispatch = dispatch
        self._limits = limits
        self._quota = quota
        self._within_rate = within_rate
        self._files = FilesForClients(now)
        self._shared = SharedByConnections(now, RequestMemory(limits.max_request_memory))
        self.budget = self._shared.memory.budget
        self._bound: list[_Bound] = []
        self.bound_hosts: list[str] = []
        """The IP addresses that `bind` has bound."""
        self.counts = ConnectionCounts()
        self._disconnected = asyncio.Event()
        self._is_short_of_files = False
        self._is_listening = False
        self.protocols = dict(security.protocols)
        """The protocol of each listener, set before the listener accepts. The default is PLAINTEXT."""
        self.tls = security.tls
        self._audit = security.audit
        self.logins = security.logins
        self._handshakes: Handshakes | None = None
        if any(map(self._uses_tls, self.protocols)):
            self._tls_handshakes()

    def _tls_handshakes(self) -> Handshakes:

        assert self.tls is not None, "a TLS listener accepts nobody without its stores"
        assert self._audit is not None
        self._handshakes = self._handshakes or Handshakes(self.tls, self._audit)
        return self._handshakes

    @property
    def connections(self) -> dict[ClientConnection, None]:
        """Open connections, oldest first."""
        return self._shared.open

    def memory_waits(self) -> MemoryWaits:
        """Who waits for the memory budget now, and who holds it."""
        shared = self._shared
        count = shared.memory.waiting + shared.working.waiting
        return MemoryWaits(count, shared.memory.largest_holder() if shared.memory.waiting else None)

    async def bind(self, name: str, host: str, port: int) -> int:
        """Bind a listener on every address of `host`, without accepting.

        Returns the port. Raises OSError.
        """
        sockets = await bind_host(host, port)
        self._bound += [_Bound(name, bound) for bound in sockets]
        self.bound_hosts += [bound.getsockname()[0] for bound in sockets]
        return int(sockets[0].getsockname()[1])

    def listen(self) -> None:
        """Start listening; `accept` serves the connections."""
        self._is_listening = True
        for _, bound in self._bound:
            start_listening(bound, BACKLOG)

    async def accept(self) -> None:
        """Accept until cancelled."""
        async with asyncio.TaskGroup() as group:
            for listener, bound in self._bound:
                group.create_task(self._accept(listener, bound))

    async def serve(self, listener: str, sockets: list[socket.socket]) -> None:
        """Accept on one more listener until cancelled, then close its connections."""
        try:
            async with asyncio.TaskGroup() as group:
                for bound in sockets:
                    group.create_task(self._accept(listener, bound))
        finally:
            if self._handshakes is not None:
                self._handshakes.abort(listener)
            for connection in tuple(self.connections):
                if connection.session.listener == listener:
                    connection.close()

    async def _accept(self, listener: str, bound: socket.socket) -> None:
        while True:
            await self._until_room(listener)
            await self._until_files()
            accepted: dict[socket.socket, str] = {}
            try:
                first, address = await next_connection(bound)
                accepted[first] = address
                if self._uses_tls(listener):
                    await self._tls_handshakes().until_room()
                if self.logins is not None and self._protocol(listener).uses_sasl:
                    await self.logins.until_room()
                # Another listener may have used up the quota meanwhile.
                await self._until_room(listener)
                most = TLS_ACCEPTS_PER_PASS if self._uses_tls(listener) else ACCEPTS_PER_PASS
                self._accept_others(bound, accepted, min(most, self._room(listener)))
                admissions = [self._admit(listener, connection, accepted) for connection in accepted]
                for failed in await asyncio.gather(*admissions, return_exceptions=True):
                    if failed is not None:
                        raise failed
            except OSError as error:
                # Probably out of descriptors. New connections stay in the kernel's backlog.
                _EVENTS.warning("listener.exhausted", reason=str(error))
                await asyncio.sleep(_ACCEPT_BACKOFF)
            finally:
                for left in accepted:
                    left.close()

    def _accept_others(self, bound: socket.socket, accepted: dict[socket.socket, str], room: int) -> None:
        """Accept the connections in the backlog together: one for each pass is too slow on a busy loop."""
        with contextlib.suppress(BlockingIOError):
            while len(accepted) < room and self._files.take():
                other, address = bound.accept()
                other.setblocking(False)
                accepted[other] = address[0]

    def _room(self, listener: str) -> int:
        return self.counts.room(listener, self._quota(listener), asyncio.get_running_loop().time())

    async def _until_room(self, listener: str) -> None:
        while self._room(listener) <= 0:
            began = self._shared.now()
            await self._until_disconnect(_QUOTA_CHECK_INTERVAL)
            self.counts.blocked[listener] += self._shared.now() - began

    async def _until_disconnect(self, seconds: float) -> None:
        self._disconnected.clear()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self._disconnected.wait()

    async def _until_files(self) -> None:
        """Wait until more file descriptors are free than logs and node links need."""
        while not self._files.take():
            if not self._is_short_of_files:
                self._is_short_of_files = True
                _EVENTS.warning(
                    "listener.exhausted",
                    reason="new clients must wait: the remaining file descriptors are reserved for logs",
                    limit=limit(),
                )
            await self._until_disconnect(_ACCEPT_BACKOFF)
        self._is_short_of_files = False

    async def _admit(self, listener: str, accepted: socket.socket, pending: dict[socket.socket, str]) -> None:
        address = pending.pop(accepted)
        if not self._within_rate(accepted, address):
            return
        if not self.counts.add(listener, address, self._quota(listener)):
            reason = "too many connections from this address"
            self._shared.refusals.refused(self._shared.now(), address, address, reason)
            accepted.close()
            await asyncio.sleep(0)  # otherwise a reconnecting client monopolises the loop
            return
        lost = partial(self._on_disconnect, listener, address)
        if self._listener_of is not None and self._protocol(listener) is SecurityProtocol.PLAINTEXT:
            listener = self._listener_of(listener, address, accepted.getsockname()[0])

        def connect() -> ClientConnection:
            connection = self.connection(listener)
            connection.on_lost.append(lost)
            return connection

        begin: Callable[[], asyncio.BufferedProtocol] = connect
        if self._uses_tls(listener):
            begin = partial(Handshake, self._tls_handshakes(), NewConnection(listener, connect, lost))
        try:
            await asyncio.get_running_loop().connect_accepted_socket(begin, accepted)
        except OSError:
            accepted.close()
            lost()
            raise

    def _protocol(self, listener: str) -> SecurityProtocol:
        return self.protocols.get(listener, SecurityProtocol.PLAINTEXT)

    def _uses_tls(self, listener: str) -> bool:
        return self._protocol(listener).uses_tls

    def connection(self, listener: str) -> ClientConnection:
        """Create the protocol for a new connection on this listener."""
        protocol = self._protocol(listener)
        gate = None
        if protocol.uses_sasl:
            assert self.logins is not None, "a SASL listener accepts nobody without its logins"
            gate = self.logins.begin(listener)
        connection = ClientConnection(listener, self._dispatch, self._limits, self._shared, gate)
        connection.session.protocol = protocol
        return connection

    def relayed(self, principal: str, host: str) -> ClientConnection:
        """Create the protocol for a caller that has logged in over HTTP. Raises ConnectionRefusedError."""
        name = RELAY_LISTENER
        if not self._is_listening:
            raise ConnectionRefusedError("the broker is not serving clients now")
        if self._room(name) <= 0 or not self.counts.add(name, host, self._quota(name)):
            raise ConnectionRefusedError("the broker is at max.connections or max.connections.per.ip")
        connection = self.connection(name)
        connection.session.principal = principal
        connection.on_lost.append(partial(self._on_disconnect, name, host))
        return connection

    def _on_disconnect(self, listener: str, address: str) -> None:
        self.counts.remove(listener, address)
        self._disconnected.set()

    async def close_idle(self) -> None:
        """Close connections idle for `connections.max.idle.ms`, until cancelled.

        A negative value disables the check.
        """
        loop = asyncio.get_running_loop()
        max_idle = self._limits.max_idle
        while max_idle >= 0:
            await asyncio.sleep(max(0.05, max_idle / IDLE_CHECKS))
            for connection in tuple(self.connections):
                if loop.time() - connection.idle_since() > max_idle:
                    connection.abort()

    def unbind(self) -> None:
        """Close the listening sockets. Call it after `accept` has been cancelled."""
        self._is_listening = False
        for _, bound in self._bound:
            bound.close()

    async def close(self) -> None:
        """`unbind`, and close every connection."""
        self.unbind()
        if self._handshakes is not None:
            self._handshakes.close()
        for connection in tuple(self.connections):
            connection.close()
