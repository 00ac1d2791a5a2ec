"""Assembles a broker from its parts, and starts and stops the parts in order."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import TYPE_CHECKING, Protocol

import msgspec

from kafkawire.aliases import TopicIdPartition
from kraft.process.clock import Clock
from kraft.process.events import Events
from kraft.server.broker.access.rights import ClientRights
from kraft.server.broker.base import BrokerBase
from kraft.server.broker.bucket.bucket import Bucket
from kraft.server.broker.client_service import ClientSecurity, ClientService
from kraft.server.broker.cluster.broker_links import BrokerLinks
from kraft.server.broker.cluster.contact_watch import ContactWatch
from kraft.server.broker.cluster.controller_client import ControllerClient
from kraft.server.broker.cluster.controller_links import ControllerLinks, Controllers
from kraft.server.broker.cluster.coordinator_lease import CoordinatorLease
from kraft.server.broker.cluster.heartbeats import Heartbeats
from kraft.server.broker.cluster.isolation import Isolation, isolation_timeout
from kraft.server.broker.cluster.lifecycle import (
    LEAVING_INTERVAL,
    RECONNECT_TIME,
    BrokerLifecycle,
    HeartbeatSources,
    heartbeat_settings,
)
from kraft.server.broker.cluster.registration import (
    BrokerAddresses,
    BrokerIdentity,
    highest_producer_id,
    online_ids,
    registration,
)
from kraft.server.broker.cluster.short_waits import ShortWaits
from kraft.server.broker.cluster.size_reports import report_sizes
from kraft.server.broker.configuration import BrokerConfiguration
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.coordination.internal_topic_growth import InternalTopicGrowth
from kraft.server.broker.coordination.internal_topics import InternalTopics
from kraft.server.broker.disks.append_threads import AppendThreads, must_use_threads
from kraft.server.broker.disks.directory_watch import DirectoryWatch
from kraft.server.broker.disks.durability import Durability, DurabilitySettings, SparedRecords
from kraft.server.broker.disks.durable_starts import DurableStarts
from kraft.server.broker.disks.early_write_back import EarlyWriteBack
from kraft.server.broker.disks.full_disks import FullDisks
from kraft.server.broker.disks.housekeeping import Housekeeping
from kraft.server.broker.disks.last_cleanings import LastCleanings
from kraft.server.broker.disks.log_cleaner import CleanerSettings, LogCleaner
from kraft.server.broker.disks.log_directories import LogDirectories
from kraft.server.broker.disks.log_eraser import LogEraser
from kraft.server.broker.disks.log_moves import LogMoves
from kraft.server.broker.disks.log_scrubber import LogScrubber, ScrubberSettings
from kraft.server.broker.disks.log_syncs import LogSyncs
from kraft.server.broker.disks.set_aside_copies import SetAsideCopies
from kraft.server.broker.disks.stalls import StallDetector
from kraft.server.broker.disks.stray_expiry import StrayRemoval
from kraft.server.broker.disks.watched_loads import WatchedLoads
from kraft.server.broker.groups.coordinator import GroupCoordinator
from kraft.server.broker.groups.wiring import group_coordinator
from kraft.server.broker.iceberg.iceberg import Iceberg
from kraft.server.broker.metadata.cache import MetadataCache
from kraft.server.broker.metadata.feed import MetadataFeed
from kraft.server.broker.metadata.propagation import Propagation
from kraft.server.broker.metadata.suspected_leaders import SuspectedLeaders
from kraft.server.broker.mirrors.context import Dial, MirrorContext
from kraft.server.broker.mirrors.mirrors import Mirrors
from kraft.server.broker.monitoring.high_watermarks import HighWatermarks
from kraft.server.broker.monitoring.load_monitor import LoadMonitor, memory_budgets
from kraft.server.broker.monitoring.traffic import BrokerTraffic
from kraft.server.broker.network.dynamic_listeners import apply_tls_configs
from kraft.server.broker.network.unsupported_clients import UnsupportedClients
from kraft.server.broker.part import Job, Part, Stage
from kraft.server.broker.quotas.client_quotas import ClientQuotas
from kraft.server.broker.registry.context import RegistryContext, RunJob
from kraft.server.broker.registry.registry import Registry
from kraft.server.broker.replication.fetch_server import FetchServer
from kraft.server.broker.replication.fetch_streams import FetchSettings
from kraft.server.broker.replication.fetcher_manager import ReplicaFetcherManager
from kraft.server.broker.replication.isr_updates import IsrUpdates
from kraft.server.broker.replication.replica_changes import ReplicaChanges
from kraft.server.broker.replication.replica_copies import CopyServer
from kraft.server.broker.shares.context import ShareContext
from kraft.server.broker.shares.shares import Shares
from kraft.server.broker.transactions.producer_ids import ProducerIds
from kraft.server.broker.transactions.wiring import TransactionContext, Transactions
from kraft.server.object_store.store import OpenStore
from kraft.server.security.access_control import AccessControl
from kraft.server.stepping.disk_threads import running_jobs
from kraft.server.stepping.loading import start_load
from kraft.server.stepping.turns import Turns
from kraft.server.system.long_lived import building_long_lived
from kraft.server.system.loop_watch import LoopWatch
from kraft.server.system.usage import runnable_time
from kraft.server.transport.client.client import MakePeer
from kraft.server.transport.server.handlers import Handlers
from logstore.log import Log
from logstore.segments.loads import LoadObserver
from metadata.calls import other_metadata
from metadata.delta import MetadataDelta
from metadata.image import CONSUMER_OFFSETS, BrokerState, MetadataImage
from replication.fetches.fetcher import ReplicaFetcher
from replication.outbox import PendingWork
from replication.partition import LocalReplica
from replication.replicas import Replicas

if TYPE_CHECKING:
    from logstore.remote.reads.reader import RemoteReader

TICK_INTERVAL = 0.1
"""Seconds between calls of `Part.tick`."""
STALL_SHARE = 0.8
"""The share of `broker.session.timeout.ms` that caps STALL_THRESHOLD. The rest is for the hand-over."""
STALL_THRESHOLD = 3.0
STALL_COOLDOWN = 10.0
"""Seconds for which other brokers lead after a disk operation has hung longer than STALL_THRESHOLD."""


class _Replication(msgspec.Struct, frozen=True):
    """The parts that copy logs between brokers."""

    isr_updates: IsrUpdates
    followers: ReplicaFetcherManager
    fetch_server: FetchServer
    copy_server: CopyServer
    changes: ReplicaChanges
    syncs: LogSyncs


def _replication(
    base: BrokerBase,
    publish: Callable[[MetadataImage], None],
    on_roles_changed: Callable[[], None],
    on_synced: Callable[[ReplicaFetcher], None],
) -> _Replication:
    configuration = base.configuration
    clock = base.clock
    replicas = base.replicas
    settings = FetchSettings(
        wait=configuration.seconds("replica.fetch.wait.max.ms"),
        max_bytes=configuration.number("replica.fetch.response.max.bytes"),
        partition_bytes=configuration.number("replica.fetch.max.bytes"),
    )
    syncs = LogSyncs(replicas, base.directories, clock, base.stalls, on_synced, base.on_failure)
    return _Replication(
        isr_updates=IsrUpdates(base.identity.node_id, replicas.outbox, base.controller, clock.monotonic),
        followers=ReplicaFetcherManager(
            base.controller, base.broker_links.peer, clock, settings, base.on_failure, base.directories.waits
        ),
        fetch_server=FetchServer(
            replicas=replicas,
            clock=clock,
            first_session_id=clock.wall_ms(),
            on_storage_failure=base.on_failure,
            check_registered=base.broker_links.check_registered,
            on_presence=replicas.note_presence,
            usual_wait=settings.wait,
        ),
        copy_server=CopyServer(replicas, base.on_failure),
        changes=ReplicaChanges(replicas, clock, publish, on_roles_changed),
        syncs=syncs,
    )


class _Maintenance(msgspec.Struct, frozen=True):
    """The parts that sync, delete, compact, verify and move logs."""

    durability: Durability
    cleaner: LogCleaner
    scrubber: LogScrubber
    moves: LogMoves
    write_back: EarlyWriteBack


def _maintenance(
    base: BrokerBase,
    syncs: LogSyncs,
    find_spared: Callable[[], Awaitable[SparedRecords]],
    bucket: Bucket,
    iceberg: Iceberg,
) -> _Maintenance:
    configuration = base.configuration
    durability = Durability(
        replicas=base.replicas,
        directories=base.directories,
        clock=base.clock,
        syncs=syncs,
        settings=DurabilitySettings(
            high_watermarks=configuration.seconds("replica.high.watermark.checkpoint.interval.ms"),
            recovery_points=configuration.seconds("log.flush.offset.checkpoint.interval.ms"),
            retention=configuration.seconds("log.retention.check.interval.ms"),
            producers=configuration.seconds("producer.id.expiration.check.interval.ms"),
        ),
        find_spared=find_spared,
        retain_tiered=bucket.retain,
        on_failure=base.on_failure,
    )
    cleaner = LogCleaner(
        replicas=base.replicas,
        directories=base.directories,
        clock=base.clock,
        settings=CleanerSettings.following(configuration, lambda: base.metadata.image),
        sync=durability.syncs.sync,
        needed_from=iceberg.needed_from,
        on_failure=base.on_failure,
    )
    scrubber = LogScrubber(
        replicas=base.replicas,
        metadata=base.metadata,
        peer_of=base.broker_links.peer,
        clock=base.clock,
        settings=ScrubberSettings.of(configuration),
        on_repaired=cleaner.retry,
        on_failure=base.on_failure,
        set_aside=SetAsideCopies(base.directories),
    )
    return _Maintenance(
        durability, cleaner, scrubber, _log_moves(base), EarlyWriteBack(base.directories, syncs)
    )


def _stall_detector(
    session_timeout: float, stalled: Callable[[float, str], None], has_started: Callable[[], bool]
) -> StallDetector:
    threshold = min(STALL_THRESHOLD, STALL_SHARE * session_timeout)
    return StallDetector(threshold, STALL_COOLDOWN, stalled, runnable_time, running_jobs, has_started)


def _append_threads(base: BrokerBase, syncs: LogSyncs) -> AppendThreads:
    setting = str(base.configuration.value("log.append.thread"))
    is_required = must_use_threads(len(base.directories.paths), setting)
    write = syncs.changes.write_before_appends
    return AppendThreads(base.replicas, base.directories.memory, write, base.stalls, is_required=is_required)


def _log_moves(base: BrokerBase) -> LogMoves:
    def rate() -> int:
        key = "replica.alter.log.dirs.io.max.bytes.per.second"
        return max(1, base.configuration.current(base.metadata.image, key))

    return LogMoves(base.replicas, base.directories, base.clock, rate)


def _directory_watch(base: BrokerBase, changes: ReplicaChanges, lifecycle: BrokerLifecycle) -> DirectoryWatch:
    base.directories.states.ids = online_ids(base.identity, base.directories)
    return DirectoryWatch(
        base.identity.node_id,
        base.directories,
        base.configuration,
        base.clock,
        changes.take_offline,
        lifecycle.report_log_dirs,
    )


class _Liveness(msgspec.Struct, frozen=True):
    """The parts that keep this broker in the cluster, and notice when it is disconnected."""

    lifecycle: BrokerLifecycle
    isolation: Isolation
    lease: CoordinatorLease
    contact: ContactWatch
    full_disks: FullDisks


def _liveness(
    base: BrokerBase,
    replication: _Replication,
    roles_changed: Callable[[], None],
) -> _Liveness:
    node_id = base.identity.node_id
    configuration = base.configuration
    session_timeout = configuration.seconds("broker.session.timeout.ms")
    full_disks = FullDisks(base, replication.changes.open_postponed)
    sources = HeartbeatSources(
        metadata_offset=lambda: base.metadata.image.offset,
        limps=lambda: base.stalls.in_cooldown(base.clock.monotonic()),
        disk_use=full_disks.disk_use,
    )
    settings = heartbeat_settings(configuration.seconds("broker.heartbeat.interval.ms"), session_timeout)
    isolation = Isolation(
        local_id=node_id,
        timeout=isolation_timeout(configuration),
        controller=base.controller,
        fetches=replication.fetch_server,
        metadata=base.metadata,
        peer_of=base.broker_links.peer,
        monotonic=base.clock.monotonic,
    )
    lease = CoordinatorLease(isolation_timeout(configuration), isolation, lambda: base.replicas.image_offset)
    lifecycle = BrokerLifecycle(
        broker_id=node_id,
        controller=base.controller,
        settings=settings,
        sources=sources,
        leaderless=base.replicas.leaderless,
        clock=base.directories.expiry,
        on_reply=lease.note_reply,
    )
    contact = ContactWatch(base, isolation, lifecycle, roles_changed)
    return _Liveness(lifecycle, isolation, lease, contact, full_disks)


class _Coordination(msgspec.Struct, frozen=True):
    """The coordinators, and the parts that serve them."""

    groups: GroupCoordinator
    transactions: Transactions
    producer_ids: ProducerIds
    growth: InternalTopicGrowth
    internal_topics: InternalTopics
    propagation: Propagation
    short_waits: ShortWaits
    lease: CoordinatorLease


def _coordination(
    base: BrokerBase, lease: CoordinatorLease, on_pending_states: Callable[[str], object]
) -> _Coordination:
    node_id = base.identity.node_id
    expiry = base.directories.expiry
    offsets_retention_ms = base.configuration.number("offsets.retention.minutes") * 60_000

    def has_restored_offsets() -> bool:
        """No group could commit between the restore point and the restore, so the retention begins anew."""
        topic = base.replicas.topics.get(CONSUMER_OFFSETS)
        return topic is not None and topic.is_newly_restored(base.clock.wall_ms(), offsets_retention_ms)

    groups = group_coordinator(
        base.configuration,
        base.clock,
        base.replicas,
        base.metadata,
        base.on_failure,
        base.identity.incarnation,
        is_isolated=lease.has_lapsed,
        is_date_held=lambda: expiry.is_held or has_restored_offsets(),
        on_pending_states=on_pending_states,
    )
    short_waits = ShortWaits(is_enabled=base.configuration.has_short_waits)
    producer_ids = ProducerIds(node_id, base.controller, short_waits)
    propagation = Propagation(base)
    topics = InternalTopics(base.configuration, base.metadata, base.controller, propagation, short_waits)
    context = TransactionContext(
        node_id=node_id,
        configuration=base.configuration,
        clock=base.clock,
        metadata=base.metadata,
        replicas=base.replicas,
        broker_links=base.broker_links,
        controller=base.controller,
        internal_topics=topics,
        producer_ids=producer_ids,
        offsets=groups,
        on_failure=base.on_failure,
        is_isolated=lease.has_lapsed,
        is_date_held=lambda: expiry.is_held,
    )
    growth = InternalTopicGrowth(node_id, base.configuration, base.metadata, base.controller)
    return _Coordination(
        groups=groups,
        transactions=Transactions(context),
        producer_ids=producer_ids,
        growth=growth,
        internal_topics=topics,
        propagation=propagation,
        short_waits=short_waits,
        lease=lease,
    )


def _shares(
    base: BrokerBase,
    coordination: _Coordination,
    durability: Durability,
    access: AccessControl,
    traffic: BrokerTraffic,
) -> Shares:
    context = ShareContext(
        node_id=base.identity.node_id,
        clock=base.clock,
        configuration=base.configuration,
        metadata=base.metadata,
        controller=base.controller,
        turns=base.turns,
        access=access,
        replicas=base.replicas,
        log_directories=base.directories,
        traffic=traffic,
        groups=coordination.groups,
        internal_topics=coordination.internal_topics,
        peer=base.broker_links.peer,
        sync=durability.syncs.sync,
        on_failure=base.on_failure,
        is_isolated=coordination.lease.has_lapsed,
    )
    return Shares(context)


def _context(
    base: BrokerBase,
    coordination: _Coordination,
    maintenance: _Maintenance,
    bucket: Bucket,
    iceberg: Iceberg,
    network: BrokerNetwork,
) -> BrokerContext:
    configuration = base.configuration
    topics = coordination.internal_topics
    access = AccessControl(configuration.value, lambda: base.metadata.image, base.clock.monotonic)
    traffic = BrokerTraffic(lambda: base.replicas.topics)
    shares = _shares(base, coordination, maintenance.durability, access, traffic)
    registry = Registry(
        RegistryContext(base, access, topics, coordination.lease.has_lapsed, network.run_schema_job)
    )
    coordinators = (
        coordination.groups.runtime,
        coordination.transactions.coordinator.runtime,
        shares.runtime,
        registry.runtime,
    )
    return BrokerContext(
        node_id=base.identity.node_id,
        cluster_id=base.identity.cluster_id,
        clock=base.clock,
        configuration=configuration,
        metadata=base.metadata,
        replicas=base.replicas,
        controller=base.controller,
        log_directories=base.directories,
        log_moves=maintenance.moves,
        scrubber=maintenance.scrubber,
        durable_starts=DurableStarts(base, maintenance.durability),
        stalls=base.stalls,
        propagation=coordination.propagation,
        short_waits=coordination.short_waits,
        suspected_leaders=SuspectedLeaders(base.broker_links, base.metadata),
        internal_topics=coordination.internal_topics,
        groups=coordination.groups,
        transactions=coordination.transactions,
        turns=base.turns,
        traffic=traffic,
        load=LoadMonitor(
            lambda: maintenance.cleaner.backlog_bytes,
            coordinators,
            lambda: memory_budgets(configuration, base.metadata.image),
        ),
        rights=ClientRights(access, base.metadata, lambda: base.replicas.topics),
        quotas=ClientQuotas(configuration, base.turns, access.hindered, base.clock.monotonic),
        unsupported_clients=UnsupportedClients(base.clock.monotonic),
        on_storage_failure=base.on_failure,
        shares=shares,
        mirrors=Mirrors(
            MirrorContext(base, coordination.groups, shares.groups, topics, registry, network.dial)
        ),
        registry=registry,
        bucket=bucket,
        iceberg=iceberg,
    )


class BrokerNetwork(msgspec.Struct, frozen=True):
    """How a broker reaches other nodes, and whom it admits. `make_peer` creates a link to a node."""

    make_peer: MakePeer
    controllers: Controllers
    clients: ClientSecurity = ClientSecurity()
    dial: Dial | None = None
    """Connects to the source of a mirror. None stands for TCP."""
    run_schema_job: RunJob | None = None
    """Parses for the registry. None stands for child processes."""
    open_store: OpenStore | None = None
    """Opens a bucket. None stands for the real stores."""
    make_broker_peer: MakePeer | None = None
    """Creates a link to another broker. None stands for `make_peer`."""


class OpenDirectories(Protocol):
    """Makes the broker's `LogDirectories`, given the arguments that only the broker has."""

    def __call__(
        self, *, on_offline_logs: Callable[[], None], load_observers: Sequence[LoadObserver]
    ) -> LogDirectories: ...


