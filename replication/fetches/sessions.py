"""The leader's side of replica fetches: one incremental session for each follower (KIP-227).

A session remembers its follower's fetch positions. Partitions notify the session of changes, and only
notified partitions are read. Idle partitions cost nothing.

A notified partition waits in one of three queues. Suppose that its high watermark is 90, and its log end 100:

    queue     next offset to send  the follower lacks              is served
    --------  -------------------  ------------------------------  -------------------------------------
    changed   90 to 99             records that producers await    at once
    backlog   below 90             committed records               in turns with `changed`, if the link
                                                                   and the disk have room
    quiet     100                  at most the new high watermark  with other records, or at the end of
                                                                   the fetch's wait
"""

from collections.abc import Callable, Collection, Sequence
from functools import partial
from itertools import chain, islice
from math import inf

import msgspec

from kafkawire.aliases import TopicIdPartition
from kafkawire.errors import ErrorCode, KafkaError
from logstore.log import EMPTY_SLICE, EpochEnd, LogSlice
from logstore.segments.loads import Load
from logstore.segments.scan import MAX_VERIFIED_BATCHES
from replication.fetches.fetch_messages import (
    NEW_SESSION,
    FetchedPartition,
    FetchFrom,
    FetchMode,
    ReplicaFetchReply,
    StreamFetch,
    with_cleaning,
    with_epoch_starts,
)
from replication.fetches.throttles import ByteBudget
from replication.full_replicas import note_disk_at_leader, withholds_records
from replication.leader import FollowerProgress, LeaderRole
from replication.log_starts import record_log_start
from replication.missed_purges import announced_purges
from replication.partition import LocalReplica

Lookup = Callable[[TopicIdPartition], LocalReplica | None]

MAX_PARTITIONS = 200
"""Partitions read for one reply. The follower appends to all of them in one turn of its event loop."""
MAX_MISFITS = 8
"""A reply counts as full after this many partitions whose next batch did not fit."""
MAX_VERIFIED = 8 * MAX_VERIFIED_BATCHES
"""A reply counts as full after this many batches whose checksums the leader may have had to verify."""
MAX_LOADING = 16
"""The backlog is paused while this many partitions of a session wait for the disk."""
BACKLOG_YIELDS_FOR = 1.0
"""Seconds for which the backlog yields a full link, after records for which producers wait."""
OFFSETS_EVERY = 0.05
"""Seconds between the replies whose records take along the new high watermarks of other partitions."""
_NO_ERROR = int(ErrorCode.NONE)  # looking up and encoding an enum member would cost every reply


class _Fetching(msgspec.Struct):
    """A partition's last request from the follower, and the last values sent back."""

    key: TopicIdPartition
    partition: LocalReplica
    role: LeaderRole
    progress: FollowerProgress
    asked: FetchFrom
    offset: int
    """The offset of the next read. On a stream it runs ahead of the acknowledged `asked.offset`."""
    sent_high_watermark: int = -1
    sent_log_start: int = -1
    in_flight: bool = False
    """Records of a fetch in mode ONCE are in flight. No more are sent until the follower fetches again."""
    is_withheld: bool = False
    """The last read left out the records, because the follower's disk is full."""

    def note_sent(self, entry: FetchedPartition) -> None:
        self.sent_high_watermark = entry.high_watermark
        self.sent_log_start = entry.log_start
        if self.asked.mode & FetchMode.MASK == FetchMode.ONCE:
            self.in_flight = entry.size > 0
        else:
            self.offset = entry.next_offset
            self.progress.sent_offset = self.offset


