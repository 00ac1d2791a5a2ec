"""Limits the time for which a replaced coordinator acts on its old state.

Only the metadata name a coordinator's successor. Each reply to a heartbeat has the controller's metadata
offset. A broker that has applied this offset knows of every successor from before it sent the heartbeat. The
lease counts from that moment, so a reply that was read after a pause renews nothing. While no controller
replies, the answers of the other brokers renew the lease (see `isolation`).
"""

from collections import deque
from collections.abc import Callable
from math import inf
from typing import Final

from kraft.server.broker.cluster.isolation import Isolation

MAX_UNAPPLIED: Final = 64
"""Replies that are remembered while the metadata lag."""


class CoordinatorLease:
    """Lasts `timeout` seconds. Times are monotonic seconds."""

    def __init__(self, timeout: float, isolation: Isolation, applied_offset: Callable[[], int]) -> None:
        self._timeout = timeout
        self._isolation = isolation
        self._applied_offset = applied_offset
        self._renewed_at = -inf
        self._replies: deque[tuple[float, int]] = deque(maxlen=MAX_UNAPPLIED)

    def note_reply(self, sent_at: float, metadata_offset: int) -> None:
        """Note the reply to a heartbeat."""
        self._replies.append((sent_at, metadata_offset))

    def has_lapsed(self, now: float) -> bool:
        """Whether another broker may have taken over, and this broker would not know."""
        if self._renewed_at < now - self._timeout:
            applied = self._applied_offset()
            confirmed = [sent_at for sent_at, offset in self._replies if offset <= applied]
            self._renewed_at = max([self._renewed_at, self._isolation.answered_at(now), *confirmed])
        return self._renewed_at < now - self._timeout or self._isolation.is_isolated(now)
