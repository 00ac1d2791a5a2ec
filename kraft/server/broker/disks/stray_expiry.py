"""Removes the stray logs that have been stray for `log.stray.retention.ms`, or are erased (`stray_erasure`).

A stray log may be the only copy of a topic that the controllers have forgotten, so its end must not depend on
a clock that may be wrong. Its age is therefore the time for which a running broker has seen it. Each log
directory keeps these ages in the file `stray-ages`, with a line `SECONDS NAME` for each stray log. The last
line has a checksum, which earlier releases neither write nor read. If the file is lost, unreadable or
corrupt, the ages begin at 0 again.
"""

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Final

from crc32c import crc32c

from kraft.process.events import Events
from kraft.server.broker.base import BrokerBase
from kraft.server.broker.disks.log_directories import LogDirectories
from kraft.server.broker.disks.stray_census import StrayLog
from kraft.server.broker.disks.stray_erasure import IS_ERASED, StrayErasure
from kraft.server.broker.part import Part, Stage
from kraft.server.stepping.disk_threads import in_disk_thread
from kraft.server.transport.server.handlers import Handlers
from logstore.disk.storage import Storage, StorageError
from metadata.levels import Level, allows

AGES_FILE: Final = "stray-ages"
_CHECKSUM: Final = "#crc32c "
CHECK_INTERVAL: Final = 300
"""Seconds between two checks."""


class StrayRemoval(Part):
    """Checks the stray logs regularly, unless they are to be kept for ever."""

    runs_from = Stage.UNFENCED

    def __init__(self, base: BrokerBase) -> None:
        self._base = base
        self._erasure = StrayErasure(base)

    def register(self, handlers: Handlers) -> None:
        """See `Part`."""
        handlers.handle(IS_ERASED, self._erasure.answer)

    async def run(self) -> None:
        """Run until cancelled."""
        base = self._base
        retention = base.configuration.seconds("log.stray.retention.ms")
        expiry = StrayExpiry(base.directories, self._is_needed, self._erasure.is_due)
        while retention >= 0:
            await asyncio.sleep(CHECK_INTERVAL)
            if allows(base.metadata.image, Level.CHECKED_BACKUPS):
                await expiry.check(CHECK_INTERVAL, retention)

    def _is_needed(self, stray: StrayLog) -> bool:
        return stray.reason(self._base.replicas.topics, self._base.identity.node_id) == "needed"


class StrayExpiry:
    """`is_needed` says whether the metadata count on a stray log. Such a log does not age.

    `is_erased` is `StrayErasure.is_due`.
    """

    def __init__(
        self,
        directories: LogDirectories,
        is_needed: Callable[[StrayLog], bool],
        is_erased: Callable[[StrayLog, int], Awaitable[bool]],
    ) -> None:
        self._is_erased = is_erased
        self._directories = directories
        self._is_needed = is_needed
        self._events = Events("log")

    async def check(self, elapsed: int, retention: float) -> None:
        """Add `elapsed` to each age, and remove the logs that have reached `retention`. Both are seconds."""
        for path, strays in (await self._directories.stray_logs()).items():
            try:
                await self._check_directory(path, strays, elapsed, retention)
            except StorageError as error:  # the next check tries again
                self._events.warning("log.stray_kept", directory=path, reason=str(error))

    async def _check_directory(
        self, path: str, strays: list[StrayLog], elapsed: int, retention: float
    ) -> None:
        aging = {stray.directory.rpartition("/")[2]: stray for stray in strays if not self._is_needed(stray)}
        ages = await in_disk_thread(
            partial(_advance_ages, self._directories.storage, path, list(aging), elapsed)
        )
        for name, stray in aging.items():
            # Committed records that a truncation has removed by surprise wait for a person, as a finding.
            has_lost_records = stray.is_truncated_copy and not stray.is_ordered
            has_expired = ages[name] >= retention and not has_lost_records
            is_due = has_expired or await self._is_erased(stray, ages[name])
            if is_due and not self._is_needed(stray):  # the metadata may have changed
                await self._directories.remove_stray(stray)


def _advance_ages(storage: Storage, path: str, names: list[str], elapsed: int) -> dict[str, int]:
    """Store and return the new ages of these stray logs. A log that is seen for the first time has age 0."""
    file = f"{path}/{AGES_FILE}"
    if not names:
        if storage.exists(file):
            storage.remove(file)
        return {}
    text, has_checksum, checksum = (storage.read_text(file) or "").partition(_CHECKSUM)
    if has_checksum and checksum.strip() != str(crc32c(text.encode())):
        text = ""
    lines = (line.partition(" ") for line in text.splitlines())
    known = {name: int(age) + elapsed for age, _, name in lines if age.isdecimal()}
    ages = {name: known.get(name, 0) for name in names}
    text = "".join(f"{age} {name}\n" for name, age in ages.items())
    storage.write_text_atomically(file, f"{text}{_CHECKSUM}{crc32c(text.encode())}\n", durable=False)
    return ages
