"""Where versions of the group APIs differ in more than their fields, so that no handler has to know.

`complete_request` and `reduce_response` are what `messages` does for them; the other functions tell what a
client of a version understands.
"""

from __future__ import annotations


def requires_member_id(version: int) -> bool:
    """Whether a client that sends JoinGroup of this version comes again with the id it is given (KIP-394)."""
    return version >= 4


def skips_assignment(version: int) -> bool:
    """Whether JoinGroup's reply can tell a leader that it need not assign (KIP-814)."""
    return version >= 9


def names_protocol(version: int) -> bool:
    """Whether SyncGroup says which protocol the member takes the group's for (KIP-559)."""
    return version >= 5


def tells_missing_group(version: int) -> bool:
    """Whether OffsetCommit's reply may be GROUP_ID_NOT_FOUND (KIP-848)."""
    return version >= 9


def names_topics_by_id(version: int) -> bool:
    """Whether OffsetCommit and OffsetFetch refer to topics by id (KIP-848)."""
    return version >= 10


def describes_missing_group(version: int) -> bool:
    """Whether DescribeGroups tells a group that is not there from one that is dead (KIP-1043)."""
    return version >= 6


def names_itself(version: int) -> bool:
    """Whether clients that send ConsumerGroupHeartbeat of this version make their member ids (KIP-1082)."""
    return version >= 1


def has_group_error(version: int) -> bool:
    """Whether OffsetFetch's reply has a place for an error of the whole group; else each partition has it."""
    return version >= 2
