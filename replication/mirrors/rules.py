"""The rules that every replica of a mirrored topic obeys."""

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.private.mirrors import MirrorState
from kafkawire.shell_words import shell_safe
from logstore.log import Log
from metadata.records import MirroredTopicRecord


def read_only_error(topic: str, mirrored: MirroredTopicRecord) -> KafkaError:
    """The error for a client's change. Producers retry while a promotion is under way."""
    if mirrored.state is MirrorState.STOPPING:
        return KafkaError(ErrorCode.NOT_ENOUGH_REPLICAS, f"topic {topic!r} is being promoted")
    return KafkaError(
        ErrorCode.POLICY_VIOLATION,
        shell_safe(
            t"topic {topic!r} is mirrored, and read-only until `kraft mirrors promote {mirrored.mirror}`"
        ),
    )


def takes_markers(mirrored: MirroredTopicRecord | None) -> bool:
    """Whether this cluster's transactions may have records in the log."""
    return mirrored is None or mirrored.state is MirrorState.PREPARING


def due_truncation(
    mirrored: MirroredTopicRecord | None, index: int, log: Log, leader_epoch: int
) -> int | None:
    """The offset at which a log must be truncated before its replica enters `leader_epoch`, or None.

    The controller orders a truncation together with a new leader epoch, and the order stays in the metadata.
    Suppose the order is "truncate at offset 50 before epoch 20,000". A log whose latest epoch is 7 has not
    obeyed yet. A log that has reached epoch 20,000 has obeyed, and its records from offset 50 on are new
    copies. So no failover and no restart truncates a log a second time.
    """
    if mirrored is None:
        return None
    has_not_obeyed = 0 <= log.latest_epoch < mirrored.cut_epoch
    enters_ordered_epoch = leader_epoch >= mirrored.cut_epoch
    if not (has_not_obeyed and enters_ordered_epoch):
        return None
    offset = mirrored.cuts.get(index, log.end_offset)
    return offset if offset < log.end_offset else None
