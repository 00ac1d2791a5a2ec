"""`kraft groups`: the lag, members and offsets of classic, KIP-848 and share groups."""

import asyncio
from contextlib import suppress
from enum import StrEnum
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Annotated, Final

import msgspec
import typer

from cli.commands.clients.group_views import group_view, list_view, reset_view
from cli.commands.clients.observing import OBSERVATION, Observe, observed, observed_with_rates
from cli.frame.changes import Impact
from cli.frame.completion import complete_groups, complete_topics
from cli.frame.invocation import Invocation
from cli.frame.nouns import Noun
from cli.frame.options import GroupArgument, GroupPattern
from cli.frame.patterns import GROUPS, TOPICS
from cli.terminal.documents import OutputFormat
from kraft.admin.operations.errors import OperationError, invalid
from kraft.admin.operations.groups import listing, removal
from kraft.admin.operations.groups.activity import idle_groups, with_idle_times
from kraft.admin.operations.groups.listing import GroupDetails, GroupList
from kraft.admin.operations.groups.reset import apply_reset, plan_reset, saved_offsets
from kraft.admin.operations.groups.reset_goals import ResetGoal, ShiftBy, parse_goal
from kraft.admin.operations.name_patterns import is_pattern, matching
from kraft.admin.operations.topics.lookup import require_topic
from kraft.admin.operations.units import parse_duration_ms
from kraft.admin.operations.visibility import hidden_groups
from kraft.process.clock import SystemClock

noun = Noun()

_MAX_FILE_BYTES: Final = 256 * 1024 * 1024
_GLANCE_RECORDS: Final = 50_000
"""Records in which `describe` looks for a group's last activity."""
_TRIAL_EXAMPLE: Final = "kraft groups reset trial --topic orders --to end --execute"


class _Order(StrEnum):
    NAME = "name"
    LAG = "lag"
    LAG_TIME = "lag-time"


class _Type(StrEnum):
    CLASSIC = "classic"
    CONSUMER = "consumer"
    SHARE = "share"
    STREAMS = "streams"


class _Phase(StrEnum):
    """Kafka's states, with one word for all phases of a rebalance."""

    STABLE = "stable"
    EMPTY = "empty"
    REBALANCING = "rebalancing"


_ReadTopic = Annotated[
    str | None,
    typer.Option(
        "--topic", metavar="TOPIC", help="Only groups that read this topic", autocompletion=complete_topics
    ),
]


@noun.command(
    "list",
    task="list the groups",
    examples=[
        "kraft groups list --sort lag",
        "kraft groups list --topic orders --state empty -o name",
        "kraft groups list --idle 7d",
    ],
)
async def list_groups(
    session: Invocation,
    pattern: Annotated[str, typer.Argument(metavar="PATTERN", help="Only ids like 'billing-*'")] = "*",
    *,
    topic: _ReadTopic = None,
    state: Annotated[
        _Phase | None, typer.Option(case_sensitive=False, help="Only groups in this state")
    ] = None,
    group_type: Annotated[
        _Type | None, typer.Option("--type", help="Only groups of this type; consumer is KIP-848")
    ] = None,
    sort: Annotated[
        _Order, typer.Option(help="Sort order; lags are sorted in descending order")
    ] = _Order.NAME,
    idle: Annotated[
        str | None,
        typer.Option(metavar="DURATION", help="Only groups without members or commits for this long"),
    ] = None,
    observe: Observe = OBSERVATION,
) -> None:
    """List groups with their state, members and lag.

    `lag time` is the age of the oldest unread record. A note marks a group that is stuck, or whose offset
    is outside the log.
    """
    observe_ms = parse_duration_ms(observe)
    idle_ms = None if idle is None else parse_duration_ms(idle)

    def is_wanted(group: GroupDetails) -> bool:
        return (
            fnmatchcase(group.group_id, pattern)
            and group_type in (None, group.type)
            and state in (None, _phase(group))
            and not (idle is not None and group.is_active)
        )

    if topic is not None:
        await require_topic(session.target, topic)
    is_shown = session.output is not OutputFormat.NAME
    needs_lag = is_shown or topic is not None or sort is not _Order.NAME
    found = await listing.list_groups(session.target, lag=needs_lag, where=is_wanted)
    groups = [group for group in found.groups if topic is None or group.consumes(topic)]
    gaps = await hidden_groups(session.target) + found.gaps
    if idle_ms is not None:
        groups, unknown = await idle_groups(session.target, groups, idle_ms)
        gaps += unknown
    if is_shown or sort is not _Order.NAME:
        groups = await observed(session, groups, observe_ms * is_shown)
        gaps = tuple(dict.fromkeys((*gaps, *(gap for group in groups for gap in group.gaps))))
    if sort is not _Order.NAME:
        groups.sort(key=lambda group: -((group.lag if sort is _Order.LAG else group.lag_ms) or 0))
    session.show(
        GroupList(tuple(groups), gaps), lambda: list_view(groups), (listed.group_id for listed in groups)
    )
    session.warn(*gaps)


