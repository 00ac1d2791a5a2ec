"""Bulk partition changes for brokers that join or leave, and for requested elections."""

from collections.abc import Callable, Generator, Iterator, Sequence
from itertools import islice
from typing import Final, NamedTuple

from kafkawire.errors import ErrorCode
from metadata.controller.commands.all_commands import (
    ElectionType,
    ElectLeaderResult,
    ElectLeaders,
    ElectLeadersReply,
    RequestedPartition,
)
from metadata.controller.decision import (
    LONGEST_MESSAGE,
    Decision,
    DecisionSteps,
    Progress,
    TopicRules,
    View,
    step_is_full,
)
from metadata.controller.partitions.best_copy import BestCopies
from metadata.controller.partitions.broken_links import is_reached_by_replicas
from metadata.controller.partitions.bulk_changes import (
    AT_ONCE,
    EFFORT_PER_STEP,
    BulkChanges,
    Pick,
    change_in_steps,
    find,
    find_in_steps,
    on_brokers,
)
from metadata.controller.partitions.election import Change, Election, change_partition
from metadata.controller.partitions.former_isr import brokers_of
from metadata.image import PartitionImage, TopicPartitions
from metadata.partition_records import gathered
from metadata.records import NO_LEADER, MetadataRecord, PartitionChangeRecord
from metadata.topic_index import Label, Trait

MAX_ELECTIONS_PER_BALANCE: Final = 1000
"""Leaderships that one round of balancing moves (Kafka's MAX_ELECTIONS_PER_IMBALANCE)."""


def remove_brokers(view: View, leaving: frozenset[int], *, lost: bool = False) -> list[MetadataRecord]:
    """Remove brokers from every ISR and leadership. `lost` brokers also leave every ELR."""
    changes = _removal(view, leaving, lost=lost)
    for number, name in find(_held_by(view, leaving, lost=lost), _holdings(view, leaving, lost=lost)):
        changes.change(view.image.topics.by_name[name], number)
    return changes.records()


def withdraw(
    view: View, leaving: frozenset[int], *, lost: bool = False
) -> Generator[Sequence[MetadataRecord], View, View]:
    """Do the work of a large `remove_brokers` in advance, in steps.

    The view must mark the brokers as leaving, or a leader could add them back to its ISR.
    """
    held = _held_by(view, leaving, lost=lost)
    latest, selected = yield from find_in_steps(view, held, _holdings(view, leaving, lost=lost))
    is_search_short = latest is view  # `remove_brokers` repeats the search, unless nothing is left
    if is_search_short and len(selected) <= AT_ONCE:
        return view
    return (yield from change_in_steps(latest, selected, held, lambda now: _removal(now, leaving, lost=lost)))


def _holdings(view: View, brokers: frozenset[int], *, lost: bool) -> Iterator[TopicPartitions]:
    """The partitions among which `_held_by` may select any."""

    def may_hold(broker_id: int) -> bool:
        load = view.image.topics.load_of(broker_id)
        return bool(load.in_sync or (lost and load.eligible) or view.image.leader_epoch_floor)

    return on_brokers(view, filter(may_hold, brokers))


def _held_by(view: View, brokers: frozenset[int], *, lost: bool) -> Pick:
    """Select partitions with one of the brokers in the ISR (leaders included), or optionally the ELR.

    After a metadata restore, also select partitions whose leader epoch does not exceed the epoch in the
    broker's log.
    """
    apart = brokers.isdisjoint
    floor = view.image.leader_epoch_floor
    if not lost and not floor:
        return lambda partitions: [
            number for number, partition in enumerate(partitions) if not apart(partition.isr)
        ]
    return lambda partitions: [
        number
        for number, partition in enumerate(partitions)
        if not apart(partition.isr)
        or (lost and not apart(partition.elr))
        or (partition.leader_epoch < floor and not apart(partition.replicas))
    ]


