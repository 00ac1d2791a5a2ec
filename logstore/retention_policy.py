"""Decides when a segment expires. Only this module reads the topic keys of retention.

Three walks apply these rules, each from the oldest segment on:

- `logstore.retention` deletes local segments;
- `logstore.remote.head_retention` deletes the segments that only the bucket has;
- `logstore.remote.offloading` removes uploaded segments from the disk, by the keys `local.retention.*`.

A takeover's dry run asks the same rules about Apache Kafka's segments.

A walk asks one rule about each segment in turn, and stops at the first segment that the rule keeps. It does
so for each rule, and the rule that gets furthest wins. So a log never has a gap. Source:
`org.apache.kafka.storage.internals.log.UnifiedLog.deleteOldSegments`.
"""

from collections.abc import Callable
from typing import Final, NamedTuple, Protocol

import msgspec

from logstore.config import AS_WHOLE_LOG, UNLIMITED, LogConfig

NO_END: Final = 2**63 - 1


class Expirable(Protocol):
    """A local segment, a remote segment, or an index page that stands for many remote segments."""

    @property
    def size(self) -> int:
        """The bytes by which the log shrinks without these records."""

    def is_older_than(self, time_ms: int) -> bool:
        """Whether all records are older than this wall-clock time."""


class Rule(NamedTuple):
    """One reason for an expiry. Records from `end_offset` on stay, whatever `expires` says."""

    expires: Callable[[Expirable], bool]
    """Called once for each segment, oldest first. The function may count the segments that it lets expire."""
    end_offset: int = NO_END


class RetentionPolicy(msgspec.Struct, frozen=True):
    """The limits of one log at the time `now_ms`. A negative limit means none."""

    now_ms: int
    max_age_ms: int
    max_bytes: int
    aging_end: int = NO_END
    """The offset from which records do not expire by their age."""

    @classmethod
    def of_log(cls, config: LogConfig, now_ms: int, *, finished_end: int, by_age: bool) -> RetentionPolicy:
        """The policy that deletes records for good. Below `finished_end`, queues have finished all tasks."""
        if not config.deletes:
            return cls(now_ms, UNLIMITED, UNLIMITED)
        return cls(
            now_ms,
            max_age_ms=config.retention_ms if by_age else UNLIMITED,
            max_bytes=config.retention_bytes,
            aging_end=finished_end if config.retention_keep_unfinished_tasks else NO_END,
        )

    @classmethod
    def of_disk(cls, config: LogConfig, now_ms: int) -> RetentionPolicy:
        """The policy that takes uploaded segments of a tiered log off the disk."""
        age = config.local_retention_ms
        size = config.local_retention_bytes
        return cls(
            now_ms,
            max_age_ms=config.retention_ms if age == AS_WHOLE_LOG else age,
            max_bytes=config.retention_bytes if size == AS_WHOLE_LOG else size,
        )

    def needs_size(self, size_at_most: int) -> bool:
        """Whether `rules` needs the log's exact size. For a tiered log that may cost reads of the bucket."""
        return 0 <= self.max_bytes <= size_at_most

    def rules(self, log_size: int) -> list[Rule]:
        """New rules for one walk each, over a log of `log_size` bytes."""
        rules = []
        if self.max_age_ms >= 0:
            oldest_kept_ms = self.now_ms - self.max_age_ms
            rules.append(Rule(lambda segment: segment.is_older_than(oldest_kept_ms), self.aging_end))
        if self.needs_size(log_size):
            rules.append(Rule(_while_too_large(log_size - self.max_bytes)))
        return rules


def _while_too_large(excess: int) -> Callable[[Expirable], bool]:
    """Expire a segment only if the rest of the log still has `retention.bytes`, as Kafka does."""

    def expires(segment: Expirable) -> bool:
        nonlocal excess
        if segment.size > excess:
            return False
        excess -= segment.size
        return True

    return expires
