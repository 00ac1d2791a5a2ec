"""Serves replica fetches: on a stream, or as calls for brokers before 0.5.0, with one waiting call each."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from typing import Any

from kafkawire.errors import ErrorCode, KafkaError
from kraft.process.clock import Clock
from kraft.server.broker.replication.fetch_streams import StreamSender
from kraft.server.stepping.pace import in_turns
from kraft.server.transport.messages import CallResult
from kraft.server.transport.server.channel import ServedChannel
from kraft.server.transport.server.link import Link
from logstore.disk.storage import StorageError
from logstore.log import LogSlice
from replication.fetches.fetch_messages import ReplicaFetch, ReplicaFetchReply, decode_as
from replication.fetches.sessions import ReplicaSession, ReplicaSessions
from replication.fetches.streams import ReplyStream
from replication.replicas import Replicas
from replication.reused_epochs import ComparedBatch, leader_checksum


class FetchServer:
    """Answers the followers of the partitions that this broker leads."""

    def __init__(
        self,
        replicas: Replicas,
        clock: Clock,
        first_session_id: int,
        on_storage_failure: Callable[[BaseException], None],
        on_presence: Callable[[int, bool], None] = lambda _follower, _present: None,
    ) -> None:
        self._replicas = replicas
        self._clock = clock
        self.fetched_at: dict[int, float] = {}
        """The time of each follower's last fetch."""
        self._links: dict[int, Link] = {}
        """The open link of each follower's last fetch."""
        self._on_presence = on_presence
        """Called with True before a follower's first fetch on a link, and with False when the link closes."""
        self._sessions = ReplicaSessions(first_session_id)
        self._on_storage_failure = on_storage_failure
        self._waits: dict[int, _DelayedReply] = {}
        self._nudged: dict[int, object] = {}
        """Session epoch of each follower's last nudge. A nudge can overtake a bulk fetch."""

    def stream(self, check_registered: Callable[[Link], None], channel: ServedChannel) -> StreamSender:
        """Handle `STREAM`. Registrations change, so `check_registered` is asked at each fetch."""

        def admit(link: Link, now: float) -> None:
            check_registered(link)
            self._note_fetch(link, now)

        stream = ReplyStream(self._sessions, self._replicas.up_to_date)
        return StreamSender(channel, stream, self._clock, admit, self._on_storage_failure)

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

    def _note_fetch(self, link: Link, now: float) -> None:
        follower = link.peer_id
        self.fetched_at[follower] = now
        if self._links.get(follower) is not link:
            self._watch(link)

    def _watch(self, link: Link) -> None:
        """Count a follower as present for as long as this link is open."""
        follower = link.peer_id

        def closed() -> None:
            if self._links.get(follower) is link:
                del self._links[follower]
                self._on_presence(follower, False)

        self._links[follower] = link
        self._on_presence(follower, True)
        link.on_close(closed)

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

    async def checksums(self, _link: Link, value: Any) -> CallResult:
        """Handle `CHECKSUMS`. Raises KafkaError for a malformed request, StorageError."""
        found = []
        try:
            async for batch in in_turns(decode_as(value, list[ComparedBatch]), self._clock):
                leader = self._replicas.up_to_date((batch.topic_id, batch.partition))
                found.append(leader_checksum(leader, batch))
        except StorageError as error:
            self._on_storage_failure(error)
            raise
        return CallResult(found)

    def nudge(self, link: Link, session_epoch: object) -> None:
        """Handle `NUDGE` for the fetch with this session epoch."""
        self._nudged[link.peer_id] = session_epoch
        wait = self._waits.pop(link.peer_id, None)
        if wait is not None:
            wait.finish()

    def forget_missing(self, brokers: Mapping[int, object]) -> None:
        """End the sessions of brokers that are not registered any more."""
        self._sessions.retain(tuple(brokers))


class _DelayedReply:
    """A follower's fetch that waits for records. The session wakes it; its timer or a nudge finishes it."""

    __slots__ = ("_loop", "_max_bytes", "_scheduled", "_server", "_session", "_timer", "future")

    def __init__(self, server: FetchServer, session: ReplicaSession, request: ReplicaFetch) -> None:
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
