"""Lets a service manager stop a command that runs until Ctrl-C."""

import asyncio
import signal
import threading

from cli.frame.invocation import Invocation
from kraft.system.signals import stop_signals


def interrupt_on_stop_signals(session: Invocation) -> None:
    """Treat SIGTERM and SIGHUP like Ctrl-C, unless the command runs inside another program."""
    if threading.current_thread() is threading.main_thread():
        for number in set(stop_signals()) - {signal.SIGINT}:
            asyncio.get_running_loop().add_signal_handler(number, session.terminal.interrupt)
