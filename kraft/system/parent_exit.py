"""Ends this process when its parent ends, even if the parent is killed."""

import ctypes
import os
import signal
import sys
import threading
import time
from typing import Final

_PR_SET_PDEATHSIG: Final = 1
_POLL_SECONDS: Final = 0.2


if sys.platform == "win32":
    from kraft.system import windows_processes

    die_with_parent = windows_processes.die_with_parent
else:

    def die_with_parent(parent_pid: int) -> None:
        """Arrange for SIGKILL when the parent ends; raises SystemExit if the parent has ended already.

        Linux sends the signal when the thread that started this process ends. Elsewhere a thread polls.
        """
        prctl = getattr(ctypes.CDLL(None), "prctl", None)
        if prctl is None or prctl(_PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0) != 0:
            threading.Thread(target=_poll, args=(parent_pid,), name="parent-exit", daemon=True).start()
        if os.getppid() != parent_pid:
            raise SystemExit(1)

    def _poll(parent_pid: int) -> None:
        while os.getppid() == parent_pid:
            time.sleep(_POLL_SECONDS)
        os.kill(os.getpid(), signal.SIGKILL)
