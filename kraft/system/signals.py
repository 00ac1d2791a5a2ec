"""The signals that stop a node, a development cluster or a command."""

import _thread
import os
import signal
import sys
import threading


def stop_signals() -> list[signal.Signals]:
    """SIGTERM, SIGINT and SIGHUP. Under `nohup`, SIGHUP stays ignored. Windows has Ctrl-Break instead."""
    if sys.platform == "win32":
        return [signal.SIGTERM, signal.SIGINT, signal.SIGBREAK]
    under_nohup = signal.getsignal(signal.SIGHUP) is signal.SIG_IGN
    return [signal.SIGTERM, signal.SIGINT, *([] if under_nohup else [signal.SIGHUP])]


def user_signal() -> signal.Signals | None:
    """SIGUSR1, by which a user asks a process for something. Windows has no such signal."""
    if sys.platform == "win32":
        return None
    return signal.SIGUSR1


def unless_ignored(numbers: list[signal.Signals]) -> list[signal.Signals]:
    """The signals that this process does not ignore. A script's `&` starts a job with SIGINT ignored."""
    return [number for number in numbers if signal.getsignal(number) is not signal.SIG_IGN]


def exit_on_stop_signals(*, is_failure: bool = False) -> None:
    """Exit at once with status 0, until the event loop installs the handlers for a controlled shutdown.

    The kernel drops signals for which PID 1 has no handler, so a starting container would miss its SIGTERM.
    With `is_failure`, the status is the one that a shell gives a process which the signal has ended. That
    is for a process that will run a user's command, so an ignored signal stays ignored for that command.
    """
    for number in unless_ignored(stop_signals()) if is_failure else stop_signals():
        # Python would swallow a SystemExit that interrupts a finalizer, and imports run many finalizers.
        signal.signal(number, lambda received, _: os._exit(128 + received if is_failure else 0))


def exit_on_sigterm_as_pid_1() -> None:
    """Let SIGTERM end a container's first process, with the status that a shell gives any other process."""
    if os.getpid() == 1:
        signal.signal(signal.SIGTERM, lambda number, _: os._exit(128 + number))


def interrupt_main_thread(number: signal.Signals) -> None:
    """Run a signal's handler in the main thread, even while that thread waits for a lock or a socket."""
    if sys.platform == "win32":
        _thread.interrupt_main(number)
    else:
        signal.pthread_kill(threading.main_thread().ident or 0, number)
