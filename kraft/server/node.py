"""The composition root: builds a node from its configuration. Only this file knows every package."""

import asyncio
import contextlib
import random
import uuid
from collections import ChainMap
from collections.abc import Callable, Coroutine, Mapping
from functools import cache, partial
from typing import TYPE_CHECKING, Any, NamedTuple

from msgspec.structs import replace

from kafkawire.errors import KafkaError
from kraft.process.clock import Clock, SystemClock
from kraft.process.events import Events
from kraft.process.readiness import NodeAddresses
from kraft.server.admin_clients.connections import AdminClients, ControllerParts
from kraft.server.broker.broker import BrokerNetwork, BrokerServer
from kraft.server.broker.client_service import ClientSecurity
from kraft.server.broker.cluster.controller_client import ControllerClient
from kraft.server.broker.cluster.controller_links import Addresses, Controllers, VoterFile
from kraft.server.broker.cluster.lifecycle import BrokerSupersededError, CopiedNodeError
from kraft.server.broker.cluster.registration import BrokerAddresses, BrokerIdentity
from kraft.server.broker.configuration import BrokerConfiguration
from kraft.server.broker.disks.log_directories import LogDirectories
from kraft.server.broker.disks.reserve import RESERVE_KEY, DiskReserve
from kraft.server.client_routes import clients_permissions, serves_clients_at
from kraft.server.config import Address, NodeConfig
from kraft.server.config.setting import ConfigError
from kraft.server.config.taken_over import PLAN_FILE
from kraft.server.controller.join_tokens import serve_rotation
from kraft.server.controller.quorum_entry import EntrySettings
from kraft.server.controller.quorum_member import QuorumMember, VoterSetup
from kraft.server.data_directories import (
    DirectoryIds,
    FormatError,
    bar_directories,
    claim_directories,
    directories_of,
    initial_records,
    keep_private,
    spare_directories,
)
from kraft.server.discovery import check_no_original, discover_voters, first_voters, report_other_quorums
from kraft.server.format_marker import FormatMarker
from kraft.server.gateway.node_routes import add_console_routes
from kraft.server.gateway.node_view import LocalClusterView
from kraft.server.http_api.node_routes import Drain, add_http_api
from kraft.server.iceberg.node_routes import add_catalog, supervise_writer
from kraft.server.joining.errors import JoinError
from kraft.server.ports import Bind, ListenError, NodePorts, local_address
from kraft.server.quorum.config import QuorumConfig
from kraft.server.quorum.identity import RevertedError, VotersChangedError
from kraft.server.quorum.storage.disk import ThreadDiskWorker
from kraft.server.quorum.storage.stored import LOG_DIRECTORY
from kraft.server.readiness import Phases, Readiness
from kraft.server.registry_port.routes import add_registry_routes
from kraft.server.security.access_control import AccessControl
from kraft.server.security.expiry import ExpiryWarnings
from kraft.server.security.kerberos.start import prepare_kerberos
from kraft.server.security.open_listeners import warn_if_reachable, without_login
from kraft.server.security.sasl.authenticator import Authenticator
from kraft.server.security.tls.node_tls import NodeTls
from kraft.server.security.tls.settings import TlsError
from kraft.server.status import add_health_route, add_metrics_route, add_status_routes, operators_permissions
from kraft.server.stepping.owned_tasks import OwnedTasks
from kraft.server.system.disks import name_rules, open_storage
from kraft.server.system.loop_watch import LoopWatch
from kraft.server.transport.client.client import Peer, PeerOptions
from kraft.server.transport.client.refusal import lasting_refusal
from kraft.server.transport.clock_check import ClockCheck, last_write_ms
from kraft.server.transport.link_gate import LinkGate
from kraft.server.transport.node_security import link_security
from kraft.server.transport.releases import with_level
from kraft.server.transport.server.acceptor import AdmitKafka, refuse_kafka
from kraft.server.transport.server.routes import PROBES
from kraft.server.transport.server.server import NodeServer
from logstore.disk.storage import Storage, StorageError
from metadata.controller.decision import ControllerConfig
from metadata.image import EMPTY_IMAGE, MetadataImage
from metadata.machines import machine_of

if TYPE_CHECKING:
    from kraft.server.processes.further import FurtherProcesses
    from kraft.server.security.http_callers import HttpCallers

