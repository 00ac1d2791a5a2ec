"""Stops partitions for a promotion, and reports them and the lasting problems to the controller."""

import asyncio
from contextlib import suppress
from typing import Final
from uuid import UUID

from msgspec.structs import replace

from kafkawire.errors import KafkaError
from kafkawire.private.mirrors import MirrorProblem, MirrorState, ProblemKind
from kafkawire.steps import Steps
from kraft.server.backoff import Backoff
from kraft.server.broker.metadata.barrier import MetadataBarrier
from kraft.server.broker.mirrors.context import MirrorContext
from kraft.server.broker.mirrors.copies import Copies
from logstore.disk.storage import StorageError, StorageFullError
from logstore.log import QueuedAppend
from metadata.controller.commands.mirror_commands import PartitionReport, ReportMirrorPartitions
from metadata.first_ids import counts_producers_from_zero
from metadata.levels import Level, allows
from replication.leader import LeaderRole
from replication.mirrors.stopping import append_stop_markers, is_stop_replicated
from replication.partition import LocalReplica

REPORTS_PER_COMMAND: Final = 1000
FIRST_PAUSE: Final = 0.02
LONGEST_PAUSE: Final = 1.0


class Reports:
    """The reports of one mirror. Each round derives them from the logs, so a lost reply needs no memory."""

    def __init__(self, context: MirrorContext, mirror: str, copies: Copies) -> None:
        self.problems: list[MirrorProblem] = []
        self._context = context
        self._mirror = mirror
        self._copies = copies
        self._stopping: list[LocalReplica] = []
        self._queued: dict[LocalReplica, QueuedAppend] = {}
        """The markers that have waited for a roll. The next round reports their error, if any."""
        self._changed = asyncio.Event()

    def update(self) -> None:
        """Follow the published metadata."""
        self._stopping = [
            replica
            for topic, state in self._context.image.topics.of_mirror(self._mirror)
            if state.state is MirrorState.STOPPING
            for replica in self._context.led(topic)
            if replica.index not in state.stop_offsets
        ]
        if self._stopping:
            self._changed.set()

    async def run(self) -> None:
        """Report until cancelled."""
        backoff = Backoff(FIRST_PAUSE, LONGEST_PAUSE)
        while True:
            with suppress(TimeoutError):
                async with asyncio.timeout(backoff.next()):
                    await self._changed.wait()
                    backoff.reset()
            self._changed.clear()
            if self._stopping and not self._has_level_12 and not await self._knows_producer_ids():
                continue
            reports = [*await self._context.base.turns.finish(self._stop()), *self._failures()]
            if reports:
                with suppress(KafkaError):  # no controller is active just now
                    await self._context.command(
                        ReportMirrorPartitions(self._mirror, tuple(reports[:REPORTS_PER_COMMAND]))
                    )

    @property
    def _has_level_12(self) -> bool:
        """Whether all replicas obey `replication.mirrors.promoted`, and go on after missed tombstones."""
        return allows(self._context.image, Level.CHECKED_BACKUPS)

    async def _knows_producer_ids(self) -> bool:
        """Let a cluster that has had no producer allocate its first ids, which decide on the last marker.

        The active controller may be of an earlier release, and count from 0.
        """
        base = self._context.base
        if not self._context.image.next_producer_id:
            with suppress(KafkaError):  # no controller is active just now
                await MetadataBarrier(base.identity.node_id, base.metadata, base.controller).catch_up()
        return bool(self._context.image.next_producer_id)

    def _failures(self) -> list[PartitionReport]:
        """The lasting problems that the metadata lack."""
        reports = []
        for replica, copy in self._copies.by_replica.items():
            state = replica.settings.mirrored
            if state is None or copy.failure is None or not copy.is_current:
                continue
            if copy.failure is ProblemKind.MISSED_TOMBSTONES and self._has_level_12:
                is_stored = replica.index in state.missed_tombstones
            else:
                is_stored = replica.index in state.failures
            if not is_stored:
                reports.append(_report(replica, failure=copy.failure))
        return reports

    def _stop(self) -> Steps[list[PartitionReport]]:
        """Append the missing markers. Returns a report for each partition whose markers are committed."""
        base = self._context.base
        reports = []
        problems = []
        resets_producers = counts_producers_from_zero(self._context.image) and not self._has_level_12
        earlier = self._queued
        self._queued = {}
        for replica in self._stopping:
            state = replica.settings.mirrored
            if state is None or state.stopped_ms is None or not isinstance(replica.role, LeaderRole):
                continue
            try:
                queued = earlier.get(replica)
                if queued is not None:
                    if not queued.busy.is_over:
                        self._queued[replica] = queued
                        continue
                    queued.result()
                stop_offset = append_stop_markers(
                    replica, state.stopped_ms, base.clock.monotonic(), resets_producers=resets_producers
                )
            except (KafkaError, StorageFullError) as error:
                detail = f"the promotion cannot write its markers: {error}"
                problems.append(MirrorProblem(ProblemKind.UNWRITABLE, detail, replica.topic, replica.index))
            except StorageError as error:
                base.on_failure(error)
            else:
                if isinstance(stop_offset, QueuedAppend):
                    self._queued[replica] = stop_offset
                elif isinstance(stop_offset, int) and is_stop_replicated(replica):
                    reports.append(self._stop_report(replica, stop_offset))
            yield
        self.problems = problems
        return reports

    def _stop_report(self, replica: LocalReplica, stop_offset: int) -> PartitionReport:
        log = replica.log
        stores_end = allows(self._context.image, Level.DAMAGED_RANGES)
        return replace(
            _report(replica),
            stop_offset=stop_offset,
            log_start=log.start_offset if self._has_level_12 else 0,
            log_end=log.end_offset if stores_end else None,
        )


def _report(replica: LocalReplica, failure: ProblemKind | None = None) -> PartitionReport:
    return PartitionReport(UUID(bytes=replica.key[0]), replica.index, replica.leader_epoch, failure=failure)
