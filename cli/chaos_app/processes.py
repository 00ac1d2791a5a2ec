"""Runs the user's commands. Each command leads a process group, so that signals reach its children too."""

import asyncio
import contextlib
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final, NamedTuple

from kraft.system import children, posix
from kraft.system.child_exit import watch_exit

POLL_SECONDS: Final = 0.02
_TAIL_BYTES: Final = 4096


class ProcessGroup:
    """A running command and its children, which end with this process at the latest. Raises OSError."""

    def __init__(self, words: Sequence[str], environment: Mapping[str, str], log: Path) -> None:
        with log.open("ab") as output:
            self._leader = subprocess.Popen(
                words,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                env=environment,
                start_new_session=True,
            )
        self._ended = watch_exit(self._leader)
        self._end_guard = children.guard_group(self._leader.pid)
        self._is_closed = False

    @property
    def status(self) -> int | None:
        """The command's exit status, or the negative number of a signal. None while the command runs."""
        return self._leader.returncode

    def pause(self) -> None:
        """Freeze all processes."""
        self._signal(posix.signal.SIGSTOP)

    def resume(self) -> None:
        """Let paused processes go on."""
        self._signal(posix.signal.SIGCONT)

    def ask_to_stop(self) -> None:
        """Send SIGTERM."""
        self._signal(posix.signal.SIGTERM)

    def is_empty(self) -> bool:
        """Whether all processes have ended. `sh -c` and `npm start` end before their children."""
        return self._ended.done() and not self._signal(0)

    def kill(self) -> None:
        """End all processes, and wait for the command."""
        self._signal(posix.signal.SIGKILL)
        self._leader.wait()

    def close(self) -> None:
        """Kill the processes, and end their guard."""
        self.kill()
        self._end_guard()
        self._is_closed = True

    def _signal(self, number: int) -> bool:
        if self._is_closed:  # another group may have the id by now
            return False
        with contextlib.suppress(ProcessLookupError, PermissionError):  # macOS denies signals to zombies
            posix.os.killpg(self._leader.pid, number)
            return True
        return False


class ShellResult(NamedTuple):
    """The end of a shell command. `complaint` is the last line on its stderr."""

    status: int
    lines: list[str]
    complaint: str


async def run_in_shell(command: str, environment: Mapping[str, str]) -> ShellResult:
    """Run a command to its end. A cancellation kills the command and its children."""
    process = await asyncio.create_subprocess_shell(
        command,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        env=environment,
        start_new_session=True,
    )
    try:
        output, errors = await process.communicate()
    except asyncio.CancelledError:
        children.kill_group(process.pid)
        await process.wait()
        raise
    complaints = _lines(errors)
    return ShellResult(await process.wait(), _lines(output), complaints[-1] if complaints else "")


def last_lines(log: Path, count: int) -> list[str]:
    """The end of a log."""
    with log.open("rb") as file:
        file.seek(max(0, log.stat().st_size - _TAIL_BYTES))
        return _lines(file.read())[-count:]


def _lines(output: bytes) -> list[str]:
    return [line for line in output.decode(errors="backslashreplace").splitlines() if line.strip()]
