"""Finds the space that a takeover needs, and asks each disk's guard whether writes are admitted after it."""

import os
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final, NamedTuple

from kraft.server.broker.disks.ballast import Ballast
from kraft.server.broker.disks.reserve import RESERVE_KEY, Volume
from kraft.server.config import NodeConfig
from kraft.server.takeover.directories import KafkaDirectory, nearest_existing
from kraft.server.takeover.linking import needed_space, try_link
from kraft.server.takeover.logs import KafkaLog
from kraft.server.takeover.model import TakeoverError
from logstore.disk.storage import LocalStorage

LINK_TRIAL: Final = "kraft-node-link-trial"
"""A second name of a segment, for a moment. Kafka ignores unknown files in a log directory."""
_SPARE_BYTES: Final = 4 << 20
"""For the metadata and the checkpoints of a directory."""
_DAY_MS: Final = 86_400_000
_SHORTEST_SPAN_MS: Final = 3_600_000
"""A burst of a few seconds says little about a day."""


class Disk(NamedTuple):
    """The directories on one file system. Sizes are bytes."""

    paths: Sequence[Path]
    logs: Sequence[KafkaLog]
    copied: Sequence[KafkaLog]
    """The logs that cannot be linked."""
    needed: int
    room: int | None
    """What clients can write after the takeover, until the guard rejects writes. None if unknown."""

    def without(self, folders: Iterable[Path]) -> Disk:
        """The disk without the logs that the node leaves behind."""
        left = set(folders)
        logs, copied = (
            [log for log in known if log.folder not in left] for known in (self.logs, self.copied)
        )
        return self._replace(logs=logs, copied=copied)

    @property
    def daily_bytes(self) -> int:
        """Kafka's rate of writes, estimated from the times of the records that it has kept."""
        logs = [log for log in self.logs if log.first_ms > 0]
        end_ms = max((log.last_ms for log in logs), default=0)
        return sum(log.size * _DAY_MS // max(end_ms - log.first_ms, _SHORTEST_SPAN_MS) for log in logs)


def measure_disks(
    config: NodeConfig, directories: Sequence[KafkaDirectory], *, tries_links: bool
) -> list[Disk]:
    """Raises TakeoverError if a disk has too little room. Raises OSError.

    With `tries_links`, the caller must have the directories exclusively.
    """
    by_device: dict[int, list[KafkaDirectory]] = {}
    for directory in directories:
        by_device.setdefault(nearest_existing(directory.path).stat().st_dev, []).append(directory)
    disks = []
    for device, sharing in by_device.items():
        copied = [
            log
            for directory in sharing
            for log in directory.logs
            if not (_try_link(log, directory.path) if tries_links else log.folder.stat().st_dev == device)
        ]
        needed = sum(_SPARE_BYTES + sum(map(needed_space, directory.logs)) for directory in sharing)
        needed += sum(log.size for log in copied)
        paths = [directory.path for directory in sharing]
        logs = [log for directory in sharing for log in directory.logs]
        disks.append(Disk(paths, logs, copied, needed, _room(config, paths[0], needed, copied)))
    return disks


def _try_link(log: KafkaLog, directory: Path) -> bool:
    trial = directory / LINK_TRIAL
    if os.path.lexists(trial):  # left by a kill
        trial.unlink()
    if is_linked := try_link(log.segments[0].path, trial):
        trial.unlink()
    return is_linked


def _room(config: NodeConfig, directory: Path, needed: int, copied: Sequence[KafkaLog]) -> int | None:
    storage = LocalStorage()
    setting = config.settings[RESERVE_KEY] if config.is_broker else 0
    assert isinstance(setting, int)
    total, free = storage.space(str(nearest_existing(directory)))
    if total < 0:
        return None
    guard = Volume(str(directory), Ballast(storage, str(directory)))
    guard.take(total, max(free - needed, 0), setting, now=0)
    if not guard.is_full:
        return guard.free - guard.reserve
    why = f", since it must copy logs that it cannot link, such as {copied[0].folder}" if copied else ""
    lower = f", or lower {RESERVE_KEY}" if free > needed else ""
    raise TakeoverError(
        f"{directory}: {free >> 20} MiB are free. The takeover needs {needed >> 20} MiB{why}, and the node "
        f"rejects writes below its reserve of {guard.reserve >> 20} MiB. Free some space there{lower}."
    )
