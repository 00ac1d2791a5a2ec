"""Tells a broker's replicas, and the controller, which log directories are full."""

import asyncio
from collections.abc import Callable
from typing import Final

from kraft.server.broker.base import BrokerBase
from kraft.server.broker.disks.reserve import RESERVE_KEY
from kraft.server.broker.part import Part, Stage
from metadata.delta import MetadataDelta
from metadata.disk_use import DiskUse
from metadata.image import INTERNAL_TOPICS
from replication.partition import LocalReplica

REVIEW_INTERVAL: Final = 1.0
"""Seconds between reviews while a directory is full. Logs may move, and the feature level may rise."""


class FullDisks(Part):
    """Applies the measurements of `directories.reserve`."""

    runs_from = Stage.STARTED

    def __init__(self, base: BrokerBase, open_postponed: Callable[[], None]) -> None:
        self._directories = base.directories
        self._reserve = base.directories.reserve
        self._ids = dict(zip(base.directories.paths, base.identity.log_dirs, strict=False))
        self._replicas = base.replicas
        self._configuration = base.configuration
        self._open_postponed = open_postponed
        self._has_full = asyncio.Event()
        self.mark_replicas()

    def tick(self, now: float) -> None:  # noqa: ARG002 - see `Part`
        """Create the logs for which no disk had room, as soon as a log directory is not full."""
        volumes = self._reserve.volumes
        online = self._directories.states.online
        if self._replicas.postponed and not all(volumes[path].is_full for path in online):
            self._open_postponed()

    def disk_use(self) -> tuple[DiskUse, ...]:
        """The report for a heartbeat, without the directories of which nothing is known."""
        volumes = ((self._reserve.volumes[path], directory_id) for path, directory_id in self._ids.items())
        return tuple(
            DiskUse(directory_id, volume.total, volume.free, volume.reserve, volume.is_full)
            for volume, directory_id in volumes
            if (volume.total >= 0 or volume.is_full) and volume.path in self._directories.states.online
        )

    def metadata_changed(self, delta: MetadataDelta) -> None:
        """Follow a dynamic `log.dir.reserve.bytes`."""
        if delta.new.configs is not delta.old.configs:
            self._reserve.configure(self._configuration.current(delta.new, RESERVE_KEY))

    async def run(self) -> None:
        """Review the replicas while a directory is full, until cancelled."""
        while True:
            await self._has_full.wait()
            await asyncio.sleep(REVIEW_INTERVAL)
            self.mark_replicas()

    def mark_replicas(self) -> None:
        """Tell the replicas which of them lie on a full disk now."""
        if any(self._reserve.volumes[path].is_full for path in self._directories.states.online):
            self._has_full.set()
            self._replicas.set_full(self._is_full)
        elif self._has_full.is_set():
            self._has_full.clear()
            self._replicas.set_full(None)

    def _is_full(self, partition: LocalReplica) -> bool:
        """The reserve is kept for the internal topics, so their replicas are full later."""
        volume = self._reserve.volume_of(partition.log.directory)
        return volume.is_exhausted if partition.topic in INTERNAL_TOPICS else volume.is_full
