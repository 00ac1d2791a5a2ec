"""One replica of a partition: takes its role from the metadata, serves clients, and leads or follows.

This is Kafka's replication protocol, with the handling of damaged logs. Features such as mirrors, backups and
full disks act on a replica only through its named holds (`replication.holds`).

Synchronous and without a clock: events carry `now` (monotonic seconds). Effects show at once in the log, in
`PendingWork` (work for the shell) and through the waiters, `DelayedProduce` and `Watcher`.
"""

from collections.abc import Callable, Sequence
from functools import partial
from typing import NamedTuple

from msgspec.structs import replace

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.records import BATCH_OVERHEAD
from logstore.epochs import EpochStart
from logstore.invariants import violated
from logstore.log import EMPTY_SLICE, Busy, EpochEnd, Log, LogAppendInfo, LogSlice, Origin, QueuedAppend
from logstore.preparation import LongPreparation
from metadata.image import PartitionImage
from replication.activity import PartitionActivity
from replication.damaged_replicas import (
    check_follower_is_dispensable,
    damaged_to_drop,
    is_barred,
    is_stuck_at_uncommitted,
    may_be_emptied,
    should_stay_out,
)
from replication.fetches.fetch_messages import ReplicaHealth
from replication.follower import FollowerRole, OfflineRole, agreed_end
from replication.holds import Holds
from replication.isr import CommittedIsr, IsrChange, PendingExpand, PendingShrink
from replication.leader import RETRY_ISR_AFTER, BrokerEpochs, LeaderRole, ReplicaRole
from replication.missed_purges import COPY_ANEW, has_missed_purges
from replication.outbox import PendingWork
from replication.settings import ReplicationSettings
from replication.sync_schedule import SyncSchedule
from replication.waiting import DelayedProduce, ProducePurgatory, Watcher

_NO_OFFSET_IS_NEW = 2**63 - 1
"""The `new_from` of batches that may all be old, so that their producers expire by their timestamps."""


class ClientRead(NamedTuple):
    """Records and offsets for a consumer. `records` ends below the high watermark or last stable offset."""

    records: LogSlice
    high_watermark: int
    last_stable_offset: int
    log_start_offset: int
    aborted: list[tuple[int, int]] | None
    diverging: EpochEnd | None = None
    """The end of the last epoch that the log shares with a consumer that has read truncated records."""


