"""Replica fetches with brokers before 0.5.0: one call at a time, instead of a stream.

The cores are those of streams. The links to such brokers are in `transport.before_0_5`. Drop both modules
with the first release that takes no rolling upgrade from a release before 0.5.0. The CBOR form of
`replication.fetches.fetch_messages` goes with them.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from math import inf
from typing import Any

from kafkawire.errors import ErrorCode, KafkaError
from kraft.process.clock import Clock
from kraft.server.broker.cluster.controller_client import ControllerClient
from kraft.server.broker.replication.fetch_streams import FetchSettings, apply_in_turns
from kraft.server.transport.client.client import Peer
from kraft.server.transport.errors import PeerError
from kraft.server.transport.messages import CallResult
from kraft.server.transport.server.link import Link
from logstore.disk.storage import StorageError
from logstore.log import LogSlice
from replication.fetches.fetch_messages import ReplicaFetch, ReplicaFetchReply
from replication.fetches.fetcher import ReplicaFetcher
from replication.fetches.sessions import ReplicaSession, ReplicaSessions
from replication.replicas import Replicas

FETCH = "replica.fetch"
NUDGE = "replica.nudge"
"""The notification by which a follower ends its waiting fetch early, to send a new request."""

BULK_FROM = 256 * 1024
"""Bytes of a reply after which the next fetch is a bulk call. On uvloop the WebSocket costs less CPU."""
RETRY_BULK_AFTER = 300.0
"""Seconds to fetch over the link after a failed bulk fetch. New connections may fail while a link works."""


class CallFetcher:
    """The follower's side. `compare` compares a fetch's logs, and returns the fetch to send."""

    def __init__(
        self,
        controller: ControllerClient,
        clock: Clock,
        settings: FetchSettings,
        compare: Callable[[ReplicaFetcher, Peer, ReplicaFetch], Awaitable[ReplicaFetch]],
    ) -> None:
        self._controller = controller
        self._clock = clock
        self._settings = settings
        self._compare = compare
        self._to_nudge: dict[int, tuple[Peer, int]] = {}
        """The link and session epoch of the fetch in flight to each leader, until that fetch is nudged."""
        self._reply_sizes: dict[int, int] = {}
        self._retry_bulk_at: dict[int, float] = {}

    def nudge(self, leader_id: int) -> None:
        """End the waiting fetch to a leader, if there is such a fetch."""
        if (waiting := self._to_nudge.pop(leader_id, None)) is not None:
            peer, session_epoch = waiting
            peer.notify(NUDGE, session_epoch)

    async def exchange(self, fetcher: ReplicaFetcher, peer: Peer) -> None:
        """Send one fetch, and apply its reply. Raises PeerError, KafkaError, StorageError."""
        settings, leader_id, now = self._settings, fetcher.leader_id, self._clock.monotonic
        wait_ms = round(settings.wait * 1000)
        max_bytes = min(settings.max_bytes, settings.partition_bytes)  # the leader knows only one limit
        request = fetcher.next_request(self._controller.broker_epoch, now(), wait_ms, max_bytes)
        if fetcher.uncompared:  # only logs of an earlier process
            request = await self._compare(fetcher, peer, request)
        bulk = (
            self._reply_sizes.get(leader_id, 0) >= BULK_FROM
            and isinstance(asyncio.get_running_loop(), asyncio.BaseEventLoop)
            and now() >= self._retry_bulk_at.get(leader_id, -inf)
        )
        self._to_nudge[leader_id] = (peer, request.session_epoch)
        try:
            timeout = settings.wait + settings.timeout
            result = await peer.call(FETCH, request.to_wire(), timeout=timeout, bulk=bulk)
        except PeerError:
            if bulk:
                self._retry_bulk_at[leader_id] = now() + RETRY_BULK_AFTER
            raise
        finally:
            self._to_nudge.pop(leader_id, None)
        payload = memoryview(result.payload)
        reply = ReplicaFetchReply.from_wire(result.value)
        await apply_in_turns(fetcher.apply_steps(reply, payload, now()), self._clock)
        self._reply_sizes[leader_id] = len(payload)


class FetchCallServer:
    """The leader's side, with at most one waiting call for each follower."""

    def __init__(
        self,
        sessions: ReplicaSessions,
        replicas: Replicas,
        clock: Clock,
        note_fetch: Callable[[Link, float], None],
        on_storage_failure: Callable[[BaseException], None],
    ) -> None:
        self._sessions = sessions
        self._replicas = replicas
        self._clock = clock
        self._note_fetch = note_fetch
        self._on_storage_failure = on_storage_failure
        self._waits: dict[int, _DelayedReply] = {}
        self._nudged: dict[int, object] = {}
        """Session epoch of each follower's last nudge. A nudge can overtake a bulk fetch."""

    def fetch(self, link: Link, value: Any) -> CallResult | asyncio.Future[CallResult]:
        """Handle `FETCH`: reply when there is something to send or the wait expires.

        Raises KafkaError, and StorageError if the leader's log is unreadable.
        """
        request = ReplicaFetch.from_wire(value)
        if request.replica_id != link.peer_id:
            raise KafkaError(ErrorCode.INVALID_REQUEST, "a replica fetch in another node's name")
        now = self._clock.monotonic()
        self._note_fetch(link, now)
        session = self._sessions.receive(request, self._replicas.up_to_date, now)
        # A follower nudges a fetch that it wants back at once. The nudge may arrive before the fetch.
        is_nudged = self._nudged.pop(link.peer_id, None) == request.session_epoch
        may_wait = request.wait_ms > 0 and not is_nudged
        collected = self.collect(session, request.max_bytes, may_wait=may_wait)
        if collected is not None:
            return _reply(*collected)
        if not may_wait:
            return _empty_reply(session)
        previous = self._waits.pop(request.replica_id, None)
        if previous is not None:
            previous.finish()
        wait = _DelayedReply(self, session, request)
        self._waits[request.replica_id] = wait
        return wait.future

    def collect(
        self, session: ReplicaSession, max_bytes: int, *, may_wait: bool
    ) -> tuple[ReplicaFetchReply, list[LogSlice]] | None:
        """See `ReplicaSession.collect`. Raises KafkaError for a session that has ended, StorageError."""
        if session.is_closed:
            raise KafkaError(ErrorCode.FETCH_SESSION_ID_NOT_FOUND)
        try:
            return session.collect(max_bytes, may_wait=may_wait)
        except StorageError as error:
            self._on_storage_failure(error)
            raise

    def nudge(self, link: Link, session_epoch: object) -> None:
        """Handle `NUDGE` for the fetch with this session epoch."""
        self._nudged[link.peer_id] = session_epoch
        wait = self._waits.pop(link.peer_id, None)
        if wait is not None:
            wait.finish()


