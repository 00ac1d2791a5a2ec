"""Incremental fetch sessions of clients (KIP-227): a request lists only the partitions that changed.

Epoch 0 opens a session, -1 closes it, and every other epoch must be the next number. A session without
partitions is dropped. A full cache evicts as Kafka's `FetchSessionCache` does:

1. the least recently used session, if it was idle for EVICTION_AFTER;
2. else the smallest session older than EVICTION_AFTER, in favour of a larger session.

Without an eviction the client gets full responses with session id 0, so active clients do not evict each
other. `max_sessions` of 0 disables sessions.
"""

from bisect import bisect_left, insort
from collections.abc import Sequence
from itertools import chain
from operator import attrgetter

from kafkawire.codec.primitives import TopicRef
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.fetch import MAX_PARTITIONS, FetchPartition, FetchRequest, FetchResult
from kraft.server.broker.handlers.records.fetched import is_urgent
from kraft.server.broker.handlers.records.quiet_partitions import QuietPartitions, WantedPartitions
from metadata.controller.topics.topic_names import MAX_NAME_LENGTH
from metadata.image import TopicsImage
from replication.partition import LocalReplica

EVICTION_AFTER = 120.0
"""Seconds (Kafka's MIN_INCREMENTAL_FETCH_SESSION_EVICTION_MS)."""
MAX_CACHED_PARTITIONS = 500_000
"""Partitions of all sessions together. Sessions outlive their clients, and each partition takes memory."""
WIDE_ABOVE = 32
"""Size above which a session skips its quiet partitions. Smaller ones gain more from `fetch_coalescing`."""
SESSIONLESS = 0
OPENING_EPOCH = 0
CLOSING_EPOCH = -1
_LAST_EPOCH = 2**31 - 1
_NOT_LISTED = -1


def by_partition(parts: Sequence[FetchPartition]) -> WantedPartitions:
    """The entries of a request by topic and partition. The last entry of a repeated partition wins."""
    return {(part.topic, part.partition): part for part in parts}


class FetchSession:
    """A consumer's partitions and their last reported state. With id 0 the session is not cached."""

    def __init__(self, fetch: FetchRequest, wanted: WantedPartitions) -> None:
        self.session_id = SESSIONLESS
        self.epoch = 1
        self.last_used = 0.0
        """The time of the last request, in monotonic seconds."""
        self.created = 0.0
        self.owner = ""
        """The principal that opened the session. Its responses would show other principals hidden topics."""
        self.listed_size = _NOT_LISTED
        """The size under which `FetchSessionCache` lists this session as evictable."""
        self.topic_ids = fetch.topic_ids
        """Whether the client uses topic ids, which must not change within a session."""
        self._wanted = wanted
        """The partitions that are not quiet, in the order in which they are served."""
        self.quiet: QuietPartitions | None = None
        """None unless the session is cached and wide."""
        self._reported: dict[tuple[TopicRef, int], tuple[int, int]] = {}
        self._opening = True
        self.names: dict[TopicRef, str] = {}
        """The names that topics had when the client first used their ids."""

    @property
    def size(self) -> int:
        """The number of partitions."""
        return len(self._wanted) + (0 if self.quiet is None else len(self.quiet.parts))

    def note_names(self, parts: Sequence[FetchPartition], topics: TopicsImage) -> None:
        """Remember the current names of the topics that the request adds."""
        if self.session_id != SESSIONLESS:
            for part in parts:
                if part.topic not in self.names and (topic := topics.find(part.topic)) is not None:
                    self.names[part.topic] = topic.name

    def amend(self, fetch: FetchRequest, wanted: WantedPartitions | None) -> None:
        """Apply the changes of the next request."""
        quiet: WantedPartitions = {}
        if self.quiet is not None:
            self.quiet.end_fetch()
            quiet = self.quiet.parts
            for key in chain(fetch.forgotten, wanted or by_partition(fetch.partitions)):
                quiet.pop(key, None)
        for key in fetch.forgotten:
            self._wanted.pop(key, None)
            self._reported.pop(key, None)
        if fetch.forgotten and self.names:
            kept = {topic for topic, _ in chain(self._wanted, quiet)}
            self.names = {topic: name for topic, name in self.names.items() if topic in kept}
        if wanted is None:
            for part in fetch.partitions:
                self._wanted[(part.topic, part.partition)] = part
        else:
            self._wanted |= wanted
        self.epoch = 1 if self.epoch == _LAST_EPOCH else self.epoch + 1
        self._opening = False
        self.adapt_to_size()

    def adapt_to_size(self) -> None:
        """Begin or cease to skip quiet partitions."""
        if self.size <= WIDE_ABOVE:
            self.stop_watching()
        elif self.quiet is None:
            self.quiet = QuietPartitions(self._wanted)

    def stop_watching(self) -> None:
        """Let fetches read all partitions."""
        if self.quiet is not None:
            self.quiet.reset()
            self.quiet = None

    def wanted(self) -> list[FetchPartition]:
        """The partitions that are not quiet."""
        return list(self._wanted.values())

    def note_idle(self, wanted: Sequence[FetchPartition], result: FetchResult, replica: LocalReplica) -> None:
        """Make a partition quiet, if the current fetch has just found nothing that is new to the client.

        `wanted` identifies the fetch. The results of the first fetch count as known, because the client
        learns the session's id only together with them.
        """
        key = (result.topic, result.partition)
        state = (result.high_watermark, result.log_start_offset)
        is_known = self._opening or self._reported.get(key) == state
        if is_known and self.quiet is not None and self.quiet.fetching is wanted:
            self.quiet.add(key, replica)

    def select_results(self, results: Sequence[FetchResult]) -> list[FetchResult]:
        """Select the results to send: all in the first response, later only changed partitions."""
        selected = []
        for result in results:
            key = (result.topic, result.partition)
            state = (result.high_watermark, result.log_start_offset)
            if self._opening or result.records.size or self._reported.get(key) != state or is_urgent(result):
                selected.append(result)
            if self.session_id != SESSIONLESS:
                self._reported[key] = state
                if result.records.size:
                    # A served partition moves to the end, so that busy partitions starve no others.
                    part = self._wanted.pop(key, None)
                    if part is not None:
                        self._wanted[key] = part
        return selected


