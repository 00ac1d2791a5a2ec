"""Differences in behaviour between versions of the group APIs, kept out of the handlers."""


def requires_member_id(version: int) -> bool:
    """Whether clients of this JoinGroup version rejoin with an assigned member id (KIP-394)."""
    return version >= 4


def skips_assignment(version: int) -> bool:
    """Whether JoinGroup's response can tell a leader that it need not assign (KIP-814)."""
    return version >= 9


def names_protocol(version: int) -> bool:
    """Whether SyncGroup names the protocol that the member expects (KIP-559)."""
    return version >= 5


def tells_missing_group(version: int) -> bool:
    """Whether OffsetCommit's response may be GROUP_ID_NOT_FOUND (KIP-848)."""
    return version >= 9


def names_topics_by_id(version: int) -> bool:
    """Whether OffsetCommit and OffsetFetch refer to topics by id (KIP-848)."""
    return version >= 10


def describes_missing_group(version: int) -> bool:
    """Whether DescribeGroups distinguishes a missing group from a dead group (KIP-1043)."""
    return version >= 6


def names_itself(version: int) -> bool:
    """Whether clients of this ConsumerGroupHeartbeat version generate their member ids (KIP-1082)."""
    return version >= 1


def has_group_error(version: int) -> bool:
    """Whether OffsetFetch responses have a group-level error. Otherwise each partition repeats it."""
    return version >= 2


def finds_share_coordinators(version: int) -> bool:
    """Whether FindCoordinator may ask for the coordinator of a share group's state (KIP-932)."""
    return version >= 6
