"""Starts, signals and cleans up the child processes of `kraft-node dev`, the test kit and the chaos harness.

A `ManagedProcess` is one program that announces itself on `--ready-fd` (see `kraft.process.readiness`). The
program passes its `--parent-pid` to `die_with_parent`, so that it never outlives its supervisor.
"""

import asyncio
import contextlib
import os
import signal
import socket
from collections.abc import Callable, Coroutine, Mapping, Sequence
from pathlib import Path

from kraft.process.complaints import complaints_in
from kraft.process.fair_timeout import ProcessIds, fair_timeout
from kraft.process.readiness import NodeAddresses, parse_ready_line
from kraft.system import children, posix
from kraft.system.child_exit import ChildProcess, watch_exit
from kraft.system.loops import read_line
from kraft.system.shielding import shielded
from kraft.system.sockets import ignore_old_connections

_MAX_READY_BYTES = 4096
_LOG_TAIL_BYTES = 4096
_PORT_ATTEMPTS = 3
_IN_USE = "address already in use"


class StartError(Exception):
    """A process ended, or stayed silent, before it was ready. The last lines of its log say why."""


class PortInUseError(StartError):
    """A process failed to start because its port is in use."""


def reserve_port(host: str = "127.0.0.1", port: int = 0) -> int:
    """Reserve `port`, or any free TCP port, for a minute.

    The port is left in TIME_WAIT, by closing a connection from the listener's side first. A server with
    SO_REUSEADDR can still bind the port. The system assigns it to neither `bind` on port 0 nor outgoing
    connections.
    """
    with socket.socket() as listener, socket.socket() as client:
        ignore_old_connections(listener)
        listener.bind((host, port))
        listener.listen(1)
        client.connect(listener.getsockname())
        accepted, _ = listener.accept()
        accepted.close()
        return int(listener.getsockname()[1])


def reserve_pair(distance: int, host: str = "127.0.0.1") -> int:
    """Reserve a free port and the port `distance` above it; returns the lower port."""
    while True:
        port = reserve_port(host)
        with contextlib.suppress(OSError, OverflowError):
            with socket.socket() as probe:  # without SO_REUSEADDR, a port that is reserved fails too
                probe.bind((host, port + distance))
            reserve_port(host, port + distance)
            return port


def limit_files(pid: int, size: int) -> None:
    """Limit a process's files to `size` bytes each. The limit can be lifted later. Needs Linux."""
    resource = posix.resource
    _, hard = resource.prlimit(pid, resource.RLIMIT_FSIZE)
    resource.prlimit(pid, resource.RLIMIT_FSIZE, (size, hard))


async def concurrently[T](coroutines: Sequence[Coroutine[object, None, T]]) -> list[T]:
    """Run the coroutines at once. The first failure cancels the others, and is raised."""
    try:
        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(coroutine) for coroutine in coroutines]
    except BaseExceptionGroup as errors:
        raise errors.exceptions[0] from None
    return [task.result() for task in tasks]


Spawn = Callable[[Sequence[str], Mapping[str, str], int, int], ChildProcess]
"""Starts a process, given its arguments, its environment, and the descriptors for its log and readiness."""


def spawn_program(
    arguments: Sequence[str], environment: Mapping[str, str], log: int, ready: int
) -> ChildProcess:
    """A `Spawn` that executes the program in a child of this process."""

    def command(ready_fd: int) -> list[str]:
        return [*arguments, "--ready-fd", str(ready_fd), "--parent-pid", str(os.getpid())]

    return children.start_with_pipe(command, environment, log, ready)


