"""Blocking waits that Ctrl-C can end. On Windows, a signal interrupts neither a lock nor `select`."""

import contextlib
import select
import sys
from queue import Empty, SimpleQueue
from typing import Final

SIGNAL_DELAY: Final = 0.1
"""Seconds after which a wait on Windows returns to the interpreter, which then runs the signals' handlers."""

if sys.platform == "win32":

    class InterruptibleQueue[T](SimpleQueue[T]):
        """A queue whose `get` waits in short spans."""

        def get(self, block: bool = True, timeout: float | None = None) -> T:
            while block and timeout is None:
                with contextlib.suppress(Empty):
                    return super().get(timeout=SIGNAL_DELAY)
            return super().get(block, timeout)

    def wait_for_socket(descriptor: int, timeout: float | None) -> None:
        """Wait up to `timeout` seconds until a socket is readable. The wait may end early."""
        select.select([descriptor], [], [], SIGNAL_DELAY if timeout is None else min(timeout, SIGNAL_DELAY))

else:
    InterruptibleQueue = SimpleQueue

    def wait_for_socket(descriptor: int, timeout: float | None) -> None:
        """Wait up to `timeout` seconds until a socket is readable. The wait may end early."""
        poll = select.poll()
        poll.register(descriptor, select.POLLIN)
        poll.poll(None if timeout is None else timeout * 1000)