def _removal(view: View, leaving: frozenset[int], *, lost: bool) -> BulkChanges:
    def make(partition: PartitionImage, rules: TopicRules) -> Change:
        isr = tuple(replica for replica in partition.isr if replica not in leaving)
        return Change(isr, _election(rules), leaving if lost else frozenset())

    return BulkChanges(view, make, lambda broker_id: broker_id not in leaving and view.is_active(broker_id))


def on_broker_unfenced(view: View, broker_id: int) -> list[MetadataRecord]:
    """Elect leaders for leaderless partitions after a broker became active.

    Does one step; `elect_for_leaderless` handles the remaining partitions.
    """
    changes = elections(view, lambda other: other == broker_id or view.is_active(other))
    for number, name in find(
        _leaderless, islice(view.image.topics.under(_to_elect(view, broker_id)), AT_ONCE)
    ):
        if changes.is_full:
            break
        changes.change(view.image.topics.by_name[name], number)
    return changes.records()


def elect_for_leaderless(
    view: View, broker_id: int | None = None
) -> Generator[Sequence[MetadataRecord], View, View]:
    """Elect leaders where possible, in steps: for all leaderless partitions, or for those of a broker."""
    label = Trait.LEADERLESS if broker_id is None else _to_elect(view, broker_id)
    view, selected = yield from find_in_steps(view, _leaderless, view.image.topics.under(label))
    return (yield from change_in_steps(view, selected, _leaderless, elections))


def has_many_leaderless(view: View, broker_id: int) -> bool:
    """Whether the elections for the leaderless partitions of a broker may need several steps."""
    topics = view.image.topics
    return min(topics.leaderless_count, topics.load_of(broker_id).replicas) > AT_ONCE


def ends_outage(view: View, broker_id: int) -> bool:
    """Whether a returning broker may have to lead in place of a preferred leader. Judged by a sample."""
    sample = islice(view.image.topics.partitions_of(_to_elect(view, broker_id)), EFFORT_PER_STEP)
    return any(not partition.has_leader and broker_id in partition.replicas[1:] for _, _, partition in sample)


def _to_elect(view: View, broker_id: int) -> Label:
    """The shorter of two lists, each of which has all leaderless partitions of the broker."""
    topics = view.image.topics
    return Trait.LEADERLESS if topics.leaderless_count <= topics.load_of(broker_id).replicas else broker_id


def _leaderless(partitions: Sequence[PartitionImage]) -> list[int]:
    return [number for number, partition in enumerate(partitions) if partition.leader == NO_LEADER]


def elections(view: View, may_lead: Callable[[int], bool] | None = None) -> BulkChanges:
    """Apply the election rules without proposing a new ISR."""
    return BulkChanges(
        view, lambda partition, rules: Change(partition.isr, _election(rules)), may_lead or view.is_active
    )


def _election(rules: TopicRules) -> Election:
    return Election.UNCLEAN if rules.unclean else Election.ONLINE


def leads_anything(view: View, broker_id: int) -> bool:
    """Whether the broker leads a partition."""
    return view.image.topics.load_of(broker_id).leaders > 0


class Balancing(NamedTuple):
    """The result of `balance_leaders`."""

    records: list[MetadataRecord]
    is_cut_short: bool
    has_passed_over: bool
    """Whether a preferred leader is in sync, but could not be elected yet."""


def balance_leaders(view: View, gives_way: Callable[[int], bool]) -> Balancing:
    """Elect up to MAX_ELECTIONS_PER_BALANCE preferred leaders, in place of the leaders that give way."""
    has_passed_over = False
    changes = BulkChanges(
        view, lambda partition, _: Change(partition.isr, Election.PREFERRED), view.is_active
    )
    for topic, number, partition in view.image.topics.partitions_of(Trait.PREFERRED_FOLLOWS):
        preferred = partition.preferred_leader
        if not gives_way(partition.leader):
            continue
        if not (view.is_active(preferred) and is_reached_by_replicas(view, partition, preferred)):
            has_passed_over = True
            continue
        if changes.is_full or changes.changed == MAX_ELECTIONS_PER_BALANCE:
            return Balancing(changes.records(), True, has_passed_over)
        changes.change(topic, number)
    return Balancing(changes.records(), False, has_passed_over)


