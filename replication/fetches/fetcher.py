"""The follower's side of replica fetches: everything that this broker copies from one leader."""

from collections.abc import Callable, Sequence
from itertools import islice
from math import inf
from typing import NamedTuple

import msgspec
from msgspec.structs import replace

from kafkawire.aliases import TopicIdPartition
from kafkawire.batches.header import BATCH_OVERHEAD, read_header, size_of_batches
from kafkawire.errors import ErrorCode, KafkaError
from logstore.disk.storage import StorageFullError
from logstore.log import Busy, EpochEnd, OffsetsOutOfOrder, QueuedAppend
from logstore.steps import LogSteps
from replication.fetches.fetch_messages import (
    MAX_REPLIES,
    NEW_SESSION,
    FetchedCompacted,
    FetchedPartition,
    FetchedWithEpochs,
    FetchFrom,
    FetchMode,
    ReplicaFetchReply,
    StreamFetch,
)
from replication.fetches.slow_logs import SlowLogs
from replication.fetches.throttles import ByteBudget
from replication.follower import FollowerRole
from replication.full_replicas import find_full_disk_hold
from replication.partition import LocalReplica

FIRST_RETRY_AFTER = 0.02
"""Initial backoff in seconds for a partition that the leader rejected; doubles up to `LAST_RETRY_AFTER`.
Usually one of the two brokers has older metadata."""
LAST_RETRY_AFTER = 0.5
MAX_CHANGES = 500
"""Partitions that one request adds or drops; each costs the leader up to 10 µs. The rest follow at once."""
MAX_COMPARED = 8
"""Logs that are compared before one request. Each costs both brokers a disk read, while the request waits."""
COMPARED_PER_READ = 32
"""Logs that know their last checksum, and together count as one of MAX_COMPARED."""
BATCHES_PER_STEP = 500
_BYTES_FOR_ONE_STEP = BATCHES_PER_STEP * BATCH_OVERHEAD
"""So many bytes hold at most BATCHES_PER_STEP batches, however small the batches are."""
_BATCHES_PER_SLOW_WRITE = 5 * BATCHES_PER_STEP
"""A slow log takes a reply of up to so many batches whole, since a slow piece would discard the later pieces.

The pieces of a reply with more batches are usually too small for a thread, and so are written at once.
"""
LOCKSTEP_FOR = 2.0
"""Seconds after a throttled replica's fetch in which a stream has only one reply in flight.

When a replica pauses, the replies in flight for it are discarded. Their bytes have crossed the network all
the same, and no budget was charged for them. With many replies in flight, the real rate would exceed the
throttle.
"""


class _Asked(msgspec.Struct):
    """A partition that the leader's session has."""

    leader_epoch: int
    offset: int
    """The offset at which the leader's next records begin. They are appended only if the log ends there."""
    since: int
    """The session epoch of the fetch that set the leader's position. Older replies are ignored."""
    is_streamed: bool
    """Whether the leader goes on without another fetch offset."""

    def streams_from(self, offset: int, leader_epoch: int) -> bool:
        """Whether the leader sends the records from `offset` on without being asked."""
        return self.is_streamed and self.offset == offset and self.leader_epoch == leader_epoch


class _InWriting(NamedTuple):
    """A partition's entry of a reply, whose append is queued."""

    partition: LocalReplica
    asked: _Asked
    fetched: FetchedPartition
    queued: QueuedAppend


