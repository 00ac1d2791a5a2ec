"""Limits the records that a leader sends in vain to a follower with a slow disk.

All partitions of a leader share one stream, so a follower waits only briefly for one partition's write. If
the write takes longer, the follower discards that partition's replies in flight, and fetches them again
later. With ten replies in flight, a disk that is always slow would get each record ten times.

So a slow write puts its partition into debt. While in debt, the partition fetches one reply at a time, which
leaves nothing to discard. Each discarded byte adds REPAYMENT bytes to the debt, and each copied byte repays
one. Whatever the pattern of slow writes, about 1 / REPAYMENT of the records are thus sent twice at most.
"""

from typing import Final

from kafkawire.aliases import TopicIdPartition

REPAYMENT: Final = 4
MAX_DEBT: Final = 256 << 20


class SlowLogs:
    """`debts` has the bytes that each slow partition must copy before it streams again."""

    def __init__(self) -> None:
        self.debts: dict[TopicIdPartition, int] = {}

    def note_slow_write(self, key: TopicIdPartition, size: int) -> None:
        """Begin a debt, or top it up, so that a log whose writes stay slow stays in debt."""
        self.debts[key] = max(self.debts.get(key, 0), REPAYMENT * size)

    def note_discarded(self, key: TopicIdPartition, size: int) -> None:
        """Charge a slow partition for records that the leader has to send again."""
        if key in self.debts:
            self.debts[key] = min(self.debts[key] + REPAYMENT * size, MAX_DEBT)

    def note_copied(self, key: TopicIdPartition, size: int) -> None:
        """Credit records that the log has accepted."""
        if (left := self.debts.pop(key, 0) - size) > 0:
            self.debts[key] = left
