"""A node's HTTP port: handshake, links, and additional routes for operators.

`kraft.server.transport.handshake` describes authentication. Before authentication, only the handshake's small
bodies are read. Silent connections are closed.
"""

import asyncio
import contextlib
import ssl
from collections.abc import Awaitable, Callable, Sequence

from aiohttp import web
from aiohttp.typedefs import Middleware

from kraft.process.clock import SystemClock
from kraft.process.events import Events
from kraft.process.http_port import HttpPort, trust
from kraft.process.line_budget import LineBudget
from kraft.server.binding import bind_host, start_listening
from kraft.server.system import open_files
from kraft.server.system.sending import CAN_PROBE
from kraft.server.transport import handshake, releases
from kraft.server.transport.bug_log import BugLog
from kraft.server.transport.errors import AuthenticationError, ProtocolError
from kraft.server.transport.frames import FramedSocket
from kraft.server.transport.handshake import Identity, ServerHandshake
from kraft.server.transport.keepalive import REST, SERVER_PROBES_AFTER, Keepalive
from kraft.server.transport.limits import DEFAULT_LIMITS, Limits
from kraft.server.transport.security import SECRET_ONLY, LinkSecurity
from kraft.server.transport.server.acceptor import Acceptor, AdmitKafka, refuse_kafka
from kraft.server.transport.server.dispatcher import LinkDispatcher
from kraft.server.transport.server.handlers import Handlers
from kraft.server.transport.server.link import Link
from kraft.server.transport.server.routes import NODES, RoutePermission, Routes
from kraft.version import __version__

_BACKLOG = 128

_OFFERS = {handshake.RELEASE_HEADER: __version__, handshake.FRAMES_HEADER: handshake.FRAMES_VERSION}
if CAN_PROBE:
    _OFFERS[handshake.REST_HEADER] = "1"

_HttpHandler = Callable[[web.Request], Awaitable[web.StreamResponse]]


async def _only_http(_: object) -> str:
    return "this port serves only HTTP. Use a port from listeners"


class _AbortedWebSocket(web.WebSocketResponse):
    """The response of a link, whose connection always ends with an abort."""

    async def write_eof(self) -> None:  # type: ignore[override]
        """Send no closing frame. aiohttp would keep the error, and the transport, in a reference cycle."""


class AuthenticationFailures:
    """Counts failed authentications, and logs each reason once a minute. `now` gives monotonic seconds."""

    def __init__(self, events: Events, now: Callable[[], float]) -> None:
        self._events = events
        self._now = now
        self._budget = LineBudget()
        self.count = 0

    def add(self, error: Exception | str, remote: str | None) -> None:
        """Count a failure, and log it within the budget."""
        self.count += 1
        reason = str(error)
        if (more := self._budget.take(self._now(), remote or "", (remote, reason))) is not None:
            self._events.warning("peer.refused", remote=remote, reason=reason, **more)


