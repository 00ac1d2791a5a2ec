"""Computes the record that changes a partition's ISR, eligible replicas and leader.

This is Kafka's `PartitionChangeBuilder` with eligible leader replicas (KIP-966) enabled. All changes of
existing partitions follow these rules:

- A replica stays *eligible* if the ISR is below `min.insync.replicas` once the replica has left. The high
  watermark then stops, so the replica still has all committed records. The ISR may become empty.
- A replica that registers after an unclean shutdown is *lost*. It may lack the end of its log, so it is
  neither in sync nor eligible.
- A replica in a failed log directory is *offline*. It cannot lead, as if its broker were down.
- A reassignment (KIP-455) completes when all added replicas are in sync. The removed replicas leave in the
  same record. If a single replica stays, it must have synced its log (`replica_moves`).
- The leader is elected from the ISR, else from the eligible replicas.
- If both sets are empty, the partition waits until the last ISR member returns with its disk (`former_isr`).
  If the topic allows it, any replica with a log ends the wait. The best log is then elected (`best_copy`).
  Both cases may lose records, as the recovery state shows.
- No replica is elected in place of a copy in a missing log directory, unless the topic allows unclean
  elections, or an operator asks for one.
- At `eligible.leader.replicas.version` 0, only the last members of an empty ISR are eligible. Kafka keeps the
  last member in the ISR instead.
"""

from enum import Enum, auto
from typing import NamedTuple
from uuid import UUID

import msgspec
from msgspec.structs import replace

from metadata.controller.decision import TopicRules
from metadata.controller.partitions.former_isr import (
    LOST,
    Brokers,
    former_isr,
    last_copy,
    needed_copies,
    with_copies,
)
from metadata.controller.partitions.replica_moves import (
    ReplicaSets,
    assignment_of,
    replaced_on_machines,
    settled,
)
from metadata.image import PartitionImage
from metadata.records import NO_LEADER, FormerMember, LeaderRecoveryState, PartitionChangeRecord


class Election(Enum):
    """The election strategy."""

    ONLINE = auto()
    """Keep the leader if it is electable, else elect the first electable replica."""
    PREFERRED = auto()
    """Elect the preferred leader if it is electable."""
    UNCLEAN = auto()
    """Like ONLINE, but fall back to any live replica that has its log."""
    FORCED = auto()
    """Like UNCLEAN, but fall back to a live replica without a log. Requested by an operator."""


class Change(msgspec.Struct, frozen=True):
    """A requested partition change.

    `isr` is the target ISR. `lost` lists replicas that shut down uncleanly. `recovery` is the state reported
    by the leader. `assignment` holds the target replicas, or None if unchanged. `leader` is elected if it
    may lead and is in sync, or is eligible while no in-sync replica may lead. `offline` lists replicas whose
    log directory has just failed. `best_log` is the result of comparing the replicas' logs.
    `is_proposed` means that the partition's leader has proposed `isr`.
    """

    isr: tuple[int, ...]
    election: Election = Election.ONLINE
    lost: frozenset[int] = frozenset()
    recovery: LeaderRecoveryState | None = None
    assignment: ReplicaSets | None = None
    leader: int = NO_LEADER
    offline: frozenset[int] = frozenset()
    best_log: int = NO_LEADER
    is_proposed: bool = False


class _State(NamedTuple):
    """The partition fields that a change computes."""

    isr: tuple[int, ...]
    elr: tuple[int, ...]
    last_known: tuple[int, ...]
    leader: int
    recovery: LeaderRecoveryState
    assignment: ReplicaSets
    former: tuple[FormerMember, ...]
    unclean_elr: tuple[int, ...] = ()
    offline: tuple[int, ...] = ()


