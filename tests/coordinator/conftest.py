"""A coordinator partition on an in-memory log, and a manual clock."""

import itertools
import random
from collections.abc import Callable
from typing import Any

import pytest
from msgspec.structs import replace

from coordinator.checkpoints import LiveRecords
from coordinator.decision import LogRecord, PendingReply, ShardDecision, TransactionMarker
from coordinator.group.commands import (
    CommitOffsets,
    DescribedGroup,
    FetchOffsets,
    Heartbeat,
    JoinGroup,
    LeaveGroup,
    MemberIdentity,
    NewOffset,
    Protocol,
    SyncGroup,
)
from coordinator.group.config import GroupConfig
from coordinator.group.consumer.commands import ConsumerHeartbeat
from coordinator.group.consumer.config import ConsumerGroupConfig, Timing
from coordinator.group.shard import GroupShard
from coordinator.group.topics import KnownTopic, KnownTopics
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.records import ControlType
from logstore.config import LogConfig
from logstore.disk.memory import MemoryStorage
from logstore.log import Log
from metadata.image import PartitionImage
from replication.outbox import PendingWork
from replication.partition import LocalReplica
from replication.settings import ReplicationSettings

NOW_MS = 1_700_000_000_000
TOPIC_ID = b"\x07" * 16


class ManualClock:
    """See `kraft.process.clock.Clock`; moves with `advance` alone."""

    def __init__(self) -> None:
        self.now = 1000.0
        self.now_ms = NOW_MS

    def monotonic(self) -> float:
        return self.now

    def wall_ms(self) -> int:
        return self.now_ms

    def advance(self, seconds: float) -> None:
        self.now += seconds
        self.now_ms += round(seconds * 1000)


class Replica:
    """Broker 0's replica of an internal topic's partition, and its leadership.

    With several replicas, records commit only after `follow` replicates them to broker 1.
    """

    def __init__(
        self,
        topic: str,
        clock: ManualClock,
        *,
        index: int = 0,
        replicas: int = 1,
        config: LogConfig | None = None,
        min_isr: int = 1,
    ) -> None:
        self.storage = MemoryStorage(random.Random(7))
        self.storage.make_directory("/data")
        self.clock = clock
        self.replicas = tuple(range(replicas))
        log = Log.open(self.storage, f"/data/{topic}-{index}", config or LogConfig(), now_ms=clock.wall_ms())
        settings = ReplicationSettings(min_insync_replicas=min_isr)
        self.partition = LocalReplica(topic, (TOPIC_ID, index), log, 0, settings, PendingWork(lambda: None))
        self.epoch = 0
        self._partition_epoch = 0

    def lead(self, isr: tuple[int, ...] | None = None) -> None:
        """Broker 0 is elected, under a new epoch."""
        self.epoch += 1
        self._become(0, self.replicas if isr is None else isr)

    def lose(self) -> None:
        """Broker 1 is elected."""
        self.epoch += 1
        self._become(1, self.replicas)

    def shrink(self, *isr: int) -> None:
        """Set the ISR, keeping the leader."""
        self._become(0, isr)

    def _become(self, leader: int, isr: tuple[int, ...]) -> None:
        self._partition_epoch += 1
        image = PartitionImage(self.replicas, isr, leader, self.epoch, self._partition_epoch)
        self.partition.update(image, lambda _: 1, self.clock.monotonic())

    def follow(self, end: int | None = None) -> None:
        """Let broker 1 fetch and commit all records before `end` (default: the whole log)."""
        end = self.partition.log.end_offset if end is None else end
        now = self.clock.monotonic()
        self.partition.fetched_by(1, 1, self.epoch, end, self.partition.log.latest_epoch, now)

    def expire(self) -> None:
        """Time out requests that waited too long for followers."""
        self.partition.tick(self.clock.monotonic())


MakeReplica = Callable[..., Replica]


@pytest.fixture
def clock() -> ManualClock:
    return ManualClock()


@pytest.fixture
def make_replica(clock: ManualClock) -> MakeReplica:
    """Makes a `Replica`: (topic, index=, replicas=, config=, min_isr=)."""

    def make(topic: str, **options: object) -> Replica:
        return Replica(topic, clock, **options)  # type: ignore[arg-type]

    return make


class Waiting:
    """Holds a command's immediate or deferred reply."""

    def __init__(self) -> None:
        self.replies: list[Any] = []

    @property
    def reply(self) -> Any:
        """The reply, which must have arrived exactly once."""
        (reply,) = self.replies
        return reply

    @property
    def open(self) -> bool:
        return not self.replies


