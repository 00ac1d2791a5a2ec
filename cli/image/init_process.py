"""A container's first process, which inherits every orphan, such as those of a killed health check."""

import os
from typing import Final, NoReturn

from kraft.system import posix

_FROM_KERNEL: Final = 0x80
"""The code of a signal that no process has sent."""


def fork_below_init() -> None:
    """As process 1, return in a child. The parent reaps the orphans, and ends with the child's status.

    The node cannot reap by itself, since it would take the statuses that its own parts wait for.
    """
    if os.getpid() != 1:
        return
    signal = posix.signal
    signal.signal(signal.SIGCHLD, signal.SIG_DFL)
    # Blocked before the fork, so that neither an early stop nor an early end of the child is lost.
    former = signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
    if child := posix.os.fork():
        _watch(child)
    signal.pthread_sigmask(signal.SIG_SETMASK, former)


def _watch(child: int) -> NoReturn:
    signal = posix.signal
    while True:
        received = signal.sigwaitinfo(signal.valid_signals())
        if received.si_signo == signal.SIGCHLD:
            while (ended := os.waitpid(-1, posix.os.WNOHANG))[0]:
                if ended[0] == child:
                    status = os.waitstatus_to_exitcode(ended[1])
                    os._exit(status if status >= 0 else 128 - status)
        elif received.si_code != _FROM_KERNEL or received.si_signo == signal.SIGHUP:
            os.kill(child, received.si_signo)  # a terminal sends its keys' signals to the child too