def _is_cacheable(fetch: FetchRequest) -> bool:
    """Whether all topic names have a legal length. The cache counts partitions, not bytes."""
    return max(map(len, map(attrgetter("topic"), fetch.partitions)), default=0) <= MAX_NAME_LENGTH


class FetchSessionCache:
    """The sessions of one broker. Ids start at `first_id`, which differs between starts to avoid reuse."""

    def __init__(self, max_sessions: int, first_id: int, max_partitions: int = MAX_CACHED_PARTITIONS) -> None:
        self._max = max_sessions
        self._max_partitions = max_partitions
        self._room = max_partitions
        """Partitions that may still be cached."""
        self._next_id = max(1, first_id % (2**31 - 1))
        self._sessions: dict[int, FetchSession] = {}
        self._by_size: list[tuple[int, int]] = []
        """(partitions, id) of the sessions that are old enough to be evicted by larger sessions."""
        self.evictions = 0

    def __len__(self) -> int:
        return len(self._sessions)

    def sessions(self) -> list[FetchSession]:
        """All sessions."""
        return list(self._sessions.values())

    @property
    def partitions(self) -> int:
        """The partitions of all sessions."""
        return self._max_partitions - self._room

    def open(
        self, fetch: FetchRequest, now: float, wanted: WantedPartitions | None = None, owner: str = ""
    ) -> FetchSession:
        """The session that a request opens, continues or leaves; `now` in monotonic seconds.

        `wanted` is `by_partition` of a long request, which the caller has built in steps. `owner` is the
        client's principal; the sessions of other principals count as unknown.
        Raises KafkaError FETCH_SESSION_ID_NOT_FOUND, INVALID_FETCH_SESSION_EPOCH,
        FETCH_SESSION_TOPIC_ID_ERROR.
        """
        session = self._sessions.get(fetch.session_id)
        if session is not None and session.owner != owner:
            session = None
        if fetch.session_epoch in (OPENING_EPOCH, CLOSING_EPOCH):
            if session is not None:
                self._drop(fetch.session_id)
            opened = FetchSession(fetch, wanted or by_partition(fetch.partitions))
            opened.owner = owner
            if (
                fetch.session_epoch == OPENING_EPOCH
                and _is_cacheable(fetch)
                and self._has_room(opened.size, now)
            ):
                self._keep(opened, now)
            return opened
        if session is None:
            raise KafkaError(ErrorCode.FETCH_SESSION_ID_NOT_FOUND)
        if fetch.session_epoch != session.epoch:
            raise KafkaError(ErrorCode.INVALID_FETCH_SESSION_EPOCH)
        if fetch.topic_ids != session.topic_ids:
            raise KafkaError(ErrorCode.FETCH_SESSION_TOPIC_ID_ERROR)
        before = session.size
        session.amend(fetch, wanted)
        grown = session.size - before
        self._room -= grown
        is_too_large = self._room < 0 or before + grown > MAX_PARTITIONS
        if is_too_large or ((grown or fetch.forgotten) and not _is_cacheable(fetch)):
            self._drop(fetch.session_id)
            raise KafkaError(ErrorCode.FETCH_SESSION_ID_NOT_FOUND)
        if not session.size:
            self._drop(fetch.session_id)
            return FetchSession(fetch, {})
        session.last_used = now
        # The order of the dictionary is the order of use.
        self._sessions[fetch.session_id] = self._sessions.pop(fetch.session_id)
        if session.listed_size != session.size and now - session.created > EVICTION_AFTER:
            self._unlist(session)
            session.listed_size = session.size
            insort(self._by_size, (session.size, session.session_id))
        return session

    def _has_room(self, size: int, now: float) -> bool:
        """Whether a new session of this size fits, after evicting an idle or smaller session if needed."""
        while len(self._sessions) >= self._max or size > self._room:
            if not self._evict_for(size, now):
                return False
            self.evictions += 1
        return True

    def _evict_for(self, size: int, now: float) -> bool:
        """Evict an idle session, or an old and smaller session. Returns False if there is neither."""
        idle = next(iter(self._sessions.values()), None)
        if idle is None:
            return False
        if now - idle.last_used >= EVICTION_AFTER:
            self._drop(idle.session_id)
            return True
        if self._by_size and self._by_size[0][0] < size:
            self._drop(self._by_size[0][1])
            return True
        return False

    def _drop(self, session_id: int) -> None:
        """Remove a session from the cache. An unknown id is ignored."""
        session = self._sessions.pop(session_id, None)
        if session is not None:
            self._room += session.size
            session.stop_watching()
            self._unlist(session)

    def _unlist(self, session: FetchSession) -> None:
        if session.listed_size != _NOT_LISTED:
            del self._by_size[bisect_left(self._by_size, (session.listed_size, session.session_id))]
            session.listed_size = _NOT_LISTED

    def _keep(self, session: FetchSession, now: float) -> None:
        """Assign an id to the session, and cache it."""
        session.session_id = self._next_id
        self._next_id = 1 if self._next_id == 2**31 - 1 else self._next_id + 1
        self._room -= session.size
        session.adapt_to_size()
        session.created = now
        session.last_used = now
        self._sessions[session.session_id] = session
