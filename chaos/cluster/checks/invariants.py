"""Replication invariants, checked after every event.

A partition's *truth* is every batch that any leader reported as committed; it only grows. A batch is
identified by (base offset, leader epoch). Two logs that share a batch agree on all earlier batches (log
matching). A log with the truth's last batch therefore has the whole truth.
"""

from bisect import bisect_right
from collections.abc import Iterable
from typing import Protocol
from uuid import UUID

from chaos.cluster.checks.known_logs import KnownBatch, Shadow, Truth, peek
from chaos.simulation.trace import Trace
from kafkawire.aliases import TopicIdPartition
from kafkawire.batches.header import headers
from metadata.image import SHARE_GROUP_STATE, MetadataImage, PartitionImage
from metadata.invariants import image_violations, transition_violations
from replication.leader import LeaderRole
from replication.partition import LocalReplica


class CheckedCluster(Protocol):
    """Cluster state that the invariants need besides the changed partition."""

    @property
    def image(self) -> MetadataImage:
        """The latest committed metadata."""

    def replica(self, broker_id: int, key: TopicIdPartition) -> LocalReplica | None:
        """A partition in the live process of a broker."""

    def lost_power(self, broker_id: int, incarnation: UUID) -> bool:
        """Whether this broker incarnation may have lost data."""


class ViolationError(Exception):
    """An invariant does not hold."""


