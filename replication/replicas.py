"""Keeps this broker's replicas in line with the metadata.

An image is accepted at once and applied in steps, so thousands of partitions do not block the event loop. A
request for a partition with a pending change applies that change first. A partition whose log is not open yet
counts as absent.
"""

from collections import OrderedDict, deque
from collections.abc import Callable, Iterable, Iterator, KeysView, Mapping
from itertools import islice
from typing import Final, Protocol
from uuid import UUID

from msgspec.structs import replace

from kafkawire.aliases import TopicIdPartition
from kafkawire.codec.primitives import TopicRef
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.shared_map import keys_unlike
from logstore.config import LogConfig
from logstore.disk.storage import StorageFullError
from logstore.log import Log
from logstore.steps import LogSteps, run, together
from metadata.delta import MetadataDelta, PartitionDelta, changes_for
from metadata.image import EMPTY_IMAGE, INTERNAL_TOPICS, MetadataImage, PartitionImage, TopicsImage
from metadata.levels import CLUSTER_VERSION, Level, allows, level_of
from metadata.records import NO_LEADER
from replication.due_changes import DueChanges, Urgency
from replication.fetches.fetcher import ReplicaFetcher
from replication.fetches.throttles import ByteBudget
from replication.follower import FollowerRole
from replication.full_replicas import note_own_disk
from replication.leader import LeaderRole
from replication.leaderless import LeaderlessReplicas
from replication.outbox import PendingWork
from replication.partition import LocalReplica
from replication.settings import ReplicationSettings
from replication.tiers.best_copy import Candidacy, is_candidate
from replication.topic_holds import configure_replica, place_topic_holds

OPENED_TOGETHER: Final = 16
"""Logs that are opened in one task of a thread."""
LONG_BACKLOG: Final = 100
"""Unopened logs from which the groups are half as large.

A heartbeat needs several passes of the event loop, and waits for one group in each. A few large groups do no
harm, but on a slow machine a long series of them could outlast the broker's session.
"""
CHANGED_TOGETHER: Final = 64
"""Role changes after which fetches from the new leaders start."""


class NoRoomForLogError(StorageFullError):
    """A new log could not be created, and has left no file."""


class OfflineLogError(Exception):
    """A replica's log lies in a failed log directory. No other log may take its place."""


class LogHost(Protocol):
    """The port to this broker's log directories."""

    def open_steps(
        self, topic: str, topic_id: UUID, index: int, config: LogConfig, *, is_counted_on: bool
    ) -> LogSteps[tuple[Log, int]]:
        """Open or create a replica's log; returns it with its checkpointed high watermark.

        A log that was set aside is resumed only if `is_counted_on` (see `PartitionImage.counts_on`). Raises
        OfflineLogError, StorageError.
        """

    def has_log(self, topic: str, topic_id: UUID, index: int, *, is_counted_on: bool) -> bool:
        """Whether `open_steps` would resume a log, and not create an empty log."""

    def delete(self, log: Log) -> None:
        """Delete the files of a replica that was removed from this broker."""


class TopicSettings(Protocol):
    """The port to the configuration: resolves a topic's keys into log and replication settings."""

    def log_config(self, image: MetadataImage, topic: str) -> LogConfig: ...

    def replication_settings(self, image: MetadataImage, topic: str, index: int) -> ReplicationSettings: ...


