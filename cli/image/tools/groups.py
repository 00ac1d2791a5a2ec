"""`kafka-groups --list`: the groups of all types."""

from cli.image.tools.frame import ToolParser, run_connected
from kraft.admin.operations.errors import FailureKind, OperationError
from kraft.admin.operations.groups.listing import GroupDetails, list_groups
from kraft.admin.operations.groups.members import CLASSIC, CONSUMER
from kraft.admin.operations.target import Target


def main(arguments: list[str]) -> int:
    """Run the tool; returns the exit status."""
    parser = ToolParser("kafka-groups", "kraft groups")
    parser.add_connection()
    parser.add_switches("list", "consumer")
    parser.add_argument("--group-type", type=str.lower, choices=["classic", "consumer", "share", "streams"])
    for name in ("share", "streams"):
        parser.add_argument(f"--{name}", dest="group_type", action="store_const", const=name)
    parser.add_argument("--protocol")
    options = parser.read(arguments)
    parser.one_of(options, ("list",))

    async def work(target: Target) -> None:
        rows = [
            (group.group_id, group.type.capitalize(), group.protocol_type)
            for group in await complete_groups(target)
            if options.group_type in (None, group.type)
            and options.protocol in (None, group.protocol_type)
            and (not options.consumer or is_of_consumers(group))
        ]
        width = max([20, *(len(text) for row in rows for text in row)])
        print(*(title.ljust(width) for title in ("GROUP", "TYPE", "PROTOCOL")))
        for row in rows:
            print(*(cell.ljust(width) for cell in row), "")

    return run_connected(options, work)


async def complete_groups(target: Target) -> tuple[GroupDetails, ...]:
    """All groups, without members and offsets. Raises OperationError if a coordinator does not respond."""
    listed = await list_groups(target, lag=False)
    if listed.gaps:
        raise OperationError(FailureKind.UNAVAILABLE, listed.gaps[0], "See `kraft groups list`.")
    return listed.groups


def is_of_consumers(group: GroupDetails) -> bool:
    """Whether a group is a consumer group. A group that only stores offsets has no protocol."""
    return group.type in (CLASSIC, CONSUMER) and group.protocol_type in {"", "consumer"}
