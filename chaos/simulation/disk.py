"""An in-memory disk with latency, which can lose power in the middle of a write."""

import contextlib
from collections import deque
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Any

from chaos.simulation.paused_jobs import PAUSABLE_SHARE, JobPauses, PausableJob
from chaos.simulation.paused_jobs import PowerLossError as PowerLossError  # noqa: PLC0414
from chaos.simulation.unsynced_names import UnsyncedNames
from chaos.simulation.virtual_time import Randomness, Scheduler
from kraft.server.quorum.storage.disk import DiskJob
from logstore.disk.memory import MemoryFile, MemoryStorage
from logstore.disk.storage import File, StorageError

Done = Callable[[StorageError | None], None]


class PowerLossStorage(MemoryStorage):
    """A MemoryStorage that can lose power after a given number of operations.

    A power loss also undoes unsynced changes of names; see `unsynced_names`.
    """

    def __init__(self, rng: Randomness) -> None:
        super().__init__(rng)
        self._operations_left: int | None = None
        self._names = UnsyncedNames()
        self._is_renaming = False

    def lose_power_after(self, operations: int) -> None:
        """Allow `operations` more operations, then raise PowerLossError."""
        self._operations_left = operations

    def crash(self) -> None:
        self._names.lose_power(self._draw_kept_names)
        self._files = self._names.files()
        self._directories = self._names.directories()
        for inode in self._files.values():
            inode.named = True
        super().crash()

    def _draw_kept_names(self, changes: int) -> int:
        """None, all or some of a directory's unsynced changes."""
        kind = self._rng.randrange(3)
        return self._rng.randrange(changes + 1) if kind == 2 else kind * changes

    def kill(self) -> None:
        self._operations_left = None
        super().kill()

    def replace(self) -> None:
        """Replace the disk with an empty disk."""
        self.kill()
        for name in self.list(""):
            self.remove_directory(name)

    def write(self, path: str, inode: Any, position: int, data: bytes) -> None:
        self._count()
        super().write(path, inode, position, data)

    def truncate(self, path: str, inode: Any, size: int) -> None:
        self._count()
        super().truncate(path, inode, size)

    def sync(self, path: str, inode: Any) -> None:
        self._count()
        super().sync(path, inode)

    def open(self, path: str, *, create: bool = False) -> MemoryFile:
        is_new = path not in self._files
        file = super().open(path, create=create)
        if is_new:
            self._names.created(path, self._files[path])
        return file

    def make_directory(self, directory: str) -> bool:
        is_new = super().make_directory(directory)
        if is_new:
            self._names.created_directory(directory)
        return is_new

    def rename(self, old: str, new: str) -> None:
        if self._is_renaming:  # a directory moves in one step
            super().rename(old, new)
            return
        self._count()
        self._is_renaming = True
        try:
            super().rename(old, new)
        finally:
            self._is_renaming = False
        self._names.renamed(old, new)

    def remove(self, path: str) -> None:
        self._count()
        if path in self._files and not self._is_renaming:
            self._names.removed(path)
        super().remove(path)

    def remove_directory(self, directory: str) -> None:
        existed = directory in self._directories
        super().remove_directory(directory)
        if existed:
            self._names.removed(directory)

    def write_text_atomically(self, path: str, text: str, *, durable: bool = True) -> None:
        super().write_text_atomically(path, text, durable=durable)
        if durable:
            self.sync_directory(path.rpartition("/")[0])

    def sync_directory(self, directory: str) -> None:
        self._count()
        if directory in self._directories:
            self._names.sync(directory)

    def sync_volume(self, directory: str) -> Callable[[File], bool] | None:
        covers = super().sync_volume(directory)
        self.settle_names(directory)
        return covers

    def settle_names(self, directory: str = "") -> None:
        """Make all names in and below a directory durable, as the kernel does after a while."""
        for path in self._directories:
            if not directory or f"{path}/".startswith(f"{directory}/"):
                self._names.sync(path)

    def remove_for_good(self, path: str) -> None:
        """Remove a file or directory from outside. No power loss brings it back."""
        (self.remove_directory if path in self._directories else self.remove)(path)
        if (parent := path.rpartition("/")[0]) in self._directories:
            self._names.sync(parent)

    def _count(self) -> None:
        if self._operations_left is not None and not self._is_renaming:
            self._operations_left -= 1
            if self._operations_left < 0:
                raise PowerLossError

    def contents(self, directory: str = "") -> dict[str, bytes]:
        """A backup of every file, by path."""
        copied: dict[str, bytes] = {}
        for name in self.list(directory):
            path = f"{directory}/{name}" if directory else name
            below = self.contents(path)
            if below or self.list(path):
                copied |= below
            elif path in self._files:
                file = self.open(path)
                copied[path] = file.read_at(0, file.size())
        return copied

    def put_back(self, copied: Mapping[str, bytes]) -> None:
        """Restore a backup, removing all other files."""
        self.replace()
        for path, content in copied.items():
            self.make_directory(path.rpartition("/")[0])
            file = self.open(path, create=True)
            file.write_at(0, content)
            file.sync()
            file.close()
        self.settle_names()


