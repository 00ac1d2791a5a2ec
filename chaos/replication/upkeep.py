"""Background work of a simulated broker: ISR updates to the controller, and log syncs."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from chaos.replication.process import Process
from kafkawire.errors import ErrorCode, KafkaError
from kraft.server.broker.replication.isr_updates import alter_partition_item
from logstore.disk.storage import Syncable
from metadata.controller.commands.all_commands import (
    AlterPartition,
    AlterPartitionReply,
    Reply,
)
from replication.isr import IsrChange
from replication.partition import LocalReplica

ISR_TIMEOUT = 0.6
ISR_RETRY = 0.05
SYNC_TAKES = 0.3

Changes = list[tuple[LocalReplica, IsrChange]]


class ModelIsrUpdates:
    """Mirrors `broker.replication.isr_updates` without asyncio. One request is in flight at a time."""

    def __init__(self, process: Process) -> None:
        self._process = process
        self._token = 0
        self._in_flight: Changes = []
        self._backing_off = False

    def pump(self) -> None:
        """Send pending updates, unless a request is in flight."""
        outbox = self._process.outbox
        if not outbox.isr_changes or self._in_flight or self._backing_off:
            return
        changes: Changes = []
        for partition in list(outbox.isr_changes):
            del outbox.isr_changes[partition]
            change = partition.isr_change(self._process.broker_epoch)
            if change is not None:
                changes.append((partition, change))
        if changes:
            self._send(changes)

    def _send(self, changes: Changes) -> None:
        process = self._process
        self._in_flight = changes
        self._token += 1
        token = self._token
        command = AlterPartition(
            process.broker_id,
            process.broker_epoch,
            tuple(alter_partition_item(change) for _, change in changes),
        )
        process.cluster.controller.ask(
            process.broker_id, command, lambda outcome: process.enter(self._on_reply, token, outcome)
        )
        process.later(ISR_TIMEOUT, self._unanswered, token)

    def _unanswered(self, token: int) -> None:
        if token == self._token and self._in_flight:
            for partition, _ in self._in_flight:
                self._process.outbox.want_isr_change(partition)
            self._in_flight = []
            self._backing_off = True
            self._process.later(ISR_RETRY, self._end_backoff)

    def _end_backoff(self) -> None:
        self._backing_off = False

    def _on_reply(self, token: int, outcome: Reply | KafkaError) -> None:
        if token != self._token or not self._in_flight:
            return
        if not isinstance(outcome, AlterPartitionReply):
            self._unanswered(token)
            return
        changes, self._in_flight = self._in_flight, []
        now = self._process.now
        for (partition, change), result in zip(changes, outcome.partitions, strict=True):
            if result.error_code is ErrorCode.NONE:
                partition.isr_changed(change, frozenset(result.isr), result.partition_epoch, now)
            elif result.error_code is not ErrorCode.NEW_LEADER_ELECTED:
                partition.isr_change_refused(change, result.error_code, now)


class Syncs:
    """Mirrors the on-demand syncs of `kraft.server.broker.disks.durability`. One sync runs at a time."""

    def __init__(self, process: Process) -> None:
        self._process = process
        self._under_way: Callable[[], None] | None = None

    def pump(self) -> None:
        """Sync the pending logs, unless a sync is running."""
        outbox = self._process.outbox
        if not outbox.unsynced or self._under_way is not None:
            return
        self._under_way = self._prepare(list(outbox.unsynced))
        outbox.unsynced.clear()
        longest = SYNC_TAKES if self._process.cluster.links.rough else SYNC_TAKES / 30
        takes = longest * self._process.cluster.rng.random() ** 2
        self._process.later(takes + self._process.disk_stall, self._under_way)

    def finish(self, partitions: list[LocalReplica]) -> None:
        """Complete the running sync and then sync these logs, as a broker does before a clean stop."""
        if self._under_way is not None:
            self._under_way()
        self._prepare(partitions)()

    def _prepare(self, partitions: list[LocalReplica]) -> Callable[[], None]:
        ends = {partition: partition.log.end_offset for partition in partitions}
        files = self._process.directories.take_unsynced_directories(partition.log for partition in partitions)
        files += [file for partition in partitions for file in partition.log.files_to_sync()]
        return partial(self._synced, ends, files)

    def _synced(self, ends: dict[LocalReplica, int], files: list[Syncable]) -> None:
        for file in files:
            file.sync()
        self._under_way = None
        self._process.fetchers_synced(self._process.replicas.synced(ends, self._process.now))