class BrokerServer:
    """The broker role of a node. The caller closes `controller_links`, also after a failure.

    `mark_format` gets each published image; see `FormatMarker`.
    """

    has_started = False
    """Whether the listeners are open. The broker has then had current metadata."""

    def __init__(
        self,
        identity: BrokerIdentity,
        configuration: BrokerConfiguration,
        open_directories: OpenDirectories,
        clock: Clock,
        network: BrokerNetwork,
        on_failure: Callable[[BaseException], None],
        mark_format: Callable[[MetadataImage], None],
    ) -> None:
        self._mark_format = mark_format
        session_timeout = configuration.seconds("broker.session.timeout.ms")
        stalls = _stall_detector(session_timeout, self._stalled, lambda: self.has_started)
        with building_long_lived():
            directories = open_directories(
                on_offline_logs=self._logs_went_offline, load_observers=[WatchedLoads(stalls).begin]
            )
        turns = Turns(clock.monotonic)
        make_peer = network.make_peer
        # The controller counts a link as broken until the next heartbeat, and its grace time is short.
        links = ControllerLinks(identity.node_id, network.controllers, make_peer, self._heartbeat_now)
        outbox: PendingWork[LocalReplica] = PendingWork(
            self._outbox_filled,
            directories.checkpoints.log_truncated,
            directories.truncated_records.keep,
            start_load,
            self._remote_reader,
        )
        base = BrokerBase(
            identity=identity,
            configuration=configuration,
            directories=directories,
            clock=clock,
            on_failure=directories.states.unless_survived(on_failure),
            metadata=MetadataCache(),
            turns=turns,
            controller=ControllerClient(links.peers, clock.monotonic, turns, self._controller_replied),
            stalls=stalls,
            broker_links=BrokerLinks(
                identity.node_id, network.make_broker_peer or make_peer, session_timeout, clock.monotonic
            ),
            replicas=Replicas(
                identity.node_id,
                directories,
                configuration,
                outbox,
                self._fetcher_changed,
                self._replica_added,
                self._late_role,
            ),
        )
        self._base = base
        self._replication = _replication(base, self._publish, self._roles_changed, self._fetcher_changed)
        bucket = Bucket(
            host=self,
            base=base,
            syncs=self._replication.syncs,
            open_store=network.open_store,
            overdue_erasures=self._overdue_erasures,
            groups=lambda: self._coordination.groups,
            queues=lambda: self.context.shares.groups,
        )
        iceberg = Iceberg(self, base, bucket)
        self._maintenance = _maintenance(base, self._replication.syncs, self._find_spared, bucket, iceberg)
        self.cleaner = self._maintenance.cleaner
        self._eraser = LogEraser(base, self._maintenance.durability)
        self._liveness = _liveness(base, self._replication, self._roles_changed)
        self._coordination: _Coordination = _coordination(
            base, self._liveness.lease, self._share_states_pending
        )
        self._feed = MetadataFeed(
            links.peers, self, lambda: base.directories.memory.metadata_id, self._leader_changed, links.follow
        )
        self._latest: MetadataImage | None = None

        # The parts that the node, its status and its metrics use.
        self.context: BrokerContext = _context(
            base, self._coordination, self._maintenance, bucket, iceberg, network
        )
        self._clients = ClientService(
            self.context, self._coordination.producer_ids, network.clients, self._maintenance.durability.syncs
        )
        self.dispatcher = self._clients.dispatcher
        self.listeners = self._clients.listeners
        self.fetch_sessions = self._clients.fetch_sessions
        self.metadata = base.metadata
        self.controller = base.controller
        self.controller_links = links
        self.replicas = base.replicas
        self.groups = self._coordination.groups
        self.transactions = self._coordination.transactions
        self.loop_watch = LoopWatch(TICK_INTERVAL, self._tick)
        self.high_watermarks = HighWatermarks(base.replicas, base.broker_links.peer)
        self.on_published: list[Callable[[MetadataDelta], None]] = []
        """Optional observers, such as the metrics and the console. They are called after the parts."""
        self._stages = {stage: asyncio.Event() for stage in Stage}
        self._directory_watch = _directory_watch(base, self._replication.changes, self.lifecycle)
        self._listed = self._list_parts()
        """The parts without those that a `LazyPart` adds, registers and runs."""
        self._set_parts(self._listed)

    def _set_parts(self, parts: tuple[Part, ...]) -> None:
        self.parts = parts  # always a new tuple, since a loop over the parts may be under way
        self._ticking = [part for part in parts if type(part).tick is not Part.tick]
        self._preparing = [part for part in parts if type(part).replica_added is not Part.replica_added]

    def insert_parts(self, behind: Part, parts: Sequence[Part]) -> None:
        """See `PartHost`."""
        position = self.parts.index(behind) + 1
        self._set_parts((*self.parts[:position], *parts, *self.parts[position:]))

    async def reached(self, stage: Stage) -> None:
        """See `PartHost`."""
        await self._stages[stage].wait()

    def _list_parts(self) -> tuple[Part, ...]:
        """All parts. `part.py` says what the order means."""
        base = self._base
        replication = self._replication
        maintenance = self._maintenance
        sizes = partial(
            report_sizes, base.replicas, base.metadata, base.controller, base.configuration, base.turns
        )
        return (
            Housekeeping(base, maintenance.durability, maintenance.moves),  # closes the logs last
            base.stalls,
            _append_threads(base, replication.syncs),
            self._directory_watch,
            base.broker_links,
            Job(Stage.STARTED, self.loop_watch.run),
            replication.fetch_server,
            replication.copy_server,
            replication.followers,
            self._liveness.contact,
            self.context.bucket,
            self.context.iceberg,
            replication.changes,  # may publish an image at once, so the parts that prepare stand before
            replication.isr_updates,
            maintenance.durability,
            maintenance.write_back,
            maintenance.cleaner,
            LastCleanings(base),
            self._eraser,
            self.context.durable_starts,
            self._liveness.full_disks,
            maintenance.scrubber,
            self._feed,
            Job(Stage.STARTED, partial(self.controller_links.run, base.controller.silence)),
            Heartbeats(base, self.lifecycle),
            self._liveness.isolation,
            self._coordination.growth,
            Job(Stage.REGISTERED, sizes),
            StrayRemoval(base),
            self.high_watermarks,
            self.context.propagation,
            self.context.load,
            self.groups,
            self.transactions,
            self.context.registry,
            self.context.mirrors,
            self._clients,
            self.context.shares,  # closes before the clients, or each connection would count as a lost worker
        )

    def register(self, handlers: Handlers) -> None:
        """Register the handlers for other brokers."""
        own = msgspec.structs.replace(handlers, calls={})
        for part in self._listed:
            part.register(own)
        for method, handler in own.calls.items():
            handlers.handle(method, self._base.broker_links.registered_only(handler))

    @property
    def broker_links(self) -> BrokerLinks:
        return self._base.broker_links

    @property
    def lifecycle(self) -> BrokerLifecycle:
        return self._liveness.lifecycle

    @property
    def serving(self) -> bool:
        """Whether clients may connect, the controller lets this broker lead, and other nodes reach it."""
        liveness = self._liveness
        if not self.has_started or self._base.configuration.awaits_restore(self.metadata.image):
            return False
        return liveness.lifecycle.unfenced.is_set() and self._is_listed() and not liveness.contact.is_aside

    def _is_listed(self) -> bool:
        """Whether the published metadata show this broker as unfenced."""
        own = self.metadata.image.brokers.get(self._base.identity.node_id)
        return own is not None and not own.fenced

    # -- start and stop ---------------------------------------------------------------------------

    async def run(
        self, addresses: BrokerAddresses, started: Callable[[], None], admit_nodes: Callable[[], None]
    ) -> None:
        """Register, catch up, and serve until cancelled. `started` is called when clients may connect.

        A restore that waits for further nodes calls `admit_nodes` before that, once or several times.
        """
        self.controller_links.start()
        base = self._base
        async with asyncio.TaskGroup() as group:
            self._start_parts(group, Stage.STARTED)
            rejoin_epoch = base.configuration.number("broker.rejoin.epoch")
            await self.lifecycle.register(
                registration(base.identity, addresses, base.directories, rejoin_epoch)
            )
            self._apply_latest()
            self._start_parts(group, Stage.REGISTERED)
            await self.lifecycle.unfenced.wait()
            self._start_parts(group, Stage.UNFENCED)
            await self._skip_used_producer_ids()
            await apply_tls_configs(base.configuration, self.metadata)
            await self._await_listing()
            await self.context.bucket.restore_cluster(admit_nodes)
            await self._await_listing()  # the broker may have been fenced during a restore
            self.listeners.listen()
            self.has_started = True
            self._start_parts(group, Stage.SERVING)
            started()

    async def _skip_used_producer_ids(self) -> None:
        image = self.metadata.image
        await self._coordination.producer_ids.allocate_above(
            highest_producer_id(self.replicas, image), image.next_producer_id
        )

    async def _await_listing(self) -> None:
        while not self._is_listed():  # the feed may lag behind the heartbeat's reply
            await self.metadata.changed()

    def _start_parts(self, group: asyncio.TaskGroup, stage: Stage) -> None:
        self._stages[stage].set()
        for part in self._listed:
            if part.runs_from is stage:
                group.create_task(part.run())

    async def save_before_stop(self) -> None:
        """Let the backup catch up, for a bounded time. Call it before `leave`, while the broker leads."""
        if self.has_started:
            await self.context.bucket.save_before_stop()

    async def leave(self, timeout: float) -> bool:
        """Move the leaderships away before stopping. Returns whether they moved in time."""
        return await self.lifecycle.leave(timeout, self._is_abandoned)

    async def let_others_leave(self, timeout: float) -> None:
        """Wait for the brokers that shut down at the same time. They may need this node's vote."""
        until = self._base.clock.monotonic() + timeout
        while self._base.clock.monotonic() < until and not self._lacks_quorum():
            brokers = (self._latest or self.metadata.image).brokers.values()
            leaving = {broker.broker_id for broker in brokers if broker.state is BrokerState.SHUTTING_DOWN}
            if not any(map(self._is_linked_to, leaving)):
                return
            await asyncio.sleep(LEAVING_INTERVAL / 5)

    def _is_abandoned(self, waited: float) -> bool:
        """Whether most controllers are gone, and none has replied in the `waited` seconds or lately.

        The links get a moment to reconnect, unless no other broker is left that could take over.
        """
        is_silent = min(waited, self.controller.silence()) >= RECONNECT_TIME
        is_last = not any(map(self._is_linked_to, self.metadata.image.brokers))
        return self._lacks_quorum() and (is_silent or is_last)

    def _lacks_quorum(self) -> bool:
        controllers = self.controller_links.peers.values()
        return 2 * sum(controller.connected for controller in controllers) <= len(controllers)

    def _is_linked_to(self, broker_id: int) -> bool:
        peer = self._base.broker_links.peer(broker_id)
        return peer is not None and not peer.is_down

    async def close(self) -> None:
        """Stop serving and close every log cleanly. Call it after `run` has been cancelled."""
        for part in reversed(self.parts):
            await part.close()

    # -- events -----------------------------------------------------------------------------------

    def on_metadata(self, delta: MetadataDelta) -> None:
        """See `MetadataPublisher`."""
        self._latest = delta.new
        self._apply_latest()

    def _apply_latest(self) -> None:
        # Metadata from before this registration, or from a later one on, describe another incarnation.
        image = self._latest
        epoch = self.controller.broker_epoch
        if image is None or epoch < 0 or image.offset < epoch:
            return
        if not self._base.directories.memory.accepts(image):
            self._base.on_failure(other_metadata(self._base.identity.node_id))
            return
        if (own := image.brokers.get(self._base.identity.node_id)) is not None and own.epoch > epoch:
            self._heartbeat_now()  # the refusal stops this broker, and names the reason
            return
        for part in self.parts:
            part.metadata_received(image)

    def disk_space_changed(self) -> None:
        """Follow a directory that has become full or tight, or has room again; see `DiskReserve.run`."""
        self._liveness.full_disks.mark_replicas()
        self._heartbeat_now()
        self._maintenance.durability.disk_space_changed()

    def _logs_went_offline(self) -> None:
        self._directory_watch.logs_went_offline()

    def _replica_added(self, replica: LocalReplica) -> None:
        self._replication.syncs.changes.serve(replica)
        for part in self._preparing:
            part.replica_added(replica)

    def _late_role(self) -> None:
        self._replication.changes.note_late_role()
        self.context.mirrors.note_late_role()

    def _remote_reader(self, log: Log, key: TopicIdPartition) -> RemoteReader:
        return self.context.bucket.remote_reader(log, key)

    def _roles_changed(self) -> None:
        for part in self.parts:
            part.roles_changed()

    def _publish(self, image: MetadataImage) -> None:
        """Publish an image to clients, handlers and parts."""
        delta = MetadataDelta(self.metadata.image, image)
        self.metadata.publish(image)
        for part in self.parts:
            part.metadata_changed(delta)
        self._mark_format(image)
        for observer in self.on_published:
            observer(delta)

    def _leader_changed(self, leader_id: int | None) -> None:
        self.controller.note_leader(leader_id)
        if leader_id is not None:
            self.lifecycle.heartbeat_now()

    def _controller_replied(self, leader_id: int) -> None:
        self._feed.prefer(leader_id)

    def _heartbeat_now(self) -> None:
        self.lifecycle.heartbeat_now()

    async def _find_spared(self) -> SparedRecords:
        return await self.context.shares.retention.find_spared()

    def _share_states_pending(self, group_id: str) -> None:
        self.context.shares.groups.apply_pending(group_id)

    def _outbox_filled(self) -> None:
        if self.replicas.outbox.isr_changes:
            self._replication.isr_updates.wake()
        if self.replicas.outbox.unsynced:
            self._maintenance.durability.wake()

    def _overdue_erasures(self) -> list[str]:
        return self._eraser.problem_lines()

    def _fetcher_changed(self, fetcher: ReplicaFetcher) -> None:
        self._replication.followers.changed(fetcher)

    def _stalled(self, seconds: float, directory: str) -> None:
        Events("broker").warning("disk.stalled", seconds=round(seconds, 2), directory=directory or "unknown")
        self.lifecycle.heartbeat_now()

    def _tick(self) -> None:
        now = self._base.clock.monotonic()
        for part in self._ticking:
            part.tick(now)
