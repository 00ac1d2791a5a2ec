"""Replica fetches between simulated brokers: `broker.replication.fetcher_manager` without asyncio.

Most sessions are streams (see `streaming`). The others consist of calls, as with a broker before 0.5.0.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from chaos.replication.process import Process
from chaos.replication.streaming import TIMEOUT, WAIT, ModelStream
from chaos.simulation.virtual_time import Timer
from kafkawire.errors import ErrorCode, KafkaError
from logstore.disk.storage import StorageError
from logstore.log import LogSlice
from metadata.image import MetadataImage
from replication.fetches.fetch_messages import ReplicaFetch, ReplicaFetchReply
from replication.fetches.fetcher import ReplicaFetcher
from replication.fetches.sessions import ReplicaSession, ReplicaSessions
from replication.fetches.streams import ReplyStream

RETRY = 0.05
STREAMS = 0.75
"""The share of sessions that are streams."""

Collected = tuple[ReplicaFetchReply, Sequence[LogSlice]]
OnReply = Callable[[Collected | KafkaError], None]


class _Loop:
    """The fetches from one leader; `token` numbers them."""

    __slots__ = ("backing_off", "fetcher", "has_session", "stream", "timer", "token", "waiting")

    def __init__(self, fetcher: ReplicaFetcher) -> None:
        self.fetcher = fetcher
        self.token = 0
        self.has_session = False
        self.stream: ModelStream | None = None
        self.waiting = False
        self.backing_off = False
        self.timer: Timer | None = None


class ModelFollowerLoops:
    """Fetches from each leader that this broker follows.

    `server` looks up a live broker's fetch server.
    """

    def __init__(self, process: Process, server: Callable[[int], ModelFetchServer | None]) -> None:
        self._process = process
        self._server = server
        self._loops: dict[int, _Loop] = {}

    def changed(self, fetcher: ReplicaFetcher) -> None:
        """Called when a fetcher's request has changed."""
        loop = self._loops.get(fetcher.leader_id)
        if loop is None:
            loop = self._loops[fetcher.leader_id] = _Loop(fetcher)
        if not loop.waiting:
            self._process.later(0.0, self._send_fetch, loop)
            return
        leader = self._server(fetcher.leader_id)
        if leader is not None:
            broker_id = self._process.broker_id
            self._process.cluster.links.send(
                broker_id, fetcher.leader_id, leader.process.enter, leader.nudge, broker_id
            )

    def _send_fetch(self, loop: _Loop) -> None:
        fetcher = loop.fetcher
        if loop.waiting or loop.backing_off or not (fetcher.partitions or fetcher.has_changes):
            return
        process = self._process
        cluster = process.cluster
        if not loop.has_session:
            self._begin_session(loop)
        if loop.stream is not None:
            loop.stream.changed()
            return
        size = cluster.settings.shape.fetch_bytes
        request = fetcher.next_request(process.broker_epoch, process.now, round(WAIT * 1000), size)
        loop.token += 1
        loop.waiting = True
        loop.timer = cluster.queue.call_at(
            process.now + WAIT + TIMEOUT, process.enter, self._failed, loop, loop.token
        )
        cluster.links.send(process.broker_id, fetcher.leader_id, self._arrive, loop, loop.token, request)

    def _begin_session(self, loop: _Loop) -> None:
        def ended() -> None:
            loop.fetcher.reset()
            self._back_off(loop)

        loop.has_session = True
        leader = self._server(loop.fetcher.leader_id)
        if leader is not None and self._process.cluster.rng.random() < STREAMS:
            loop.stream = ModelStream(self._process, loop.fetcher, leader.process, leader.new_stream(), ended)

    def _arrive(self, loop: _Loop, token: int, request: ReplicaFetch) -> None:
        """The request reaches the leader's machine."""
        process = self._process
        links = process.cluster.links
        leader_id = loop.fetcher.leader_id
        leader = self._server(leader_id)
        if leader is None:
            links.send(leader_id, process.broker_id, process.enter, self._failed, loop, token)
            return

        def send_reply(outcome: Collected | KafkaError) -> None:
            content: bytes | None = None
            if not isinstance(outcome, KafkaError) and process.cluster.rng.random() < 0.8:
                content = b"".join(records.bytes() for records in outcome[1])
            links.send(
                leader_id, process.broker_id, process.enter, self._on_reply, loop, token, outcome, content
            )

        leader.process.enter(leader.fetch, request, send_reply)

    def _on_reply(
        self, loop: _Loop, token: int, outcome: Collected | KafkaError, content: bytes | None
    ) -> None:
        """Handle a reply. With `content` None, records are read only now, as sendfile may do."""
        if token != loop.token or not loop.waiting:
            return
        if isinstance(outcome, KafkaError):
            self._failed(loop, token)
            return
        reply, slices = outcome
        try:
            if content is None:
                content = b"".join(records.bytes() for records in slices)
        except (StorageError, ValueError):  # the leader is dead, or has closed the file
            self._failed(loop, token)
            return
        self._end(loop)
        try:
            loop.fetcher.apply(reply, memoryview(content), self._process.now)
        except KafkaError:
            loop.fetcher.reset()
            self._back_off(loop)
            return
        self._send_fetch(loop)

    def _failed(self, loop: _Loop, token: int) -> None:
        if token == loop.token and loop.waiting:
            self._end(loop)
            loop.fetcher.reset()
            self._back_off(loop)

    def _end(self, loop: _Loop) -> None:
        loop.waiting = False
        if loop.timer is not None:
            loop.timer.cancel()

    def _back_off(self, loop: _Loop) -> None:
        loop.backing_off, loop.has_session, loop.stream = True, False, None
        self._process.later(RETRY, self._end_backoff, loop)

    def _end_backoff(self, loop: _Loop) -> None:
        loop.backing_off = False
        self._send_fetch(loop)