class _DelayedReply:
    """A follower's fetch that waits for records. The session wakes it; its timer or a nudge finishes it."""

    __slots__ = ("_loop", "_max_bytes", "_scheduled", "_server", "_session", "_timer", "future")

    def __init__(self, server: FetchCallServer, session: ReplicaSession, request: ReplicaFetch) -> None:
        self._loop = asyncio.get_running_loop()
        self.future: asyncio.Future[CallResult] = self._loop.create_future()
        self._server = server
        self._session = session
        self._max_bytes = request.max_bytes
        self._scheduled = False
        self._timer = self._loop.call_later(request.wait_ms / 1000, self.finish)
        session.wake = self._wake
        self.future.add_done_callback(self._done)

    def _wake(self) -> None:
        # All appends of this pass of the loop share one reply.
        if not self._scheduled:
            self._scheduled = True
            self._loop.call_soon(self._try_complete)

    def _try_complete(self) -> None:
        self._scheduled = False
        if not self.future.done():
            self._complete(may_wait=True)

    def finish(self) -> None:
        """Reply now, even without records."""
        if not self.future.done():
            self._complete(may_wait=False)

    def _complete(self, *, may_wait: bool) -> None:
        """Reply with what the session has. If it has nothing, go on waiting or send an empty reply."""
        try:
            collected = self._server.collect(self._session, self._max_bytes, may_wait=may_wait)
        except (KafkaError, StorageError) as error:
            self.future.set_exception(error)
            return
        if collected is not None:
            self.future.set_result(_reply(*collected))
        elif not may_wait:
            self.future.set_result(_empty_reply(self._session))

    def _done(self, future: asyncio.Future[CallResult]) -> None:  # noqa: ARG002 - it is `self.future`
        self._timer.cancel()
        if self._session.wake == self._wake:
            self._session.wake = None


def _reply(reply: ReplicaFetchReply, slices: list[LogSlice]) -> CallResult:
    return CallResult(reply.to_wire(), slices)


def _empty_reply(session: ReplicaSession) -> CallResult:
    return CallResult(session.empty_reply().to_wire())
