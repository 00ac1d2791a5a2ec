"""The replication invariants for a cluster with harmed copies."""

from collections.abc import Iterable
from typing import Protocol

from chaos.cluster.checks.invariants import CheckedCluster, ReplicationInvariants, ViolationError
from chaos.cluster.checks.known_logs import KnownBatch, Shadow, Truth
from chaos.damage.copies import log_directory
from chaos.damage.storage import DamageableStorage
from chaos.simulation.trace import Trace
from kafkawire.aliases import TopicIdPartition
from kafkawire.records import read_header
from logstore.changes import ChangeKind
from metadata.image import SHARE_GROUP_STATE
from replication.partition import LocalReplica


class DamagedCluster(CheckedCluster, Protocol):
    """A cluster that knows its harmed copies."""

    def is_harmed(self, broker_id: int, key: TopicIdPartition) -> bool:
        """Whether a copy may lack records."""

    def storage(self, replica: LocalReplica) -> DamageableStorage:
        """The disk of a running replica."""


class DamageInvariants(ReplicationInvariants):
    """Holds intact copies to every invariant. A harmed copy may lack records, unless it leads."""

    def __init__(self, view: DamagedCluster, trace: Trace, *, cleaner_runs: bool) -> None:
        super().__init__(view, trace, cleaner_runs=cleaner_runs)
        self._cluster = view
        self._committed_ends: dict[tuple[int, TopicIdPartition], tuple[LocalReplica, int]] = {}
        """Each replica when it was last observed, and its high watermark then."""
        self._log_ends: dict[tuple[int, TopicIdPartition], tuple[LocalReplica, int]] = {}

    def observe(self, partitions: Iterable[LocalReplica], *, after_power_loss: bool) -> None:
        """See `ReplicationInvariants`. No intact copy may lose its first records."""
        partitions = list(partitions)
        for replica in partitions:
            directory = log_directory(replica.topic, replica.index)
            if not self._may_be_appending(replica):
                self._cluster.storage(replica).forget_appended(directory, replica.log.end_offset)
            self._log_ends[replica.local_id, replica.key] = replica, replica.log.end_offset
            if (
                replica.log.start_offset
                and replica.topic != SHARE_GROUP_STATE
                and not self._is_harmed(replica)
            ):
                raise ViolationError(
                    f"an intact copy has deleted up to {replica.log.start_offset}: {replica!r}"
                )
            self._check_committed_end(replica)
        super().observe(partitions, after_power_loss=after_power_loss)

    def _may_be_appending(self, replica: LocalReplica) -> bool:
        """Whether a thread may have written behind the log end. An append that rolls is a barrier."""
        observed, end = self._log_ends.get((replica.local_id, replica.key), (None, 0))
        was_cut = observed is not replica or replica.log.end_offset < end
        kind = replica.log.changes.next_kind
        return kind is ChangeKind.APPEND or (kind is ChangeKind.BARRIER and not was_cut)

    def _check_committed_end(self, replica: LocalReplica) -> None:
        """A harmed copy may lack records. But while it runs and is electable, it gives up no offsets."""
        place = (replica.local_id, replica.key)
        end = replica.log.end_offset
        observed, committed = self._committed_ends.get(place, (None, 0))
        if observed is replica and end < committed:
            partition = self._view.image.topics.partition(*replica.key)
            if partition is not None and replica.local_id in (*partition.isr, *partition.elr):
                raise ViolationError(f"an electable copy has truncated below {committed}: {replica!r}")
        self._committed_ends[place] = replica, replica.high_watermark

    def _is_harmed(self, replica: LocalReplica) -> bool:
        return self._cluster.is_harmed(replica.local_id, replica.key)

    def _may_lack_records(self, broker_id: int, key: TopicIdPartition) -> bool:
        return self._cluster.is_harmed(broker_id, key) or super()._may_lack_records(broker_id, key)

    def _check_high_watermark(
        self, broker_id: int, partition: LocalReplica, shadow: Shadow, truth: Truth
    ) -> None:
        if not self._is_harmed(partition):
            super()._check_high_watermark(broker_id, partition, shadow, truth)

    def _peek(self, partition: LocalReplica, offset: int, end: int) -> list[KnownBatch] | None:
        """A read of a harmed copy could return nonsense, or show the broker its damage."""
        if not self._is_harmed(partition):
            return super()._peek(partition, offset, end)
        appended = self._cluster.storage(partition).appended
        content = appended.get(log_directory(partition.topic, partition.index), {}).get(offset)
        if content is None:
            return None
        batch = KnownBatch.of(read_header(content))
        self._truth(partition.key).contents.setdefault(batch, content)
        return [batch]
