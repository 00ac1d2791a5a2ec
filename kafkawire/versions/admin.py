"""Differences in behaviour between versions of the admin APIs, kept out of the handlers."""

from enum import IntEnum
from typing import Final

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode

CLIENT_METRICS: Final = 16
"""The config resource type of client metrics, the only type that ListConfigResources 0 lists (KIP-714)."""


_METADATA_BY_ID: Final = 12
"""Requests have topic ids two versions earlier, but those responses require a topic name."""


def metadata_by_id(version: int) -> bool:
    """Whether Metadata may be asked about topics by their ids (KIP-516)."""
    return version >= _METADATA_BY_ID


def metadata_omits_dead_replicas(version: int) -> bool:
    """Whether Metadata lists only live replicas, and flags the partition with REPLICA_NOT_AVAILABLE."""
    return version == 0


def metadata_reports_missing_listener(version: int) -> bool:
    """Whether Metadata has the error LISTENER_NOT_FOUND, for a leader that lacks the client's listener."""
    return version >= 6


_KNOWS_MUTATION_QUOTAS: Final[dict[int, int]] = {
    ApiKey.CREATE_TOPICS: 6,
    ApiKey.CREATE_PARTITIONS: 3,
    ApiKey.DELETE_TOPICS: 5,
}


def refuses_beyond_mutation_quota(key: int, version: int) -> bool:
    """Whether topics beyond the quota are refused. Older clients are served, then muted (KIP-599)."""
    return version >= _KNOWS_MUTATION_QUOTAS.get(key, 0)


_KNOWS_DISABLED_DELETION: Final = 3


def delete_topics_error(code: ErrorCode, version: int) -> ErrorCode:
    """The error of a refused DeleteTopics, as a client of this version knows it."""
    is_unknown = code is ErrorCode.TOPIC_DELETION_DISABLED and version < _KNOWS_DISABLED_DELETION
    return ErrorCode.INVALID_REQUEST if is_unknown else code


class UpgradeType(IntEnum):
    """The kind of change that a feature update allows (KIP-584)."""

    UPGRADE = 1
    SAFE_DOWNGRADE = 2
    UNSAFE_DOWNGRADE = 3