class ReplicaFetcher:
    """Builds fetch requests for `leader_id` and applies the replies.

    A session consists of the fetches of one stream. No request may be built while a reply is half applied.

    A replica does not fetch while its log is busy for appends, or while a `CommitHold` is placed on it, since
    each fetch is an acknowledgement. The shell calls `follow` when the reason is gone.
    """

    def __init__(
        self, leader_id: int, local_id: int, budget: ByteBudget, is_in_sync: Callable[[LocalReplica], bool]
    ) -> None:
        self.leader_id = leader_id
        self.local_id = local_id
        self.partitions: dict[TopicIdPartition, LocalReplica] = {}
        self.uncompared: list[LocalReplica] = []
        """The replicas of the latest request that need a comparison first (see `reused_epochs`)."""
        self.received_bytes = 0
        """The bytes of records in all replies."""
        self._budget = budget
        self._is_in_sync = is_in_sync
        self._has_overdrawn = False
        self._caught_up: set[TopicIdPartition] = set()
        """Throttled replicas that reached the high watermark of their last reply. They never pause: the
        leader waits for them before the metadata show them in the ISR."""
        self._session_id = NEW_SESSION
        self._session_epoch = 0
        self._changed: dict[TopicIdPartition, None] = {}
        """The partitions whose new fetch offset the next request reports."""
        self._to_compare: dict[TopicIdPartition, None] = {}
        self._dropped: dict[TopicIdPartition, None] = {}
        self._asked: dict[TopicIdPartition, _Asked] = {}
        self._applied = 0
        """Replies since the last request."""
        self._lockstep_until = -inf
        self._slow = SlowLogs()
        self._retry_at: dict[TopicIdPartition, float] = {}
        self._retry_after: dict[TopicIdPartition, float] = {}
        self._unsynced: dict[TopicIdPartition, None] = {}
        self._full: list[TopicIdPartition] = []
        """The full replicas of the request that is being built."""

    @property
    def has_changes(self) -> bool:
        """Whether the next request would differ from the request in flight."""
        return bool(self._changed or self._dropped or self._to_compare)

    @property
    def fetches_in_session(self) -> int:
        """The number of fetches since the last `reset`."""
        return self._session_epoch

    @property
    def may_fetch(self) -> bool:
        """Whether a stream takes another fetch. The second fetch needs the session id of the first reply."""
        return self._session_id != NEW_SESSION or self._session_epoch == 0

    def follow(self, partition: LocalReplica) -> None:
        """Start fetching a partition, or restart under a new leader epoch."""
        self.partitions[partition.key] = partition
        partition.sync_if_required()  # an emptied log ends above its recovery point
        self._fetch_when_durable(partition)
        self._retry_at.pop(partition.key, None)
        self._retry_after.pop(partition.key, None)

    def resume(self, partition: LocalReplica) -> bool:
        """End the pause of a throttled replica that has joined the ISR; returns whether it was paused."""
        is_paused = partition.settings.follower_throttle is not None and partition.key in self._retry_at
        if is_paused and self._is_in_sync(partition):
            self.follow(partition)
            return True
        return False

    def unfollow(self, key: TopicIdPartition) -> None:
        """Stop fetching a partition."""
        if self.partitions.pop(key, None) is None:
            return
        for waiting in (self._changed, self._to_compare, self._retry_at, self._retry_after, self._unsynced):
            waiting.pop(key, None)
        self._caught_up.discard(key)
        self._slow.debts.pop(key, None)
        if self._asked.pop(key, None) is not None:
            self._dropped[key] = None

    def reset(self) -> None:
        """Start a new session after a lost connection or session. Active partitions are listed first."""
        if self._session_epoch == 0:
            return  # no request was sent since the last reset
        self._session_id = NEW_SESSION
        self._session_epoch = 0
        self._applied = 0
        self._asked.clear()
        self._caught_up.clear()
        self._dropped.clear()
        self._to_compare.clear()
        wanted = [partition for key, partition in self.partitions.items() if key not in self._unsynced]
        wanted.sort(key=lambda partition: -partition.activity.used_until)
        self._changed = {partition.key: None for partition in wanted}
        self._retry_at.clear()

    def next_on_stream(
        self, broker_epoch: int, now: float, wait_ms: int, max_bytes: int, partition_bytes: int
    ) -> StreamFetch:
        """Build a stream's next fetch, while replies may be in flight.

        Each fetch offset acknowledges all records below it. The fetch names only the changed partitions:
        the leader's session remembers the others.
        """
        changed, dropped, full = self._take_changes(now)
        applied = self._applied
        self._applied = 0
        return StreamFetch(
            self.local_id,
            broker_epoch,
            self._session_id,
            self._session_epoch,
            0 if self._session_id == NEW_SESSION else self._wait_ms(wait_ms, now),  # see `may_fetch`
            max_bytes,
            changed,
            dropped,
            full,
            partition_bytes,
            1 if now < self._lockstep_until else MAX_REPLIES,
            applied,
        )

    def _take_changes(
        self, now: float
    ) -> tuple[list[FetchFrom], list[TopicIdPartition], Sequence[TopicIdPartition]]:
        """Begin the next session epoch. Returns its changed, dropped and full partitions."""
        self._session_epoch += 1
        if self._retry_at:
            for key in [key for key, at in self._retry_at.items() if at <= now]:
                del self._retry_at[key]
                if key not in self._unsynced:
                    self._changed[key] = None
        if self._has_overdrawn:  # the last reply has exceeded the replication throttle
            self._has_overdrawn = False
            for key in tuple(self._asked):
                self._pause_if_throttled(self.partitions[key], now)
        changed: list[FetchFrom] = []
        self.uncompared.clear()
        for key in _pop_first(self._changed):
            partition = self.partitions.get(key)
            if partition is None:
                continue
            if partition.log.changes.blocks_appends or partition.holds.on_commits:
                self._give_up(key)
            elif partition.needs_comparison:  # once after a restart
                self._to_compare[key] = None
            else:
                has_throttle = partition.settings.follower_throttle is not None
                is_paused = has_throttle and self._pause_if_throttled(partition, now)
                if not is_paused:
                    self._ask(partition, changed, now)
        if self._to_compare:
            self.uncompared = self._take_uncompared()
            for partition in self.uncompared:
                self._ask(partition, changed, now)
        dropped = (
            [key for key in _pop_first(self._dropped) if key not in self._asked] if self._dropped else []
        )
        full = self._full
        self._full = []
        return changed, dropped, full or ()

    def _wait_ms(self, longest: int, now: float) -> int:
        if self._changed or self._dropped or self._to_compare:  # more changes than one request takes
            return 0
        if self._retry_at:  # the fetch must be back for the next retry
            until_retry_ms = round((min(self._retry_at.values()) - now) * 1000)
            return min(longest, max(1, until_retry_ms))
        return longest

    def _take_uncompared(self) -> list[LocalReplica]:
        """The replicas to compare before the next request."""
        taken = []
        room = MAX_COMPARED * COMPARED_PER_READ
        for key in self._to_compare:
            log = self.partitions[key].log
            needs_read = log.known_checksum(log.end_offset - 1) is None
            room -= COMPARED_PER_READ if needs_read else 1
            if room < 0:
                break
            taken.append(self.partitions[key])
        _pop_first(self._to_compare, len(taken))
        return taken

    def without_uncompared(self, request: StreamFetch, now: float) -> StreamFetch:
        """Remove the partitions that still need a comparison from the latest request, and back them off."""
        withheld = {replica.key: None for replica in self.uncompared if replica.needs_comparison}
        for key in withheld:
            if self._asked.pop(key, None) is not None:
                self._retry_later(key, now)
        return replace(request, changed=[asked for asked in request.changed if asked.key not in withheld])

    def _throttled_rate(self, partition: LocalReplica) -> int | None:
        """The rate that limits a replica. A replica beyond the high watermark is about to join the ISR."""
        rule = partition.settings.follower_throttle
        if rule is None or not rule.covers(partition.index) or self._is_in_sync(partition):
            return None
        return None if partition.log.end_offset > partition.high_watermark else rule.rate

    def _pause_if_throttled(self, partition: LocalReplica, now: float) -> bool:
        """Take a throttled partition out of the session while the budget is overdrawn."""
        rate = self._throttled_rate(partition)
        if rate is None or partition.key in self._caught_up or not self._budget.is_overdrawn(rate, now):
            return False
        if self._asked.pop(partition.key, None) is not None:
            self._dropped[partition.key] = None
        self._retry_at[partition.key] = self._budget.next_turn(now)
        return True

    def _charge(self, partition: LocalReplica, size: int, leader_high_watermark: int, now: float) -> None:
        """Charge appended bytes to the budget, and note whether the replica has caught up."""
        if partition.log.end_offset >= leader_high_watermark:
            self._caught_up.add(partition.key)
        else:
            self._caught_up.discard(partition.key)
        rate = self._throttled_rate(partition) if size else None
        if rate is not None:
            self._budget.spend(size, rate, now)
            self._has_overdrawn = self._budget.is_overdrawn(rate, now)

    def _ask(self, partition: LocalReplica, changed: list[FetchFrom], now: float) -> None:
        """Add a fetch from the partition's log end to `changed`.

        A replica takes one reply at a time if it syncs before it acknowledges, or its disk is full or slow.
        """
        role = partition.role
        settings = partition.settings
        if not isinstance(role, FollowerRole):
            return
        key = partition.key
        log = partition.log
        end = log.end_offset
        asked = self._asked.get(key)
        full_disk = find_full_disk_hold(partition) if partition.holds.on_appends else None
        is_full = full_disk is not None and full_disk.is_own_disk
        takes_one_reply = settings.sync_before_acknowledging or is_full or key in self._slow.debts
        if takes_one_reply:
            mode = FetchMode.ONCE
        elif asked is not None and asked.streams_from(end, role.epoch):
            mode = FetchMode.GO_ON
        else:
            mode = FetchMode.START
        if mode != FetchMode.GO_ON:
            self._asked[key] = _Asked(
                role.epoch, end, since=self._session_epoch, is_streamed=mode == FetchMode.START
            )
        changed.append(
            FetchFrom(*key, role.epoch, end, log.latest_epoch, log.start_offset, mode | partition.fitness)
        )
        if full_disk is not None and full_disk.is_reported:
            self._full.append(key)
        rule = settings.follower_throttle
        if rule is not None and rule.covers(partition.index) and not self._is_in_sync(partition):
            self._lockstep_until = now + LOCKSTEP_FOR

    def _give_up(self, key: TopicIdPartition) -> None:
        """Ignore a partition's replies until it is asked for again. A streaming leader is told to stop."""
        asked = self._asked.pop(key, None)
        if asked is not None and asked.is_streamed:
            self._dropped[key] = None

    def apply(self, reply: ReplicaFetchReply, payload: memoryview, now: float) -> None:
        """Apply a reply: append records, truncate diverged logs, back off rejected partitions.

        Raises StorageError, and KafkaError CORRUPT_MESSAGE if the sizes do not match the bytes.
        """
        for _ in self.apply_steps(reply, payload, now):
            pass

    def apply_steps(self, reply: ReplicaFetchReply, payload: memoryview, now: float) -> LogSteps[None]:
        """Apply a reply like `apply`, and yield before slow work, so that the caller can let others run.

        `payload` has the records of all partitions, one after the other. A small reply never yields.
        The caller may wait briefly for a `Busy` log, and must then go on in any case.
        """
        if reply.error:
            self.reset()
            return
        # One short read on the leader shifts the records of all later partitions, so the check comes first.
        declared = 0
        for fetched in reply.partitions:
            declared += fetched.size
        if declared != len(payload):
            raise KafkaError(ErrorCode.CORRUPT_MESSAGE, "a replica fetch reply lacks its declared size")
        self._session_id = reply.session_id
        self._applied += 1
        self.received_bytes += declared
        position = 0
        in_writing: list[_InWriting] = []
        for fetched in reply.partitions:
            records = payload[position : position + fetched.size]
            position += fetched.size
            may_wait_for_disk = fetched.adjust_to >= 0  # more than an append, such as a truncation
            is_beyond_first_step = position > _BYTES_FOR_ONE_STEP
            if may_wait_for_disk or is_beyond_first_step:
                yield None
            key = (fetched.topic_id, fetched.partition)
            asked = self._asked.get(key)
            if asked is None or asked.since > reply.session_epoch:
                self._slow.note_discarded(key, fetched.size)
                continue  # the entry answers an earlier fetch offset
            if fetched.offset >= 0:
                asked.offset = fetched.offset
            if fetched.size > _BYTES_FOR_ONE_STEP:
                queued = yield from self._apply_in_pieces(key, asked, fetched, records, now)
            else:
                queued = self._apply_one(key, asked, fetched, records, now)
            if queued is not None:
                append = _InWriting(self.partitions[key], asked, fetched, queued)
                if queued.is_large:
                    yield from self._await_appends([append], now)
                else:  # the reply's small appends share a trip to a thread
                    in_writing.append(append)
            asked.offset = max(fetched.next_offset, asked.offset)
        if in_writing:
            yield from self._await_appends(in_writing, now)

    def _apply_in_pieces(
        self, key: TopicIdPartition, asked: _Asked, fetched: FetchedPartition, records: memoryview, now: float
    ) -> LogSteps[QueuedAppend | None]:
        """Apply one partition's records in pieces of BATCHES_PER_STEP batches, with a step for each.

        Returns the last piece's append if that is queued.
        """
        partition = self.partitions[key]
        log = partition.log
        size = size_of_batches(records, BATCHES_PER_STEP)
        if key in self._slow.debts and size_of_batches(records, _BATCHES_PER_SLOW_WRITE) == len(records):
            size = len(records)
        while size < len(records):
            end_before = log.end_offset
            queued = self._apply_one(key, asked, fetched, records[:size], now)
            if queued is not None:
                yield from self._await_appends([_InWriting(partition, asked, fetched, queued)], now)
            if log.end_offset <= end_before or key not in self._asked:
                return None  # the piece was ignored or has failed
            last = read_header(records, size_of_batches(records, BATCHES_PER_STEP - 1))
            if log.end_offset != last.next_offset:
                return None  # a batch of a later leader epoch ended the append, so a gap would follow
            asked.offset = log.end_offset
            records = records[size:]
            yield None
            if self._asked.get(key) is not asked:
                return None  # the partition was dropped meanwhile
            size = size_of_batches(records, BATCHES_PER_STEP)
        return self._apply_one(key, asked, fetched, records, now)

    def _await_appends(self, appends: Sequence[_InWriting], now: float) -> LogSteps[None]:
        """Wait briefly for writes and rolls. Giving up would discard a partition's replies in flight.

        The appends run side by side, so at most one wait is in vain, however many logs a stalled disk has.
        """
        yield None  # the shell may drop the first step of a reply
        for partition, _, _, queued in appends:
            if not queued.busy.is_over and not partition.log.changes.is_disk_stuck:
                yield queued.busy
                if not queued.busy.is_over:
                    break
        for append in appends:
            self._end_append(append, now)

    def _end_append(self, append: _InWriting, now: float) -> None:
        partition, asked, fetched, queued = append
        key = partition.key
        is_still_asked = self._asked.get(key) is asked
        if not is_still_asked or not partition.follows(self.leader_id, asked.leader_epoch):
            return
        if not queued.busy.is_over:
            self._slow.note_slow_write(key, fetched.size)
            self._give_up(key)  # the append goes on, and `follow` is called after its end
            return
        try:
            queued.result()
        except (KafkaError, StorageFullError) as error:
            self._note_refusal(partition, fetched, error, now)
            return
        if partition.settings.follower_throttle is not None:
            self._charge(partition, 0, fetched.high_watermark, now)
        self._fetch_when_durable(partition)

    def _apply_one(
        self, key: TopicIdPartition, asked: _Asked, fetched: FetchedPartition, records: memoryview, now: float
    ) -> QueuedAppend | None:
        """Act on one partition's entry: recover from an error, truncate, or append the records.

        Pass a queued append on to `_await_appends`.
        """
        partition = self.partitions[key]
        if not partition.follows(self.leader_id, asked.leader_epoch):
            return None  # the leader or its epoch has changed since the request
        log = partition.log
        must_restart = partition.has_unverifiable_end(fetched.log_start)
        may_truncate = must_restart or (fetched.adjust_to >= 0 and not fetched.size)
        if log.changes.blocks_appends or (may_truncate and log.busy() is not None):
            self._give_up(key)  # `follow` is called when the log is ready
        elif fetched.error:
            self._asked.pop(key)
            if fetched.error == ErrorCode.OFFSET_OUT_OF_RANGE:
                self._recover_range(partition, fetched, now)
            else:
                role = partition.role
                has_moved = fetched.error == ErrorCode.OFFSET_MOVED_TO_TIERED_STORAGE
                if has_moved and isinstance(role, FollowerRole):
                    partition.outbox.moved[partition] = role
                self._retry_later(key, now)
        elif fetched.diverging_epoch >= 0:
            self._asked.pop(key)
            partition.truncate_to_agreement(EpochEnd(fetched.diverging_epoch, fetched.adjust_to))
            self._changed[key] = None
        else:
            if self._retry_after.pop(key, None) is not None:
                partition.outbox.moved.pop(partition, None)
            if log.end_offset == asked.offset:
                if not must_restart:
                    return self._replicate(partition, fetched, records, now)
                partition.restart_at(fetched.log_start)
            self._give_up(key)  # the records may not continue the log, so ask again
            if key not in self._unsynced:
                self._changed[key] = None
        return None

    def _replicate(
        self, partition: LocalReplica, fetched: FetchedPartition, records: memoryview, now: float
    ) -> QueuedAppend | None:
        """Append the records, and have the next request acknowledge them. After a failure, retry later."""
        log = partition.log
        start_before = log.start_offset
        end_before = log.end_offset
        purged_to = fetched.adjust_to
        epoch_starts = fetched.epoch_starts if isinstance(fetched, FetchedWithEpochs) else ()
        cleaned_to = fetched.cleaned_to if type(fetched) is FetchedCompacted else 0
        if (cleaned_to or log.compaction.copied) and len(records):
            log.compaction.note_source(cleaned_to)
        try:
            if purged_to > 0:
                log.compaction.adopt_purges(purged_to)
            unfinished = partition.replicate(records, fetched.high_watermark, fetched.log_start, epoch_starts)
        except (KafkaError, OffsetsOutOfOrder, StorageFullError) as error:
            self._note_refusal(partition, fetched, error, now)
            return None
        if isinstance(unfinished, Busy):
            self._give_up(partition.key)  # `follow` is called when the log is ready
            return None
        if partition.settings.follower_throttle is not None:
            self._charge(partition, len(records), fetched.high_watermark, now)
        if self._slow.debts:
            self._slow.note_copied(partition.key, len(records))
        if unfinished is not None:
            return unfinished
        if len(records) and log.end_offset == end_before:
            # All batches are from a later leader epoch; wait for the metadata.
            self._give_up(partition.key)
            self._retry_later(partition.key, now)
        elif len(records) or log.start_offset != start_before:
            # Report the new log start too: a DeleteRecords request may be waiting for it.
            self._fetch_when_durable(partition)
        return None

    def _note_refusal(
        self, partition: LocalReplica, fetched: FetchedPartition, error: Exception, now: float
    ) -> None:
        """Back off from a partition whose log has not taken the records. Raises a failed log's error."""
        self._changed.pop(partition.key, None)  # the end of a queued append has called `follow`
        if not isinstance(error, StorageFullError):
            # The batches are corrupt or do not continue the log. Only this partition retries.
            # The retry is the report: the leader verifies the batches that it sends again.
            self._give_up(partition.key)
            self._retry_later(partition.key, now)
        elif partition.log.failed is None:
            self._wait_for_room(partition, fetched, now)
        else:
            raise error

    def _wait_for_room(self, partition: LocalReplica, fetched: FetchedPartition, now: float) -> None:
        """Back off after a write to a full disk. Some batches of the reply may be in the log."""
        partition.replicate(b"", fetched.high_watermark, fetched.log_start)  # a new log start frees space
        self._give_up(partition.key)
        self._retry_later(partition.key, now)
        if partition.durable_end() < partition.log.end_offset:
            partition.outbox.want_sync(partition)
            self._fetch_when_durable(partition)

    def _fetch_when_durable(self, partition: LocalReplica) -> None:
        # The next request acknowledges these records, so it waits for a required sync.
        must_sync = partition.settings.sync_before_acknowledging
        if must_sync and partition.durable_end() < partition.log.end_offset:
            self._unsynced[partition.key] = None
            self._changed.pop(partition.key, None)  # an earlier piece of the reply may have been synced
            asked = self._asked.get(partition.key)
            if asked is not None and asked.is_streamed:
                self._give_up(partition.key)  # the setting is new; further records would outrun every sync
        else:
            self._changed[partition.key] = None

    def synced(self, partitions: Sequence[LocalReplica]) -> bool:
        """Note that logs were synced; return whether the fetcher can continue."""
        for partition in partitions:
            if partition.key in self._unsynced and partition.durable_end() >= partition.log.end_offset:
                del self._unsynced[partition.key]
                self._changed[partition.key] = None
        return self.has_changes

    def _recover_range(self, partition: LocalReplica, fetched: FetchedPartition, now: float) -> None:
        """Act on OFFSET_OUT_OF_RANGE.

        Suppose that the leader has the offsets 100 to 200. A log that ends at 50 is behind, and starts again
        at 100. A log that ends at 250 is ahead, which only an unclean election brings about without a
        diverging epoch. That log is truncated to 200, or starts again at 100 if it has nothing below 200.
        """
        log = partition.log
        leader_end = fetched.adjust_to
        is_behind = log.end_offset < fetched.log_start
        is_ahead = 0 <= leader_end < log.end_offset
        is_wholly_ahead = is_ahead and leader_end <= log.start_offset
        if is_behind or is_wholly_ahead:
            partition.restart_at(fetched.log_start)
            self._changed[partition.key] = None
        elif is_ahead:
            partition.truncate_to_agreement(EpochEnd(log.latest_epoch, leader_end))
            self._changed[partition.key] = None
        else:
            self._retry_later(partition.key, now)

    def _retry_later(self, key: TopicIdPartition, now: float) -> None:
        after = self._retry_after.get(key, FIRST_RETRY_AFTER)
        self._retry_at[key] = now + after
        self._retry_after[key] = min(after * 2, LAST_RETRY_AFTER)


def _pop_first(keys: dict[TopicIdPartition, None], most: int = MAX_CHANGES) -> tuple[TopicIdPartition, ...]:
    """Remove and return the first `most` entries."""
    if len(keys) <= most:
        taken = tuple(keys)
        keys.clear()
        return taken
    taken = tuple(islice(keys, most))
    for key in taken:
        del keys[key]
    return taken
