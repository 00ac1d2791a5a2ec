"""The functions of `kraft.system.children` on Windows. `posix_processes` documents them.

- Each child runs in a job object. The job ends the child and its descendants when the parent's handle closes,
  so also when the parent is killed.
- Ctrl-Break reaches each process of a console, in whichever process group. So a child that writes to a log
  gets a hidden console of its own, which its descendants share.
- Windows has no SIGTERM between processes. A process that handles SIGTERM waits for an event that is named
  after its id, and then raises the signal itself.
"""

import sys

assert sys.platform == "win32"

import _thread
import contextlib
import functools
import msvcrt
import os
import shlex
import signal
import socket
import subprocess
import threading
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final, NoReturn

import pywintypes
import win32api
import win32con
import win32event
import win32job
import win32process

from kraft.system.child_exit import ChildProcess

_KILLED: Final = 137
"""The exit status of a killed child, as a Unix shell shows it."""
_SIZE_BYTES: Final = 4
_TICKS_PER_SECOND: Final = 10_000_000


def _set_limits(job: Any, flag: int, *, memory: int | None = None, ticks: int | None = None) -> None:
    limits = win32job.QueryInformationJobObject(job, win32job.JobObjectExtendedLimitInformation)
    limits["BasicLimitInformation"]["LimitFlags"] |= flag | win32job.JOB_OBJECT_LIMIT_KILL_ON_JOB_CLOSE
    if memory is not None:
        limits["ProcessMemoryLimit"] = memory
    if ticks is not None:
        limits["BasicLimitInformation"]["PerProcessUserTimeLimit"] = ticks
    win32job.SetInformationJobObject(job, win32job.JobObjectExtendedLimitInformation, limits)


def _job_with(pid: int) -> Any:
    job = win32job.CreateJobObject(None, "")
    _set_limits(job, 0)
    with contextlib.suppress(pywintypes.error):  # the process has ended already
        process = win32api.OpenProcess(win32con.PROCESS_SET_QUOTA | win32con.PROCESS_TERMINATE, False, pid)
        win32job.AssignProcessToJobObject(job, process)
    return job


@functools.cache
def _own_job() -> int:
    """A job with this process. The handle stays open until the exit, which then ends all descendants."""
    return int(_job_with(os.getpid()).Detach())


class _Child(subprocess.Popen[bytes]):
    """A child in a job of its own."""

    def __init__(
        self, command: Sequence[str], environment: Mapping[str, str], flags: int = 0, **options: Any
    ) -> None:
        interpreter = getattr(sys, "_base_executable", sys.executable)
        if command[0] == sys.executable and sys.executable != interpreter:
            # A virtual environment's python.exe only starts the interpreter, which would have another id.
            # `multiprocessing` passes that launcher in the same way.
            command = [interpreter, *command[1:]]
            environment = {**environment, "__PYVENV_LAUNCHER__": sys.executable}
        flags |= subprocess.CREATE_NEW_PROCESS_GROUP
        super().__init__(command, env=environment, creationflags=flags, **options)
        self._job = _job_with(self.pid)
        self.is_paused = False

    def kill(self) -> None:
        if self.poll() is None:
            kill_group(self.pid)


def start_with_pipe(
    command: Callable[[int], Sequence[str]], environment: Mapping[str, str], log: int, pipe: int
) -> ChildProcess:
    """The child inherits the pipe's handle, since Windows passes on no descriptors."""
    handle = msvcrt.get_osfhandle(pipe)
    os.set_handle_inheritable(handle, True)
    inherited = subprocess.STARTUPINFO(lpAttributeList={"handle_list": [handle]})
    return _Child(
        command(handle),
        environment,
        subprocess.CREATE_NO_WINDOW,
        stdin=subprocess.DEVNULL,
        stdout=log,
        stderr=log,
        startupinfo=inherited,
    )


def inherited_pipe(number: int) -> int:
    """The number is a handle."""
    return msvcrt.open_osfhandle(number, os.O_WRONLY)


def start_with_socket(
    command: Sequence[str], environment: Mapping[str, str], *, stderr: int | None
) -> tuple[ChildProcess, socket.socket]:
    """A socket cannot be a standard stream, so the child's standard input describes the socket."""
    ours, theirs = socket.socketpair()
    with ours, theirs:
        child = _Child(command, environment, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, stderr=stderr)
        assert child.stdin is not None
        with child.stdin:
            child.stdin.write(theirs.share(child.pid))
        return child, socket.socket(fileno=ours.detach())


def parent_socket() -> socket.socket:
    """Read the description from `start_with_socket`."""
    return socket.fromshare(sys.stdin.buffer.read())


def send_socket(control: socket.socket, sent: socket.socket, child: ChildProcess) -> None:
    """Send the socket's description with its size."""
    description = sent.share(child.pid)
    control.sendall(len(description).to_bytes(_SIZE_BYTES) + description)


