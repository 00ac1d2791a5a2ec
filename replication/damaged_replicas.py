"""Decides what a leader does about replicas whose logs are damaged.

Each fetch states the follower's health. A damaged replica still takes new records, so it may be in the ISR.

- A damaged leader leaves the ISR if an intact follower is in sync. The controller then elects another leader.
- A follower whose repair has failed is copied anew. Its log may have the last good copy of some batch, so the
  leader first verifies its own whole log. The follower is emptied only once it cannot be elected, and leaves
  the ISR for that only while `min.insync.replicas` others remain.
- A leader that may have forgotten a producer's batch takes no records while it can hand over. It would store
  the producer's retry again.
- A follower cannot fetch past an unreadable batch. If that batch was never committed, the follower joins the
  ISR without it, and the hand-over ends the batch.
"""

from __future__ import annotations

from kafkawire.errors import KafkaError
from logstore.log import Log
from replication.fetches.fetch_messages import ReplicaHealth
from replication.isr import CommittedIsr
from replication.leader import LeaderRole, ReplicaRole


def damaged_to_drop(leader: LeaderRole, log: Log, min_isr: int) -> frozenset[int]:
    """The replicas that should leave the ISR now."""
    isr = leader.isr
    if not isinstance(isr, CommittedIsr):
        return frozenset()
    if leader.local_id in leader.damaged:
        # The controller may elect any member. A follower that has not fetched yet may be damaged too, and a
        # full follower would hand the partition back.
        fit = _fit_to_lead(leader)
        are_known = all(leader.followers[each].end_offset >= 0 for each in fit)
        return isr.members - fit if fit and are_known else frozenset()
    waiting = sorted(each for each in isr.members if awaits_new_copy(leader, log, each))
    return frozenset(waiting[: max(0, len(isr.members) - min_isr)])


def _fit_to_lead(leader: LeaderRole) -> frozenset[int]:
    return leader.isr.committed.members - leader.damaged.keys() - leader.full - {leader.local_id}


def could_store_twice(leader: LeaderRole, log: Log) -> bool:
    """Whether the leader may not recognise a producer's retry, and an intact follower can take over."""
    return log.producers.incomplete and log.integrity.is_suspect and bool(_fit_to_lead(leader))


def is_stuck_at_uncommitted(leader: LeaderRole, log: Log, follower_id: int) -> bool:
    """Whether a follower waits for an unreadable batch that no other replica has. Raises StorageError.

    A committed batch would be on another replica. A single follower proves too little: it may have lost the
    batch. The caller compares the follower with the high watermark.
    """
    ends = [each.end_offset for each in leader.followers.values()]
    end = leader.followers[follower_id].end_offset
    if leader.local_id not in leader.damaged or len(ends) < 2 or min(ends) < 0 or end < max(ends):
        return False
    try:
        log.read(end, 1, up_to=log.end_offset)
    except KafkaError:
        return end >= log.local_start_offset
    return False


def awaits_new_copy(leader: LeaderRole, log: Log, follower_id: int) -> bool:
    """Whether a follower is beyond repair, and the leader has found its own log intact since."""
    return leader.damaged.get(follower_id) == ReplicaHealth.BEYOND_REPAIR and not log.integrity.is_suspect


def may_be_emptied(leader: LeaderRole, log: Log, follower_id: int) -> bool:
    """Whether a damaged follower is copied anew now."""
    is_electable = follower_id in leader.maximal or follower_id in leader.eligible
    return not is_electable and awaits_new_copy(leader, log, follower_id)


def followers_without(role: ReplicaRole, offset: int) -> tuple[int, ...]:
    """The followers whose last fetch shows that they cannot repair `offset`. Only a leader knows."""
    followers = role.followers if isinstance(role, LeaderRole) else {}
    return tuple(broker for broker, each in followers.items() if 0 <= each.end_offset <= offset)
