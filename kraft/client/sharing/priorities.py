"""The ranks by which a member orders its topics, and the names of priority topics."""

from __future__ import annotations

from kafkawire.priorities import PRIORITIES, priority_topic, split_priority

__all__ = ["PRIORITIES", "priority_topic", "rank", "split_priority"]

_MOST_PLACES = 1 << 20


def rank(priority: int, place: int = 0) -> int:
    """The rank of a topic, of which the lowest comes first: by priority, then by `place` in a list."""
    return place - priority * _MOST_PLACES
