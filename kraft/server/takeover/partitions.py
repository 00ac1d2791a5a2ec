"""Decides the first state of each partition: which replicas may lead, and in which order.

The new cluster begins as if all its brokers had just stopped. No partition has a leader, and the replicas
with all committed records are eligible. The usual elections do the rest. After a clean stop of Kafka, the
first eligible replica leads. After a kill, the brokers recover their logs, and the best log wins.
"""

from collections.abc import Collection, Iterator, Mapping
from uuid import UUID

from kraft.server.quorum.identity import listed
from kraft.server.takeover.model import KafkaPartition, TakeoverError
from kraft.server.takeover.offers import OfferedLog
from metadata.records import NO_LEADER, FormerMember, PartitionRecord

Copies = Mapping[int, OfferedLog]
"""The logs of one partition, by the ids of its replicas."""


def first_state(
    topic_id: UUID, number: int, partition: KafkaPartition, copies: Copies, absent: Collection[int]
) -> PartitionRecord:
    """The record of a partition. The replicas `absent` take no part, and may still have their logs."""
    complete = _complete(partition)
    ranked = sorted(
        (node_id for node_id in complete if node_id in copies),
        key=lambda node_id: _end_of(copies[node_id]),
        reverse=True,
    )
    # A complete replica may still lack the last records that were written with acks=1.
    best = [node_id for node_id in ranked if _end_of(copies[node_id]) == _end_of(copies[ranked[0]])]
    eligible = best or [node_id for node_id in complete if node_id in absent] or partition.replicas
    return PartitionRecord(
        number,
        topic_id,
        partition.replicas,
        isr=(),
        leader=NO_LEADER,
        leader_epoch=partition.leader_epoch + 1,
        partition_epoch=0,
        removing_replicas=partition.removing,
        adding_replicas=partition.adding,
        eligible_leader_replicas=tuple(node_id for node_id in partition.replicas if node_id in eligible),
        former_isr=tuple(
            FormerMember(node_id, ()) for node_id in dict.fromkeys((*ranked, *eligible, *complete))
        ),
    )


def _end_of(log: OfferedLog) -> tuple[int, int]:
    return log.last_epoch, log.end


def _complete(partition: KafkaPartition) -> list[int]:
    """The replicas with all committed records, the leader first. Kafka's last resort is the last leader."""
    known = (*partition.isr, *partition.eligible) or partition.last_known_eligible
    members = [node_id for node_id in dict.fromkeys(known) if node_id in partition.replicas]
    return sorted(members, key=lambda node_id: node_id != partition.leader)


def check_copies(name: str, partition: KafkaPartition, copies: Copies, absent: Collection[int]) -> None:
    """Raise TakeoverError if the metadata and the logs of the partition `name` do not belong together."""
    for node_id, log in copies.items():
        check_epoch(name, node_id, log.last_epoch, partition.leader_epoch)
    complete = _complete(partition)
    if complete and not any(node_id in copies or node_id in absent for node_id in complete):
        raise TakeoverError(
            f"{name}: its log is missing on node {listed(complete)}, and no other replica is complete. List "
            "all of Kafka's directories in log.dirs. If Kafka was killed while it created the topic, start "
            "Kafka, and stop it cleanly."
        )


def check_epoch(name: str, node_id: int, in_log: int, in_metadata: int) -> None:
    """Raise TakeoverError for a log that a later leader has written than the metadata know."""
    if in_log > in_metadata:
        raise TakeoverError(
            f"{name}: its log on node {node_id} has the leader epoch {in_log}, and Kafka's metadata end at "
            f"{in_metadata}. Use the newest data of all controllers, or the right ZooKeeper."
        )


def with_lost_segments(partition: KafkaPartition, copies: Copies) -> Iterator[int]:
    """The replicas whose gaps between segments are damage, which another replica can repair.

    Compaction leaves such gaps too, and Kafka keeps no record of a compaction once the topic's policy has
    changed. So a gap is damage only if no copy shows a compaction, and a complete copy has those offsets.
    Any other gap stays a gap, as it does in Kafka.
    """
    if any(log.is_compacted for log in copies.values()):
        return
    intact = [copies[node_id] for node_id in _complete(partition) if node_id in copies]
    for node_id, log in copies.items():
        gap = log.first_gap
        if gap is not None and any(
            copy.first_gap is None and copy.start <= gap < copy.end for copy in intact
        ):
            yield node_id
