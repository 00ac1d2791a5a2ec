"""The group coordinator of one broker: routes each group's requests to its shard."""

import asyncio
from collections.abc import Callable, Collection
from functools import partial
from typing import Any, Final, NamedTuple

from coordinator.decision import ShardDecision, TransactionMarker
from coordinator.group.commands import CommitOffsets, Heartbeat, ListedGroup
from coordinator.group.config import GroupConfig
from coordinator.group.consumer.commands import ConsumerHeartbeat, ConsumerHeartbeatReply
from coordinator.group.consumer.config import TimingOf
from coordinator.group.shard import GroupShard
from coordinator.group.topics import KnownTopics
from kafkawire.coordinator_keys import partition_of
from kafkawire.errors import ErrorCode, KafkaError
from kraft.server.broker.coordination.host import OnReply
from kraft.server.broker.coordination.listing import listing
from kraft.server.broker.coordination.runtime import CoordinatorRuntime, RuntimeContext
from kraft.server.broker.groups.group_log import GroupLog
from kraft.server.broker.part import Part
from metadata.configs.share_settings import ShareSettings
from metadata.delta import MetadataDelta
from metadata.image import CONSUMER_OFFSETS, TopicsImage

_NO_PARTITION: Final = -1


class GroupLookups(NamedTuple):
    """Return what the cluster's metadata say now. The defaults stand for a cluster without overrides."""

    timing: TimingOf | None = None
    """The times of a KIP-848 group."""
    share_settings: Callable[[str], ShareSettings] | None = None
    every_topic: Callable[[], TopicsImage] = TopicsImage
    """All known topics, also those that are not published yet."""
    group_version: Callable[[], int] = lambda: 1
    kept_ms: Callable[[str], int | None] = lambda _topic: 0
    """See `KnownTopics`."""


