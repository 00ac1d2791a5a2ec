"""Handles SIGINT (Ctrl-C) and SIGTERM during a trial."""

import contextlib
import signal
from collections.abc import Callable, Iterator
from types import FrameType, TracebackType
from typing import Any, Self

_NUMBERS = (signal.SIGINT, signal.SIGTERM)


class InterruptedRun(Exception):  # noqa: N818 - the user's request, not an error
    """The user interrupted the trial."""


class Interruptions:
    """A context manager around a whole trial, on the main thread.

    A signal calls the registered callback, and is ignored if there is none. Repeated Ctrl-C therefore cannot
    interrupt report writing or cleanup.
    """

    def __init__(self) -> None:
        self._call: Callable[[], object] | None = None
        self._before: dict[signal.Signals, Any] = {}

    def __enter__(self) -> Self:
        self._before = {number: signal.signal(number, self._on_signal) for number in _NUMBERS}
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        for number, handler in self._before.items():
            signal.signal(number, handler)

    @contextlib.contextmanager
    def calling(self, call: Callable[[], object]) -> Iterator[None]:
        """Run `call` on the main thread if a signal arrives inside the block. `call` may raise."""
        self._call = call
        try:
            yield
        finally:
            self._call = None

    def _on_signal(self, _number: int, _frame: FrameType | None) -> None:
        if self._call is not None:
            self._call()
