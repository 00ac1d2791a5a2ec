"""Collects a broker's state, traffic and disks."""

import asyncio
from enum import IntEnum
from operator import attrgetter
from typing import Final

from msgspec.structs import astuple

from kraft.server.broker.broker import BrokerServer
from kraft.server.broker.disks.stray_census import StrayLog
from kraft.server.broker.monitoring.traffic import TopicTraffic
from kraft.server.metrics.catalogue import BrokerMetrics, TrafficMetrics, metrics_of
from kraft.server.metrics.exposition import Exposition
from metadata.delta import MetadataDelta
from metadata.image import BrokerState

DISK_TIMEOUT: Final = 1.0
"""Seconds to wait for the free space. A hanging disk must not hide the other metrics."""
_TRAFFIC: Final = {
    field: metrics_of(TrafficMetrics)[field.upper()] for field in TopicTraffic.__struct_fields__
}


class _State(IntEnum):
    """Kafka's `BrokerState`."""

    STARTING = 1
    RECOVERY = 2
    RUNNING = 3
    PENDING_CONTROLLED_SHUTDOWN = 6


class BrokerCollector:
    """Collects a broker's own metrics. Changes of ISRs count from the collector's creation."""

    def __init__(self, broker: BrokerServer) -> None:
        self._broker = broker
        self._context = broker.context
        self._shrinks = 0
        self._expands = 0
        self._space: asyncio.Future[dict[str, tuple[int, int]]] | None = None
        self._strays: asyncio.Future[dict[str, list[StrayLog]]] | None = None
        broker.on_published.append(self._count_isr_changes)

    def _count_isr_changes(self, delta: MetadataDelta) -> None:
        for change in delta.partitions:
            if change.old is not None and change.new.leader == self._context.node_id:
                self._shrinks += len(change.new.isr) < len(change.old.isr)
                self._expands += len(change.new.isr) > len(change.old.isr)

    async def __call__(self, out: Exposition) -> None:
        out.add(BrokerMetrics.SERVING, self._broker.serving)
        out.add(BrokerMetrics.STATE, self._state())
        out.add(BrokerMetrics.APPLIED_OFFSET, self._context.metadata.image.offset)
        out.add(BrokerMetrics.ISR_SHRINKS, self._shrinks)
        out.add(BrokerMetrics.ISR_EXPANDS, self._expands)
        out.add(BrokerMetrics.CUT_PUSHES, self._context.telemetry.cut_pushes)
        await self._traffic(out)
        await self._directory_states(out)
        await self._disks(out)
        await self._reserves(out)

    def _state(self) -> _State:
        own = self._context.metadata.image.brokers.get(self._context.node_id)
        if own is None or own.epoch != self._context.controller.broker_epoch:
            return _State.RUNNING if self._broker.has_started else _State.STARTING
        if own.state is BrokerState.SHUTTING_DOWN:
            return _State.PENDING_CONTROLLED_SHUTDOWN
        return _State.RUNNING if self._broker.has_started else _State.RECOVERY

    async def _traffic(self, out: Exposition) -> None:
        traffic = self._context.traffic
        out.add(TrafficMetrics.FETCH_CONVERSIONS, 0)
        for field, metric in _TRAFFIC.items():
            out.add(metric, sum(map(attrgetter(field), (traffic.others, *traffic.by_name.values()))))
            await out.pause()
        rows = ((f'topic="{name}"', astuple(counts)) for name, counts in traffic.by_name.copy().items())
        await out.add_rows(tuple(_TRAFFIC.values()), rows)

    async def _reserves(self, out: Exposition) -> None:
        directories = self._context.log_directories
        for path in directories.states.online:
            volume = directories.reserve.volumes[path]
            out.add(BrokerMetrics.LOG_DIR_RESERVE, volume.reserve, path)
            out.add(BrokerMetrics.LOG_DIR_FULL, volume.is_full, path)
            out.add(BrokerMetrics.LOG_DIR_BALLAST, volume.ballast.size, path)
        if self._strays is None or self._strays.done():
            self._strays = asyncio.ensure_future(directories.stray_logs())
        await asyncio.wait([self._strays], timeout=DISK_TIMEOUT)
        if self._strays.done():
            for path, strays in self._strays.result().items():
                out.add(BrokerMetrics.STRAY_LOGS, len(strays), path)
                out.add(BrokerMetrics.STRAY_BYTES, sum(stray.size for stray in strays), path)

    async def _directory_states(self, out: Exposition) -> None:
        states = self._context.log_directories.states
        offline = 0
        out.add(BrokerMetrics.OFFLINE_LOG_DIRS, len(states.offline))
        out.add(BrokerMetrics.CORDONED_LOG_DIRS, len(states.cordoned))
        out.add(BrokerMetrics.LOG_DIR_MOVES, len(self._context.log_moves))
        for path in states.paths:
            out.add(BrokerMetrics.LOG_DIR_OFFLINE, path in states.offline, path)
            out.add(BrokerMetrics.LOG_DIR_CORDONED, path in states.cordoned, path)
        async for chunk in out.chunks(self._context.replicas.topics.partitions() if states.offline else ()):
            offline += sum(self._context.node_id in entry.partition.offline for entry in chunk)
        out.add(BrokerMetrics.OFFLINE_REPLICAS, offline)

    async def _disks(self, out: Exposition) -> None:
        directories = self._context.log_directories
        if self._space is None or self._space.done():
            self._space = asyncio.get_running_loop().run_in_executor(
                None, lambda: {path: directories.space(path) for path in directories.states.online}
            )
        await asyncio.wait([self._space], timeout=DISK_TIMEOUT)
        if self._space.done():
            for path, (size, usable) in self._space.result().items():
                if size >= 0:
                    out.add(BrokerMetrics.LOG_DIR_SIZE, size, path)
                    out.add(BrokerMetrics.LOG_DIR_USABLE, usable, path)
