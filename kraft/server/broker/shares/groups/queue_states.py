"""Reads a queue's finished tasks for a mirror, and stores those of a mirror's source."""

from collections.abc import Callable, Mapping
from typing import NamedTuple
from uuid import UUID

from coordinator.group.shard import GroupShard
from coordinator.group.share.group import StoredTopics
from coordinator.share.partition import FINISHED_COUNT
from coordinator.share_state.mirrored import Finished
from coordinator.share_state.values import ACKNOWLEDGED, UNSET, ShareKey, StateWrite, StoredState
from kafkawire.aliases import PartitionName
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.private.queues import FinishedTasks
from kraft.server.broker.shares.context import ShareContext
from kraft.server.broker.shares.state.persister import StatePersister


class StoredTasks(NamedTuple):
    """The finished tasks of a share partition. The offsets belong to the log of `log_epoch`."""

    finished: Finished
    log_epoch: int


class StoredQueue(NamedTuple):
    """A queue at one group epoch. `partitions` lacks the share partitions without a start offset."""

    epoch: int | None
    is_copy: bool
    has_workers: bool
    partitions: dict[PartitionName, StoredTasks]


class QueueStates:
    """The stored states of the queues that this broker coordinates. Methods raise KafkaError."""

    def __init__(self, context: ShareContext, persister: StatePersister) -> None:
        self._context = context
        self._persister = persister

    async def read(self, group_id: str) -> StoredQueue:
        """Read without fencing a leader. A missing queue has no epoch, and counts as a copy."""

        def look(shard: GroupShard, *_: float) -> tuple[StoredQueue, StoredTopics]:
            group = shard.shares.groups.get(group_id)
            if group is None:
                return StoredQueue(None, is_copy=True, has_workers=False, partitions={}), StoredTopics()
            return StoredQueue(group.epoch, group.is_copy, bool(group.members), {}), group.stored

        queue, stored = await self._context.groups.observe(group_id, look)
        names = {
            ShareKey(group_id, UUID(bytes=topic_id), index): (name, index)
            for topic_id, (name, indexes) in stored.initialized.items()
            if self._context.groups.topics.has(name, topic_id)
            for index in indexes
        }
        for name, state in zip(names.values(), await self._persister.peek(list(names)), strict=True):
            if isinstance(state, StoredState):
                if state.start_offset != UNSET:
                    finished = Finished.of_batches(state.start_offset, state.batches)
                    queue.partitions[name] = StoredTasks(finished, state.leader_epoch)
            elif state is not ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
                raise KafkaError(
                    ErrorCode.COORDINATOR_NOT_AVAILABLE, "The share coordinator is not available."
                )
        return queue

    async def finished_tasks(self, group_id: str, is_visible: Callable[[str], bool]) -> list[FinishedTasks]:
        """Answer FINISHED_TASKS.

        A state of an earlier leader is left out. That state may cover records that the log has lost, which
        only the partition's leader can tell.
        """
        found = []
        for (topic, index), (finished, log_epoch) in (await self.read(group_id)).partitions.items():
            partition = self._context.metadata.image.topics.partition(topic, index)
            if partition is not None and partition.leader_epoch == log_epoch and is_visible(topic):
                found.append(FinishedTasks(topic, index, *finished))
        return found

    async def store_ranges(self, wanted: Mapping[ShareKey, Finished]) -> None:
        """Add the ranges to states that were just reset to their start offsets."""
        keys = [key for key, finished in wanted.items() if finished.ranges]
        writes = []
        for key, state in zip(keys, await self._persister.summaries(keys), strict=True):
            if isinstance(state, ErrorCode):
                raise KafkaError(
                    ErrorCode.COORDINATOR_NOT_AVAILABLE, "The share coordinator is not available."
                )
            finished = wanted[key]
            if state.start_offset != finished.start:  # an operator has chosen another start
                continue
            batches = [(first, end - 1, ACKNOWLEDGED, FINISHED_COUNT) for first, end in finished.ranges]
            count = finished.total - finished.start
            writes.append(
                StateWrite(key, state.state_epoch, state.leader_epoch, finished.start, count, batches)
            )
        if not await self._persister.write_all(writes):
            raise KafkaError(ErrorCode.COORDINATOR_NOT_AVAILABLE, "The share coordinator is not available.")
