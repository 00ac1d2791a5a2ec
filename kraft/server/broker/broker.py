"""Assembles a broker from its parts, and starts and stops the parts in order."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable, Mapping
from functools import partial

import msgspec

from kraft.process.clock import Clock
from kraft.process.events import Events
from kraft.server.broker.access.gate import PermissionGate
from kraft.server.broker.access.permissions import PERMISSIONS
from kraft.server.broker.access.rights import ClientRights
from kraft.server.broker.access.stored_acls import check_stored_acls
from kraft.server.broker.cluster.broker_links import PING, BrokerLinks
from kraft.server.broker.cluster.contact_watch import ContactWatch
from kraft.server.broker.cluster.controller_client import ControllerClient
from kraft.server.broker.cluster.controller_links import ControllerLinks
from kraft.server.broker.cluster.isolation import Isolation, isolation_timeout
from kraft.server.broker.cluster.lifecycle import LEAVING_INTERVAL, BrokerLifecycle, heartbeat_settings
from kraft.server.broker.cluster.registration import (
    BrokerAddresses,
    BrokerIdentity,
    highest_producer_id,
    online_ids,
    registration,
    unknown_leader_epoch,
)
from kraft.server.broker.cluster.size_reports import report_sizes
from kraft.server.broker.configuration import BrokerConfiguration
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.coordination.internal_topic_growth import InternalTopicGrowth
from kraft.server.broker.coordination.internal_topics import InternalTopics
from kraft.server.broker.disks.directory_watch import DirectoryWatch
from kraft.server.broker.disks.durability import Durability, DurabilitySettings, SparedRecords
from kraft.server.broker.disks.full_disks import FullDisks
from kraft.server.broker.disks.log_cleaner import CleanerSettings, LogCleaner
from kraft.server.broker.disks.log_directories import LogDirectories
from kraft.server.broker.disks.log_moves import LogMoves
from kraft.server.broker.disks.log_scrubber import POLL_INTERVAL, LogScrubber, ScrubberSettings
from kraft.server.broker.disks.log_syncs import LogSyncs
from kraft.server.broker.disks.stalls import StallDetector
from kraft.server.broker.groups.coordinator import GroupCoordinator
from kraft.server.broker.groups.wiring import group_coordinator
from kraft.server.broker.handlers import frame_handlers, message_handlers
from kraft.server.broker.handlers.cluster.api_versions import api_versions
from kraft.server.broker.handlers.records.fetch import FetchHandler
from kraft.server.broker.handlers.records.fetch_sessions import FetchSessionCache
from kraft.server.broker.handlers.stale_metadata import withhold_when_cut_off
from kraft.server.broker.metadata.cache import MetadataCache
from kraft.server.broker.metadata.feed import MetadataFeed
from kraft.server.broker.metadata.suspected_leaders import SuspectedLeaders
from kraft.server.broker.monitoring.high_watermarks import HighWatermarks
from kraft.server.broker.monitoring.traffic import BrokerTraffic
from kraft.server.broker.network.connection_limits import connection_limits
from kraft.server.broker.network.connection_quota import ConfiguredQuotas
from kraft.server.broker.network.dispatch import Dispatcher
from kraft.server.broker.network.dynamic_listeners import apply_tls_configs, serve_added_listeners
from kraft.server.broker.network.listener import Listeners
from kraft.server.broker.network.logins import Logins
from kraft.server.broker.network.unsupported_clients import UnsupportedClients
from kraft.server.broker.quotas.client_quotas import ClientQuotas
from kraft.server.broker.replication.before_0_5 import FETCH, NUDGE
from kraft.server.broker.replication.fetch_server import FetchServer
from kraft.server.broker.replication.fetch_streams import STREAM, FetchSettings
from kraft.server.broker.replication.fetcher_manager import (
    CHECKSUMS,
    ReplicaFetcherManager,
)
from kraft.server.broker.replication.isr_updates import IsrUpdates
from kraft.server.broker.replication.replica_changes import ReplicaChanges
from kraft.server.broker.replication.replica_copies import COPY, CopyServer
from kraft.server.broker.shares.context import ShareContext
from kraft.server.broker.shares.shares import Shares
from kraft.server.broker.transactions.producer_ids import ProducerIds
from kraft.server.broker.transactions.wiring import Transactions, TransactionWorld
from kraft.server.security.access_control import AccessControl
from kraft.server.security.sasl.authenticator import Authenticator
from kraft.server.stepping.spread import spread
from kraft.server.stepping.turns import Turns
from kraft.server.system.loop_watch import LoopWatch
from kraft.server.transport.client.client import MakePeer
from kraft.server.transport.server.handlers import Handlers
from metadata.calls import other_metadata
from metadata.delta import MetadataDelta
from metadata.image import BrokerState, MetadataImage
from metadata.levels import Level, allows
from replication.fetches.fetcher import ReplicaFetcher
from replication.outbox import PendingWork
from replication.replicas import Replicas

TICK_INTERVAL = 0.1
"""Seconds between checks of the partitions' deadlines."""
STALL_THRESHOLD = 3.0
STALL_COOLDOWN = 10.0
"""Seconds for which other brokers lead after a disk operation has hung longer than STALL_THRESHOLD."""


