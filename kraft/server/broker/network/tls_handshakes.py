"""The TLS handshakes of a broker's new connections, bounded in time, number and CPU.

One thread does all computations of handshakes, so the event loop goes on serving during a storm. A
connection gets its `ClientConnection` only after its handshake.
"""

import asyncio
import contextlib
import socket
import ssl
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Final, NamedTuple, cast

from kraft.server.broker.network.connection import ClientConnection
from kraft.server.broker.network.tls_transport import SCRATCH, TlsEngine, TlsTransport
from kraft.server.security.audit import AuditLog
from kraft.server.security.tls.clients import NOT_TLS, RefusedClientError, certificate_user, failure_reason
from kraft.server.security.tls.node_tls import NodeTls
from kraft.server.transport.slow_handshakes import TOO_SLOW, HandshakeTimer

TIMEOUT: Final = 30.0
"""Seconds for a whole handshake, as the clients' `socket.connection.setup.timeout.max.ms`."""
MAX_PENDING: Final = 1024
"""Handshakes at a time. Further clients wait in the kernel's backlog."""
CONTENDED_TIMEOUT: Final = 1.0
"""Seconds that a client may keep its handshake waiting while further clients wait for room."""
LINGER: Final = 1.0
"""Seconds in which a refused client can read the alert. Closing at once could reset the connection."""
_ROOM_CHECK_INTERVAL: Final = 0.05
_READ_SIZE: Final = 16 * 1024
_HANDSHAKE_RECORD: Final = 0x16
_MECHANISM: Final = "TLS"


class NewConnection(NamedTuple):
    """A new connection. `connect` makes its protocol; `failed` is called if it never needs one."""

    listener: str
    connect: Callable[[], ClientConnection]
    failed: Callable[[], None]


class Handshakes:
    """The unfinished handshakes of all listeners."""

    def __init__(self, tls: NodeTls, audit: AuditLog) -> None:
        self.tls = tls
        self.audit = audit
        self.worker = ThreadPoolExecutor(1, "tls-handshakes")
        self.pending: dict[Handshake, None] = {}
        """Oldest first."""

    async def until_room(self) -> None:
        """Wait until a handshake may begin. Slow clients give way, so they cannot keep others out."""
        while len(self.pending) >= MAX_PENDING:
            for handshake in [
                handshake for handshake in self.pending if handshake.client_seconds() > CONTENDED_TIMEOUT
            ]:
                handshake.drop("the handshake is too slow while other clients are waiting")
            await asyncio.sleep(_ROOM_CHECK_INTERVAL)

    def abort(self, listener: str) -> None:
        """End the handshakes of a removed listener."""
        for handshake in [handshake for handshake in self.pending if handshake.arrival.listener == listener]:
            handshake.drop(None)

    def close(self) -> None:
        """End all handshakes, and the thread."""
        for handshake in tuple(self.pending):
            handshake.drop(None)
        self.worker.shutdown(wait=False, cancel_futures=True)


