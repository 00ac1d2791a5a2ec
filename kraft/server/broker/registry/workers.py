"""Runs jobs in child processes, so that a slow or crashing parser cannot harm the broker."""

import asyncio
import os
import subprocess
import sys
from typing import Final

from coordinator.schemas.errors import Code, RegistryError
from kraft.process.events import Events
from kraft.process.fair_timeout import fair_timeout
from kraft.system import children
from kraft.system.child_exit import watch_exit
from kraft.system.shielding import shielded

CPU_SECONDS: Final = 10.0
WALL_SECONDS: Final = 60.0
MEMORY_BYTES: Final = 1 << 30
IDLE_SECONDS: Final = 60.0
"""Time after which an unused worker ends."""

_PROGRAM: Final = "kraft.server.broker.registry.worker_child"


class _Worker:
    """A running child. Raises OSError if no process can start."""

    def __init__(self) -> None:
        # The node's own variables may hold the cluster's secret.
        environment = {
            name: value for name, value in os.environ.items() if not name.startswith(("KAFKA_", "KRAFT_"))
        }
        environment["PYTHONPATH"] = os.pathsep.join(sys.path)
        command = [sys.executable, "-P", "-m", _PROGRAM, str(CPU_SECONDS), str(MEMORY_BYTES)]
        self._child, self.socket = children.start_with_socket(command, environment, stderr=subprocess.DEVNULL)
        self.socket.setblocking(False)
        self.pid = self._child.pid
        self.ended = watch_exit(self._child)

    async def run(self, job: bytes) -> bytes:
        await asyncio.get_running_loop().sock_sendall(self.socket, len(job).to_bytes(4) + job)
        return await self._read(int.from_bytes(await self._read(4)))

    async def _read(self, size: int) -> bytes:
        data = bytearray()
        while len(data) < size:
            if not (more := await asyncio.get_running_loop().sock_recv(self.socket, size - len(data))):
                raise ConnectionResetError
            data += more
        return bytes(data)

    def kill(self) -> None:
        """End the child with its own children."""
        if self._child.returncode is None:
            children.kill_group(self._child.pid)


class Workers:
    """Has one worker for each job that runs at the same time. The caller limits that number."""

    def __init__(self) -> None:
        self._all: set[_Worker] = set()
        self._idle: dict[_Worker, asyncio.TimerHandle] = {}

    async def run(self, job: bytes) -> bytes:
        """See `jobs.perform`. Raises RegistryError."""
        worker = self._take()
        try:
            async with fair_timeout(WALL_SECONDS, lambda: (worker.pid,)):
                outcome = await worker.run(job)
        except OSError:  # the timeout too
            self._end(worker)
            raise _failure(await shielded(worker.ended)) from None
        except asyncio.CancelledError:
            self._end(worker)
            raise
        self._idle[worker] = asyncio.get_running_loop().call_later(IDLE_SECONDS, self._end, worker)
        return outcome

    def _take(self) -> _Worker:
        while self._idle:
            worker, timer = self._idle.popitem()
            timer.cancel()
            if not worker.ended.done():
                return worker
            self._end(worker)
        try:
            worker = _Worker()
        except OSError as error:
            raise RegistryError(Code.STORE, f"The parser's process cannot start: {error.strerror}.") from None
        self._all.add(worker)
        worker.ended.add_done_callback(lambda _: self._all.remove(worker))
        return worker

    def _end(self, worker: _Worker) -> None:
        if timer := self._idle.pop(worker, None):
            timer.cancel()
        worker.kill()
        worker.socket.close()

    async def close(self) -> None:
        """End all workers. Running jobs fail."""
        for worker in tuple(self._idle):
            self._end(worker)
        for worker in tuple(self._all):
            worker.kill()
            await worker.ended


def _failure(status: int) -> RegistryError:
    Events("registry").warning("registry.parser_ended", status=status)
    if children.was_killed(status):
        return RegistryError(Code.TIMEOUT, "The parser's process has not answered. Try again.")
    limits = f"{CPU_SECONDS:g} s of CPU and {MEMORY_BYTES >> 20} MiB"
    return RegistryError(Code.INVALID_SCHEMA, f"Invalid schema: the parser cannot finish it with {limits}.")
