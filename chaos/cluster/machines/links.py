"""The real inter-node transport over simulated connections.

Only the handshake and the keep-alive are omitted. `kraft.server.transport` itself encodes and frames
messages, and multiplexes, answers, times out and cancels calls, streams and channels.
"""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, cast

from yarl import URL

from chaos.cluster.machines.streams import SocketAddress, StreamEnd, Streams, StreamTransport
from kraft.server.transport.client.client import Peer, PeerOptions
from kraft.server.transport.client.connection import PeerConnection
from kraft.server.transport.errors import PeerUnavailable, ProtocolError
from kraft.server.transport.frames import FramedSocket
from kraft.server.transport.handshake import Identity, PeerSession
from kraft.server.transport.limits import DEFAULT_LIMITS
from kraft.server.transport.server.dispatcher import LinkDispatcher
from kraft.server.transport.server.handlers import Handlers
from kraft.server.transport.server.link import Link


@dataclass(frozen=True, slots=True)
class ProvenIdentity:
    """The identity that each side proves in a real handshake."""

    node_id: int
    role: str
    incarnation: str


class UpgradedConnection(asyncio.BufferedProtocol):
    """Replaces aiohttp's WebSocket, session and connector, which own a link until its frames take over."""

    def __init__(self, end: StreamEnd) -> None:
        self.latest = StreamTransport(end, self, ("", 0))

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        cast(StreamTransport, transport).pause_reading()

    def get_extra_info(self, _name: str) -> None:
        """There is no kernel socket; `Streams` reports lost links."""

    def exception(self) -> None:
        """A simulated socket keeps no error."""

    def abort(self) -> None:
        self.latest.abort()

    async def close(self) -> None:
        self.latest.close()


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
        upgraded = cast(Any, UpgradedConnection(end))
        peer = Identity(self._peer_id, "simulated")
        connection = PeerConnection(upgraded, upgraded, upgraded, url, DEFAULT_LIMITS, peer)
        connection.may_rest = True
        return connection


class SimulatedServer:
    """Accepts links from other nodes and dispatches their calls to `handlers`."""

    def __init__(self, on_bug: Callable[[BaseException], None], on_link: Callable[[Link], None]) -> None:
        self.handlers = Handlers(DEFAULT_LIMITS, on_bug)
        self._on_link = on_link
        self._links = 0
        self._serving: set[asyncio.Task[None]] = set()

    def accept(self, end: StreamEnd, introduction: ProvenIdentity) -> None:
        """See `Streams.listen`."""
        self._links += 1
        identity = Identity(introduction.node_id, "simulated", introduction.role, introduction.incarnation)
        session = PeerSession(self._links.to_bytes(16, "big"), b"", identity)
        task = asyncio.get_running_loop().create_task(self._serve(UpgradedConnection(end), session))
        self._serving.add(task)
        task.add_done_callback(self._serving.discard)

    async def _serve(self, connection: UpgradedConnection, session: PeerSession) -> None:
        link = Link(session, connection.abort)
        max_frame = DEFAULT_LIMITS.frame_for(session.client.incarnation)
        frames = FramedSocket(connection.latest, max_frame, DEFAULT_LIMITS.outgoing_bytes, connection.abort)
        try:
            self._on_link(link)
            frames.start(LinkDispatcher(link, self.handlers, frames).received, sends_first=False)
            await frames.ended()
        except ProtocolError:
            pass  # the link ends, and its client dials again
        except Exception as error:  # noqa: BLE001 - the root of everything that comes over one link
            self.handlers.on_bug(error)
        frames.close()
        connection.abort()
        await link.ended(self.handlers.on_bug)
