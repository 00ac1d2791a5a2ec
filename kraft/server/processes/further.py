"""Runs the further processes of a node, from the node's own process.

1. The node forks before it locks a directory or starts its event loop. So all processes share the imported
   code, the secrets and stderr. The kernel kills the further processes if the node's process dies.
   On macOS, where a fork without `exec` is unsafe, each process is a new interpreter.
2. A further process waits on its socket. The node sends the cluster's id once the cluster's level allows
   machines, because an older controller would ignore the machine in a registration.
3. The process sends its readiness line when it serves. The end of its socket shows the end of the process.
4. When any process ends, all others make a controlled shutdown. A process that is overdue is killed.
"""

import asyncio
import contextlib
import os
import signal
import socket
import time
import traceback
from collections.abc import Callable
from functools import partial
from typing import Final, NoReturn, Self

from msgspec.structs import replace

from kafkawire.errors import KafkaError
from kraft.process.complaints import FAILURE
from kraft.process.events import Events
from kraft.process.readiness import NodeAddresses, parse_ready_line
from kraft.server.broker.metadata.cache import MetadataCache
from kraft.server.config import Address, ConfigError, NodeConfig
from kraft.server.ports import local_address
from kraft.server.processes.layout import further_configs
from kraft.system import IS_LINUX, posix
from kraft.system.parent_exit import die_with_parent
from logstore.checkpoints import read_meta_properties
from logstore.disk.storage import LocalStorage
from metadata.levels import Level, allows, require

STOP_TIMEOUT: Final = 60.0
"""Seconds for the shutdown of the further processes, which includes the sync of their logs."""
_KILL_TIMEOUT: Final = 5.0
"""Seconds to wait for killed processes. A process outlasts SIGKILL while it waits for a hung disk."""
_REAP_INTERVAL: Final = 0.01
_MAX_MESSAGE_BYTES: Final = 4096
_CLEAN_ENDS: Final = (0, -signal.SIGTERM)
"""SIGTERM kills a process only after its shutdown, when the event loop has removed the signal handlers."""


class _Child:
    """A further process. `addresses` is None until it serves, and `status` is None until it has ended."""

    def __init__(self, broker_id: int, pid: int, channel: socket.socket) -> None:
        self.broker_id = broker_id
        self.pid = pid
        self.channel = channel
        self.addresses: NodeAddresses | None = None
        self.status: int | None = None

    def reap(self, options: int = 0) -> bool:
        """Returns whether the process has ended. `options` are those of `waitpid`."""
        if self.status is None:
            pid, status = os.waitpid(self.pid, options)
            if pid:
                self.status = os.waitstatus_to_exitcode(status)
                self.channel.close()
        return self.status is not None


def _spawn(run: Callable[[], NoReturn]) -> int:
    import multiprocessing

    process = multiprocessing.get_context("spawn").Process(target=run)
    process.start()
    assert process.pid is not None
    return process.pid


def _run_child(
    main: Callable[[NodeConfig], int], config: NodeConfig, parent: int, channel: socket.socket
) -> NoReturn:
    status = FAILURE
    try:
        die_with_parent(parent)
        if cluster_id := channel.recv(_MAX_MESSAGE_BYTES).decode():
            cluster = replace(config.cluster, cluster_id=cluster_id)
            process = replace(config.process, ready_fd=os.dup(channel.fileno()))
            status = main(replace(config, cluster=cluster, process=process))
    except Exception:  # noqa: BLE001 - the root of the process
        traceback.print_exc()
    finally:
        os._exit(status)  # after a fork, the caller's frames belong to the node's process


