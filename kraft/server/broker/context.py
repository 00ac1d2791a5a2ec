"""The parts of a broker that its handlers share."""

from collections.abc import Callable

import msgspec

from kraft.process.clock import Clock
from kraft.server.broker.access.rights import ClientRights
from kraft.server.broker.bucket.bucket import Bucket
from kraft.server.broker.cluster.controller_client import ControllerClient
from kraft.server.broker.cluster.short_waits import ShortWaits
from kraft.server.broker.configuration import BrokerConfiguration
from kraft.server.broker.coordination.internal_topics import InternalTopics
from kraft.server.broker.disks.durable_starts import DurableStarts
from kraft.server.broker.disks.log_directories import LogDirectories
from kraft.server.broker.disks.log_moves import LogMoves
from kraft.server.broker.disks.log_scrubber import LogScrubber
from kraft.server.broker.disks.stalls import StallDetector
from kraft.server.broker.groups.coordinator import GroupCoordinator
from kraft.server.broker.iceberg.iceberg import Iceberg
from kraft.server.broker.metadata.cache import MetadataCache
from kraft.server.broker.metadata.propagation import Propagation
from kraft.server.broker.metadata.suspected_leaders import SuspectedLeaders
from kraft.server.broker.mirrors.mirrors import Mirrors
from kraft.server.broker.monitoring.client_instances import ClientInstances
from kraft.server.broker.monitoring.load_monitor import LoadMonitor
from kraft.server.broker.monitoring.traffic import BrokerTraffic
from kraft.server.broker.network.unsupported_clients import UnsupportedClients
from kraft.server.broker.quotas.client_quotas import ClientQuotas
from kraft.server.broker.registry.registry import Registry
from kraft.server.broker.shares.shares import Shares
from kraft.server.broker.transactions.wiring import Transactions
from kraft.server.stepping.turns import Turns
from replication.replicas import Replicas


class AdminContext(msgspec.Struct, frozen=True):
    """The parts that a controller has too. Handlers that need no more also serve a controller's clients."""

    node_id: int
    cluster_id: str
    clock: Clock
    configuration: BrokerConfiguration
    metadata: MetadataCache
    controller: ControllerClient
    turns: Turns
    rights: ClientRights


class BrokerContext(AdminContext, frozen=True):
    """One broker, as its handlers see it."""

    replicas: Replicas
    log_directories: LogDirectories
    log_moves: LogMoves
    scrubber: LogScrubber
    durable_starts: DurableStarts
    stalls: StallDetector
    suspected_leaders: SuspectedLeaders
    propagation: Propagation
    short_waits: ShortWaits
    internal_topics: InternalTopics
    groups: GroupCoordinator
    shares: Shares
    mirrors: Mirrors
    registry: Registry
    bucket: Bucket
    iceberg: Iceberg
    transactions: Transactions
    traffic: BrokerTraffic
    load: LoadMonitor
    quotas: ClientQuotas
    unsupported_clients: UnsupportedClients
    on_storage_failure: Callable[[BaseException], None]
    telemetry: ClientInstances = msgspec.field(default_factory=ClientInstances)
