"""The functions of `kraft.system.children` on Linux and macOS."""

import sys

assert sys.platform != "win32"

import contextlib
import os
import resource
import shlex
import signal
import socket
import subprocess
from collections.abc import Callable, Mapping, Sequence
from typing import NoReturn

from kraft.system.child_exit import ChildProcess

_NICENESS = 5
_MACOS_OPEN_MAX = 10240
_GROUP_GUARD = """
import os, signal, sys
for number in (signal.SIGTERM, signal.SIGINT):  # systemd signals all processes of a service
    signal.signal(number, signal.SIG_IGN)
os.read(0, 1)
os.killpg(int(sys.argv[1]), signal.SIGKILL)
"""
"""macOS starts with 256 files, reports no hard limit, and may refuse more than this."""
_WANTS_RECEIPT = b"r"
"""The byte that goes with a socket. A child of 0.20.0 sends a receipt only for this byte."""


def start_with_pipe(
    command: Callable[[int], Sequence[str]], environment: Mapping[str, str], log: int, pipe: int
) -> ChildProcess:
    """Start a child that writes its output to `log`, and inherits a pipe's end. Raises OSError.

    `command` gets the number that the child must pass to `inherited_pipe`.
    """
    return subprocess.Popen(
        command(pipe),
        stdin=subprocess.DEVNULL,
        stdout=log,
        stderr=log,
        env=environment,
        pass_fds=(pipe,),
        start_new_session=True,
    )


def inherited_pipe(number: int) -> int:
    """The descriptor of the pipe from `start_with_pipe`."""
    return number


def start_with_socket(
    command: Sequence[str], environment: Mapping[str, str], *, stderr: int | None
) -> tuple[ChildProcess, socket.socket]:
    """Start a child that leads a group, and return a socket to its `parent_socket`. Raises OSError."""
    ours, theirs = socket.socketpair()
    with ours, theirs:
        child = subprocess.Popen(
            command,
            stdin=theirs.fileno(),
            stdout=subprocess.DEVNULL,
            stderr=stderr,
            env=environment,
            process_group=0,
        )
        return child, socket.socket(fileno=ours.detach())


def parent_socket() -> socket.socket:
    """The child's end of the socket from `start_with_socket`."""
    return socket.socket(fileno=os.dup(0))


def send_socket(control: socket.socket, sent: socket.socket, child: ChildProcess) -> None:
    """Pass a copy of a socket to a child, over the socket from `start_with_socket`. Raises OSError."""
    del child
    socket.send_fds(control, [_WANTS_RECEIPT], [sent.fileno()])


def receive_socket(control: socket.socket) -> socket.socket | None:
    """Wait for the next socket from `send_socket`, and send a receipt. None when `control` has ended."""
    descriptors: list[int] = []
    with contextlib.suppress(ConnectionError):
        message, descriptors, _, _ = socket.recv_fds(control, 1, 1)
        if message:
            control.sendall(message)
    return socket.socket(fileno=descriptors[0]) if descriptors else None


def _send(child: ChildProcess, number: signal.Signals) -> None:
    with contextlib.suppress(ProcessLookupError):  # reaped, and the loop is about to be notified
        os.kill(child.pid, number)


def ask_to_stop(child: ChildProcess) -> None:
    """Send SIGTERM."""
    _send(child, signal.SIGTERM)


def pause(child: ChildProcess) -> None:
    """Freeze a child."""
    _send(child, signal.SIGSTOP)


def resume(child: ChildProcess) -> None:
    """Let a child go on, if it is paused."""
    _send(child, signal.SIGCONT)


def kill(child: ChildProcess) -> None:
    """End a child at once, even a paused child."""
    _send(child, signal.SIGKILL)


def lead_group() -> None:
    """Leave the parent's Ctrl-C, and let `kill_group` of this process end its children too."""
    os.setsid()


def keep_from_children(pipe: int) -> None:
    """Keep the programs that this process starts from inheriting a pipe of `multiprocessing`."""
    os.set_inheritable(pipe, False)


def kill_group(pid: int) -> None:
    """End a child that leads a group, with its own children."""
    with contextlib.suppress(OSError):  # the group is empty, or does not exist yet
        os.killpg(pid, signal.SIGKILL)


def guard_group(pid: int) -> Callable[[], object]:
    """End the group of the child `pid` when this process ends in any way, or calls the returned function.

    No system call does that, so an idle process outside both groups waits for the end of a pipe. Raises
    OSError.
    """
    command = [sys.executable, "-I", "-S", "-c", _GROUP_GUARD, str(pid)]
    guard = subprocess.Popen(
        command, stdin=subprocess.PIPE, stderr=subprocess.DEVNULL, start_new_session=True
    )

    def end_group() -> None:
        assert guard.stdin is not None
        guard.stdin.close()
        guard.wait()

    return end_group


def was_killed(status: int) -> bool:
    """Whether another process has ended the child with this exit status."""
    return status in (-signal.SIGKILL, -signal.SIGTERM)


def describe_exit(status: int) -> str:
    """An exit status in words, such as `status 1` or `SIGKILL`."""
    return f"status {status}" if status >= 0 else signal.Signals(-status).name


def split_command(line: str) -> list[str]:
    """The words of a command line. Raises ValueError."""
    return shlex.split(line)


def lower_priority() -> None:
    """Let other processes go first when they compete for a core."""
    os.nice(_NICENESS)


def raise_file_limit() -> None:
    """Raise the soft limit of open files to the hard limit, as the JVM does for Kafka (`MaxFDLimit`)."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    for wanted in (hard, max(soft, _MACOS_OPEN_MAX)):
        with contextlib.suppress(OSError, ValueError):
            resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))
            return


def limit_memory(size: int) -> None:
    """Let allocations beyond `size` bytes fail, and write no core file."""
    for limit, value in ((resource.RLIMIT_DATA, size), (resource.RLIMIT_CORE, 0)):
        with contextlib.suppress(ValueError, OSError):  # the limit is lower already
            resource.setrlimit(limit, (value, value))


def limit_cpu(seconds: float) -> None:
    """Have the kernel end this process after that much further CPU time, even within C code."""
    signal.setitimer(signal.ITIMER_PROF, seconds)


def replace_process(command: list[str]) -> NoReturn:
    """Run another command of this Python in place of this process."""
    os.execv(sys.executable, command)
