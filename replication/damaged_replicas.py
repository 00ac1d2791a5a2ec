"""Decides what a leader does about replicas that refuse reads, because their logs are damaged or uncleaned.

Each fetch states the follower's health. Such a replica still takes new records, so it may be in the ISR.

- A leader that refuses reads leaves the ISR if an intact follower is in sync. The controller then elects
  another leader.
- An uncleaned follower may refuse reads for as long as its cleaner is busy. So it is out of the ISR while
  another follower can take over, and does not join as a reassignment's new replica. It stays or joins if
  `min.insync.replicas` needs it, or if it is the leader's only successor: a partition that refuses some reads
  is better than one without a leader.
- A follower whose repair has failed is copied anew. Its log may have the last good copy of some batch, so the
  leader first verifies its own whole log. The follower is emptied only once it cannot be elected, and leaves
  the ISR for that only while `min.insync.replicas` others remain.
- A barred follower cannot lead, and its fetch acknowledges a hole. So it never joins the ISR, and leaves the
  ISR unless `min.insync.replicas` needs it.
- A follower cannot fetch past an unreadable batch. If that batch was never committed, the follower joins the
  ISR without it, and the hand-over ends the batch.
"""

from kafkawire.errors import ErrorCode, KafkaError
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
        have_all_fetched = all(leader.followers[broker].end_offset >= 0 for broker in fit)
        return isr.members - fit if fit and have_all_fetched else frozenset()
    waiting = sorted(broker for broker in isr.members if should_stay_out(leader, log, broker))
    spare_members = max(0, len(isr.members) - min_isr)
    return frozenset(waiting[:spare_members])


def _fit_to_lead(leader: LeaderRole) -> frozenset[int]:
    """The in-sync followers that are intact and have room."""
    return leader.isr.committed.members - leader.damaged.keys() - leader.full - {leader.local_id}


def is_barred(leader: LeaderRole, follower_id: int) -> bool:
    """Whether a follower has reported that its log is barred."""
    return bool(leader.damaged.get(follower_id, 0) & ReplicaHealth.BARRED)


def is_stuck_at_uncommitted(leader: LeaderRole, log: Log, follower_id: int) -> bool:
    """Whether a follower waits for an unreadable batch that no other replica has. Raises StorageError.

    For example, the leader's batch at offset 40 is corrupt, and both followers end at 40. Had that batch been
    committed, a follower would have it. So a follower may join the ISR at 40, and take over. A single
    follower proves too little, since that follower may have lost the batch. The caller also compares the
    follower with the high watermark.
    """
    ends = [follower.end_offset for follower in leader.followers.values()]
    end = leader.followers[follower_id].end_offset
    is_leader_damaged = leader.local_id in leader.damaged
    are_all_ends_known = min(ends) >= 0
    has_longest_log = end == max(ends)
    if not (is_leader_damaged and len(ends) >= 2 and are_all_ends_known and has_longest_log):
        return False
    try:
        log.read(end, 1, up_to=log.end_offset)
    except KafkaError:
        return end >= log.local_start_offset
    return False


def check_follower_is_dispensable(
    leader: LeaderRole, log: Log, follower_id: int, broker_epoch: int, end: int
) -> None:
    """Let a follower whose log ends at `end` be emptied only once this log is verified up to there.

    Until then the follower keeps its log, from which the leader repairs its own damage. If that repair fails,
    the follower goes on waiting: a new copy could not pass the damage either. The follower may have been away
    for long, so no earlier verification counts. Raises KafkaError OFFSET_NOT_AVAILABLE.
    """
    progress = leader.followers[follower_id]
    if progress.verified_for != (broker_epoch, end):
        progress.verified_for = broker_epoch, end
        log.integrity.demand_verification(end)
    if not log.integrity.is_verified_below(end):
        raise KafkaError(ErrorCode.OFFSET_NOT_AVAILABLE)


def awaits_new_copy(leader: LeaderRole, log: Log, follower_id: int) -> bool:
    """Whether a follower is beyond repair, and the leader has found its own log intact since."""
    is_beyond_repair = bool(leader.damaged.get(follower_id, 0) & ReplicaHealth.BEYOND_REPAIR)
    return is_beyond_repair and log.integrity.is_verified_below(log.end_offset)


def should_stay_out(leader: LeaderRole, log: Log, follower_id: int) -> bool:
    """Whether a follower belongs outside the ISR, unless `min.insync.replicas` needs it."""
    if leader.damaged.get(follower_id) == ReplicaHealth.UNCLEANED:
        is_new_copy = follower_id in leader.adding and follower_id not in leader.maximal
        has_other_follower = bool(leader.isr.committed.members - {leader.local_id, follower_id})
        would_be_preferred = follower_id == leader.replicas[0] and has_other_follower
        return is_new_copy or would_be_preferred or bool(_fit_to_lead(leader))
    # Only a replica outside the ISR may be emptied.
    return is_barred(leader, follower_id) or awaits_new_copy(leader, log, follower_id)


def may_be_emptied(leader: LeaderRole, log: Log, follower_id: int) -> bool:
    """Whether a damaged follower is copied anew now."""
    is_electable = follower_id in leader.maximal or follower_id in leader.eligible
    return not is_electable and awaits_new_copy(leader, log, follower_id)


def followers_without(role: ReplicaRole, offset: int) -> tuple[int, ...]:
    """The followers whose last fetch shows that they cannot repair `offset`. Only a leader knows."""
    followers = role.followers if isinstance(role, LeaderRole) else {}
    return tuple(broker for broker, follower in followers.items() if 0 <= follower.end_offset <= offset)
