"""The parts of a broker that the share coordinator and share groups use."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable
from typing import Final

import msgspec

from kraft.process.clock import Clock
from kraft.server.broker.configuration import BrokerConfiguration
from kraft.server.broker.coordination.internal_topics import InternalTopics
from kraft.server.broker.groups.coordinator import GroupCoordinator
from kraft.server.broker.metadata.cache import MetadataCache
from kraft.server.transport.client.client import Peer
from replication.partition import LocalReplica
from replication.replicas import Replicas

APPLY: Final = "shares.apply"
"""Carries commands to a share coordinator; Kafka's five ShareGroupState requests."""
FORGET: Final = "shares.forget"
"""Tells a partition's leader that a share partition's state was reset or deleted."""
RESTORE: Final = "shares.restore"
"""Tells a group's coordinator that a partition's leader has found no state."""
TASKS: Final = "shares.tasks"
"""Asks a partition's leader for the figures of share partitions; see `groups/task_counts.py`."""


class ShareContext(msgspec.Struct, frozen=True):
    """`peer` returns the link to a broker, and `sync` writes logs to their disks."""

    configuration: BrokerConfiguration
    clock: Clock
    metadata: MetadataCache
    replicas: Replicas
    groups: GroupCoordinator
    internal_topics: InternalTopics
    peer: Callable[[int], Peer | None]
    sync: Callable[[Iterable[LocalReplica]], Awaitable[object]]
    on_failure: Callable[[BaseException], None]
