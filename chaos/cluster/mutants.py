"""Mutants that each disable one cluster-wide rule. The simulation must detect them."""

import asyncio
from collections.abc import Generator, Iterable, Mapping
from typing import Any

from msgspec.structs import replace

from chaos.cluster import scenarios
from chaos.replication.mutants import ignore_divergence
from chaos.simulation.planting import Edit, Mutant
from coordinator.decision import LogRecord
from coordinator.group import offsets
from coordinator.group.classic.group import ClassicGroup, ClassicGroupMember
from coordinator.group.consumer.commands import ConsumerHeartbeat
from coordinator.group.formats import NO_TOPIC_ID, offset_records
from coordinator.group.offsets import OffsetRun
from coordinator.transaction.marker_queue import LeaderOf, MarkerQueue, PendingMarkers
from coordinator.transaction.shard import TransactionShard
from coordinator.transaction.states import TransactionMetadata
from kafkawire.aliases import PartitionName
from kafkawire.batches.header import BatchHeader
from kafkawire.errors import ErrorCode, KafkaError
from kraft.server.broker.cluster.controller_links import ControllerLinks
from kraft.server.broker.cluster.isolation import Isolation
from kraft.server.broker.configuration import BrokerConfiguration
from kraft.server.broker.coordination.host import OnReply, ShardHost
from kraft.server.broker.coordination.runtime import CoordinatorRuntime, _Loading
from kraft.server.broker.disks import log_directories, log_syncs, offset_checkpoints, stray_logs
from kraft.server.broker.disks.ballast import Ballast
from kraft.server.broker.disks.log_directories import LogDirectories
from kraft.server.broker.disks.partition_metadata import TopicIds, read_topic_id
from kraft.server.broker.groups.coordinator import GroupCoordinator
from kraft.server.broker.handlers.records.refused_batches import RefusedBatches
from kraft.server.broker.transactions.verification import TransactionVerification
from kraft.server.controller import quorum_entry
from kraft.server.controller.pipeline import EncodedStep, Pipeline
from kraft.server.stepping.later import resolve
from logstore import preparation
from logstore.checkpoints import encode_entries
from logstore.content import LogContent
from logstore.disk.files import ABORTED_INDEX, path_of, read_whole
from logstore.disk.storage import Storage, StorageError, StorageFullError, Syncable
from logstore.log import Log
from logstore.moving import LogCopy
from logstore.producers.expiry import ProducerExpiry
from logstore.producers.producers import ProducerStates, RememberedBatch
from logstore.recovery.integrity import Integrity
from logstore.segments import walk
from logstore.segments.aborted import AbortedTransaction, AbortedTransactions
from logstore.segments.segment import Segment
from logstore.steps import LogSteps
from metadata.controller import brokers, controller, voter_rules
from metadata.controller.decision import View
from metadata.controller.partitions import election, isr, reported_logs
from metadata.controller.partitions.replica_moves import ReplicaSets
from metadata.image import MetadataImage, PartitionImage
from replication import partition as local_replicas
from replication.isr import CommittedIsr, PendingExpand
from replication.leader import LeaderRole
from replication.partition import ClientRead, LocalReplica
from replication.settings import ReplicationSettings

_by_leader = MarkerQueue._by_leader
_check = ProducerStates.check
_expire = ProducerStates.expire
_read = LocalReplica.read
_write = LogContent.write
_propose_share = Pipeline._propose_share
_replication_settings = BrokerConfiguration.replication_settings


def _settle_without_copies(
    assignment: ReplicaSets, in_sync: tuple[int, ...], _: int
) -> tuple[ReplicaSets, tuple[int, ...]]:
    return ReplicaSets(assignment.target), tuple(
        broker_id for broker_id in in_sync if broker_id in assignment.target
    )


def _needs_no_proof(*_: object) -> bool:
    return True


def _note_nothing(*_: object) -> None:
    return None


def _ask_nothing(*_: object, **__: object) -> list[Any]:
    return []


def _accept_gaps(self: ProducerStates, header: BatchHeader) -> RememberedBatch | None:
    try:
        return _check(self, header)
    except KafkaError as error:
        if error.code is ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER:
            return None
        raise


def _release_at_once(self: ShardHost[Any], on_reply: OnReply, reply: Any) -> None:
    self._flush_soon()
    on_reply(reply)


def _commit_in_any_generation(
    self: ClassicGroup, generation: int, who: Any, *, transactional: bool
) -> ClassicGroupMember | None:
    del generation, transactional
    return self.members.get(who.member_id)


def _accept_any_producer(
    self: TransactionShard, transactional_id: str, producer: object
) -> TransactionMetadata:
    del producer
    return self._transactions[transactional_id]


