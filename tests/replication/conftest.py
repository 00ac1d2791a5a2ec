"""A cluster with a real controller, logs, replicas and sessions, in which the test sends every message.

Brokers are numbers. `bench.produce(1)` appends a batch on broker 1. `bench.fetch(2, 1)` is one fetch of
follower 2 from leader 1, with its reply. A record commits with the second fetch, which acknowledges the
first. `bench.alter(1)` sends the ISR changes of broker 1 to the controller. No broker learns of the
controller's decisions before `bench.apply_metadata()`. `bench.log_of(2)` lists (offset, leader epoch) pairs.
"""

import random
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import partial
from types import MappingProxyType
from typing import Any, Final
from uuid import UUID

import pytest

from kafkawire.batches.builder import build_batch
from kafkawire.batches.header import headers
from kafkawire.errors import ErrorCode, KafkaError
from kraft.server.broker.configuration import BrokerConfiguration
from logstore.config import LogConfig
from logstore.disk.memory import MemoryStorage
from logstore.log import Log, LogAppendInfo
from logstore.steps import BlockingCall, LogSteps
from metadata.configs.keys import TOPIC_KEYS, ConfigLayers, resolve
from metadata.controller.commands.all_commands import (
    AlterConfigOp,
    AlterConfigsResource,
    AlterPartition,
    AlterPartitionItem,
    AlterPartitionReply,
    AlterPartitionResult,
    BrokerDisconnected,
    BrokerHeartbeat,
    BrokerHeartbeatReply,
    ConfigAlteration,
    ConfigEntry,
    CreateTopics,
    DeleteTopics,
    ElectionType,
    ElectLeaders,
    IncrementalAlterConfigs,
    IsrMember,
    NewTopic,
    RegisterBroker,
    RegisterBrokerReply,
    ReplicaAssignment,
)
from metadata.controller.decision import ControllerConfig
from metadata.controller.instant import InstantController
from metadata.image import MetadataImage, PartitionImage
from metadata.levels import BROKER_FEATURES
from metadata.records import ConfigResourceType, Endpoint, PeerEndpoint
from replication.fetches.fetch_messages import (
    ReplicaFetchReply,
    StreamFetch,
    decode_fetch,
    decode_reply,
    encode_fetch,
    encode_reply,
)
from replication.fetches.fetcher import ReplicaFetcher
from replication.fetches.sessions import ReplicaSessions
from replication.isr import IsrChange
from replication.leader import LeaderRole
from replication.outbox import PendingWork
from replication.partition import LocalReplica
from replication.replicas import Replicas
from replication.settings import ReplicationSettings

WALL_MS = 1_700_000_000_000
LAG = 10.0

_NOTHING: Final[Mapping[str, str]] = MappingProxyType({})


class Waiter:
    """A waiting produce request, which collects its outcomes (see `DelayedProduce`)."""

    def __init__(self) -> None:
        self.outcomes: list[ErrorCode] = []

    def acknowledged(self, partition: LocalReplica, error: ErrorCode) -> None:
        self.outcomes.append(error)


class Host:
    """In-memory logs (see `LogHost`); `journal` lists the calls in order."""

    def __init__(self, seed: int) -> None:
        self.storage = MemoryStorage(random.Random(seed))
        self.recovery_points: dict[str, int] = {}
        self.high_watermarks: dict[str, int] = {}
        self.journal: list[str] = []

    def open_steps(
        self, topic: str, topic_id: UUID, index: int, config: LogConfig, *, is_counted_on: bool
    ) -> LogSteps[tuple[Log, int]]:
        name = f"{topic}-{index}.{topic_id.hex}"
        self.journal.append(f"open {topic}-{index}")
        self.storage.make_directory(name)
        point = self.recovery_points.get(name, 0)
        opening = BlockingCall(
            partial(Log.open, self.storage, name, config, now_ms=WALL_MS, recovery_point=point)
        )
        yield opening
        return opening.result, self.high_watermarks.get(name, 0)

    def delete(self, log: Log) -> None:
        self.journal.append(f"delete {log.directory.partition('.')[0]}")
        log.close(clean=False)
        self.storage.remove_directory(log.directory)


