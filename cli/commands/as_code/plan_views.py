"""Shows the plan of `kraft diff` and `kraft apply`."""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from typing import Final

import msgspec

from cli.frame.invocation import Invocation
from cli.terminal.differences import difference_view
from cli.terminal.tables import Block, Styled
from kraft.admin.operations.as_code.comparison import Action, Step, ValueChange
from kraft.admin.operations.as_code.planning import ClusterPlan
from kraft.admin.operations.as_code.resources import CONFIG_SCOPES, NOWHERE, Kind
from kraft.admin.operations.safe_text import counted
from kraft.admin.operations.schemas.settings import CONFIG_DEFAULTS
from kraft.admin.operations.schemas.texts import difference
from kraft.admin.operations.topics.listing import records_text
from kraft.admin.operations.topics.removal import TopicDeletionPlan
from kraft.admin.operations.units import format_config_value

_SIGNS: Final = {Action.CREATE: ("+", "green"), Action.ALTER: ("~", "yellow"), Action.DELETE: ("-", "red")}
_NAMED_DELETIONS: Final = 3


class ShownChange(msgspec.Struct, frozen=True):
    """A step without passwords. `source` is a file and a line; `records` are those of a deleted topic."""

    action: Action
    kind: Kind
    name: str
    values: tuple[ValueChange, ...]
    source: str | None
    records: int | None
    records_at_most: bool


class ShownPlan(msgspec.Struct, frozen=True):
    """The changes, and the deletions that --prune would add."""

    changes: tuple[ShownChange, ...]
    unlisted: tuple[ShownChange, ...]
    warnings: tuple[str, ...]


def show_plan(session: Invocation, plan: ClusterPlan, more_warnings: Sequence[str] = ()) -> None:
    """Print the steps on stdout, and the warnings and the deletions that are held back on stderr."""
    doomed = {topic.name: topic for topic in plan.doomed_topics}
    changes, unlisted = (
        tuple(_shown(step, doomed) for step in steps) for steps in (plan.steps, plan.held_back)
    )
    shown = ShownPlan(changes, unlisted, (*plan.warnings, *plan.losses, *more_warnings))
    session.show(shown, lambda: _view(changes), (step.resource.label for step in plan.steps))
    session.warn(*shown.warnings)
    if plan.held_back:
        named = ", ".join(map(_deleted_part, plan.held_back[:_NAMED_DELETIONS]))
        rest = len(plan.held_back) - _NAMED_DELETIONS
        more = f" and {rest:,} more" if rest > 0 else ""
        session.note(f"Not in the files, and kept without --prune: {named}{more}.")


def tally(counts: Mapping[tuple[Action, Kind], int], *, past: bool = False) -> str:
    """Such as `create 2 topics, delete 1 ACL`."""
    parts: list[str] = []
    for action in Action:
        verb = f"{action.removesuffix('e')}ed" if past else action
        parts += (
            f"{verb} {_amount(kind, counts[action, kind])}" for kind in Kind if (action, kind) in counts
        )
    return ", ".join(parts)


def _amount(kind: Kind, count: int) -> str:
    if kind in CONFIG_SCOPES:
        return "configs of " + ("the cluster" if kind is Kind.CLUSTER else counted(count, kind))
    return counted(count, "ACL" if kind is Kind.ACL else kind)


def _deleted_part(step: Step) -> str:
    keys = " ".join(value.key for value in step.values)
    return f"{step.resource.label} ({keys})" if keys else step.resource.label


def _shown(step: Step, doomed: Mapping[str, TopicDeletionPlan]) -> ShownChange:
    resource = step.resource
    topic = doomed.get(resource.name) if resource.kind is Kind.TOPIC else None
    return ShownChange(
        action=step.action,
        kind=resource.kind,
        name=resource.name,
        values=tuple(value.redacted() for value in step.values),
        source=None if resource.place == NOWHERE else str(resource.place),
        records=None if topic is None else topic.records,
        records_at_most=topic is not None and topic.records_at_most,
    )


def _view(changes: Sequence[ShownChange]) -> Iterator[Block]:
    for change in changes:
        sign, colour = _SIGNS[change.action]
        loss = "" if change.records is None else f" ({records_text(change.records)})"
        yield Styled(f"{sign} {change.kind} {change.name}".rstrip() + loss, colour)
        for value in change.values:
            if change.kind is not Kind.SUBJECT or value.key in CONFIG_DEFAULTS:
                yield f"    {_value_line(change, value)}"
                continue
            yield f"    {value.key}"
            if change.action is Action.ALTER:
                yield from difference_view(difference(value.before or "", value.after or ""), " " * 6)
    if changes:
        yield from ("", f"Plan: {tally(Counter((change.action, change.kind) for change in changes))}.")
    else:
        yield "The cluster matches the files."


def _value_line(change: ShownChange, value: ValueChange) -> str:
    before, after = (
        "not set" if text is None else format_config_value(value.key, text) or "''"
        for text in (value.before, value.after)
    )
    if change.kind is Kind.USER and not (value.before and value.after):
        return value.key
    if change.action is Action.ALTER:
        return f"{value.key}: {before} -> {after}"
    return f"{value.key}: {after if change.action is Action.CREATE else before}"
