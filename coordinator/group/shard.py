"""The group coordinator of one partition of `__consumer_offsets` (Kafka's `GroupCoordinatorShard`).

A shard holds consumer groups of both protocols with their offsets, and share groups.
"""

from collections.abc import Callable, Collection, Iterator, Mapping
from functools import partial
from typing import Any, Final

from msgspec.structs import replace

from coordinator.decision import LogRecord, ShardDecision, TransactionMarker
from coordinator.group.classic.group import ClassicGroup, Empty, Stable
from coordinator.group.classic.groups import ClassicGroups
from coordinator.group.classic.memory import check_growth, member_bytes
from coordinator.group.commands import (
    CommitOffsets,
    DeleteOffsets,
    DescribedGroup,
    DescribedMember,
    FetchedOffsets,
    FetchOffsets,
    Heartbeat,
    JoinGroup,
    JoinReply,
    LeaveGroup,
    LeaveReply,
    ListedGroup,
    MemberIdentity,
    SyncGroup,
    SyncReply,
)
from coordinator.group.config import GroupConfig
from coordinator.group.consumer.commands import (
    ConsumerHeartbeat,
    ConsumerHeartbeatReply,
    DescribedConsumerGroup,
)
from coordinator.group.consumer.config import TimingOf
from coordinator.group.consumer.groups import ConsumerGroupContext
from coordinator.group.consumer.migration import Migration
from coordinator.group.formats import (
    SHARE_KEYS,
    GroupKey,
    OffsetKey,
    decode_group,
    decode_key,
    storable,
)
from coordinator.group.housekeeping import Housekeeping
from coordinator.group.mirrored_offsets import DroppedOffsets, MirrorOffsets, copied_offsets, due_offsets
from coordinator.group.offsets import OffsetRun, Offsets
from coordinator.group.outcome import Effects
from coordinator.group.parts import BYTES_AT_ONCE
from coordinator.group.share.groups import ShareGroupContext, ShareGroups
from coordinator.group.topics import KnownTopics
from kafkawire.aliases import PartitionName
from kafkawire.errors import ErrorCode, KafkaError
from metadata.configs.share_settings import ShareSettings

DEFAULT_ROOM: Final = 1_000_000
"""Somewhat less than the default of `max.message.bytes`."""
DROPPED_AT_ONCE: Final = 100


