"""Ends a program on SIGTERM, after its readers, processors and queues have finished their records.

1. Each client *holds* its consumers: a loop that asks for another record waits, and a handler stops. Neither
   returns, since the code behind it would take its work for complete.
2. When no record is in anybody's hand, the main thread gets SystemExit, or the main task is cancelled.
3. The `with` blocks then commit, leave their groups and flush, as after any exception.

A thread waits between the steps, because a signal handler must not block.
"""

import asyncio
import signal
import sys
import threading
import time
from concurrent.futures import wait
from typing import Final

from kraft.sdk.errors import UsageError
from kraft.sdk.runtime import SIGTERM_STATUS, ClientRuntime
from kraft.system.signals import interrupt_main_thread

_SIGNAL_INTERVAL: Final = 0.05
_LONGEST_WAIT: Final = 300.0
"""Seconds. Each client limits its own waits, but its event loop may be blocked, or may have stopped."""


class _ProgramExit:
    """The clients that have asked for a clean exit, and the step that the exit has reached."""

    def __init__(self) -> None:
        self.runtimes: list[ClientRuntime] = []
        self.task: asyncio.Task[object] | None = None
        """The first task that has asked, which is usually the program's main task."""
        self._has_begun = False
        self._is_due = False

    def on_sigterm(self, _number: int, _frame: object) -> None:
        if self._is_due:
            self._is_due = False
            self._exit()
        elif not self._has_begun:
            self._has_begun = True
            threading.Thread(target=self._wind_down, name="kraft-exit", daemon=True).start()

    def _wind_down(self) -> None:
        started = [runtime.current().submit(ClientRuntime.wind_down) for runtime in self.runtimes]
        wait([future for future in started if future is not None], timeout=_LONGEST_WAIT)
        self._is_due = True
        while self._is_due:  # a thread misses a signal that comes just before it begins to wait
            interrupt_main_thread(signal.SIGTERM)
            time.sleep(_SIGNAL_INTERVAL)

    def _exit(self) -> None:
        if (loop := asyncio._get_running_loop()) is not None:
            loop.call_soon_threadsafe(self._exit_after_task)  # raising here could break the loop
            return
        for runtime in self.runtimes:
            runtime.current().release_held()
        sys.exit(SIGTERM_STATUS)

    def _exit_after_task(self) -> None:
        """Cancel one task, as Ctrl-C does. The exit cancels all tasks, also those that commit and flush."""
        if self.task is None or not self.task.cancel():
            sys.exit(SIGTERM_STATUS)
        self.task.add_done_callback(lambda _: sys.exit(SIGTERM_STATUS))


_EXIT: Final = _ProgramExit()


def exit_on_sigterm(runtime: ClientRuntime) -> None:
    """Install the signal handler, and let the exit wait for this client. Raises UsageError."""
    try:
        signal.signal(signal.SIGTERM, _EXIT.on_sigterm)
    except ValueError:
        raise UsageError("Only the main thread receives signals. Call exit_on_sigterm() there.") from None
    if asyncio._get_running_loop() is not None and (_EXIT.task is None or _EXIT.task.done()):
        _EXIT.task = asyncio.current_task()
    if runtime not in _EXIT.runtimes:
        _EXIT.runtimes.append(runtime)
