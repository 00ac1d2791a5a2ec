"""Runs a command, and turns each outcome into an exit status and at most one line."""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final

from cli.frame.changes import DECLINED
from cli.frame.invocation import Invocation
from cli.frame.stray_secrets import HIDDEN_ADVICE, HIDDEN_REASON
from cli.output import discard_output
from cli.terminal.streams import current_terminal
from kraft.admin.operations.errors import FAILURES, FailureKind, explain_failure
from kraft.admin.operations.safe_text import counted, shortened
from kraft.process.complaints import FAILURE, MISUSE, complaint
from kraft.process.name_lookups import run_with_lookups
from kraft.system.terminals import is_broken_pipe

DEGRADED: Final = 3
UNAVAILABLE: Final = 4
INTERRUPTED: Final = 130
_LONGEST_TASK: Final = 300
_STATUSES: Final = {
    FailureKind.INVALID: MISUSE,
    FailureKind.DENIED: 5,
    FailureKind.UNSUPPORTED: 6,
    FailureKind.DECLINED: DECLINED,
}


def execute(
    session: Invocation,
    task: str,
    work: Callable[[], Awaitable[int | None]],
    *,
    changes: bool = False,
    plain_refusals: bool = False,
    hides_details: bool = False,
) -> int:
    """Run `work` and return the exit status. `task` completes "cannot …" in an error.

    With `hides_details`, the last line quotes no argument, because an argument may be a secret.
    """
    terminal = session.terminal
    task = "run the command" if hides_details else shortened(task, _LONGEST_TASK)
    try:
        return run_with_lookups(_interruptible(session, work)) or 0
    except KeyboardInterrupt, asyncio.CancelledError:
        is_open_ended = changes and session.is_connected
        outlook = "A request that was in progress may still take effect." if is_open_ended else ""
        outcome = f"{_finished(session, hides_details)} {outlook}".strip() or "Nothing was changed."
        terminal.note(f"interrupted: {task}. {outcome}")
        return INTERRUPTED
    except FAILURES as failure:
        if is_broken_pipe(failure):  # as in `kraft topics list | head -1`
            if session.finished:
                terminal.note(complaint("the output was closed", _finished(session, hides_details)))
            return FAILURE
        error = explain_failure(failure)
        reason, advice = (HIDDEN_REASON, HIDDEN_ADVICE) if hides_details else (error.reason, error.next_step)
        message = reason if reason.startswith(("-", "cannot ")) else f"cannot {task}: {reason}"
        terminal.note(complaint(message, f"{advice} {_finished(session, hides_details)}".strip()))
        is_refusal = error.code is not None or error.kind in (FailureKind.DENIED, FailureKind.UNSUPPORTED)
        return FAILURE if plain_refusals and is_refusal else _STATUSES.get(error.kind, FAILURE)
    finally:
        _drop_unwritable_output()


async def _interruptible(session: Invocation, work: Callable[[], Awaitable[int | None]]) -> int | None:
    task = asyncio.current_task()
    assert task is not None
    status = None
    with session.terminal.on_interrupt(lambda: task.get_loop().call_soon_threadsafe(task.cancel)):
        async with session.resources:
            status = await work()
    session.terminal.out.flush()
    return status


def _finished(session: Invocation, hides_details: bool) -> str:
    changes = session.finished.values()
    summary = counted(len(changes), "change") if hides_details else "; ".join(changes)
    return f"Done so far: {summary}." if changes else ""


def _drop_unwritable_output() -> None:
    """Keep Python from reporting the failed output again when it exits."""
    try:
        current_terminal().out.flush()
    except OSError:
        with suppress(OSError):
            discard_output()
