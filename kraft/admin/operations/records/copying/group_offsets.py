"""Translates the offsets of groups, so that a consumer continues in the copy with its next unread record."""

from collections.abc import Collection, Mapping, Sequence
from typing import NamedTuple

import msgspec

from kafkawire.errors import ErrorCode
from kafkawire.private.copy_journal import CopyCheckpoint
from kraft.admin.operations.coordinators import Coordinators
from kraft.admin.operations.errors import FailureKind, OperationError
from kraft.admin.operations.groups.listing import describe_group, find_group, list_groups, require_inactive
from kraft.admin.operations.groups.members import SHARE
from kraft.admin.operations.groups.offsets import StoredOffsets, commit_offsets, fetch_offsets
from kraft.admin.operations.groups.progress import GroupDetails, PartitionLag
from kraft.admin.operations.groups.reruns import reruns_without_state
from kraft.admin.operations.records.copying.journal import CopyJournal, translate_offset
from kraft.admin.operations.records.copying.other_records import OtherRecords
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.lookup import PartitionKey, require_topics
from kraft.admin.operations.topics.offsets import EARLIEST, list_offsets
from kraft.admin.operations.visibility import hidden_groups
from kraft.client.coordinators import CoordinatorType


class GroupCopy(msgspec.Struct, frozen=True):
    """A group's committed offsets by topic and partition. `problem` is the reason for a failed commit.

    `metadata` has the texts of the commits that have one. Kafka Streams keeps its stream time there.
    """

    group_id: str
    offsets: dict[str, dict[int, int]]
    problem: str | None = None
    metadata: dict[str, dict[int, str]] = {}


class TopicPair(NamedTuple):
    """The names of a topic and of its copy."""

    source: str
    destination: str


async def plan_groups(
    source: Target, topics: Collection[str], ids: Sequence[str] | None, *, follow: bool = False
) -> tuple[tuple[GroupCopy, ...], tuple[str, ...]]:
    """The offsets that the named groups, or all groups, have in the topics; and notes."""
    if ids is None:
        groups, stored = await _all_groups(source, topics)
    else:
        groups, stored = await _named_groups(source, ids)
    planned = []
    notes = list(await hidden_groups(source) if ids is None else ())
    for group in groups:
        offsets: dict[str, dict[int, int]] = {}
        metadata: dict[str, dict[int, str]] = {}
        for (topic, partition), commit in sorted(stored.get(group.group_id, {}).items()):
            if topic in topics and commit.offset is not None:
                offsets.setdefault(topic, {})[partition] = commit.offset
                if commit.metadata:
                    metadata.setdefault(topic, {})[partition] = commit.metadata
        if group.type == SHARE or not offsets:
            cause = "is a share group" if offsets else "has no offsets in these topics"
            notes.append(f"group {group.group_id!r} {cause}, and is left out")
            if tasks := reruns_without_state(group, topics):
                notes.append(
                    f"the workers of {group.group_id!r} would run {tasks} again on the copy: "
                    "let the queue run empty, copy, and run `kraft queues create --from end` there"
                )
            continue
        planned.append(GroupCopy(group.group_id, offsets, metadata=metadata))
        if group.is_active and not follow:
            notes.append(f"group {group.group_id!r} has members; copy again after they have stopped")
    return tuple(planned), tuple(notes)


async def _named_groups(
    source: Target, ids: Sequence[str]
) -> tuple[list[GroupDetails], Mapping[str, StoredOffsets]]:
    groups = [await describe_group(source, group_id) for group_id in dict.fromkeys(ids)]
    types = {group.group_id: group.type for group in groups}
    stored = await fetch_offsets(Coordinators(source, CoordinatorType.GROUP), types)
    for failure in stored.failures.values():
        if failure.code is not ErrorCode.GROUP_ID_NOT_FOUND:
            raise failure
    return groups, stored.values


