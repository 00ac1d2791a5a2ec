"""The list of known damage in the cluster's bucket, which is part of the metadata.

The list survives restarts and elections, and every replica sees the list. So no broker can forget a finding,
and then remove the last good copy of a record from its disk.

An entry usually covers some offsets of one partition. An entry with an empty range holds no record on a disk,
and only keeps the backup from counting as healthy. An entry for `ALL_TOPICS` covers each partition: a catalog
or the prefix's marker is lost, or the list is too short for all findings.
"""

from collections.abc import Iterable, Sequence
from typing import Final
from uuid import UUID

from msgspec.structs import replace

from metadata.records import BucketDamage

ALL_TOPICS: Final = UUID(int=0)
MAX_ENTRIES = 400
MAX_ENTRIES_PER_PARTITION: Final = 4
MAX_REASON_LENGTH: Final = 300
"""These limits bound the record that each round commits."""

_LAST_OFFSET: Final = 2**63 - 1


def bucket_wide_damage(object_name: str, reason: str) -> BucketDamage:
    """An entry that keeps the records of all partitions on their disks."""
    return BucketDamage(ALL_TOPICS, 0, 0, _LAST_OFFSET, object_name, reason)


def with_findings(known: Iterable[BucketDamage], found: Iterable[BucketDamage]) -> tuple[BucketDamage, ...]:
    """A list within the limits that covers each offset of `known` and of `found`."""
    by_partition: dict[tuple[UUID, int], list[BucketDamage]] = {}
    for entry in (*known, *found):
        shortened = replace(entry, reason=entry.reason[:MAX_REASON_LENGTH])
        by_partition.setdefault((entry.topic_id, entry.partition), []).append(shortened)
    whole_bucket = _joined(by_partition.pop((ALL_TOPICS, 0), []))
    entries = [entry for neighbours in by_partition.values() for entry in _joined(neighbours)]
    if len(entries) > MAX_ENTRIES:
        whole_bucket = [bucket_wide_damage("", "more partitions are damaged than the cluster can list")]
    return (*whole_bucket, *entries[:MAX_ENTRIES])


def _joined(entries: Sequence[BucketDamage]) -> list[BucketDamage]:
    """Join the ranges of one partition that touch. Beyond the limit, the last range covers all others."""
    joined: list[BucketDamage] = []
    for entry in sorted(entries, key=lambda entry: entry.start_offset):
        touches_last = bool(joined) and entry.start_offset <= joined[-1].end_offset
        if not touches_last and len(joined) < MAX_ENTRIES_PER_PARTITION:
            joined.append(entry)
        elif entry.start_offset == joined[-1].start_offset:  # the newer reason counts
            joined[-1] = replace(entry, end_offset=max(entry.end_offset, joined[-1].end_offset))
        else:
            joined[-1] = replace(joined[-1], end_offset=max(entry.end_offset, joined[-1].end_offset))
    return joined