class Settings:
    """The topic's settings as the image and the broker's file (`static`) have them (see `TopicSettings`)."""

    def __init__(self, broker_id: int, static: Mapping[str, str]) -> None:
        self._static = static
        self._broker = BrokerConfiguration(broker_id, static)

    def log_config(self, image: MetadataImage, topic: str) -> LogConfig:
        values = image.configs.topic(topic)
        of_level = self._broker.log_config(image, topic)
        return LogConfig(
            flush_messages=int(values.get("flush.messages", 2**63 - 1)),
            flush_ms=int(values.get("flush.ms", 2**63 - 1)),
            retention_ms=int(values.get("retention.ms", 604_800_000)),
            cleanup_policy=values.get("cleanup.policy", "delete"),
            delete_retention_ms=int(values.get("delete.retention.ms", 86_400_000)),
            segment_bytes=int(values.get("segment.bytes", 1 << 30)),
            keeps_manifest=of_level.keeps_manifest,
            keeps_entries=of_level.keeps_entries,
            renews_side_files=of_level.renews_side_files,
        )

    def replication_settings(self, image: MetadataImage, topic: str, index: int) -> ReplicationSettings:
        values = image.configs.topic(topic)
        layers = ConfigLayers(values, {}, image.configs.cluster_defaults, self._static)
        min_isr = resolve(TOPIC_KEYS["min.insync.replicas"], layers).value
        assert isinstance(min_isr, int)
        resolved = self._broker.replication_settings(image, topic, index)
        return ReplicationSettings(
            min_insync_replicas=min_isr,
            replica_lag_time_max=LAG,
            sync_before_acknowledging=values.get("flush.messages") == "1",
            syncs_single_copy=self._static.get("log.flush.single.copy.enable") == "true",
            leader_throttle=resolved.leader_throttle,
            follower_throttle=resolved.follower_throttle,
            join_wait=resolved.join_wait,
            mirrored=resolved.mirrored,
            stop_offsets=resolved.stop_offsets,
            promotion=resolved.promotion,
            forgets_copied_producers=resolved.forgets_copied_producers,
        )


@dataclass
class Broker:
    """One process and its disk."""

    broker_id: int
    host: Host
    epoch: int = -1
    static: Mapping[str, str] = field(default_factory=dict)
    replicas: Replicas = field(init=False)
    sessions: ReplicaSessions = field(init=False)
    notified_fetchers: list[ReplicaFetcher] = field(init=False)
    truncated: list[LocalReplica] = field(init=False)
    kept: list[range] = field(init=False)
    """The offsets that were to be set aside before each truncation."""

    def __post_init__(self) -> None:
        self.notified_fetchers = []
        self.truncated = []
        self.kept = []
        outbox: PendingWork[LocalReplica] = PendingWork(
            lambda: None,
            self.truncated.append,
            lambda replica, offset: self.kept.append(range(offset, replica.log.end_offset)),
        )
        settings = Settings(self.broker_id, self.static)
        self.replicas = Replicas(
            self.broker_id,
            self.host,
            settings,
            outbox,
            self.notified_fetchers.append,
            lambda _: None,
            lambda: None,
        )
        self.sessions = ReplicaSessions(1)


@dataclass
class Exchange:
    """One replica fetch: its request and result."""

    request: StreamFetch
    reply: ReplicaFetchReply | None
    content: bytes = b""