class _Base(msgspec.Struct, frozen=True):
    """The parts on which all other parts are built."""

    identity: BrokerIdentity
    configuration: BrokerConfiguration
    directories: LogDirectories
    clock: Clock
    on_failure: Callable[[BaseException], None]
    metadata: MetadataCache
    turns: Turns
    controller: ControllerClient
    stalls: StallDetector
    broker_links: BrokerLinks
    replicas: Replicas


class _Replication(msgspec.Struct, frozen=True):
    """The parts that copy logs between brokers."""

    isr_updates: IsrUpdates
    followers: ReplicaFetcherManager
    fetch_server: FetchServer
    copy_server: CopyServer
    changes: ReplicaChanges


def _replication(
    base: _Base, publish: Callable[[MetadataImage], None], on_roles_changed: Callable[[], None]
) -> _Replication:
    configuration, clock, replicas = base.configuration, base.clock, base.replicas
    settings = FetchSettings(
        wait=configuration.seconds("replica.fetch.wait.max.ms"),
        max_bytes=configuration.number("replica.fetch.response.max.bytes"),
        partition_bytes=configuration.number("replica.fetch.max.bytes"),
    )
    return _Replication(
        isr_updates=IsrUpdates(base.identity.node_id, replicas.outbox, base.controller, clock.monotonic),
        followers=ReplicaFetcherManager(
            base.controller, base.broker_links.peer, clock, settings, base.on_failure
        ),
        fetch_server=FetchServer(replicas, clock, clock.wall_ms(), base.on_failure, replicas.note_presence),
        copy_server=CopyServer(replicas, base.on_failure),
        changes=ReplicaChanges(replicas, clock, publish, on_roles_changed),
    )


class _Maintenance(msgspec.Struct, frozen=True):
    """The parts that sync, delete, compact, verify and move logs."""

    durability: Durability
    cleaner: LogCleaner
    scrubber: LogScrubber
    moves: LogMoves


