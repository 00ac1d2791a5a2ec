"""The shell of share groups: carries out, at the share coordinator, what a group's records say is owed.

1. The group coordinator commits a record that names the partitions to initialize or delete.
2. This module sends the commands to the share coordinators.
3. The group coordinator commits that the work is done.

A new group coordinator finds the record of step 1, and goes on. One group's changes run one after another.

The two logs lose records independently. A leader that finds no state therefore asks the group coordinator,
which makes the state again if the group's record says that the state exists.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Collection, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from typing import Final, NamedTuple
from uuid import UUID

from msgspec.structs import replace

from coordinator.group.consumer.members import JOINING
from coordinator.group.share.commands import ShareHeartbeat, ShareHeartbeatReply, StateWork
from coordinator.group.topics import KnownTopic
from coordinator.share_state.formats import key_of, name_of
from coordinator.share_state.values import UNSET, ShareKey
from kafkawire.aliases import TopicIdPartition
from kafkawire.errors import ErrorCode, KafkaError
from kraft.process.events import Events
from kraft.server.broker.monitoring.high_watermarks import HighWatermarks, OffsetRange
from kraft.server.broker.shares.context import RESTORE, ShareContext
from kraft.server.broker.shares.state.coordinator import DELETE, INITIALIZE, RESET
from kraft.server.broker.shares.state.persister import StatePersister
from kraft.server.transport.errors import PeerError
from kraft.server.transport.messages import CallResult
from metadata.image import CONSUMER_OFFSETS, SHARE_GROUP_STATE

JOIN_WAIT: Final = 1.0
"""Seconds for which a joining member waits for the initialization of its partitions."""
FIRST_PAUSE: Final = 0.1
LONGEST_PAUSE: Final = 5.0
RESTORE_TIMEOUT: Final = 10.0
_LOGGED_ID: Final = 300


class ShareOffset(NamedTuple):
    """The position of a share group in a partition. UNSET stands for an unknown value."""

    start_offset: int = UNSET
    leader_epoch: int = 0
    lag: int = UNSET
    error: ErrorCode = ErrorCode.NONE


class ShareGroupService:
    """The share groups that this broker coordinates. Methods raise KafkaError as `ShareGroups` does."""

    def __init__(self, world: ShareContext, states: StatePersister) -> None:
        self._world = world
        self._groups = world.groups
        self._states = states
        self._ends = HighWatermarks(world.replicas, world.peer)
        self._workers: dict[str, asyncio.Task[None]] = {}
        self._locks: dict[str, asyncio.Lock] = {}
        self._lock_users: Counter[str] = Counter()
        self._events = Events("groups")

    # -- members ----------------------------------------------------------------------------------

    async def heartbeat(self, command: ShareHeartbeat) -> ShareHeartbeatReply:
        """Handle a heartbeat. The first member of a group gets its partitions with its first reply."""
        reply = await self._beat(command)
        if not reply.has_work:
            return reply
        worker = self.work_off(command.group_id)
        if command.epoch == JOINING and (await asyncio.wait([worker], timeout=JOIN_WAIT))[0]:
            with suppress(KafkaError):  # the member meets the error again with its next heartbeat
                return await self._beat(replace(command, epoch=reply.epoch))
        return reply

    def _beat(self, command: ShareHeartbeat) -> asyncio.Future[ShareHeartbeatReply]:
        runtime, index = self._groups.runtime, self._groups.partition_of(command.group_id)
        runtime.check_contact(index)
        return runtime.submit(
            index,
            lambda shard, *now: shard.shares().heartbeat(command, *now),
            lambda shard, now, _: shard.shares().heartbeat_unwritten(command, now),
        )

    # -- offsets ----------------------------------------------------------------------------------

    async def offsets(self, group_id: str, partitions: Sequence[TopicIdPartition]) -> list[ShareOffset]:
        """The start offset and the lag in each partition."""
        keys = [ShareKey(group_id, UUID(bytes=topic_id), index) for topic_id, index in partitions]
        states = await self._states.summaries(keys)
        ranges = await self._ranges(
            [key for key, state in zip(partitions, states, strict=True) if not isinstance(state, ErrorCode)]
        )
        offsets = []
        for key, state in zip(partitions, states, strict=True):
            if isinstance(state, ErrorCode):
                is_missing = state is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
                offsets.append(ShareOffset() if is_missing else ShareOffset(error=state))
                continue
            lag, stored = UNSET, ranges.get(key)
            if stored is not None and state.start_offset != UNSET:
                unfinished = stored[1] - state.start_offset - max(state.delivery_complete_count, 0)
                lag = max(0, min(unfinished, stored[1] - stored[0]))
            offsets.append(ShareOffset(state.start_offset, state.leader_epoch, lag))
        return offsets

    async def _ranges(self, keys: Sequence[TopicIdPartition]) -> dict[TopicIdPartition, OffsetRange | None]:
        by_leader: dict[int, list[TopicIdPartition]] = {}
        for key in keys:
            if (partition := self._world.metadata.image.topics.partition(*key)) is not None:
                by_leader.setdefault(partition.leader, []).append(key)
        return await self._ends.ask_each(by_leader)

    async def reset(self, group_id: str, offsets: Mapping[KnownTopic, Mapping[int, int]]) -> None:
        """Set the start offsets of an empty group, by topic and partition."""
        async with self._changing(group_id):
            await self._groups.submit(
                group_id, lambda shard, *_: shard.shares().begin_reset(group_id, offsets.items())
            )
            work = StateWork({topic.topic_id: each for topic, each in offsets.items()}, {})
            await self._carry_out(group_id, work, RESET)

    async def delete_offsets(self, group_id: str, topic_ids: Collection[bytes]) -> set[bytes]:
        """Delete an empty group's state in these topics. Returns the topics that had a state."""
        async with self._changing(group_id):
            return await self._delete_state(group_id, topic_ids)

    async def delete(self, group_id: str) -> None:
        """Delete an empty group with its state."""
        async with self._changing(group_id):
            await self._delete_state(group_id, None)
            await self._groups.submit(group_id, lambda shard, *_: shard.shares().delete(group_id))

    async def _delete_state(self, group_id: str, topic_ids: Collection[bytes] | None) -> set[bytes]:
        found: set[bytes] = await self._groups.submit(
            group_id, lambda shard, *_: shard.shares().begin_deletion(group_id, topic_ids)
        )
        await self._settle(group_id)
        return found

    @asynccontextmanager
    async def _changing(self, group_id: str) -> AsyncIterator[None]:
        """Hold the group's lock. A worker finishes what a failed or cancelled change has begun."""
        try:
            async with self._locked(group_id):
                yield
        finally:
            if self._is_owed(group_id):
                self.work_off(group_id)

    @asynccontextmanager
    async def _locked(self, group_id: str) -> AsyncIterator[None]:
        self._lock_users[group_id] += 1
        try:
            async with self._locks.setdefault(group_id, asyncio.Lock()):
                yield
        finally:
            self._lock_users[group_id] -= 1
            if not self._lock_users[group_id]:
                del self._lock_users[group_id], self._locks[group_id]

    # -- lost states ------------------------------------------------------------------------------

    async def report_missing(self, key: ShareKey) -> bool:
        """Tell the group's coordinator, on any broker, of a missing state. Returns whether it exists now."""
        world, name = self._world, name_of(key)
        if (topic := world.metadata.image.topics.get(CONSUMER_OFFSETS)) is None:
            return False
        index = self._groups.partition_of(key.group_id)
        coordinator = topic.partitions[index].leader if 0 <= index < len(topic.partitions) else -1
        with suppress(PeerError, KafkaError):
            if coordinator == world.replicas.local_id:
                return bool((await self.restore(name)).value)
            if (peer := world.peer(coordinator)) is not None:
                return bool((await peer.call(RESTORE, name, timeout=RESTORE_TIMEOUT)).value)
        return False

    async def restore(self, name: bytes) -> CallResult:
        """Answer RESTORE. Nobody knows which tasks were finished, so the group begins at the log start."""
        key = key_of(name)
        group_id = key.group_id
        async with self._locked(group_id):
            stored = await self._groups.observe(group_id, lambda shard, *_: shard.shares().stored(group_id))
            topic = stored.initialized.get(key.topic_id.bytes)
            if topic is None or key.partition not in topic.partitions:
                return CallResult(False)
            await self._world.internal_topics.ensure(SHARE_GROUP_STATE)
            (state,) = await self._states.summaries([key])
            if state is not ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
                return CallResult(not isinstance(state, ErrorCode))
            self._events.warning(
                "share_state.lost", group=group_id[:_LOGGED_ID], topic=topic.name, partition=key.partition
            )
            (code,) = await self._states.change([(INITIALIZE, key, 0)])
            return CallResult(not code)

    # -- owed work --------------------------------------------------------------------------------

    def work_off(self, group_id: str) -> asyncio.Task[None]:
        """The task that works until nothing is owed to the group, or the group's coordinator moves."""
        if group_id not in self._workers:
            self._workers[group_id] = self._states.tasks.start(self._work(group_id))
        return self._workers[group_id]

    def _is_owed(self, group_id: str) -> bool:
        shard = self._groups.runtime.shard(self._groups.partition_of(group_id))
        return shard is not None and shard.is_share(group_id) and shard.shares().stored(group_id).has_work

    async def _work(self, group_id: str) -> None:
        pause = FIRST_PAUSE
        try:
            while self._is_owed(group_id):
                try:
                    async with self._locked(group_id):
                        await self._settle(group_id)
                except KafkaError as error:
                    if pause < LONGEST_PAUSE <= 2 * pause:
                        self._events.warning(
                            "share_state.delayed", group=group_id[:_LOGGED_ID], reason=str(error)
                        )
                if self._is_owed(group_id):
                    await asyncio.sleep(pause)
                    pause = min(2 * pause, LONGEST_PAUSE)
        finally:
            del self._workers[group_id]

    async def _settle(self, group_id: str) -> None:
        work = await self._groups.observe(group_id, lambda shard, *_: shard.shares().work(group_id))
        await self._carry_out(group_id, work, INITIALIZE)

    async def _carry_out(self, group_id: str, work: StateWork, kind: int) -> None:
        """Send the commands, and note the topics that are complete. Raises KafkaError if others remain."""
        commands: list[tuple[int, ShareKey, int | None]] = []
        for topic_id, offsets in work.initialize.items():
            topic = UUID(bytes=topic_id)
            commands += [(kind, ShareKey(group_id, topic, index), start) for index, start in offsets.items()]
        for topic_id, count in work.delete.items():
            topic = UUID(bytes=topic_id)
            commands += [(DELETE, ShareKey(group_id, topic, index), None) for index in range(count)]
        if not commands:
            return
        await self._world.internal_topics.ensure(SHARE_GROUP_STATE)
        codes = await self._states.change(commands)
        await self._states.forget([key for sent, key, _ in commands if sent != INITIALIZE])
        failed = {key.topic_id.bytes for (_, key, _), code in zip(commands, codes, strict=True) if code}
        done = StateWork(
            {key: each for key, each in work.initialize.items() if key not in failed},
            {key: each for key, each in work.delete.items() if key not in failed},
        )
        await self._groups.submit(group_id, lambda shard, *_: shard.shares().finish(group_id, done))
        if failed:
            raise KafkaError(ErrorCode.COORDINATOR_NOT_AVAILABLE, "The share coordinator is not available.")
