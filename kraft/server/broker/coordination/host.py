"""Runs one shard: appends one batch per pass of the event loop, and sends replies after its commit."""

import asyncio
from collections import deque
from collections.abc import Callable
from functools import partial
from itertools import repeat
from typing import Any, Final, NamedTuple, cast

from coordinator.checkpoints import LiveRecords
from coordinator.decision import (
    NO_PRODUCER_ID,
    DeferredReply,
    ExpiringShard,
    LogRecord,
    PendingReply,
    Shard,
    ShardDecision,
    TransactionMarker,
    TransactionOwner,
    key_of,
    size_of,
    value_of,
)
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.records import BATCH_OVERHEAD, NewRecord, build_batch, build_control_batch
from kraft.process.clock import Clock
from kraft.process.events import Events
from kraft.server.stepping.later import resolve
from logstore.disk.storage import StorageError, StorageFullError
from logstore.log import LogAppendInfo, Origin, QueuedAppend
from replication.leader import LeaderRole
from replication.partition import LocalReplica

OnReply = Callable[[Any], object]
"""Takes a reply or a KafkaError. It has the duties of a `Later`'s receiver."""

_TRANSLATIONS: Final = {
    ErrorCode.UNKNOWN_TOPIC_OR_PARTITION: ErrorCode.COORDINATOR_NOT_AVAILABLE,
    ErrorCode.NOT_ENOUGH_REPLICAS: ErrorCode.COORDINATOR_NOT_AVAILABLE,
    ErrorCode.REQUEST_TIMED_OUT: ErrorCode.COORDINATOR_NOT_AVAILABLE,
    ErrorCode.NOT_LEADER_OR_FOLLOWER: ErrorCode.NOT_COORDINATOR,
    ErrorCode.KAFKA_STORAGE_ERROR: ErrorCode.NOT_COORDINATOR,
    ErrorCode.MESSAGE_TOO_LARGE: ErrorCode.UNKNOWN_SERVER_ERROR,
    ErrorCode.RECORD_LIST_TOO_LARGE: ErrorCode.UNKNOWN_SERVER_ERROR,
}


def as_coordinator(code: ErrorCode) -> ErrorCode:
    """Map a partition's error to a coordinator's error (Kafka's `CoordinatorOperationExceptionHelper`)."""
    return _TRANSLATIONS.get(code, code)


REPLIES_AT_ONCE: Final = 50
"""Replies released in one pass of the event loop. Each causes a response to be encoded and sent."""
BATCHES_AT_ONCE: Final = 50
"""Batches that are appended in one pass after a wait for the log."""
MAX_UNWRITTEN_BYTES: Final = 4 << 20
"""Bytes of batches that may wait for the log. Further commands are refused, and clients retry."""
UNAWAITED_DELAY: Final = 0.02
"""Seconds for which records may wait to share the next batch, if no reply waits for their commit."""


class _Replies:
    """Replies that wait for the same high watermark; a `DelayedProduce`."""

    __slots__ = ("open", "waiting")

    def __init__(self) -> None:
        self.open = True
        self.waiting: deque[tuple[OnReply, Any]] = deque()

    def acknowledged(self, partition: LocalReplica, error: ErrorCode) -> None:  # noqa: ARG002 - see the protocol
        self.open = False
        self._release(None if error is ErrorCode.NONE else KafkaError(as_coordinator(error)))

    def fail(self, error: KafkaError) -> None:
        self.open = False
        self._release(error)

    def _release(self, error: KafkaError | None) -> None:
        for _ in range(min(REPLIES_AT_ONCE, len(self.waiting))):
            on_reply, reply = self.waiting.popleft()
            on_reply(reply if error is None else error)
        if self.waiting:
            asyncio.get_running_loop().call_soon(self._release, error)


class _UnwrittenBatch(NamedTuple):
    data: bytes
    end_offset: int
    replies: _Replies
    ended_producer: int = NO_PRODUCER_ID
    """The producer whose transaction this batch ends, if it is a marker."""


def _reply_or[S: Shard, R](
    refused: KafkaError, read: Callable[[S, float, int], R | None], shard: S, now: float, now_ms: int
) -> R:
    reply = read(shard, now, now_ms)
    if reply is None:
        raise refused
    return reply


