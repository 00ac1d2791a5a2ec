"""A fetch stream between simulated brokers: `broker.replication.fetch_streams` without asyncio."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from math import inf

from chaos.replication.process import Process
from kafkawire.errors import KafkaError
from logstore.disk.storage import StorageError
from logstore.log import LogSlice
from replication.fetches.fetch_messages import ReplicaFetchReply, StreamFetch
from replication.fetches.fetcher import ReplicaFetcher
from replication.fetches.streams import REPLY_BYTES, ReplyStream

WAIT = 0.3
TIMEOUT = 0.5


class ModelStream:
    """Both ends of one stream. `on_end` is called in the follower when the stream has failed.

    Messages keep their order. After a lost message nothing more arrives in its direction, as on a TCP
    connection that is about to time out.
    """

    def __init__(
        self,
        follower: Process,
        fetcher: ReplicaFetcher,
        leader: Process,
        replies: ReplyStream,
        on_end: Callable[[], None],
    ) -> None:
        self._follower = follower
        self._fetcher = fetcher
        self._leader = leader
        self._replies = replies
        self._on_end = on_end
        self._window = follower.cluster.rng.choice((REPLY_BYTES, REPLY_BYTES + 500, 10 * REPLY_BYTES))
        self._lane = follower.cluster.rng.getrandbits(60)
        self._sent = {follower: 0, leader: 0}
        self._arrived = {follower: 0, leader: 0}
        self._is_followed = self._is_served = True
        self._unanswered_since = self._timer_at = inf
        self._is_watched = False

    def _send(self, source: Process, target: Process, deliver: Callable[..., object], *args: object) -> None:
        number = self._sent[source]
        self._sent[source] += 1

        def arrive() -> None:
            if number == self._arrived[source]:
                self._arrived[source] += 1
                deliver(*args)

        source.cluster.links.send(
            source.broker_id, target.broker_id, target.enter, arrive, lane=(self._lane, source.broker_id)
        )

    # -- the follower -----------------------------------------------------------------------------

    def changed(self) -> None:
        """Send the fetcher's changes, if there are any."""
        if self._is_followed and self._fetcher.has_changes and self._fetcher.may_fetch:
            self._fetch()

    def _fetch(self) -> None:
        process, fetcher = self._follower, self._fetcher
        if not fetcher.partitions and not fetcher.has_changes:
            return
        size = process.cluster.settings.shape.fetch_bytes
        request = fetcher.next_on_stream(
            process.broker_epoch, process.now, round(WAIT * 1000), self._window, size
        )
        self._send(process, self._leader, self._serve, request)
        self._unanswered_since = min(self._unanswered_since, process.now)
        if not self._is_watched:
            self._watch()

    def _watch(self) -> None:
        left = self._unanswered_since + WAIT + TIMEOUT - self._follower.now
        self._is_watched = left < inf
        if left <= 1e-9:
            self._end()
        elif self._is_watched and self._is_followed:
            self._follower.later(left, self._watch)

    def _apply(self, reply: ReplicaFetchReply, slices: Sequence[LogSlice], content: bytes | None) -> None:
        """Handle a reply. With `content` None, records are read only now, as a reply in parts may do."""
        if not self._is_followed:
            return
        self._unanswered_since = inf
        try:
            if content is None:
                content = b"".join(records.bytes() for records in slices)
        except (StorageError, ValueError):  # the leader is dead, or has closed the file
            self._end()
            return
        try:
            self._fetcher.apply(reply, memoryview(content), self._follower.now)
        except KafkaError:
            self._end()
            return
        self._fetch()

    def _end(self) -> None:
        if self._is_followed:
            self._is_followed = False
            self._on_end()

    # -- the leader -------------------------------------------------------------------------------

    def _serve(self, request: StreamFetch) -> None:
        if not self._is_served:
            return
        try:
            self._replies.receive(request, self._leader.now).wake = self._wake
        except KafkaError:
            self._refuse()
        else:
            self._reply()

    def _wake(self) -> None:
        self._wake_at(self._leader.now)

    def _wake_at(self, when: float) -> None:
        def woken() -> None:
            if self._timer_at == when:
                self._timer_at = inf
                self._reply(max(when, self._leader.now))  # the sum of the timer may be rounded down

        if when < self._timer_at:
            self._timer_at = when
            self._leader.later(max(0.0, when - self._leader.now), woken)

    def _reply(self, now: float | None = None) -> None:
        if not self._is_served:
            return
        leader = self._leader
        try:
            collected = self._replies.next_reply(leader.now if now is None else now)
        except KafkaError:
            self._refuse()
            return
        if collected is not None:
            is_read_now = leader.cluster.rng.random() < 0.8
            content = b"".join(records.bytes() for records in collected[1]) if is_read_now else None
            self._send(leader, self._follower, self._apply, *collected, content)
        self._wake_at(self._replies.wake_at)

    def _refuse(self) -> None:
        self._is_served = False
        self._send(self._leader, self._follower, self._end)
