"""`kafka-consumer-groups --describe`: the tables of a group's offsets, members and state."""

import argparse
import sys
from collections.abc import Iterable, Sequence
from typing import Final

from cli.image.tools.java_text import table
from kafkawire.apis import ApiKey
from kafkawire.protocol.groups.consumer_group_describe import (
    ConsumerGroupDescribeRequest,
    ConsumerGroupDescribeResponse,
)
from kraft.admin.operations.coordinators import Coordinators
from kraft.admin.operations.groups.listing import GroupDetails, PartitionLag, find_group
from kraft.admin.operations.groups.members import CLASSIC, CONSUMER
from kraft.admin.operations.groups.offsets import fetch_offsets
from kraft.admin.operations.target import Target
from kraft.client.coordinators import CoordinatorType

_Row = dict[str, object]
_WIDTHS: Final = {
    **dict.fromkeys(("GROUP", "TOPIC", "CONSUMER-ID", "HOST", "CLIENT-ID"), -15),
    **dict.fromkeys(("CURRENT-ASSIGNMENT", "TARGET-ASSIGNMENT"), -20),
    **dict.fromkeys(("ASSIGNMENT-STRATEGY", "STATE"), 20),
    "PARTITION": 10,
    "GROUP-INSTANCE-ID": -17,
    "COORDINATOR (ID)": -25,
    "TARGET-ASSIGNMENT-EPOCH": 25,
}
"""The widths for `table`, where they are not 15."""
_MEMBER_COLUMNS: Final = ("GROUP", "CONSUMER-ID", "GROUP-INSTANCE-ID", "HOST", "CLIENT-ID", "#PARTITIONS")
_ASSIGNMENT_COLUMNS: Final = ("CURRENT-EPOCH", "CURRENT-ASSIGNMENT", "TARGET-EPOCH", "TARGET-ASSIGNMENT")


async def describe(target: Target, names: Sequence[str], options: argparse.Namespace) -> None:
    """Print a table for each group."""
    for name in names:
        group = await find_group(target, name)
        if group is None or group.type not in (CLASSIC, CONSUMER):
            print(
                "\nError: Executing consumer group command failed due to "
                f"org.apache.kafka.common.errors.GroupIdNotFoundException: Group {name} not found."
            )
            continue
        if not group.is_active:
            print(f"\nConsumer group '{name}' has no active members.", file=sys.stderr)
        elif group.state != "Stable":
            print(f"\nWarning: Consumer group '{name}' is rebalancing.", file=sys.stderr)
        for gap in group.gaps:
            print(f"\nWarning: {gap}.", file=sys.stderr)
        if options.members:
            show = _members
        elif options.state is None:
            show = _offsets
        else:
            show = _state
        if text := await show(target, group, is_verbose=bool(options.verbose)):
            print(f"\n{text}")


async def _offsets(target: Target, group: GroupDetails, *, is_verbose: bool) -> str:
    name = group.group_id
    epochs = {}
    if is_verbose:
        stored = await fetch_offsets(Coordinators(target, CoordinatorType.GROUP), {name: group.type})
        epochs = {key: offset.leader_epoch for key, offset in stored.require(name).items()}
    members = {group_member.member_id: group_member for group_member in group.members}

    def row(progress: PartitionLag) -> _Row:
        member = members[progress.member_ids[0]] if progress.member_ids else None
        return {
            "GROUP": name,
            "TOPIC": progress.topic,
            "PARTITION": progress.partition,
            **({"LEADER-EPOCH": epochs.get((progress.topic, progress.partition))} if is_verbose else {}),
            "CURRENT-OFFSET": progress.committed,
            "LOG-END-OFFSET": progress.end,
            # Unlike our own lag, Kafka's lag counts deleted records, and may be negative.
            "LAG": None
            if progress.end is None or progress.committed is None
            else progress.end - progress.committed,
            "CONSUMER-ID": member and member.member_id,
            "HOST": member and f"/{member.host}",
            "CLIENT-ID": member and member.client_id,
        }

    listed = (
        partition for partition in group.offsets if partition.committed is not None or partition.member_ids
    )
    by_member = sorted(listed, key=lambda partition: (not partition.member_ids, partition.member_ids))
    return _tight_table([row(partition) for partition in by_member])


async def _members(target: Target, group: GroupDetails, *, is_verbose: bool) -> str:
    described = await _epochs(target, group) if is_verbose else None
    details = {member.member_id: member for member in described.members} if described else {}
    rows = []
    for member in group.members:
        detail = details.get(member.member_id)
        goal = detail.target_assignment.topic_partitions if detail else []
        values = (
            group.group_id,
            member.member_id,
            member.instance_id or "",
            f"/{member.host}",
            member.client_id,
            sum(map(len, member.assignment.values())),
            detail and detail.member_epoch,
            _assignment(member.assignment.items()),
            described and described.assignment_epoch,
            _assignment((topic.topic_name, topic.partitions) for topic in goal),
        )
        rows.append(dict(zip((*_MEMBER_COLUMNS, *_ASSIGNMENT_COLUMNS), values, strict=True)))
    columns = [*_MEMBER_COLUMNS, *(_ASSIGNMENT_COLUMNS if is_verbose else ())]
    if not any(member.instance_id for member in group.members):
        columns.remove("GROUP-INSTANCE-ID")
    widths = {name: _WIDTHS.get(name, 15) for name in columns}
    return table(widths, ([row[name] for name in columns] for row in rows), "" if is_verbose else " ")


async def _state(target: Target, group: GroupDetails, *, is_verbose: bool) -> str:
    broker = target.cluster.brokers.get(group.coordinator)
    row: _Row = {
        "GROUP": group.group_id,
        "COORDINATOR (ID)": broker and f"{broker.host}:{broker.port}  ({group.coordinator})",
        "ASSIGNMENT-STRATEGY": group.assignor or None,
        "STATE": group.state,
    }
    if is_verbose:
        described = await _epochs(target, group)
        row |= {
            "GROUP-EPOCH": group.epoch,
            "TARGET-ASSIGNMENT-EPOCH": described and described.assignment_epoch,
        }
    return _tight_table([row | {"#MEMBERS": len(group.members)}])


async def _epochs(target: Target, group: GroupDetails) -> ConsumerGroupDescribeResponse.DescribedGroup | None:
    """The coordinator's own description, which has the epochs and the targets. A classic group has none."""
    if group.type != CONSUMER:
        return None
    response = await Coordinators(target, CoordinatorType.GROUP).ask_one(
        group.group_id,
        ApiKey.CONSUMER_GROUP_DESCRIBE,
        ConsumerGroupDescribeRequest([group.group_id]),
        ConsumerGroupDescribeResponse,
        lambda got: got.groups[0].error_code,
    )
    return response.groups[0]


def _assignment(topics: Iterable[tuple[str, Iterable[int]]]) -> str | None:
    return (
        ";".join(sorted(f"{name}:{','.join(map(str, sorted(partitions)))}" for name, partitions in topics))
        or None
    )


def _tight_table(rows: Sequence[_Row]) -> str:
    """A table whose last column is not padded. Without rows, it has no heading either."""
    if not rows:
        return ""
    *columns, last = rows[0]
    widths = {name: _WIDTHS.get(name, 15) for name in columns} | {last: 0}
    return table(widths, (list(row.values()) for row in rows))