class ReplicationInvariants:
    """Checks every process after each of its events, and every controller image."""

    def __init__(self, view: CheckedCluster, trace: Trace, *, cleaner_runs: bool = False) -> None:
        self.cleaner_runs = cleaner_runs
        """Whether the logs of compacted topics may lack committed batches."""
        self._view = view
        self._trace = trace
        self._truths: dict[TopicIdPartition, Truth] = {}
        self._shadows: dict[tuple[int, TopicIdPartition], Shadow] = {}
        self._lineage: dict[tuple[TopicIdPartition, int, int], tuple[int, int, int]] = {}

    # Events.

    def image_changed(self, old: MetadataImage, new: MetadataImage) -> None:
        """Check an image that the controller has committed."""
        problems = transition_violations(old, new) + image_violations(new)
        if problems:
            raise ViolationError(problems[0])
        for entry in new.topics.partitions():
            key = (entry.topic.topic_id.bytes, entry.number)
            if old.topics.partition(entry.topic.name, entry.number) is not entry.partition:
                partition = entry.partition
                self._trace.detail("image {}-{} {}", entry.topic.name, entry.number, partition)
                self._check_complete(key)
                replica = self._view.replica(partition.leader, key)
                if replica is not None:
                    self._check_maximal_isr(replica, partition)

    def appended(self, partition: LocalReplica) -> None:
        """Check that only one leader appends in each leader epoch."""
        truth = self._truth(partition.key)
        leader = truth.leaders.setdefault(partition.leader_epoch, partition.local_id)
        if leader != partition.local_id:
            raise ViolationError(f"{leader} and {partition.local_id} both led at {partition!r}")

    def acknowledged(self, partition: LocalReplica, end: int) -> None:
        """Check that the records below `end`, which a leader has acknowledged, are committed."""
        self._trace.detail("ack {}-{} by={} {}", partition.topic, partition.index, partition.local_id, end)
        committed = self.committed(partition.key)
        if end > committed and self._is_readable(partition):
            raise ViolationError(f"{end} was acknowledged, {committed} is the end: {partition!r}")

    def _is_readable(self, partition: LocalReplica) -> bool:
        shadow = self._shadows.get((partition.local_id, partition.key))
        return shadow is None or shadow.readable

    def returned_end(self, partition: LocalReplica, end: int) -> None:
        """Check that an end offset given to a client is not below an older leader's (KIP-207)."""
        returned_ends = self._truth(partition.key).returned_ends
        epoch = partition.leader_epoch
        first, largest = returned_ends.get(epoch, (end, end))
        if end < largest:
            raise ViolationError(f"the end went back from {largest} to {end} in epoch {epoch}")
        returned_ends[epoch] = first, end
        for other, (others_first, others_largest) in returned_ends.items():
            if (other < epoch and others_largest > end) or (other > epoch and others_first < end):
                raise ViolationError(
                    f"epoch {epoch} returned end offset {end}, epoch {other} returned {returned_ends[other]}"
                )

    def read(self, partition: LocalReplica, position: int, content: bytes) -> None:
        """Check the batches that a consumer has read from `position` on."""
        truth = self._truth(partition.key)
        if not self._is_readable(partition):
            return
        for number, (_, header) in enumerate(headers(content), truth.holding(position)):
            if number >= len(truth.batches) or truth.batches[number] != KnownBatch.of(header):
                raise ViolationError(
                    f"{header} was read from {partition!r} and differs from the committed batch"
                )

    def out_of_range(self, partition: LocalReplica, position: int) -> None:
        """A consumer at `position` got OFFSET_OUT_OF_RANGE.

        A stale leader may return this error, which is why clients send the leader epoch (KIP-320).
        """
        image = self._view.image.topics.partition(*partition.key)
        if image is None or image.leader_epoch != partition.leader_epoch:
            return
        raise ViolationError(f"offset {position} was read and is gone from {partition!r}")

    def observe(self, partitions: Iterable[LocalReplica], *, after_power_loss: bool) -> None:
        """Check the partitions that a process has changed. It may have started after a power loss."""
        for partition in partitions:
            if _is_pruned(partition):
                truth = self._truth(partition.key)
                truth.pruned_to = max(truth.pruned_to, partition.log.start_offset)
            shadow = self._shadows.get((partition.local_id, partition.key))
            if shadow is None or shadow.differs(partition):
                self._check_replica(partition, shadow, after_power_loss=after_power_loss)

    # Replica changes.

    def _check_replica(
        self, partition: LocalReplica, shadow: Shadow | None, *, after_power_loss: bool
    ) -> None:
        broker_id = partition.local_id
        key = partition.key
        if shadow is None or shadow.partition is not partition:
            shadow = Shadow(partition, shadow)
            self._shadows[broker_id, key] = shadow
        truth = self._truth(key)
        shadow.readable = self._follow_log(broker_id, partition, shadow)
        if not shadow.readable:
            return
        shadow.former = []
        if isinstance(partition.role, LeaderRole):
            if shadow.role is partition.role and partition.high_watermark < shadow.high_watermark:
                raise ViolationError(
                    f"the high watermark went back from {shadow.high_watermark}: {partition!r}"
                )
            if partition.high_watermark > truth.end:
                self._commit(partition, shadow, truth)
            self._check_leader(broker_id, partition, shadow, truth)
        if shadow.high_watermark >= 0 or not after_power_loss:
            # A power loss may undo a truncation, so that the log is older than the checkpoint beside it.
            self._check_high_watermark(broker_id, partition, shadow, truth)
        role = partition.role
        shadow.role = role
        shadow.isr = role.isr if isinstance(role, LeaderRole) else None
        shadow.epoch = partition.log.latest_epoch
        shadow.high_watermark = partition.high_watermark

    def _follow_log(self, broker_id: int, partition: LocalReplica, shadow: Shadow) -> bool:
        """Read the log's new batches; False if they are corrupt."""
        key = partition.key
        log = partition.log
        truth = self._truth(key)
        start = _pruned_to(partition, truth)
        is_emptied = start > 0 and log.start_offset == log.end_offset
        end = start if is_emptied else log.end_offset
        if shadow.end < start or (is_emptied and shadow.end == start):
            shadow.begin_with(truth.batches[: truth.holding(start)])
        if end < shadow.end:
            replica = partition.topic, partition.index, broker_id
            self._trace.detail("truncate {}-{} at={} {}->{}", *replica, shadow.end, end)
            shadow.truncate(end)
            self._check_complete(key)
        while shadow.end < end:
            seen = shadow.end
            found = self._peek(partition, seen, end)
            if found and (seen < truth.pruned_to or (self.cleaner_runs and log.config.compacts)):
                found = list(truth.before_compaction(found, seen))
            for batch in self._damaged(partition, shadow) if found is None else found:
                before = (shadow.batches[-1].base, shadow.batches[-1].epoch) if shadow.batches else (-1, -1)
                identity = (batch.crc, *before)
                known = self._lineage.setdefault((key, batch.base, batch.epoch), identity)
                if known != identity:
                    raise ViolationError(f"{broker_id} diverges at or before {batch}: {known}")
                shadow.batches.append(batch)
                shadow.epochs[batch.base] = batch.epoch
                shadow.end = batch.next_offset
                self._trace.note(
                    f"log {partition.topic}-{partition.index} at={broker_id} {batch.base} epoch={batch.epoch}"
                )
            if shadow.end > seen:
                continue
            if found is None:
                return False
            raise ViolationError(f"{broker_id} has nothing at {seen} in a log up to {end}: {partition!r}")
        return True

    def _peek(self, partition: LocalReplica, offset: int, end: int) -> list[KnownBatch] | None:
        return peek(partition.log, offset, end, self._truth(partition.key).contents)

    def _may_lack_records(self, broker_id: int, key: TopicIdPartition) -> bool:
        """Whether a replica is electable only after it registers again, which removes it as a candidate."""
        del key
        return self._view.lost_power(broker_id, self._view.image.brokers[broker_id].incarnation)

    def _damaged(self, partition: LocalReplica, shadow: Shadow) -> list[KnownBatch]:
        """The batch, if it is known, that belongs at the unreadable end of `shadow`.

        That is the committed batch, unless the replica's previous batch was never committed. Otherwise it is
        the batch that the replica had there before its restart: a leader commits such a batch too. It is also
        that batch if the replica diverges just there, and has not truncated its log yet.
        """
        truth = self._truth(partition.key)
        count = len(shadow.batches)
        former = shadow.former[count : count + 1] if shadow.former[:count] == shadow.batches else []
        number = truth.holding(shadow.end)
        if number < len(truth.batches):
            committed = truth.batches[number]
            if former and partition.log.epoch_at(shadow.end) == former[0].epoch != committed.epoch:
                return former
            lacks_previous = number > 0 and not shadow.has(truth.batches[number - 1])
            return [] if lacks_previous or committed.base < shadow.end else [committed]
        return former

    def _commit(self, partition: LocalReplica, shadow: Shadow, truth: Truth) -> None:
        replica = partition.topic, partition.index, partition.local_id
        self._trace.detail("commit {}-{} by={} {}", *replica, partition.high_watermark)
        number = bisect_right(shadow.batches, truth.end, key=lambda batch: batch.next_offset)
        if truth.batches and not shadow.has(truth.batches[-1]):
            raise ViolationError(f"{partition!r} commits without {truth.batches[-1]}")
        while truth.end < partition.high_watermark:
            batch = shadow.batches[number]
            number += 1
            if batch.sequence >= 0 and not partition.topic.startswith("__"):
                # Batches that a coordinator writes for a producer have no sequence. An unknown producer may
                # start at any sequence, as in Kafka (KIP-360).
                first = batch.producer_epoch, batch.sequence
                epoch, expected = truth.sequences.get(batch.producer_id, first)
                if epoch != batch.producer_epoch:
                    expected = 0
                if epoch > batch.producer_epoch or batch.sequence != expected:
                    raise ViolationError(f"expected sequence {expected}, but got {batch}")
                truth.sequences[batch.producer_id] = batch.producer_epoch, expected + batch.records
            truth.batches.append(batch)
            truth.end = batch.next_offset
        self._check_complete(partition.key)

    # Invariants.

    def _check_leader(self, broker_id: int, partition: LocalReplica, shadow: Shadow, truth: Truth) -> None:
        # Look up by topic id: the name may have been reused.
        image = self._view.image.topics.partition(*partition.key)
        if image is None or image.leader != broker_id or image.leader_epoch != partition.leader_epoch:
            return
        if truth.batches and not shadow.has(truth.batches[-1]):
            raise ViolationError(f"the leader lacks {truth.batches[-1]}, which is committed: {partition!r}")
        self._check_maximal_isr(partition, image)

    @staticmethod
    def _check_maximal_isr(partition: LocalReplica, image: PartitionImage) -> None:
        leader = partition.role
        if not isinstance(leader, LeaderRole) or leader.epoch != image.leader_epoch:
            return
        if leader.isr.committed.partition_epoch > image.partition_epoch:
            raise ViolationError(f"the controllers have not committed the ISR of {partition!r}")
        maximal = leader.isr.maximal
        if not maximal.issuperset(image.isr):
            raise ViolationError(f"the controller's ISR {image.isr} is not within {maximal} of {partition!r}")

    def _check_high_watermark(
        self, broker_id: int, partition: LocalReplica, shadow: Shadow, truth: Truth
    ) -> None:
        end = partition.high_watermark
        if end in (shadow.high_watermark, 0) or (_is_pruned(partition) and end == partition.log.start_offset):
            return
        # A leader's high watermark is at least its log start, which may lie inside a batch. A follower
        # takes that high watermark before its own start has moved.
        batch = shadow.holding(end - 1)
        is_boundary = batch is not None and (batch.next_offset == end or end <= truth.pruned_to)
        if end > truth.end or not is_boundary or batch != truth.batches[truth.holding(end - 1)]:
            raise ViolationError(f"{broker_id} wrongly treats {batch} as committed: {partition!r}")

    def _check_complete(self, key: TopicIdPartition) -> None:
        """Check that every electable replica has all committed records."""
        truth = self._truth(key)
        image = self._view.image
        topic = image.topics.by_id.get(truth.topic_id)
        if topic is None or not truth.batches:
            return
        partition = topic.partitions[key[1]]
        last = truth.batches[-1]
        for broker_id in (*partition.isr, *partition.elr):
            if self._may_lack_records(broker_id, key):
                continue
            shadow = self._shadows.get((broker_id, key))
            if shadow is not None and not shadow.readable:
                continue
            if shadow is None or not shadow.has(last):
                end = None if shadow is None else shadow.end
                raise ViolationError(
                    f"{broker_id} (log end {end}) may be elected without {last}: isr={partition.isr}"
                    f" elr={partition.elr} leader={partition.leader} epoch={partition.leader_epoch}"
                )

    def _truth(self, key: TopicIdPartition) -> Truth:
        truth = self._truths.get(key)
        if truth is None:
            truth = Truth(key)
            self._truths[key] = truth
        return truth

    # The end.

    def check_epochs(self, replica: LocalReplica) -> None:
        """Check that each leader epoch ends where its last committed batch ends, in a converged replica."""
        ends = {batch.epoch: batch.next_offset for batch in self._truth(replica.key).batches}
        for epoch, end in ends.items():
            found = replica.log.end_offset_for_epoch(epoch).end_offset
            if end > replica.log.start_offset and found != end:
                raise ViolationError(f"epoch {epoch} ends at {end}, but at {found} in {replica!r}")

    def committed(self, key: TopicIdPartition) -> int:
        """The committed length of a partition."""
        return self._truth(key).end

    def pruned_to(self, key: TopicIdPartition, brokers: Iterable[int]) -> int:
        """The offset below which the share coordinator has deleted records, on these brokers or earlier."""
        replicas = (self._view.replica(broker_id, key) for broker_id in brokers)
        starts = [
            replica.log.start_offset for replica in replicas if replica is not None and _is_pruned(replica)
        ]
        return max([self._truth(key).pruned_to, *starts])

    def committed_batches(self, key: TopicIdPartition) -> list[bytes]:
        """The committed batches of a partition, as they were written."""
        truth = self._truth(key)
        return [truth.contents[batch] for batch in truth.batches]


def _is_pruned(partition: LocalReplica) -> bool:
    """Whether the log's start may move. Only the share coordinator deletes records in a simulation."""
    return partition.topic == SHARE_GROUP_STATE


def _pruned_to(partition: LocalReplica, truth: Truth) -> int:
    """The end of the committed batches that lie wholly before the start of a pruned log."""
    number = truth.holding(partition.log.start_offset) if _is_pruned(partition) else 0
    return truth.batches[number - 1].next_offset if number else 0