def _maintenance(
    base: _Base, followers: ReplicaFetcherManager, find_spared: Callable[[], Awaitable[SparedRecords]]
) -> _Maintenance:
    configuration = base.configuration
    durability = Durability(
        base.replicas,
        base.directories,
        base.clock,
        LogSyncs(
            base.replicas, base.directories, base.clock, base.stalls, followers.changed, base.on_failure
        ),
        DurabilitySettings(
            high_watermarks=configuration.seconds("replica.high.watermark.checkpoint.interval.ms"),
            recovery_points=configuration.seconds("log.flush.offset.checkpoint.interval.ms"),
            retention=configuration.seconds("log.retention.check.interval.ms"),
            producers=configuration.seconds("producer.id.expiration.check.interval.ms"),
        ),
        find_spared,
        base.on_failure,
    )
    cleaner = LogCleaner(
        base.replicas,
        base.directories,
        base.clock,
        lambda: CleanerSettings.of(configuration, base.metadata.image),
        durability.sync,
        base.on_failure,
    )
    scrubber = LogScrubber(
        base.replicas,
        base.metadata,
        base.broker_links.peer,
        base.clock,
        ScrubberSettings.of(configuration),
        cleaner.retry,
        base.on_failure,
    )
    return _Maintenance(durability, cleaner, scrubber, _log_moves(base))


def _log_moves(base: _Base) -> LogMoves:
    def rate() -> int:
        key = "replica.alter.log.dirs.io.max.bytes.per.second"
        return max(1, base.configuration.current(base.metadata.image, key))

    return LogMoves(base.replicas, base.directories, base.clock, rate)


def _directory_watch(base: _Base, changes: ReplicaChanges, lifecycle: BrokerLifecycle) -> DirectoryWatch:
    base.directories.states.ids = online_ids(base.identity, base.directories)
    return DirectoryWatch(
        base.identity.node_id,
        base.directories,
        base.configuration,
        base.clock,
        changes.take_offline,
        lifecycle.report_log_dirs,
    )


class _Membership(msgspec.Struct, frozen=True):
    """The parts that keep this broker in the cluster, and notice when it is cut off."""

    lifecycle: BrokerLifecycle
    isolation: Isolation
    contact: ContactWatch
    full_disks: FullDisks


def _membership(base: _Base, fetch_server: FetchServer) -> _Membership:
    node_id, configuration = base.identity.node_id, base.configuration
    session_timeout = configuration.seconds("broker.session.timeout.ms")
    lifecycle = BrokerLifecycle(
        node_id,
        base.controller,
        heartbeat_settings(configuration.seconds("broker.heartbeat.interval.ms"), session_timeout),
        lambda: base.metadata.image.offset,
        lambda: base.stalls.in_cooldown(base.clock.monotonic()),
        base.replicas.leaderless,
        base.clock,
    )
    isolation = Isolation(
        node_id,
        isolation_timeout(configuration),
        base.controller,
        fetch_server,
        base.metadata,
        base.broker_links.peer,
    )
    contact = ContactWatch(
        isolation, lifecycle, base.replicas, base.metadata, base.broker_links.peer, session_timeout
    )
    full_disks = FullDisks(
        base.directories, base.identity.log_dirs, base.replicas, configuration, lifecycle.nudge
    )
    lifecycle.disk_use = full_disks.disk_use
    return _Membership(lifecycle, isolation, contact, full_disks)


class _Coordination(msgspec.Struct, frozen=True):
    """The coordinators, and the parts that serve them."""

    groups: GroupCoordinator
    transactions: Transactions
    producer_ids: ProducerIds
    growth: InternalTopicGrowth
    internal_topics: InternalTopics


def _coordination(
    base: _Base, isolation: Isolation, on_pending_states: Callable[[str], object]
) -> _Coordination:
    node_id = base.identity.node_id
    groups = group_coordinator(
        base.configuration,
        base.clock,
        base.replicas,
        base.metadata,
        base.on_failure,
        base.identity.incarnation,
        is_isolated=isolation.is_isolated,
        on_pending_states=on_pending_states,
    )
    producer_ids = ProducerIds(node_id, base.controller)
    world = TransactionWorld(
        node_id,
        base.configuration,
        base.clock,
        base.metadata,
        base.replicas,
        base.broker_links,
        base.controller,
        producer_ids,
        groups,
        base.on_failure,
    )
    growth = InternalTopicGrowth(node_id, base.configuration, base.metadata, base.controller)
    topics = InternalTopics(base.configuration, base.metadata, base.controller)
    return _Coordination(groups, Transactions(world), producer_ids, growth, topics)