def topic_id(name: str) -> bytes:
    return name.encode().rjust(16, b"\0")


class GroupHost:
    """A group shard run as by its runtime, except that records commit at once.

    `log` holds the written records, from which `reload` builds a new shard. Errors are returned as replies.
    """

    def __init__(self, clock: ManualClock, config: GroupConfig, room: int) -> None:
        self.clock = clock
        self.config = config
        self.room = room
        self.timings: dict[str, Timing] = {}
        self._ids = itertools.count(1)
        self.topics = KnownTopics()
        self.log: list[LogRecord | TransactionMarker] = []
        self.pending_replies: dict[PendingReply, Waiting] = {}
        self.events: list[Any] = []
        self.shard = self.empty_shard()
        self.shard.loaded(clock.now, clock.now_ms)

    def empty_shard(self) -> GroupShard:
        return GroupShard(
            self.config, lambda: f"id{next(self._ids)}", self.topics, lambda: self.room, self.timing
        )

    def timing(self, group_id: str) -> Timing:
        return self.timings.get(group_id) or self.config.consumer.timing(group_id)

    def live_entries(self) -> list[LogRecord | TransactionMarker]:
        """The part of the log that a checkpoint lists."""
        live = LiveRecords()
        for offset, entry in enumerate(self.log):
            if isinstance(entry, LogRecord):
                live.add(replace(entry, offset=offset))
            else:
                live.add_marker(entry, offset)
        return [self.log[offset] for offset in live.offsets()]

    def replayed(self, *, from_checkpoint: bool = False) -> GroupShard:
        """A shard built only from the log."""
        shard = self.empty_shard()
        for entry in self.live_entries() if from_checkpoint else self.log:
            if isinstance(entry, LogRecord):
                shard.replay(entry)
            else:
                shard.replay_marker(entry)
        shard.loaded(self.clock.now, self.clock.now_ms)
        return shard

    def reload(self) -> None:
        """Fail over to another broker, dropping waiting requests."""
        self.pending_replies.clear()
        self.shard = self.replayed()

    def do(self, decide: Callable[..., ShardDecision[Any]], *command: Any) -> Waiting:
        """Run a decision method of this or a similar shard."""
        waiting = Waiting()
        try:
            decision = decide(*command, self.clock.now, self.clock.now_ms)
        except KafkaError as error:
            waiting.replies.append(error.code)
            return waiting
        self.apply(decision, waiting)
        return waiting

    def apply(self, decision: ShardDecision[Any], waiting: Waiting | None = None) -> None:
        waiting = waiting or Waiting()
        self.events += decision.events
        for record in decision.records:
            producer = decision.producer
            written = LogRecord(
                record.key,
                record.value,
                self.clock.now_ms,
                len(self.log),
                producer.producer_id if producer else -1,
                producer.producer_epoch if producer else -1,
                producer is not None,
            )
            self.log.append(written)
            self.shard.replay(written)
        if isinstance(decision.reply, PendingReply):
            self.pending_replies[decision.reply] = waiting
        else:
            waiting.replies.append(decision.reply)
        for deferred in decision.deferred_replies:
            self.pending_replies.pop(deferred.pending_reply).replies.append(deferred.reply)

    def end_transaction(self, kind: ControlType, producer_id: int) -> None:
        marker = TransactionMarker(kind, producer_id, 0, 0)
        self.log.append(marker)
        self.shard.replay_marker(marker)

    def tick(self) -> None:
        for decision in self.shard.tick(self.clock.now, self.clock.now_ms):
            if decision is not None:
                self.apply(decision)

    def pass_time(self, seconds: float, *, step: float = 0.5) -> None:
        """Let time go by, in steps, as a runtime would see it."""
        end = self.clock.now + seconds
        while self.clock.now < end:
            self.clock.advance(min(step, end - self.clock.now))
            self.tick()

    # -- commands ---------------------------------------------------------------------------------

    def join(self, member_id: str = "", group_id: str = "g", **fields: Any) -> Waiting:
        protocols = fields.pop("protocols", {"range": b""})
        values: dict[str, Any] = {
            "instance_id": None,
            "client_id": "app",
            "client_host": "/10.0.0.1",
            "session_timeout_ms": 10_000,
            "rebalance_timeout_ms": 60_000,
            "protocol_type": "consumer",
            "protocols": tuple(Protocol(name, data) for name, data in protocols.items()),
        }
        return self.do(self.shard.join, JoinGroup(group_id, member_id, **{**values, **fields}))

    def enter(self, **fields: Any) -> tuple[str, Waiting]:
        """Join as a new member: get a member id, then rejoin with it."""
        first = self.join(**fields).reply
        assert first.error is ErrorCode.MEMBER_ID_REQUIRED
        return first.member_id, self.join(first.member_id, **fields)

    def sync(self, member_id: str, generation: int, group_id: str = "g", **fields: Any) -> Waiting:
        return self.do(self.shard.sync, SyncGroup(group_id, generation, member_id, **fields))

    def heartbeat(self, member_id: str, generation: int, instance_id: str | None = None) -> ErrorCode:
        command = Heartbeat("g", generation, member_id, instance_id)
        try:
            return self.shard.heartbeat(command, self.clock.now)
        except KafkaError as error:
            return error.code

    def leave(self, *members: tuple[str, str | None], group_id: str = "g") -> Any:
        identities = tuple(MemberIdentity(*each) for each in members)
        return self.do(self.shard.leave, LeaveGroup(group_id, identities)).reply

    def commit(self, topic: str = "t", partition: int = 0, offset: int = 1, **fields: Any) -> Any:
        metadata = fields.pop("metadata", "")
        group_id = fields.pop("group_id", "g")
        offsets = (NewOffset(topic, partition, offset, 0, metadata),)
        reply = self.do(self.shard.commit, CommitOffsets(group_id, offsets, **fields)).reply
        return reply[0] if isinstance(reply, tuple) else reply

    def committed(self, topic: str = "t", partition: int = 0, group_id: str = "g", **fields: Any) -> int:
        """The committed offset, -1 if there is none."""
        command = FetchOffsets(group_id, ((topic, (partition,)),), **fields)
        ((_, (found,)),) = self.shard.fetch(command, self.clock.now, self.clock.now_ms)
        return found.offset

    def describe(self, group_id: str = "g") -> DescribedGroup:
        return self.shard.describe(group_id, self.clock.now, self.clock.now_ms)

    # -- KIP-848 groups ---------------------------------------------------------------------------

    def set_topics(self, **partitions: int) -> None:
        """Set the existing topics and their partition counts, without deleting any state."""
        for name, count in partitions.items():
            self.topics.put(KnownTopic(name, topic_id(name), count))
        self.topics.version += 1

    def beat(self, member_id: str, epoch: int, group_id: str = "g", **fields: Any) -> Any:
        """A heartbeat of a KIP-848 group; `owned` is a list of (topic name, partition)."""
        owned = fields.pop("owned", None)
        if owned is not None:
            fields["owned"] = frozenset((topic_id(name), number) for name, number in owned)
        command = ConsumerHeartbeat(group_id, member_id, epoch, **fields)
        return self.do(self.shard.consumer_heartbeat, command).reply

    def come(self, member_id: str, topics: tuple[str, ...] | None = ("t",), **fields: Any) -> Any:
        """Join a KIP-848 group."""
        return self.beat(
            member_id, 0, **{"topics": topics, "owned": [], "rebalance_timeout_ms": 30_000, **fields}
        )

    # -- scenes -----------------------------------------------------------------------------------

    def settle(self, **fields: Any) -> tuple[str, int]:
        """Form a stable group of one member; return its member and generation."""
        member_id, joining = self.enter(**fields)
        generation = joining.reply.generation
        synced = self.sync(member_id, generation, assignments={member_id: b"all"})
        assert synced.reply.error is ErrorCode.NONE
        return member_id, generation


@pytest.fixture
def make_groups(clock: ManualClock) -> Callable[..., GroupHost]:
    """Makes a `GroupHost` with a size limit for a decision's records.

    Takes `GroupConfig` keywords, with `consumer` as a dictionary. Rebalances begin without a delay.
    """

    def make(room: int = 1_000_000, **fields: Any) -> GroupHost:
        fields["consumer"] = ConsumerGroupConfig(
            **{"assignment_interval_ms": 0, **fields.pop("consumer", {})}
        )
        return GroupHost(clock, GroupConfig(**{"initial_rebalance_delay_ms": 0, **fields}), room)

    return make


@pytest.fixture
def groups(make_groups: Callable[..., GroupHost]) -> GroupHost:
    """Groups that do not wait for more members before their first rebalance."""
    return make_groups()