LEAVE_TIMEOUT = 10.0
"""Seconds for a controlled shutdown, after which the node stops anyway."""

REDIAL_WITHIN = 0.2
"""The most seconds between two attempts of a member to reach another node."""
CALLS_AWAITED = REDIAL_WITHIN + 0.1
"""Seconds in which the other nodes reach a restarted member."""

MAX_METADATA_BATCH = 3 * 1024 * 1024
"""Byte limit of a proposal. Fits the 10,000 partitions that one request may create."""


class NodeFailureError(Exception):
    """The node cannot start or continue. The message is one line for the operator."""


class _Starts(NamedTuple):
    """The functions that open a node's HTTP ports. `drain` lets requests end before a clean stop."""

    node: Bind
    registry: Bind | None = None
    http_api: Bind | None = None
    drain: Drain | None = None


class _SharedParts(NamedTuple):
    """What a node's routes need, whatever its roles. `controller()` leads to the active controller."""

    authenticator: Authenticator
    control: AccessControl
    controller: Callable[[], ControllerClient]


class Node:
    """One node. `run` returns after a controlled shutdown and raises when the node cannot continue."""

    def __init__(
        self,
        config: NodeConfig,
        ready: Callable[[NodeAddresses], None],
        clock: Clock | None = None,
        storage: Storage | None = None,
        further: FurtherProcesses | None = None,
    ) -> None:
        self._config = config
        self._further = further
        self._on_ready = ready
        self._unannounced: NodeAddresses | None = None
        self._started = asyncio.Event()
        self._clock = clock or SystemClock()
        self._rng = random.Random()
        self._incarnation = uuid.uuid4()
        self._storage = storage or open_storage(self._make_room)
        reserve_bytes = config.settings[RESERVE_KEY]
        assert isinstance(reserve_bytes, int)
        self._reserve = DiskReserve(self._storage, directories_of(config), self._clock, reserve_bytes)
        self._clock_check = ClockCheck(_other_servers(config), last_write_ms(config.log_dirs), self._clock)
        self._identity = DirectoryIds("", {})
        self._stopping = asyncio.Event()
        self._failure: BaseException | None = None
        self._tasks = OwnedTasks(self._fail)
        self._events = Events("node")
        try:
            self._tls = NodeTls(config)
            prepare_kerberos(config)
        except (TlsError, ConfigError) as error:
            raise NodeFailureError(str(error)) from None
        self._security = link_security(config, self._tls)
        self._roles: tuple[QuorumMember | None, BrokerServer | None] | None = None
        self._gate: LinkGate | None = None
        if (proofs := config.cluster.proofs) is not None:
            self._gate = LinkGate(
                config, proofs, self._tls, self._security, self._image, self._clock.monotonic
            )

    def _image(self) -> MetadataImage:
        return EMPTY_IMAGE if self._roles is None else _newest_image(*self._roles)

    def stop(self) -> None:
        """Begin a controlled shutdown."""
        self._stopping.set()

    def _make_room(self, path: str, size: int) -> bool:
        """See `MakeRoom`. The reserve needs the storage, and so does not exist when the storage is opened."""
        return self._reserve.make_room(path, size)

    def _ready(self, addresses: NodeAddresses) -> None:
        self._started.set()
        self._unannounced = addresses
        self._announce()

    def _announce(self) -> None:
        """Report readiness once, when this process and every further process have started."""
        if self._unannounced is not None and (self._further is None or self._further.have_started):
            addresses = self._unannounced
            self._unannounced = None
            self._on_ready(addresses)

    def _fail(self, failure: BaseException) -> None:
        """Stop without a controlled shutdown, after a failure that requires a restart."""
        if self._failure is None:
            self._failure = failure
        self._stopping.set()

    async def run(self, unlocked: Mapping[str, FormatError] | None = None) -> None:
        """Run until `stop` is called. Raises NodeFailureError, FormatError, or the exception of a bug.

        `unlocked` are the log directories that failed while they were being locked.
        """
        if not await self._ends_before_stop(asyncio.create_task(self._clock_check.wait_while_outvoted())):
            return
        self._identity = claim_directories(self._storage, self._config, unlocked)
        self._format_marker = FormatMarker(self._storage, tuple(self._identity.directory_ids))
        watching = self._tasks.start(self._end_if_refused())
        try:
            if controllers := await self._find_controllers():
                await self._run(controllers)
            elif self._failure is not None:
                raise self._failure
        except (StorageError, KafkaError, VotersChangedError, CopiedNodeError) as failure:
            raise self._explained(failure) from failure  # during startup or shutdown
        finally:
            await _cancel(watching)

    async def _end_if_refused(self) -> None:
        config = self._config
        if config.is_member or self._identity.has_level:
            return
        if reason := await lasting_refusal(_other_servers(config), self._peer, self._has_metadata):
            if config.cluster.is_secret_of_file or config.cluster.is_open:
                reason += " Set KAFKA_CLUSTER_SECRET on all nodes."
            raise NodeFailureError(f"the controllers refuse this new node: {reason}")

    def _has_metadata(self) -> bool:
        member = None if self._roles is None else self._roles[0]
        has_log = member is not None and member.known_quorum().origin is not None
        return has_log or self._image() is not EMPTY_IMAGE

    def _explained(self, failure: BaseException) -> BaseException:
        """Reduce an external failure to one line. A bug keeps its traceback."""
        while isinstance(failure, BaseExceptionGroup):
            failure = failure.exceptions[0]
        if isinstance(failure, RevertedError | CopiedNodeError):
            return bar_directories(self._storage, self._config, str(failure))
        if isinstance(failure, StorageError | BrokerSupersededError | VotersChangedError):
            return NodeFailureError(str(failure))
        if isinstance(failure, KafkaError):
            return NodeFailureError(failure.message or failure.code.name)
        return failure

    async def _run(self, controllers: Addresses) -> None:
        config = self._config
        async with contextlib.AsyncExitStack() as stack:
            member = await self._quorum_member() if config.is_controller else None
            if member is not None:
                await self._check_no_original(member)
            server = self._server(member)
            authenticator = Authenticator(config.sasl, self._image, self._clock, config.cluster.seed)
            broker: BrokerServer | None = (
                self._broker(stack, controllers, authenticator) if config.is_broker else None
            )
            self._roles = (member, broker)
            if member is not None:
                member.register(server.handlers)
            server.end_controller_handlers()
            if broker is not None:
                broker.register(server.handlers)
            watch = next(role.loop_watch for role in (broker, member) if role is not None)
            self._spawn(stack, authenticator.run())
            control = self._access_control(broker)
            client = cache(partial(self._controller_client, stack, member, broker))
            shared = _SharedParts(authenticator, control, client)
            starts = self._add_routes(stack, server, member, broker, watch, shared)
            come_up = self._add_joining(stack, server, member, broker, shared)
            ports = NodePorts(config.network)
            reached = await self._listen(ports, starts, broker)
            warn_if_reachable(without_login(config, self._tls))
            self._spawn(stack, ports.check_advertised())
            self._spawn(stack, self._tls.watch())
            self._spawn(stack, self._clock_check.run())
            on_space_change = (lambda: None) if broker is None else broker.disk_space_changed
            self._spawn(stack, self._reserve.run(on_space_change, keeps_ballast=member is not None))
            self._spawn(stack, ExpiryWarnings(self._tls.certificates).run())
            come_up_once = cache(partial(come_up, self._addresses(reached)))
            stack.push_async_callback(server.close)
            if member is not None:
                stack.push_async_callback(member.close)
                self._spawn(stack, member.run())
                self._spawn(stack, report_other_quorums(config, member.known_quorum, self._peer))
            if broker is not None:
                stack.push_async_callback(self._close_broker, broker)
                self._spawn(stack, self._clock_check.follow_jumps(partial(_other_machines, config, broker)))
                self._spawn(stack, broker.run(reached, started=come_up_once, admit_nodes=come_up_once))
                if self._further is not None:
                    cluster_id = self._identity.cluster_id
                    watching = self._further.run(cluster_id, broker.metadata, self._announce, self.stop)
                    self._spawn(stack, watching)
            else:
                self._spawn(stack, watch.run())
                come_up_once()
            await self._stopping.wait()
            if self._failure is None:
                await self._leave(member, broker, starts.drain)
        if self._failure is not None:
            raise self._explained(self._failure) from self._failure

    def _spawn(self, stack: contextlib.AsyncExitStack, work: Coroutine[Any, Any, None]) -> None:
        stack.push_async_callback(_cancel, self._tasks.start(work))

    async def _leave(
        self, member: QuorumMember | None, broker: BrokerServer | None, drain: Drain | None
    ) -> None:
        self._events.info("node.leaving")
        if self._further is not None:
            self._further.terminate()
        if drain is not None:
            await drain()
        if broker is not None:
            await broker.save_before_stop()
        if broker is not None and self._config.settings["controlled.shutdown.enable"]:
            alone = len(broker.metadata.image.brokers) <= 1
            if not alone and await broker.leave(LEAVE_TIMEOUT) and member is not None:
                await broker.let_others_leave(LEAVE_TIMEOUT / 2)
        if self._further is not None:
            await self._further.ended()  # they may need this node's controller
        if member is not None:
            await member.hand_over()

    async def _close_broker(self, broker: BrokerServer) -> None:
        if self._failure is None:
            await broker.close()
        else:
            broker.listeners.unbind()

    # -- parts ------------------------------------------------------------------------------------

    def _server(self, member: QuorumMember | None) -> NodeServer:
        config = self._config
        server = NodeServer(
            config.node_id,
            self._identity.cluster_id,
            config.cluster.secret.reveal(),
            on_link=None if member is None else member.link_opened,
            security=self._security if self._gate is None else self._gate.for_server(),
            incarnation=self._incarnation.hex,
            host_names=config.host_names,
        )
        if self._storage.exists(f"{config.metadata_dir}/{PLAN_FILE}"):
            from kraft.server.takeover.exchange import serve_plan

            serve_plan(server.handlers, config.metadata_dir)
        return server

    async def _find_controllers(self) -> Addresses:
        """The addresses at which the broker reaches the controllers. Empty if the node is stopped first."""
        config = self._config
        voters = dict(config.cluster.voters)
        if config.is_controller and len(voters) <= 1:  # the node's own controller names the others
            return {config.node_id: local_address(config.network.node_listener)}
        stored = {} if config.is_controller else VoterFile(self._storage, config.metadata_dir).read()
        if stored or voters:
            return stored or voters
        discovery = asyncio.create_task(discover_voters(config.cluster.bootstrap_servers, self._peer))
        return discovery.result() if await self._ends_before_stop(discovery) else {}

    async def _ends_before_stop(self, task: asyncio.Task[Any]) -> bool:
        """Wait for a task, and raise its exception. A stop of the node cancels the task."""
        stopping = asyncio.create_task(self._stopping.wait())
        try:
            await asyncio.wait((task, stopping), return_when=asyncio.FIRST_COMPLETED)
            if task.done():
                task.result()
            return task.done()
        finally:
            await _cancel(stopping)
            await _cancel(task)

    async def _check_no_original(self, member: QuorumMember) -> None:
        voter = member.driver.voters.get(self._config.node_id)
        former = (voter.address if voter is not None and voter.port else None, self._config.former_address)
        await check_no_original(
            self._config, [address for address in former if address is not None], self._peer
        )

    async def _listen(
        self, ports: NodePorts, starts: _Starts, broker: BrokerServer | None
    ) -> BrokerAddresses:
        try:
            return await ports.bind(
                starts.node, None if broker is None else broker.listeners, starts.registry, starts.http_api
            )
        except ListenError as error:
            if broker is not None:
                await broker.listeners.close()
            raise NodeFailureError(str(error)) from error.__cause__

    def _addresses(self, reached: BrokerAddresses) -> NodeAddresses:
        kafka = (reached.endpoints[0].host, reached.endpoints[0].port) if reached.endpoints else None
        return NodeAddresses(
            self._config.node_id, (reached.node_endpoint.host, reached.node_endpoint.port), kafka
        )

    def _peer(
        self,
        node_id: int,
        address: tuple[str, int],
        on_up: Callable[[], None] | None = None,
        on_down: Callable[[], None] | None = None,
        *,
        is_between_brokers: bool = False,
    ) -> Peer:
        config = self._config
        network = self._config.network
        secret = config.cluster.secret.reveal()
        security = self._security
        if self._gate is not None:
            own = (local_address(network.node_listener), network.advertised_node_listener)
            is_own = node_id == config.node_id and address in own
            secret, security = self._gate.for_peer(is_own=is_own, is_between_brokers=is_between_brokers)
        peer = Peer(
            config.node_id,
            self._identity.cluster_id,
            secret,
            node_id,
            address,
            on_up=on_up,
            on_down=on_down,
        )
        role = with_level(",".join(sorted(node_role.value for node_role in config.roles)))
        options = PeerOptions(role, self._incarnation.hex, rng=self._rng, security=security)
        return peer.configure(replace(options, backoff_max=REDIAL_WITHIN) if config.is_member else options)

    def _add_operators(
        self,
        stack: contextlib.AsyncExitStack,
        server: NodeServer,
        member: QuorumMember | None,
        broker: BrokerServer | None,
        shared: _SharedParts,
    ) -> AdmitKafka:
        """Serve `/ready` and systemd, and return the admission of admin clients. Parts are built at need."""
        config = self._config
        phases = Phases(self._started, self._stopping)
        readiness = Readiness(
            node_id=config.node_id,
            member=member,
            broker=broker,
            controller=shared.controller,
            phases=phases,
            tls=self._tls,
            further=self._further,
        )
        server.routes.add("GET", "/ready", readiness.respond, PROBES)
        if config.process.notify_socket:
            self._spawn(stack, readiness.tell_systemd(config.process.notify_socket))

        def is_wider_address(dialled: str) -> bool:
            if broker is None or not config.network.has_widened_node_listener:
                return False
            return not serves_clients_at(dialled, broker.listeners.bound_hosts)

        @cache
        def admin_clients(member: QuorumMember) -> AdminClients:
            cluster_id = self._identity.cluster_id
            clients = AdminClients(
                ControllerParts(
                    config=config,
                    cluster_id=cluster_id,
                    member=member,
                    controller=shared.controller(),
                    tls=self._tls,
                    audit=shared.control.audit,
                    clock=self._clock,
                    on_failure=self._fail,
                    is_wider_address=is_wider_address,
                )
            )
            self._spawn(stack, clients.run())
            return clients

        return refuse_kafka if member is None else lambda opening: admin_clients(member).admit(opening)

    def _controller_client(
        self, stack: contextlib.AsyncExitStack, member: QuorumMember | None, broker: BrokerServer | None
    ) -> ControllerClient:
        """The way to the active controller: the broker's, or the quorum's links and a link to this node."""
        if broker is not None:
            return broker.controller
        assert member is not None, "a node has a role"
        own = self._peer(self._config.node_id, local_address(self._config.network.node_listener))
        own.start()
        stack.push_async_callback(own.close)
        return ControllerClient(ChainMap({own.peer_id: own}, member.links.peers), self._clock.monotonic)

    def _access_control(self, broker: BrokerServer | None) -> AccessControl:
        if broker is not None:
            return broker.context.rights.control
        return AccessControl(self._config.settings.__getitem__, self._image, self._clock.monotonic)

    def _add_joining(
        self,
        stack: contextlib.AsyncExitStack,
        server: NodeServer,
        member: QuorumMember | None,
        broker: BrokerServer | None,
        shared: _SharedParts,
    ) -> Callable[[NodeAddresses], None]:
        """Returns the function that admits other nodes, and announces this node. A token is written first."""
        if member is not None:
            serve_rotation(server.handlers, member.service, has_token=self._config.is_member)
        if not self._config.is_member:
            return self._ready
        from kraft.server.joining.keeper import MembershipKeeper
        from kraft.server.joining.member_roles import MemberRoles

        roles = MemberRoles(member, broker, shared.controller())
        try:
            keeper = MembershipKeeper(self._config, roles, server, shared.control.audit)
        except JoinError as error:
            raise NodeFailureError(str(error)) from None
        self._spawn(stack, keeper.run(self._ready))
        if keeper.membership.is_secure:
            from kraft.server.joining.certificate_wiring import keep_certificates

            self._spawn(stack, keep_certificates(self._config, keeper.membership, roles, server))
        return keeper.admit_nodes

    def _add_routes(
        self,
        stack: contextlib.AsyncExitStack,
        server: NodeServer,
        member: QuorumMember | None,
        broker: BrokerServer | None,
        watch: LoopWatch,
        shared: _SharedParts,
    ) -> _Starts:
        """Add the HTTP routes, and the admission of Kafka clients on the same port."""
        config = self._config
        cluster_id = self._identity.cluster_id
        image = partial(_newest_image, member, broker)
        authenticator = shared.authenticator
        control = shared.control
        is_current = partial(self._has_current_metadata, member, broker)
        may = operators_permissions(
            config=config,
            authenticator=authenticator,
            tls=self._tls,
            image=image,
            is_current=is_current,
            control=control,
            clock=self._clock,
        )
        add_health_route(server.routes, config, broker, self._tls, self._further)
        add_status_routes(
            routes=server.routes,
            permission=may.status,
            node_id=config.node_id,
            cluster_id=cluster_id,
            member=member,
            broker=broker,
            watch=watch,
            further=self._further,
        )
        add_metrics_route(
            routes=server.routes,
            permission=may.metrics,
            config=config,
            cluster_id=cluster_id,
            member=member,
            broker=broker,
            watch=watch,
            tls=self._tls,
            audit=control.audit,
        )
        admit_kafka = self._add_operators(stack, server, member, broker, shared)
        if config.settings["console.enable"]:
            view = LocalClusterView(next(role for role in (member, broker) if role is not None), self._clock)
            add_console_routes(server, config, cluster_id, view, self._tls)
        start = partial(
            server.start, admit_kafka=admit_kafka, further_hosts=config.network.further_node_hosts
        )
        if broker is None:
            return _Starts(start)
        callers = cache(partial(self._http_callers, broker, authenticator))
        clients = clients_permissions(broker.listeners, callers)
        api, drain = add_http_api(server, clients.on_node_listener, broker, callers)
        api = add_catalog(server, clients.on_node_listener, broker, callers, api)
        self._spawn(stack, supervise_writer(broker, callers, config))
        registry = add_registry_routes(
            server.routes,
            clients.on_node_listener,
            broker.context.registry,
            callers,
            broker.listeners.budget.http,
        )
        return _Starts(
            start,
            partial(server.start_beside, registry, clients.on_own_listener),
            partial(server.start_beside, api, clients.on_own_listener),
            drain,
        )

    def _http_callers(self, broker: BrokerServer, authenticator: Authenticator) -> HttpCallers:
        from kraft.server.security.http_callers import HttpCallers
        from kraft.server.security.http_logins import KnownMetadata

        control = broker.context.rights.control
        image = partial(_newest_image, None, broker)
        metadata = KnownMetadata(image, partial(self._has_current_metadata, None, broker))
        return HttpCallers(
            config=self._config,
            authenticator=authenticator,
            control=control,
            metadata=metadata,
            tls=self._tls,
            clock=self._clock,
            has_started=lambda: broker.has_started,
        )

    def _has_current_metadata(self, member: QuorumMember | None, broker: BrokerServer | None) -> bool:
        """Whether this node has caught up with the cluster's metadata, and still follows them."""
        if broker is not None:  # a founder has started when its first user exists
            return self._started.is_set() and broker.serving
        assert member is not None, "a node has a role"
        return member.has_current_metadata

    async def _quorum_member(self) -> QuorumMember:
        config = self._config
        network = self._config.network
        voters = await first_voters(config, self._storage, self._peer)
        (directory_id,) = self._identity.uuids([config.metadata_dir])
        host, port = network.advertised_node_listener
        quorum = replace(
            quorum_config(config),
            voters=tuple(sorted(voters)),
            directory_id=directory_id,
            host=host,
            port=port,
            anchor=config.anchor,
            lone_voter_delay=0.0 if config.former_address is None else CALLS_AWAITED,
        )
        entry = EntrySettings(
            _configured_servers(config),
            auto_join=bool(config.settings["controller.quorum.auto.join.enable"]),
            is_standalone=bool(config.settings["controller.quorum.standalone"]),
            are_brokers_controllers=config.is_member and config.is_broker,
            keeps_voters_odd=config.cluster.keeps_voters_odd,
            later_servers=config.cluster.later_servers,
        )
        addresses = {node_id: (address.host, address.port) for node_id, address in voters.items()}
        setup = VoterSetup(
            quorum, addresses, config.metadata_dir, ThreadDiskWorker(), entry, network.node_listener_name
        )
        controller = ControllerConfig.from_settings(self._identity.cluster_id, config.static)
        controller = replace(
            controller,
            initial_records=initial_records(self._storage, config),
            name_rules=name_rules(self._storage, config.metadata_dir),
        )
        member = QuorumMember(
            setup=setup,
            controller=controller,
            storage=self._storage,
            clock=self._clock,
            rng=self._rng,
            make_peer=self._peer,
            on_failure=self._fail,
            mark_format=self._format_marker.note,
        )
        keep_private(config.metadata_dir, LOG_DIRECTORY)  # the log has passwords and SCRAM keys
        return member

    def _broker(
        self, stack: contextlib.AsyncExitStack, controllers: Addresses, authenticator: Authenticator
    ) -> BrokerServer:
        config = self._config
        identity = BrokerIdentity(
            node_id=config.node_id,
            cluster_id=self._identity.cluster_id,
            incarnation=self._incarnation,
            rack=config.rack,
            log_dirs=self._identity.uuids(config.log_dirs),
            process_of=config.process_of,
            disposable_log_dirs=self._identity.uuids(config.disposable_log_dirs),
        )
        clients = ClientSecurity(
            config.network.protocols,
            authenticator if config.sasl.listeners else None,
            config.network.published_port,
        )
        broker = BrokerServer(
            identity=identity,
            configuration=BrokerConfiguration(
                config.node_id,
                config.static,
                self._tls,
                config.sasl.token_key,
                config.secrets,
                _authority_reader(config),
            ),
            open_directories=partial(
                LogDirectories,
                self._storage,
                config.log_dirs,
                self._clock,
                reserve=self._reserve,
                vital=set(config.log_dirs).difference(spare_directories(config)),
                unusable=self._identity.unusable,
                may_go_offline=self._identity.may_go_offline,
                expiry=self._clock_check.expiry,
            ),
            clock=self._clock,
            network=BrokerNetwork(
                self._peer,
                self._controllers(controllers),
                clients,
                make_broker_peer=partial(self._peer, is_between_brokers=True),
            ),
            on_failure=self._fail,
            mark_format=self._format_marker.note,
        )
        stack.push_async_callback(broker.controller_links.close)
        return broker

    def _controllers(self, addresses: Addresses) -> Controllers:
        config = self._config
        if config.is_controller:
            return Controllers(addresses)
        search = partial(discover_voters, _configured_servers(config), self._peer)
        is_configured = addresses == dict(config.cluster.voters)
        return Controllers(
            addresses, VoterFile(self._storage, config.metadata_dir), None if is_configured else search
        )


