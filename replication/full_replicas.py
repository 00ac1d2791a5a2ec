"""Decides what a leader does about replicas whose disks are full.

Followers name their full replicas in each fetch. A partition *can spare* its full replicas while
`min.insync.replicas` in-sync replicas have room.

- If the partition can spare them, a full follower gets no more records, and leaves the ISR when it falls
  behind. A full leader leaves the ISR at the first write, and the controller elects another leader.
- Otherwise the leader refuses the records of clients, and the ISR stays. The full replicas still take the
  records that were under way, and the markers of transactions, so that these are committed.

A full replica that lacks nothing may join the ISR, so a restart costs an idle partition no replica.
"""

from __future__ import annotations

from typing import Final

from logstore.log import Log
from replication.isr import CommittedIsr
from replication.leader import LeaderRole

SMALL_TAIL: Final = 64 * 1024
"""Bytes that a full follower outside the ISR may copy in order to join an ISR that needs the follower."""


def can_spare_full_replicas(leader: LeaderRole, min_isr: int) -> bool:
    """Whether enough in-sync replicas have room."""
    return len(leader.isr.committed.members - leader.full) >= min(min_isr, len(leader.replicas))


def why_no_room(leader: LeaderRole, min_isr: int) -> str | None:
    """The reason to refuse a client's records, or None."""
    if leader.local_id in leader.full:
        return f"the disk of broker {leader.local_id} is full"
    if (full := leader.full & leader.maximal) and not can_spare_full_replicas(leader, min_isr):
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
        are_known = all(leader.followers[each].end_offset >= 0 for each in isr.members - leader.full)
        return isr.members & leader.full if are_known else frozenset()
    followers = isr.members & leader.full & leader.followers.keys()
    return frozenset(each for each in followers if leader.followers[each].end_offset < log_end)


def withholds_records(leader: LeaderRole, min_isr: int, log: Log, follower_id: int, offset: int) -> bool:
    """Whether a full follower at `offset` gets no records. Raises StorageError, KafkaError.

    A follower below the local start must learn of that, since it then drops its whole log.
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
        offset, room = found.next_offset, room - found.size
    return True