def change_partition(
    topic_id: UUID,
    number: int,
    partition: PartitionImage,
    change: Change,
    rules: TopicRules,
    brokers: Brokers,
) -> PartitionChangeRecord | None:
    """The record for `change`, or None if nothing changes. `brokers` is the state after the change."""
    # A reassignment is done in the record that makes its last new replica in-sync.
    wanted = change.assignment or assignment_of(partition)
    assignment, isr = replaced_on_machines(wanted, change.isr, brokers.registered)
    survivor = assignment.survivor if rules.awaits_survivor else None
    if survivor is None or _has_synced(survivor, partition, change):
        assignment, isr = settled(assignment, isr, rules.min_isr)
    elif survivor in isr:
        change = replace(change, leader=survivor)
    change = replace(change, isr=isr, assignment=assignment)
    enough = min(rules.min_isr, len(assignment.replicas))
    before = _with_eligible(partition, change, assignment, enough)
    if not rules.keeps_elr and partition.isr:
        before = before._replace(
            elr=tuple(broker_id for broker_id in before.elr if broker_id in partition.isr and not isr)
        )
    before = before._replace(former=former_isr(partition, isr, assignment.replicas, brokers))
    if partition.offline or change.offline:
        offline = tuple(sorted(change.offline.union(partition.offline).intersection(assignment.replicas)))
        state = _elect(partition, before, change, rules, brokers.without(offline))._replace(offline=offline)
    else:
        state = _elect(partition, before, change, rules, brokers)
    if state.isr != isr:
        state = _without_replaced(state, brokers, rules)
        enough = min(rules.min_isr, len(state.assignment.replicas))
    if not rules.keeps_elr and state.isr:
        state = state._replace(elr=())
    if len(state.isr) >= enough:
        # The high watermark now advances without replicas outside the ISR, so they stop being eligible. An
        # election from the ELR also gets here if min.insync.replicas was lowered.
        state = state._replace(elr=(), last_known=())
    elif state.leader != NO_LEADER:
        state = state._replace(last_known=())
    elif not state.isr and partition.isr and partition.has_leader:
        state = state._replace(last_known=(partition.leader,))
    if len(state.isr) < enough and (change.lost or partition.unclean_elr):
        state = state._replace(unclean_elr=_unclean_elr(partition, state, change.lost))
    if change.election is Election.FORCED and state.leader != NO_LEADER:
        state = _without_missing(state, brokers)
    if state.former:
        state = state._replace(
            former=tuple(member for member in state.former if member.broker_id not in state.isr)
        )
    return _record(topic_id, number, partition, state, brokers.epoch_floor)


def _has_synced(survivor: int, partition: PartitionImage, change: Change) -> bool:
    """Whether the change proves that the survivor has all committed records on its disk.

    A proposal has the current partition epoch, so its leader knows that it is the survivor.
    """
    if not change.is_proposed:
        return False
    joins_as_new_copy = survivor in partition.adding and survivor not in partition.isr
    stays_alone = survivor == partition.leader and change.isr == (survivor,)
    return (joins_as_new_copy and survivor in change.isr) or stays_alone


def _with_eligible(partition: PartitionImage, change: Change, assignment: ReplicaSets, enough: int) -> _State:
    """The partition with its new ISR and the resulting ELR."""
    isr = change.isr
    recovery = partition.leader_recovery_state if change.recovery is None else change.recovery
    if len(isr) >= enough:
        return _State(isr, (), (), partition.leader, recovery, assignment, ())
    complete = {*partition.isr, *partition.elr}.difference(isr, change.lost)
    elr = tuple(replica for replica in assignment.replicas if replica in complete)
    return _State(isr, elr, partition.last_known_elr, partition.leader, recovery, assignment, ())


def _without_replaced(state: _State, brokers: Brokers, rules: TopicRules) -> _State:
    """A leader from outside the ISR replaces old replicas, as a new member does. No other change may come."""
    assignment, isr = replaced_on_machines(state.assignment, state.isr, brokers.registered)
    if assignment.survivor is None or not rules.awaits_survivor:
        assignment, _ = settled(assignment, isr, rules.min_isr)
    gone = set(state.assignment.replicas).difference(assignment.replicas)
    return state._replace(
        assignment=assignment,
        elr=tuple(broker_id for broker_id in state.elr if broker_id not in gone),
        former=tuple(member for member in state.former if member.broker_id not in gone),
        offline=tuple(broker_id for broker_id in state.offline if broker_id not in gone),
    )


def _unclean_elr(partition: PartitionImage, state: _State, lost: frozenset[int]) -> tuple[int, ...]:
    """The replicas that had all committed records until their unclean stop."""
    unclean = lost.intersection((*partition.isr, *partition.elr)).union(partition.unclean_elr)
    return tuple(
        broker_id
        for broker_id in state.assignment.replicas
        if broker_id in unclean and broker_id not in state.isr
    )