class GroupCoordinator(Part):
    """Coordinates groups.

    `partition_count` returns the size of `__consumer_offsets`, 0 before its creation.
    `on_pending_states` gets the id of a share group that waits for changes at the share coordinator.
    """

    def __init__(
        self,
        config: GroupConfig,
        context: RuntimeContext,
        partition_count: Callable[[], int],
        new_id: Callable[[], str],
        lookups: GroupLookups | None = None,
        on_pending_states: Callable[[str], object] = lambda _group_id: None,
    ) -> None:
        self.config = config
        log = GroupLog(context.clock)
        self.runtime = CoordinatorRuntime(CONSUMER_OFFSETS, self._make_shard, context, self, log.write)
        self._partition_count = partition_count
        self._new_id = new_id
        self._lookups = lookups or GroupLookups()
        self._on_pending_states = on_pending_states
        self.topics = KnownTopics(self._lookups.every_topic, self._lookups.kept_ms)
        """The published topics."""
        self._deleted_meanwhile: dict[int, set[str]] = {}
        self._shards: dict[int, GroupShard] = {}

    def _make_shard(self, index: int, epoch: int) -> GroupShard:
        del epoch
        self._deleted_meanwhile.pop(index, None)
        room = partial(self.runtime.room, index)
        timing = self._lookups.timing
        share_settings = self._lookups.share_settings
        return GroupShard(
            config=self.config,
            new_id=self._new_id,
            topics=self.topics,
            room=room,
            timing=timing,
            held=self._held,
            share_settings=share_settings,
        )

    def _held(self) -> int:
        return sum(shard.classic.held.size for shard in self._shards.values())

    def partition_of(self, group_id: str) -> int:
        """The partition whose leader coordinates the group; -1 while there is no such topic."""
        count = self._partition_count()
        return partition_of(group_id, count) if count else _NO_PARTITION

    def submit[R](
        self, group_id: str, decide: Callable[[GroupShard, float, int], ShardDecision[R]]
    ) -> asyncio.Future[R]:
        """Run a command on the group's shard; see `CoordinatorRuntime.submit`."""
        return self.runtime.submit(self.partition_of(group_id), decide)

    def commit(self, command: CommitOffsets, on_reply: OnReply) -> None:
        """See `GroupShard.commit`, and `CoordinatorRuntime.decide`."""
        index = self.partition_of(command.group_id)
        self.runtime.decide(index, lambda shard, now, now_ms: shard.commit(command, now, now_ms), on_reply)

    def observe[R](self, group_id: str, read: Callable[[GroupShard, float, int], R]) -> asyncio.Future[R]:
        """Read from the group's shard; see `CoordinatorRuntime.observe`."""
        return self.runtime.observe(self.partition_of(group_id), read)

    def heartbeat(self, command: Heartbeat) -> ErrorCode | asyncio.Future[ErrorCode]:
        """See `GroupShard.heartbeat`, and `CoordinatorRuntime.peek`."""
        index = self.partition_of(command.group_id)
        self.runtime.check_contact(index)
        return self.runtime.peek(index, GroupShard.heartbeat, command)

    def check_consumer_protocol(self) -> None:
        """Raise KafkaError(UNSUPPORTED_VERSION) if KIP-848 is turned off."""
        if not self.config.consumer.enabled:
            raise KafkaError(
                ErrorCode.UNSUPPORTED_VERSION,
                "group.coordinator.rebalance.protocols turns KIP-848 off. Use the classic protocol.",
            )
        if not self._lookups.group_version():
            raise KafkaError(
                ErrorCode.UNSUPPORTED_VERSION, "group.version 0 turns KIP-848 off. Use the classic protocol."
            )

    def consumer_heartbeat(self, command: ConsumerHeartbeat) -> asyncio.Future[ConsumerHeartbeatReply]:
        """Handle a KIP-848 heartbeat.

        The member stays alive even while `__consumer_offsets` lacks in-sync replicas.
        """
        self.check_consumer_protocol()
        index = self.partition_of(command.group_id)
        self.runtime.check_contact(index)
        return self.runtime.submit(
            index,
            lambda shard, *now: shard.consumer_heartbeat(command, *now),
            lambda shard, *now: shard.consumer_heartbeat_unwritten(command, *now),
        )

    def complete(self, index: int, marker: TransactionMarker) -> asyncio.Future[None] | None:
        """End a transaction that commits offsets in partition `index`; see `CoordinatorRuntime.complete`."""
        return self.runtime.complete(index, marker)

    async def list(self, states: Collection[str], kinds: Collection[str]) -> list[ListedGroup]:
        """The groups that this broker coordinates. Raises KafkaError(COORDINATOR_LOAD_IN_PROGRESS)."""
        wanted_states = {state.lower() for state in states}
        wanted_kinds = {kind.lower() for kind in kinds}
        return await listing(
            self.runtime, lambda shard, *now: shard.listed(wanted_states, wanted_kinds, *now)
        )

    def is_share(self, group_id: str) -> bool:
        """Whether this broker coordinates a share group of this id."""
        shard = self.runtime.shard(self.partition_of(group_id))
        return shard is not None and shard.is_share(group_id)

    async def delete(self, group_id: str) -> None:
        """Delete a consumer group without members. Raises KafkaError as `GroupShard.delete`."""
        while not await self.submit(group_id, lambda shard, *now: shard.delete(group_id, *now)):
            pass

    # -- metadata and shards ----------------------------------------------------------------------

    async def run(self) -> None:
        """Coordinate, until cancelled."""
        await self.runtime.run()

    def roles_changed(self) -> None:
        """Load and unload shards."""
        self.runtime.reconcile()

    async def close(self) -> None:
        """Unload all shards."""
        self.runtime.close()

    def metadata_changed(self, delta: MetadataDelta) -> None:
        """Apply a metadata change.

        Groups recheck their topics at the next heartbeat, and all local shards remove offsets of deleted
        topics.
        """
        self.topics.changed(delta)
        topics = {topic.name for topic in delta.deleted_topics}
        if not topics:
            return
        for index in self.runtime.indices():
            if not self.runtime.notify(index, lambda shard: shard.topics_deleted(topics)):
                self._deleted_meanwhile.setdefault(index, set()).update(topics)

    def loaded(self, index: int, shard: GroupShard) -> None:
        """See `ShardObserver`. Also removes the offsets of topics that were deleted during the load."""
        self._shards[index] = shard
        shard.topics_deleted(self._deleted_meanwhile.pop(index, set()))

    def unloaded(self, index: int) -> None:
        """See `ShardObserver`."""
        self._shards.pop(index, None)

    def committed(self, index: int, reply: Any) -> None:
        """See `ShardObserver`. The reply is the id of a share group that waits for the share coordinator."""
        del index
        if isinstance(reply, str):
            self._on_pending_states(reply)
