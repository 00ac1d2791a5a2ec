"""The parts of a broker that share groups use."""

from collections.abc import Awaitable, Callable, Iterable

import msgspec

from kraft.process.clock import Clock
from kraft.server.broker.cluster.controller_client import ControllerClient
from kraft.server.broker.configuration import BrokerConfiguration
from kraft.server.broker.coordination.internal_topics import InternalTopics
from kraft.server.broker.disks.log_directories import LogDirectories
from kraft.server.broker.groups.coordinator import GroupCoordinator
from kraft.server.broker.metadata.cache import MetadataCache
from kraft.server.broker.monitoring.traffic import BrokerTraffic
from kraft.server.security.access_control import AccessControl
from kraft.server.stepping.turns import Turns
from kraft.server.transport.client.client import Peer
from replication.partition import LocalReplica
from replication.replicas import Replicas


class ShareContext(msgspec.Struct, frozen=True):
    """One broker, as its share groups see it."""

    node_id: int
    clock: Clock
    configuration: BrokerConfiguration
    metadata: MetadataCache
    controller: ControllerClient
    turns: Turns
    access: AccessControl
    replicas: Replicas
    log_directories: LogDirectories
    traffic: BrokerTraffic
    groups: GroupCoordinator
    internal_topics: InternalTopics
    peer: Callable[[int], Peer | None]
    """Returns the link to a broker."""
    sync: Callable[[Iterable[LocalReplica]], Awaitable[object]]
    """Writes logs to their disks."""
    on_failure: Callable[[BaseException], None]
    """Gets a failed disk operation or task. Stops the node, unless only one log directory is lost."""
    is_isolated: Callable[[float], bool]
    """See `RuntimeContext`."""
