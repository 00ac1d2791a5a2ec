"""The tables of `kraft reassign`."""

from collections.abc import Iterable, Iterator, Sequence

from cli.terminal.tables import Block, Cell, Fields, Heading, Styled, Table, ids, size
from kraft.admin.operations.reassignment.plans import ReassignmentPlan
from kraft.admin.operations.reassignment.status import PartitionMove
from kraft.admin.operations.reassignment.throttling import ActiveThrottles
from kraft.admin.operations.safe_text import counted
from kraft.admin.operations.units import format_size


def plan_view(plan: ReassignmentPlan) -> Iterator[Block]:
    """The moves, their effect on each broker, and their cost."""
    if plan.moves:
        moves = (
            (*move.key, ids(move.before), ids(move.after), _known(move, move.to_copy)) for move in plan.moves
        )
        yield from (Table(("topic", "partition", "from", "to", "to copy"), moves), "")
    shares = (
        (
            broker.broker,
            broker.rack,
            _change(*broker.replicas),
            _change(*broker.preferred),
            _change(*map(format_size, broker.size)),
        )
        for broker in plan.brokers
    )
    yield from (Table(("broker", "rack", "replicas", "preferred", "size"), shares), "")
    if plan.moves:
        copies = counted(sum(len(move.adding) for move in plan.moves), "new replica")
        total = format_size(sum(move.to_copy for move in plan.moves))
        if not all(move.is_size_known for move in plan.moves):
            total = f"at least {total}"
        yield f"{counted(len(plan.moves), 'partition')} to change: {copies}, {total} to copy."
    else:
        yield "Nothing needs to move."


def status_view(moves: Sequence[PartitionMove], throttles: ActiveThrottles) -> Iterator[Block]:
    """The progress of each move, and the throttles."""
    rows = (
        (*move.key, ids(move.before), ids(move.after), _known(move, move.copied), _known(move, move.to_copy))
        for move in moves
    )
    yield Table(("topic", "partition", "from", "to", "copied", "of"), rows, "No reassignment is in progress.")
    if throttles.topics or throttles.rates:
        rates = {
            f"broker {broker}": "set" if rate is None else f"{format_size(rate)}/s"
            for broker, rate in throttles.rates.items()
        }
        yield Heading("Throttles")
        yield Fields({"topics": ", ".join(throttles.topics) or None, **rates})


def _known(move: PartitionMove, byte_count: int) -> Cell:
    return size(byte_count if move.is_size_known else None)


def move_names(moves: Iterable[PartitionMove]) -> list[str]:
    """The lines of `--output name`."""
    return [f"{move.topic}-{move.partition}" for move in moves]


def _change(before: object, after: object) -> Styled:
    return Styled(str(before)) if before == after else Styled(f"{before} -> {after}", "yellow")