def elect_leaders(view: View, command: ElectLeaders, copies: BestCopies) -> DecisionSteps[ElectLeadersReply]:
    """Run the requested elections."""
    records: list[PartitionChangeRecord] = []
    results = []
    for number, wanted in enumerate(_candidates(view, command), 1):
        error = _elect(view, command.election_type, wanted, copies, records)
        if command.partitions is not None or error is not ErrorCode.ELECTION_NOT_NEEDED:
            message = _election_message(view, wanted, error)
            results.append(ElectLeaderResult(wanted.topic, wanted.partition, error, message))
        if step_is_full(number):
            # Without a list of partitions, a result has no fixed position in the reply.
            so_far = ElectLeadersReply(() if command.partitions is None else tuple(results))
            view = yield Progress(gathered(records), so_far)
            records.clear()
    last = gathered(records)
    return Decision(last, ElectLeadersReply(tuple(results), view.image.offset + len(last)))


_ELECTION_MESSAGES: Final = {
    ErrorCode.ELECTION_NOT_NEEDED: "Leader election not needed for this partition.",
    ErrorCode.PREFERRED_LEADER_NOT_AVAILABLE: "The preferred leader was not available.",
    ErrorCode.ELIGIBLE_LEADERS_NOT_AVAILABLE: "Eligible topic partition leaders are not available.",
}


def _election_message(view: View, wanted: RequestedPartition, error: ErrorCode) -> str | None:
    if error is not ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
        return _ELECTION_MESSAGES.get(error)
    if wanted.topic not in view.image.topics:
        return f"No such topic as {wanted.topic[:LONGEST_MESSAGE]}"
    return f"No such partition as {wanted.topic}-{wanted.partition}"


def _candidates(view: View, command: ElectLeaders) -> Iterator[RequestedPartition]:
    """The requested partitions, without duplicates."""
    if command.partitions is not None:
        yield from dict.fromkeys(command.partitions)
        return
    for topic in view.image.topics:
        for number in range(len(topic.partitions)):
            yield RequestedPartition(topic.name, number)


def _elect(
    view: View,
    kind: ElectionType,
    wanted: RequestedPartition,
    copies: BestCopies,
    records: list[PartitionChangeRecord],
) -> ErrorCode:
    topic = view.image.topics.get(wanted.topic)
    partition = None if topic is None else topic.partition(wanted.partition)
    if topic is None or partition is None:
        return ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    if kind is ElectionType.PREFERRED:
        needed = partition.leader != partition.preferred_leader
        election = Election.PREFERRED
        unavailable = ErrorCode.PREFERRED_LEADER_NOT_AVAILABLE
    else:
        needed = not partition.has_leader
        election = Election.FORCED
        unavailable = ErrorCode.ELIGIBLE_LEADERS_NOT_AVAILABLE
    if not needed:
        return ErrorCode.ELECTION_NOT_NEEDED
    if election is Election.PREFERRED and not is_reached_by_replicas(view, partition, partition.replicas[0]):
        return unavailable
    change = Change(partition.isr, election)
    rules = view.rules(topic.name)
    if election is Election.FORCED and rules.compares_logs:
        best_log = copies.best_so_far(view, (topic.topic_id, wanted.partition), partition)
        change = Change(partition.isr, election, best_log=best_log)
    record = change_partition(topic.topic_id, wanted.partition, partition, change, rules, brokers_of(view))
    if record is None or record.leader in (None, NO_LEADER):
        return unavailable
    records.append(record)
    return ErrorCode.NONE
