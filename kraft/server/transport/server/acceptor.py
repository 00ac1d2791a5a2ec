"""Accepts the connections of a node's port, and tells TLS, HTTP and Kafka's protocol apart by the first byte.

A port with TLS takes plain connections too: probes ask for `/health` without certificates, and all other
plain requests get an answer that names the mistake. `routes` decides what a plain connection may do.

A Kafka client never gets an HTTP response: Java would read "HTTP" as the size of a frame of 1.2 GB.
"""

import asyncio
import contextlib
import socket
import ssl
from collections import Counter
from collections.abc import Awaitable, Callable
from typing import Final

from kraft.server.system import open_files
from kraft.server.transport.limits import Limits
from kraft.server.transport.raw_sockets import first_byte
from kraft.server.transport.security import TLS_ON_ALL_NODES, LinkTls, certificate_problem, tls_problem
from kraft.server.transport.server.opening import Opening
from kraft.server.transport.slow_handshakes import TOO_SLOW, HandshakeTimer

_TLS_HANDSHAKE: Final = b"\x16"
_KAFKA_FRAME: Final = b"\x00"
"""The first byte of the size of any request below 16 MiB."""
_MAX_HELLO_BYTES: Final = 1 << 15
_NO_TLS: Final = b"HTTP/1.1 400 Bad Request\r\nConnection: close\r\nContent-Length: 0\r\n\r\n"
_ACCEPTS_PER_PASS: Final = 8
_PAUSE_SECONDS: Final = 1.0
"""Time without accepting, after the process has run out of descriptors."""
_SHUTDOWN_SECONDS: Final = 1.0
BREAKS_OF_A_REFUSAL: Final = 8
"""Handshakes in a row that an address breaks off in silence, before that is reported."""
_MAX_BREAKING: Final = 1024

AdmitKafka = Callable[[Opening], Awaitable[str | None]]
"""Takes over the connection of a Kafka client, or returns the reason for a refusal."""