class LocalReplica:
    """A replica on this broker. `key` is (topic id, partition index)."""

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
        log.integrity.expect_repairs()
        self.needs_comparison = log.end_offset > 0
        """Whether the log of an earlier process has yet to match a leader's (see `reused_epochs`)."""
        self.is_in_isr = False
        """Whether the latest metadata have this replica in the ISR."""
        self.confirmed_start: int | None = None
        """The leader's log start, once this follower has reached the high watermark of the current leader."""
        self.health: int = ReplicaHealth.INTACT
        """The log's health, as far as the cluster's feature level lets other nodes learn of it."""
        self.local_id = local_id
        self.outbox = outbox
        self.settings = settings
        self._configured = settings
        self.awaits_syncs = settings.sync_before_acknowledging
        """Whether this replica counts only its synced records; see `_decide_on_syncs`."""
        self._is_new_copy = False
        """Whether a reassignment adds this replica, which is not in sync yet."""
        self._follows_unclean_election = False
        self._range_set_aside: tuple[int, int] | None = None
        """The range of offsets that was set aside for the next truncation."""
        self.postponed_image: PartitionImage | None = None
        """The image whose role the replica takes after the queued changes of its log."""
        self.role: ReplicaRole = OfflineRole(-1)
        high_watermark = min(high_watermark, log.witnessed_to)
        self.high_watermark = min(max(high_watermark, log.local_start_offset), log.end_offset)
        """The offset below which records are committed. Only `_set_high_watermark` changes it."""
        self.partition_epoch = -1
        self.is_electable = False
        self.purgatory: ProducePurgatory[LocalReplica] = ProducePurgatory()
        """The produce requests that wait for the high watermark."""
        self.watchers: dict[Watcher[LocalReplica], None] = {}
        """An ordered set: each follower's `ReplicaSession`, and the waiting requests of clients."""
        self.holds: Holds[LocalReplica] = Holds()
        self._syncs = SyncSchedule(log)
        self.activity: PartitionActivity[LocalReplica] = PartitionActivity(outbox.awake)

    def __repr__(self) -> str:
        state = f"{self.role!r} hw={self.high_watermark} end={self.log.end_offset} holds={self.holds.names}"
        return f"<{self.topic}-{self.index} {state}>"

    @property
    def index(self) -> int:
        return self.key[1]

    @property
    def leader_epoch(self) -> int:
        return self.role.epoch

    @property
    def fitness(self) -> int:
        """The `ReplicaHealth` to tell the leader. Each lasting reason to refuse reads must show here."""
        if self.log.is_barred and self.log.config.keeps_entries:  # earlier releases do not know this value
            return self.health | ReplicaHealth.BARRED
        if self.health or not self.log.compaction.is_behind or not self.log.config.shares_cleanings:
            return self.health
        return ReplicaHealth.UNCLEANED

    def leads(self) -> LeaderRole:
        """The leader role; raises KafkaError NOT_LEADER_OR_FOLLOWER."""
        if isinstance(self.role, LeaderRole):
            return self.role
        raise KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER)

    def has_led_since(self, earlier: ReplicaRole) -> bool:
        """Whether this replica has led ever since it had that role, and so still has the role's batches."""
        role = self.role
        if not isinstance(role, LeaderRole) or not isinstance(earlier, LeaderRole):
            return False
        return role.tenure is earlier.tenure

    def check_epoch(self, claimed: int) -> None:
        """Raise FENCED_LEADER_EPOCH or UNKNOWN_LEADER_EPOCH unless the epoch is current or -1 (KIP-320). Call
        this before checking the role: a client with a newer epoch may be at the right broker."""
        if claimed in (-1, self.role.epoch):
            return
        if claimed < self.role.epoch:
            raise KafkaError(ErrorCode.FENCED_LEADER_EPOCH)
        raise KafkaError(ErrorCode.UNKNOWN_LEADER_EPOCH)

    def durable_end(self) -> int:
        """The offset up to which this replica may acknowledge: the log end, or the synced end if required."""
        # A torn log cannot raise its recovery point, and its leader counts none of its acknowledgements.
        if self.awaits_syncs and self.log.torn_at is None:
            return min(self.log.recovery_point, self.log.end_offset)
        return self.log.end_offset

    @property
    def commits_by_sync_alone(self) -> bool:
        """Whether this is a partition's only replica, and waits for syncs.

        A request with acks=1 then waits for its commit too. As in Kafka, a client can therefore read each
        record that such a partition has acknowledged.
        """
        return self.awaits_syncs and isinstance(self.role, LeaderRole) and not self.role.followers

    def deletable_end(self) -> int:
        """The offset below which retention may delete records: they are committed, and no hold needs them."""
        end = self.high_watermark
        for hold in self.holds.all:
            end = min(end, hold.deletable_end(self))
        return end

    def notify_watchers(self) -> None:
        """Tell the followers' sessions and the waiting requests that this replica has changed.

        This is how an append reaches a follower: `ReplicaSession.notify` wakes the follower's waiting fetch.
        """
        for watcher in tuple(self.watchers):  # a copy, because a watcher may remove itself
            watcher.notify(self)

    def _set_high_watermark(self, offset: int) -> None:
        if offset > self.log.end_offset:
            violated("the high watermark is within the log", replica=self, offset=offset)
        if offset < self.high_watermark and isinstance(self.role, LeaderRole):
            violated("a leader's high watermark never falls", replica=self, offset=offset)
        self.high_watermark = offset

    # -- roles ------------------------------------------------------------------------------------

    def update(self, image: PartitionImage, broker_epochs: BrokerEpochs, now: float) -> None:
        """Take the role that the metadata gives this replica. A stale image changes nothing."""
        if image.partition_epoch < self.partition_epoch or image.leader_epoch < self.role.epoch:
            return
        self.is_electable = self.local_id in image.isr or self.local_id in image.elr  # a hold may truncate
        # While the role waits, the replica is usually offline in the new epoch: it neither leads nor fetches.
        is_held = not self.holds.prepare_role(self, image)
        waits = is_held or self._must_wait_to_lead(image)
        self.postponed_image = image if waits else None
        if image.leader == self.local_id and not waits:
            self._lead(image, broker_epochs, now)
        elif waits and not is_held and self._may_wait_as_leader():
            pass  # the old role stays until the postponed one is taken
        elif image.leader < 0 or waits:
            self._step_down(OfflineRole(image.leader_epoch))
        else:
            self._step_down(FollowerRole(image.leader, image.leader_epoch))
        self.partition_epoch = image.partition_epoch
        was_in_isr = self.is_in_isr
        self.is_in_isr = self.local_id in image.isr
        is_new_partition = image.leader_epoch == 0 and self.log.end_offset == 0
        if is_new_partition and self.is_in_isr and isinstance(self.role, FollowerRole):
            self.confirmed_start = 0  # nothing can diverge, so consumers need not await the leader's reply
        if was_in_isr and not self.is_in_isr:
            self.notify_watchers()
        self._follows_unclean_election = image.recovering
        self._is_new_copy = self.local_id in image.adding and not self.is_in_isr
        self.configure(self._configured)

    def _must_wait_to_lead(self, image: PartitionImage) -> bool:
        """Whether an elected replica is barred, or a queued change blocks appends or raises the log start."""
        leads_already = isinstance(self.role, LeaderRole) and self.role.epoch == image.leader_epoch
        if image.leader != self.local_id or leads_already:
            return False
        is_start_rising = self.log.requested_start > self.log.start_offset
        return self.log.changes.blocks_appends or is_start_rising or self.log.is_barred

    def _may_wait_as_leader(self) -> bool:
        """Whether a leader that is elected again keeps its old epoch until a queued change has ended.

        The end of a reassignment raises the epoch, often while a thread writes a batch. If the leader stepped
        down meanwhile, it would refuse batches that stay in its log, and a producer without idempotence would
        send them again. Waiting is as safe as late metadata, and ends with the log's `WriteChain`.
        The leader of a read-only topic steps down: its new epoch may begin with a truncation.
        """
        is_leader = isinstance(self.role, LeaderRole)
        return is_leader and self.log.changes.blocks_appends and not self.settings.takes_copies

    def configure(self, settings: ReplicationSettings) -> None:
        """Apply new settings.

        A new copy acknowledges only synced records: the old copy may be deleted once this one is in sync.
        """
        self._configured = settings
        self.settings = replace(settings, sync_before_acknowledging=True) if self._is_new_copy else settings
        for hold in self.holds.all:
            hold.configured(self)
        self.outbox.awake[self] = None
        self._decide_on_syncs()

    def _decide_on_syncs(self) -> None:
        """Keep each committed record on two nodes, or on a disk. Follows each change of the committed ISR.

        An ISR never has two brokers of one machine (`metadata.machines`), so its size is its number of nodes.
        A proposed member does not count, because the controller may refuse that member. A leader that is left
        alone syncs at once: it now has the only copy of the records that were committed before. So does
        a leader whose followers a reassignment is about to remove.
        """
        role = self.role
        has_single_copy = isinstance(role, LeaderRole) and (role.in_sync == 1 or role.is_survivor)
        syncs_single_copy = has_single_copy and self.settings.syncs_single_copy
        self.awaits_syncs = self.settings.sync_before_acknowledging or syncs_single_copy
        self.sync_if_required()

    def sync_if_required(self) -> None:
        """Ask for the sync that an acknowledgement needs, as after a kill or a change of the settings."""
        if self.durable_end() < self.log.end_offset:
            self.outbox.want_sync(self)

    def _set_role(self, role: ReplicaRole) -> None:
        if role.epoch < self.role.epoch:
            violated("a replica's leader epoch never falls", replica=self, role=role)
        if isinstance(role, LeaderRole) and self.log.is_barred:
            violated("a barred log never leads", replica=self, role=role)
        if isinstance(role, LeaderRole) and self.high_watermark > role.start_offset:
            violated("a new leader has all records below its high watermark", replica=self, role=role)
        self.role = role

    def _lead(self, image: PartitionImage, broker_epochs: BrokerEpochs, now: float) -> None:
        committed = CommittedIsr(frozenset(image.isr), image.partition_epoch)
        role = self.role
        if isinstance(role, LeaderRole) and role.epoch == image.leader_epoch:
            if image.partition_epoch > role.isr.committed.partition_epoch:
                role.adopt_isr(committed, now)
        else:
            self.log.assign_epoch(image.leader_epoch)
            earlier = role
            role = LeaderRole(
                self.local_id, image.leader_epoch, self.log.end_offset, committed, broker_epochs
            )
            if isinstance(earlier, LeaderRole):
                role.tenure = earlier.tenure
            for hold in self.holds.all:
                hold.began_to_lead(self, role)
            self._set_role(role)
            self.notify_watchers()
        role.eligible = image.elr
        role.offline = image.offline
        role.adding = image.adding
        role.is_survivor = bool(image.removing) and {*image.replicas} - {*image.removing} == {self.local_id}
        role.assign(tuple(image.replicas), now)
        self._decide_on_syncs()
        if role.proposes_to_stay_alone(now):
            self.outbox.want_isr_change(self)
        self._advance_high_watermark(role, now)

    def _step_down(self, role: FollowerRole | OfflineRole) -> None:
        if self.role == role:
            return
        was_leader = isinstance(self.role, LeaderRole)
        self._set_role(role)
        self.confirmed_start = None
        if was_leader:
            self.purgatory.fail(self, ErrorCode.NOT_LEADER_OR_FOLLOWER)
        self.notify_watchers()

    def close(self) -> None:
        """Remove the replica and notify waiting requests. The log's owner closes the log."""
        self._step_down(OfflineRole(self.role.epoch))
        self.notify_watchers()

    # -- clients ----------------------------------------------------------------------------------

    def check_append(self, acks: int) -> LeaderRole:
        """Check that this replica leads. With `acks` -1 the ISR must have min.insync.replicas members.

        Raises KafkaError NOT_LEADER_OR_FOLLOWER, NOT_ENOUGH_REPLICAS.
        """
        leader = self.role
        if not isinstance(leader, LeaderRole):
            raise KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER)
        if acks == -1 and self._is_under_min_isr(leader):
            raise KafkaError(ErrorCode.NOT_ENOUGH_REPLICAS)
        return leader

    def append(
        self,
        records: bytes | memoryview,
        acks: int,
        now: float,
        now_ms: int,
        origin: Origin = Origin.CLIENT,
        is_urgent: bool = False,
    ) -> LogAppendInfo | QueuedAppend | LongPreparation | Busy:
        """Append one batch, as `Log.append_as_leader`, and wake the fetches that wait for records.

        Also raises the errors of `check_append` and of the holds. `is_urgent` marks a batch that finishes
        work which is under way. A hold that only rations a resource lets such a batch pass.
        """
        leader = self.check_append(acks)
        if self.holds.on_appends:
            self._check_holds(leader, origin, now, is_urgent)
        appended = self.log.append_as_leader(records, leader.epoch, now_ms, origin=origin)
        if isinstance(appended, LogAppendInfo):
            if not appended.duplicate:
                self._note_leader_append(leader, appended.first_offset, now)
        elif isinstance(appended, QueuedAppend):
            appended.on_appended = partial(self._note_leader_append, leader, appended.previous_end, now)
        return appended

    def _note_leader_append(self, leader: LeaderRole, first_offset: int, now: float) -> None:
        self._note_growth()
        if self.role is not leader:  # the leadership has ended while a thread was writing
            return
        if leader.followers:
            leader.appended(first_offset, now)
        if len(leader.maximal) == 1:  # otherwise only a follower's fetch can commit these records
            self._advance_high_watermark(leader, now)
        if self.watchers and not self.commits_by_sync_alone:  # there, nobody may read before the sync
            self.notify_watchers()

    def _check_holds(self, leader: LeaderRole, origin: Origin | None, now: float, is_urgent: bool) -> None:
        for hold in self.holds.on_appends:
            hold.check_append(self, leader, origin, now, is_urgent)

    def await_commit(self, next_offset: int, deadline: float, waiter: DelayedProduce[LocalReplica]) -> bool:
        """Whether the records below `next_offset` are committed.

        If not, `waiter` is called at their commit, at the end of the leadership, or at the first `tick` after
        `deadline` (monotonic seconds).
        """
        if self.high_watermark >= next_offset:
            return True
        self.purgatory.add(next_offset, deadline, waiter)
        self.outbox.awake[self] = None  # join the replicas that get `tick`, which watches the deadline
        return False

    def read(
        self,
        offset: int,
        max_bytes: int,
        *,
        read_committed: bool = False,
        claimed_epoch: int = -1,
        at_least_one: bool = True,
        last_epoch: int = -1,
        leader_only: bool = True,
    ) -> ClientRead:
        """Read for a consumer: nothing at or above the high watermark, or the last stable offset.

        `last_epoch` is the epoch of the consumer's last record. If that record is not in the leader's log,
        the result has the diverging epoch and no records. Raises KafkaError NOT_LEADER_OR_FOLLOWER,
        FENCED_LEADER_EPOCH, UNKNOWN_LEADER_EPOCH, OFFSET_OUT_OF_RANGE; RemoteReadError. See also
        `Log.read_at_hand`.
        """
        if claimed_epoch != -1:
            self.check_epoch(claimed_epoch)
        if not isinstance(self.role, LeaderRole):
            if leader_only:
                raise KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER)
            self.check_readable(offset, last_epoch)
        log = self.log
        start = log.start_offset
        if last_epoch >= 0 and offset >= start:
            agreed = log.end_offset_for_epoch(last_epoch)
            if agreed.epoch < 0:
                raise KafkaError(ErrorCode.OFFSET_OUT_OF_RANGE)
            if agreed.epoch < last_epoch or agreed.end_offset < offset:
                stable = log.last_stable_offset(self.high_watermark)
                return ClientRead(EMPTY_SLICE, self.high_watermark, stable, start, None, agreed)
        if not start <= offset <= log.end_offset:
            raise KafkaError(ErrorCode.OFFSET_OUT_OF_RANGE)
        stable = log.last_stable_offset(self.high_watermark)
        limit = stable if read_committed else self.high_watermark
        if offset >= limit:
            return ClientRead(EMPTY_SLICE, self.high_watermark, stable, start, [] if read_committed else None)
        log.compaction.check_not_erased(offset)
        if offset < log.local_start_offset:
            reader = self.outbox.remote_reader(log, self.key)
            records, aborted = reader.fetch(offset, max_bytes, limit, at_least_one, read_committed)
            return ClientRead(records, self.high_watermark, stable, start, aborted)
        records = log.read_at_hand(offset, max_bytes, limit, at_least_one)
        if records.size == BATCH_OVERHEAD and records.next_offset < limit:
            # librdkafka takes a response without records for a record that is too large to fetch.
            offset = log.skip_empty_segments(records.next_offset, limit)
            records = log.read_at_hand(offset, max_bytes, limit, at_least_one)
        if records.is_old:
            self.outbox.read_ahead(records)
        aborted = log.aborted_transactions(offset, records.next_offset) if read_committed else None
        return ClientRead(records, self.high_watermark, stable, start, aborted)

    def choose_follower(self, offset: int, is_near: Callable[[int], bool]) -> int:
        """The follower that a consumer should read `offset` from, or -1 to stay (KIP-392).

        The leader chooses the near, intact in-sync follower with the longest log. That follower gets each new
        high watermark at once from then on.
        """
        leader = self.role
        if not isinstance(leader, LeaderRole):
            return -1
        candidates: list[tuple[int, int]] = []
        for broker, follower in leader.followers.items():
            is_fit = broker in leader.isr.committed.members and broker not in leader.damaged
            has_offset = follower.log_start <= offset <= follower.end_offset
            is_running = leader.broker_epochs(broker) == follower.broker_epoch
            if is_fit and has_offset and is_running and is_near(broker):
                candidates.append((follower.end_offset, broker))
        _, chosen = max(candidates, default=(-1, -1))
        if candidates and not leader.followers[chosen].has_consumers:
            leader.followers[chosen].has_consumers = True
            self.notify_watchers()
        return chosen

    def latest_offset(self, *, read_committed: bool, claimed_epoch: int = -1) -> int:
        """The end that a consumer sees.

        A follower's high watermark lags. If the old leader has shown 100, its successor may begin with 90. So
        that the end never falls, the answer is OFFSET_NOT_AVAILABLE until the high watermark has reached the
        start of the new epoch (KIP-207).
        """
        self.check_epoch(claimed_epoch)
        leader = self.leads()
        if self.high_watermark < leader.start_offset:
            raise KafkaError(ErrorCode.OFFSET_NOT_AVAILABLE)
        return self.log.last_stable_offset(self.high_watermark) if read_committed else self.high_watermark

    # -- batches whose offsets were assigned elsewhere ----------------------------------------------

    def append_with_offsets(
        self, batches: bytearray, now: float, *, is_urgent: bool = False
    ) -> LogAppendInfo | QueuedAppend | Busy:
        """Append batches that have their offsets and this leader's epoch already. Raises as `append`."""
        leader = self.check_append(acks=-1)
        first_offset = self.log.end_offset
        if not self.settings.takes_copies:
            violated("only a read-only topic takes batches that have their offsets", replica=self)
        self._check_holds(leader, None, now, is_urgent)
        note_append = partial(self._note_leader_append, leader, first_offset, now)
        try:
            appended = self.log.append_as_follower(batches, new_from=_NO_OFFSET_IS_NEW)
        finally:  # a failed write may have appended some of the batches
            if self.log.failed is None and self.log.end_offset > first_offset:
                note_append()
        if isinstance(appended, QueuedAppend):
            appended.on_appended = note_append
        return appended

    def truncate_between_epochs(self, offset: int) -> Busy | None:
        """Give up the role, and truncate the log before the next leader epoch begins. See `Busy`.

        A log that would be incomplete afterwards is emptied. Suppose that compaction has dropped a=1 at
        offset 3, because a=2 follows at offset 8. After a truncation at 5 the log would have neither value.
        The same goes for a=2 in a transaction that loses its commit marker, and may then be aborted.
        """
        self._step_down(OfflineRole(self.role.epoch))
        busy = self.set_aside(offset)
        if busy is not None:
            return busy
        log = self.log
        compacted_to = log.compaction.compacted_to
        keeps_local_records = offset > log.start_offset and offset >= log.local_start_offset
        if not keeps_local_records or offset < compacted_to:
            return self._empty(0)
        reopened = log.first_undecided_at(offset) if compacted_to else None
        reopens_compacted_transaction = reopened is not None and reopened < compacted_to
        return self._empty(0) if reopens_compacted_transaction else self._truncate(offset)

    # -- damaged logs ------------------------------------------------------------------------------

    def note_health(self, broker_id: int, health: int, now: float) -> None:
        """Record the `ReplicaHealth` of a replica at the leader, and change the ISR if that is due."""
        leader = self.role
        is_damaged = health != ReplicaHealth.INTACT
        if not isinstance(leader, LeaderRole) or not (is_damaged or leader.damaged):
            return
        before = leader.damaged.pop(broker_id, ReplicaHealth.INTACT)
        if is_damaged and broker_id in leader.replicas:
            leader.damaged[broker_id] = health
            is_newly_beyond_repair = health & ~before & ReplicaHealth.BEYOND_REPAIR
            if is_newly_beyond_repair and broker_id != self.local_id:
                # The follower may have the last good copy of a batch, so this log is verified first.
                self.log.integrity.demand_verification(self.log.end_offset)
        leaving = damaged_to_drop(leader, self.log, self.settings.min_insync_replicas)
        self.propose_to_remove(leader, leaving, now)

    def cut_at_hole(self, offset: int) -> Busy | None:
        """End a torn log at a hole that no replica fills, after setting the rest aside. See `Busy`."""
        if not isinstance(self.role, OfflineRole) or offset != self.log.torn_at:
            violated(
                "only an unsynced hole ends a log, and only before it leads", replica=self, offset=offset
            )
        return self.set_aside(offset) or self._truncate(offset)

    # -- the leader's end of replication ------------------------------------------------------------

    def read_for_follower(self, offset: int, max_bytes: int, *, at_least_one: bool = True) -> LogSlice:
        """Read from `offset` on for a follower, including uncommitted records. See `Log.read_at_hand`."""
        end = self.log.end_offset
        if offset >= end:
            return EMPTY_SLICE
        if offset < self.log.local_start_offset:
            raise KafkaError(ErrorCode.OFFSET_OUT_OF_RANGE)  # the next fetch is judged again
        records = self.log.read_at_hand(offset, max_bytes, end, at_least_one)
        if records.is_old:
            self.outbox.read_ahead(records)
        return records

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

        `claimed_epoch` is the leader epoch that the follower knows. `last_epoch` is the epoch of its last
        batch, or -1. Returns None, unless the follower must truncate: then nothing is acknowledged, and the
        result is the diverging epoch (KIP-595).

        Raises KafkaError NOT_LEADER_OR_FOLLOWER (also for a non-replica or an old incarnation),
        FENCED_LEADER_EPOCH, UNKNOWN_LEADER_EPOCH, OFFSET_OUT_OF_RANGE, OFFSET_MOVED_TO_TIERED_STORAGE,
        OFFSET_NOT_AVAILABLE.
        """
        leader = self.leads()
        if claimed_epoch != leader.epoch:
            # Unlike a client, a follower cannot skip the check by claiming -1.
            is_old = claimed_epoch < leader.epoch
            raise KafkaError(ErrorCode.FENCED_LEADER_EPOCH if is_old else ErrorCode.UNKNOWN_LEADER_EPOCH)
        progress = leader.followers.get(follower_id)
        if progress is None:
            raise KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER)
        is_other_incarnation = broker_epoch != progress.broker_epoch
        if is_other_incarnation and leader.is_replaced(follower_id, broker_epoch):
            raise KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER)

        if leader.damaged and may_be_emptied(leader, self.log, follower_id):
            progress.end_offset = -1  # the old log's end must not bring the empty log into the ISR
            return COPY_ANEW

        # Does the follower's log agree with this log?
        log = self.log
        end = log.end_offset
        has_records = last_epoch >= 0
        ends_in_latest_epoch = last_epoch == log.latest_epoch and offset <= end
        if has_records and not ends_in_latest_epoch:
            agreed = log.end_offset_for_epoch(last_epoch)
            if agreed.epoch < 0:
                raise KafkaError(ErrorCode.OFFSET_OUT_OF_RANGE)
            if agreed.epoch < last_epoch or agreed.end_offset < offset:
                return agreed
        if not log.local_start_offset < offset <= end:
            is_new_copy = not has_records and follower_id not in leader.maximal
            self._check_fetch_offset(offset, is_new_copy=is_new_copy)
        compaction = log.compaction
        is_behind_purges = has_records and 0 < offset < compaction.purged_to
        if is_behind_purges and has_missed_purges(leader, log, follower_id, broker_epoch):
            check_follower_is_dispensable(leader, log, follower_id, broker_epoch, offset)
            return COPY_ANEW  # compaction has removed tombstones that the follower never got

        # The logs agree, so the fetch counts as an acknowledgement.
        progress.purges = compaction.purges
        progress.fetched(offset, broker_epoch, end, now)
        if self.activity.is_idle and offset < end:
            self.outbox.awake[self] = None  # so that `tick` watches the follower's lag
        if follower_id not in leader.maximal and self._proposes_to_add(leader, follower_id, now):
            self.outbox.want_isr_change(self)
        self._advance_high_watermark(leader, now)
        return None

    def _check_fetch_offset(self, offset: int, *, is_new_copy: bool) -> None:
        """Refuse an offset outside the log, or one that the follower must skip."""
        log = self.log
        if not log.start_offset <= offset <= log.end_offset:
            raise KafkaError(ErrorCode.OFFSET_OUT_OF_RANGE)
        first_served = log.local_start_offset
        if is_new_copy:
            for hold in self.holds.all:
                first_served = max(first_served, hold.start_of_new_copy(self))
        if offset < first_served:
            raise KafkaError(ErrorCode.OFFSET_MOVED_TO_TIERED_STORAGE)

    def _advance_high_watermark(self, leader: LeaderRole, now: float) -> None:
        """Raise the high watermark to the smallest in-sync log end, and complete the requests below it."""
        # KIP-966: under min.insync.replicas nothing commits, so an eligible leader replica misses nothing.
        if self._is_under_min_isr(leader):
            return
        settings = self.settings
        end = leader.committed_end(self.durable_end(), now, settings.replica_lag_time_max, settings.join_wait)
        if end <= self.high_watermark:
            return
        if self.holds.on_commits or self.outbox.holds.on_commits:
            for hold in self.holds.on_commits or self.outbox.holds.on_commits:
                hold.waiting[self] = None
            return
        for broker, follower in leader.followers.items():
            if follower.end_offset < end and broker in leader.maximal:
                violated(
                    "a committed record is on every in-sync replica",
                    replica=self,
                    offset=end,
                    follower=broker,
                    follower_end=follower.end_offset,
                )
        self._set_high_watermark(end)
        self.purgatory.release(self, end)
        if self.watchers:
            self.notify_watchers()

    def resume_commits(self, now: float) -> None:
        """Raise the high watermark after the release of a `CommitHold`."""
        if isinstance(self.role, LeaderRole):
            self._advance_high_watermark(self.role, now)

    def _is_under_min_isr(self, leader: LeaderRole) -> bool:
        """Whether the ISR is too small. An ISR of all replicas is enough, whatever min.insync.replicas is."""
        return leader.in_sync < self.settings.min_insync_replicas and leader.in_sync < len(leader.replicas)

    # -- ISR changes -------------------------------------------------------------------------------

    def propose_to_remove(self, leader: LeaderRole, leaving: frozenset[int], now: float) -> None:
        """Ask the controller to remove replicas from the ISR, unless proposals are backing off."""
        if leaving and now >= leader.retry_isr_at:
            leader.isr = PendingShrink(leader.isr.committed, leaving)
            self.outbox.want_isr_change(self)

    def isr_change(self, local_broker_epoch: int) -> IsrChange | None:
        """The ISR change to send to the controller, or None if it is obsolete or must wait for a sync.

        A survivor's ISR of itself alone deletes the other copies, whatever its reason was. Its high watermark
        may lag behind the previous leader's, so all records of earlier epochs count as committed.
        """
        leader = self.role
        if not isinstance(leader, LeaderRole) or isinstance(leader.isr, CommittedIsr):
            return None
        deletes_copies = leader.is_survivor and leader.isr.proposed == {self.local_id}
        if deletes_copies and self.durable_end() < max(self.high_watermark, leader.start_offset):
            return None
        leader.is_proposal_sent = True
        topic_id, index = self.key
        members = leader.members_with_epochs(leader.isr, local_broker_epoch)
        partition_epoch = leader.isr.committed.partition_epoch
        hands_over = self.local_id not in leader.isr.proposed
        return IsrChange(self.topic, index, topic_id, leader.epoch, partition_epoch, members, hands_over)

    def isr_changed(self, change: IsrChange, isr: frozenset[int], partition_epoch: int, now: float) -> None:
        """Record that the controller accepted `change` at `partition_epoch`.

        A shrink, or growth from below min.insync.replicas, takes effect only through the metadata (KIP-966).
        Suppose that min.insync.replicas has just risen from 1 to 2, and this broker does not know yet. The
        controller shrinks the ISR from {1, 2} to {1}. That is below the minimum, so replica 2 stays eligible.
        If this leader acted on the reply, it would commit alone, and replica 2 could be elected without those
        records. The metadata bring the setting and the ISR in their true order.
        """
        leader = self.role
        if not isinstance(leader, LeaderRole) or leader.epoch != change.leader_epoch:
            return
        if isinstance(leader.isr, PendingShrink) or self._is_under_min_isr(leader):
            return
        if partition_epoch > leader.isr.committed.partition_epoch:
            leader.isr = CommittedIsr(isr, partition_epoch)
            self.partition_epoch = max(self.partition_epoch, partition_epoch)
            self._decide_on_syncs()
            self._advance_high_watermark(leader, now)

    def isr_change_refused(self, change: IsrChange, error: ErrorCode, now: float) -> None:
        """Record that the controller rejected `change`.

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
        is_pending = isinstance(leader.isr, PendingExpand | PendingShrink)
        if is_pending and leader.isr.committed.partition_epoch == change.partition_epoch:
            leader.drop_refused_change(now)
            self.outbox.awake[self] = None
            self._advance_high_watermark(leader, now)

    def _proposes_to_add(self, leader: LeaderRole, broker: int, now: float) -> bool:
        """As `LeaderRole.proposes_to_add`. A hold may demand more than the high watermark."""
        is_unwanted = bool(leader.damaged) and should_stay_out(leader, self.log, broker)
        if is_unwanted and (is_barred(leader, broker) or not self._is_under_min_isr(leader)):
            return False
        joins_at = self.high_watermark
        for hold in self.holds.all:
            joins_at = max(joins_at, hold.offset_to_join(self, leader, broker))
        has_all = bool(leader.damaged) and is_stuck_at_uncommitted(leader, self.log, broker)
        return leader.proposes_to_add(broker, joins_at, now, has_all=has_all)

    def reconsider_isr(self, now: float) -> None:
        """Propose caught-up followers for the ISR, after a broker's return or a rejected change."""
        leader = self.role
        if not isinstance(leader, LeaderRole):
            return
        if isinstance(leader.isr, CommittedIsr) and leader.in_sync < len(leader.replicas):
            for broker in leader.caught_up(self.log.end_offset, now, self.settings.replica_lag_time_max):
                if self._proposes_to_add(leader, broker, now):
                    self.outbox.want_isr_change(self)
                    break
        leader.is_isr_settled = now >= leader.retry_isr_at
        self._advance_high_watermark(leader, now)

    # -- the follower's end of replication ----------------------------------------------------------

    def follows(self, leader_id: int, epoch: int) -> bool:
        """Whether this replica still follows the given leader in the given epoch."""
        role = self.role
        return isinstance(role, FollowerRole) and role.epoch == epoch and role.leader_id == leader_id

    def check_readable(self, offset: int, last_epoch: int) -> None:
        """Check that this follower may serve a consumer at `offset` (KIP-392).

        The follower must be in sync, and the current leader must have accepted its log. Every doubt goes to
        the leader: a consumer that is wrongly told of a missing offset skips or repeats records.
        Raises KafkaError NOT_LEADER_OR_FOLLOWER, or OFFSET_OUT_OF_RANGE below the leader's log start.
        """
        if self.confirmed_start is None or not self.is_in_isr or self.log.is_barred:
            raise KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER)
        if offset < self.confirmed_start:
            raise KafkaError(ErrorCode.OFFSET_OUT_OF_RANGE)
        log = self.log
        agreed = log.end_offset_for_epoch(last_epoch) if last_epoch >= 0 else EpochEnd(-1, log.end_offset)
        knows_epoch = agreed.epoch >= last_epoch
        has_offset = log.start_offset <= offset <= agreed.end_offset
        if not (knows_epoch and has_offset):
            raise KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER)

    def replicate(
        self,
        records: memoryview | bytes,
        leader_high_watermark: int,
        leader_start: int,
        epoch_starts: Sequence[EpochStart] = (),
    ) -> QueuedAppend | Busy | None:
        """Append the leader's batches unchanged, and follow its high watermark and log start.

        After a QueuedAppend, the two offsets follow when that append has ended.
        Raises KafkaError CORRUPT_MESSAGE for corrupt batches, and StorageError.
        """
        if isinstance(self.role, LeaderRole):
            violated("a leader never copies records", replica=self)
        if len(records):
            # Committed batches may be of any age, and so may all batches that the leader has copied.
            new_from = _NO_OFFSET_IS_NEW if self.settings.takes_copies else leader_high_watermark
            appended = self.log.append_as_follower(
                records,
                newest_epoch=self.role.epoch,
                epoch_starts=epoch_starts,
                new_from=new_from,
            )
            if not isinstance(appended, LogAppendInfo):
                if isinstance(appended, QueuedAppend):
                    appended.on_appended = partial(
                        self._note_queued_copy, self.role, leader_high_watermark, leader_start
                    )
                return appended
            self._note_growth()
        if self.log.compaction.copied and self.log.compaction.adopt_cleaning():
            self.outbox.has_adopted_cleanings = True
        committed = min(leader_high_watermark, self.log.end_offset)
        if committed > self.high_watermark:
            self._set_high_watermark(committed)
        if leader_start > self.log.start_offset:
            self.log.request_start(min(leader_start, self.high_watermark))
        for hold in self.holds.all:
            hold.replicated(self)
        has_caught_up_once = self.high_watermark >= leader_high_watermark or self.confirmed_start is not None
        if has_caught_up_once:
            self.confirmed_start = leader_start  # lets consumers read here (see `check_readable`)
        if self.watchers:
            self.notify_watchers()
        return None

    def _note_queued_copy(self, role: ReplicaRole, leader_high_watermark: int, leader_start: int) -> None:
        """The fetcher may have stopped waiting, and the leader does not send the same offsets again."""
        self._note_growth()
        if self.role is role:
            self.replicate(b"", leader_high_watermark, leader_start)

    def _note_growth(self) -> None:
        if self.activity.is_idle:  # the partition needs its periodic checks again
            self.activity.note_append(self)
            self.log.integrity.call_scrubber()  # the new batches must age
        if self.awaits_syncs or self._syncs.reaches_flush_messages():
            self.outbox.want_sync(self)

    def truncate_to_agreement(self, diverging: EpochEnd) -> None:
        """Truncate the records that the leader cannot have, given the end of its `diverging.epoch`.

        After an unclean election the truncation may reach into the compacted part of the log. The rest would
        then lack values (see `truncate_between_epochs`), so the log is copied anew.

        Committed records are set aside first. That is skipped if the leader orders a new copy of a damaged or
        compacted log, since the leader has those records.

        A busy log stays as it is. The follower's next fetch then leads here again.
        """
        if isinstance(self.role, LeaderRole):
            violated("a leader never truncates its log", replica=self, diverging=diverging)
        log = self.log
        end = min(agreed_end(log, diverging), log.end_offset)
        was_compacted = max(end, log.start_offset) < log.compaction.compacted_to
        # An empty leader's reply equals COPY_ANEW, which only damaged and compacted logs get.
        may_get_new_copy = self.health != ReplicaHealth.INTACT or log.config.compacts
        is_replaced = diverging == COPY_ANEW and may_get_new_copy
        may_lose_records = self._follows_unclean_election or not is_replaced
        if may_lose_records and self._set_committed_aside(end) is not None:
            return
        would_be_incomplete = was_compacted and not self.is_electable
        if diverging == COPY_ANEW or would_be_incomplete:
            self._empty(0)
        else:
            self._truncate(end)

    def has_unverifiable_end(self, leader_log_start: int) -> bool:
        """Whether the log may end with records that were never committed, although the leader accepts it.

        A leader forgets the epochs of its deleted records, so it accepts any log that ends at its log start.
        Suppose that this replica led epoch 3, and alone has a transaction's batch at offset 32. The next
        leader wrote another batch there, and now starts at 33. If this log went on, that transaction would
        stay open in it for good, and a crash could show the batch again.
        """
        is_new_to_leader = self.confirmed_start is None
        ends_uncommitted = max(self.high_watermark, self.log.start_offset) < self.log.end_offset
        return is_new_to_leader and ends_uncommitted and self.log.end_offset == leader_log_start

    def restart_at(self, offset: int) -> None:
        """Empty the log and copy from `offset` on. A busy log stays as it is, until the next fetch."""
        if isinstance(self.role, LeaderRole):
            violated("a leader never empties its log", replica=self, offset=offset)
        if self._set_committed_aside(offset) is None:
            self._empty(offset)

    def note_committed(self, offset: int) -> None:
        """Raise the high watermark to an offset that an earlier leader has committed."""
        self._set_high_watermark(max(offset, self.high_watermark))

    def delete_before(self, offset: int) -> None:
        """Raise the log start to an offset that an earlier leader has committed; see `Log.request_start`."""
        self.note_committed(offset)
        self.log.request_start(offset)

    def _set_committed_aside(self, offset: int) -> Busy | None:
        """As `set_aside`, if any of the records may have been committed.

        The high watermark lags, above all after a kill. So after an unclean election all records count.
        """
        committed_end = self.log.end_offset if self._follows_unclean_election else self.high_watermark
        first_removed = max(offset, self.log.local_start_offset)
        return self.set_aside(offset) if first_removed < committed_end else None

    def set_aside(self, offset: int) -> Busy | None:
        """Queue a copy of the records from `offset` on. None means that the log may be truncated now."""
        log = self.log
        offset = max(offset, log.local_start_offset)
        is_set_aside = offset >= log.end_offset or self._range_set_aside == (offset, log.end_offset)
        if not is_set_aside and not log.changes.blocks_appends:  # a queued append would move the end
            self.outbox.set_aside(self, offset)
            self._range_set_aside = offset, log.end_offset
        return log.busy()

    def _truncate(self, offset: int) -> Busy | None:
        busy = self.log.truncate_to(offset, keeps_holes=self.is_electable)
        if busy is None:
            self._after_truncation()
        return busy

    def _empty(self, offset: int) -> Busy | None:
        busy = self.log.reset_to(offset)
        if busy is None:
            self.note_emptied(offset)
        return busy

    def note_emptied(self, offset: int) -> None:
        """Record that the log is empty now, and begins at `offset`."""
        self._set_high_watermark(offset)
        self._after_truncation()

    def _after_truncation(self) -> None:
        # Truncation removes whole batches, so the log may end below the requested offset.
        self._set_high_watermark(min(self.high_watermark, self.log.end_offset))
        self.confirmed_start = None
        self._range_set_aside = None
        if not self.log.integrity.damaged:
            self.health = ReplicaHealth.INTACT
        self.outbox.on_truncated(self)
        self.notify_watchers()

    # -- timers and syncs --------------------------------------------------------------------------

    def tick(self, now: float) -> None:
        """Find lagging followers and timed-out produce requests (see `PendingWork.awake`)."""
        self.purgatory.expire(self, now)
        if self._syncs.is_due(now):
            self.outbox.want_sync(self)
        for hold in self.holds.all:
            hold.tick(self, now)
        leader = self.role
        if isinstance(leader, LeaderRole) and (leader.damaged or self.fitness):
            self.note_health(self.local_id, self.fitness, now)
            if damaged_to_drop(leader, self.log, self.settings.min_insync_replicas):
                leader.is_isr_settled = False  # proposals are backing off, so the checks must go on
        if not isinstance(leader, LeaderRole) or leader.is_at_rest(self.high_watermark, self.log.end_offset):
            if not self._syncs.has_deadline and not self.purgatory:  # a request may wait for a sync
                self.activity.note_idle_check(self, now)
            return
        lag = self.settings.replica_lag_time_max
        if leader.proposes_to_stay_alone(now) or leader.proposes_to_remove(
            self.log.end_offset, now, lag, self.settings.hand_over_wait
        ):
            self.outbox.want_isr_change(self)
        elif not isinstance(leader.isr, CommittedIsr) and now >= leader.retry_isr_at:
            leader.retry_isr_at = now + RETRY_ISR_AFTER  # the request or its reply may be lost
            self.outbox.want_isr_change(self)
        self.reconsider_isr(now)

    def synced(self, offset: int, now: float) -> None:
        """Record that all records below `offset` are synced."""
        self.log.synced_to(offset)
        leader = self.role
        if isinstance(leader, LeaderRole):
            self._advance_high_watermark(leader, now)
            if leader.is_survivor and not leader.is_proposal_sent:
                self.outbox.want_isr_change(self)