def receive_socket(control: socket.socket) -> socket.socket | None:
    """Read the next description from `send_socket`, and send a receipt."""
    with contextlib.suppress(ConnectionError):
        if size := int.from_bytes(_receive(control, _SIZE_BYTES)):
            received = socket.fromshare(_receive(control, size))
            control.sendall(b"r")
            return received
    return None


def _receive(control: socket.socket, size: int) -> bytes:
    data = b""
    while len(data) < size and (more := control.recv(size - len(data))):
        data += more
    return data


def _stop_event(pid: int) -> str:
    return f"kraft-node-stop-{pid}"


@functools.cache
def accept_stop_requests() -> None:
    """From now on, `ask_to_stop` of this process calls the handler of SIGTERM."""
    event = win32event.CreateEvent(None, False, False, _stop_event(os.getpid()))

    def relay() -> None:
        while win32event.WaitForSingleObject(event, win32event.INFINITE) == win32event.WAIT_OBJECT_0:
            _thread.interrupt_main(signal.SIGTERM)

    threading.Thread(target=relay, name="stop-requests", daemon=True).start()


def ask_to_stop(child: ChildProcess) -> None:
    """A child that has no handler yet is killed, as by SIGTERM's default action."""
    try:
        event = win32event.OpenEvent(win32event.EVENT_MODIFY_STATE, False, _stop_event(child.pid))
    except pywintypes.error:
        child.kill()
    else:
        win32event.SetEvent(event)


def _set_paused(child: ChildProcess, is_paused: bool) -> None:
    """Windows counts suspensions, and one `resume` must undo any number of calls of `pause`."""
    assert isinstance(child, _Child)
    if child.is_paused != is_paused:
        import psutil

        child.is_paused = is_paused
        with contextlib.suppress(psutil.Error):  # the process has ended
            process = psutil.Process(child.pid)
            (process.suspend if is_paused else process.resume)()


def pause(child: ChildProcess) -> None:
    """Suspend all threads."""
    _set_paused(child, True)


def resume(child: ChildProcess) -> None:
    """Resume all threads."""
    _set_paused(child, False)


def kill(child: ChildProcess) -> None:
    """Terminate the process."""
    child.kill()


def lead_group() -> None:
    """The parent's Ctrl-C still arrives, and needs a handler."""
    _own_job()


def keep_from_children(pipe: int) -> None:
    """The number is a handle."""
    os.set_handle_inheritable(pipe, False)


def kill_group(pid: int) -> None:
    """The descendants end when the handle of the process's job closes."""
    with contextlib.suppress(OSError):  # the process has ended
        os.kill(pid, _KILLED)  # terminates the process with this status


def guard_group(pid: int) -> Callable[[], object]:  # noqa: ARG001
    """Do nothing: the descendants end with the child's job."""
    return lambda: None


def was_killed(status: int) -> bool:
    """Only a kill by this module is recognised."""
    return status == _KILLED


def describe_exit(status: int) -> str:
    """Windows has no signals, only statuses."""
    return f"status {status}"


def split_command(line: str) -> list[str]:
    """A backslash belongs to a path, and escapes nothing."""
    words = shlex.shlex(line, posix=True)
    words.whitespace_split = True
    words.commenters = ""
    words.escape = ""
    return list(words)


def lower_priority() -> None:
    """Take the next lower priority class."""
    win32process.SetPriorityClass(win32api.GetCurrentProcess(), win32process.BELOW_NORMAL_PRIORITY_CLASS)


def raise_file_limit() -> None:
    """Do nothing: Windows has no limit that a process could raise."""


def limit_memory(size: int) -> None:
    """Limit the committed memory of each process in this process's job."""
    _set_limits(_own_job(), win32job.JOB_OBJECT_LIMIT_PROCESS_MEMORY, memory=size)


def limit_cpu(seconds: float) -> None:
    """A job's limit counts from the start of the process."""
    ticks = round((os.times().user + seconds) * _TICKS_PER_SECOND)
    _set_limits(_own_job(), win32job.JOB_OBJECT_LIMIT_PROCESS_TIME, ticks=ticks)


def replace_process(command: list[str]) -> NoReturn:
    """After `execv` the shell would go on beside the command. So this process waits for the command."""
    lead_group()
    for number in (signal.SIGINT, signal.SIGBREAK):
        signal.signal(number, lambda *_: None)  # the command gets the same keys
    os._exit(subprocess.call(command))


def die_with_parent(parent_pid: int) -> None:
    """End this process with its parent; raises SystemExit if the parent has ended already."""
    try:
        parent = win32api.OpenProcess(win32con.SYNCHRONIZE, False, parent_pid)
    except pywintypes.error:
        raise SystemExit(1) from None

    def watch() -> None:
        win32event.WaitForSingleObject(parent, win32event.INFINITE)
        kill_group(os.getpid())

    threading.Thread(target=watch, name="parent-exit", daemon=True).start()