class ModelFetchServer:
    """Answers the followers of the partitions that this broker leads."""

    def __init__(self, process: Process) -> None:
        self.process = process
        self._sessions = ReplicaSessions(process.cluster.rng.getrandbits(30))
        self._waits: dict[int, _Wait] = {}

    def new_stream(self) -> ReplyStream:
        """The leader's core of a new stream."""
        return ReplyStream(self._sessions, self.process.replicas.by_key)

    def fetch(self, request: ReplicaFetch, send_reply: OnReply) -> None:
        """Reply at once if there is data, otherwise when data arrives or the wait expires."""
        process = self.process
        try:
            session = self._sessions.receive(request, process.replicas.by_key, process.now)
        except KafkaError as error:
            send_reply(error)
            return
        collected = session.collect(request.max_bytes, may_wait=request.wait_ms > 0)
        if collected is not None:
            send_reply(collected)
            return
        previous = self._waits.pop(request.replica_id, None)
        if previous is not None:
            previous.finish()
        self._waits[request.replica_id] = _Wait(process, self._sessions, session, request, send_reply)

    def nudge(self, replica_id: int) -> None:
        """Called when a follower's request has changed."""
        wait = self._waits.pop(replica_id, None)
        if wait is not None:
            wait.finish()

    def forget_missing(self, image: MetadataImage) -> None:
        self._sessions.retain(tuple(image.brokers))


class _Wait:
    """A follower's fetch that waits for records."""

    def __init__(
        self,
        process: Process,
        sessions: ReplicaSessions,
        session: ReplicaSession,
        request: ReplicaFetch,
        send_reply: OnReply,
    ) -> None:
        self._process = process
        self._sessions = sessions
        self._session = session
        self._max_bytes = request.max_bytes
        self._send_reply: OnReply | None = send_reply
        self._scheduled = False
        session.wake = self._wake
        process.later(request.wait_ms / 1000, self.finish)

    def _wake(self) -> None:
        if not self._scheduled:
            self._scheduled = True
            self._process.later(0.0, self._retry)

    def _retry(self) -> None:
        self._scheduled = False
        self._try(may_wait=True)

    def finish(self) -> None:
        """Reply now with the available records."""
        self._try(may_wait=False)

    def _try(self, *, may_wait: bool) -> None:
        send_reply = self._send_reply
        if send_reply is None:
            return
        if self._sessions.of(self._session.replica_id) is not self._session:
            self._done()
            send_reply(KafkaError(ErrorCode.FETCH_SESSION_ID_NOT_FOUND))
            return
        collected = self._session.collect(self._max_bytes, may_wait=may_wait)
        if collected is None and may_wait:
            return
        self._done()
        send_reply(collected or (self._session.empty_reply(), ()))

    def _done(self) -> None:
        self._send_reply = None
        if self._session.wake == self._wake:
            self._session.wake = None
