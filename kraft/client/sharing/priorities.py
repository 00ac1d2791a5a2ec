"""The ranks by which a member orders its topics, and the names of priority topics."""

import base64
import hashlib

from kafkawire.priorities import PRIORITIES, priority_topic, split_priority

__all__ = ["PRIORITIES", "fetcher_id", "priority_topic", "rank", "split_priority"]

_MOST_PLACES = 1 << 20


def rank(priority: int, place: int = 0) -> int:
    """The rank of a topic, of which the lowest comes first: by priority, then by `place` in a list."""
    return place - priority * _MOST_PLACES


def fetcher_id(member_id: str, of_rank: int) -> str:
    """The member id of a rank's sessions. A broker has one share session for each member id."""
    if not of_rank:
        return member_id
    digest = hashlib.sha256(f"{member_id} {of_rank}".encode()).digest()
    return base64.urlsafe_b64encode(digest[:16]).decode().rstrip("=")