class Handshake(asyncio.BufferedProtocol):
    """The protocol of a socket until its handshake is over. The socket is not read while the thread works."""

    def __init__(self, shared: Handshakes, arrival: NewConnection) -> None:
        self.arrival = arrival
        self._shared = shared
        self._loop = asyncio.get_running_loop()
        self._engine: TlsEngine | None = None
        self._step: asyncio.Future[str | None] | None = None
        self._timer: HandshakeTimer | None = None
        """Exists once the client has begun the handshake."""
        self._has_failed = False
        self._started = self._loop.time()
        """Moved forward by the time that the handshake has waited for the thread."""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._raw = cast("asyncio.Transport", transport)
        self._raw.get_extra_info("socket").setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._address: tuple[str, int] = (transport.get_extra_info("peername") or ("", 0))[:2]
        self._deadline = self._loop.call_later(TIMEOUT, self.drop, f"no handshake within {TIMEOUT:g} s")
        self._shared.pending[self] = None

    def connection_lost(self, exc: Exception | None) -> None:  # noqa: ARG002 - asyncio calls it so
        if self._timer is not None and self._timer.is_slow:
            self._report(f"the client disconnected during a slow handshake. {TOO_SLOW}")
        elif self._timer is not None:  # a health check connects and leaves
            self._report(
                "the client disconnected during the handshake. It may not trust the broker's certificate"
            )
        if self._step is not None:
            self._step.cancel()
        self._end()
        self.arrival.failed()

    def get_buffer(self, sizehint: int) -> memoryview:  # noqa: ARG002 - asyncio calls it so
        return SCRATCH.get()[:_READ_SIZE]

    def buffer_updated(self, nbytes: int) -> None:
        if self._has_failed:
            return
        data = bytes(SCRATCH.get()[:nbytes])
        if self._timer is None and data[0] != _HANDSHAKE_RECORD:
            self._report(NOT_TLS)  # without an alert, which Java's plain clients take for a huge frame
            self._raw.close()
            return
        self._timer = self._timer or HandshakeTimer(self._raw.get_extra_info("socket"))
        self._raw.pause_reading()
        self._step = self._loop.run_in_executor(self._shared.worker, self._compute, data)
        self._step.add_done_callback(partial(self._computed, self._loop.time()))

    def client_seconds(self) -> float:
        """How long the handshake has waited for its client; 0 while it waits for the thread."""
        return self._loop.time() - self._started if self._step is None else 0.0

    def drop(self, reason: str | None) -> None:
        """Close at once."""
        if reason is not None:
            self._report(reason)
        self._has_failed = True
        self._raw.abort()

    def _compute(self, data: bytes) -> str | None:
        """In the thread: go on with the handshake. Returns the certificate's user, if there is one.

        Raises SSLWantReadError while the handshake is not over.
        """
        if self._engine is None:
            self._served = self._shared.tls.serving(self.arrival.listener)
            self._engine = TlsEngine(self._served.server)
        self._engine.incoming.write(data)
        self._engine.tls.do_handshake()
        return certificate_user(self._engine.tls, self._served)

    def _computed(self, asked_at: float, step: asyncio.Future[str | None]) -> None:
        self._step = None
        self._started += self._loop.time() - asked_at
        error = None if step.cancelled() else step.exception()
        if step.cancelled() or self._raw.is_closing():
            return
        if self._engine is not None and self._engine.outgoing.pending:
            self._raw.write(self._engine.outgoing.read())
        if self._raw.is_closing():
            return
        if error is None:
            self._hand_over(step.result())
            return
        # The traceback refers to this handshake, which would wait for the garbage collector.
        error.__traceback__ = None
        if not isinstance(error, ssl.SSLError | RefusedClientError):
            self.drop(None)
            raise error
        if not isinstance(error, ssl.SSLWantReadError):
            self._refuse(failure_reason(error))
        self._raw.resume_reading()

    def _refuse(self, reason: str) -> None:
        self._report(reason)
        self._engine = None
        self._deadline.cancel()
        self._deadline = self._loop.call_later(LINGER, self._raw.abort)
        with contextlib.suppress(OSError):
            self._raw.write_eof()

    def _hand_over(self, user: str | None) -> None:
        assert self._engine is not None
        self._end()
        audit = self._shared.audit
        listener = self.arrival.listener
        address = self._address
        connection = self.arrival.connect()
        if user is not None:
            connection.session.principal = f"User:{user}"
            audit.logged_in(connection.session.principal, address, listener, _MECHANISM)

        def broken(error: ssl.SSLError) -> None:
            audit.login_failed(address, listener, _MECHANISM, failure_reason(error))

        TlsTransport(self._raw, self._engine, connection, broken).start()

    def _report(self, reason: str) -> None:
        if not self._has_failed:
            self._has_failed = True
            self._shared.audit.login_failed(self._address, self.arrival.listener, _MECHANISM, reason)

    def _end(self) -> None:
        self._deadline.cancel()
        self._shared.pending.pop(self, None)
