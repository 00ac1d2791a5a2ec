"""The damage in the bucket that this broker knows of. See `metadata.bucket_damage`."""

import asyncio
from collections.abc import Callable, Iterable, Sequence
from typing import Final

from kafkawire.aliases import TopicIdPartition
from kraft.process.events import Events
from metadata.bucket_damage import ALL_TOPICS, with_findings
from metadata.records import BucketDamage, BucketRecord

MAX_SUSPECTS: Final = 1000


class KnownDamage:
    """The entries of the metadata, and this broker's findings that the metadata lack so far.

    A finding counts on this broker from the moment of its report. It stays unrecorded while the controller is
    away, and in a cluster below `Level.CHECKED_BACKUPS`. `on_change` is called after each change.
    """

    def __init__(self, on_change: Callable[[], None]) -> None:
        self.recorded: tuple[BucketDamage, ...] = ()
        self.unrecorded: tuple[BucketDamage, ...] = ()
        self.has_changed = asyncio.Event()
        self.suspects: set[str] = set()
        """The objects that a read has found missing or damaged. A scan finds the records that they affect."""
        self._url = ""
        self._on_change = on_change
        self._ranges: dict[TopicIdPartition, list[range]] = {}

    @property
    def entries(self) -> tuple[BucketDamage, ...]:
        return (*self.recorded, *self.unrecorded)

    def follow(self, bucket: BucketRecord) -> None:
        """Take the entries of the metadata. The findings of a former bucket end."""
        if (bucket.url, bucket.damage) == (self._url, self.recorded):
            return
        if bucket.url != self._url:
            self.unrecorded = ()
        self._url = bucket.url
        self.recorded = bucket.damage
        self._changed()

    def report(self, findings: Iterable[BucketDamage]) -> None:
        """Add the findings that no entry covers yet."""
        new = [finding for finding in findings if not self._covers(finding)]
        if new and self._url:
            Events("broker").error("bucket.damaged", reason=new[0].reason, findings=len(new))
            self.replace_unrecorded((), new)

    def replace_unrecorded(self, old: Sequence[BucketDamage], new: Sequence[BucketDamage]) -> None:
        """Replace findings that were recorded, or checked again."""
        unrecorded = with_findings((entry for entry in self.unrecorded if entry not in old), new)
        if unrecorded != self.unrecorded:
            self.unrecorded = unrecorded
            self._changed()

    def suspect(self, object_name: str) -> None:
        """Note that a read of an object has failed because of the object."""
        if len(self.suspects) < MAX_SUSPECTS:
            self.suspects.add(object_name)

    def names(self, object_name: str) -> bool:
        """Whether an entry names this object."""
        return any(entry.object_name == object_name for entry in self.entries)

    def offsets(self, key: TopicIdPartition) -> tuple[range, ...]:
        """The damaged offsets of a partition."""
        if not self._ranges:
            return ()
        return (*self._ranges.get(key, ()), *self._ranges.get((ALL_TOPICS.bytes, 0), ()))

    def _covers(self, finding: BucketDamage) -> bool:
        ranges = self._ranges.get((finding.topic_id.bytes, finding.partition), ())
        return any(
            known.start <= finding.start_offset and finding.end_offset <= known.stop for known in ranges
        )

    def _changed(self) -> None:
        self._ranges = {}
        for entry in self.entries:
            key = entry.topic_id.bytes, entry.partition
            self._ranges.setdefault(key, []).append(range(entry.start_offset, entry.end_offset))
        self.has_changed.set()
        self._on_change()