class Replicas:
    """The partitions, by their topic's name or id, and one fetcher for each broker that is followed.

    `on_fetcher` gets each fetcher whose partitions have changed. `on_added` gets each new replica before the
    replica has a role. `on_late_role` is called when a replica takes a role for which it had to wait, since
    no new image announces that change.
    """

    def __init__(
        self,
        local_id: int,
        host: LogHost,
        settings: TopicSettings,
        outbox: PendingWork[LocalReplica],
        on_fetcher: Callable[[ReplicaFetcher], None],
        on_added: Callable[[LocalReplica], None],
        on_late_role: Callable[[], None],
    ) -> None:
        self.local_id = local_id
        self.outbox = outbox
        self.fetchers: dict[int, ReplicaFetcher] = {}
        self.leaderless = LeaderlessReplicas()
        self.is_disconnected = False
        """Whether other brokers have probably taken over the replicated partitions."""
        self._absent: set[int] = set()
        self._is_full: Callable[[LocalReplica], bool] | None = None
        self._follower_budget = ByteBudget()
        self._host = host
        self._settings = settings
        self._on_fetcher = on_fetcher
        self._on_added = on_added
        self._on_late_role = on_late_role
        self._image = EMPTY_IMAGE
        self._now = 0.0
        self._due = DueChanges()
        self._pending_changes = self._due.by_key
        """The metadata's changes that replicas have not taken yet, because many are applied in turns."""
        self._unopened: OrderedDict[TopicIdPartition, PartitionDelta] = OrderedDict()
        """A plain dict would pass over all removed entries to find its first one."""
        self.postponed: dict[TopicIdPartition, PartitionDelta] = {}
        """New replicas for whose logs no disk had room. They count as absent until `resume_postponed`."""
        self.unbuilt: dict[TopicIdPartition, PartitionDelta] = {}
        """Replicas whose logs must come from a backup. They count as absent until `resume_unbuilt`."""
        self.candidates: dict[LocalReplica, Candidacy] = {}
        """Elected replicas of tiered topics, which have no role until `let_lead`."""
        self.barred_winners: dict[LocalReplica, PartitionImage] = {}
        """Elected replicas whose logs are barred. They have no role until `resume_unbarred`."""
        self._to_reconsider: deque[LocalReplica] = deque()
        self._fetchers_changed: dict[int, None] = {}
        self._by_ref: dict[tuple[TopicRef, int], LocalReplica] = {}
        self._by_key: dict[TopicIdPartition, LocalReplica] = {}

    def __iter__(self) -> Iterator[LocalReplica]:
        return iter(tuple(self._by_key.values()))

    def __len__(self) -> int:
        return len(self._by_key)

    @property
    def image(self) -> MetadataImage:
        """The newest image."""
        return self._image

    @property
    def image_offset(self) -> int:
        """The offset of the newest image, whose logs may not be open yet."""
        return self._image.offset

    @property
    def topics(self) -> TopicsImage:
        """All topics of the cluster, including topics whose logs are not open here yet."""
        return self._image.topics

    def by_key(self, key: TopicIdPartition) -> LocalReplica | None:
        """The replica, without applying its pending change."""
        return self._by_key.get(key)

    def up_to_date(self, key: TopicIdPartition) -> LocalReplica | None:
        """The replica, after applying its pending change."""
        if self._pending_changes and key in self._pending_changes:
            self._catch_up(key)
        return self._by_key.get(key)

    def get(self, topic: TopicRef, index: int) -> LocalReplica | None:
        """Like `up_to_date`, by the topic's name or id. The pending change may remove the replica."""
        partition = self._by_ref.get((topic, index))
        if self._pending_changes and partition is not None and partition.key in self._pending_changes:
            self._catch_up(partition.key)
            return self._by_ref.get((topic, index))
        return partition

    def of_topic(self, topic: str) -> list[LocalReplica]:
        """The local replicas of a topic."""
        known = self._image.topics.get(topic)
        indexes = range(len(known.partitions)) if known is not None else ()
        return [self._by_ref[topic, index] for index in indexes if (topic, index) in self._by_ref]

    def find(self, topic: TopicRef, index: int) -> LocalReplica:
        """The replica for a client's request, after applying its pending change of role, if there is one.

        Raises KafkaError: NOT_LEADER_OR_FOLLOWER if only other brokers have the partition or may lead it,
        UNKNOWN_TOPIC_OR_PARTITION or UNKNOWN_TOPIC_ID if it does not exist. An offline replica gives
        KAFKA_STORAGE_ERROR only while no other broker leads: some clients seek no leader after that error.
        """
        # Changes are pending only just after new metadata. Otherwise the plain lookup saves a call.
        partition = self.get(topic, index) if self._pending_changes else self._by_ref.get((topic, index))
        if partition is not None:
            may_be_deposed = self.is_disconnected and self.refuses(partition)
            if not may_be_deposed:
                return partition

        # No replica here may serve the request. The rest only chooses the error.
        known = self._image.topics.find(topic)
        if known is None and isinstance(topic, bytes):
            raise KafkaError(ErrorCode.UNKNOWN_TOPIC_ID)
        if known is not None and 0 <= index < len(known.partitions):
            image = known.partitions[index]
            is_stuck = self.local_id in image.offline and not image.has_leader
            raise KafkaError(ErrorCode.KAFKA_STORAGE_ERROR if is_stuck else ErrorCode.NOT_LEADER_OR_FOLLOWER)
        raise KafkaError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)

    def broker_epoch_if_eligible(self, broker_id: int) -> int | None:
        """The epoch of a broker that may join an ISR now, else None (see `BrokerEpochs`)."""
        broker = self._image.brokers.get(broker_id)
        if broker is None or not broker.active or broker_id in self._absent:
            return None
        return broker.epoch

    def note_presence(self, follower: int, is_present: bool) -> None:
        """Note whether a follower has a link. Without a link it joins no ISR, however complete its logs."""
        if is_present:
            self._absent.discard(follower)
        else:
            self._absent.add(follower)

    def refuses(self, partition: LocalReplica) -> bool:
        """Whether this broker is disconnected, and another broker can lead the partition."""
        role = partition.role
        return self.is_disconnected and (not isinstance(role, LeaderRole) or bool(role.followers))

    def set_disconnected(self, is_disconnected: bool) -> None:
        """Refuse or serve the replicated partitions. Each call with True fails the writes that wait.

        The roles stay: an ISR change that is under way must still limit the high watermark afterwards.
        """
        self.is_disconnected = is_disconnected
        if not is_disconnected:
            return
        for partition in tuple(self.outbox.awake):
            if partition.purgatory and self.refuses(partition):
                partition.purgatory.fail(partition, ErrorCode.NOT_LEADER_OR_FOLLOWER)

    def set_full(self, is_full: Callable[[LocalReplica], bool] | None) -> None:
        """Mark the replicas whose disk is full, and tell their leaders. None stands for no replica."""
        self._is_full = is_full
        for partition in self._by_key.values():
            self._note_disk(partition)
        self._notify_fetchers()

    def _note_disk(self, partition: LocalReplica) -> None:
        is_full = self._is_full is not None and self._is_full(partition)
        may_report = allows(self._image, Level.SELF_MANAGEMENT)
        has_news = note_own_disk(partition, is_full=is_full, may_report=may_report)
        role = partition.role
        if has_news and isinstance(role, FollowerRole):
            self.fetchers[role.leader_id].follow(partition)
            self._fetchers_changed[role.leader_id] = None

    def report_health(self, partition: LocalReplica, health: int, now: float) -> None:
        """Tell the leader of a log's `ReplicaHealth`. Each report lets the leader decide again."""
        if not allows(self._image, Level.BEST_COPY):
            return
        partition.health = health
        self.report_fitness(partition, now)

    def report_fitness(self, partition: LocalReplica, now: float) -> None:
        """Tell the leader whether the replica can serve, after a change of its health or of its cleanings."""
        if self._by_key.get(partition.key) is partition:
            partition.note_health(self.local_id, partition.fitness, now)
            self.outbox.awake[partition] = None
            self.fetch_again(partition)

    def fetch_again(self, partition: LocalReplica) -> None:
        """Have a follower report its state to the leader at once."""
        role = partition.role
        if isinstance(role, FollowerRole):
            self.fetchers[role.leader_id].follow(partition)
            self._on_fetcher(self.fetchers[role.leader_id])

    def _is_in_sync(self, partition: LocalReplica) -> bool:
        image = self._image.topics.partition(partition.topic, partition.index)
        return image is not None and self.local_id in image.isr

    # -- metadata ---------------------------------------------------------------------------------

    def apply(self, image: MetadataImage, now: float) -> dict[str, int]:
        """Apply `image` without steps (see `begin`). Raises StorageError."""
        counts = self.begin(image, now)
        run(self.change_roles())
        run(self.open_logs())
        return counts

    def begin(self, image: MetadataImage, now: float) -> dict[str, int]:
        """Queue the changes of `image` for `change_roles` and `open_logs`.

        Returns the counts of newly led, newly followed and removed partitions by name; empty if nothing
        changed.
        """
        self._now = now
        old = self._image
        self._image = image
        delta = MetadataDelta(old, image)
        changes = changes_for(delta, self.local_id)
        for gone in (*changes.delete, *changes.stop):
            key = (gone.topic_id.bytes, gone.partition)
            self._unopened.pop(key, None)
            self.postponed.pop(key, None)
            self.unbuilt.pop(key, None)
            self.leaderless.forget(key)
            if key in self._by_key:
                self._due.want(key, Urgency.GONE).gone = True
        has_new_level = level_of(old, CLUSTER_VERSION) != level_of(image, CLUSTER_VERSION)
        has_new_bucket = old.bucket.url != image.bucket.url
        if changes.broker_configs or has_new_level or has_new_bucket:
            self._due.reconfigure_all(self._by_key)
        moved = (
            self._by_key.get((partition.topic_id.bytes, partition.partition))
            for partition in changes.rethrottled
        )
        for partition in (*self._of_topics(changes.topic_configs), *filter(None, moved)):
            self._due.want(partition.key, self._urgency(partition)).configs = True
        for change in (*changes.lead, *changes.follow):
            key = (change.topic_id.bytes, change.partition)
            known = self._by_key.get(key)
            self.postponed.pop(key, None)
            self.unbuilt.pop(key, None)
            if known is None:
                self.leaderless.forget(key)  # until the log is open, or postponed again
            if known is None and self.local_id in change.new.offline:
                self._unopened.pop(key, None)
            elif known is None:
                self._unopened[key] = change
            else:
                must_fetch = change.leader_epoch_changed and change.new.leader not in (
                    self.local_id,
                    NO_LEADER,
                )
                due = self._due.want(key, self._urgency(known, must_fetch=must_fetch))
                due.image = change.new
                due.gone = False
        for key in keys_unlike(image.last_cleanings, old.last_cleanings):
            if key in self._by_key and old.last_cleanings.get(key) != image.last_cleanings[key]:
                self._note_last_cleaning(self._by_key[key])
                self._due.want(key, self._urgency(self._by_key[key])).configs = True  # reports the fitness
        if delta.brokers:
            self._to_reconsider = deque(self._by_key.values())
        counts = {
            "lead": sum(change.leader_epoch_changed for change in changes.lead),
            "follow": sum(change.leader_epoch_changed for change in changes.follow),
            "gone": len(changes.delete) + len(changes.stop),
        }
        return {word: count for word, count in counts.items() if count}

    def take_offline(self, keys: Iterable[TopicIdPartition]) -> None:
        """Queue the end of replicas whose log directory has failed, for `change_roles`. Their files stay."""
        for key in keys:
            if key in self._by_key:
                self._due.want(key, Urgency.IN_USE).offline = True

    @property
    def has_unopened_logs(self) -> bool:
        return bool(self._unopened)

    @property
    def unopened_logs(self) -> int:
        return len(self._unopened)

    def keys_without_log(self) -> set[TopicIdPartition]:
        """The partitions whose log this process has yet to open."""
        return {*self._unopened, *self.postponed}

    def unopened_topics(self) -> KeysView[str]:
        """The names of topics with a partition here whose log is not open yet.

        The names keep their order: looking up thousands of topics in a set's order takes twice as long.
        """
        return {change.topic: None for change in self._unopened.values()}.keys()

    def change_roles(self) -> LogSteps[None]:
        """Apply the pending changes of open replicas.

        Fetches from new leaders start at the latest when the generator is closed. Raises StorageError.
        """
        changed = 0
        try:
            while (key := self._due.next()) is not None:
                self._change(key)
                changed += 1
                if changed % CHANGED_TOGETHER == 0:
                    self._notify_fetchers()
                yield None
        finally:
            self._notify_fetchers()
        while self._to_reconsider:
            self._to_reconsider.popleft().reconsider_isr(self._now)
            yield None

    def open_logs(self) -> LogSteps[None]:
        """Open missing logs, a few at a time, and start their replicas. Raises StorageError."""
        while self._unopened:
            count = OPENED_TOGETHER if len(self._unopened) < LONG_BACKLOG else OPENED_TOGETHER // 2
            begun = tuple(islice(self._unopened.values(), count))
            logs = yield from together([self._open_if_possible(change) for change in begun])
            for change, opened in zip(begun, logs, strict=True):
                if opened is None:
                    continue
                log, high_watermark = opened
                if log.failed is None:
                    self._add(change, log, high_watermark)
                else:  # its directory has failed since
                    self._unopened.pop((change.topic_id.bytes, change.partition), None)
            self._notify_fetchers()
            yield None

    def _open(self, change: PartitionDelta) -> LogSteps[tuple[Log, int]]:
        earlier = self._by_ref.get((change.topic, change.partition))
        if earlier is not None:  # a replica of a deleted topic with the same name
            self._catch_up(earlier.key)
        config = self._settings.log_config(self._image, change.topic)
        if self._has_single_copy(change):
            config = replace(config, has_single_copy=True)
        return self._host.open_steps(
            change.topic,
            change.topic_id,
            change.partition,
            config,
            is_counted_on=change.new.counts_on(self.local_id),
        )

    def _has_single_copy(self, change: PartitionDelta) -> bool:
        """Whether no other broker is in sync, so that this one may soon commit records by its syncs alone."""
        if any(broker != self.local_id for broker in change.new.isr):
            return False
        return self._settings.replication_settings(
            self._image, change.topic, change.partition
        ).syncs_single_copy

    def _open_if_possible(self, change: PartitionDelta) -> LogSteps[tuple[Log, int] | None]:
        key = (change.topic_id.bytes, change.partition)
        if self._needs_backup(change):
            self.unbuilt[key] = self._unopened.pop(key)
            self.leaderless.note(key, None, change.new, self._now)
            return None
        try:
            return (yield from self._open(change))
        except (NoRoomForLogError, OfflineLogError) as error:
            wanted = self._unopened.pop(key, None)
            if wanted is not None and isinstance(error, NoRoomForLogError):
                self.postponed[key] = wanted
                self.leaderless.note(key, None, wanted.new, self._now)
            return None

    def _needs_backup(self, change: PartitionDelta) -> bool:
        topic = self._image.topics.by_id[change.topic_id]
        return topic.awaits_log(change.partition) and not self._host.has_log(
            change.topic, change.topic_id, change.partition, is_counted_on=change.new.counts_on(self.local_id)
        )

    def awaits_led_log(self, name: str) -> bool:
        """Whether this broker leads a partition of the topic whose log is being restored."""
        topic = self._image.topics.get(name)
        if topic is None or topic.restored is None:
            return False
        led = [index for index, image in enumerate(topic.partitions) if image.leader == self.local_id]
        return any(topic.awaits_log(index) for index in led if (name, index) not in self._by_ref)

    def resume_unbuilt(self, key: TopicIdPartition) -> None:
        """Treat a replica as postponed, because its log is built, or need not be built any more."""
        if key in self.unbuilt:
            self.postponed[key] = self.unbuilt.pop(key)

    def resume_postponed(self) -> None:
        """Queue the postponed logs for `open_logs`."""
        self._unopened |= self.postponed
        self.postponed.clear()

    def _add(self, opened: PartitionDelta, log: Log, high_watermark: int) -> None:
        """Start the replica of an opened log. Its metadata may have changed meanwhile."""
        key = (opened.topic_id.bytes, opened.partition)
        partition = LocalReplica(
            opened.topic,
            key,
            log,
            self.local_id,
            self._settings.replication_settings(self._image, opened.topic, opened.partition),
            self.outbox,
            high_watermark=high_watermark,
        )
        self._by_key[key] = partition
        self._by_ref[key] = partition
        self._by_ref[opened.topic, opened.partition] = partition
        wanted = self._unopened.pop(key, None)
        if wanted is None:
            self._remove(partition)
        else:
            partition.log.config = self._settings.log_config(self._image, opened.topic)
            place_topic_holds(partition, partition.settings)
            self._note_disk(partition)
            self._note_last_cleaning(partition)
            self._on_added(partition)
            self._give_role(partition, wanted.new, self._now)

    def _note_last_cleaning(self, partition: LocalReplica) -> None:
        if (cleaning := self._image.last_cleanings.get(partition.key)) is not None:
            partition.log.compaction.catch_up_to(cleaning.end_offset, cleaning.leader_epoch)

    def _of_topics(self, topics: Iterable[str]) -> Iterator[LocalReplica]:
        return (partition for topic in topics for partition in self.of_topic(topic))

    def _urgency(self, partition: LocalReplica, *, must_fetch: bool = False) -> Urgency:
        if partition.activity.is_in_use(self._now) or partition.topic in INTERNAL_TOPICS:
            return Urgency.IN_USE
        return Urgency.NEW_LEADER if must_fetch else Urgency.IDLE

    def _catch_up(self, key: TopicIdPartition) -> None:
        self._change(key)
        self._notify_fetchers()

    def _change(self, key: TopicIdPartition) -> None:
        """Apply a replica's pending change."""
        due = self._due.take(key)
        partition = self._by_key.get(key)
        if due is None or partition is None:
            return
        if due.offline:
            self._stop(partition)
            return
        if due.gone:
            self._remove(partition)
            return
        if due.configs:
            # Configuration first: an ISR must be read with the min.insync.replicas under which it was made.
            was_behind = partition.log.compaction.is_behind
            partition.log.config = self._settings.log_config(self._image, partition.topic)
            settings = self._settings.replication_settings(self._image, partition.topic, partition.index)
            configure_replica(partition, settings)
            if was_behind or partition.log.compaction.is_behind:
                self.fetch_again(partition)
        if due.image is not None:
            self._give_role(partition, due.image, self._now)

    def _notify_fetchers(self) -> None:
        changed = self._fetchers_changed
        self._fetchers_changed = {}
        for leader_id in changed:
            self._on_fetcher(self.fetchers[leader_id])

    def let_lead(self, candidate: LocalReplica) -> None:
        """End the wait of one of the `candidates`, which has no pending change. Raises StorageError."""
        candidate.update(self.candidates.pop(candidate).image, self.broker_epoch_if_eligible, self._now)
        self._on_late_role()

    def resume_unbarred(self, partition: LocalReplica) -> None:
        """Let one of the `barred_winners` lead if its bar is lifted. Raises StorageError."""
        is_present = self.up_to_date(partition.key) is partition
        if is_present and partition in self.barred_winners and not partition.log.is_barred:
            self._give_role(partition, self.barred_winners[partition], self._now)
            self._on_late_role()

    def resume_after_change(self, partition: LocalReplica) -> None:
        """Go on with whatever has waited for a queued change of a log. Raises StorageError."""
        if self.up_to_date(partition.key) is not partition or partition.log.failed is not None:
            return
        image = partition.postponed_image
        if image is not None:
            candidacy = self.candidates.get(partition)
            self._give_role(partition, image if candidacy is None else candidacy.image, self._now)
            self._on_late_role()
        partition.notify_watchers()  # the log start may have risen
        self.fetch_again(partition)

    def _note_candidacy(self, partition: LocalReplica, image: PartitionImage, now: float) -> bool:
        """Whether the replica must compare its log with the bucket before it leads; see `best_copy`."""
        earlier = self.candidates.pop(partition, None)
        if not partition.log.config.remote_storage_enable or not is_candidate(partition, image):
            return False
        topic = self._image.topics.get(partition.topic)
        is_restored = topic is not None and topic.restored is not None
        if not self._image.bucket.url and not is_restored:
            return False
        self.candidates[partition] = Candidacy(image, now if earlier is None else earlier.since)
        return True

    def _give_role(self, partition: LocalReplica, image: PartitionImage, now: float) -> None:
        before = partition.role
        is_barred = partition.log.is_barred and image.leader == self.local_id
        waits = self._note_candidacy(partition, replace(image, leader=NO_LEADER) if is_barred else image, now)
        image_to_apply = replace(image, leader=NO_LEADER) if waits or is_barred else image
        partition.update(image_to_apply, self.broker_epoch_if_eligible, now)
        if partition.log.is_barred and image.leader == self.local_id:  # a hold may have truncated the log
            self.barred_winners[partition] = image
        elif self.barred_winners:
            self.barred_winners.pop(partition, None)
        self.leaderless.note(partition.key, partition, image, now)
        after = partition.role
        if before == after:
            if isinstance(after, FollowerRole) and self.fetchers[after.leader_id].resume(partition):
                self._fetchers_changed[after.leader_id] = None
            return
        if isinstance(before, FollowerRole):
            self.fetchers[before.leader_id].unfollow(partition.key)
        if isinstance(after, FollowerRole):
            if isinstance(before, LeaderRole) and self.local_id in image.isr:
                partition.needs_comparison = False  # the new leader has followed this log
            fetcher = self.fetchers.get(after.leader_id)
            if fetcher is None:
                fetcher = ReplicaFetcher(
                    after.leader_id, self.local_id, self._follower_budget, self._is_in_sync
                )
                self.fetchers[after.leader_id] = fetcher
            fetcher.follow(partition)
        for role in (before, after):
            if isinstance(role, FollowerRole):
                self._fetchers_changed[role.leader_id] = None

    def _remove(self, partition: LocalReplica) -> None:
        self._stop(partition)
        self._host.delete(partition.log)

    def _stop(self, partition: LocalReplica) -> None:
        if isinstance(partition.role, FollowerRole):
            self.fetchers[partition.role.leader_id].unfollow(partition.key)
            self._fetchers_changed[partition.role.leader_id] = None
        partition.close()
        self.candidates.pop(partition, None)
        self.barred_winners.pop(partition, None)
        self.leaderless.forget(partition.key)
        del self._by_key[partition.key]
        del self._by_ref[partition.key]
        del self._by_ref[partition.topic, partition.index]
        self.outbox.isr_changes.pop(partition, None)
        self.outbox.unsynced.pop(partition, None)
        self.outbox.awake.pop(partition, None)
        partition.log.retire()

    # -- time and durability ----------------------------------------------------------------------

    def tick(self, now: float) -> None:
        """Check the partitions' deadlines."""
        self._now = now
        if self.outbox.awake:
            run(self.tick_steps(now))

    def tick_steps(self, now: float) -> LogSteps[None]:
        """Check deadlines in steps. Idle partitions are skipped."""
        self._now = now
        for partition in tuple(self.outbox.awake):
            partition.tick(now)
            yield None

    def synced(self, ends: Mapping[LocalReplica, int], now: float) -> list[ReplicaFetcher]:
        """The logs in `ends` are synced up to these offsets; returns the fetchers that may go on."""
        for partition, end in ends.items():
            if self._by_key.get(partition.key) is partition:
                partition.synced(end, now)
        partitions = list(ends)
        return [fetcher for fetcher in self.fetchers.values() if fetcher.synced(partitions)]

    def led(self) -> Iterable[LocalReplica]:
        """The partitions that this broker leads."""
        return [partition for partition in self if isinstance(partition.role, LeaderRole)]
