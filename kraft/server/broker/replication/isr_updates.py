"""Carries ISR changes from the leaders on this broker to the controller, and the replies back (KIP-497)."""

import asyncio
from collections.abc import Callable
from itertools import islice
from uuid import UUID

from kafkawire.errors import ErrorCode, KafkaError
from kraft.process.events import Events
from kraft.server.broker.cluster.controller_client import ControllerClient
from kraft.server.broker.part import Part, Stage
from metadata.controller.commands.all_commands import (
    AlterPartition,
    AlterPartitionItem,
    AlterPartitionReply,
    AlterPartitionResult,
    IsrMember,
)
from replication.isr import IsrChange, PendingExpand
from replication.leader import LeaderRole
from replication.outbox import PendingWork
from replication.partition import LocalReplica

TIMEOUT = 30.0
MAX_CHANGES = 200
"""Changes per request. Applying the reply to this many takes a few milliseconds."""
MAX_LOGGED = 20
"""Limit of the log lines of one kind for one reply.

After a broker's restart, thousands of ISRs grow at once. Above this limit, one line counts the ISRs that have
become complete, and one line the others that have grown. Further refusals are not logged.
"""


class IsrUpdates(Part):
    """Sends ISR changes. One request is in flight, and new changes are batched meanwhile."""

    runs_from = Stage.STARTED

    def __init__(
        self,
        broker_id: int,
        outbox: PendingWork[LocalReplica],
        controller: ControllerClient,
        monotonic: Callable[[], float],
    ) -> None:
        self._broker_id = broker_id
        self._outbox = outbox
        self._controller = controller
        self._monotonic = monotonic
        self._wake = asyncio.Event()
        self._events = Events("isr")

    def wake(self) -> None:
        """Check for pending ISR changes."""
        self._wake.set()

    async def run(self) -> None:
        """Send changes until cancelled."""
        while True:
            await self._wake.wait()
            self._wake.clear()
            while self._outbox.isr_changes:
                await self._send(self._take())

    def _take(self) -> list[tuple[LocalReplica, IsrChange]]:
        taken = []
        for partition in tuple(islice(self._outbox.isr_changes, MAX_CHANGES)):
            del self._outbox.isr_changes[partition]
            change = partition.isr_change(self._controller.broker_epoch)
            if change is not None:
                taken.append((partition, change))
        return taken

    async def _send(self, changes: list[tuple[LocalReplica, IsrChange]]) -> None:
        if not changes:
            return
        command = AlterPartition(
            self._broker_id,
            self._controller.broker_epoch,
            tuple(alter_partition_item(change) for _, change in changes),
        )
        expanding = {partition for partition, _ in changes if _expands(partition)}
        try:
            reply = await self._controller.call(command, TIMEOUT)
            assert isinstance(reply, AlterPartitionReply)
        except KafkaError as error:
            # The outcome is unknown. The change stays pending, and limits the high watermark, until the
            # metadata or the next reply decide.
            self._events.warning("isr.unanswered", partitions=len(changes), reason=error.code.name)
            for partition, _ in changes:
                self._outbox.want_isr_change(partition)
            await asyncio.sleep(0.05)
            return
        results = list(zip(changes, reply.partitions, strict=True))
        complete = {partition for (partition, _), result in results if _is_complete(partition, result)}
        refused = [partition for (partition, _), result in results if result.error_code is not ErrorCode.NONE]
        expanded = expanding.difference(complete, refused)
        unlogged = set(refused[MAX_LOGGED:])
        if len(complete) > MAX_LOGGED:
            self._events.info("isr.completed", partitions=len(complete))
            unlogged |= complete
        if len(expanded) > MAX_LOGGED:
            self._events.info("isr.expanded", partitions=len(expanded))
            unlogged |= expanded
        for (partition, change), result in results:
            self._apply_result(partition, change, result, is_logged=partition not in unlogged)

    def _apply_result(
        self, partition: LocalReplica, change: IsrChange, result: AlterPartitionResult, *, is_logged: bool
    ) -> None:
        now = self._monotonic()
        if result.error_code is ErrorCode.NONE:
            if is_logged:
                isr = ",".join(str(broker) for broker in result.isr)
                self._events.info("isr.changed", topic=change.topic, partition=change.partition, isr=isr)
            partition.isr_changed(change, frozenset(result.isr), result.partition_epoch, now)
        elif result.error_code is not ErrorCode.NEW_LEADER_ELECTED:
            if is_logged:
                reason = result.error_code.name
                self._events.info(
                    "isr.refused", topic=change.topic, partition=change.partition, reason=reason
                )
            partition.isr_change_refused(change, result.error_code, now)


def _is_complete(partition: LocalReplica, result: AlterPartitionResult) -> bool:
    """Whether the controller has accepted an ISR of all replicas."""
    role = partition.role
    is_accepted = result.error_code is ErrorCode.NONE
    return is_accepted and isinstance(role, LeaderRole) and len(result.isr) == len(role.replicas)


def _expands(partition: LocalReplica) -> bool:
    """Whether the pending ISR change adds replicas. The metadata may settle the change before the reply."""
    return isinstance(partition.role, LeaderRole) and isinstance(partition.role.isr, PendingExpand)


def alter_partition_item(change: IsrChange) -> AlterPartitionItem:
    """Convert an ISR change into an item of AlterPartition."""
    return AlterPartitionItem(
        topic_id=UUID(bytes=change.topic_id),
        partition=change.partition,
        leader_epoch=change.leader_epoch,
        partition_epoch=change.partition_epoch,
        new_isr=tuple(IsrMember(*member) for member in change.members),
        hands_over=change.hands_over,
    )
