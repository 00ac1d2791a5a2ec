"""The tables of `kraft groups`."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from cli.terminal.tables import Block, Cell, Fields, Heading, Remark, Styled, Table, age, bound, count
from kraft.admin.operations.groups.listing import GroupDetails, PartitionLag
from kraft.admin.operations.groups.members import SHARE, GroupMember
from kraft.admin.operations.groups.reset import ResetPlan
from kraft.admin.operations.groups.reset_goals import OffsetChange
from kraft.admin.operations.safe_text import counted
from kraft.admin.operations.units import format_age, format_time

_STATE_STYLES: Final = {"stable": "green", "empty": "dim", "dead": "dim"}


def list_view(groups: Sequence[GroupDetails]) -> Iterator[Block]:
    """A row for each group. The columns `idle` and `note` appear if a group has a value there."""
    rows = (
        (
            group.group_id,
            group.type,
            state_cell(group),
            members_cell(group),
            lag_cell(group),
            ",".join(group.topics) or None,
            lag_time_cell(group),
            _idle_cell(group),
            note_cell(group),
        )
        for group in groups
    )
    header = ("group", "type", "state", "members", "lag", "topics", "lag time", "idle", "note")
    yield without_blanks(
        Table(header, rows, Remark("no groups"), ("type", "topics", "members")), "idle", "note"
    )


def group_view(group: GroupDetails) -> Iterator[Block]:
    """A group, its partitions and its members."""
    fields: dict[str, Cell] = {
        "group": group.group_id,
        "type": group.type,
        "protocol": group.protocol_type if group.protocol_type not in ("", "consumer", group.type) else None,
        "state": state_cell(group),
        "coordinator": f"broker {group.coordinator}",
        "assignor": group.assignor or None,
        "epoch": group.epoch,
        "members": members_cell(group),
        "lag": lag_cell(group),
        "lag time": lag_time_cell(group),
        **rate_fields(group),
        "idle": _idle_cell(group),
        "note": note_cell(group),
    }
    yield Fields({label: value for label, value in fields.items() if value is not None})
    yield Heading("Partitions")
    owners = {
        member.member_id: f"{member.instance_id or member.client_id}@{member.host}"
        for member in group.members
    }
    rows = (
        (
            partition.topic,
            partition.partition,
            offset_cell(partition.committed),
            offset_cell(partition.end),
            count(partition.lag),
            ",".join(owners[member_id] for member_id in partition.member_ids) or None,
            offset_cell(partition.start),
            age(partition.lag_ms),
            note_cell(partition),
        )
        for partition in group.offsets
    )
    position = "start" if group.type == SHARE else "committed"
    header = ("topic", "partition", position, "end", "lag", "consumer", "log start", "lag time", "note")
    optional = ("consumer", "end") if group.deleted else ("log start", "end", "consumer")
    yield without_blanks(Table(header, rows, Remark("no offsets"), optional), "note")
    if group.members:
        yield Heading("Members")
        yield members_table(group.members)


def members_table(members: Sequence[GroupMember]) -> Table:
    """A row for each member."""
    rows = (
        (
            member.member_id,
            member.instance_id,
            member.client_id,
            member.host,
            partitions_cell(member.assignment),
        )
        for member in members
    )
    columns = ("member", "instance", "client", "host", "partitions")
    return Table(columns, rows, optional=("client", "instance", "partitions"))


def reset_view(plan: ResetPlan, *, executed: bool) -> Iterator[Block]:
    """The old and the new offsets, and the consequence."""
    rows = (
        (
            change.topic,
            change.partition,
            offset_cell(change.current),
            offset_cell(change.new),
            count(change.lag),
            _effect(change),
        )
        for change in plan.changes
    )
    yield Table(("topic", "partition", "old", "new", "new lag", "effect"), rows)
    outcome = f"{counted(plan.replayed, 'offset')} to read again, {plan.skipped:,} to skip"
    unplaced = [change for change in plan.changes if change.current is None]
    to_read = sum(change.lag for change in unplaced)
    to_skip = sum(change.new - change.start for change in unplaced)
    if to_read or to_skip:
        outcome += f", {to_read:,} to read and {to_skip:,} to skip in partitions without an offset"
    goal = "" if plan.time_ms is None else f" to {format_time(plan.time_ms)}"
    yield f"{'reset' if executed else 'would reset'} group {plan.group_id}{goal}: {outcome}"


def partitions_cell(partitions: Mapping[str, Sequence[int]]) -> Cell:
    """A cell like `orders:0,2 payments:1`."""
    return (
        " ".join(f"{topic}:{','.join(map(str, partitions[topic]))}" for topic in sorted(partitions)) or None
    )


def state_cell(group: GroupDetails) -> Styled:
    """A group's state; yellow during a rebalance."""
    return Styled(group.state, _STATE_STYLES.get(group.state, "yellow"))


def members_cell(group: GroupDetails) -> Styled:
    """The number of members, or a dash if the members are unknown."""
    return count(None if group.gaps and group.is_active and not group.members else len(group.members))


def lag_cell(group: GroupDetails) -> Styled:
    """A sum that lacks partitions is marked as a lower bound."""
    return bound(">=", count(group.lag), group.lag_is_partial)


def lag_time_cell(group: GroupDetails) -> Styled:
    """The age of the oldest unread record; a lower bound if some ages are unknown."""
    return bound(">=", age(group.lag_ms), group.lag_ms_is_partial)


def rate_fields(group: GroupDetails) -> dict[str, Cell]:
    """The records in and out a second, and what follows for the lag. Empty if the rates are unknown."""
    rates = group.rates
    if rates is None:
        return {}
    if rates.is_falling_behind:
        outlook = Styled("falling behind", "yellow")
    elif rates.catch_up_ms is None:
        outlook = Styled("not catching up", "yellow")
    elif rates.catch_up_ms:
        outlook = Styled(f"catches up in about {format_age(rates.catch_up_ms)}")
    else:
        outlook = Styled("keeps up")
    if not rates.records_out and rates.catch_up_ms is None:
        outlook = outlook._replace(text=f"{outlook.text}: no commit in {format_age(rates.window_ms)}")
    return {"in/s": count(rates.records_in), "out/s": count(rates.records_out), "outlook": outlook}


def note_cell(marked: GroupDetails | PartitionLag) -> Styled | None:
    """The marks of a group or of a partition; red if it is stuck."""
    if marked.stuck:
        style = "bold red"
    elif marked.deleted or marked.beyond_end:
        style = "yellow"
    else:
        style = "dim"
    return Styled(marked.note, style) if marked.note else None


def _idle_cell(group: GroupDetails) -> Styled | None:
    return None if group.idle_ms is None else bound(">=", age(group.idle_ms), group.idle_is_minimum)


def without_blanks(table: Table, *titles: str) -> Table:
    """The table without those of the named columns that have no value."""
    rows = list(table.rows)
    kept = [
        index
        for index, title in enumerate(table.header)
        if title not in titles or any(row[index] is not None for row in rows)
    ]
    return table._replace(
        header=[table.header[index] for index in kept], rows=[[row[index] for index in kept] for row in rows]
    )


def offset_cell(offset: int | None) -> Styled:
    """Offsets have no separators, so that they can be pasted into a command."""
    return count(None) if offset is None else Styled(str(offset), is_quantity=True)


def _effect(change: OffsetChange) -> Styled:
    if change.distance > 0:
        return Styled(f"skips {change.distance:,}", "red")
    if change.distance < 0:
        return Styled(f"reads {-change.distance:,} again", "yellow")
    return Styled("had no offset" if change.current is None else "none", "dim")
