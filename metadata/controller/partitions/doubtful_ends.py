"""Keeps a log from winning an election by a leader epoch or an offset that may be corrupt.

No checksum covers these two fields. Recovery checks each batch against its successor, which leaves the last
batch. If that batch begins an epoch or follows a gap, and no other replica agrees, its fields are only a
claim. The log then yields to a replica that has the same records before that batch, has a batch in its place,
and lacks nothing if the claim is true after all:

- A new epoch yields to a replica that had all committed records, or has a higher rank. Had the batch been
  committed in that epoch, such a replica would have truncated its own batch first.
- A gap yields to the same replicas, because compaction leaves gaps only among committed and synced records.
  It also yields to a replica that ends with the same checksum at a lower offset.

A log never yields to a replica that ends before the doubtful batch, so the only copy of a record still leads.

A corrupt epoch may also fit between its neighbours. So the winner is replaced if two other replicas have the
same records, and agree on other epochs for them.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from itertools import permutations
from typing import NamedTuple

from metadata.log_ends import REPORTED_EPOCHS, LastBatch, LogEnd


class ReportedLog(NamedTuple):
    """A replica's report. `last` is None if the broker does not know the batch without a read."""

    end: LogEnd
    last: LastBatch | None
    is_older_copy: bool

    def ends_with(self, batch: LastBatch, end_offset: int) -> bool:
        """Whether the log ends at `end_offset`, with the same records as in `batch`."""
        has_checksum = self.last is not None and self.last.checksum == batch.checksum
        return has_checksum and self.end.end_offset == end_offset


def without_doubtful(logs: Mapping[int, ReportedLog], complete: Collection[int]) -> dict[int, LogEnd]:
    """The logs that yield to no other log; at least one. `logs` and the result are in the order of rank.

    `complete` are the replicas that had all committed records until their unclean stop.
    """
    disputed = _with_disputed_epoch(logs, complete)
    kept = {replica: log for replica, log in logs.items() if replica not in disputed}
    for replica in tuple(kept):
        if _has_doubtful_epoch(replica, kept, complete) or _has_doubtful_offset(replica, kept, complete):
            del kept[replica]
    return {replica: log.end for replica, log in kept.items()}


def _with_disputed_epoch(logs: Mapping[int, ReportedLog], complete: Collection[int]) -> set[int]:
    """The logs that could win only if a last batch has the lower of two epochs that replicas claim for it.

    Two replicas have committed a batch in epoch 1, and one of them now reads epoch 0. The deposed leader of
    epoch 0 has other, uncommitted records from that offset on, and would seem to have that batch and more.
    The log with the higher epoch leads instead, since it has the batch whichever epoch is true.
    """
    for (low, lower), (high, higher) in permutations(logs.items(), 2):
        if not (_is_copy(higher, lower) and higher.end.is_ahead_of(lower.end)):
            continue
        end = lower.end.end_offset
        longer = {
            each for each, log in logs.items() if log.end.end_offset > end and log.end.shares(lower.end, end)
        }
        trusted = _trusted(low, logs, complete) & _trusted(high, logs, complete)
        if longer and all(each not in trusted and logs[each].end.high_watermark < end for each in longer):
            return {low, *longer}
    return set()


def with_agreed_epochs(winner: int, logs: Mapping[int, ReportedLog]) -> int:
    """The `winner`, or a replica with the same records whose leader epochs more replicas share."""
    copies = [other for other, log in logs.items() if other != winner and _is_copy(log, logs[winner])]
    voters = [winner, *copies]
    return max(voters, key=lambda each: sum(_agree(logs[each].end, logs[other].end) for other in voters))


def _is_copy(log: ReportedLog, original: ReportedLog) -> bool:
    """Whether `log` has the records of `original`, from the same start as far as the reports tell.

    A producer may send one batch to two leaders, so the epochs must show that the earlier records agree too.
    """
    end, last, _ = original
    if last is None or log.is_older_copy or not (end.epochs and log.end.epochs):
        return False
    has_earlier_records = log.end.shares(end, end.end_offset) or log.end.shares(end, last.previous_end)
    has_same_start = log.end.epochs[-1].offset == end.epochs[-1].offset
    lists_all_epochs = len(end.epochs) < REPORTED_EPOCHS
    return (
        log.ends_with(last, end.end_offset)
        and has_earlier_records
        and (has_same_start or not lists_all_epochs)
    )


def _agree(one: LogEnd, other: LogEnd) -> bool:
    return all(one.shares(other, start.offset + 1) for start in (*one.epochs, *other.epochs))


def _has_doubtful_epoch(replica: int, logs: Mapping[int, ReportedLog], complete: Collection[int]) -> bool:
    end, last, _ = logs[replica]
    if last is None or not end.epochs or end.epochs[0].offset < last.previous_end:
        return False
    if any(_confirms_epoch(log.end, end) for other, log in logs.items() if other != replica):
        return False
    return not _trusted(replica, logs, complete).isdisjoint(_rivals(replica, last, logs))


def _confirms_epoch(witness: LogEnd, end: LogEnd) -> bool:
    """A log whose reported epochs begin after the batch agrees with any epoch, and confirms none."""
    knows_batch = any(each.offset < end.end_offset for each in witness.epochs)
    return knows_batch and witness.shares(end, end.end_offset)


def _trusted(replica: int, logs: Mapping[int, ReportedLog], complete: Collection[int]) -> set[int]:
    """The replicas that had all committed records, or rank above `replica`."""
    ranked = list(logs)
    return {*complete, *ranked[: ranked.index(replica)]}


def _has_doubtful_offset(replica: int, logs: Mapping[int, ReportedLog], complete: Collection[int]) -> bool:
    end, last, _ = logs[replica]
    # The checkpoint of the high watermark has a checksum.
    if last is None or last.base_offset == last.previous_end or end.high_watermark == end.end_offset:
        return False
    if any(log.ends_with(last, end.end_offset) for other, log in logs.items() if other != replica):
        return False
    without_gap = end.end_offset - (last.base_offset - last.previous_end)
    trusted = _trusted(replica, logs, complete)
    return any(
        other in trusted or logs[other].ends_with(last, without_gap) for other in _rivals(replica, last, logs)
    )


def _rivals(replica: int, last: LastBatch, logs: Mapping[int, ReportedLog]) -> list[int]:
    """The replicas that differ from this one only from its `last` batch on, and might lose against it."""
    end = logs[replica].end
    return [
        other
        for other, log in logs.items()
        if other != replica
        and not log.is_older_copy
        and log.end.end_offset > last.previous_end
        and log.end.shares(end, last.previous_end)
        and not log.end.is_ahead_of(end)
    ]
