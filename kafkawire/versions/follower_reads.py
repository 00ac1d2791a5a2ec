"""The requests that a follower may answer (KIP-392), and the errors that send a reader to another replica."""

from typing import Final

ANY_REPLICA: Final = -2
"""The replica id with which a tool asks ListOffsets about the broker's own log, whatever its role."""

_FIRST_FETCH: Final = 11
_FIRST_STORAGE_ERROR: Final = 6


def may_fetch_from_follower(version: int) -> bool:
    """Whether a client that sends this version of Fetch expects records from a follower."""
    return version >= _FIRST_FETCH


def knows_storage_errors(version: int) -> bool:
    """Whether a client that sends this version of Fetch retries after KAFKA_STORAGE_ERROR (KIP-112)."""
    return version >= _FIRST_STORAGE_ERROR
