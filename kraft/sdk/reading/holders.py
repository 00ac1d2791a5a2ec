"""The holder of a record is the task or thread that asked for the record.

Only the holder finishes a record: by asking for more, by a commit, or by `break` followed by the end of the
reader's block without an exception. The end of the block alone says nothing about the record, because the
holder may have caught the record's exception. Neither does `close`.

A holder may end with a record in its hand. A task that has returned leaves the record to the next caller
that asks for more or commits. After any other end, the record is read again.

A loop that may have failed hands its record to a `FailedLoop`, a holder that has failed. So the record is
read again, even if the task catches the exception and goes on. `loops` watches the loops.
"""

import asyncio
import sys
import threading
from contextvars import ContextVar
from enum import Enum, auto
from typing import TYPE_CHECKING, Any

from kraft.sdk.reading.unwinding import is_in_finally

if TYPE_CHECKING:
    AnyThread = threading.Thread
else:  # gevent replaces the class by a subclass, to which the threads of its greenlets do not belong
    AnyThread = next(cls for cls in threading.Thread.__mro__ if cls.__module__ == "threading")

type RecordHolder = asyncio.Task[Any] | threading.Thread | FailedLoop

WAITING_THREAD = ContextVar[threading.Thread | None]("kraft.waiting_thread", default=None)
"""The thread for which `kraft.sync` makes the running call."""


class FailedLoop:
    """A loop that has not finished its last record. `owner` is the task or thread that ran the loop.

    The loop `is_plain` if it is a `for` statement directly over the reader.
    """

    def __init__(
        self, owner: RecordHolder, reason: str, *, is_plain: bool = False, was_cancelled: bool = False
    ) -> None:
        self.owner = owner
        self.reason = reason
        self.is_plain = is_plain
        self.was_cancelled = was_cancelled


def current_holder() -> RecordHolder:
    """The caller. Use this outside a coroutine: `wait_for` and `shield` run a coroutine in a new task."""
    try:
        return WAITING_THREAD.get() or asyncio.current_task() or threading.current_thread()
    except RuntimeError:  # no event loop runs on this thread
        return threading.current_thread()


def is_running(holder: RecordHolder) -> bool:
    """Whether the holder may still finish its records."""
    if isinstance(holder, FailedLoop):
        return False
    return holder.is_alive() if isinstance(holder, AnyThread) else not holder.done()


def failure_of(holder: RecordHolder) -> str | None:
    """The failure of an ended holder, or None for a task that has returned. A thread keeps no outcome."""
    if isinstance(holder, FailedLoop):
        return holder.reason
    if isinstance(holder, AnyThread):
        return f"thread {holder.name} has ended without a commit"
    if holder.cancelled() or holder.cancelling():
        return f"task {holder.get_name()} was cancelled"
    error = holder.exception()
    return None if error is None else f"task {holder.get_name()} has raised {error!r}"


class CallSite(Enum):
    """Where a commit is called from, as to the exceptions that arose in the block."""

    ORDINARY = auto()
    HANDLING = auto()
    """An `except` clause has caught an error. A commit there skips the failed record on purpose."""
    INTERRUPTED = auto()
    """An error is passing a `finally` clause, or the caller is handling a cancellation, Ctrl-C or an exit."""


class BlockStart:
    """The caller's state at the start of a `with` block. Only later failures concern the block's records."""

    def __init__(self) -> None:
        self._holder = current_holder()
        self._cancellations = cancellations_of(self._holder)
        self._outer_error = sys.exception()

    def error(self, passed: BaseException | None = None) -> BaseException | None:
        """The exception of the block. A `finally` clause that closes an ExitStack does not pass it on."""
        if passed is not None:
            return passed
        return None if sys.exception() is self._outer_error else sys.exception()

    def call_site(self) -> CallSite:
        """The caller's place. Use this outside a coroutine, as `current_holder`."""
        error = self.error()
        if error is None:
            return CallSite.ORDINARY
        is_caught = isinstance(error, Exception) and not is_in_finally(error)
        return CallSite.HANDLING if is_caught else CallSite.INTERRUPTED

    def is_cancelled(self, caller: RecordHolder) -> bool:
        """Whether the caller was cancelled in the block, even if the caller has caught the CancelledError."""
        return cancellations_of(caller) > (self._cancellations if caller is self._holder else 0)


def cancellations_of(holder: RecordHolder) -> int:
    """The number of pending requests to cancel the holder."""
    return 0 if isinstance(holder, AnyThread | FailedLoop) else holder.cancelling()