class FurtherProcesses:
    """Starts the processes on entry, and raises ConfigError. The exit stops them, and waits for their end.

    `main` runs one process, and returns its exit status.
    """

    def __init__(self, config: NodeConfig, main: Callable[[NodeConfig], int]) -> None:
        self._config = config
        self._main = main
        self._children: list[_Child] = []
        self._metadata = MetadataCache()
        self._waits_for: str | None = None
        self._stop_deadline: float | None = None
        self._overdue: list[_Child] = []
        self._have_ended = asyncio.Event()
        self._events = Events("node")

    def __enter__(self) -> Self:
        signal.signal(
            posix.signal.SIGCHLD, signal.SIG_DFL
        )  # an ignored SIGCHLD is inherited, and loses statuses
        network = self._config.network
        uses_tls = network.node_protocol.uses_tls  # a certificate need not name the loopback address
        own = network.advertised_node_listener if uses_tls else local_address(network.node_listener)
        for config in further_configs(self._config, own):
            try:
                self._start(config)
            except OSError as error:
                self.__exit__()
                raise ConfigError(
                    f"--processes: cannot start broker {config.node_id}: {error.strerror}. Run fewer."
                ) from None
        return self

    def __exit__(self, *_: object) -> None:
        self._overdue = self._running_at(self.terminate())
        for child in self._overdue:
            os.kill(child.pid, posix.signal.SIGKILL)
        self._running_at(time.monotonic() + _KILL_TIMEOUT)

    def _running_at(self, deadline: float) -> list[_Child]:
        """Block until all processes have ended, or until `deadline`. Returns those that still run."""
        while True:
            running = [child for child in self._children if not child.reap(posix.os.WNOHANG)]
            if not running or time.monotonic() >= deadline:
                return running
            time.sleep(_REAP_INTERVAL)

    def _start(self, config: NodeConfig) -> None:
        ours, theirs = socket.socketpair()
        run = partial(_run_child, self._main, config, os.getpid(), theirs)
        with theirs:
            pid = self._fork(run, ours) if IS_LINUX else _spawn(run)
        ours.setblocking(False)
        self._children.append(_Child(config.node_id, pid, ours))

    def _fork(self, run: Callable[[], NoReturn], ours: socket.socket) -> int:
        pid: int = posix.os.fork()
        if pid == 0:
            for channel in (ours, *(child.channel for child in self._children)):
                channel.close()
            if self._config.process.ready_fd is not None:
                with contextlib.suppress(OSError):
                    os.close(self._config.process.ready_fd)
            run()
        return pid

    # -- while the node runs ----------------------------------------------------------------------

    async def run(
        self, cluster_id: str, metadata: MetadataCache, started: Callable[[], None], stop: Callable[[], None]
    ) -> None:
        """Let the processes start, and watch them until all have ended.

        Each start calls `started`. The first end calls `stop`.
        """
        self._metadata = metadata
        try:
            async with asyncio.TaskGroup() as group:
                release = group.create_task(self._release(cluster_id))
                watches = [group.create_task(self._watch(child, started, stop)) for child in self._children]
                await asyncio.wait(watches)
                release.cancel()
        finally:
            self._have_ended.set()

    async def _release(self, cluster_id: str) -> None:
        stored = read_meta_properties(LocalStorage(), self._config.metadata_dir)
        if stored is None or stored.level < Level.QUEUES:
            await self._wait_for_level()
        for child in self._children:
            with contextlib.suppress(OSError):  # `_watch` notices the end of the process
                child.channel.send(cluster_id.encode())

    async def _wait_for_level(self) -> None:
        metadata = self._metadata
        while not allows(metadata.image, Level.QUEUES):
            if metadata.image.is_active(self._config.node_id):
                try:
                    require(metadata.image, Level.QUEUES, "--processes")
                except KafkaError as error:
                    if error.message != self._waits_for:
                        self._events.warning("processes.waiting", reason=error.message)
                    self._waits_for = error.message
            await metadata.changed()
        self._waits_for = None

    async def _watch(self, child: _Child, started: Callable[[], None], stop: Callable[[], None]) -> None:
        read = partial(asyncio.get_running_loop().sock_recv, child.channel, _MAX_MESSAGE_BYTES)
        with contextlib.suppress(ConnectionError):  # the process has ended before reading the cluster's id
            while line := await read():
                child.addresses = parse_ready_line(line.decode())
                started()
        child.reap()
        if child.status not in _CLEAN_ENDS:
            self._events.error("process.failed", broker=child.broker_id, status=child.status)
        stop()

    @property
    def have_started(self) -> bool:
        """Whether every further process has reported its addresses."""
        return all(child.addresses for child in self._children)

    @property
    def broker_ids(self) -> list[int]:
        return [child.broker_id for child in self._children]

    def not_serving(self) -> list[str]:
        """A reason for each process that does not serve. The controller fences a process that hangs."""
        if self._waits_for is not None:
            return [self._waits_for]
        return [
            f"broker {child.broker_id} {'does not serve' if child.addresses else 'is starting'}"
            for child in self._children
            if not (child.addresses and self._metadata.image.is_active(child.broker_id))
        ]

    def described(self) -> list[dict[str, object]]:
        """The processes for `/status`. `node` is the address of a process's own HTTP routes."""
        return [
            {
                "node_id": child.broker_id,
                "pid": child.pid,
                "node": child.addresses and str(Address(*child.addresses.node)),
            }
            for child in self._children
        ]

    # -- the end ----------------------------------------------------------------------------------

    def terminate(self) -> float:
        """Ask each process for a controlled shutdown, once. Returns the deadline, in monotonic time."""
        if self._stop_deadline is None:
            self._stop_deadline = time.monotonic() + STOP_TIMEOUT
            for child in self._children:
                if child.status is None:
                    os.kill(child.pid, signal.SIGTERM)
        return self._stop_deadline

    async def ended(self) -> None:
        """Wait for the end of `run`, at most until the deadline of the shutdown."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(self.terminate() - time.monotonic()):
                await self._have_ended.wait()

    def failure(self) -> str | None:
        """The first process that has not ended cleanly, as a reason. Call it after the exit."""
        for number, child in enumerate(self._children, 2):
            name = f"process {number} (broker {child.broker_id})"
            if child in self._overdue:
                return f"{name} has not stopped within {STOP_TIMEOUT:g} s, and was killed"
            if child.status is not None and child.status not in _CLEAN_ENDS:
                how = f"status {child.status}" if child.status > 0 else f"signal {-child.status}"
                return f"{name} has exited with {how}"
        return None
