"""`kafka-consumer-groups`. `group_tables` has --describe, and `offset_reset` has --reset-offsets.

Kafka's tool reports a missing or an active group on the standard output, and exits with 0. Scripts under
`set -e` rely on that, so this tool does the same. Any other failure has the status 1.
"""

import argparse
from collections.abc import Sequence
from typing import Final

from cli.image.tools import group_tables, offset_reset
from cli.image.tools.frame import ToolParser, run_connected
from cli.image.tools.groups import complete_groups, is_of_consumers
from cli.image.tools.java_text import table
from kraft.admin.operations.errors import FailureKind, OperationError
from kraft.admin.operations.groups.listing import GroupDetails, find_group
from kraft.admin.operations.groups.offsets import delete_offsets
from kraft.admin.operations.groups.removal import apply_group_deletion, plan_group_deletion
from kraft.admin.operations.groups.reset import named_partitions
from kraft.admin.operations.target import Target

_ACTIONS: Final = ("list", "describe", "delete", "reset-offsets", "delete-offsets")
_STATES: Final = (
    "PreparingRebalance",
    "CompletingRebalance",
    "Stable",
    "Dead",
    "Empty",
    "Assigning",
    "Reconciling",
)
_TYPES: Final = ("Classic", "Consumer")
_REFUSALS: Final = {
    FailureKind.NOT_FOUND: "GroupIdNotFoundException: The group id does not exist.",
    FailureKind.CONFLICT: "GroupNotEmptyException: The group is not empty.",
}


def main(arguments: list[str]) -> int:
    """Run the tool; returns the exit status."""
    options = _read_options(arguments)

    async def work(target: Target) -> None:
        listed = []
        if options.list or options.all_groups:
            listed = list(filter(is_of_consumers, await complete_groups(target)))
        names = sorted({*options.group, *(group.group_id for group in listed)})
        if options.list:
            _list(listed, options)
        elif options.describe:
            await group_tables.describe(target, names, options)
        elif options.reset_offsets:
            await offset_reset.reset(target, names, options)
        elif options.delete:
            await _delete(target, names)
        else:
            await _delete_offsets(target, names[0], options.topic)

    return run_connected(options, work)


def _read_options(arguments: list[str]) -> argparse.Namespace:
    parser = ToolParser("kafka-consumer-groups", "kraft groups")
    parser.add_connection()
    parser.add_switches(*_ACTIONS, "all-groups", "members", "offsets", "verbose")
    parser.add_lists("group", "topic")
    parser.add_argument("--state", nargs="?", const="", metavar="STATES")
    parser.add_argument("--type", nargs="?", const="", metavar="TYPES")
    parser.add_argument("--timeout", type=int, metavar="MS", help="has no effect")
    offset_reset.add_flags(parser)
    options = parser.read(arguments)
    action = parser.one_of(options, _ACTIONS)
    if action != "list":
        parser.one_of(options, ("group", "all-groups"), "of")
    if action not in {"reset-offsets", "delete-offsets"}:
        parser.refuse_beside(options, action, ("topic",))
    parser.refuse_beside(options, "list", ("group",))
    parser.refuse_beside(options, "members", ("offsets", "state"))
    parser.refuse_beside(options, "offsets", ("state",))
    if options.delete_offsets and not (len(options.group) == 1 and options.topic):
        parser.error("--delete-offsets needs one --group, and --topic")
    for flag, valid in (("state", _STATES), ("type", _TYPES)):
        if not _words(getattr(options, flag)) <= _words(",".join(valid)):
            parser.error(f"Invalid {flag} list. Valid {flag}s are: {', '.join(valid)}")
    if options.reset_offsets:
        offset_reset.check_flags(parser, options)
    return options


def _words(text: str | None) -> set[str]:
    return {word.strip().lower() for word in text.split(",")} if text else set()


def _list(groups: Sequence[GroupDetails], options: argparse.Namespace) -> None:
    if options.state is None and options.type is None:
        for group in groups:
            print(group.group_id)
        return
    states = _words(options.state)
    types = _words(options.type)
    rows = [
        {"GROUP": group.group_id, "TYPE": group.type.capitalize(), "STATE": group.state}
        for group in groups
        if (not states or group.state.lower() in states) and (not types or group.type in types)
    ]
    widths = {"GROUP": max([15, *(len(row["GROUP"]) for row in rows)]) + 10}
    widths |= {name: 20 for name in ("TYPE", "STATE") if getattr(options, name.lower()) is not None}
    print(table(widths, ([row[name] for name in widths] for row in rows)))


async def _delete(target: Target, names: Sequence[str]) -> None:
    refused = {}
    for name in names:
        try:
            await apply_group_deletion(target, await plan_group_deletion(target, [name]))
        except OperationError as error:
            if error.kind not in _REFUSALS:
                raise
            refused[name] = _REFUSALS[error.kind]
    deleted = ", ".join(f"'{name}'" for name in names if name not in refused)
    if not refused:
        print(f"Deletion of requested consumer groups ({deleted}) was successful.")
        return
    print("\nError: Deletion of some consumer groups failed:")
    for name, reason in refused.items():
        print(f"* Group '{name}' could not be deleted due to: org.apache.kafka.common.errors.{reason}")
    if deleted:
        print(f"\nThese consumer groups were deleted successfully: {deleted}")


async def _delete_offsets(target: Target, name: str, topics: Sequence[str]) -> None:
    if await find_group(target, name) is None:
        print("\nError: The group id does not exist.")
        return
    _, partitions = await named_partitions(target, topics)
    await delete_offsets(target, name, partitions)
    print(f"Request succeeded for deleting offsets from group {name}.\n")
    print(
        table(
            {"TOPIC": -15, "PARTITION": 10, "STATUS": 15},
            ((*partition, "Successful") for partition in partitions),
        )
    )