class NodeServer:
    """Serves other nodes. Register `handlers`, add any further `routes`, then call `start`.

    `on_bug` receives unexpected exceptions from handlers, routes and link callbacks. By default they are
    logged. The request fails or the link closes, and the node keeps running. A peer may have several links,
    since it can reconnect before the old link's loss is noticed. `on_link` gets each new link before the
    link's first request. `Routes` explains the `host_names`.
    """

    def __init__(
        self,
        node_id: int,
        cluster_id: str,
        secret: bytes,
        *,
        limits: Limits = DEFAULT_LIMITS,
        on_bug: Callable[[BaseException], None] | None = None,
        on_link: Callable[[Link], None] | None = None,
        security: LinkSecurity = SECRET_ONLY,
        incarnation: str = "",
        host_names: Sequence[str] = (),
    ) -> None:
        self._host_names = host_names
        self._limits = limits
        self._on_link = on_link
        self._tls = security.tls
        self._link_tls = security.tls or security.lent_tls
        self._admit = security.admit
        self._clock = SystemClock()
        identity = Identity(node_id, cluster_id, "", incarnation)
        self._handshake = ServerHandshake(identity, secret, limits, security=security)
        self._most_anonymous = limits.anonymous_connections
        if self._link_tls is not None:
            self._most_anonymous = min(self._most_anonymous, limits.tls_connections)
        self._links: dict[bytes, Link] = {}
        self._keepalives: dict[Link, Keepalive] = {}
        self._events = Events("transport", node=node_id)
        self.handlers = Handlers(limits, on_bug or BugLog(self._events))
        self.handlers.handle_notify(REST, lambda link, _: self._keepalives[link].rest(SERVER_PROBES_AFTER))
        self._controller_handlers = self.handlers.copy()
        self.failures = AuthenticationFailures(self._events, self._clock.monotonic)
        self._ports: list[HttpPort] = []
        self._acceptors: list[Acceptor] = []
        self.app, self.routes, self._port = self._application()
        self.routes.add("POST", handshake.HELLO_PATH, self._hello, NODES)
        self.routes.add("POST", handshake.PROOF_PATH, self._proof, NODES)
        self.routes.add("GET", handshake.LINK_PATH, self._link, NODES)

    @property
    def links(self) -> tuple[Link, ...]:
        """The links that are open, oldest first."""
        return tuple(self._links.values())

    def end_controller_handlers(self) -> None:
        """Keep the handlers that are registered from now on from the links that only reach the controller."""
        self._controller_handlers = self.handlers.copy()

    async def start(
        self, host: str, port: int, admit_kafka: AdmitKafka = refuse_kafka, further_hosts: Sequence[str] = ()
    ) -> int:
        """Listen and return the bound port; `port` 0 picks a free port. Raises OSError.

        The server also listens on those of the `further_hosts` where that port is free.
        """
        self.routes.check_declared()
        return await self._listen(self._port, host, port, admit_kafka, further_hosts)

    async def start_beside(
        self, handler: _HttpHandler, permission: RoutePermission, host: str, port: int
    ) -> int:
        """Like `start`, for a further port with the same TLS. `handler` has all its routes, and a login."""
        _, routes, served = self._application()
        routes.add("*", r"/{path:[\s\S]*}", handler, permission)
        return await self._listen(served, host, port, _only_http)

    def _application(self) -> tuple[web.Application, Routes, HttpPort]:
        app = web.Application(client_max_size=self._limits.max_frame)
        routes = Routes(app, self._tls, self.failures.add, self._host_names)
        app.middlewares.append(self._middleware(routes))
        self._ports.append(HttpPort(app, self._most_strangers, silent_seconds=self._limits.handshake_seconds))
        return app, routes, self._ports[-1]

    async def _listen(
        self,
        served: HttpPort,
        host: str,
        port: int,
        admit_kafka: AdmitKafka,
        further_hosts: Sequence[str] = (),
    ) -> int:
        await served.start()
        sockets = await bind_host(host, port)
        port = int(sockets[0].getsockname()[1])
        for further_host in further_hosts:
            with contextlib.suppress(OSError):  # as for a second name of an address that is bound already
                sockets += await bind_host(further_host, port)
        tls = self._link_tls if served is self._port else self._tls
        acceptor = Acceptor(served.accept, admit_kafka, self.failures.add, tls, self._limits)
        self._acceptors.append(acceptor)
        for bound in sockets:
            start_listening(bound, _BACKLOG)
            acceptor.listen(bound)
        return port

    async def close(self) -> None:
        """Stop listening, abort every link, and wait for the links' tasks."""
        for acceptor in self._acceptors:
            await acceptor.close()
        for link in self.links:
            link.close()
        for port in self._ports:
            await port.close()

    def _most_strangers(self) -> int:
        return min(self._most_anonymous, open_files.limit() // open_files.HTTP_SHARE)

    def _middleware(self, routes: Routes) -> Middleware:
        @web.middleware
        async def reject_invalid(request: web.Request, handler: _HttpHandler) -> web.StreamResponse:
            """Answer an invalid request with an HTTP error status, and close its connection."""
            try:
                await routes.admit(request)
                return await handler(request)
            except AuthenticationError as error:
                self.failures.add(error, request.remote)
                response = web.Response(status=401, text="authentication failed")
            except ProtocolError as error:
                self.failures.add(error, request.remote)
                response = web.Response(status=400, text=str(error))
            except ConnectionError, ssl.SSLError:
                # The peer has already disconnected, and aiohttp would log this as a server error.
                response = web.Response(status=400, text="the connection was lost")
            except web.HTTPException:
                raise
            except Exception as error:  # noqa: BLE001 - the root of every request
                self.handlers.on_bug(error)
                response = web.Response(status=500, text="the request failed")
            response.force_close()
            return response

        return reject_invalid

    async def _body(self, request: web.Request, limit: int) -> bytes:
        """Read the body. Raises ProtocolError unless its length is declared and it arrives in time."""
        size = request.content_length
        if size is None or size > limit:
            raise ProtocolError(f"a body of {size} bytes where {limit} are allowed")
        try:
            async with asyncio.timeout(self._limits.handshake_seconds):
                return await handshake.read_at_most(request.content.iter_any(), limit)
        except TimeoutError:
            raise ProtocolError("the request body did not arrive") from None

    async def _hello(self, request: web.Request) -> web.Response:
        body = await self._body(request, self._limits.handshake_bytes)
        challenge, mismatch = self._handshake.hello(body, self._clock.monotonic())
        if mismatch is not None:
            self.failures.add(mismatch, request.remote)
        return web.Response(body=challenge)

    async def _proof(self, request: web.Request) -> web.Response:
        body = await self._body(request, self._limits.handshake_bytes)
        accepted = self._handshake.prove(body, self._clock.monotonic())
        return web.Response(body=accepted, headers=_OFFERS)

    async def _link(self, request: web.Request) -> web.StreamResponse:
        session = self._handshake.open(request.headers.get("Authorization", ""), self._clock.monotonic())
        accepts_frames = request.query.get(handshake.FRAMES_QUERY) == handshake.FRAMES_VERSION
        releases.check_client(session.client, accepts_frames=accepts_frames)
        has_all_handlers = self._admit is None or self._admit(request, session.secret)
        handlers = self.handlers if has_all_handlers else self._controller_handlers
        trust(request)
        max_frame = self._limits.frame_for(session.client.incarnation)
        max_queued = self._limits.outgoing_bytes
        socket = _AbortedWebSocket(compress=False, max_msg_size=max_frame, timeout=1.0)

        def abort() -> None:
            if request.transport is not None:
                request.transport.abort()

        await socket.prepare(request)
        if request.transport is None:
            return socket  # the client has gone meanwhile
        link = Link(session, abort)
        self._links[session.id] = link
        frames = FramedSocket(request.transport, max_frame, max_queued, abort)
        keepalive = Keepalive(
            lambda: None if request.transport is None else request.transport.get_extra_info("socket"),
            frames,
            abort,
            self._limits.dead_after,
        )
        self._keepalives[link] = keepalive
        try:
            if self._on_link is not None:
                self._on_link(link)
            frames.start(LinkDispatcher(link, handlers, frames).received, sends_first=False)
            await frames.ended()
        except ProtocolError as error:
            self.failures.add(error, request.remote)
        except Exception as error:  # noqa: BLE001 - the root of everything that comes over one link
            self.handlers.on_bug(error)
        finally:
            self._keepalives.pop(link).stop()
            del self._links[session.id]
            frames.close()
            abort()  # a plain close would hang on a peer that does not read
            await link.ended(self.handlers.on_bug)
        return socket