@noun.command("describe", task="describe group {group!r}", examples=["kraft groups describe billing"])
async def describe(session: Invocation, group: GroupArgument, *, observe: Observe = OBSERVATION) -> None:
    """Show a group's lag in each partition, and its members.

    If the members are behind, the group is watched for some seconds to measure its rates.
    """
    observe_ms = parse_duration_ms(observe)
    groups = [
        await observed_with_rates(session, await listing.describe_group(session.target, group), observe_ms)
    ]
    with suppress(OperationError, TimeoutError):  # few users may read the offsets topic
        async with asyncio.timeout(session.target.broker_timeout):
            groups = await with_idle_times(session.target, groups, _GLANCE_RECORDS)
    (found,) = groups
    session.show(found, lambda: group_view(found), [group])
    session.warn(*found.gaps)


@noun.command(
    "reset",
    task="reset group {group!r}",
    changes=True,
    previews=True,
    examples=[
        "kraft groups reset billing --to '2h ago'",
        "kraft groups reset billing --topic orders:0 --shift-by 1",
        "kraft groups reset billing --to beginning --execute",
    ],
)
async def reset(
    session: Invocation,
    group: GroupPattern,
    *,
    to: Annotated[
        str | None,
        typer.Option(metavar="POSITION", help="beginning, end, an offset, or a time like '2h ago'"),
    ] = None,
    shift_by: Annotated[
        int | None, typer.Option(metavar="N", help="Skip N offsets, or go back with -N")
    ] = None,
    to_group: Annotated[
        str | None,
        typer.Option(metavar="GROUP", help="The offsets of another group", autocompletion=complete_groups),
    ] = None,
    to_file: Annotated[
        Path | None, typer.Option(metavar="FILE", help="The offsets saved by `kraft groups describe -o json`")
    ] = None,
    topics: Annotated[
        list[str] | None,
        typer.Option(
            "--topic",
            metavar="TOPIC[:0,1]",
            help="A topic, a pattern, or some partitions (default: all of the group's); can be repeated",
            autocompletion=complete_topics,
        ),
    ] = None,
) -> None:
    """Move a group's offsets, to read records again or to skip them.

    Shows a preview unless --execute is given. Stop the group's consumers first.
    """
    goal = await _goal(session, to, shift_by, to_group, to_file)
    chosen = list[str]()
    for name, colon, partitions in (topic.partition(":") for topic in topics or ()):
        chosen += (topic + colon + partitions for topic in await TOPICS.expand(session, [name]))
    plan = session.previewed(await plan_reset(session.target, group, goal, chosen))
    if session.proceeds(f"reset group {group}", Impact.DESTROYS):
        await apply_reset(session.target, plan)
        session.done(f"reset group {group}")
    session.show(plan, lambda: reset_view(plan, executed=not session.is_preview), [group])
    session.warn(*plan.warnings)