def _up_to_the_high_watermark(self: Log, high_watermark: int) -> int:
    del self
    return high_watermark


def _none_aborted(self: Log, start: int, end: int) -> list[AbortedTransaction]:
    del self, start, end
    return []


def _read_to_the_end(self: LocalReplica, *args: Any, **options: Any) -> ClientRead:
    high_watermark = self.high_watermark
    self.high_watermark = self.log.end_offset
    try:
        return _read(self, *args, **options)
    finally:
        self.high_watermark = high_watermark


def _ignore_sync_errors(files: Iterable[Syncable], _: object) -> None:
    for file in files:
        try:
            file.sync()
        except StorageError:
            continue


def _write_what_fits(self: LogContent, data: Any, batches: int = 1) -> Segment:
    try:
        return _write(self, data, batches)
    except StorageFullError:
        return self.segments.active


def _anybody_is_eligible(*_: object) -> bool:
    return True


def _add_any_caught_up_replica(
    self: LeaderRole, broker: int, high_watermark: int, now: float, **_: bool
) -> bool:
    isr = self.isr
    end = self.followers[broker].end_offset
    if not isinstance(isr, CommittedIsr) or broker in isr.members or now < self.retry_isr_at:
        return False
    if end < max(high_watermark, self.start_offset):
        return False
    self.isr = PendingExpand(isr, broker, self.followers[broker].broker_epoch)
    return True


def _begin_with_nothing(self: CoordinatorRuntime[Any], index: int, partition: LocalReplica) -> None:
    loading = _Loading(partition, partition.leader_epoch)
    self._states[index] = loading
    self._activate(loading, self._new_replay(loading))


def _use_local_min_isr(
    self: BrokerConfiguration, image: MetadataImage, *partition: Any
) -> ReplicationSettings:
    """Use min.insync.replicas=1, as if read from the broker's own file."""
    return replace(_replication_settings(self, image, *partition), min_insync_replicas=1)


def _reply_before_commit(self: Pipeline, share: list[EncodedStep], size: int) -> None:
    for decided in share:
        if decided.reply is not None:
            resolve(decided.command.future, decided.reply)
    _propose_share(self, share, size)


def _take_unknown_for_deleted(
    self: MarkerQueue, delivery: PendingMarkers, leader_of: LeaderOf
) -> dict[int, list[PartitionName]]:
    for partition in sorted(delivery.unsent):
        if leader_of(partition) is None:
            delivery.unsent.discard(partition)
            self._acknowledge(delivery, partition)
    return _by_leader(self, delivery, leader_of)


async def _know_every_partition(*_: object) -> bool:
    return True


def _forget_unwritten(self: GroupCoordinator, command: ConsumerHeartbeat) -> asyncio.Future[Any]:
    return self.submit(command.group_id, lambda shard, *now: shard.consumer_heartbeat(command, *now))


def _records_without_topic_id(group_id: str, topic: str, _topic_id: bytes, *rest: Any) -> list[LogRecord]:
    return offset_records(group_id, topic, NO_TOPIC_ID, *rest)


def _run_without_topic_id(topic: str, _topic_id: bytes, *rest: Any) -> OffsetRun:
    return OffsetRun(topic, NO_TOPIC_ID, *rest)


def _expire_without_time(self: ProducerStates, expiry: ProducerExpiry) -> int:
    for state in self:
        if state.batches:
            state.active_ms = max(state.batches[-1].timestamp, 0)
            self._changed.add(state.producer_id)
    return _expire(self, expiry)


def _no_directories(*_: object) -> tuple[()]:
    return ()


def _missed_nothing(*_: object) -> bool:
    return False


def _read_partition_metadata_only(storage: Storage, directory: str) -> TopicIds:
    return TopicIds(None, read_topic_id(storage, directory))


def _change_no_partition(view: View, *_: object, **__: object) -> Generator[Any, View, tuple[View, int]]:
    yield from ()
    return view, 0


def _load_unchecked(storage: Storage, directory: str, base_offset: int, **_: bool) -> AbortedTransactions:
    data = read_whole(storage, path_of(directory, base_offset, ABORTED_INDEX))
    return AbortedTransactions.decode(base_offset, data or b"")


def _encode_unchecked(_file: str, offsets: Mapping[PartitionName, int]) -> LogSteps[str]:
    yield from ()
    return encode_entries((*name, offset) for name, offset in offsets.items())


