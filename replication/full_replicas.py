"""Decides what a leader does about replicas whose disks are full.

Followers name their full replicas in each fetch. A partition *can spare* its full replicas while
`min.insync.replicas` in-sync replicas have room.

- If the partition can spare them, a full follower gets no more records, and leaves the ISR when it falls
  behind. A full leader leaves the ISR at the first write, and the controller elects another leader.
- Otherwise the leader refuses the records of clients, and the ISR stays. The full replicas still take the
  records that were under way, and the markers of transactions, so that these are committed.

A full replica that lacks nothing may join the ISR, so a restart costs an idle partition no replica.
"""

from typing import Final

from kafkawire.errors import ErrorCode, KafkaError
from logstore.log import Log, Origin
from replication.holds import Hold
from replication.isr import CommittedIsr
from replication.leader import LeaderRole
from replication.partition import LocalReplica

SMALL_TAIL: Final = 64 * 1024
"""Bytes that a full follower outside the ISR may copy in order to join an ISR that needs the follower."""


class FullDiskHold(Hold[LocalReplica]):
    """Placed while the own disk is full, or while the replica leads a follower with a full disk."""

    checks_appends = True

    def __init__(self) -> None:
        super().__init__("full disk")
        self.is_own_disk = False
        self.is_reported = False
        """Whether the own disk is full, and the cluster's feature level lets the leader learn of that."""

    def check_append(
        self, replica: LocalReplica, leader: LeaderRole, origin: Origin | None, now: float, is_urgent: bool
    ) -> None:
        """Refuse records without room, but never a coordinator's. A full leader begins to hand over."""
        if self.is_reported:
            _drop_full_replicas(replica, leader, now, is_written_to=True)
        reason = why_no_room(leader, replica.settings.min_insync_replicas)
        if reason is not None and not is_urgent and origin is not Origin.COORDINATOR:
            raise KafkaError(ErrorCode.KAFKA_STORAGE_ERROR, reason)

    def offset_to_join(self, replica: LocalReplica, leader: LeaderRole, follower_id: int) -> int:
        """A full follower must have the whole log, since it cannot copy the rest."""
        return replica.log.end_offset if follower_id in leader.full else 0

    def began_to_lead(self, replica: LocalReplica, leader: LeaderRole) -> None:
        """See `Hold`."""
        if self.is_own_disk:
            leader.full.add(replica.local_id)

    def configured(self, replica: LocalReplica) -> None:
        """A new role or a reassignment may have ended the reason for the hold."""
        self.release_if_unneeded(replica)

    def tick(self, replica: LocalReplica, now: float) -> None:
        """Drop the full followers that have fallen behind."""
        leader = replica.role
        if isinstance(leader, LeaderRole) and leader.full:
            _drop_full_replicas(replica, leader, now, is_written_to=False)
            replica.notify_watchers()  # records that were withheld from a full follower may be due

    def release_if_unneeded(self, replica: LocalReplica) -> None:
        """Release this hold unless the replica knows of a full disk."""
        leads_full_replicas = isinstance(replica.role, LeaderRole) and bool(replica.role.full)
        if not (self.is_own_disk or leads_full_replicas):
            replica.holds.release(self)


def find_full_disk_hold(replica: LocalReplica) -> FullDiskHold | None:
    """The replica's hold; None while the replica knows of no full disk."""
    for hold in replica.holds.on_appends:
        if isinstance(hold, FullDiskHold):
            return hold
    return None


def note_own_disk(replica: LocalReplica, *, is_full: bool, may_report: bool) -> bool:
    """Record whether a replica's disk is full. Returns whether its fetches must now report otherwise."""
    hold = find_full_disk_hold(replica)
    if hold is None and not is_full:
        return False
    hold = hold or FullDiskHold()
    replica.holds.place(hold)
    was_reported = hold.is_reported
    hold.is_own_disk = is_full
    hold.is_reported = is_full and may_report
    note_disk_at_leader(replica, replica.local_id, is_full)
    hold.release_if_unneeded(replica)
    return hold.is_reported != was_reported


def note_disk_at_leader(replica: LocalReplica, broker_id: int, is_full: bool) -> None:
    """Record whether the disk of `broker_id` is full, if `replica` leads."""
    leader = replica.role
    if not isinstance(leader, LeaderRole) or broker_id not in leader.replicas:
        return
    if is_full == (broker_id in leader.full):
        return
    hold = find_full_disk_hold(replica) or FullDiskHold()
    if is_full:
        leader.full.add(broker_id)
        replica.holds.place(hold)
    else:
        leader.full.remove(broker_id)
        hold.release_if_unneeded(replica)
    if why_no_room(leader, replica.settings.min_insync_replicas) is None:
        leader.reserve_taken = 0
    replica.outbox.awake[replica] = None
    replica.notify_watchers()


def _drop_full_replicas(
    replica: LocalReplica, leader: LeaderRole, now: float, *, is_written_to: bool
) -> None:
    min_isr = replica.settings.min_insync_replicas
    leaving = replicas_to_drop(leader, min_isr, replica.log.end_offset, is_written_to=is_written_to)
    replica.propose_to_remove(leader, leaving, now)


def can_spare_full_replicas(leader: LeaderRole, min_isr: int) -> bool:
    """Whether enough in-sync replicas have room."""
    return len(leader.isr.committed.members - leader.full) >= min(min_isr, len(leader.replicas))


def why_no_room(leader: LeaderRole, min_isr: int) -> str | None:
    """The reason to refuse a client's records, or None."""
    if leader.local_id in leader.full:
        return f"the disk of broker {leader.local_id} is full"
    full = leader.full & leader.maximal
    if full and not can_spare_full_replicas(leader, min_isr):
        return f"the disk of broker {min(full)} is full, and too few in-sync replicas have room"
    return None


def replicas_to_drop(
    leader: LeaderRole, min_isr: int, log_end: int, *, is_written_to: bool
) -> frozenset[int]:
    """The full replicas that should leave the ISR now. A full leader leaves only if `is_written_to`."""
    isr = leader.isr
    if not isinstance(isr, CommittedIsr) or not can_spare_full_replicas(leader, min_isr):
        return frozenset()
    if is_written_to and leader.local_id in leader.full:
        # A follower that has not fetched from this leader may be full too.
        have_all_fetched = all(
            leader.followers[broker].end_offset >= 0 for broker in isr.members - leader.full
        )
        return isr.members & leader.full if have_all_fetched else frozenset()
    followers = isr.members & leader.full & leader.followers.keys()
    return frozenset(broker for broker in followers if leader.followers[broker].end_offset < log_end)


def withholds_records(leader: LeaderRole, min_isr: int, log: Log, follower_id: int, offset: int) -> bool:
    """Whether a full follower at `offset` gets no records. Raises StorageError, KafkaError.

    Records would only use up the follower's reserve, so the leader sends them in two cases alone. In both,
    the partition cannot spare its full replicas. The follower is in the ISR, so that commits wait for it. Or
    the follower lacks at most SMALL_TAIL bytes, and can then join.

    A fetch below the leader's local start is always answered. The error makes the follower drop its whole
    log, which frees space.
    """
    if offset < log.local_start_offset:
        return False
    if can_spare_full_replicas(leader, min_isr):
        return True
    return follower_id not in leader.maximal and not _has_small_tail(log, offset)


def _has_small_tail(log: Log, offset: int) -> bool:
    room = SMALL_TAIL
    while offset < log.end_offset:
        found = log.read(offset, room, up_to=log.end_offset, at_least_one=False)
        if not found.size:
            return False
        offset = found.next_offset
        room = room - found.size
    return True
