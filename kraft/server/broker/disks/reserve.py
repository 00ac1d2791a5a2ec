"""Watches the free space of a node's data directories, and keeps a ballast in each.

A directory is *full* while its volume has less free space than the reserve. The ballast is part of the
reserve, and counts as free. Volumes are measured in a thread, more often as they fill, so a write makes no
extra system call. A write that finds no space makes its directory full at once.
"""

import asyncio
import contextlib
import os
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, Final

from kraft.process.clock import Clock
from kraft.process.events import Events
from kraft.server.broker.disks.ballast import Ballast, Write, kind_of
from kraft.server.config.taken_over import OWN_FOLDER
from kraft.server.stepping.disk_threads import in_disk_thread
from logstore.disk.storage import BLOCK, Storage

RESERVE_KEY: Final = "log.dir.reserve.bytes"
AUTOMATIC: Final = -1

_MIB: Final = 1 << 20
FIRST_BALLAST: Final = _MIB
MAX_BALLAST: Final = 64 * _MIB
YOUTH: Final = 300.0
"""Seconds for which a ballast grows to FIRST_BALLAST only, so that short-lived clusters take little space."""
FASTEST_WRITES: Final = 1 << 30
"""Bytes a second. A volume is measured again before writes at this rate could reach the reserve."""
INTERVALS: Final = (0.1, 2.0)
"""The shortest and the longest time between two measurements, in seconds."""
FULL_INTERVAL: Final = 0.25
RAN_OUT_FOR: Final = 1.0
"""Seconds for which a directory is full after a write without space. A quota shows in no measurement."""