def _without_missing(state: _State, brokers: Brokers) -> _State:
    """An operator has accepted the loss of the missing copies, so no later election waits for them."""
    missing = {member.broker_id for member in state.former if brokers.miss(member)}
    unclean_elr = tuple(replica for replica in state.unclean_elr if replica not in missing)
    former = tuple(
        FormerMember(member.broker_id, LOST) if member.broker_id in missing else member
        for member in state.former
    )
    return state._replace(unclean_elr=unclean_elr, former=former)


def _elect(
    partition: PartitionImage, state: _State, change: Change, rules: TopicRules, brokers: Brokers
) -> _State:
    """The state after the leader election."""
    may_lead = brokers.may_lead
    replicas = state.assignment.replicas
    in_sync = [replica for replica in replicas if replica in state.isr and may_lead(replica)]
    eligible = [replica for replica in state.elr if may_lead(replica)]
    if change.election is Election.PREFERRED and replicas[0] in in_sync:
        return state._replace(leader=replicas[0])
    if change.leader in in_sync:
        return state._replace(leader=change.leader)
    if partition.leader in in_sync:
        return state
    if in_sync:
        return state._replace(leader=in_sync[0])
    if eligible:
        leader = change.leader if change.leader in eligible else eligible[0]
        others = {*state.isr, *state.elr} - {leader}
        elr = tuple(replica for replica in replicas if replica in others)
        return state._replace(isr=(leader,), elr=elr, leader=leader)
    accepts_loss = rules.gives_up_missing or change.election is Election.FORCED
    if not accepts_loss and any(map(brokers.miss, needed_copies(state.former, partition.unclean_elr))):
        return state._replace(leader=NO_LEADER)
    last = _elected_with_loss(partition, state, change.election, brokers)
    if last is not None and change.best_log != NO_LEADER:
        last = change.best_log
    elif last is None or (rules.compares_logs and _has_rival(last, replicas, change.election, brokers)):
        return state._replace(leader=NO_LEADER)
    return _State((last,), (), (), last, LeaderRecoveryState.RECOVERING, state.assignment, state.former)


def _elected_with_loss(
    partition: PartitionImage, state: _State, election: Election, brokers: Brokers
) -> int | None:
    """Elect a leader when no electable replica is known to have all committed records."""
    replicas = state.assignment.replicas
    leader: int | None = None
    if not state.isr and not state.elr:
        leader = last_copy(partition, state.former, replicas, brokers)
    if leader is None and election in (Election.UNCLEAN, Election.FORCED):
        leader = next(filter(brokers.may_lead, with_copies(state.former, replicas, brokers)), None)
    if leader is None and election is Election.FORCED:
        leader = next(filter(brokers.may_lead, replicas), None)
    return leader


def _has_rival(leader: int, replicas: tuple[int, ...], election: Election, brokers: Brokers) -> bool:
    """Whether the log of another replica must be compared first. An operator's election does not wait."""
    counts = brokers.may_lead if election is Election.UNCLEAN else brokers.registered.__contains__
    return election is not Election.FORCED and any(
        broker_id != leader and counts(broker_id) for broker_id in replicas
    )


def _record(
    topic_id: UUID, number: int, partition: PartitionImage, state: _State, epoch_floor: int
) -> PartitionChangeRecord | None:
    replicas, adding, removing = state.assignment
    # Removing a replica bumps the leader epoch, so that a leader with stale metadata cannot count it.
    same_leader = (
        state.leader == partition.leader
        and set(partition.replicas) <= set(replicas)
        and partition.leader_epoch >= epoch_floor
    )
    record = PartitionChangeRecord(
        partition_id=number,
        topic_id=topic_id,
        isr=None if state.isr == partition.isr else state.isr,
        leader=None if same_leader else state.leader,
        replicas=None if replicas == partition.replicas else replicas,
        removing_replicas=None if removing == partition.removing else removing,
        adding_replicas=None if adding == partition.adding else adding,
        leader_recovery_state=None if state.recovery is partition.leader_recovery_state else state.recovery,
        eligible_leader_replicas=None if state.elr == partition.elr else state.elr,
        last_known_elr=None if state.last_known == partition.last_known_elr else state.last_known,
        former_isr=None if state.former == partition.former_isr else state.former,
        unclean_elr=None if state.unclean_elr == partition.unclean_elr else state.unclean_elr,
        offline_replicas=None if state.offline == partition.offline else state.offline,
    )
    return None if record == PartitionChangeRecord(number, topic_id) else record
