"""The shell of share groups: makes the changes at the share coordinator that a group's records announce.

1. The group coordinator commits a record that names the partitions to initialize or delete.
2. This module sends the commands to the share coordinators.
3. The group coordinator commits that the work is done.

A new group coordinator finds the record of step 1, and goes on. One group's changes run one after another.

The two logs lose records independently. A leader that finds no state therefore asks the group coordinator,
which makes the state again if the group's record says that the state exists.
"""

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Callable, Collection, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from typing import Final, NamedTuple
from uuid import UUID

from msgspec.structs import replace

from coordinator.decision import ShardDecision
from coordinator.group.consumer.members import JOINING
from coordinator.group.shard import GroupShard
from coordinator.group.share.commands import ShareHeartbeat, ShareHeartbeatReply, StateChanges
from coordinator.group.topics import KnownTopic
from coordinator.share_state.formats import key_of, name_of
from coordinator.share_state.mirrored import Finished
from coordinator.share_state.values import UNSET, ShareKey
from kafkawire.aliases import TopicIdPartition
from kafkawire.errors import ErrorCode, KafkaError
from kraft.process.events import Events
from kraft.server.backoff import Backoff
from kraft.server.broker.monitoring.high_watermarks import HighWatermarks, OffsetRange
from kraft.server.broker.shares.context import ShareContext
from kraft.server.broker.shares.groups.queue_states import QueueStates
from kraft.server.broker.shares.state.coordinator import COMMANDS_PER_CALL
from kraft.server.broker.shares.state.persister import StatePersister
from kraft.server.stepping.owned_tasks import OwnedTasks
from kraft.server.transport.errors import PeerError
from kraft.server.transport.messages import CallResult
from metadata.image import CONSUMER_OFFSETS, SHARE_GROUP_STATE
from metadata.levels import Level, allows

FORGET: Final = "shares.forget"
"""The call that tells a partition's leader that states were reset or deleted. It carries their names."""
RESTORE: Final = "shares.restore"
"""The call that tells a group's coordinator that a partition's leader has found no state."""
CLAIMERS: Final = "shares.claimers"
"""The call that asks a group's coordinator who may claim locks in a topic. It needs `Level.KEPT_TASKS`."""

JOIN_WAIT: Final = 1.0
"""Seconds for which a joining member waits for the initialization of its partitions."""
FIRST_BACKOFF: Final = 0.1
LONGEST_BACKOFF: Final = 5.0
FORGET_TIMEOUT: Final = 1.0
RESTORE_TIMEOUT: Final = 10.0
CLAIMERS_TIMEOUT: Final = 0.5
_LOGGED_ID: Final = 300


class ShareOffset(NamedTuple):
    """The position of a share group in a partition. UNSET stands for an unknown value."""

    start_offset: int = UNSET
    leader_epoch: int = 0
    lag: int = UNSET
    error: ErrorCode = ErrorCode.NONE


