"""The rules that every replica of a mirrored topic obeys."""

from __future__ import annotations

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.private.mirrors import MirrorState
from logstore.log import Log
from metadata.records import MirroredTopicRecord


def read_only_error(topic: str, mirrored: MirroredTopicRecord) -> KafkaError:
    """The error for a client's change. Producers retry while a promotion is under way."""
    if mirrored.state is MirrorState.STOPPING:
        return KafkaError(ErrorCode.NOT_ENOUGH_REPLICAS, f"topic {topic!r} is being promoted")
    return KafkaError(
        ErrorCode.POLICY_VIOLATION,
        f"topic {topic!r} is mirrored, and read-only until `kraft mirrors promote {mirrored.mirror}`",
    )


def takes_markers(mirrored: MirroredTopicRecord | None) -> bool:
    """Whether this cluster's transactions may have records in the log."""
    return mirrored is None or mirrored.state is MirrorState.PREPARING


def due_cut(mirrored: MirroredTopicRecord | None, index: int, log: Log, leader_epoch: int) -> int | None:
    """The offset at which a log must be truncated before its replica enters `leader_epoch`, or None.

    A log that has reached the epoch of the cut has obeyed, so no failover or restart cuts copied records.
    """
    if mirrored is None or not 0 <= log.latest_epoch < mirrored.cut_epoch <= leader_epoch:
        return None
    offset = mirrored.cuts.get(index, log.end_offset)
    return offset if offset < log.end_offset else None