@noun.command(
    "delete", task="delete {groups}", changes=True, examples=[_TRIAL_EXAMPLE, "kraft groups delete trial"]
)
async def delete(
    session: Invocation,
    groups: Annotated[
        list[str],
        typer.Argument(
            metavar="GROUP", help="Groups, or patterns like 'test-*'", autocompletion=complete_groups
        ),
        GROUPS,
    ],
) -> None:
    """Delete groups without members, and their offsets.

    If any group is unknown or has members, no group is deleted.
    """
    plan = session.previewed(await removal.plan_group_deletion(session.target, groups))
    ids = [group.group_id for group in plan.groups]
    session.warn(*plan.warnings)
    if session.proceeds(f"delete group {', '.join(ids)}", Impact.DESTROYS):
        await removal.apply_group_deletion(session.target, plan)
        session.done(f"deleted {', '.join(ids)}")
    verb = "would delete" if session.is_preview else "deleted"
    session.show(plan, lambda: [f"{verb} group {group}" for group in ids], ids)


@noun.command(
    "delete-offsets",
    task="delete offsets of group {group!r}",
    changes=True,
    examples=[_TRIAL_EXAMPLE, "kraft groups delete-offsets trial orders"],
)
async def delete_offsets(
    session: Invocation,
    group: GroupPattern,
    topics: Annotated[
        list[str],
        typer.Argument(metavar="TOPIC", help="Topics, or patterns", autocompletion=complete_topics),
    ],
) -> None:
    """Delete a group's offsets in topics that it has stopped reading."""
    if any(map(is_pattern, topics)):
        read = (await listing.describe_group(session.target, group)).topics
        topics = session.previewed(matching("topic of the group", topics, read))
    plan = session.previewed(await removal.plan_offset_deletion(session.target, group, topics), key="offsets")
    session.warn(*plan.warnings)
    offsets = f"the offsets of group {group} in {', '.join(topics)}"
    if session.proceeds(f"delete {offsets}", Impact.DESTROYS):
        await removal.apply_offset_deletion(session.target, plan)
        session.done(f"deleted {offsets}")
    session.show(plan, lambda: session.finished.values() or [f"would delete {offsets}"], [group])


@noun.command(
    "remove-member",
    task="remove members of group {group!r}",
    changes=True,
    examples=["kraft groups remove-member billing worker-1  # needs a member with this instance id"],
)
async def remove_member(
    session: Invocation,
    group: GroupPattern,
    members: Annotated[
        list[str] | None, typer.Argument(metavar="MEMBER", help="Member ids, instance ids, or patterns")
    ] = None,
    every_member: Annotated[bool, typer.Option("--all", help="Remove all members")] = False,
) -> None:
    """Remove dead members, so that others get their partitions at once.

    A consumer that is still running joins again.
    """
    if bool(members) == every_member:
        raise invalid(
            "exactly one of member names and --all is required", "Either name members, or pass --all."
        )
    plan = session.previewed(await removal.plan_member_removal(session.target, group, members or None))
    ids = [member.member_id for member in plan.members]
    if session.proceeds(f"remove members of group {group}"):
        await removal.apply_member_removal(session.target, plan)
        session.done(f"removed {', '.join(ids)}")
    verb = "would remove" if session.is_preview else "removed"
    session.show(plan, lambda: [f"{verb} member {member}" for member in ids], ids)


def _phase(group: GroupDetails) -> _Phase:
    if not group.is_active:
        return _Phase.EMPTY
    return _Phase.STABLE if group.state == "Stable" else _Phase.REBALANCING


async def _goal(
    session: Invocation, to: str | None, shift_by: int | None, to_group: str | None, to_file: Path | None
) -> ResetGoal:
    match to, shift_by, to_group, to_file:
        case str(text), None, None, None:
            return parse_goal(text, SystemClock().wall_ms())
        case None, int(distance), None, None:
            return ShiftBy(distance)
        case None, None, str(other), None:
            return saved_offsets(await listing.describe_group(session.target, other))
        case None, None, None, Path() as path:
            return saved_offsets(_read_description(path))
    raise invalid("a reset needs exactly one target", "Pass --to, --shift-by, --to-group or --to-file.")


def _read_description(path: Path) -> GroupDetails:
    try:
        with path.open("rb") as file:
            return msgspec.json.decode(file.read(_MAX_FILE_BYTES), type=GroupDetails)
    except (msgspec.DecodeError, RecursionError) as error:
        advice = "Write the file with `kraft groups describe GROUP -o json`."
        raise invalid(f"{path} does not describe a group: {error}", advice) from None
