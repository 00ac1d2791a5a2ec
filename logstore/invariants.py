"""Reports violated invariants of logs, replicas and the quorum.

A check is `if <impossible>: violated(...)`, before the act that would harm data. Unlike `assert`, the check
survives `python -O`. Only a bug may trip a check: never a message, a damaged file or a rare legal state.

An exception could be swallowed by the root of a request, a loop or a thread. So `violated` first tells the
process's watchers, at the place of the violation. A node's watcher ends the process and never returns.
"""

import contextlib
from collections.abc import Callable, Iterator
from typing import NoReturn


class ViolatedInvariantError(AssertionError):
    """A bug has led to an impossible state. The message is one line with the invariant and its values."""


_watchers: list[Callable[[ViolatedInvariantError], None]] = []


def violated(invariant: str, **values: object) -> NoReturn:
    """Tell the watchers that the sentence `invariant` does not hold, then raise ViolatedInvariantError."""
    details = ", ".join(f"{name}={value}" for name, value in values.items())
    error = ViolatedInvariantError(f"violated invariant: {invariant} ({details})")
    for watcher in tuple(_watchers):
        watcher(error)
    raise error


@contextlib.contextmanager
def watching_invariants(watcher: Callable[[ViolatedInvariantError], None]) -> Iterator[None]:
    """Call `watcher` for each violation in this process, on the thread that finds the violation."""
    _watchers.append(watcher)
    try:
        yield
    finally:
        _watchers.remove(watcher)