def _authority_reader(config: NodeConfig) -> Callable[[], bytes | None] | None:
    if not (config.is_member and config.requires_tls):
        return None
    from kraft.server.joining.secure_files import SecureFiles

    return SecureFiles(config.metadata_dir).authority_for_backup


def _configured_servers(config: NodeConfig) -> tuple[Address, ...]:
    """The addresses at which a node asks for the voters of a dynamic quorum."""
    return (*config.cluster.bootstrap_servers, *(voter.address for voter in config.cluster.voters))


def _other_servers(config: NodeConfig) -> set[Address]:
    own = dict(config.cluster.voters).get(config.node_id)
    return set(_configured_servers(config)) - {own, config.network.advertised_node_listener}


def _other_machines(config: NodeConfig, broker: BrokerServer) -> set[Address]:
    """One node of each other machine with a broker, or else the other controllers."""
    brokers = broker.metadata.image.brokers
    own = machine_of(brokers, config.node_id)
    endpoints = {
        registered.machine: registered.node_endpoint
        for registered in brokers.values()
        if registered.machine != own
    }
    return {Address(endpoint.host, endpoint.port) for endpoint in endpoints.values()} or _other_servers(
        config
    )


def _newest_image(member: QuorumMember | None, broker: BrokerServer | None) -> MetadataImage:
    if broker is not None:
        return broker.metadata.image
    assert member is not None, "a node has a role"
    return member.service.image


def quorum_config(config: NodeConfig) -> QuorumConfig:
    """The quorum settings from the node's configuration."""

    def number(name: str) -> int:
        value = config.settings[name]
        assert isinstance(value, int), name
        return value

    return QuorumConfig.tuned(
        config.node_id,
        tuple(sorted(voter.node_id for voter in config.cluster.voters)),
        election_timeout=number("controller.quorum.election.timeout.ms") / 1000,
        majority_timeout=number("controller.quorum.fetch.timeout.ms") / 1000,
        max_entry_bytes=MAX_METADATA_BATCH,
        snapshot_interval_bytes=number("metadata.log.max.record.bytes.between.snapshots"),
    )


async def _cancel(task: asyncio.Task[object]) -> None:
    task.cancel()
    with contextlib.suppress(asyncio.CancelledError):
        await asyncio.wait([task])