class ManagedProcess:
    """A program, its log file, and its running process, if any.

    Restarts reuse the command line, so a node keeps its ports and data. `environment`, if given, replaces the
    inherited environment.
    The thread that starts the child must outlive the child: the kernel ties `die_with_parent` to that thread.
    """

    def __init__(
        self,
        name: str,
        arguments: Sequence[str],
        log_path: Path,
        environment: Mapping[str, str] | None = None,
        spawn: Spawn = spawn_program,
    ) -> None:
        self._spawn_child = spawn
        self.name = name
        self.log_path = log_path
        self._log_start = 0
        self._arguments = tuple(arguments)
        self._environment = os.environ if environment is None else environment
        self._process: ChildProcess | None = None
        self._ended: asyncio.Future[int] | None = None

    @property
    def pid(self) -> int:
        """The process id; raises ValueError while nothing runs."""
        if self._process is None or not self.running:
            raise ValueError(f"{self.name} is not running")
        return self._process.pid

    @property
    def running(self) -> bool:
        """True from `start` until the process exits, even while it is paused."""
        return self._ended is not None and not self._ended.done()

    async def start(self, timeout: float | None = 30.0, others: ProcessIds = tuple) -> NodeAddresses:
        """Start the process, and return its readiness announcement.

        `timeout` is a `fair_timeout` for this process, and for the `others` that its start needs.
        Retries a few times if a port is in use, since an outgoing connection may hold it briefly. Raises
        StartError, leaving no process running.
        """
        attempt = 1
        while True:
            try:
                return await self._start_once(timeout, others)
            except PortInUseError:
                if attempt == _PORT_ATTEMPTS:
                    raise
                await asyncio.sleep(0.1 * attempt)
                attempt += 1

    async def _start_once(self, timeout: float | None, others: ProcessIds) -> NodeAddresses:
        if self.running:
            raise ValueError(f"{self.name} is already running")
        self._log_start = self.log_path.stat().st_size if self.log_path.exists() else 0
        self._process, read_end = self._spawn()
        self._ended = watch_exit(self._process)
        pid = self._process.pid
        try:
            async with fair_timeout(timeout, lambda: (pid, *others())):
                line = await read_line(read_end, _MAX_READY_BYTES)
            return parse_ready_line(line.decode(errors="replace"))
        except (TimeoutError, ValueError) as error:
            await self.kill()
            raise self._start_error(error) from None
        except BaseException:
            await self.kill()
            raise

    def _spawn(self) -> tuple[ChildProcess, int]:
        """Start the child. Returns the child and the read end of its readiness pipe."""
        read_end, write_end = os.pipe()
        try:
            with open(self.log_path, "ab") as log:
                child = self._spawn_child(self._arguments, self._environment, log.fileno(), write_end)
        except BaseException:
            os.close(read_end)
            raise
        finally:
            os.close(write_end)
        return child, read_end

    def log_tail(self) -> str:
        """The last lines that the latest process has logged; empty if the log was removed."""
        try:
            with open(self.log_path, "rb") as log:
                log.seek(max(self._log_start, log.seek(0, os.SEEK_END) - _LOG_TAIL_BYTES))
                return log.read().decode(errors="replace").strip()
        except FileNotFoundError:
            return ""

    def _start_error(self, error: Exception) -> StartError:
        tail = self.log_tail()
        what = "was not ready in time" if isinstance(error, TimeoutError) else "did not start"
        kind = PortInUseError if _IN_USE in tail.lower() else StartError
        return kind(f"{self.name} {what}: {' '.join(complaints_in(tail)) or tail or 'its log is empty'}")

    def send_signal(self, number: signal.Signals) -> None:
        """Send a signal, on Linux or macOS. Raises ValueError while nothing runs."""
        with contextlib.suppress(ProcessLookupError):  # reaped, and the loop is about to be notified
            os.kill(self.pid, number)

    def _if_running(self, action: Callable[[ChildProcess], None]) -> None:
        if self._process is not None and self.running:
            action(self._process)

    def pause(self) -> None:
        """Freeze the process, as SIGSTOP does. Does nothing if the process has exited."""
        self._if_running(children.pause)

    def resume(self) -> None:
        """Let a paused process go on."""
        self._if_running(children.resume)

    async def wait(self) -> int:
        """Wait for the process to end. Returns its exit status, or the negative number of the signal."""
        if self._ended is None:
            raise ValueError(f"{self.name} was never started")
        return await shielded(self._ended)

    def send_sigterm(self) -> None:
        """Send SIGTERM without waiting. Does nothing if the process has exited."""
        self._if_running(children.ask_to_stop)

    async def terminate(self, timeout: float = 30.0) -> int:
        """SIGTERM, then SIGKILL after `timeout` seconds; returns the exit status."""
        self.send_sigterm()
        self.resume()
        try:
            async with asyncio.timeout(timeout):
                return await self.wait()
        except TimeoutError:
            return await self.kill()

    async def kill(self) -> int:
        """Send SIGKILL and wait for the exit. Also works on a paused process."""
        self._if_running(children.kill)
        return await self.wait()

    def kill_now(self) -> None:
        """Send SIGKILL and reap the process without an event loop, for cleanup at exit."""
        if self._process is not None and self._process.returncode is None:
            self._process.kill()
            self._process.wait()