MUTANTS: Mapping[str, Mutant] = {
    "producers-forgotten": Mutant(
        "a restart loses the producer state, so a retried batch is stored twice",
        (
            Edit(
                "logstore.recovery.recovery:LogLoader.load",
                "log.producers.expire(self._expiry)",
                "log.producers = ProducerStates()",
            ),
        ),
        scenarios.RESTARTS,
    ),
    "sequence-gap-accepted": Mutant(
        "a batch is accepted despite a gap in its producer's sequence",
        ((ProducerStates, "check", _accept_gaps), (RefusedBatches, "note", _note_nothing)),
        scenarios.SHORT_ISR,
    ),
    "coordinator-answers-early": Mutant(
        "an offset commit is acknowledged before the high watermark reaches it",
        ((ShardHost, "_release", _release_at_once),),
        scenarios.ISOLATED_COORDINATORS,
    ),
    "stale-generation-commits": Mutant(
        "a member that lost its partitions can still commit",
        ((ClassicGroup, "check_commit", _commit_in_any_generation),),
        scenarios.ZOMBIES,
    ),
    "late-end-of-transaction": Mutant(
        "an EndTxn of an earlier epoch ends the current transaction",
        ((TransactionShard, "_of", _accept_any_producer),),
        scenarios.PAUSED_CLIENTS,
    ),
    "last-stable-offset-ignored": Mutant(
        "read_committed returns records of open and aborted transactions",
        (
            (Log, "last_stable_offset", _up_to_the_high_watermark),
            (Log, "aborted_transactions", _none_aborted),
        ),
        scenarios.PAUSED_CLIENTS,
    ),
    "index-trusted-after-crash": Mutant(
        "segments are not recovered after an unclean stop",
        (
            Edit(
                "logstore.recovery.recovery:LogLoader.load",
                "clean and self._load_last(recovery_point)",
                "self._load_last(0) or True",
            ),
        ),
        scenarios.TORN_SEGMENTS,
    ),
    "rot-accepted": Mutant(
        "recovery does not verify checksums", ((walk, "check_crc", lambda *_: True),), scenarios.ROT
    ),
    "rot-served": Mutant(
        "corrupt batches are served without verification",
        ((Integrity, "confirm", lambda _, found, *__: found),),
        scenarios.ROT,
    ),
    "unclean-stop-keeps-isr": Mutant(
        "a broker that restarts without its log tail stays eligible",
        ((brokers, "stopped_cleanly", _anybody_is_eligible),),
        scenarios.POWER_LOSSES,
    ),
    "read-past-high-watermark": Mutant(
        "consumers read beyond the high watermark",
        ((LocalReplica, "read", _read_to_the_end),),
        scenarios.ISOLATED_LEADERS,
    ),
    "failed-sync-ignored": Mutant(
        "a failed sync counts as successful",
        ((log_syncs, "_sync_all", _ignore_sync_errors),),
        scenarios.FAILED_SYNCS,
    ),
    "full-disk-acknowledges": Mutant(
        "a batch that found no space counts as appended",
        ((LogContent, "write", _write_what_fits),),
        scenarios.FULL_DISKS,
    ),
    "ballast-never-gives-way": Mutant(
        "a node stops on a full disk although it holds space for that case",
        ((Ballast, "give_way", _missed_nothing),),
        scenarios.FULL_DISKS,
    ),
    "fenced-replica-in-isr": Mutant(
        "a fenced broker, or an earlier incarnation of a broker, joins the ISR",
        (
            (isr, "_eligible", _anybody_is_eligible),
            (LeaderRole, "proposes_to_add", _add_any_caught_up_replica),
        ),
        scenarios.ISOLATED_LEADERS,
    ),
    "coordinator-never-loads": Mutant(
        "a new coordinator serves requests without loading its partition",
        ((CoordinatorRuntime, "_begin", _begin_with_nothing),),
        scenarios.ISOLATED_COORDINATORS,
    ),
    "hanging-transaction": Mutant(
        "a transaction begins in a partition that its coordinator does not know of (KIP-890)",
        (
            (ProducerStates, "_check_verified", _note_nothing),
            (TransactionVerification, "begin_all", _ask_nothing),
        ),
        scenarios.PAUSED_CLIENTS,
    ),
    "unknown-partition-is-deleted": Mutant(
        "a coordinator with stale metadata sends no marker to a new partition",
        (
            (MarkerQueue, "_by_leader", _take_unknown_for_deleted),
            (TransactionVerification, "_knows", _know_every_partition),
        ),
        scenarios.NEW_TOPICS,
    ),
    "starved-members-expire": Mutant(
        "heartbeats do not count while the coordinator cannot write",
        ((GroupCoordinator, "consumer_heartbeat", _forget_unwritten),),
        scenarios.STARVED_GROUPS,
    ),
    "offsets-of-a-namesake": Mutant(
        "committed offsets lack the topic id, so they apply to a recreated topic",
        (
            (offsets, "offset_records", _records_without_topic_id),
            (offsets, "OffsetRun", _run_without_topic_id),
        ),
        scenarios.RECREATED_TOPICS,
    ),
    "batches-without-time-expire": Mutant(
        "a producer whose batches have no timestamp expires at once, so a retry is stored twice",
        (
            (preparation, "stamp_max_timestamp", _note_nothing),
            (BatchHeader, "largest_timestamp", property(lambda header: header.max_timestamp)),
            (ProducerStates, "expire", _expire_without_time),
        ),
        scenarios.OLD_PRODUCERS,
    ),
    "controller-answers-early": Mutant(
        "a controller replies before its decision is committed",
        ((Pipeline, "_propose_share", _reply_before_commit),),
        scenarios.SLOW_COMMITS,
    ),
    "diverging-follower-goes-on": Mutant(
        "a leader does not compare the last fetched epoch (KIP-595), in the whole cluster",
        ((LocalReplica, "fetched_by", ignore_divergence),),
        scenarios.ISOLATED_LEADERS,
    ),
    "min-isr-of-the-own-file": Mutant(
        "brokers use a smaller min.insync.replicas than the controllers (KIP-966)",
        ((BrokerConfiguration, "replication_settings", _use_local_min_isr),),
        scenarios.ISOLATED_LEADERS,
    ),
    "namesake-checkpoints": Mutant(
        "after an unclean stop, a deleted topic's checkpoints apply to the recreated topic",
        ((LogDirectories, "_forget_checkpoints", _note_nothing),),
        scenarios.RECREATED_TOPICS,
    ),
    "last-good-replica-moved-away": Mutant(
        "a move of the autopilot ends before the new replica has the records",
        ((election, "settled", _settle_without_copies), (election, "_has_synced", _needs_no_proof)),
        scenarios.MOVING_SINGLES,
    ),
    "drained-replica-revived": Mutant(
        "a replica that was removed and is assigned again resumes its stale log",
        (
            (PartitionImage, "counts_on", _anybody_is_eligible),
            (local_replicas, "has_missed_purges", _missed_nothing),
        ),
        scenarios.DRAINS,
    ),
    "rotten-topic-id-trusted": Mutant(
        "after a flipped bit in partition.metadata, the last leader leads with an empty log",
        (
            (log_directories, "read_topic_ids", _read_partition_metadata_only),
            (stray_logs, "read_topic_ids", _read_partition_metadata_only),
            (controller, "note_missing_logs", _change_no_partition),
        ),
        scenarios.ROTTEN_TOPIC_IDS,
    ),
    "absent-replica-misses-purges": Mutant(
        "a replica goes on after tombstones and markers have expired in its absence",
        ((local_replicas, "has_missed_purges", _missed_nothing),),
        scenarios.ABSENCES,
    ),
    "brokers-keep-first-voters": Mutant(
        "brokers do not follow a change of the voters",
        ((ControllerLinks, "follow", _note_nothing),),
        scenarios.CHANGING_VOTERS,
    ),
    "removal-forgotten": Mutant(
        "a removed controller joins the voters again by itself (KIP-853's auto-join)",
        ((voter_rules, "was_removed", _note_nothing), (quorum_entry, "was_removed", _note_nothing)),
        scenarios.CHANGING_VOTERS,
    ),
    "failed-directory-is-lost": Mutant(
        "a broker that starts with a failed directory gets empty logs, and stale replicas lead",
        (
            (reported_logs, "offline_directories", _no_directories),
            (brokers, "offline_directories", _no_directories),
        ),
        scenarios.FAILING_DIRECTORIES,
    ),
    "move-omits-last-records": Mutant(
        "a replica changes to its future log without the records that came during the last round",
        ((LogCopy, "catch_up", _note_nothing),),
        scenarios.MOVING_LOGS,
    ),
    "cut-off-leader-goes-on": Mutant(
        "a broker that reaches only its clients goes on as a leader",
        ((Isolation, "disconnected_because", _note_nothing),),
        scenarios.LEADERS_WITHOUT_PEERS,
    ),
    "unreachable-leader-stays": Mutant(
        "a leader that its followers cannot reach keeps its partitions",
        ((controller, "route_around", _change_no_partition),),
        scenarios.LEADERS_WITHOUT_PORT,
    ),
    "rotten-aborts-trusted": Mutant(
        "a transaction index is loaded without its checksum",
        ((AbortedTransactions, "load", staticmethod(_load_unchecked)),),
        scenarios.ROTTEN_ABORTS,
    ),
    "rotten-checkpoint-trusted": Mutant(
        "offset checkpoints have no checksum",
        ((offset_checkpoints, "encode_offsets", _encode_unchecked),),
        scenarios.ROTTEN_CHECKPOINTS,
    ),
}