@dataclass(slots=True)
class DiskConditions:
    """A disk's latency: `delay` seconds per operation, drawn uniformly, plus `stall`."""

    delay: tuple[float, float] = (0.0003, 0.003)
    stall: float = 0.0


@dataclass(slots=True)
class _Job:
    work: DiskJob
    done: Done
    begun: bool = False
    error: StorageError | None = None
    thread: PausableJob | None = None


class SimulatedDisk:
    """Runs operations in order, each with a delay.

    Bytes reach the storage at the start or end of the delay. With `pauses`, a job may also stop between its
    file operations, and go on later.
    """

    pauses: JobPauses | None = None

    def __init__(
        self, scheduler: Scheduler, rng: Randomness, storage: PowerLossStorage, conditions: DiskConditions
    ) -> None:
        self._scheduler = scheduler
        self._rng = rng
        self.storage = storage
        self.conditions = conditions
        self._jobs: deque[_Job] = deque()
        self._lifetime = 0

    def run(self, work: DiskJob, done: Done) -> None:
        """Do `work` later, then call `done`."""
        self._jobs.append(_Job(work, done))
        if len(self._jobs) == 1:
            self._begin()

    def crash(self, *, power_lost: bool) -> None:
        """Drop queued work. Work in progress may complete partially.

        A power loss also discards unsynced bytes.
        """
        self._lifetime += 1
        job = self._jobs[0] if self._jobs else None
        self._jobs.clear()
        if job is not None and job.thread is not None and job.thread.is_paused:
            job.thread.kill()
        elif job is not None and not job.begun:
            self.storage.lose_power_after(self._rng.randrange(0, 12))
            # The process is dead and cannot receive the disk error.
            with contextlib.suppress(PowerLossError, StorageError):
                job.work()
        if power_lost:
            self.storage.crash()
        else:
            self.storage.kill()

    def _begin(self) -> None:
        delay = self._rng.uniform(*self.conditions.delay) + self.conditions.stall
        if self._rng.random() < 0.5:
            self._do(self._jobs[0])
        self._scheduler.call_at(self._scheduler.time() + delay, self._finish, self._lifetime)

    def _finish(self, lifetime: int) -> None:
        if lifetime != self._lifetime:
            return
        job = self._jobs[0]
        if not job.begun:
            self._do(job)
        elif job.thread is not None and job.thread.is_paused:
            job.thread.go_on()
        if self.pauses is not None and job.thread is not None and job.thread.is_paused:
            self._scheduler.call_at(
                self._scheduler.time() + self.pauses.draw_seconds(), self._finish, lifetime
            )
            return
        self._jobs.popleft()
        if self._jobs:
            self._begin()
        job.done(job.error)

    def _do(self, job: _Job) -> None:
        job.begun = True
        if self.pauses is not None and self.pauses.rng.random() < PAUSABLE_SHARE:
            job.thread = PausableJob(partial(self._work, job), self.storage, self.pauses)
            job.thread.go_on()
        else:
            self._work(job)

    def _work(self, job: _Job) -> None:
        try:
            job.work()
        except StorageError as error:
            job.error = error
