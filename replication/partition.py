"""One replica of a partition: its role, high watermark, and rules for reads and writes.
Synchronous and without a clock: events carry `now` (monotonic seconds). Effects show at once in the log, in
`PendingWork` (work for the shell) and through the waiters, `Acknowledgement` and `Watcher`.
"""

from __future__ import annotations

from kafkawire.errors import ErrorCode, KafkaError
from logstore.log import EMPTY_SLICE, EpochEnd, Log, LogAppendInfo, LogSlice, Origin
from metadata.image import PartitionImage
from replication.attention import Attention
from replication.client_read import ClientRead
from replication.follower import FollowerRole, OfflineRole, agreed_end
from replication.isr import CommittedIsr, IsrChange, PendingShrink
from replication.leader import RETRY_ISR_AFTER, BrokerEpochs, LeaderRole, ReplicaRole
from replication.outbox import PendingWork
from replication.settings import ReplicationSettings
from replication.sync_schedule import SyncSchedule
from replication.waiting import Acknowledgement, Acknowledgements, Watcher


class LocalReplica:
    """A replica. `key` is (topic id, partition index)."""

    def __init__(
        self,
        topic: str,
        key: tuple[bytes, int],
        log: Log,
        local_id: int,
        settings: ReplicationSettings,
        outbox: PendingWork[LocalReplica],
        *,
        high_watermark: int = 0,
    ) -> None:
        self.topic = topic
        self.key = key
        self.log = log
        self.needs_comparison = log.end_offset > 0
        """Whether the log of an earlier process has yet to match a leader's (see `reused_epochs`)."""
        self.local_id = local_id
        self.settings = settings
        self.outbox = outbox
        self.role: ReplicaRole = OfflineRole(-1)
        self.high_watermark = min(max(high_watermark, log.start_offset), log.end_offset)
        self.partition_epoch = -1
        self.acknowledgements: Acknowledgements[LocalReplica] = Acknowledgements()
        self.watchers: dict[Watcher[LocalReplica], None] = {}
        self._syncs = SyncSchedule(log)
        self.attention = Attention(outbox.awake)

    def __repr__(self) -> str:
        return f"<{self.topic}-{self.index} {self.role!r} hw={self.high_watermark} end={self.log.end_offset}>"

    @property
    def index(self) -> int:
        return self.key[1]

    @property
    def leader_epoch(self) -> int:
        return self.role.epoch

    def leads(self) -> LeaderRole:
        """The leader role; raises KafkaError NOT_LEADER_OR_FOLLOWER."""
        if isinstance(self.role, LeaderRole):
            return self.role
        raise KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER)

    def check_epoch(self, claimed: int) -> None:
        """Raise FENCED_LEADER_EPOCH or UNKNOWN_LEADER_EPOCH unless the epoch is current or -1 (KIP-320). Call
        this before checking the role: a client with a newer epoch may be at the right broker."""
        if claimed in (-1, self.role.epoch):
            return
        if claimed < self.role.epoch:
            raise KafkaError(ErrorCode.FENCED_LEADER_EPOCH)
        raise KafkaError(ErrorCode.UNKNOWN_LEADER_EPOCH)

    # -- roles ------------------------------------------------------------------------------------

    def update(self, image: PartitionImage, broker_epochs: BrokerEpochs, now: float) -> None:
        """Take the role that the metadata gives this replica. A stale image changes nothing."""
        if image.partition_epoch < self.partition_epoch or image.leader_epoch < self.role.epoch:
            return
        if image.leader == self.local_id:
            self._lead(image, broker_epochs, now)
        elif image.leader < 0:
            self._step_down(OfflineRole(image.leader_epoch))
        else:
            self._step_down(FollowerRole(image.leader, image.leader_epoch))
        self.partition_epoch = image.partition_epoch
        self.outbox.awake[self] = None
        self._sync_if_owed()

    def configure(self, settings: ReplicationSettings) -> None:
        """Apply new settings."""
        self.settings = settings
        self.outbox.awake[self] = None
        self._sync_if_owed()

    def _sync_if_owed(self) -> None:
        # Records may be unsynced after a kill, or because syncing has only just been configured.
        if self.held_end() < self.log.end_offset:
            self.outbox.want_sync(self)

    def _lead(self, image: PartitionImage, broker_epochs: BrokerEpochs, now: float) -> None:
        committed = CommittedIsr(frozenset(image.isr), image.partition_epoch)
        role = self.role
        if isinstance(role, LeaderRole) and role.epoch == image.leader_epoch:
            if image.partition_epoch > role.isr.committed.partition_epoch:
                role.adopt_isr(committed, now)
        else:
            self.log.assign_epoch(image.leader_epoch)
            role = LeaderRole(
                self.local_id, image.leader_epoch, self.log.end_offset, committed, broker_epochs
            )
            self.role = role
            self._notify()
        role.assign(tuple(image.replicas), now)
        self._advance(role, now)

    def _step_down(self, role: FollowerRole | OfflineRole) -> None:
        if self.role == role:
            return
        was_leader = isinstance(self.role, LeaderRole)
        self.role = role
        if was_leader:
            self.acknowledgements.fail(self, ErrorCode.NOT_LEADER_OR_FOLLOWER)
        self._notify()

    def close(self) -> None:
        """Remove the replica and notify waiting requests. The log's owner closes the log."""
        self._step_down(OfflineRole(self.role.epoch))
        self._notify()

    def _notify(self) -> None:
        for watcher in tuple(self.watchers):
            watcher.notify(self)

    # -- the leader: clients ----------------------------------------------------------------------

    def check_append(self, acks: int) -> LeaderRole:
        """Whether a batch may be appended; with `acks` -1 the ISR must have min.insync.replicas members.
        Raises KafkaError NOT_LEADER_OR_FOLLOWER, NOT_ENOUGH_REPLICAS."""
        leader = self.role
        if not isinstance(leader, LeaderRole):
            raise KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER)
        if acks == -1 and self._is_under_min_isr(leader):
            raise KafkaError(ErrorCode.NOT_ENOUGH_REPLICAS)
        return leader

    def append(
        self, records: bytes | memoryview, acks: int, now: float, now_ms: int, origin: Origin = Origin.CLIENT
    ) -> LogAppendInfo:
        """Append one batch. Raises KafkaError (see `check_append`, `Log.append_as_leader`), StorageError."""
        leader = self.check_append(acks)
        appended = self.log.append_as_leader(records, leader.epoch, now_ms, origin=origin)
        if not appended.duplicate:
            if self.attention.quiet_looks:
                self.attention.records_came(self)
            if leader.followers:
                leader.appended(appended.first_offset, now)
            if self.settings.sync_before_acknowledging or self._syncs.is_full():
                self.outbox.want_sync(self)
            self._advance(leader, now)
            if self.watchers:
                self._notify()
        return appended

    def await_commit(self, next_offset: int, deadline: float, waiter: Acknowledgement[LocalReplica]) -> bool:
        """Whether `next_offset` is committed; if not, `waiter` is called on commit, on failure, or by
        `expire` after `deadline` (monotonic seconds)."""
        if self.high_watermark >= next_offset:
            return True
        self.acknowledgements.add(next_offset, deadline, waiter)
        self.outbox.awake[self] = None
        return False

    def read(
        self,
        offset: int,
        max_bytes: int,
        *,
        read_committed: bool = False,
        claimed_epoch: int = -1,
        at_least_one: bool = True,
    ) -> ClientRead:
        """Read for a consumer: nothing at or above the high watermark, or the last stable offset. Raises
        KafkaError NOT_LEADER_OR_FOLLOWER, FENCED_LEADER_EPOCH, UNKNOWN_LEADER_EPOCH, OFFSET_OUT_OF_RANGE.
        """
        if claimed_epoch != -1:
            self.check_epoch(claimed_epoch)
        self.leads()
        log = self.log
        start = log.start_offset
        if not start <= offset <= log.end_offset:
            raise KafkaError(ErrorCode.OFFSET_OUT_OF_RANGE)
        stable = log.last_stable_offset(self.high_watermark)
        limit = stable if read_committed else self.high_watermark
        if offset >= limit:
            return ClientRead(EMPTY_SLICE, self.high_watermark, stable, start, [] if read_committed else None)
        records = log.read(offset, max_bytes, up_to=limit, at_least_one=at_least_one)
        aborted = log.aborted_transactions(offset, records.next_offset) if read_committed else None
        return ClientRead(records, self.high_watermark, stable, start, aborted)

    def latest_offset(self, *, read_committed: bool, claimed_epoch: int = -1) -> int:
        """The end that a consumer sees. OFFSET_NOT_AVAILABLE until the high watermark of a new leader has
        reached the start of its epoch: an older leader may have shown more (KIP-207)."""
        self.check_epoch(claimed_epoch)
        leader = self.leads()
        if self.high_watermark < leader.start_offset:
            raise KafkaError(ErrorCode.OFFSET_NOT_AVAILABLE)
        return self.log.last_stable_offset(self.high_watermark) if read_committed else self.high_watermark

    # -- the leader: followers and the controller -------------------------------------------------

    def fetched_by(
        self,
        follower_id: int,
        broker_epoch: int,
        claimed_epoch: int,
        offset: int,
        last_epoch: int,
        now: float,
    ) -> EpochEnd | None:
        """Record a follower's fetch at `offset`, which acknowledges all records below it.

        If the follower's log has diverged, returns the diverging epoch (KIP-595) and acknowledges nothing.
        Raises KafkaError NOT_LEADER_OR_FOLLOWER (also for a non-replica or an old incarnation),
        FENCED_LEADER_EPOCH, UNKNOWN_LEADER_EPOCH, OFFSET_OUT_OF_RANGE.
        """
        leader = self.leads()
        if claimed_epoch != leader.epoch:
            self.check_epoch(claimed_epoch if claimed_epoch >= 0 else -2)
        progress = leader.followers.get(follower_id)
        if progress is None or (
            broker_epoch != progress.broker_epoch and leader.is_replaced(follower_id, broker_epoch)
        ):
            raise KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER)
        log = self.log
        if last_epoch >= 0:
            agreed = log.end_offset_for_epoch(last_epoch)
            if agreed.epoch < last_epoch or agreed.end_offset < offset:
                if agreed.epoch < 0:
                    raise KafkaError(ErrorCode.OFFSET_OUT_OF_RANGE)
                return agreed
        if not log.start_offset <= offset <= log.end_offset:
            raise KafkaError(ErrorCode.OFFSET_OUT_OF_RANGE)
        progress.fetched(offset, broker_epoch, log.end_offset, now)
        if self.attention.quiet_looks and offset < log.end_offset:
            self.outbox.awake[self] = None
        if leader.proposes_to_add(follower_id, self.high_watermark, now):
            self.outbox.want_isr_change(self)
        self._advance(leader, now)
        return None

    def read_for_follower(self, offset: int, max_bytes: int, *, at_least_one: bool = True) -> LogSlice:
        """Everything that the leader has from `offset` on, committed or not."""
        if offset >= self.log.end_offset:
            return EMPTY_SLICE
        return self.log.read(offset, max_bytes, up_to=self.log.end_offset, at_least_one=at_least_one)

    def isr_change(self, local_broker_epoch: int) -> IsrChange | None:
        """The ISR change to send to the controller, or None if it is obsolete."""
        leader = self.role
        if not isinstance(leader, LeaderRole) or isinstance(leader.isr, CommittedIsr):
            return None
        topic_id, index = self.key
        members = leader.members_with_epochs(leader.isr, local_broker_epoch)
        partition_epoch = leader.isr.committed.partition_epoch
        return IsrChange(self.topic, index, topic_id, leader.epoch, partition_epoch, members)

    def isr_changed(self, change: IsrChange, isr: frozenset[int], partition_epoch: int, now: float) -> None:
        """Record that the controller accepted `change` at `partition_epoch`.

        A shrink, or growth from below min.insync.replicas, only takes effect through the metadata. The
        controller may have chosen the eligible replicas by a newer min.insync.replicas (KIP-966).
        """
        leader = self.role
        if not isinstance(leader, LeaderRole) or leader.epoch != change.leader_epoch:
            return
        if isinstance(leader.isr, PendingShrink) or self._is_under_min_isr(leader):
            return
        if partition_epoch > leader.isr.committed.partition_epoch:
            leader.isr = CommittedIsr(isr, partition_epoch)
            self.partition_epoch = max(self.partition_epoch, partition_epoch)
            self._advance(leader, now)

    def isr_change_refused(self, change: IsrChange, error: ErrorCode, now: float) -> None:
        """The controller rejected `change`.
        Only INELIGIBLE_REPLICA proves that the change was not applied, since the controller handles a
        broker's requests in order: revert to the committed ISR and retry later. After other errors, an
        earlier request with a lost response may have applied it. The change stays pending until the metadata
        settles it (Kafka's `Partition.handleAlterPartitionError`).
        """
        leader = self.role
        if error is not ErrorCode.INELIGIBLE_REPLICA:
            return
        if not isinstance(leader, LeaderRole) or leader.epoch != change.leader_epoch:
            return
        is_pending = not isinstance(leader.isr, CommittedIsr)
        if is_pending and leader.isr.committed.partition_epoch == change.partition_epoch:
            leader.isr = leader.isr.committed
            leader.retry_isr_at = now + RETRY_ISR_AFTER
            self.outbox.awake[self] = None
            self._advance(leader, now)

    def tick(self, now: float) -> None:
        """Find lagging followers and timed-out produce requests (see `PendingWork.awake`)."""
        self.acknowledgements.expire(self, now)
        if self._syncs.is_due(now):
            self.outbox.want_sync(self)
        leader = self.role
        if not isinstance(leader, LeaderRole) or leader.is_at_rest(self.high_watermark, self.log.end_offset):
            if not self._syncs.has_something_due:
                self.attention.nothing_to_do(self)
            return
        if leader.proposes_to_remove(self.log.end_offset, now, self.settings.replica_lag_time_max):
            self.outbox.want_isr_change(self)
        elif not isinstance(leader.isr, CommittedIsr) and now >= leader.retry_isr_at:
            leader.retry_isr_at = now + RETRY_ISR_AFTER
            self.outbox.want_isr_change(self)
        self.reconsider_isr(now)

    def reconsider_isr(self, now: float) -> None:
        """Propose caught-up followers for the ISR, after a broker's return or a rejected change."""
        leader = self.role
        if not isinstance(leader, LeaderRole):
            return
        if isinstance(leader.isr, CommittedIsr) and leader.in_sync < len(leader.replicas):
            for broker in leader.caught_up(self.log.end_offset, now, self.settings.replica_lag_time_max):
                if leader.proposes_to_add(broker, self.high_watermark, now):
                    self.outbox.want_isr_change(self)
                    break
        leader.is_isr_settled = now >= leader.retry_isr_at
        self._advance(leader, now)

    def synced(self, offset: int, now: float) -> None:
        """Record that all records below `offset` are synced."""
        self.log.synced_to(offset)
        if isinstance(self.role, LeaderRole):
            self._advance(self.role, now)

    def held_end(self) -> int:
        """The offset up to which this replica may acknowledge: the log end, or the synced end if required."""
        if self.settings.sync_before_acknowledging:
            return min(self.log.recovery_point, self.log.end_offset)
        return self.log.end_offset

    def _is_under_min_isr(self, leader: LeaderRole) -> bool:
        return leader.in_sync < self.settings.min_insync_replicas and leader.in_sync < len(leader.replicas)

    def _advance(self, leader: LeaderRole, now: float) -> None:
        # KIP-966: under min.insync.replicas nothing commits, so an eligible leader replica misses nothing.
        if self._is_under_min_isr(leader):
            return
        settings = self.settings
        end = leader.committed_end(self.held_end(), now, settings.replica_lag_time_max, settings.join_wait)
        if end <= self.high_watermark:
            return
        self.high_watermark = end
        self.acknowledgements.release(self, end)
        if self.watchers:
            self._notify()

    # -- the follower -----------------------------------------------------------------------------

    def follows(self, leader_id: int, epoch: int) -> bool:
        """Whether this replica still follows the given leader in the given epoch."""
        return self.role == FollowerRole(leader_id, epoch)

    def replicate(self, records: memoryview | bytes, leader_high_watermark: int, leader_start: int) -> None:
        """Append the leader's batches unchanged, and follow its high watermark and log start.

        Raises KafkaError CORRUPT_MESSAGE for corrupt batches, and StorageError.
        """
        if len(records):
            self.log.append_as_follower(records, newest_epoch=self.leader_epoch)
            if self.attention.quiet_looks:
                self.attention.records_came(self)
            if self.settings.sync_before_acknowledging or self._syncs.is_full():
                self.outbox.want_sync(self)
        self.high_watermark = max(self.high_watermark, min(leader_high_watermark, self.log.end_offset))
        if leader_start > self.log.start_offset:
            self.log.advance_start(min(leader_start, self.high_watermark))

    def truncate_to_agreement(self, diverging: EpochEnd) -> None:
        """Truncate the records that the leader cannot have, given the end of its `diverging.epoch`."""
        self.log.truncate_to(min(agreed_end(self.log, diverging), self.log.end_offset))
        self._was_cut()

    def restart_at(self, offset: int) -> None:
        """Empty the log and restart at the leader's log start, which is beyond the local log end."""
        self.log.reset_to(offset)
        self.high_watermark = offset
        self._was_cut()

    def _was_cut(self) -> None:
        # Truncation removes whole batches, so the log may end below the requested offset.
        self.high_watermark = min(self.high_watermark, self.log.end_offset)
        self.outbox.was_cut(self)