class ReplicaSession:
    """One follower's session: `receive` takes a fetch, and `collect` builds the reply.

    The session is among the `watchers` of each partition that the follower fetches, and so gets `notify`.
    """

    def __init__(self, replica_id: int, session_id: int, budget: ByteBudget) -> None:
        self.replica_id = replica_id
        self.session_id = session_id
        self.epoch = 0
        self.wake: Callable[[], None] | None = None
        """Set while the follower waits for a reply. Makes the shell try `collect` again."""
        self.is_resting = False
        """Whether the fetch waits so long that even a new high watermark must `wake`. Set by the stream."""
        self.is_closed = False
        self._fetching: dict[TopicIdPartition, _Fetching] = {}
        self._changed: dict[TopicIdPartition, None] = {}
        """The queue of partitions that may have news for the follower."""
        self._backlog: dict[TopicIdPartition, None] = {}
        """Partitions in which the follower lacks committed records. No producer waits for them, so they queue
        apart from `_changed`."""
        self._backlog_first = False
        self.is_link_full = False
        """Whether more backlog would queue on the link. The stream sets this."""
        self.backlog_bytes = 0
        """The bytes of backlog in all replies so far."""
        self._backlog_yields_until = -inf
        self._loading: dict[TopicIdPartition, None] = {}
        """Partitions whose next records are not in memory. The end of their load queues them again."""
        self._quiet: dict[TopicIdPartition, None] = {}
        """Partitions whose only news may be offsets that can wait. They join `_changed` now and then."""
        self._quiet_until = -inf
        self._refusals: dict[TopicIdPartition, FetchedPartition] = {}
        """The errors and diverging epochs that the next reply carries."""
        self._budget = budget
        self._paused: dict[TopicIdPartition, None] = {}
        """Throttled partitions, which the first request after `_resume_at` queues again."""
        self._received_at = 0.0
        self._resume_at = 0.0

    @property
    def has_news(self) -> bool:
        """Whether `collect` may have a reason to reply before the fetch's wait is over."""
        return bool(self._changed or self._refusals or (self._backlog and not self._is_backlog_paused()))

    @property
    def is_settled(self) -> bool:
        """Whether the follower has everything, so that only a `notify` can bring a reason to reply."""
        return not (self._quiet or self._changed or self._backlog or self._loading or self._paused)

    def _is_backlog_paused(self) -> bool:
        is_disk_busy = len(self._loading) >= MAX_LOADING
        would_delay_producers = self.is_link_full and self._received_at < self._backlog_yields_until
        return is_disk_busy or would_delay_producers

    def notify(self, partition: LocalReplica) -> None:
        """Queue a partition that may have new records or a new role, and wake the waiting fetch."""
        key = partition.key
        known = self._fetching.get(key)
        is_quiet = False
        if known is not None and known.role is partition.role:
            is_all_sent = known.offset >= partition.log.end_offset
            is_quiet = is_all_sent and not known.progress.has_consumers
        if is_quiet:
            self._quiet[key] = None
            if not self.is_resting:
                return
        elif key not in self._backlog:
            self._changed[key] = None
        if self.wake is not None:
            self.wake()

    def close(self) -> None:
        """Forget everything; the partitions no longer notify this session."""
        for fetching in self._fetching.values():
            fetching.partition.watchers.pop(self, None)
            self._note_pause(fetching.partition)
        self._fetching.clear()
        self._changed.clear()
        self._backlog.clear()
        self._quiet.clear()
        self.is_closed = True

    def receive(self, request: StreamFetch, lookup: Lookup, now: float) -> None:
        """Amend the session and take every new fetch offset as the follower's acknowledgement."""
        self.epoch = request.session_epoch
        self._received_at = now
        if self._paused and now >= self._resume_at:
            paused = self._paused
            self._paused = {}
            for key in paused:
                if key in self._fetching:
                    self._enqueue(key, self._fetching[key])
        for key in request.dropped:
            self._forget(key)
        full = frozenset(request.full) if request.full else ()
        for asked in request.changed:
            self._receive_one(asked, request.broker_epoch, lookup, now, full)

    def _receive_one(
        self,
        asked: FetchFrom,
        broker_epoch: int,
        lookup: Lookup,
        now: float,
        full: Collection[TopicIdPartition],
    ) -> None:
        """Pass one fetch offset to its partition, remember it, and queue the partition if it has news."""
        key = (asked.topic_id, asked.partition)
        partition = lookup(key)
        known = self._fetching.get(key)
        goes_on = asked.mode & FetchMode.MASK == FetchMode.GO_ON
        if goes_on and known is None:
            return  # a refusal is on its way, after which the follower starts again
        if self._refusals:
            self._refusals.pop(key, None)  # it answers an earlier fetch offset
        is_replaced = goes_on and known is not None and known.partition is not partition
        if partition is None or is_replaced:
            self._refuse(asked, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, None)
            return
        leader = partition.role
        if isinstance(leader, LeaderRole):
            has_or_had_trouble = full or leader.full or asked.health or leader.damaged
            if has_or_had_trouble:
                note_disk_at_leader(partition, self.replica_id, key in full)
                partition.note_health(self.replica_id, asked.health, now)
        try:
            diverging = partition.fetched_by(
                self.replica_id, broker_epoch, asked.leader_epoch, asked.offset, asked.last_epoch, now
            )
        except KafkaError as error:
            self._refuse(asked, error.code, partition)
            return
        if diverging is not None:
            self._ask_to_truncate(partition, key, diverging)
            return
        if known is None or known.role is not partition.role:
            known = self._start_watching(partition, key, asked)
        known.asked = asked
        progress = known.role.followers[self.replica_id]
        known.progress = progress
        if not goes_on:
            # A follower that finds a wrong checksum has no message for that. It fetches the same records
            # again. The leader sends recent batches unverified, and must verify them from now on.
            repeats_streamed = asked.offset < progress.sent_offset
            repeats_last_reply = known.in_flight and asked.offset == known.offset
            if repeats_streamed or repeats_last_reply:
                partition.log.integrity.end_freshness()
            # The follower ignores replies in flight.
            known.sent_high_watermark = -1
            known.sent_log_start = -1
            known.offset = asked.offset
            known.in_flight = False
            progress.sent_offset = -1
        if asked.log_start != progress.log_start:
            record_log_start(partition, self.replica_id, asked.log_start)
        if 0 <= asked.log_start < known.sent_log_start:
            known.sent_log_start = asked.log_start  # so that the leader's log start is sent again
        self._enqueue(key, known)

    def _start_watching(self, partition: LocalReplica, key: TopicIdPartition, asked: FetchFrom) -> _Fetching:
        """Begin afresh with a partition whose fetch offset the leader has accepted."""
        self._forget(key)
        role = partition.leads()
        progress = role.followers[self.replica_id]
        fetching = _Fetching(key, partition, role, progress, asked, asked.offset)
        self._fetching[key] = fetching
        partition.watchers[self] = None
        return fetching

    def _ask_to_truncate(self, partition: LocalReplica, key: TopicIdPartition, diverging: EpochEnd) -> None:
        """Have the next reply tell the follower where its log has diverged."""
        self._refusals[key] = FetchedPartition(
            *key,
            ErrorCode.NONE,
            partition.high_watermark,
            partition.log.start_offset,
            size=0,
            diverging_epoch=diverging.epoch,
            adjust_to=diverging.end_offset,
        )
        self._forget(key)

    def _enqueue(self, key: TopicIdPartition, known: _Fetching) -> None:
        """Queue a partition for the next replies."""
        partition = known.partition
        if known.offset < partition.high_watermark:
            self._changed.pop(key, None)
            self._backlog[key] = None
        elif known.offset >= partition.log.end_offset and not known.progress.has_consumers:
            self._quiet[key] = None
        elif key not in self._backlog:
            self._changed[key] = None

    def _refuse(self, asked: FetchFrom, code: ErrorCode, partition: LocalReplica | None) -> None:
        start, end = (-1, -1) if partition is None else (partition.log.start_offset, partition.log.end_offset)
        self._refusals[asked.key] = FetchedPartition(
            *asked.key, code, high_watermark=-1, log_start=start, size=0, adjust_to=end
        )
        self._forget(asked.key)

    def _forget(self, key: TopicIdPartition) -> None:
        self._loading.pop(key, None)
        fetching = self._fetching.pop(key, None)
        if fetching is not None:
            fetching.partition.watchers.pop(self, None)
            self._note_pause(fetching.partition)
        self._dequeue(key)

    def _note_pause(self, partition: LocalReplica) -> None:
        """Record that the follower has stopped copying, which limits the producers' wait to `join_wait`."""
        role = partition.role
        if isinstance(role, LeaderRole) and self.replica_id in role.followers:
            role.followers[self.replica_id].keeps_pace = False

    def _dequeue(self, key: TopicIdPartition) -> None:
        self._changed.pop(key, None)
        self._backlog.pop(key, None)
        self._quiet.pop(key, None)

    def _next_keys(self) -> tuple[TopicIdPartition, ...]:
        """The partitions to read for one reply. The two queues take turns at going first."""
        if not self._backlog or self._is_backlog_paused():
            return tuple(islice(self._changed, MAX_PARTITIONS))
        self._backlog_first = not self._backlog_first
        keys = (
            chain(self._backlog, self._changed)
            if self._backlog_first
            else chain(self._changed, self._backlog)
        )
        return tuple(islice(keys, MAX_PARTITIONS))

    def empty_reply(self) -> ReplicaFetchReply:
        """The reply for a fetch whose wait is over without any news."""
        return ReplicaFetchReply(ErrorCode.NONE, self.session_id, (), self.epoch)

    def collect(
        self, max_bytes: int, partition_bytes: int | None = None, *, may_wait: bool
    ) -> tuple[ReplicaFetchReply, list[LogSlice]] | None:
        """Build the reply and its slices of records, or return None if the fetch should go on waiting.

        With `may_wait`, a new high watermark alone is no reason to reply: the high watermark travels with the
        next records, or at the end of the fetch wait. Only a follower with consumers gets it at once.
        """
        if not may_wait or self._received_at >= self._quiet_until:
            self._quiet_until = self._received_at + OFFSETS_EVERY
            self._changed.update((key, None) for key in self._quiet if key not in self._backlog)
            self._quiet.clear()
        keys = self._next_keys()
        partition_limit = max_bytes if partition_bytes is None else partition_bytes
        read, slices = self._read_until_full(keys, max_bytes, partition_limit)
        has_reason_to_reply = (
            slices
            or self._refusals
            or len(keys) == MAX_PARTITIONS  # more partitions may be queued behind these
            or self._has_urgent_offsets(read, may_wait=may_wait)
        )
        if not has_reason_to_reply:
            for fetching, _ in read:
                self._dequeue(fetching.key)
                if may_wait or fetching.is_withheld:
                    self._quiet[fetching.key] = None
            return None
        entries = [*self._refusals.values()]  # the reply begins with them
        self._refusals.clear()
        for fetching, entry in read:
            self._dequeue(fetching.key)
            if entry.size or self._has_new_offsets(fetching, entry):
                entries.append(entry)
                fetching.note_sent(entry)
                streams_on = entry.size > 0 and not fetching.in_flight
                if streams_on and fetching.offset < fetching.partition.log.end_offset:
                    self._enqueue(fetching.key, fetching)
        return ReplicaFetchReply(_NO_ERROR, self.session_id, entries, self.epoch), slices

    def _read_until_full(
        self, keys: Sequence[TopicIdPartition], max_bytes: int, partition_bytes: int
    ) -> tuple[list[tuple[_Fetching, FetchedPartition]], list[LogSlice]]:
        """Read the partitions in order, up to `max_bytes` of records or one larger batch.

        MAX_MISFITS and MAX_VERIFIED bound the work. Partitions that are left stay queued, and come first next
        time. Returns each partition that was read with its entry, and the slices that have records.
        """
        read: list[tuple[_Fetching, FetchedPartition]] = []
        slices: list[LogSlice] = []
        room = max(max_bytes, 1)
        misfits = 0
        verified = 0
        for key in keys:
            is_reply_full = room <= 0 or misfits == MAX_MISFITS or verified >= MAX_VERIFIED
            if is_reply_full:
                break
            fetching = self._fetching.get(key)
            if fetching is None or fetching.in_flight:
                self._dequeue(key)
                continue
            if self._loading and self._awaits_disk(fetching):
                continue
            if fetching.partition.settings.leader_throttle is not None and self._pause_if_throttled(fetching):
                continue
            try:
                entry, records = self._read(fetching, min(room, partition_bytes), at_least_one=not slices)
            except KafkaError as error:
                self._refuse(fetching.asked, error.code, fetching.partition)
                continue
            if records.size:
                slices.append(records)
                room -= records.size
                if key in self._backlog:
                    self.backlog_bytes += records.size
                else:
                    self._backlog_yields_until = self._received_at + BACKLOG_YIELDS_FOR
                if not fetching.partition.log.integrity.is_fresh(fetching.offset):
                    verified += min(records.next_offset - fetching.offset, MAX_VERIFIED_BATCHES)
            elif records.awaited is not None:
                self._load(fetching, records.awaited)
                continue
            elif slices and self._has_unsent_records(fetching):  # the next batch is larger than the room
                misfits += 1
                continue
            read.append((fetching, entry))
        return read, slices

    def _awaits_disk(self, fetching: _Fetching) -> bool:
        """Whether a partition waits for its own load, or as backlog for the end of another load."""
        if fetching.key in self._loading and fetching.role is fetching.partition.role:
            self._dequeue(fetching.key)
            return True
        return len(self._loading) >= MAX_LOADING and fetching.key in self._backlog

    def _load(self, fetching: _Fetching, load: Load) -> None:
        self._dequeue(fetching.key)
        self._loading[fetching.key] = None
        fetching.partition.outbox.start_load(load, partial(self._end_load, fetching.key))

    def _end_load(self, key: TopicIdPartition) -> None:
        self._loading.pop(key, None)
        fetching = self._fetching.get(key)
        if fetching is not None:
            self._enqueue(key, fetching)
            if key in self._backlog:  # first, so that loads do not run ahead of the link
                self._backlog = {key: None} | self._backlog
        if self.wake is not None:
            self.wake()

    def _has_unsent_records(self, fetching: _Fetching) -> bool:
        return fetching.partition.log.end_offset > fetching.offset and not fetching.is_withheld

    def _throttled_rate(self, fetching: _Fetching) -> int | None:
        """The rate that limits a follower, if it lacks committed records and is outside the ISR."""
        partition = fetching.partition
        rule = partition.settings.leader_throttle
        role = partition.role
        if rule is None or not rule.covers(partition.index) or not isinstance(role, LeaderRole):
            return None
        is_behind = fetching.asked.offset < partition.high_watermark
        return rule.rate if is_behind and self.replica_id not in role.isr.maximal else None

    def _pause_if_throttled(self, fetching: _Fetching) -> bool:
        rate = self._throttled_rate(fetching)
        if rate is None or not self._budget.is_overdrawn(rate, self._received_at):
            return False
        if not self._paused:
            self._resume_at = self._received_at + self._budget.pause()
        self._paused[fetching.key] = None
        self._note_pause(fetching.partition)
        self._dequeue(fetching.key)
        return True

    def _read(
        self, fetching: _Fetching, room: int, *, at_least_one: bool
    ) -> tuple[FetchedPartition, LogSlice]:
        """Read one partition's changes. Raises KafkaError if this broker has lost the leadership."""
        partition = fetching.partition
        leader = fetching.role
        offset = fetching.offset
        if partition.role is not leader:
            partition.leads()  # raises if another broker leads
            raise KafkaError(ErrorCode.FENCED_LEADER_EPOCH)  # a role lasts for one epoch
        purged_to = announced_purges(leader, partition.log, self.replica_id, offset)  # usually -1
        fetching.is_withheld = self.replica_id in leader.full and withholds_records(
            leader, partition.settings.min_insync_replicas, partition.log, self.replica_id, offset
        )
        if fetching.is_withheld:
            records = EMPTY_SLICE
            purged_to = -1
        else:
            records = partition.read_for_follower(offset, room, at_least_one=at_least_one)
        rate = None if partition.settings.leader_throttle is None else self._throttled_rate(fetching)
        if rate is not None:
            self._budget.spend(records.size, rate, self._received_at)
        entry = FetchedPartition(
            *fetching.key,
            _NO_ERROR,
            partition.high_watermark,
            partition.log.start_offset,
            records.size,
            -1,  # no diverging epoch; keywords would cost every reply
            purged_to,
            offset,
            records.next_offset if records.size else offset,
        )
        if offset < leader.start_offset:  # the follower is in an earlier leader epoch
            entry = with_epoch_starts(entry, partition.log)
        if offset < partition.log.compaction.cleaned_to:
            entry = with_cleaning(entry, partition.log)
        return entry, records

    def _has_urgent_offsets(self, read: list[tuple[_Fetching, FetchedPartition]], *, may_wait: bool) -> bool:
        """Whether a new high watermark or log start is worth a reply without records."""
        for fetching, entry in read:
            is_urgent = not may_wait or fetching.progress.has_consumers
            if is_urgent and self._has_new_offsets(fetching, entry):
                return True
        return False

    @staticmethod
    def _has_new_offsets(fetching: _Fetching, entry: FetchedPartition) -> bool:
        return (
            fetching.sent_high_watermark != entry.high_watermark or fetching.sent_log_start != entry.log_start
        )