async def _all_groups(
    source: Target, topics: Collection[str]
) -> tuple[list[GroupDetails], Mapping[str, StoredOffsets]]:
    """The groups of the topics. Only missing offsets are an error: a copy needs no members or lags."""
    listed = await list_groups(source, lag=False)
    brokers = {group.group_id: group.coordinator for group in listed.groups}
    types = {group.group_id: group.type for group in listed.groups}
    stored = await fetch_offsets(Coordinators(source, CoordinatorType.GROUP, brokers), types)
    failures = (
        failure for failure in stored.failures.values() if failure.code is not ErrorCode.GROUP_ID_NOT_FOUND
    )
    for gap in (*listed.gaps, *(failure.reason for failure in failures)):
        raise OperationError(FailureKind.UNAVAILABLE, gap, "See `kraft groups list`, or name the groups.")
    groups = []
    for group in listed.groups:
        found = sorted(stored.values.get(group.group_id, {}).items())
        if offsets := tuple(
            PartitionLag(*key, committed.offset, None, None) for key, committed in found if key[0] in topics
        ):
            queue = await find_group(source, group.group_id) if group.type == SHARE else None
            groups.append(queue or msgspec.structs.replace(group, offsets=offsets))
    return groups, stored.values


async def translate_groups(
    receiver: Target, groups: Sequence[GroupCopy], copies: Mapping[str, TopicPair], others: OtherRecords
) -> list[GroupCopy]:
    """The groups with their offsets in the destinations. `copies` are given by their id. Fills `others`."""
    topics = await require_topics(receiver, (pair.destination for pair in copies.values()))
    firsts = (await list_offsets(receiver, topics, EARLIEST)).complete()
    results = [GroupCopy(group.group_id, {}) for group in groups]
    readers: dict[str, list[tuple[dict[int, int], dict[int, int]]]] = {}
    for key, (source, destination) in copies.items():
        for group, result in zip(groups, results, strict=True):
            if committed := group.offsets.get(source):
                result.offsets[destination] = {
                    partition: firsts[destination, partition]
                    for partition in committed
                    if (destination, partition) in firsts
                }
                if source in group.metadata:
                    result.metadata[destination] = group.metadata[source]
                readers.setdefault(key, []).append((committed, result.offsets[destination]))

    def advance(key: str, entry: CopyCheckpoint) -> None:
        if key in readers:
            others.add(copies[key].destination, entry)
        if entry.announced:
            return
        for committed, offsets in readers.get(key, ()):
            for partition in offsets.keys() & entry.runs.keys():
                offsets[partition] = max(
                    offsets[partition], translate_offset(entry.runs[partition], committed[partition])
                )
            for partition in offsets.keys() & entry.carried.keys():
                behind_carried = translate_offset(entry.carried[partition], committed[partition])
                offsets[partition] = max(offsets[partition], behind_carried)

    await CopyJournal(receiver).read(advance)
    return results


async def commit_group(
    receiver: Target, group: GroupCopy, others: OtherRecords, original: GroupCopy
) -> GroupCopy:
    """Commit the translated offsets of `original`.

    A group is moved neither back, nor past other producers' records that the group has not read.
    """
    try:
        known = await find_group(receiver, group.group_id)
        current = (
            {(progress.topic, progress.partition): progress.committed for progress in known.offsets}
            if known
            else {}
        )
        ahead: dict[PartitionKey, int] = {
            (topic, index): offset
            for topic, offsets in group.offsets.items()
            for index, offset in offsets.items()
            if (committed := current.get((topic, index))) is None or committed < offset
        }
        if ahead:
            if known is not None:
                require_inactive(known)
            for key, offset in ahead.items():
                topic, partition = key  # only the way back has carried records, and it keeps the topic's name
                read_at_source = original.offsets.get(topic, {}).get(partition, 0)
                await others.require_none(key, range(current.get(key) or 0, offset), read_at_source)
            metadata = {
                (topic, index): group.metadata.get(topic, {}).get(index, "") for topic, index in ahead
            }
            await commit_offsets(receiver, group.group_id, ahead, metadata)
    except OperationError as error:
        return msgspec.structs.replace(group, problem=str(error))
    return group
