"""The real inter-node transport over simulated connections.

Only the frames and the handshake are omitted. `kraft.server.transport` itself encodes messages, and
multiplexes, answers, times out and cancels calls, streams and channels.
"""

from __future__ import annotations

import asyncio
import zlib
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, cast

from yarl import URL

from chaos.cluster.machines.streams import SocketAddress, StreamEnd, Streams
from kraft.server.transport.before_0_5 import SendQueue, WebSocketConnection
from kraft.server.transport.client.client import Peer, PeerOptions
from kraft.server.transport.client.connection import PeerConnection
from kraft.server.transport.errors import PeerError, PeerUnavailable, ProtocolError
from kraft.server.transport.handshake import Identity, PeerSession
from kraft.server.transport.limits import DEFAULT_LIMITS
from kraft.server.transport.server.dispatcher import LinkDispatcher
from kraft.server.transport.server.handlers import Handlers
from kraft.server.transport.server.link import Link

OLD_LINK_EVERY = 7
"""One in so many pairs of a process and a peer has no channels, as between 0.4.0 and a later release."""


@dataclass(frozen=True, slots=True)
class ProvenIdentity:
    """The identity that each side proves in a real handshake."""

    node_id: int
    role: str
    incarnation: str


class SimulatedSocket:
    """Replaces the aiohttp WebSocket, session and connector of `kraft.server.transport.client.connection`."""

    def __init__(self, end: StreamEnd) -> None:
        self._end = end

    async def send_bytes(self, data: bytes) -> None:
        if self._end.closed:
            raise ConnectionResetError("the link is closed")
        self._end.send(data)

    def get_extra_info(self, _name: str) -> None:
        """There is no kernel socket; `Streams` reports lost links."""

    def exception(self) -> None:
        """A simulated socket keeps no error."""

    async def ping(self) -> None:
        """Do nothing: simulated links need no keep-alive."""

    def abort(self) -> None:
        self._end.close()

    async def close(self) -> None:
        self._end.close()


class SimulatedConnection(WebSocketConnection):
    """A connection that receives each message directly, without waking a WebSocket reader."""

    def __init__(self, end: StreamEnd, url: URL, peer: Identity) -> None:
        socket = cast(Any, SimulatedSocket(end))
        super().__init__(socket, socket, socket, cast(Any, None), url, DEFAULT_LIMITS, peer)
        self._end = end

    async def _read(self) -> PeerError:
        ended: asyncio.Future[PeerError] = asyncio.get_running_loop().create_future()

        def received(data: bytes) -> None:
            if ended.done():
                return
            try:
                self._received(data)
            except ProtocolError as error:
                ended.set_result(error)

        def lost() -> None:
            if not ended.done():
                ended.set_result(PeerUnavailable("the link was lost"))

        self._end.receive(received, lost)
        return await ended


class SimulatedPeer(Peer):
    """A `Peer` that dials on a simulated network."""

    def __init__(
        self,
        streams: Streams,
        introduction: ProvenIdentity,
        peer_id: int,
        address: SocketAddress,
        on_up: Callable[[], None] | None = None,
        on_down: Callable[[], None] | None = None,
    ) -> None:
        super().__init__(
            introduction.node_id, "simulated", b"", peer_id, address, on_up=on_up, on_down=on_down
        )
        self._streams = streams
        self._introduction = introduction

    def configure(self, options: PeerOptions) -> SimulatedPeer:
        super().configure(options)
        return self

    async def _dial(self) -> PeerConnection:
        try:
            async with asyncio.timeout(DEFAULT_LIMITS.dead_after):
                end = await self._streams.connect(
                    self._introduction.node_id, self._address, self._introduction
                )
        except (TimeoutError, OSError) as error:
            raise PeerUnavailable(f"{self._address[0]}: {str(error) or 'timed out'}") from error
        url = URL.build(scheme="http", host=self._address[0], port=self._address[1])
        connection = SimulatedConnection(end, url, Identity(self._peer_id, "simulated"))
        pair = f"{self._introduction.incarnation} {self._peer_id}"  # the incarnation was drawn from the seed
        connection.has_channels = zlib.crc32(pair.encode()) % OLD_LINK_EVERY != 0
        connection.may_rest = connection.has_channels
        return connection


class SimulatedServer:
    """Accepts links from other nodes and dispatches their calls to `handlers`."""

    def __init__(self, on_bug: Callable[[BaseException], None], on_link: Callable[[Link], None]) -> None:
        self.handlers = Handlers(DEFAULT_LIMITS, on_bug)
        self._on_link = on_link
        self._links = 0
        self._ending: set[asyncio.Task[None]] = set()

    def accept(self, end: StreamEnd, introduction: ProvenIdentity) -> None:
        """See `Streams.listen`."""
        self._links += 1
        identity = Identity(introduction.node_id, "simulated", introduction.role, introduction.incarnation)
        link = Link(PeerSession(self._links.to_bytes(16, "big"), b"", identity), lambda: ended(abort=True))

        async def send(data: bytes) -> None:
            if end.closed:
                raise ConnectionResetError("the link is closed")
            end.send(data)

        outbox = SendQueue(send, DEFAULT_LIMITS.outgoing_bytes, lambda: ended(abort=True))
        dispatcher = LinkDispatcher(link, self.handlers, outbox)

        def received(data: bytes) -> None:
            try:
                dispatcher.received(data)
            except ProtocolError:
                ended(abort=True)

        def ended(*, abort: bool = False) -> None:
            if abort:
                if end.closed:
                    return
                end.close()
            outbox.close()
            task = asyncio.get_running_loop().create_task(link.ended(self.handlers.on_bug))
            self._ending.add(task)
            task.add_done_callback(self._ending.discard)

        self._on_link(link)
        end.receive(received, ended)