def automatic_reserve(total: int) -> int:
    """A twentieth of the volume, from 16 MiB to 1 GiB, and at most a quarter."""
    return min(max(total // 20, 16 * _MIB), 1024 * _MIB, total // 4)


class Volume:
    """One data directory at its last measurement. Sizes are bytes, -1 if unknown."""

    def __init__(self, path: str, ballast: Ballast) -> None:
        self.path = path
        self.ballast = ballast
        self.total = -1
        self.free = -1
        """Usable bytes and the ballast."""
        self.reserve = 0
        self.is_full = False
        self.is_exhausted = False
        """The reserve is used up, and so is half of the ballast."""
        self.is_tight = False
        """Less than three reserves are free, so deleted files are removed at once."""
        self.has_run_out = False
        """A write has found no space since the last measurement. Any thread may set this."""
        self.watcher: tuple[asyncio.AbstractEventLoop, asyncio.Event] | None = None
        """The event loop of the measuring task, and the event for which that task waits."""
        self._full_until = float("-inf")

    def wake(self) -> None:
        """Start the next measurement. Any thread may call."""
        if self.watcher is not None:
            loop, woken = self.watcher
            loop.call_soon_threadsafe(woken.set)

    def take(self, total: int, free: int, setting: int, now: float) -> None:
        """Take a measurement. Writes resume at a quarter above the reserve, so that they do not stutter."""
        if self.has_run_out:
            self.has_run_out = False
            self._full_until = now + RAN_OUT_FOR
        self.total = total
        self.free = free
        self.reserve = automatic_reserve(max(total, 0)) if setting == AUTOMATIC else setting
        needed = self.reserve + self.reserve // 4 if self.is_full else self.reserve
        self.is_full = now < self._full_until or 0 <= free < max(needed, BLOCK)
        self.is_exhausted = self.is_full and 0 <= free < max(self.ballast.full_size // 2, BLOCK)
        self.is_tight = self.is_full or 0 <= free < 3 * self.reserve

    @property
    def interval(self) -> float | None:
        """Seconds until the next measurement; None if only a failed write calls for a measurement."""
        if self.is_full:
            return FULL_INTERVAL
        shortest, longest = INTERVALS
        seconds = min(max((self.free - self.reserve) / FASTEST_WRITES, shortest), longest)
        return seconds if self.total >= 0 else None


class DiskReserve:
    """The reserves of a node's data directories. `setting` is `log.dir.reserve.bytes`.

    The ballasts give way to the writes of a storage that was opened with `make_room`.
    """

    def __init__(
        self, storage: Storage, paths: Sequence[str], clock: Clock, setting: int = AUTOMATIC
    ) -> None:
        self._storage = storage
        self._clock = clock
        self._setting = setting
        self._keeps_ballast_since: float | None = None
        self._events = Events("disk")
        self.volumes = {path: Volume(path, Ballast(storage, path)) for path in paths}
        for volume in self.volumes.values():
            self._take(volume, *self._measure(volume, None))

    def volume_of(self, log_directory: str) -> Volume:
        """The volume of a log, given the log's own directory."""
        return self.volumes[log_directory.rpartition("/")[0]]

    def configure(self, setting: int) -> None:
        """Apply a new `log.dir.reserve.bytes`."""
        if setting != self._setting:
            self._setting = setting
            self._wake_all()

    def keep_ballast(self) -> None:
        """Begin to create the ballasts. Until then, a node that is refused leaves no file."""
        if self._keeps_ballast_since is None:
            self._keeps_ballast_since = self._clock.monotonic()
            self._wake_all()

    def _wake_all(self) -> None:
        for volume in self.volumes.values():
            if volume.total >= 0:
                volume.wake()

    def make_room(self, path: str, size: int) -> bool:
        """See `MakeRoom`."""
        path = os.path.realpath(path)  # `metadata.log.dir` may be another name of a log directory
        roots = {
            os.path.realpath(known_volume.path) + os.sep: known_volume
            for known_volume in self.volumes.values()
        }
        root = max(filter(path.startswith, roots), key=len, default=None)
        if root is None:
            return False
        volume = roots[root]
        kind = kind_of(path.removeprefix(root).replace(os.sep, "/"), size)
        # A copy may be larger than the free space of a disk that has room for records.
        if kind is not Write.COPY and not volume.has_run_out:
            volume.has_run_out = True
            with contextlib.suppress(RuntimeError):  # the event loop has ended
                volume.wake()
        # Only a full directory refuses clients, whose batches would use up the ballast.
        return (volume.is_full or kind is not Write.RECORDS) and volume.ballast.give_way(kind, size)

    async def run(self, on_change: Callable[[], None], *, keeps_ballast: bool = False) -> None:
        """Measure until cancelled. `keeps_ballast` calls `keep_ballast` first.

        `on_change` is called when a directory becomes full, exhausted or tight, or ceases to be.
        """
        if keeps_ballast:
            self.keep_ballast()
        async with asyncio.TaskGroup() as group:
            for volume in self.volumes.values():
                group.create_task(self._watch(volume, on_change))

    async def _watch(self, volume: Volume, on_change: Callable[[], None]) -> None:
        loop = asyncio.get_running_loop()
        woken = asyncio.Event()
        volume.watcher = loop, woken
        if self._take(volume, *self._measure(volume, None)):  # a new directory was missing at first
            on_change()
        while True:
            woken.clear()
            if volume.total >= 0 or volume.has_run_out or volume.is_full:
                measure = partial(self._measure, volume, self._wanted_ballast(volume))
                if self._take(volume, *await in_disk_thread(measure)):
                    on_change()
            if volume.is_full:  # further writes without space bring no news
                await asyncio.sleep(FULL_INTERVAL)
                continue
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(volume.interval):
                    await woken.wait()

    def _wanted_ballast(self, volume: Volume) -> int | None:
        if self._keeps_ballast_since is None or volume.total < 0:
            return None
        is_young = self._clock.monotonic() - self._keeps_ballast_since < YOUTH
        most = max(FIRST_BALLAST, volume.ballast.full_size) if is_young else MAX_BALLAST
        return min(most, volume.reserve // 2)

    def _measure(self, volume: Volume, wanted_ballast: int | None) -> tuple[int, int]:
        """The total and the free bytes. Also resizes the ballast."""
        total, usable = self._storage.space(volume.path)
        if total < 0:
            return -1, -1
        free = usable + volume.ballast.size
        if wanted_ballast is not None and (wanted_ballast != volume.ballast.size or volume.is_full):
            volume.ballast.approach(wanted_ballast, usable)
        return total, free

    def _take(self, volume: Volume, total: int, free: int) -> bool:
        """Take a measurement, and return whether the volume's state has changed."""
        before = volume.is_full, volume.is_exhausted, volume.is_tight
        was_full, was_exhausted, _ = before
        volume.take(total, free, self._setting, self._clock.monotonic())
        if before == (volume.is_full, volume.is_exhausted, volume.is_tight):
            return False
        facts: dict[str, Any] = {"directory": volume.path, "free": free, "reserve": volume.reserve}
        if volume.is_full and not was_full:
            first = _TAKEN_OVER_ADVICE if volume.path.endswith(OWN_FOLDER) else ""
            self._events.warning("disk.full", **facts, advice=first + _FULL_ADVICE)
        elif was_full and not volume.is_full:
            self._events.info("disk.has_room", **facts)
        if volume.is_exhausted and not was_exhausted:
            self._events.error("disk.exhausted", **facts, advice=_EXHAUSTED_ADVICE)
        return True


_TAKEN_OVER_ADVICE: Final = (
    "If Kafka's files are still there, run `kraft-node takeover release`: they hold deleted records' space. "
)
_FULL_ADVICE: Final = (
    "Delete or truncate topics, or add space. Until then, a broker rejects writes to this directory."
)
_EXHAUSTED_ADVICE: Final = "Free space now. A controller stops when its metadata log cannot grow."
