"""Keeps a worker's signal handlers out of the processes that its tasks fork.

A worker handles SIGTERM by finishing its tasks. A child with that handler would ignore `terminate()`. With an
event loop's handler, the child would also pass the signal to the worker, through the loop's wakeup socket.

So the child of a worker begins as a new program does: each handled signal has its default action again. The
rule covers all threads, because `multiprocessing.Pool` also forks on a thread of its own.
"""

import os
import signal
import sys
import threading
import traceback
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import NoReturn

from kraft.system import posix
from kraft.system.forks import at_fork

_WORKERS: set[object] = set()
"""One item for each block of `as_worker` that is open in this process."""
_forking = threading.local()
"""`mask` is the thread's own signal mask, while the thread forks a worker's child."""


@contextmanager
def as_worker() -> Iterator[None]:
    """Mark the process as a worker, for the time of the block."""
    worker = object()
    _WORKERS.add(worker)
    try:
        yield
    finally:
        _WORKERS.discard(worker)


@contextmanager
def ending_forked_children() -> Iterator[None]:
    """Surround a task. A child of `os.fork` that leaves the block exits, before the worker's code runs."""
    worker_pid = os.getpid()
    try:
        yield
    except BaseException as error:
        if os.getpid() != worker_pid:
            exit_at_once(error)
        raise
    if os.getpid() != worker_pid:
        exit_at_once(SystemExit())


def exit_at_once(error: BaseException) -> NoReturn:
    """Exit without any cleanup, with the status that the interpreter gives for this exception."""
    status = 1
    with suppress(OSError, ValueError):  # the program may have closed its streams
        if isinstance(error, SystemExit) and isinstance(error.code, int | None):
            status = error.code or 0
        else:
            traceback.print_exception(error)
        sys.stdout.flush()
        sys.stderr.flush()
    os._exit(status)


def _handled_signals() -> list[int]:
    return [number for number in signal.valid_signals() if callable(signal.getsignal(number))]


def _block_signals() -> None:
    """A signal that reaches the child at once must wait until the worker's handler is gone."""
    _forking.mask = None
    if _WORKERS:
        _forking.mask = posix.signal.pthread_sigmask(posix.signal.SIG_BLOCK, _handled_signals())


def _unblock_signals() -> None:
    mask = getattr(_forking, "mask", None)
    if mask is not None:
        posix.signal.pthread_sigmask(posix.signal.SIG_SETMASK, mask)


def _reset_signals() -> None:
    _WORKERS.clear()
    if getattr(_forking, "mask", None) is None:
        return
    signal.set_wakeup_fd(-1)
    for number in _handled_signals():
        signal.signal(number, signal.default_int_handler if number == signal.SIGINT else signal.SIG_DFL)
    _unblock_signals()


def disconnect_inherited(descriptor: int) -> None:
    """In a forked child, give up a copy of the parent's socket, without a word to the peer.

    The peer sees the parent's end only when all copies are closed. The descriptor stays open on the null
    device, because its owner may still close it.
    """
    null = os.open(os.devnull, os.O_RDWR)
    os.dup2(null, descriptor, inheritable=False)
    os.close(null)


at_fork(before=_block_signals, after_in_parent=_unblock_signals, after_in_child=_reset_signals)