class ReplicaSessions:
    """All followers' sessions on this broker, at most one for each follower."""

    def __init__(self, first_session_id: int) -> None:
        self._next_id = max(first_session_id, NEW_SESSION + 1)
        self._sessions: dict[int, ReplicaSession] = {}
        self._budget = ByteBudget()

    def receive(self, request: StreamFetch, lookup: Lookup, now: float) -> ReplicaSession:
        """Find or create the follower's session, and apply the request.

        Raises KafkaError FETCH_SESSION_ID_NOT_FOUND or INVALID_FETCH_SESSION_EPOCH; the follower then starts
        a new session.
        """
        session = self._sessions.get(request.replica_id)
        if request.session_id == NEW_SESSION:
            if session is not None:
                self._end(session)
            session = ReplicaSession(request.replica_id, self._next_id, self._budget)
            self._next_id += 1
            self._sessions[request.replica_id] = session
        elif session is None or session.session_id != request.session_id:
            raise KafkaError(ErrorCode.FETCH_SESSION_ID_NOT_FOUND)
        elif request.session_epoch != session.epoch + 1:
            raise KafkaError(ErrorCode.INVALID_FETCH_SESSION_EPOCH)
        session.receive(request, lookup, now)
        return session

    def of(self, replica_id: int) -> ReplicaSession | None:
        return self._sessions.get(replica_id)

    def retain(self, replica_ids: Sequence[int]) -> None:
        """End the sessions of brokers that are no longer part of the cluster."""
        for session in tuple(self._sessions.values()):
            if session.replica_id not in replica_ids:
                self._end(session)

    def _end(self, session: ReplicaSession) -> None:
        self._sessions.pop(session.replica_id, None)
        session.close()
        if session.wake is not None:
            session.wake()
