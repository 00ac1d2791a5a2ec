"""Tells retention which tasks are unfinished, and reports the unfinished tasks that retention deletes.

Each replica applies retention by itself, and may lead later. So each broker asks all share coordinators for
their start offsets before each round. A start offset only rises, unless an operator resets the group, so an
old answer keeps more than a new answer.

A failed task that awaits its dead letter is left to the hold of the dead letters, which ends when those dead
letters wait for the room that only retention can make.
"""

from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from typing import Final, NamedTuple

import msgspec
from msgspec.structs import replace

from coordinator.share_state.commands import StoredStart
from coordinator.share_state.formats import key_of
from coordinator.share_state.values import UNSET
from kafkawire.aliases import TopicIdPartition
from kraft.process.events import Events
from kraft.server.broker.disks.durability import SparedRecords
from kraft.server.broker.shares.context import ShareContext
from kraft.server.broker.shares.leader.manager import SharePartitionManager
from kraft.server.broker.shares.state.persister import StatePersister
from kraft.server.stepping.pace import in_turns
from metadata.configs.share_settings import share_settings
from metadata.image import SHARE_GROUP_STATE
from metadata.levels import Level, allows
from replication.partition import LocalReplica

REMEMBERED_FOR: Final = 86_400.0
"""Seconds after its last deletion for which a share partition's deleted tasks are counted."""
MOST_REMEMBERED: Final = 10_000
"""Limit of the share partitions whose deleted tasks are counted."""
_LOGGED_ID: Final = 300
_EVENTS: Final = Events("shares")


class _Deletions(NamedTuple):
    tasks: int
    last_at: float


class _Progress(msgspec.Struct, frozen=True):
    """See `UnfinishedTasks`. `report` gets a group, its start offset, a replica and the deleted offsets."""

    starts: Mapping[TopicIdPartition, Sequence[StoredStart]]
    is_complete: bool
    report: Callable[[str, int, LocalReplica, range], None]

    def finished_end(self, partition: LocalReplica) -> int:
        if not self.is_complete:
            return 0
        starts = self.starts.get(partition.key, ())
        return max(
            0, min((_kept(partition, start.open_offset, start.log_epoch) for start in starts), default=0)
        )

    def note_deletion(self, partition: LocalReplica, offsets: range) -> None:
        for stored in self.starts.get(partition.key, ()):
            start = _kept(partition, stored.offset, stored.log_epoch)
            self.report(key_of(stored.name).group_id, start, partition, offsets)


def _kept(partition: LocalReplica, offset: int, log_epoch: int) -> int:
    """If the log has lost records, then other records have their offsets, and are not finished."""
    end = partition.log.end_offset_for_epoch(log_epoch).end_offset
    return offset if end < 0 else min(offset, end)


class TaskRetention:
    """The share groups' say in one broker's retention."""

    def __init__(
        self, context: ShareContext, persister: StatePersister, manager: SharePartitionManager
    ) -> None:
        self._context = context
        self._persister = persister
        self._manager = manager
        self._deletions: dict[tuple[str, TopicIdPartition], _Deletions] = {}
        """In the order of their last deletion."""

    async def find_spared(self) -> SparedRecords:
        """The waiting dead letters and the unfinished tasks, for one round of retention."""
        image = self._context.metadata.image
        has_starts = SHARE_GROUP_STATE in image.topics and allows(image, Level.KEPT_TASKS)
        # In this order, the second answer has each waiting dead letter that the first answer has passed.
        progress = await self._find_progress() if has_starts else None
        return replace(await self._manager.resume_dead_letters(), tasks=progress)

    async def _find_progress(self) -> _Progress:
        states = self._context.metadata.image.topics.by_name[SHARE_GROUP_STATE]
        found, is_complete = await self._persister.find_starts()
        if not is_complete and not states.is_restoring:  # a restore reports its own problems
            _EVENTS.warning("share.tasks.unknown", reason="a share coordinator does not reply")
        starts: dict[TopicIdPartition, list[StoredStart]] = defaultdict(list)
        async for stored in in_turns(found, self._context.clock):
            share = key_of(stored.name)
            starts[share.topic_id.bytes, share.partition].append(stored)
        return _Progress(starts, is_complete, self._report)

    def _report(self, group_id: str, start: int, partition: LocalReplica, offsets: range) -> None:
        lost = range(max(start, offsets.start), offsets.stop)
        if not lost or (start == UNSET and self._skips_old_records(group_id)):
            return
        _EVENTS.warning(
            "share.tasks.deleted",
            group=group_id[:_LOGGED_ID],
            topic=partition.topic,
            partition=partition.index,
            offset=lost.start,
            end=lost.stop,
        )
        tasks = self.deleted_tasks(group_id, partition.key) + len(lost)
        self._deletions.pop((group_id, partition.key), None)
        self._deletions[group_id, partition.key] = _Deletions(tasks, self._context.clock.monotonic())
        if len(self._deletions) > MOST_REMEMBERED:
            del self._deletions[next(iter(self._deletions))]

    def _skips_old_records(self, group_id: str) -> bool:
        layers = self._context.configuration.group_layers(self._context.metadata.image, group_id)
        return share_settings(layers).auto_offset_reset == "latest"

    def deleted_tasks(self, group_id: str, key: TopicIdPartition) -> int:
        """The offsets from the group's start offset on that this broker's retention has deleted lately."""
        found = self._deletions.get((group_id, key))
        if found is None or self._context.clock.monotonic() - found.last_at >= REMEMBERED_FOR:
            return 0
        return found.tasks
