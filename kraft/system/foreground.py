"""Runs a user's command as if the user's shell had started it, while this process waits.

The command shares this process's streams, terminal and process group. So it reads the keyboard, and Ctrl-C
and Ctrl-Z reach it directly. A signal that was sent to this process alone is passed on.
"""

import contextlib
import errno
import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Mapping, Sequence

from kraft.system import batch_files, children
from kraft.system.child_exit import watch_exit
from kraft.system.signals import stop_signals, unless_ignored

if sys.platform == "win32":

    def find_program(name: str) -> str | None:
        """The file that a shell would run. Windows itself would not find `npm.cmd`."""
        extensions = [
            extension
            for extension in os.environ.get("PATHEXT", ".COM;.EXE;.BAT;.CMD").split(";")
            if extension
        ]
        return batch_files.with_extension(shutil.which(name) or name, extensions)

    def passed_signals() -> list[signal.Signals]:
        """The signals that belong to the command while it runs."""
        return unless_ignored(stop_signals())

    def shell_status(status: int) -> int:
        """The exit status that stands for a command's status, or for the negative number of a signal."""
        if status < 0:
            return 128 - status
        return status - 2**32 if status >= 2**31 else status  # `sys.exit` takes a signed number

    class ForegroundCommand:
        """A running command. The command and its descendants end with this process. Raises OSError."""

        def __init__(self, words: Sequence[str], environment: Mapping[str, str]) -> None:
            children.lead_group()
            line = batch_files.command_line(find_program(words[0]) or words[0], words[1:])
            self._process = subprocess.Popen(line, env=environment, close_fds=False)
            self._ended = watch_exit(self._process)

        def pass_on(self, number: signal.Signals) -> None:
            """The console has sent Ctrl-C and Ctrl-Break to the command too."""
            if number == signal.SIGTERM:
                children.ask_to_stop(self._process)

        async def wait(self) -> int:
            """Wait for the exit status."""
            return await self._ended

else:

    def find_program(name: str) -> str | None:
        """The file that a shell would run."""
        return shutil.which(name)

    def passed_signals() -> list[signal.Signals]:
        """The signals that belong to the command while it runs. The command inherits an ignored signal."""
        return unless_ignored([*stop_signals(), signal.SIGQUIT, signal.SIGUSR1, signal.SIGUSR2])

    def shell_status(status: int) -> int:
        """The exit status that stands for a command's status, or for the negative number of a signal.

        After SIGINT this process ends by that signal too, since only then does a shell leave its script.
        """
        if status == -signal.SIGINT:
            signal.signal(signal.SIGINT, signal.SIG_DFL)
            os.kill(os.getpid(), signal.SIGINT)
        return status if status >= 0 else 128 - status

    class _GroupWitness:
        """An idle process that tells whether a signal was sent to the whole process group.

        Many programs take a second SIGINT for an order to skip their cleanup, so the command must get each
        signal once. Python's handlers do not learn the sender, and macOS has no `sigwaitinfo`.
        """

        def __init__(self) -> None:
            self._process: subprocess.Popen[bytes] | None = None
            with contextlib.suppress(OSError):  # without `cat`, every signal is passed on
                self._process = subprocess.Popen(
                    ["cat"],
                    stdin=subprocess.PIPE,
                    stdout=subprocess.DEVNULL,
                    stderr=subprocess.DEVNULL,
                    cwd="/",  # SIGQUIT must leave no core file in the user's project
                )

        def dismiss(self) -> int | None:
            """End the process, and return the number of the signal that it had got, if any."""
            if self._process is None:
                return None
            self._process.send_signal(signal.SIGCONT)
            self._process.communicate()
            return -self._process.returncode if self._process.returncode < 0 else None

    class ForegroundCommand:
        """A running command. Raises OSError."""

        def __init__(self, words: Sequence[str], environment: Mapping[str, str]) -> None:
            try:
                self._process = subprocess.Popen(words, env=environment, close_fds=False)
            except OSError as error:
                if error.errno != errno.ENOEXEC:
                    raise
                as_script = ["/bin/sh", find_program(words[0]) or words[0], *words[1:]]  # it has no `#!`
                self._process = subprocess.Popen(as_script, env=environment, close_fds=False)
            self._witness = _GroupWitness()
            self._witnessed: set[int | None] = set()
            """The group's signals that `pass_on` has yet to get. Handlers may run in any order."""
            self._ended = watch_exit(self._process)

        def pass_on(self, number: signal.Signals) -> None:
            """Send the command a signal that this process has got, unless the command has got it too."""
            if self._ended.done():
                return
            self._witnessed.add(self._witness.dismiss())
            self._witness = _GroupWitness()
            has_reached_group = number in self._witnessed
            self._witnessed.discard(number)
            with contextlib.suppress(ProcessLookupError):
                # An interactive shell leaves the group.
                if not has_reached_group or os.getpgid(self._process.pid) != os.getpgrp():
                    os.kill(self._process.pid, number)

        async def wait(self) -> int:
            """Wait for the exit status, or the negative number of the signal that ends the command."""
            try:
                return await self._ended
            finally:
                self._witness.dismiss()