class GroupShard:
    """The `Shard` of groups.

    `new_id` makes member ids unique, and the broker updates `topics`. `room` returns a decision's byte limit
    (see `size_of`). `timing` returns the times of a KIP-848 group, by default from `config`.
    `held` returns the bytes of the broker's classic members, by default of this shard alone.
    `share_settings` returns the settings of a share group, by default Kafka's defaults.
    """

    def __init__(
        self,
        config: GroupConfig,
        new_id: Callable[[], str],
        topics: KnownTopics | None = None,
        room: Callable[[], int] = lambda: DEFAULT_ROOM,
        timing: TimingOf | None = None,
        held: Callable[[], int] | None = None,
        share_settings: Callable[[str], ShareSettings] | None = None,
    ) -> None:
        self.config = config
        self.classic = ClassicGroups(config, new_id, room)
        self._held = held or self.classic.held_bytes
        topics = topics or KnownTopics()
        self.offsets = Offsets(config, topics)
        consumer = config.consumer
        context = ConsumerGroupContext(consumer, new_id, topics, timing or consumer.timing)
        self.migration = Migration(self.classic, context)
        self.consumer = self.migration.consumer
        self._housekeeping = Housekeeping(
            config, self.classic, self.consumer, self.offsets, self._bytes_at_once
        )
        self._sessions = self.classic.rebalancing.timers
        self._loading = True
        self._topics = topics
        self.shares = ShareGroups(
            ShareGroupContext(topics, config.share_max_size, self._is_consumers, share_settings)
        )

    # -- share groups -----------------------------------------------------------------------------

    def is_share(self, group_id: str) -> bool:
        """Whether a share group has this id."""
        return group_id in self.shares.groups

    def share_members(self) -> dict[str, int]:
        """The number of members of each share group."""
        return {group_id: len(group.members) for group_id, group in self.shares.groups.items()}

    def _is_consumers(self, group_id: str) -> bool:
        return group_id in self.classic.groups or self.consumer.has(group_id) or self.offsets.has(group_id)

    def _refuse_share(self, group_id: str, code: ErrorCode = ErrorCode.GROUP_ID_NOT_FOUND) -> None:
        if self.is_share(group_id):
            raise KafkaError(code, f"Group {group_id} is not a consumer group.")

    # -- Shard ------------------------------------------------------------------------------------

    def replay(self, record: LogRecord) -> None:
        """See `Shard`."""
        key = decode_key(record.key)
        if isinstance(key, OffsetKey):
            self.offsets.replay(key, record)
            self._housekeeping.note_use(key.group_id)
            if record.value is not None and not record.transactional:
                self._ensure(key.group_id)
        elif isinstance(key, GroupKey):
            self._replay_group(key.group_id, record.value)
        elif key.version in SHARE_KEYS:
            self.shares.replay(record)
        else:
            ended = self.consumer.replay(record)
            if ended is not None and self.offsets.has(ended):
                self.classic.ensure(ended)

    def _replay_group(self, group_id: str, value: bytes | None) -> None:
        if value is None:
            self.classic.forget(group_id)
        elif self._loading or group_id not in self.classic.groups:
            self.classic.put(ClassicGroup.from_value(group_id, decode_group(value)))
        else:
            # The record's decision has already updated the group; only members' soft state is newer.
            self.classic.written(group_id)

    def _ensure(self, group_id: str) -> None:
        if not (self.consumer.has(group_id) or self.is_share(group_id)):
            self.classic.ensure(group_id)

    def replay_marker(self, marker: TransactionMarker) -> None:
        """See `Shard`."""
        for group_id in self.offsets.replay_marker(marker):
            self._housekeeping.note_use(group_id)
            self._ensure(group_id)

    def loaded(self, now: float, now_ms: int) -> None:
        """See `Shard`."""
        self._loading = False
        # Offsets alone create a classic group, even if the group's own records are of another type.
        for group_id in tuple(self.classic.groups):
            if self.consumer.has(group_id) or self.is_share(group_id):
                self.classic.forget(group_id)
        sessions_start = now + self.config.takeover_grace
        self.classic.loaded(sessions_start, now_ms)
        self.consumer.loaded(sessions_start)
        self._housekeeping.loaded(now)
        self.shares.loaded(sessions_start)

    def next_deadline(self) -> float:
        """See `Shard`."""
        # Called after every request: comparisons are cheaper than `min`.
        earliest = self._sessions.earliest
        if self.shares.groups:
            earliest = min(earliest, self.shares.next_deadline())
        consumer = self.consumer.next_deadline()
        housekeeping = self._housekeeping.next_deadline()
        if earliest <= consumer and earliest <= housekeeping:
            return earliest
        return consumer if consumer < housekeeping else housekeeping  # noqa: FURB136 - see above

    def tick(self, now: float, now_ms: int) -> Iterator[ShardDecision[Any] | None]:
        """See `Shard`."""
        yield from self.classic.tick(now, now_ms)
        yield from self.consumer.tick(now, now_ms, self._bytes_at_once())
        yield from self.shares.tick(now)
        yield from self._housekeeping.tick(now, now_ms)
        yield from self.consumer.background.tick(now, now_ms)

    def postpone_expiry(self, now: float) -> None:
        """See `ExpiringShard`."""
        self._housekeeping.postpone_expiry(now)

    def resumed(self, now: float) -> None:
        """See `Shard`."""
        self.classic.rebalancing.resumed(self.classic.groups, now)
        self.consumer.resumed(now)
        self.shares.resumed(now)

    # -- members ----------------------------------------------------------------------------------

    def join(self, command: JoinGroup, now: float, now_ms: int) -> ShardDecision[JoinReply]:
        """See `ClassicGroups.join`."""
        self._refuse_share(command.group_id, ErrorCode.INCONSISTENT_GROUP_PROTOCOL)
        command = replace(command, client_id=storable(command.client_id))
        if not self.consumer.has(command.group_id) or self.consumer.is_empty(command.group_id):
            group = self.classic.groups.get(command.group_id)
            known = None if group is None else group.rejoining(command)
            size = member_bytes(command.client_id, command.instance_id, command.protocols)
            self._check_growth(size, 0 if known is None else known.memory(), 1)
        groups = self.migration if self.consumer.has(command.group_id) else self.classic
        decision = groups.join(command, now, now_ms)
        if decision.records or self._is_consumers(command.group_id):
            self._housekeeping.note_use(command.group_id)
        return decision

    def sync(self, command: SyncGroup, now: float, now_ms: int) -> ShardDecision[SyncReply]:
        """See `ClassicGroups.sync`."""
        if self.consumer.has(command.group_id):
            return self.migration.members.sync(command, now, now_ms)
        group = self.classic.groups.get(command.group_id)
        if group is not None and command.member_id == group.leader:
            before = sum(len(member.assignment) for member in group.members.values())
            self._check_growth(sum(map(len, command.assignments.values())), before, len(group.members))
        return self.classic.sync(command, now, now_ms)

    def _check_growth(self, size: int, before: int, members: int) -> None:
        check_growth(size - before, size // members, self._held(), self.config.max_member_bytes)

    def heartbeat(self, command: Heartbeat, now: float) -> ErrorCode:
        """See `ClassicGroups.heartbeat`."""
        if command.group_id in self.consumer.groups:
            return self.migration.members.heartbeat(command, now)
        return self.classic.heartbeat(command, now)

    def leave(self, command: LeaveGroup, now: float, now_ms: int) -> ShardDecision[LeaveReply]:
        """See `ClassicGroups.leave`."""
        if self.consumer.has(command.group_id):
            return self.migration.members.leave(command, now, now_ms)
        return self.classic.leave(command, now, now_ms)

    def consumer_heartbeat(
        self, command: ConsumerHeartbeat, now: float, now_ms: int
    ) -> ShardDecision[ConsumerHeartbeatReply]:
        """See `Migration.heartbeat`."""
        self._refuse_share(command.group_id)
        decision = self.migration.heartbeat(command, now, now_ms)
        if decision.records:
            self._housekeeping.note_use(command.group_id)
        return decision

    def consumer_heartbeat_unwritten(
        self, command: ConsumerHeartbeat, now: float, now_ms: int
    ) -> ConsumerHeartbeatReply | None:
        """See `Migration.heartbeat_unwritten`."""
        return self.migration.heartbeat_unwritten(command, now, now_ms)

    # -- offsets ----------------------------------------------------------------------------------

    def commit(self, command: CommitOffsets, now: float, now_ms: int) -> ShardDecision[tuple[ErrorCode, ...]]:
        """Commit offsets, with an error code for each. An error of the whole request raises KafkaError."""
        if self.consumer.has(command.group_id):
            self.consumer.check_commit(command)
        else:
            self._check_commit(command, now)
        runs, codes = self.offsets.commit(command, now_ms)
        records = _records_of(runs)
        if command.producer is not None or command.retention_ms >= 0:
            return ShardDecision(records, codes, producer=command.producer if records else None)
        return ShardDecision(
            records, codes, replay_all=partial(self._replay_runs, command.group_id, runs, now_ms)
        )

    def _replay_runs(self, group_id: str, runs: list[OffsetRun], now_ms: int, offset: int) -> None:
        """See `ShardDecision.replay_all`. Only a run's first record is decoded, which proves it readable."""
        for run in runs:
            first = run.records[0]
            self.replay(LogRecord(first.key, first.value, now_ms, offset))
            self.offsets.replay_run(group_id, run, offset, now_ms)
            offset += len(run.records)

    def restore(self, command: CommitOffsets, now: float, now_ms: int) -> ShardDecision[None]:
        """Store the saved offsets that the group lacks, while their topic awaits them. Raises as `mirror`."""
        del now
        group_id = command.group_id
        self._refuse_share(group_id)
        missing = tuple(
            saved
            for saved in command.offsets
            if self._topics.awaits_groups(saved.topic)
            and self.offsets.lacks(OffsetKey(group_id, saved.topic, saved.partition))
        )
        runs, codes = self.offsets.commit(CommitOffsets(group_id, missing), now_ms)
        for code in filter(None, codes):
            raise KafkaError(code)
        return ShardDecision(_records_of(runs), None)

    def mirror(self, command: MirrorOffsets, now: float, now_ms: int) -> ShardDecision[bool]:
        """Store the offsets of a mirror's source. The reply is whether the group has moved here.

        Raises KafkaError if the group or an offset's metadata do not fit this cluster.
        """
        del now
        group_id = command.group_id
        self._refuse_share(group_id)
        in_use = self._topics_in_use(group_id) if self._is_consumers(group_id) else lambda _topic: False
        stored = self.offsets.by_topic(group_id)
        pending = self.offsets.pending_of(group_id)
        due, has_moved = due_offsets(command, stored, pending, in_use, now_ms)
        runs, codes = self.offsets.commit(CommitOffsets(group_id, due), now_ms)
        for code in filter(None, codes):
            raise KafkaError(code)
        return ShardDecision(_records_of(runs), has_moved)

    def copied_partitions(self, group_id: str, since_ms: Mapping[str, int]) -> set[PartitionName]:
        """The mirrored partitions in which an idle group may follow a deletion at the source."""
        if (queue := self.shares.groups.get(group_id)) is not None:
            topics = () if queue.members else queue.stored.initialized.values()
            return {(name, index) for name, indexes in topics if name in since_ms for index in indexes}
        if (
            not self.offsets.has(group_id)
            or self.offsets.pending_of(group_id)
            or not self._is_empty(group_id)
        ):
            return set()
        return copied_offsets(self.offsets.by_topic(group_id), since_ms, self._last_leave_ms(group_id))

    def _last_leave_ms(self, group_id: str) -> int:
        """The time at which an empty group lost its last member; -1 if the group never had a member."""
        if self.consumer.has(group_id):
            return self.consumer.empty_since_ms(group_id) or -1
        group = self.classic.groups[group_id]
        return -1 if group.protocol_type is None else group.since_ms

    def drop_copied(self, command: DroppedOffsets) -> ShardDecision[bool]:
        """Follow a deletion at a mirror's source. The reply is False if the offsets need another call.

        A group without any other offset is deleted too. Raises KafkaError for a share group.
        """
        group_id = command.group_id
        out = Effects()
        self._refuse_share(group_id)
        dropped = sorted(self.copied_partitions(group_id, command.since_ms).intersection(command.partitions))
        if dropped and len(dropped) == sum(map(len, self.offsets.by_topic(group_id).values())):
            return self._housekeeping.delete_part(group_id)
        self.offsets.forget([OffsetKey(group_id, *key) for key in dropped[:DROPPED_AT_ONCE]], out)
        return out.decision(len(dropped) <= DROPPED_AT_ONCE)

    def _check_commit(self, command: CommitOffsets, now: float) -> None:
        group = self.classic.groups.get(command.group_id)
        if group is None:
            self._refuse_share(command.group_id)
            # A commit without membership creates an empty group.
            if command.generation >= 0:
                raise KafkaError(
                    ErrorCode.GROUP_ID_NOT_FOUND
                    if command.tells_missing_group
                    else ErrorCode.ILLEGAL_GENERATION
                )
            return
        identity = MemberIdentity(command.member_id, command.instance_id)
        member = group.check_commit(command.generation, identity, transactional=command.producer is not None)
        if member is not None:
            self.classic.committed(group, member, now)

    def fetch(self, command: FetchOffsets, now: float, now_ms: int) -> FetchedOffsets:
        """The committed offsets, -1 for a missing offset or group. A KIP-848 group may raise KafkaError."""
        del now, now_ms
        if self.consumer.has(command.group_id):
            self.consumer.check_fetch(command)
        return self.offsets.fetch(command)

    def delete_offsets(
        self, command: DeleteOffsets, now: float, now_ms: int
    ) -> ShardDecision[tuple[ErrorCode, ...]]:
        """Delete offsets. The reply has an error code for each partition.

        Raises KafkaError: GROUP_ID_NOT_FOUND, NON_EMPTY_GROUP (members whose topics are not known).
        """
        del now, now_ms
        uses_topic = self._topics_in_use(command.group_id)
        out = Effects()
        codes = []
        for topic, partition in command.partitions:
            if uses_topic(topic):
                codes.append(ErrorCode.GROUP_SUBSCRIBED_TO_TOPIC)
                continue
            key = OffsetKey(command.group_id, topic, partition)
            if key in self.offsets:
                self.offsets.forget([key], out)
            codes.append(ErrorCode.NONE)
        return out.decision(tuple(codes))

    def _topics_in_use(self, group_id: str) -> Callable[[str], bool]:
        if self.consumer.has(group_id):
            return self.consumer.topics_in_use(group_id)
        group = self.classic.groups.get(group_id)
        if group is None:
            raise KafkaError(ErrorCode.GROUP_ID_NOT_FOUND)
        if not isinstance(group.state, Empty) and not group.uses_consumer_protocol:
            raise KafkaError(ErrorCode.NON_EMPTY_GROUP)
        return group.uses_topic

    # -- administration ---------------------------------------------------------------------------

    def describe(self, group_id: str, now: float, now_ms: int) -> DescribedGroup:
        """Describe a classic group. An unknown group is "Dead", with GROUP_ID_NOT_FOUND."""
        del now, now_ms
        group = self.classic.groups.get(group_id)
        if group is None:
            return DescribedGroup(group_id, "Dead", error=ErrorCode.GROUP_ID_NOT_FOUND)
        stable = isinstance(group.state, Stable)
        protocol = (group.protocol or "") if stable else ""
        members = tuple(
            DescribedMember(
                member.member_id,
                member.instance_id,
                member.client_id,
                member.client_host,
                member.metadata(group.protocol) if stable else b"",
                member.assignment if stable else b"",
            )
            for member in group.members.values()
        )
        return DescribedGroup(group_id, group.state.name, group.protocol_type or "", protocol, members)

    def describe_consumer(self, group_id: str, now: float, now_ms: int) -> DescribedConsumerGroup:
        """Describe a KIP-848 group. An unknown or classic group gets GROUP_ID_NOT_FOUND."""
        del now, now_ms
        if not group_id:
            return DescribedConsumerGroup(group_id, error=ErrorCode.INVALID_GROUP_ID)
        if self.consumer.has(group_id):
            return self.consumer.describe(group_id)
        # Java's client shows this text even if no group of either type exists.
        reason = (
            "is not a consumer group"
            if group_id in self.classic.groups or self.is_share(group_id)
            else "not found"
        )
        message = f"Group {group_id} {reason}."
        return DescribedConsumerGroup(group_id, error=ErrorCode.GROUP_ID_NOT_FOUND, message=message)

    def listed(
        self, states: Collection[str], kinds: Collection[str], now: float, now_ms: int
    ) -> list[ListedGroup]:
        """List groups, filtered by `states` and `kinds` (lower case) if these are not empty."""
        del now, now_ms
        every = [
            ListedGroup(group.group_id, group.protocol_type or "", group.state.name, "classic")
            for group in self.classic.groups.values()
        ]
        every += self.consumer.listed()
        every += self.shares.listed()
        return [
            listed
            for listed in every
            if (not states or listed.state.lower() in states) and (not kinds or listed.kind in kinds)
        ]

    def delete(self, group_id: str, now: float, now_ms: int) -> ShardDecision[bool]:
        """Delete an empty group.

        The reply is False if its offsets need another call. Raises KafkaError: GROUP_ID_NOT_FOUND,
        NON_EMPTY_GROUP.
        """
        del now, now_ms
        if not self._is_empty(group_id):
            raise KafkaError(ErrorCode.NON_EMPTY_GROUP)
        return self._housekeeping.delete_part(group_id)

    def _is_empty(self, group_id: str) -> bool:
        if self.consumer.has(group_id):
            return self.consumer.is_empty(group_id)
        group = self.classic.groups.get(group_id)
        if group is None:
            raise KafkaError(ErrorCode.GROUP_ID_NOT_FOUND)
        return isinstance(group.state, Empty) and not group.pending

    # -- housekeeping -----------------------------------------------------------------------------

    def topics_deleted(self, topics: Collection[str]) -> None:
        """Schedule the removal of these topics' offsets for the next tick."""
        self._housekeeping.topics_deleted(topics)
        if topics:
            self.shares.topics_deleted()

    def _bytes_at_once(self) -> int:
        return min(BYTES_AT_ONCE, self.classic.room() // 2)


def _records_of(runs: list[OffsetRun]) -> tuple[LogRecord, ...]:
    records: list[LogRecord] = []
    for run in runs:
        records += run.records
    return tuple(records)
