"""Records everything that one cluster commits, before compaction or DeleteRecords can remove it."""

from collections import Counter, defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, field

from chaos.cluster.checks.convergence import StoredRecord, stored_records, visible_batches
from chaos.cluster.checks.invariants import ViolationError
from chaos.cluster.checks.known_logs import KnownBatch, peek
from coordinator.group.formats import CommittedOffset, OffsetKey, decode_key, decode_offset
from coordinator.group.mirrored_offsets import MIRRORED
from kafkawire.aliases import PartitionName
from kafkawire.private.mirrors import MirrorState
from logstore.log import Log
from metadata.image import CONSUMER_OFFSETS, MetadataImage
from replication.partition import LocalReplica


def batches_of(log: Log, offset: int, end: int) -> dict[KnownBatch, bytes]:
    """The batches from `offset` or the log's start up to `end`."""
    found: dict[KnownBatch, bytes] = {}
    offset = max(offset, log.start_offset)
    while offset < end:
        read = peek(log, offset, end, found)
        if not read:
            break
        offset = read[-1].next_offset
    return found


@dataclass(eq=False)
class Branch:
    """A partition's committed batches by base offset, as the leaders from `first_epoch` on have them."""

    first_epoch: int = 0
    batches: dict[int, tuple[KnownBatch, bytes]] = field(default_factory=dict)

    @property
    def end(self) -> int:
        return next((batch.next_offset for batch, _ in reversed(self.batches.values())), 0)

    def visible(self) -> list[StoredRecord]:
        """The records under `read_committed`."""
        return stored_records(visible_batches([content for _, content in self.batches.values()]))

    def has(self, batch: KnownBatch, content: bytes, *, compacts: bool, start: int) -> bool:
        """Whether another cluster's batch is a copy, or the remainder of a copy after compaction.

        Without compaction, only the erased records below the log start offset `start` may be missing.
        """
        if batch.base not in self.batches:
            return False
        original, whole = self.batches[batch.base]
        if (compacts or batch.base < start) and batch.crc != original.crc:
            left = set(stored_records([content]))
            records = set(stored_records([whole]))
            lacks_live_record = any(record.offset >= start for record in records - left)
            if not left <= records or (lacks_live_record and not compacts):
                return False
            batch = batch._replace(crc=original.crc, records=original.records)
        return batch._replace(epoch=original.epoch) == original


class Ledger:
    """The committed batches of each partition. Methods raise ViolationError.

    A partition may lose committed records only by an operator's truncation or unclean election. Suppose that
    such an election keeps the offsets below 90 of 100. The ledger then keeps the old branch, and begins a new
    branch with those 90 offsets. A copy is right if it is a prefix of either branch.
    """

    def __init__(self) -> None:
        self.branches: defaultdict[PartitionName, list[Branch]] = defaultdict(lambda: [Branch()])
        self.starts = Counter[PartitionName]()
        """The highest log start that any replica ever had."""
        self.offsets: dict[OffsetKey, int] = {}
        self.moved: set[OffsetKey] = set()
        """The offsets that groups have committed here while the topic was a copy."""
        self.unclean: set[PartitionName] = set()
        """The partitions for which the operator has ordered an unclean election."""
        self._fork_epochs: defaultdict[PartitionName, set[int]] = defaultdict(set)
        self._image = MetadataImage()

    def end(self, name: PartitionName) -> int:
        """The committed end of the newest branch."""
        return self.branches[name][-1].end

    def image_changed(self, old: MetadataImage, new: MetadataImage) -> None:
        """Note the leader epochs that may lack committed records."""
        self._image = new
        for topic, index, partition in new.topics.partitions():
            name = (topic.name, index)
            before = old.topics.partition(topic.name, index)
            if topic.mirrored is not None and index in topic.mirrored.cuts:
                self._fork_epochs[name].add(topic.mirrored.cut_epoch)
            if name in self.unclean and partition.recovering and before is not None and not before.has_leader:
                self._fork_epochs[name].add(partition.leader_epoch)

    def elected(self, replica: LocalReplica, epoch: int) -> None:
        """Check a replica that is about to lead."""
        name = replica.topic, replica.index
        last = self.branches[name][-1]
        fork = max((first for first in self._fork_epochs[name] if first <= epoch), default=0)
        current = self._image.topics.partition(*name)
        if fork > last.first_epoch:
            stored = batches_of(replica.log, 0, replica.log.end_offset)
            shared = [batch.next_offset for batch, _ in last.batches.values() if batch in stored]
            end = max([replica.high_watermark, *shared])
            kept = {base: batch for base, batch in last.batches.items() if base < end}
            self.branches[name].append(Branch(fork, kept))
        elif current is not None and current.leader_epoch == epoch and replica.log.end_offset < last.end:
            raise ViolationError(f"{last.end} is committed, and the new leader is {replica!r}")

    def committed(self, leader: LocalReplica) -> None:
        """Take the batches below a leader's high watermark."""
        branches = reversed(self.branches[leader.topic, leader.index])
        branch = next(branch for branch in branches if branch.first_epoch <= leader.leader_epoch)
        for batch, content in batches_of(leader.log, branch.end, leader.high_watermark).items():
            branch.batches[batch.base] = batch, content
            if leader.topic == CONSUMER_OFFSETS:
                for key, stored in _offsets_in(content):
                    self._take_offset(key, stored)

    def _take_offset(self, key: OffsetKey, stored: CommittedOffset) -> None:
        offset = stored.offset
        is_copied = stored.leader_epoch == MIRRORED
        end = max(branch.end for branch in self.branches[key.topic, key.partition])
        if is_copied and key in self.moved:
            raise ViolationError(f"{key} has moved, and was set from {self.offsets[key]} to {offset}")
        if is_copied and offset > end:
            raise ViolationError(f"{key} was set to {offset}, and the copy ends at {end}")
        mirrored = self._image.topics.by_name[key.topic].mirrored
        if mirrored is not None and mirrored.state is not MirrorState.PREPARING and not is_copied:
            # An offset from before the mirror may reach the high watermark only after a failover.
            if stored.committed_ms >= mirrored.since_ms:
                self.moved.add(key)
        self.offsets[key] = offset


def _offsets_in(batch: bytes) -> Iterator[tuple[OffsetKey, CommittedOffset]]:
    for record in stored_records([batch]):
        if not record.key or not record.value:
            continue
        key = decode_key(record.key)
        if isinstance(key, OffsetKey):
            yield key, decode_offset(record.value, record.offset)