class _Service(msgspec.Struct, frozen=True):
    """The parts that serve clients."""

    context: BrokerContext
    dispatcher: Dispatcher
    listeners: Listeners


def _shares(
    base: _Base,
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
        sync=durability.sync,
        on_failure=base.on_failure,
    )
    return Shares(context)


def _service(base: _Base, coordination: _Coordination, maintenance: _Maintenance) -> _Service:
    configuration = base.configuration
    access = AccessControl(configuration.value, lambda: base.metadata.image, base.clock.monotonic)
    traffic = BrokerTraffic(lambda: base.replicas.topics)
    context = BrokerContext(
        node_id=base.identity.node_id,
        cluster_id=base.identity.cluster_id,
        clock=base.clock,
        configuration=configuration,
        metadata=base.metadata,
        replicas=base.replicas,
        controller=base.controller,
        log_directories=base.directories,
        log_moves=maintenance.moves,
        stalls=base.stalls,
        suspected_leaders=SuspectedLeaders(base.broker_links, base.metadata),
        internal_topics=coordination.internal_topics,
        groups=coordination.groups,
        transactions=coordination.transactions,
        turns=base.turns,
        traffic=traffic,
        rights=ClientRights(access, base.metadata, lambda: base.replicas.topics),
        quotas=ClientQuotas(configuration, base.turns, base.clock.monotonic),
        unsupported_clients=UnsupportedClients(base.clock.monotonic),
        on_storage_failure=base.on_failure,
        shares=_shares(base, coordination, maintenance.durability, access, traffic),
    )
    sessions = FetchSessionCache(
        configuration.number("max.incremental.fetch.session.cache.slots"), base.clock.wall_ms()
    )
    fetch = FetchHandler(context, sessions, configuration.number("fetch.max.bytes"))
    dispatcher = Dispatcher(
        frame_handlers(context, fetch),
        withhold_when_cut_off(context, message_handlers(context, coordination.producer_ids)),
        PermissionGate(context, PERMISSIONS),
        base.turns,
        base.on_failure,
        unsupported_clients=context.unsupported_clients,
    )
    quotas = ConfiguredQuotas(configuration, lambda: base.metadata.image)
    listeners = Listeners(
        dispatcher,
        connection_limits(configuration),
        quotas,
        base.clock.monotonic,
        context.quotas.connection_rates.admits,
    )
    context.quotas.govern(dispatcher, listeners.connections)
    return _Service(context, dispatcher, listeners)


