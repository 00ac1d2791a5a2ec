"""`kafka-consumer-groups --reset-offsets`."""

import argparse
import csv
import sys
from collections.abc import Sequence
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Final

import msgspec

from cli.contexts.client_settings import read_text
from cli.image.tools.frame import ToolParser
from cli.image.tools.java_text import table
from kraft.admin.operations.errors import invalid
from kraft.admin.operations.groups.listing import find_group
from kraft.admin.operations.groups.reset import ResetPlan, apply_reset, plan_reset, saved_offsets
from kraft.admin.operations.groups.reset_goals import ResetGoal, ShiftBy, ToOffset, ToSaved, ToTime
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.offsets import EARLIEST, LATEST

_SWITCHES: Final = ("to-earliest", "to-latest", "to-current")
_GOALS: Final = (*_SWITCHES, "to-offset", "shift-by", "to-datetime", "by-duration", "from-file")


def add_flags(parser: ToolParser) -> None:
    """Add the flags of a reset."""
    parser.add_switches(*_SWITCHES, "all-topics", "dry-run", "execute", "export")
    parser.add_argument("--to-offset", type=int)
    parser.add_argument("--shift-by", type=int)
    parser.add_argument("--to-datetime", type=moment, metavar="YYYY-MM-DDTHH:MM:SS.sss")
    parser.add_argument("--by-duration", type=duration, metavar="PnDTnHnMnS")
    parser.add_argument("--from-file", type=Path)


def moment(text: str) -> datetime:
    """A time in ISO 8601. As in Kafka, a time without a zone is in UTC. Raises ValueError."""
    parsed = datetime.fromisoformat(text)
    return parsed if parsed.tzinfo else parsed.replace(tzinfo=UTC)


def duration(text: str) -> timedelta:
    """A duration in ISO 8601. Raises ValueError."""
    try:
        return msgspec.convert(text, timedelta)
    except msgspec.ValidationError:
        raise ValueError(text) from None


def check_flags(parser: ToolParser, options: argparse.Namespace) -> None:
    """Exit unless the flags describe one reset."""
    if parser.one_of(options, _GOALS, "of") != "from-file":
        parser.one_of(options, ("topic", "all-topics"), "of")
    parser.refuse_beside(options, "dry-run", ("execute",))
    if not (options.dry_run or options.execute):
        print("WARN: No action will be performed as the --execute option is missing.", file=sys.stderr)


async def reset(target: Target, names: Sequence[str], options: argparse.Namespace) -> None:
    """Print the new offsets of the groups, and commit them with --execute."""
    rows: list[tuple[str, str, int, int]] = []
    for name in names:
        if plan := await _plan(target, name, options):
            if options.execute:
                await apply_reset(target, plan)
            for warning in plan.warnings:
                print(f"WARN: {warning}", file=sys.stderr)
            rows += ((name, change.topic, change.partition, change.new) for change in plan.changes)
    if options.export:
        has_one_group = len(options.group) == 1
        csv.writer(sys.stdout, lineterminator="\n").writerows(row[has_one_group:] for row in rows)
        print()
    else:
        print("\n" + table({"GROUP": -15, "TOPIC": -15, "PARTITION": 10, "NEW-OFFSET": 0}, rows))


async def _plan(target: Target, name: str, options: argparse.Namespace) -> ResetPlan | None:
    group = await find_group(target, name)
    goal = _goal(name, options)
    if group and group.is_active:
        print(
            f"\nError: Assignments can only be reset if the group '{name}' is inactive, "
            f"but the current state is {group.state}."
        )
        return None
    if isinstance(goal, ToSaved):
        if not goal.offsets:
            print(f"\nError: No reset plan for group {name} found.")
        return await plan_reset(target, name, goal) if goal.offsets else None
    chosen = options.topic
    if options.all_topics:  # Kafka's tool takes only the partitions that have an offset
        committed = saved_offsets(group).offsets if group else {}
        chosen = [f"{topic}:{partition}" for topic, partition in committed]
        if not chosen:
            return None
    plan = await plan_reset(target, name, goal, chosen)
    if options.to_current:  # a partition without an offset goes to its end
        kept = {
            (change.topic, change.partition): change.new if change.current is None else change.current
            for change in plan.changes
        }
        return await plan_reset(target, name, ToSaved(kept))
    return plan


def _goal(name: str, options: argparse.Namespace) -> ResetGoal:
    if options.from_file:
        return ToSaved(_saved(options.from_file, name, has_one_group=len(options.group) == 1))
    if options.to_offset is not None:
        return ToOffset(options.to_offset)
    if options.shift_by is not None:
        return ShiftBy(options.shift_by)
    if options.to_datetime or options.by_duration is not None:
        wanted = options.to_datetime or datetime.now(UTC) - options.by_duration
        return ToTime(max(0, round(wanted.timestamp() * 1000)))
    return ToTime(EARLIEST if options.to_earliest else LATEST)


def _saved(file: Path, name: str, *, has_one_group: bool) -> dict[tuple[str, int], int]:
    """A group's offsets in the output of --export. Raises OperationError."""
    offsets = {}
    for number, row in enumerate(csv.reader(read_text(file).splitlines()), 1):
        try:
            if row:
                group, topic, partition, offset = [name, *row] if has_one_group and len(row) == 3 else row
                if group == name:
                    offsets[topic, int(partition)] = int(offset)
        except ValueError:
            raise invalid(f"{file}:{number}: not of the form [group,]topic,partition,offset") from None
    return offsets
