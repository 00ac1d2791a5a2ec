"""The server's view of one connected peer."""

import asyncio
from collections.abc import Callable
from typing import Any

from kraft.process.events import Events
from kraft.server.transport.bug_log import BugLog
from kraft.server.transport.handshake import PeerSession

_LOG = BugLog(Events("transport"))


class Link:
    """The server side of an authenticated connection.

    The link closes on `close`, or when the peer disconnects, dies, is silent for `Limits.dead_after`,
    violates the protocol or stops reading.
    """

    def __init__(self, session: PeerSession, abort: Callable[[], None]) -> None:
        self._session = session
        self._abort = abort
        self._callbacks: list[Callable[[], None]] = []
        self._owned: set[asyncio.Future[Any]] = set()
        self._closed = False

    @property
    def peer_id(self) -> int:
        """The peer's authenticated node id."""
        return self._session.client.node_id

    @property
    def peer_role(self) -> str:
        """The role that the peer stated, for example `broker`."""
        return self._session.client.role

    @property
    def peer_incarnation(self) -> str:
        """The peer's incarnation, in hexadecimal; empty if the peer sent none."""
        return self._session.client.incarnation

    @property
    def session_id(self) -> str:
        """Unique for each link, in hexadecimal."""
        return self._session.id.hex()

    @property
    def session(self) -> PeerSession:
        """The session that has authenticated this link."""
        return self._session

    @property
    def closed(self) -> bool:
        """True from the moment that the callbacks of `on_close` are called."""
        return self._closed

    def on_close(self, callback: Callable[[], None]) -> None:
        """Call back once when the link closes; at once if it is closed already."""
        if self._closed:
            callback()
        else:
            self._callbacks.append(callback)

    def close(self) -> None:
        """Abort the connection. The callbacks run once the event loop notices."""
        self._abort()

    def own(self, work: asyncio.Future[Any]) -> None:
        """Cancel this task if the link closes before the task is done."""
        if self._closed:
            work.cancel()
            return
        self._owned.add(work)
        work.add_done_callback(self._owned.discard)

    async def ended(self, on_bug: Callable[[BaseException], None] = _LOG) -> None:
        """Run the close callbacks, then cancel and await the link's tasks. For the server only.

        A failing callback is reported to `on_bug`. The remaining callbacks still run.
        """
        self._closed = True
        callbacks = self._callbacks
        self._callbacks = []
        for callback in callbacks:
            try:
                callback()
            except Exception as error:  # noqa: BLE001 - the remaining callbacks must run
                on_bug(error)
        owned = list(self._owned)
        for work in owned:
            work.cancel()
        if owned:
            await asyncio.wait(owned)

    def __repr__(self) -> str:
        return f"<Link to node {self.peer_id} ({self.peer_role}){' closed' if self._closed else ''}>"