class BrokerServer:
    """The broker role of a node.

    `controllers` has the controllers' addresses; `make_peer` creates a link to a node. The caller closes
    `controller_links`.
    """

    def __init__(
        self,
        identity: BrokerIdentity,
        configuration: BrokerConfiguration,
        directories: LogDirectories,
        clock: Clock,
        controllers: Mapping[int, tuple[str, int]],
        make_peer: MakePeer,
        on_failure: Callable[[BaseException], None],
    ) -> None:
        turns = Turns(clock.monotonic)
        links = ControllerLinks(identity.node_id, controllers, make_peer, self._controller_connected)
        session_timeout = configuration.seconds("broker.session.timeout.ms")
        outbox = PendingWork(self._outbox_filled, directories.log_truncated, directories.cut_records.keep)
        base = self._base = _Base(
            identity=identity,
            configuration=configuration,
            directories=directories,
            clock=clock,
            on_failure=directories.states.unless_survived(on_failure),
            metadata=MetadataCache(),
            turns=turns,
            controller=ControllerClient(links.peers, clock.monotonic, turns, self._controller_replied),
            stalls=StallDetector(STALL_THRESHOLD, STALL_COOLDOWN, self._stalled, time.thread_time),
            broker_links=BrokerLinks(identity.node_id, make_peer, session_timeout, clock.monotonic),
            replicas=Replicas(identity.node_id, directories, configuration, outbox, self._fetcher_changed),
        )
        self._replication = _replication(base, self._publish, self._roles_changed)
        self._maintenance = _maintenance(base, self._replication.followers, self._find_spared)
        self._membership = _membership(base, self._replication.fetch_server)
        self._directory_watch = _directory_watch(base, self._replication.changes, self._membership.lifecycle)
        self._coordination = _coordination(
            base,
            self._membership.isolation,
            self._share_states_pending,
        )
        self._feed = MetadataFeed(links.peers, self, self._leader_changed, links.follow)
        self._events = Events("broker")
        self._latest: MetadataImage | None = None
        self._registered_epoch = -1

        # The parts that the node, its status and its metrics use.
        service = _service(base, self._coordination, self._maintenance)
        self.context = service.context
        self.dispatcher = service.dispatcher
        self.listeners = service.listeners
        self.metadata = base.metadata
        self.controller, self.controller_links = base.controller, links
        self.replicas = base.replicas
        self.groups = self._coordination.groups
        self.transactions = self._coordination.transactions
        self.loop_watch = LoopWatch(TICK_INTERVAL, self._tick)
        self.high_watermarks = HighWatermarks(base.replicas, base.broker_links.peer)
        self.on_published: list[Callable[[MetadataDelta], None]] = [self.context.traffic.forget_deleted]

    def require_logins(self, authenticator: Authenticator) -> None:
        """Let the SASL listeners check their clients. Call it before `run`."""
        context = self.context
        logins = Logins(
            authenticator,
            self.dispatcher,
            partial(api_versions, context),
            context.clock,
            context.rights.audit,
        )
        self.listeners.logins = logins
        self.on_published.append(logins.metadata_changed)

    def register(self, handlers: Handlers) -> None:
        """Register the handlers of other brokers' calls."""
        own = Handlers(handlers.limits, handlers.on_bug)
        own.handle(FETCH, self._replication.fetch_server.calls.fetch)
        own.handle(CHECKSUMS, self._replication.fetch_server.checksums)
        own.handle(COPY, self._replication.copy_server.copy)
        self.high_watermarks.register(own)
        own.handle(PING, self._membership.isolation.answer)
        self.transactions.register(own)
        self.context.shares.register(own)
        for method, handler in own.calls.items():
            handlers.handle(method, self._base.broker_links.registered_only(handler))
        check = self._base.broker_links.check_registered
        handlers.handle_channel(STREAM, partial(self._replication.fetch_server.stream, check))
        handlers.handle_notify(NUDGE, self._replication.fetch_server.calls.nudge)

    @property
    def lifecycle(self) -> BrokerLifecycle:
        return self._membership.lifecycle

    @property
    def serving(self) -> bool:
        """Whether clients may connect, the controller lets this broker lead, and other nodes reach it."""
        membership = self._membership
        return (
            membership.lifecycle.unfenced.is_set() and self._is_listed() and not membership.contact.is_aside
        )

    def _is_listed(self) -> bool:
        """Whether the published metadata show this broker as unfenced."""
        own = self.metadata.image.brokers.get(self._base.identity.node_id)
        return own is not None and not own.fenced

    # -- start and stop ---------------------------------------------------------------------------

    async def run(self, addresses: BrokerAddresses, started: Callable[[], None]) -> None:
        """Register, catch up, and serve until cancelled. `started` is called when clients may connect."""
        self.controller_links.start()
        async with asyncio.TaskGroup() as group:
            group.create_task(self.loop_watch.run())
            group.create_task(self._replication.followers.run())
            group.create_task(self._replication.changes.run())
            group.create_task(self._replication.isr_updates.run())
            group.create_task(self._maintenance.durability.run())
            group.create_task(self._maintenance.cleaner.run())
            group.create_task(self._membership.full_disks.run())
            group.create_task(self._scrub())
            group.create_task(self._feed.run())
            group.create_task(self.controller_links.run(self.controller.silence))
            rejoin_epoch = self._base.configuration.number("broker.rejoin.epoch")
            self._registered_epoch = await self._membership.lifecycle.register(
                registration(self._base.identity, addresses, self._base.directories, rejoin_epoch)
            )
            self._apply_latest()
            group.create_task(self._membership.lifecycle.run())
            group.create_task(self._membership.isolation.run(self._base.clock.monotonic))
            group.create_task(self._coordination.growth.run())
            group.create_task(self._report_sizes())
            group.create_task(self.groups.runtime.run())
            group.create_task(self.transactions.coordinator.run())
            group.create_task(self.context.shares.run())
            group.create_task(self.listeners.close_idle())
            await self._membership.lifecycle.unfenced.wait()
            self._maintenance.moves.resume()
            group.create_task(self._tidy_directories())
            await self._coordination.producer_ids.allocate_above(
                highest_producer_id(self.replicas), self.metadata.image.next_producer_id
            )
            await apply_tls_configs(self._base.configuration, self.metadata)
            while not self._is_listed():  # the feed may lag behind the heartbeat's reply
                await self.metadata.changed()
            self.listeners.listen()
            group.create_task(self.listeners.accept())
            group.create_task(serve_added_listeners(self.listeners, self._base.configuration, self.metadata))
            started()

    async def _scrub(self) -> None:
        while True:
            await self._maintenance.scrubber.run()  # returns after the failure of a log directory
            await asyncio.sleep(POLL_INTERVAL)

    async def _report_sizes(self) -> None:
        base = self._base
        await report_sizes(base.replicas, base.metadata, base.controller, base.configuration, base.turns)

    async def _tidy_directories(self) -> None:
        directories = self._base.directories
        directories.reserve.keep_ballast()
        await spread(directories.shortened.forget_steps(directories.states.tolerating), self._base.clock)
        await spread(directories.stray_steps(), self._base.clock)
        await self._maintenance.moves.run()

    async def leave(self, timeout: float) -> bool:
        """Move the leaderships away before stopping. Returns whether they moved in time."""
        return await self._membership.lifecycle.leave(timeout, self._is_abandoned)

    async def let_others_leave(self, timeout: float) -> None:
        """Wait for the brokers that shut down at the same time. They may need this node's vote."""
        until = self._base.clock.monotonic() + timeout
        while self._base.clock.monotonic() < until and not self._lacks_quorum():
            brokers = (self._latest or self.metadata.image).brokers.values()
            leaving = {each.broker_id for each in brokers if each.state is BrokerState.SHUTTING_DOWN}
            if not any(map(self._is_linked_to, leaving)):
                return
            await asyncio.sleep(LEAVING_INTERVAL / 5)

    def _is_abandoned(self) -> bool:
        """Whether most controllers and all other brokers are gone, as for the last node of a cluster."""
        return self._lacks_quorum() and not any(map(self._is_linked_to, self.metadata.image.brokers))

    def _lacks_quorum(self) -> bool:
        controllers = self.controller_links.peers.values()
        return 2 * sum(each.connected for each in controllers) <= len(controllers)

    def _is_linked_to(self, broker_id: int) -> bool:
        peer = self._base.broker_links.peer(broker_id)
        return peer is not None and peer.connected

    async def close(self) -> None:
        """Stop serving and close every log cleanly. Call it after `run` has been cancelled."""
        await self.context.shares.close()  # first, or each closed connection would count as a lost worker
        await self.listeners.close()
        self.context.quotas.connection_rates.close()
        self.context.rights.audit.flush()
        self.groups.runtime.close()
        self.transactions.coordinator.close()
        await self._base.broker_links.close()
        if allows(self.metadata.image, Level.QUEUES):
            self._base.directories.prepare_summaries(self.replicas)
        await self._maintenance.durability.sync_for_stop()
        self._base.directories.close(self.replicas, self._registered_epoch)

    # -- events -----------------------------------------------------------------------------------

    def on_metadata(self, delta: MetadataDelta) -> None:
        """See `MetadataPublisher`."""
        self._latest = delta.new
        self._apply_latest()

    def _apply_latest(self) -> None:
        # Metadata about this broker from before its registration describe an earlier incarnation.
        image = self._latest
        if image is None or self._registered_epoch < 0 or image.offset < self._registered_epoch:
            return
        if not self._base.directories.memory.accepts(image):
            self._base.on_failure(other_metadata(self._base.identity.node_id))
            return
        self._directory_watch.metadata_changed(image)
        self._base.directories.states.insist(lambda: self._base.directories.memory.record(image))
        if image.brokers is not self.metadata.image.brokers:
            self._base.broker_links.update_links(image)
            self._replication.fetch_server.forget_missing(image.brokers)
        self._replication.changes.take(image)

    def _roles_changed(self) -> None:
        self.groups.runtime.reconcile()
        self.transactions.coordinator.reconcile()
        self.context.shares.roles_changed()
        if self.replicas.leaderless.has_due_reports:
            self._membership.lifecycle.nudge()

    def _publish(self, image: MetadataImage) -> None:
        """Publish an image to clients, handlers and coordinators."""
        first = self.metadata.image.offset < self._registered_epoch
        delta = MetadataDelta(self.metadata.image, image)
        self.metadata.publish(image)
        self.context.quotas.update(image.client_quotas)
        check_stored_acls(self.context.rights.control, delta)
        self.groups.metadata_changed(delta)
        self._membership.full_disks.metadata_changed(delta)
        self._coordination.growth.metadata_changed(image)
        if image.configs is not delta.old.configs:
            self._maintenance.cleaner.configs_changed()
        self.context.shares.metadata_changed(delta)
        for observer in self.on_published:
            observer(delta)
        if any(new and new.state is BrokerState.SHUTTING_DOWN for _, new in delta.brokers.values()):
            self._membership.lifecycle.nudge()  # that broker waits until all have applied its handover
        if first:
            self._membership.lifecycle.shortened_logs = self._base.directories.shortened.take()
            self._membership.lifecycle.unknown_leader_epoch = unknown_leader_epoch(self.replicas, image)
            self._membership.lifecycle.nudge()

    def _leader_changed(self, leader_id: int | None) -> None:
        self.controller.note_leader(leader_id)
        if leader_id is not None:
            self._membership.lifecycle.nudge()

    def _controller_replied(self, leader_id: int) -> None:
        self._feed.prefer(leader_id)

    def _controller_connected(self) -> None:
        # The controller counts a link as broken until the next heartbeat, and its grace time is short.
        self._membership.lifecycle.nudge()

    async def _find_spared(self) -> SparedRecords:
        return await self.context.shares.leader.resume_dead_letters()

    def _share_states_pending(self, group_id: str) -> None:
        self.context.shares.groups.apply_pending(group_id)

    def _outbox_filled(self) -> None:
        if self.replicas.outbox.isr_changes:
            self._replication.isr_updates.wake()
        if self.replicas.outbox.unsynced:
            self._maintenance.durability.wake()

    def _fetcher_changed(self, fetcher: ReplicaFetcher) -> None:
        self._replication.followers.changed(fetcher)

    def _stalled(self, seconds: float) -> None:
        self._events.warning("disk.stalled", seconds=round(seconds, 2))
        self._membership.lifecycle.nudge()

    def _tick(self) -> None:
        now = self._base.clock.monotonic()
        self._base.stalls.check(now)
        self._directory_watch.check(now)
        was_cut_off = self.replicas.is_cut_off
        self._membership.contact.tick(now)
        if self.replicas.is_cut_off != was_cut_off:
            self._roles_changed()
        self._replication.changes.request_deadline_check(now)
        if self.replicas.postponed and self._membership.full_disks.has_room:
            self._replication.changes.open_postponed()
