"""Elects preferred leaders, or unclean leaders for partitions without a leader (KIP-460)."""

from collections.abc import Collection, Sequence
from typing import Final

import msgspec
from msgspec.structs import replace

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kafkawire.private.disks import DESCRIBE_SPACE
from kafkawire.protocol.topics.elect_leaders import ElectLeadersRequest, ElectLeadersResponse
from kafkawire.shell_words import shell_safe
from kraft.admin.operations.cluster.diagnosis import named_brokers
from kraft.admin.operations.cluster.partitions import (
    decision_batches,
    indexes_by_topic,
    named_or_all_topics,
    partitions_by_key,
    wait_for_partitions,
)
from kraft.admin.operations.errors import check, invalid, refusal
from kraft.admin.operations.requests import ask_controller, ask_knowing_brokers, timeout_ms
from kraft.admin.operations.safe_text import counted
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.lookup import PartitionKey, fetch_topics, select_partitions
from kraft.client.cluster import Partition

NONE_ALIVE: Final = "no replica is alive"


class PlannedElection(msgspec.Struct, frozen=True):
    """A partition's leader before and after an election; -1 is no leader.

    `obstacle` is the reason why the election is impossible.
    """

    topic: str
    partition: int
    before: int
    after: int
    obstacle: str | None = None


class ElectionPlan(msgspec.Struct, frozen=True):
    """The partitions that need an election. An `unclean` election may lose acknowledged records."""

    unclean: bool
    elections: tuple[PlannedElection, ...]

    @property
    def possible(self) -> list[PlannedElection]:
        """The elections without an obstacle."""
        return [election for election in self.elections if election.obstacle is None]


def restart_empty_advice(broker: int | str) -> str:
    """The steps for partitions whose replicas are all lost."""
    return shell_safe(
        t"If the brokers are permanently lost, run `kraft reassign plan --drain {broker} --execute`, "
        t"and then `kraft elect --unclean --execute`. The partitions then restart empty."
    )


async def plan_elections(
    target: Target, topics: Sequence[str] = (), partitions: Sequence[int] = (), *, unclean: bool = False
) -> ElectionPlan:
    """Preview the elections in `topics`, or in all topics."""
    if partitions and not topics:
        raise invalid("a partition can only be selected together with its topic", "Pass --topic.")
    described = await named_or_all_topics(target, topics)
    current = partitions_by_key(described)
    is_any_offline = any(partition.leader < 0 for partition in current.values())
    missing = await _missing_copies(target) if unclean and is_any_offline else {}
    elections = (
        _unclean(key[0], current[key], target.cluster.brokers, missing.get(key, ()))
        if unclean
        else _preferred(key[0], current[key])
        for topic in described
        for key in select_partitions(topic, partitions)
    )
    return ElectionPlan(unclean, tuple(election for election in elections if election is not None))


async def _missing_copies(target: Target) -> dict[PartitionKey, list[int]]:
    """The brokers for whose missing log directories each partition waits, as far as the brokers tell."""
    told = await ask_knowing_brokers(target, sorted(target.cluster.brokers), DESCRIBE_SPACE)
    missing: dict[PartitionKey, list[int]] = {}
    for space in told.responses.values():
        for waiting in space.waiting:
            missing.setdefault((waiting.topic, waiting.partition), []).append(waiting.broker)
    return missing


async def missing_disk_warnings(target: Target, elections: Sequence[PlannedElection]) -> list[str]:
    """The warning if unclean elections would give up records that a mount may bring back."""
    missing = await _missing_copies(target)
    keys = missing.keys() & {(election.topic, election.partition) for election in elections}
    if not keys:
        return []
    brokers = named_brokers({broker for key in keys for broker in missing[key]})
    return [
        f"a missing log directory of {brokers} has the records of {counted(len(keys), 'partition')}. "
        "If that disk still exists, mount it and restart the broker instead"
    ]


async def apply_elections(target: Target, plan: ElectionPlan) -> ElectionPlan:
    """Hold the possible elections. The result has the actual leaders, and each refusal as an obstacle."""
    before = {(planned.topic, planned.partition): planned.before for planned in plan.possible}
    refused: dict[PartitionKey, str] = {}
    for keys in decision_batches(list(before)):
        refused |= await _elect(target, keys, unclean=plan.unclean)
    await wait_for_partitions(target, before, lambda key, now: key in refused or now.leader != before[key])
    current = partitions_by_key(await fetch_topics(target, indexes_by_topic(before)))

    def outcome(election: PlannedElection) -> PlannedElection:
        key = election.topic, election.partition
        after = current[key].leader if key in current else election.before
        return replace(election, after=after, obstacle=refused.get(key, election.obstacle))

    return ElectionPlan(plan.unclean, tuple(map(outcome, plan.elections)))


async def _elect(target: Target, keys: Sequence[PartitionKey], *, unclean: bool) -> dict[PartitionKey, str]:
    """Request the elections. Returns the reason for each refusal."""
    listed = [
        ElectLeadersRequest.TopicPartitions(*topic_indexes)
        for topic_indexes in indexes_by_topic(keys).items()
    ]
    request = ElectLeadersRequest(int(unclean), listed, timeout_ms(target))
    response = await ask_controller(
        target,
        ApiKey.ELECT_LEADERS,
        request,
        ElectLeadersResponse,
        since=1,
        codes=lambda got: [got.error_code],
    )
    check(response.error_code, needs="ALTER")
    return {
        (topic.topic, result.partition_id): refusal(result.error_code, result.error_message).reason
        for topic in response.replica_election_results
        for result in topic.partition_result
        if result.error_code not in (ErrorCode.NONE, ErrorCode.ELECTION_NOT_NEEDED)
    }


def _preferred(topic: str, partition: Partition) -> PlannedElection | None:
    leader = partition.leader
    if not partition.replicas:
        return PlannedElection(topic, partition.index, leader, leader, "the cluster lists no replicas")
    preferred = partition.replicas[0]
    if leader == preferred:
        return None
    if leader < 0 or preferred not in partition.isr:
        return PlannedElection(topic, partition.index, leader, leader, f"broker {preferred} is not in sync")
    return PlannedElection(topic, partition.index, leader, preferred)


def _unclean(
    topic: str, partition: Partition, live: Collection[int], without_log: Collection[int]
) -> PlannedElection | None:
    if partition.leader >= 0:
        return None
    candidates = (replica for replica in partition.replicas if replica in live)
    candidate = min(candidates, key=without_log.__contains__, default=-1)
    return PlannedElection(topic, partition.index, -1, candidate, NONE_ALIVE if candidate < 0 else None)