class ShareGroupService:
    """The share groups that this broker coordinates. Methods raise KafkaError as `ShareGroups` does.

    `on_reset` is this broker's own end of FORGET.
    """

    def __init__(
        self,
        context: ShareContext,
        persister: StatePersister,
        tasks: OwnedTasks,
        on_reset: Callable[[list[bytes]], object],
    ) -> None:
        self.states = QueueStates(context, persister)
        self._context = context
        self._groups = context.groups
        self._persister = persister
        self._tasks = tasks
        self._on_reset = on_reset
        self._high_watermarks = HighWatermarks(context.replicas, context.peer)
        self._workers: dict[str, asyncio.Task[None]] = {}
        self._locks: dict[str, asyncio.Lock] = {}
        self._lock_users: Counter[str] = Counter()
        self._events = Events("groups")

    # -- members ----------------------------------------------------------------------------------

    async def heartbeat(self, command: ShareHeartbeat) -> ShareHeartbeatReply:
        """Handle a heartbeat. The first member of a group gets its partitions with its first reply."""
        reply = await self._submit_heartbeat(command)
        if not reply.has_pending:
            return reply
        worker = self.apply_pending(command.group_id)
        if command.epoch == JOINING and (await asyncio.wait([worker], timeout=JOIN_WAIT))[0]:
            with suppress(KafkaError):  # the member meets the error again with its next heartbeat
                return await self._submit_heartbeat(replace(command, epoch=reply.epoch))
        return reply

    def _submit_heartbeat(self, command: ShareHeartbeat) -> asyncio.Future[ShareHeartbeatReply]:
        runtime = self._groups.runtime
        index = self._groups.partition_of(command.group_id)
        runtime.check_contact(index)
        return runtime.submit(
            index,
            lambda shard, *now: shard.shares.heartbeat(command, *now),
            lambda shard, now, _: shard.shares.heartbeat_unwritten(command, now),
        )

    async def find_claimers(self, group_id: str, topic: str) -> list[str] | None:
        """Ask the group's coordinator, on any broker, for `ShareGroups.claimers`. None means no answer."""
        context = self._context
        coordinator = self._coordinator_of(group_id)
        with suppress(PeerError, KafkaError):
            if coordinator == context.node_id:
                return list((await self.claimers(group_id, topic)).value)
            if allows(context.metadata.image, Level.KEPT_TASKS) and (peer := context.peer(coordinator)):
                return list((await peer.call(CLAIMERS, (group_id, topic), timeout=CLAIMERS_TIMEOUT)).value)
        return None

    async def claimers(self, group_id: str, topic: str) -> CallResult:
        """Answer CLAIMERS."""
        found = await self._groups.observe(group_id, lambda shard, *_: shard.shares.claimers(group_id, topic))
        return CallResult(found)

    def _coordinator_of(self, group_id: str) -> int:
        """The id of the broker that coordinates the group, or -1."""
        if (topic := self._context.metadata.image.topics.get(CONSUMER_OFFSETS)) is None:
            return -1
        index = self._groups.partition_of(group_id)
        return topic.partitions[index].leader if 0 <= index < len(topic.partitions) else -1

    # -- offsets ----------------------------------------------------------------------------------

    async def offsets(self, group_id: str, partitions: Sequence[TopicIdPartition]) -> list[ShareOffset]:
        """The start offset and the lag in each partition."""
        keys = [ShareKey(group_id, UUID(bytes=topic_id), index) for topic_id, index in partitions]
        states = await self._persister.summaries(keys)
        ranges = await self._ranges(
            [key for key, state in zip(partitions, states, strict=True) if not isinstance(state, ErrorCode)]
        )
        offsets = []
        for key, state in zip(partitions, states, strict=True):
            if isinstance(state, ErrorCode):
                is_missing = state is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
                offsets.append(ShareOffset() if is_missing else ShareOffset(error=state))
                continue
            lag = UNSET
            stored = ranges.get(key)
            if stored is not None and state.start_offset != UNSET:
                unfinished = stored[1] - state.start_offset - max(state.delivery_complete_count, 0)
                lag = max(0, min(unfinished, stored[1] - stored[0]))
            offsets.append(ShareOffset(state.start_offset, state.leader_epoch, lag))
        return offsets

    async def _ranges(self, keys: Sequence[TopicIdPartition]) -> dict[TopicIdPartition, OffsetRange | None]:
        by_leader: dict[int, list[TopicIdPartition]] = {}
        for key in keys:
            if (partition := self._context.metadata.image.topics.partition(*key)) is not None:
                by_leader.setdefault(partition.leader, []).append(key)
        return await self._high_watermarks.ask_each(by_leader)

    async def reset(self, group_id: str, offsets: Mapping[KnownTopic, Mapping[int, int]]) -> None:
        """Set the start offsets of an empty group, by topic and partition."""
        async with self._changing(group_id):
            await self._groups.submit(
                group_id, lambda shard, *_: shard.shares.begin_reset(group_id, offsets.items())
            )
            changes = StateChanges(
                {topic.topic_id: topic_offsets for topic, topic_offsets in offsets.items()}, {}
            )
            await self._change_states(group_id, changes, is_reset=True)

    async def delete_offsets(self, group_id: str, topic_ids: Collection[bytes]) -> set[bytes]:
        """Delete an empty group's state in these topics. Returns the topics that had a state."""
        async with self._changing(group_id):
            return await self._delete_state(group_id, topic_ids)

    async def delete(self, group_id: str) -> None:
        """Delete an empty group with its state."""
        async with self._changing(group_id):
            await self._delete_state(group_id, None)
            await self._groups.submit(group_id, lambda shard, *_: shard.shares.delete(group_id))

    async def _delete_state(self, group_id: str, topic_ids: Collection[bytes] | None) -> set[bytes]:
        found: set[bytes] = await self._groups.submit(
            group_id, lambda shard, *_: shard.shares.begin_deletion(group_id, topic_ids)
        )
        await self._try_pending(group_id)
        return found

    @asynccontextmanager
    async def _changing(self, group_id: str) -> AsyncIterator[None]:
        """Hold the group's lock. A worker finishes what a failed or cancelled change has begun."""
        try:
            async with self._locked(group_id):
                yield
        finally:
            if self._has_pending(group_id):
                self.apply_pending(group_id)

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

    # -- mirrors ----------------------------------------------------------------------------------

    async def store_copy(
        self,
        group_id: str,
        epoch: int | None,
        tasks: Mapping[KnownTopic, Mapping[int, Finished]],
        *,
        is_copy: bool,
    ) -> None:
        """Replace the finished tasks of an empty group that is still at `epoch`, or still missing."""

        def begin(shard: GroupShard, *_: float) -> ShardDecision[None]:
            shard.shares.check_unchanged(group_id, epoch)
            return shard.shares.begin_reset(group_id, tasks.items(), is_copy=is_copy)

        starts: dict[bytes, dict[int, int]] = {}
        by_key = {}
        for topic, partitions in tasks.items():
            for index, finished in partitions.items():
                starts.setdefault(topic.topic_id, {})[index] = finished.start
                by_key[ShareKey(group_id, UUID(bytes=topic.topic_id), index)] = finished
        async with self._changing(group_id):
            await self._groups.submit(group_id, begin)
            await self._change_states(group_id, StateChanges(starts, {}), is_reset=True)
            await self.states.store_ranges(by_key)

    async def delete_copy(self, group_id: str, epoch: int, topic_ids: Collection[bytes]) -> None:
        """Delete these topics of an empty group that is still at `epoch`. The group goes with the last."""

        def begin(shard: GroupShard, *_: float) -> ShardDecision[set[bytes]]:
            shard.shares.check_unchanged(group_id, epoch)
            return shard.shares.begin_deletion(group_id, topic_ids)

        def finish(shard: GroupShard, *_: float) -> ShardDecision[None]:
            has_topics = bool(shard.shares.stored(group_id).names())
            return ShardDecision((), None) if has_topics else shard.shares.delete(group_id)

        async with self._changing(group_id):
            await self._groups.submit(group_id, begin)
            await self._try_pending(group_id)
            await self._groups.submit(group_id, finish)

    # -- restores ---------------------------------------------------------------------------------

    async def store_restored(self, group_id: str, topic: KnownTopic, tasks: Mapping[int, Finished]) -> None:
        """Give a queue its finished tasks in those partitions of a restored topic that have no state."""
        by_key = {
            ShareKey(group_id, UUID(bytes=topic.topic_id), index): finished
            for index, finished in tasks.items()
        }
        async with self._changing(group_id):
            if not self._groups.topics.awaits_groups(topic.name):
                return
            await self._groups.submit(
                group_id, lambda shard, *_: shard.shares.begin_restore(group_id, topic, tasks)
            )
            starts = {}
            for key, state in zip(by_key, await self._persister.summaries(list(by_key)), strict=True):
                if state is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
                    starts[key.partition] = by_key[key].start
                elif isinstance(state, ErrorCode):
                    raise KafkaError(state, "The share coordinator is not available.")
            # Only a reset ties the offsets to the present leader's log, and not to that of the first epoch.
            await self._change_states(group_id, StateChanges({topic.topic_id: starts}, {}), is_reset=True)
            await self.states.store_ranges(by_key)

    # -- lost states ------------------------------------------------------------------------------

    async def report_missing(self, key: ShareKey) -> bool:
        """Tell the group's coordinator, on any broker, of a missing state. Returns whether it exists now."""
        context = self._context
        name = name_of(key)
        coordinator = self._coordinator_of(key.group_id)
        with suppress(PeerError, KafkaError):
            if coordinator == context.node_id:
                return bool((await self.restore(name)).value)
            if (peer := context.peer(coordinator)) is not None:
                return bool((await peer.call(RESTORE, name, timeout=RESTORE_TIMEOUT)).value)
        return False

    async def restore(self, name: bytes) -> CallResult:
        """Answer RESTORE. Nobody knows which tasks were finished, so the group begins at the log start."""
        key = key_of(name)
        group_id = key.group_id
        async with self._locked(group_id):
            stored = await self._groups.observe(group_id, lambda shard, *_: shard.shares.stored(group_id))
            topic = stored.initialized.get(key.topic_id.bytes)
            if topic is None or key.partition not in topic.partitions:
                return CallResult(False)
            await self._context.internal_topics.ensure(SHARE_GROUP_STATE)
            (state,) = await self._persister.summaries([key])
            if state is not ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
                return CallResult(not isinstance(state, ErrorCode))
            self._events.warning(
                "share_state.lost", group=group_id[:_LOGGED_ID], topic=topic.name, partition=key.partition
            )
            return CallResult(not await self._persister.initialize({key: 0}))

    # -- pending changes --------------------------------------------------------------------------

    def apply_pending(self, group_id: str) -> asyncio.Task[None]:
        """The task that works until the group has no pending change, or the group's coordinator moves."""
        if group_id not in self._workers:
            self._workers[group_id] = self._tasks.start(self._retry_pending(group_id))
        return self._workers[group_id]

    def _has_pending(self, group_id: str) -> bool:
        shard = self._groups.runtime.shard(self._groups.partition_of(group_id))
        return shard is not None and shard.is_share(group_id) and shard.shares.stored(group_id).has_pending

    async def _retry_pending(self, group_id: str) -> None:
        backoff = Backoff(FIRST_BACKOFF, LONGEST_BACKOFF)
        try:
            while self._has_pending(group_id):
                try:
                    async with self._locked(group_id):
                        await self._try_pending(group_id)
                except KafkaError as error:
                    if backoff.is_last_doubling:
                        self._events.warning(
                            "share_state.delayed", group=group_id[:_LOGGED_ID], reason=str(error)
                        )
                if self._has_pending(group_id):
                    await asyncio.sleep(backoff.next())
        finally:
            del self._workers[group_id]

    async def _try_pending(self, group_id: str) -> None:
        changes = await self._groups.observe(
            group_id, lambda shard, *_: shard.shares.pending_changes(group_id)
        )
        await self._change_states(group_id, changes, is_reset=False)

    async def _change_states(self, group_id: str, changes: StateChanges, *, is_reset: bool) -> None:
        """Send the commands, and note the topics that are complete. Raises KafkaError if others remain."""
        starts = {
            ShareKey(group_id, UUID(bytes=topic_id), index): start
            for topic_id, offsets in changes.initialize.items()
            for index, start in offsets.items()
        }
        replaced: dict[ShareKey, int | None] = {
            ShareKey(group_id, UUID(bytes=topic_id), index): None
            for topic_id, count in changes.delete.items()
            for index in range(count)
        }
        if is_reset:
            replaced = {**starts, **replaced}
            starts = {}
        if not starts and not replaced:
            return
        await self._context.internal_topics.ensure(SHARE_GROUP_STATE)
        failed_keys = await self._persister.change(starts, replaced)
        await self._tell_leaders(replaced)
        failed = {key.topic_id.bytes for key in failed_keys}
        done = StateChanges(
            {key: partitions for key, partitions in changes.initialize.items() if key not in failed},
            {key: partitions for key, partitions in changes.delete.items() if key not in failed},
        )
        await self._groups.submit(group_id, lambda shard, *_: shard.shares.finish(group_id, done))
        if failed:
            raise KafkaError(ErrorCode.COORDINATOR_NOT_AVAILABLE, "The share coordinator is not available.")

    async def _tell_leaders(self, keys: Collection[ShareKey]) -> None:
        """Send FORGET. A leader that misses the call is fenced at its next write."""
        by_leader: dict[int, list[bytes]] = {}
        for key in keys:
            partition = self._context.metadata.image.topics.partition(key.topic_id.bytes, key.partition)
            if partition is not None:
                by_leader.setdefault(partition.leader, []).append(name_of(key))
        await asyncio.gather(*(self._tell_leader(*notice) for notice in by_leader.items()))

    async def _tell_leader(self, broker_id: int, names: list[bytes]) -> None:
        with suppress(PeerError, KafkaError):
            for start in range(0, len(names), COMMANDS_PER_CALL):
                part = names[start : start + COMMANDS_PER_CALL]
                if broker_id == self._context.node_id:
                    self._on_reset(part)
                    await asyncio.sleep(0)
                elif (peer := self._context.peer(broker_id)) is not None:
                    await peer.call(FORGET, part, timeout=FORGET_TIMEOUT)
