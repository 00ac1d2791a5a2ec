"""Runs the queued changes of a broker's logs (`logstore.changes`), with a thread for each job.

A log with queued changes has exactly one task. The task runs each change's own code on the event loop, and
waits for the change's jobs. So the jobs of one log never overlap, and a log whose disk hangs holds up nothing
but its own task and one thread. Only small appends share a thread, that of their directory's
`DirectoryWriter`.
"""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any, Final

from kraft.server.broker.disks.append_threads import DirectoryWriter
from kraft.server.broker.disks.log_directories import LogDirectories
from kraft.server.broker.disks.log_names import parent_of
from kraft.server.broker.disks.stalls import StallDetector
from kraft.server.stepping.disk_threads import in_disk_thread
from kraft.server.stepping.log_waits import until_ready
from kraft.server.stepping.owned_tasks import OwnedTasks
from logstore.changes import ChangeKind, FileWork
from logstore.disk.storage import StorageError, Syncable
from logstore.steps import BlockingCall
from replication.partition import LocalReplica
from replication.replicas import Replicas

LARGE_APPEND_BYTES = 256 * 1024
"""The size from which a thread always writes an append. A smaller write costs less than the way there."""
CHANGES_AT_ONCE: Final = 4
"""Changes that run at a time in one log directory, apart from appends."""
APPENDS_AT_ONCE: Final = 4
"""Large appends that run at a time in one log directory. They never wait for the rolls of other logs."""


class ChangeRunner:
    """Serves the logs of `replicas`. `sync_file` syncs a file of the log in the given directory."""

    def __init__(
        self,
        replicas: Replicas,
        directories: LogDirectories,
        stalls: StallDetector,
        sync_file: Callable[[Syncable, str], Awaitable[None]],
        on_failure: Callable[[BaseException], None],
    ) -> None:
        self._replicas = replicas
        self._directories = directories
        self._stalls = stalls
        self._sync_file = sync_file
        self._tasks = OwnedTasks(on_failure)
        self._running: set[LocalReplica] = set()
        self._failure: StorageError | None = None
        """The error that the broker does not survive."""
        paths = directories.states.paths
        self._room_for_changes = {path: asyncio.Semaphore(CHANGES_AT_ONCE) for path in paths}
        self._room_for_appends = {path: asyncio.Semaphore(APPENDS_AT_ONCE) for path in paths}
        self._writers = {path: DirectoryWriter(path, stalls) for path in paths}

    def serve(self, replica: LocalReplica) -> None:
        """Run all further changes of a replica's log."""
        replica.log.serve(partial(self._start, replica), LARGE_APPEND_BYTES)

    def write_before_appends(self, path: str, work: Callable[[], None]) -> None:
        """Have a log directory's writer do a short write. A StorageError counts as a failure of the disk."""
        call = BlockingCall(work)
        self._tasks.start(self._check_write(call, self._writers[path].write(call)))

    async def _check_write(self, call: BlockingCall[None], written: Awaitable[None]) -> None:
        await written
        with self._directories.states.tolerating(), contextlib.suppress(FileNotFoundError):
            return call.result

    async def until_idle(self) -> None:
        """Return at a moment at which no log has a queued change. Raises StorageError."""
        while waits := [busy for replica in self._replicas if (busy := replica.log.busy()) is not None]:
            for busy in waits:
                await until_ready(busy)
        if self._failure is not None:
            raise self._failure

    def _start(self, replica: LocalReplica) -> None:
        log = replica.log
        log.changes.is_disk_stuck = self._writers[parent_of(log.directory)].is_stuck
        if replica not in self._running:
            self._running.add(replica)
            self._tasks.start(self._run_queue(replica))

    async def _run_queue(self, replica: LocalReplica) -> None:
        log = replica.log
        try:
            while (kind := log.changes.next_kind) is not None:
                with self._directories.states.tolerating():
                    if kind is ChangeKind.APPEND:
                        await self._run_next(replica, self._run_append)
                    else:
                        async with self._room_for_changes[parent_of(log.directory)]:
                            await self._run_next(replica, self._run_file_work)
                    if not log.changes.blocks_appends:
                        self._replicas.resume_after_change(replica)
        except StorageError as error:
            self._failure = error
            raise
        finally:
            self._running.remove(replica)

    async def _run_next(
        self, replica: LocalReplica, run: Callable[[LocalReplica, FileWork[Any]], Awaitable[None]]
    ) -> None:
        log = replica.log
        try:
            for job in log.changes.jobs_of_next():
                if isinstance(job, FileWork):
                    await run(replica, job)
                else:
                    await self._sync_file(job, log.directory)
        except StorageError as error:
            log.fail(str(error))
            raise

    async def _run_append(self, replica: LocalReplica, job: FileWork[Any]) -> None:
        path = parent_of(replica.log.directory)
        if job.is_small_append:
            await self._writers[path].write(job)
        else:
            async with self._room_for_appends[path]:
                await self._run_file_work(replica, job)

    async def _run_file_work(self, replica: LocalReplica, job: FileWork[Any]) -> None:
        watched = self._stalls.begin(parent_of(replica.log.directory))
        try:
            with self._directories.file_jobs.running((replica.topic, replica.index), job) as locked_job:
                await in_disk_thread(locked_job, counts_progress=True)
        finally:
            self._stalls.end(watched)
