"""The leader's side of a fetch stream: the replies to one follower's fetches, sent ahead of those fetches.

A follower that waited for each reply would copy one reply per round trip. On a stream the leader goes on from
where its last reply ended, within a window that the follower's fetches state:

1. Each fetch acknowledges records by its offsets, and counts the replies that the follower has applied.
2. A reply is in flight until a fetch counts it. Records in flight are not acknowledged.
3. Each fetch gets some reply within its wait. The follower answers each reply with a fetch.

A stream has one session, and ends with that session. Fetches and replies arrive in order, or the stream ends.

After an empty reply, a follower on a resting link asks for `RESTING_WAIT`. Records are sent at once as ever.
So that offsets and throttled records are not late either, the long wait holds only while the session is
settled. Otherwise the leader replies within its own `replica.fetch.wait.max.ms`.
"""

from collections import deque
from math import inf
from typing import Final

from kafkawire.errors import ErrorCode, KafkaError
from logstore.log import LogSlice
from replication.fetches.backlog_window import BacklogWindow
from replication.fetches.fetch_messages import MAX_REPLIES, NEW_SESSION, ReplicaFetchReply, StreamFetch
from replication.fetches.sessions import Lookup, ReplicaSession, ReplicaSessions

REPLY_BYTES = 1 << 20  # not Final: a simulation lowers it
"""Bytes of records in one reply. Larger replies cost more CPU for each byte, and block the event loop."""
RESTING_WAIT: Final = 20.0
"""Seconds between the fetches of an idle follower in a large cluster."""
SPACING: Final = 0.005
"""Seconds for which new records wait for the fetch that answers the last reply.

With a low latency that fetch arrives first, so under load the records of one round trip share a reply. With a
high latency the replies follow each other at this interval, and the link stays full.
"""
CONGESTED_SPACING: Final = 0.02
"""Seconds between the replies of a leader whose clients queue for their turns.

Each reply costs both brokers a read, a write and a fetch for each of its partitions. With a saturated leader,
fewer and larger replies save the clients more time than they add.
"""


class ReplyStream:
    """Decides when a follower gets a reply.

    The shell calls `next_reply` after `receive`, when the session wakes it, and at `wake_at`.
    """

    def __init__(self, sessions: ReplicaSessions, lookup: Lookup, usual_wait: float = inf) -> None:
        self.session: ReplicaSession | None = None
        self.wake_at = inf
        """The time for the next call of `next_reply`, in monotonic seconds."""
        self._sessions = sessions
        self._lookup = lookup
        self._max_bytes = 0
        self._partition_bytes = 0
        self._max_replies = 0
        """The limits of the latest fetch. The fetch itself is not kept, since it may list all partitions."""
        self._reply_by = inf
        """The end of the wait of the fetches since the last reply."""
        self._usual_wait = usual_wait
        self._usual_reply_by = inf
        """The same for a wait of `usual_wait` seconds."""
        self._in_flight: deque[int] = deque()
        """Bytes of records in each reply in flight, oldest first."""
        self._bytes_in_flight = 0
        self._drained_at = -inf
        """The time of the last reply, if that reply had all news."""
        self._replies = 0
        self._backlog = BacklogWindow()

    def receive(self, request: StreamFetch, now: float) -> ReplicaSession:
        """Take a fetch. Raises KafkaError, which ends the stream."""
        session = self.session
        in_flight = self._in_flight
        expected_id = NEW_SESSION if session is None else session.session_id
        if request.session_id != expected_id:
            raise KafkaError(ErrorCode.FETCH_SESSION_ID_NOT_FOUND)
        if not 0 <= request.applied <= len(in_flight):
            raise KafkaError(ErrorCode.INVALID_REQUEST, "a fetch counts replies that were not sent")
        for _ in range(request.applied):
            self._bytes_in_flight -= in_flight.popleft()
        self._max_bytes = request.max_bytes
        self._max_replies = request.max_replies
        self._partition_bytes = request.partition_bytes
        reply_by = now + request.wait_ms / 1000
        self._reply_by = min(self._reply_by, reply_by)
        if self._usual_reply_by == inf:
            self._usual_reply_by = now + self._usual_wait
        session = self._sessions.receive(request, self._lookup, now)
        self.session = session
        if self._backlog.in_flight:
            self._backlog.note_applied(self._replies - len(in_flight), now)
            session.is_link_full = self._backlog.is_full
        return session

    def next_reply(
        self, now: float, *, is_congested: bool = False
    ) -> tuple[ReplicaFetchReply, list[LogSlice]] | None:
        """The reply to send now, if any. Raises KafkaError if the session has ended, StorageError."""
        session = self.session
        if session is None:
            return None
        if session.is_closed:
            raise KafkaError(ErrorCode.FETCH_SESSION_ID_NOT_FOUND)
        if self._usual_reply_by < self._reply_by:
            session.is_resting = session.is_settled
            if not session.is_resting:
                self._reply_by = self._usual_reply_by
        self.wake_at = self._reply_by
        may_wait = now < self._reply_by
        if may_wait and not session.has_news:
            return None
        if self._in_flight and not self._has_room():
            self.wake_at = inf  # a fetch will come for each reply in flight
            return None
        if may_wait and (self._in_flight or is_congested):
            spaced_until = self._drained_at + (CONGESTED_SPACING if is_congested else SPACING)
            if now < spaced_until:
                self.wake_at = min(spaced_until, self._reply_by)
                return None
        room = min(self._max_bytes, REPLY_BYTES)
        backlog_before = session.backlog_bytes
        collected = session.collect(room, self._partition_bytes, may_wait=may_wait)
        if collected is None:
            if may_wait:
                return None
            collected = session.empty_reply(), []
        size = 0
        _, slices = collected
        for records in slices:
            size += records.size
        self._in_flight.append(size)
        self._bytes_in_flight += size
        self._replies += 1
        is_mostly_backlog = session.backlog_bytes - backlog_before > REPLY_BYTES // 2
        if is_mostly_backlog:
            self._backlog.note_sent(self._replies, now)
            session.is_link_full = self._backlog.is_full
        self._reply_by = inf
        self._usual_reply_by = inf
        session.is_resting = False
        if session.has_news:  # the reply was full
            self._drained_at = -inf
            self.wake_at = now
        else:
            self._drained_at = now
            self.wake_at = inf
        return collected

    def _has_room(self) -> bool:
        """Whether the window takes one more reply of the usual size."""
        return (
            len(self._in_flight) < min(self._max_replies, MAX_REPLIES)
            and self._bytes_in_flight + REPLY_BYTES <= self._max_bytes
        )