class Acceptor:
    """Takes a few connections in each pass of the event loop, so a storm of handshakes holds up no link.

    `serve` makes the protocol of an established connection. `refused` gets a reason and the caller's address.
    """

    def __init__(
        self,
        serve: Callable[[], asyncio.BaseProtocol],
        admit_kafka: AdmitKafka,
        refused: Callable[[str, str], None],
        tls: LinkTls | None,
        limits: Limits,
    ) -> None:
        self._serve = serve
        self._admit_kafka = admit_kafka
        self._refused = refused
        self._tls = tls
        self._limits = limits
        self._listening: list[socket.socket] = []
        self._arriving: dict[asyncio.Task[None], None] = {}
        """Connections before their first byte or in their TLS handshake, oldest first."""
        self._breaks: Counter[str] = Counter()

    def listen(self, bound: socket.socket) -> None:
        """Accept on a listening socket, and own the socket."""
        self._listening.append(bound)
        self._resume(bound)

    async def close(self) -> None:
        """Close the listening sockets, and the connections that are not established yet."""
        while self._listening:
            bound = self._listening.pop()
            asyncio.get_running_loop().remove_reader(bound.fileno())
            bound.close()
        for task in self._arriving:
            task.cancel()
        if self._arriving:
            await asyncio.wait(self._arriving)

    def _resume(self, bound: socket.socket) -> None:
        if bound in self._listening:
            asyncio.get_running_loop().add_reader(bound.fileno(), self._accept, bound)

    def _accept(self, bound: socket.socket) -> None:
        most = min(self._limits.arriving_connections, open_files.limit() // (2 * open_files.HTTP_SHARE))
        for _ in range(min(_ACCEPTS_PER_PASS, most // 4) or 1):
            try:
                connection, address = bound.accept()
            except BlockingIOError, ConnectionError:
                return
            except OSError:
                loop = asyncio.get_running_loop()
                loop.remove_reader(bound.fileno())
                loop.call_later(_PAUSE_SECONDS, self._resume, bound)
                return
            self._begin(connection, address[0])
            for oldest in list(self._arriving)[: -max(most, 1)]:
                oldest.cancel()

    def _begin(self, connection: socket.socket, remote: str) -> None:
        connection.setblocking(False)
        task = asyncio.get_running_loop().create_task(self._greet(connection, remote))
        self._arriving[task] = None

        def ended(_: asyncio.Task[None]) -> None:
            del self._arriving[task]
            connection.close()  # without effect once a transport has the descriptor

        task.add_done_callback(ended)

    async def _greet(self, connection: socket.socket, remote: str) -> None:
        loop = asyncio.get_running_loop()
        with contextlib.suppress(OSError):  # the caller has left or is silent, as a port check is
            async with asyncio.timeout(self._limits.handshake_seconds):
                first = await first_byte(connection)
            if first == _TLS_HANDSHAKE:
                await self._greet_tls(connection, remote)
            elif first:
                opening = Opening()  # if this task is cancelled, uvloop closes the transport unnoticed
                await loop.connect_accepted_socket(lambda: opening, _moved(connection))
                await self._route(opening, remote)

    async def _greet_tls(self, connection: socket.socket, remote: str) -> None:
        if self._tls is None:
            self._refused(f"{remote} speaks TLS, and node.listener does not. {TLS_ON_ALL_NODES}", remote)
            connection.recv(_MAX_HELLO_BYTES)  # unread bytes would turn the close into a reset
            connection.send(_NO_TLS)
            return
        opening = Opening()  # under TLS, uvloop returns its own protocol
        timer = HandshakeTimer(connection)
        try:
            await asyncio.get_running_loop().connect_accepted_socket(
                lambda: opening,
                _moved(connection),
                ssl=self._tls.server_context(),
                ssl_handshake_timeout=self._limits.handshake_seconds,
                ssl_shutdown_timeout=_SHUTDOWN_SECONDS,
            )
        except OSError as error:
            is_silent_break = not isinstance(error, ssl.SSLError | ConnectionAbortedError)
            if is_silent_break and timer.is_slow:
                self._refused(f"{remote} disconnected during a slow TLS handshake. {TOO_SLOW}", remote)
            elif not is_silent_break or self._breaks_again(remote):
                self._refused(_handshake_failure(error, remote), remote)
        else:
            self._breaks.pop(remote, None)
            await self._route(opening, remote)

    def _breaks_again(self, remote: str) -> bool:
        """Count a silent break. A caller that refuses the certificate comes again, and one that stops not."""
        if len(self._breaks) >= _MAX_BREAKING:
            self._breaks.clear()
        self._breaks[remote] += 1
        return self._breaks[remote] >= BREAKS_OF_A_REFUSAL

    async def _route(self, opening: Opening, remote: str) -> None:
        """Give the connection to the server of its protocol, or close it without a reply."""
        try:
            async with asyncio.timeout(self._limits.handshake_seconds):
                first = await opening.first_byte()
            if first == _KAFKA_FRAME:
                if reason := await self._admit_kafka(opening):
                    self._refused(f"the Kafka client at {remote} is refused: {reason}", remote)
            elif first:
                opening.hand_over(self._serve())
        finally:
            opening.transport.abort()  # without effect after `hand_over`


async def refuse_kafka(_: Opening) -> str:
    """The `AdmitKafka` of a node that is no controller."""
    return "this port is the node.listener of a broker. Use a port from listeners, or a controller's port"


def _moved(connection: socket.socket) -> socket.socket:
    """The same descriptor in a new socket object, for a transport to own."""
    return socket.socket(connection.family, connection.type, socket.IPPROTO_TCP, connection.detach())


def _handshake_failure(error: OSError, remote: str) -> str:
    match error:
        case ssl.SSLCertVerificationError():
            return f"the certificate of {remote} is refused: {certificate_problem(error)}"
        case ConnectionAbortedError():
            return f"{remote} did not finish the TLS handshake in time"
        case ssl.SSLError() if "alert" not in tls_problem(error):
            return f"the TLS handshake with {remote} failed: {tls_problem(error)}"
    detail = f" ({tls_problem(error)})" if isinstance(error, ssl.SSLError) else ""
    return (
        f"{remote} aborted the TLS handshake{detail}. The caller may refuse this node's certificate: "
        "check its authority, host names and dates."
    )
