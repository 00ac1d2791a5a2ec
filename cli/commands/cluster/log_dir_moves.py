"""Shows and carries out the plan of `kraft log-dirs move`."""

from cli.frame.invocation import Invocation
from cli.terminal.tables import Table, size
from kafkawire.shell_words import shell_safe
from kraft.admin.operations.cluster.log_dir_changes import (
    MOVE_RATE,
    DirectoryMoves,
    follow_directory_moves,
    set_move_rate,
    start_directory_moves,
)
from kraft.admin.operations.errors import OperationError
from kraft.admin.operations.safe_text import counted
from kraft.admin.operations.units import format_size


def show_moves(session: Invocation, plan: DirectoryMoves, empty: str) -> None:
    """Print a row for each move."""
    rows = [(move.topic, move.partition, size(move.size), move.source, move.target) for move in plan.moves]
    table = Table(("topic", "partition", "size", "from", "to"), rows, empty)
    session.show(plan, lambda: [table], [f"{move.topic}-{move.partition}" for move in plan.moves])


async def execute_moves(session: Invocation, plan: DirectoryMoves, rate: int | None, *, wait: bool) -> None:
    """Unless this is a preview, start the moves and optionally follow them. Their throttle ends with them."""
    target = session.target
    subject = counted(len(plan.moves), "replica")
    if not session.proceeds(f"move {subject}"):
        return
    earlier = await set_move_rate(target, plan.broker, str(rate)) if rate else None
    if earlier:
        undo = shell_safe(t"kraft configs set --broker {plan.broker} {MOVE_RATE}={earlier}")
    else:
        undo = shell_safe(t"kraft configs unset --broker {plan.broker} {MOVE_RATE}")
    lasting = f"; afterwards `{undo}` ends the throttle" if rate else ""
    total = sum(move.size for move in plan.moves)
    try:
        await start_directory_moves(target, plan)
        session.done(f"began to move {subject}{lasting}", key="move")
        if not wait:
            session.note(f"Began to move {subject}. `kraft log-dirs --replicas` shows the progress{lasting}.")
            return
        with session.progress("moving", total, "bytes") as bar:
            async for copied in follow_directory_moves(target, plan):
                bar.update(copied)
    except OperationError as error:
        if rate:
            error.next_step += f" `{undo}` ends the throttle."
        raise
    if rate:
        await set_move_rate(target, plan.broker, earlier)
    session.done(f"moved {subject}", key="move")
    session.note(f"Moved {subject} with {format_size(total)}.")