class Bench:
    """Unfenced brokers 1 to `count`, without a topic.

    Tests advance `now`. `controllers` and `brokers` hold the static configs.
    """

    def __init__(
        self,
        count: int = 3,
        controllers: Mapping[str, str] = _NOTHING,
        brokers: Mapping[str, str] = _NOTHING,
    ) -> None:
        self.now = 100.0
        self.incarnations = 0
        self.controller = InstantController(
            ControllerConfig("cluster", leader_balance_interval=None, static=controllers),
            random.Random(1),
            self.now,
        )
        numbers = range(1, count + 1)
        self.brokers = {number: Broker(number, Host(number), static=brokers) for number in numbers}
        for number in self.brokers:
            self.register(number)
            self.unfence(number)

    # The controller.

    @property
    def image(self) -> MetadataImage:
        return self.controller.image

    def state(self, index: int = 0) -> PartitionImage:
        return self.image.topics.by_name["t"].partitions[index]

    def register(self, number: int, *, clean: bool = False) -> None:
        self.incarnations += 1
        broker = self.brokers[number]
        if broker.epoch >= 0:
            self.controller.ask(BrokerDisconnected(number, broker.epoch), self.now)
        reply = self.controller.ask(
            RegisterBroker(
                number,
                UUID(int=self.incarnations),
                "cluster",
                (Endpoint("PLAINTEXT", f"b{number}", 9092),),
                PeerEndpoint(f"b{number}", 9093),
                previous_broker_epoch=broker.epoch if clean else -1,
                features=BROKER_FEATURES,
            ),
            self.now,
        )
        assert isinstance(reply, RegisterBrokerReply)
        broker.epoch = reply.broker_epoch

    def heartbeat(self, number: int, **wanted: bool) -> BrokerHeartbeatReply:
        reply = self.controller.ask(
            BrokerHeartbeat(number, self.brokers[number].epoch, self.image.offset, **wanted), self.now
        )
        assert isinstance(reply, BrokerHeartbeatReply)
        return reply

    def unfence(self, *numbers: int) -> None:
        for number in numbers:
            assert not self.heartbeat(number).is_fenced

    def fence(self, *numbers: int) -> None:
        for number in numbers:
            assert self.heartbeat(number, want_fence=True).is_fenced

    def create(
        self, *replicas: tuple[int, ...], name: str = "t", is_applied: bool = True, **configs: object
    ) -> None:
        """A topic with these replicas; configs with underscores for dots."""
        entries = tuple(ConfigEntry(key.replace("_", "."), str(value)) for key, value in configs.items())
        assignments = tuple(ReplicaAssignment(index, brokers) for index, brokers in enumerate(replicas))
        self.controller.ask(
            CreateTopics((NewTopic(name, assignments=assignments, configs=entries),)), self.now
        )
        assert name in self.image.topics
        if is_applied:
            self.apply_metadata()

    def delete_topic(self, name: str = "t") -> None:
        self.controller.ask(DeleteTopics((name,)), self.now)
        assert name not in self.image.topics

    def configure(self, name: str = "t", **configs: object) -> None:
        changes = tuple(
            ConfigAlteration(key.replace("_", "."), AlterConfigOp.SET, str(value))
            for key, value in configs.items()
        )
        resource = AlterConfigsResource(ConfigResourceType.TOPIC, name, changes)
        self.controller.ask(IncrementalAlterConfigs((resource,)), self.now)

    def elect_preferred(self) -> None:
        self.controller.ask(ElectLeaders(ElectionType.PREFERRED, None), self.now)

    # Brokers.

    def apply_metadata(self, *numbers: int) -> None:
        """Let brokers (all if none is named) apply the latest image."""
        for number in numbers or self.brokers:
            self.brokers[number].replicas.apply(self.image, self.now)

    def partition(self, number: int, index: int = 0, name: str = "t") -> LocalReplica:
        return self.brokers[number].replicas.find(name, index)

    def leader(self, number: int, index: int = 0) -> LeaderRole:
        return self.partition(number, index).leads()

    def restart(self, number: int, *, power_lost: bool = False, clean: bool = False) -> None:
        """Start a new process on the same disk. It registers, is unfenced and applies the latest image."""
        host = self.brokers[number].host
        if power_lost:
            host.storage.crash()
        else:
            host.storage.kill()
        epoch = self.brokers[number].epoch
        self.brokers[number] = Broker(number, host, epoch, self.brokers[number].static)
        self.register(number, clean=clean)
        self.unfence(number)
        self.apply_metadata(number)

    # Clients.

    def produce(
        self, number: int, *values: bytes, acks: int = -1, index: int = 0, **producer: Any
    ) -> LogAppendInfo:
        records = [(WALL_MS, None, value) for value in values or (b"v",)]
        batch = bytearray(build_batch(records, **producer))
        return self.partition(number, index).append(memoryview(batch), acks, self.now, WALL_MS)

    def awaiting(self, number: int, appended: LogAppendInfo, timeout: float = 5.0) -> Waiter | None:
        """Wait for the append; None if it is committed already."""
        waiter = Waiter()
        done = self.partition(number).await_commit(appended.last_offset + 1, self.now + timeout, waiter)
        return None if done else waiter

    def log_of(self, number: int, index: int = 0) -> list[tuple[int, int]]:
        """(base offset, epoch) of every batch in a broker's log."""
        log = self.partition(number, index).log
        found: list[tuple[int, int]] = []
        offset = log.start_offset
        while offset < log.end_offset:
            for _, header in headers(log.read(offset, 1 << 20, up_to=log.end_offset).bytes()):
                found.append((header.base_offset, header.partition_leader_epoch))
                offset = header.next_offset
        return found

    # Replica fetches.

    def next_fetch(self, follower: int, leader: int, max_bytes: int = 1 << 20) -> StreamFetch:
        """The follower's next request, as the leader decodes it."""
        broker = self.brokers[follower]
        fetcher = broker.replicas.fetchers[leader]
        request = fetcher.next_on_stream(broker.epoch, self.now, 500, max_bytes, max_bytes)
        return decode_fetch(memoryview(encode_fetch(request)))

    def ask(self, follower: int, leader: int, max_bytes: int = 1 << 20) -> Exchange:
        """Let the leader handle the follower's next request, without delivering the reply."""
        return self.serve(leader, self.next_fetch(follower, leader, max_bytes))

    def serve(self, leader: int, request: StreamFetch, asked: Broker | None = None) -> Exchange:
        asked = asked or self.brokers[leader]
        session = asked.sessions.receive(request, asked.replicas.up_to_date, self.now)
        collected = session.collect(request.max_bytes, may_wait=False)
        if collected is None:
            return Exchange(request, session.empty_reply())
        reply, slices = collected
        return Exchange(request, reply, b"".join(records.bytes() for records in slices))

    def deliver(self, follower: int, leader: int, exchange: Exchange) -> None:
        assert exchange.reply is not None
        reply, _ = decode_reply(memoryview(encode_reply(exchange.reply)))
        self.brokers[follower].replicas.fetchers[leader].apply(reply, memoryview(exchange.content), self.now)

    def fetch(self, follower: int, leader: int, times: int = 1, max_bytes: int = 1 << 20) -> Exchange:
        """Run one or more complete replica fetches; return the last."""
        for _ in range(times):
            exchange = self.ask(follower, leader, max_bytes)
            self.deliver(follower, leader, exchange)
        return exchange

    def lose_connection(self, follower: int, leader: int) -> None:
        self.brokers[follower].replicas.fetchers[leader].reset()

    # ISR changes.

    def proposals(self, number: int) -> list[tuple[LocalReplica, IsrChange]]:
        """Take the pending proposals from the outbox."""
        broker = self.brokers[number]
        wanted = list(broker.replicas.outbox.isr_changes)
        broker.replicas.outbox.isr_changes.clear()
        changes = [(partition, partition.isr_change(broker.epoch)) for partition in wanted]
        return [(partition, change) for partition, change in changes if change is not None]

    def decide(self, number: int, change: IsrChange) -> AlterPartitionResult:
        """Let the controller decide; the reply is not delivered."""
        item = AlterPartitionItem(
            UUID(bytes=change.topic_id),
            change.partition,
            change.leader_epoch,
            change.partition_epoch,
            tuple(IsrMember(*member) for member in change.members),
            hands_over=change.hands_over,
        )
        reply = self.controller.ask(AlterPartition(number, self.brokers[number].epoch, (item,)), self.now)
        assert isinstance(reply, AlterPartitionReply)
        return reply.partitions[0]

    def deliver_result(
        self, partition: LocalReplica, change: IsrChange, result: AlterPartitionResult
    ) -> None:
        if result.error_code is ErrorCode.NONE:
            partition.isr_changed(change, frozenset(result.isr), result.partition_epoch, self.now)
        else:
            partition.isr_change_refused(change, result.error_code, self.now)

    def alter(self, number: int) -> list[ErrorCode]:
        """Send the pending proposals and deliver the replies; return the errors."""
        errors = []
        for partition, change in self.proposals(number):
            result = self.decide(number, change)
            self.deliver_result(partition, change, result)
            errors.append(result.error_code)
        return errors

    # Syncs.

    def sync(self, number: int) -> None:
        """Run the syncs pending in the outbox."""
        broker = self.brokers[number]
        wanted = list(broker.replicas.outbox.unsynced)
        broker.replicas.outbox.unsynced.clear()
        ends = {partition: partition.log.end_offset for partition in wanted}
        for partition in wanted:
            for file in partition.log.files_to_sync():
                file.sync()
            broker.host.recovery_points[partition.log.directory] = partition.log.end_offset
        broker.replicas.synced(ends, self.now)


@pytest.fixture
def make_bench() -> Callable[..., Bench]:
    return Bench


@pytest.fixture
def bench() -> Bench:
    """Three brokers and the topic t, whose only partition is led by 1 and followed by 2 and 3."""
    made = Bench()
    made.create((1, 2, 3))
    return made


@pytest.fixture
def refused() -> Callable[..., ErrorCode]:
    """Calls something that must raise KafkaError; returns the code."""

    def call(action: Callable[..., object], *args: object, **keywords: object) -> ErrorCode:
        with pytest.raises(KafkaError) as caught:
            action(*args, **keywords)
        return caught.value.code

    return call