def leads_in(partition: LocalReplica, epoch: int) -> bool:
    """Whether the replica leads in this leader epoch."""
    return isinstance(partition.role, LeaderRole) and partition.role.epoch == epoch


def room_in(partition: LocalReplica) -> int:
    """The bytes of records that fit into one batch of the partition (see `size_of`)."""
    config = partition.log.config
    return min(config.max_message_bytes, config.segment_bytes) - BATCH_OVERHEAD


class ShardHost[S: Shard]:
    """Runs `shard`, which mirrors the log of `partition` in leader epoch `epoch`.

    `on_failed` is called once after a failed append. The shard is then ahead of its log, and must be dropped.
    `on_events` gets the events of each decision that is not refused.

    While the log is busy, as during a roll, the shard goes on deciding, and its batches wait in order. It
    also goes on while a thread writes its batches.
    """

    def __init__(
        self,
        shard: S,
        live: LiveRecords | None,
        partition: LocalReplica,
        clock: Clock,
        commit_timeout: float,
        on_failed: Callable[[ShardHost[S], KafkaError | StorageError], None],
        on_events: Callable[[tuple[Any, ...]], None],
    ) -> None:
        self.shard = shard
        self.live = live
        """None if the log gets no checkpoints. Its keys need no tombstones then, and would pile up here."""
        self.partition = partition
        self.epoch = partition.leader_epoch
        self.paused_until = 0.0
        self._was_blocked = False
        """Whether the last `tick` found that nothing can be written."""
        self._clock = clock
        self._commit_timeout = commit_timeout
        self._on_failed = on_failed
        self._on_events = on_events
        self._end = partition.log.end_offset
        self._records: list[NewRecord] = []
        self._size = BATCH_OVERHEAD
        self._producer: TransactionOwner | None = None
        self._is_flush_due = False
        """Whether the next pass of the event loop appends `_records`."""
        self._late_flush: asyncio.TimerHandle | None = None
        self._unwritten: deque[_UnwrittenBatch] = deque()
        """The batches that the log has yet to accept."""
        self._in_writing: deque[_UnwrittenBatch] = deque()
        """The batches that the log has accepted, and has yet to count."""
        self._unwritten_bytes = 0
        """The bytes of both."""
        self._replies = _Replies()
        self._replies.open = False
        self._pending_replies: dict[PendingReply, OnReply] = {}
        self._unloaded: KafkaError | None = None

    @property
    def end_offset(self) -> int:
        """The offset after the last record that the shard has replayed, which may not be appended yet."""
        return self._end

    @property
    def is_loaded(self) -> bool:
        return self._unloaded is None

    # -- commands ---------------------------------------------------------------------------------

    def submit[R](
        self,
        decide: Callable[[S, float, int], ShardDecision[R]],
        on_reply: OnReply | None,
        unwritten: Callable[[S, float, int], R | None] | None = None,
    ) -> None:
        """See `CoordinatorRuntime.decide`."""
        try:
            self._check()
        except KafkaError as error:
            refused = KafkaError(as_coordinator(error.code))
            if on_reply is None:
                return
            if unwritten is None or error.code is not ErrorCode.NOT_ENOUGH_REPLICAS:
                on_reply(refused)
            else:
                self.observe(partial(_reply_or, refused, unwritten), on_reply)
            return
        now_ms = self._clock.wall_ms()
        try:
            decision = decide(self.shard, self._clock.monotonic(), now_ms)
        except KafkaError as error:
            decision = ShardDecision((), cast("R", error))
        self.apply(decision, on_reply, now_ms)

    def observe[R](self, read: Callable[[S, float, int], R], on_reply: OnReply) -> None:
        """See `CoordinatorRuntime.observe`."""
        reply: R | KafkaError
        try:
            reply = read(self.shard, self._clock.monotonic(), self._clock.wall_ms())
        except KafkaError as error:
            reply = error
        self._release(on_reply, reply)

    def is_settled(self) -> bool:
        """Whether the shard's whole state is committed, so reads can be answered at once."""
        return self._unloaded is None and not self._records and self.partition.high_watermark >= self._end

    def apply[R](self, decision: ShardDecision[R], on_reply: OnReply | None, now_ms: int) -> None:
        """Write a decision, and pass its reply to `on_reply` after the commit."""
        if decision.records:
            try:
                self._write(decision, now_ms)
            except KafkaError as error:
                refused = KafkaError(as_coordinator(error.code), error.message)
                if on_reply is not None:
                    on_reply(refused)
                for deferred in decision.deferred_replies:
                    self._release_deferred(DeferredReply(deferred.pending_reply, refused))
                return
        if decision.events:
            self._on_events(decision.events)
        if on_reply is None:
            if self._records and self._late_flush is None:
                self._late_flush = asyncio.get_running_loop().call_later(UNAWAITED_DELAY, self._flush_late)
        elif isinstance(decision.reply, PendingReply):
            self._pending_replies[decision.reply] = on_reply
            self._flush_soon()
        else:
            self._release(on_reply, decision.reply)
        for deferred in decision.deferred_replies:
            self._release_deferred(deferred)
        if decision.producer is not None:
            self.flush()

    def complete(self, marker: TransactionMarker) -> asyncio.Future[None] | None:
        """See `CoordinatorRuntime.complete`."""
        future: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self.flush()
        if self._unwritten:
            return None
        now_ms = self._clock.wall_ms()
        batch = build_control_batch(
            marker.kind,
            timestamp=now_ms,
            producer_id=marker.producer_id,
            producer_epoch=marker.producer_epoch,
            coordinator_epoch=marker.coordinator_epoch,
        )
        try:
            self._check()
            if (appended := self._append(batch, now_ms)) is None:
                return None
        except KafkaError as error:
            # Nothing was replayed yet, so the rejection leaves the shard intact.
            resolve(future, error)
            return future
        except StorageError as failure:
            self.fail(failure)
            resolve(future, KafkaError(ErrorCode.NOT_COORDINATOR))
            return future
        if self.live is not None:
            self.live.add_marker(marker, self._end)
        self.shard.replay_marker(marker)
        self._add_single(batch, appended, partial(resolve, future), marker.producer_id)
        return future

    def append_checkpoint(self, record: LogRecord) -> bool:
        """Append a checkpoint in a batch of its own, after all that the shard has decided.

        Returns False if the log cannot take it now. The shard never sees the record, so it stays intact.
        """
        self.flush()
        if self._unwritten or self.partition.leader_epoch != self.epoch:
            return False
        now_ms = self._clock.wall_ms()
        batch = build_batch([(now_ms, record.key, record.value)])
        try:
            self._check()
            if (appended := self._append(batch, now_ms)) is None:
                return False
        except KafkaError, StorageFullError:
            return False
        except StorageError as failure:
            self.fail(failure)
            return False
        self._add_single(batch, appended)
        return True

    def _add_single(
        self,
        data: bytes,
        appended: LogAppendInfo | QueuedAppend,
        on_commit: OnReply | None = None,
        ended_producer: int = NO_PRODUCER_ID,
    ) -> None:
        """Go on behind a batch of one record that the log has accepted."""
        self._end += 1
        self._replies = _Replies()
        if on_commit is not None:
            self._replies.waiting.append((on_commit, None))
        self._unwritten_bytes += len(data)
        self._follow(_UnwrittenBatch(data, self._end, self._replies, ended_producer), appended)

    def tick(self, committed: Callable[[Any], None], until: float, is_date_held: Callable[[], bool]) -> None:
        """Run the shard's timers until about `until` (monotonic seconds); the rest stays due.

        `committed` gets each reply other than None. Raises KafkaError while the partition is unwritable.
        """
        try:
            self._check()
        except KafkaError:
            self._was_blocked = True
            raise
        if self._was_blocked:
            self._was_blocked = False
            self.shard.resumed(self._clock.monotonic())
        now = self._clock.monotonic()
        now_ms = self._clock.wall_ms()
        shard: object = self.shard
        if is_date_held() and isinstance(shard, ExpiringShard):
            shard.postpone_expiry(now)

        def done(future: asyncio.Future[Any]) -> None:
            error = future.exception()
            if isinstance(error, KafkaError) and error.code is ErrorCode.UNKNOWN_SERVER_ERROR:
                # No client waits for this decision, so only the log can report it.
                events = Events("coordinator", topic=self.partition.topic)
                events.warning("decision.refused", partition=self.partition.index, reason=error.message)
            elif error is None and future.result() is not None:
                committed(future.result())

        for decision in self.shard.tick(now, now_ms):
            if decision is not None:
                future: asyncio.Future[Any] = asyncio.get_running_loop().create_future()
                future.add_done_callback(done)
                self.apply(decision, partial(resolve, future), now_ms)
            if self._unloaded is not None or self._clock.monotonic() >= until:
                return

    def _check(self) -> None:
        if self._unloaded is not None:
            raise self._unloaded
        self.partition.check_append(-1)
        if self._unwritten_bytes >= MAX_UNWRITTEN_BYTES:
            raise KafkaError(ErrorCode.REQUEST_TIMED_OUT)

    # -- records ----------------------------------------------------------------------------------

    def _write(self, decision: ShardDecision[Any], now_ms: int) -> None:
        """Add a decision's records to the next batch, and replay them."""
        written = decision.records
        self._make_room(size_of(written), decision.producer)
        first_offset = self._end
        self._end = self._end + len(written)
        try:
            if decision.replay_all is None:
                self._add_each(written, first_offset, now_ms)
            else:
                keys = list(map(key_of, written))
                values = list(map(value_of, written))
                self._records += zip(repeat(now_ms), keys, values)
                decision.replay_all(first_offset)
                if self.live is not None:
                    self.live.add_values(keys, values, first_offset)
        except KafkaError as unreadable:
            # Once in the log, the record would keep every broker from loading this partition.
            self.fail(unreadable)
            raise KafkaError(ErrorCode.UNKNOWN_SERVER_ERROR, unreadable.message) from unreadable

    def _make_room(self, size: int, producer: TransactionOwner | None) -> None:
        room = room_in(self.partition)
        if size > room:
            raise KafkaError(
                ErrorCode.MESSAGE_TOO_LARGE, f"a decision of {size} bytes, {room} fit into a batch"
            )
        if producer is not None and any(
            batch.ended_producer == producer.producer_id for batch in self._in_writing
        ):
            # The log still shows the transaction as open, so these records were not verified. Behind the
            # marker, they would begin a transaction that nobody ends.
            raise KafkaError(ErrorCode.COORDINATOR_LOAD_IN_PROGRESS, "the transaction is ending")
        if producer is not None or self._size + size > room:
            self.flush()
            if self._unloaded is not None:
                raise self._unloaded
        if not self._records:
            self._replies = _Replies()
        self._size += size
        self._producer = producer

    def _add_each(self, written: tuple[LogRecord, ...], first_offset: int, now_ms: int) -> None:
        producer = self._producer
        producer_id = NO_PRODUCER_ID
        producer_epoch = -1
        if producer is not None:
            producer_id = producer.producer_id
            producer_epoch = producer.producer_epoch
        transactional = producer is not None
        for offset, log_record in enumerate(written, first_offset):
            key = log_record.key
            value = log_record.value
            timestamp = log_record.timestamp_ms if log_record.timestamp_ms >= 0 else now_ms
            self._records.append((timestamp, key, value))
            record = LogRecord(key, value, timestamp, offset, producer_id, producer_epoch, transactional)
            self.shard.replay(record)
            if self.live is not None:
                self.live.add(record)

    def _flush_soon(self) -> None:
        if self._records and not self._is_flush_due:
            self._is_flush_due = True
            asyncio.get_running_loop().call_soon(self.flush)

    def _flush_late(self) -> None:
        self._late_flush = None
        self.flush()

    def flush(self) -> None:
        """Append the decisions of this pass of the loop as one batch."""
        self._is_flush_due = False
        if not self._records:
            return
        written = self._records
        self._records = []
        self._size = BATCH_OVERHEAD
        producer = self._producer
        self._producer = None
        if producer is None:
            batch = build_batch(written)
        else:
            batch = build_batch(
                written,
                producer_id=producer.producer_id,
                producer_epoch=producer.producer_epoch,
                base_sequence=0,
                transactional=True,
            )
        self._unwritten.append(_UnwrittenBatch(batch, self._end, self._replies))
        self._unwritten_bytes += len(batch)
        if len(self._unwritten) == 1:
            self._append_unwritten()

    def _append_unwritten(self) -> None:
        for _ in range(BATCHES_AT_ONCE):
            if not self._unwritten:
                return
            try:
                appended = self._append(self._unwritten[0].data, self._clock.wall_ms())
            except (KafkaError, StorageError) as failure:
                self.fail(failure)
                return
            if appended is None:
                self.partition.watchers[self] = None
                return
            self._follow(self._unwritten.popleft(), appended)
        if self._unwritten:
            asyncio.get_running_loop().call_soon(self._append_unwritten)

    def notify(self, partition: LocalReplica) -> None:
        """See `Watcher`."""
        if partition.log.busy_for_appends() is None and partition.leader_epoch == self.epoch:
            partition.watchers.pop(self, None)
            asyncio.get_running_loop().call_soon(self._append_unwritten)

    def _append(self, batch: bytes, now_ms: int) -> LogAppendInfo | QueuedAppend | None:
        """None if the log is busy."""
        appended = self.partition.append(batch, -1, self._clock.monotonic(), now_ms, Origin.COORDINATOR)
        return appended if isinstance(appended, LogAppendInfo | QueuedAppend) else None

    def _follow(self, batch: _UnwrittenBatch, appended: LogAppendInfo | QueuedAppend) -> None:
        """Have the replies of an accepted batch wait for its write, and then for its commit."""
        self._in_writing.append(batch)
        if isinstance(appended, LogAppendInfo):
            self._written(appended)
        else:
            appended.busy.waiters[partial(self._write_ended, appended)] = None

    def _write_ended(self, queued: QueuedAppend) -> None:
        if self._unloaded is not None:
            return
        try:
            appended = queued.result()
        except StorageFullError as failure:
            self.fail(failure)
        except StorageError as failure:  # the log may only be deleted, and its runner reports a failed disk
            self.fail(KafkaError(ErrorCode.KAFKA_STORAGE_ERROR, str(failure)))
        else:
            self._written(appended)

    def _written(self, appended: LogAppendInfo) -> None:
        if appended.last_offset + 1 != self._in_writing[0].end_offset:
            # The shard no longer matches its log, and must be reloaded.
            self.fail(KafkaError(ErrorCode.NOT_COORDINATOR, "another writer appended to the partition"))
        elif not leads_in(self.partition, self.epoch):  # the next leader's records may get these offsets
            self.fail(KafkaError(ErrorCode.NOT_COORDINATOR, "the leadership has ended"))
        else:
            batch = self._in_writing.popleft()
            self._unwritten_bytes -= len(batch.data)
            self._await(batch.replies, batch.end_offset)

    # -- replies ----------------------------------------------------------------------------------

    def _release_deferred(self, deferred: DeferredReply) -> None:
        on_reply = self._pending_replies.pop(deferred.pending_reply, None)
        if on_reply is not None:
            self._release(on_reply, deferred.reply)

    def _release(self, on_reply: OnReply, reply: Any) -> None:
        """Send a reply once all earlier records are committed."""
        if self._unloaded is not None:
            on_reply(self._unloaded)
        elif self.is_settled():
            on_reply(reply)
        elif self._replies.open:
            self._replies.waiting.append((on_reply, reply))
            self._flush_soon()
        else:
            self._await_alone(on_reply, reply)

    def _await_alone(self, on_reply: OnReply, reply: Any) -> None:
        self._replies = _Replies()
        self._replies.waiting.append((on_reply, reply))
        self._await(self._replies, self._end)

    def _await(self, replies: _Replies, end_offset: int) -> None:
        deadline = self._clock.monotonic() + self._commit_timeout
        if self.partition.await_commit(end_offset, deadline, replies):
            replies.acknowledged(self.partition, ErrorCode.NONE)

    def fail(self, failure: KafkaError | StorageError) -> None:
        """Fail all waiting requests after a failed append."""
        if self._unloaded is None:
            self._on_failed(self, failure)

    def unload(self) -> None:
        """Unload the shard. Waiting requests get NOT_COORDINATOR."""
        error = KafkaError(ErrorCode.NOT_COORDINATOR)
        self._unloaded = error
        self._records = []
        if self._late_flush is not None:
            self._late_flush.cancel()
        self.partition.watchers.pop(self, None)
        for batches in (self._in_writing, self._unwritten):
            while batches:
                batches.popleft().replies.fail(error)
        if self._replies.open:
            self._replies.fail(error)
        for on_reply in self._pending_replies.values():
            on_reply(error)
        self._pending_replies.clear()
