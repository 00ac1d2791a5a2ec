"""Machines of a simulated cluster and their node processes.

A process is built from the same parts as in `kraft.server.node`. Only the network, disk and clock differ.
"""

import asyncio
import random
import uuid
from collections.abc import Awaitable, Callable, Coroutine, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from types import SimpleNamespace
from typing import Any, cast

from msgspec.structs import replace

from chaos.cluster.checks.invariants import ViolationError
from chaos.cluster.machines.failing_disks import DISKS, FailingStorage
from chaos.cluster.machines.links import ProvenIdentity, SimulatedPeer, SimulatedServer
from chaos.cluster.machines.loops import ProcessLoop, Simulator
from chaos.cluster.machines.streams import StreamEnd, Streams, StreamTransport
from chaos.simulation.batches import BatchOnDisk, stored_batches
from chaos.simulation.disk import DiskConditions, PowerLossError, PowerLossStorage, SimulatedDisk
from chaos.simulation.virtual_time import SimulatedClock
from chaos.simulation.windows_disk import WindowsDisk
from kraft.server.broker.broker import BrokerNetwork, BrokerServer
from kraft.server.broker.client_service import ClientSecurity
from kraft.server.broker.cluster.controller_links import Controllers, VoterFile
from kraft.server.broker.cluster.lifecycle import BrokerSupersededError
from kraft.server.broker.cluster.registration import BrokerAddresses, BrokerIdentity
from kraft.server.broker.configuration import BrokerConfiguration
from kraft.server.broker.disks.log_directories import LogDirectories
from kraft.server.broker.disks.reserve import AUTOMATIC, RESERVE_KEY, DiskReserve
from kraft.server.config import Address, NodeConfig
from kraft.server.config.sasl_model import SCRAM_SHA_256, ListenerSasl, SaslConfig
from kraft.server.config.values import Secret, SecurityProtocol
from kraft.server.controller.quorum_entry import EntrySettings
from kraft.server.controller.quorum_member import QuorumMember, VoterSetup
from kraft.server.data_directories import DirectoryIds, FormatError, claim_directories, id_text
from kraft.server.discovery import discover_voters
from kraft.server.format_marker import FormatMarker
from kraft.server.object_store.store import ObjectStore
from kraft.server.quorum.config import QuorumConfig
from kraft.server.quorum.storage.disk import DiskJob, DiskWorkDone
from kraft.server.security.sasl.authenticator import Authenticator
from kraft.server.system.disks import name_rules
from kraft.server.system.windows_storage import WindowsStorage
from kraft.server.transport.client.client import PeerOptions
from kraft.server.transport.releases import with_level
from kraft.server.transport.server.link import Link
from logstore.checkpoints import META_PROPERTIES, MetaProperties, write_meta_properties
from logstore.disk.storage import MakeRoom, Storage, StorageError
from logstore.remote.extents import BucketError
from metadata.controller.decision import ControllerConfig
from metadata.delta import MetadataDelta
from metadata.image import MetadataImage
from metadata.levels import Level
from metadata.records import Endpoint, PeerEndpoint

CLUSTER_ID = "simulated-cluster"
NODE_PORT = 9093
KAFKA_PORT = 9092
LOGIN_PORT = 9094
"""The port of the SASL listener, on a site that has logins."""
LOG_DIR = "data"
QUORUM_DIR = f"{LOG_DIR}/__cluster_metadata-0"
LEAVE_TIMEOUT = 3.0
LOGINS = SaslConfig({"SASL": ListenerSasl({SCRAM_SHA_256: 0})}, token_key=Secret("the key of the tokens"))
DIALS = (0.05, 1.0)
"""Initial and maximum reconnect backoff in seconds."""


class LateBroker(BrokerServer):
    """A `BrokerServer` whose metadata can be held back."""

    _is_held_back = False
    _missed: MetadataDelta | None = None

    def hold_back(self) -> None:
        """Withhold new metadata from the broker."""
        self._is_held_back = True

    def catch_up(self) -> None:
        """Deliver all withheld metadata at once."""
        self._is_held_back = False
        missed = self._missed
        self._missed = None
        if missed is not None:
            self.on_metadata(missed)

    def drop_missed(self) -> None:
        """Deliver nothing more, because the feed stops with the broker's other tasks."""
        self._missed = None

    def on_metadata(self, delta: MetadataDelta) -> None:
        """See `MetadataPublisher`. Images are cumulative, so the newest image is enough."""
        if self._is_held_back:
            self._missed = delta
        else:
            super().on_metadata(delta)


async def _refuse_store(_node_id: int, url: str, _settings: Mapping[str, str]) -> ObjectStore:
    raise BucketError(f"{url} cannot be reached from this simulation")


@dataclass(frozen=True, slots=True)
class Site:
    """State shared by all nodes of one history."""

    simulator: Simulator
    streams: Streams
    chance: Callable[[str], random.Random]
    """A source of randomness for each purpose."""
    controllers: tuple[int, ...]
    settings: Mapping[str, str]
    quorum: Mapping[str, float]
    """Quorum settings, as fields of QuorumConfig."""
    on_failure: Callable[[NodeProcess, BaseException], None]
    on_start: Callable[[NodeProcess], None]
    """Called for each process after it is built and before it runs."""
    spares: tuple[int, ...] = ()
    """The controllers that start as learners. The last one asks to become a voter."""
    has_several_disks: bool = False
    """Whether the brokers keep their logs in `DISKS`. `LOG_DIR` is then their metadata directory."""
    process_of: Mapping[int, int] = field(default_factory=dict)
    """The node of each broker that is a further process, as with `--processes`."""
    storage_class: type[PowerLossStorage] = PowerLossStorage
    cluster_id: str = CLUSTER_ID
    open_store: Callable[[int, str, Mapping[str, str]], Awaitable[ObjectStore]] = _refuse_store
    """Like `OpenStore`, with the node's id as the first argument."""
    has_logins: bool = False
    """Whether the brokers also have a listener for SCRAM, and give delegation tokens."""
    has_windows_rules: bool = False
    """Whether the disks have Windows' rules for files, and the nodes use their storage for Windows."""

    @property
    def founders(self) -> dict[int, Address]:
        """The value of `controller.quorum.voters`."""
        return {
            controller: Address(host(controller), NODE_PORT)
            for controller in self.controllers
            if controller not in self.spares
        }


def host(machine: int) -> str:
    """A machine's name."""
    return f"node-{machine}"


class Machine:
    """The disk and the clock, which outlive a process. Only a clone needs a `name` of its own."""

    def __init__(self, site: Site, node_id: int, conditions: DiskConditions, name: str = "") -> None:
        self.site = site
        self.node_id = node_id
        self.host = name or host(node_id)
        self.rng = site.chance(self.host)
        has_several_disks = site.has_several_disks and not self.is_controller
        self.log_dirs = DISKS if has_several_disks else (LOG_DIR,)
        self.storage = FailingStorage(self.rng) if has_several_disks else site.storage_class(self.rng)
        self.storage.make_directory(LOG_DIR)
        self.disk = SimulatedDisk(site.simulator, self.rng, self.storage, conditions)
        self.clock = SimulatedClock(site.simulator)
        self.process: NodeProcess | None = None
        self.power_was_lost = False
        """Whether the last process died in a power loss."""
        self.disks = 1
        """Number of disks that this machine has had."""

    @property
    def is_controller(self) -> bool:
        return self.node_id in self.site.controllers

    @property
    def newest_directory_id(self) -> uuid.UUID:
        """The id of `LOG_DIR` on the machine's newest disk."""
        return uuid.UUID(int=self.node_id << 64 | self.disks)

    def storage_for_process(self, make_room: MakeRoom) -> Storage:
        """The disk as a new process uses it. Faults and checks use `storage` itself."""
        if not self.site.has_windows_rules:
            return self.storage.mount(make_room)
        disk = WindowsDisk(self.storage, self.rng)
        return WindowsStorage(disk, pause=disk.pause, make_room=make_room)

    def start(self) -> NodeProcess:
        """Start a process. No process may be running."""
        assert self.process is None
        process = NodeProcess(self)
        self.process = process
        process.start()
        return process

    def crash(self, *, power_lost: bool) -> None:
        """Kill the process. A power loss also discards unsynced bytes."""
        process = self.process
        self.process = None
        if process is not None:
            process.loop.kill()
            self.site.streams.process_died(process.loop, silently=power_lost)
        self.disk.crash(power_lost=power_lost)
        self.power_was_lost = power_lost

    def replace_disk(self) -> None:
        """Replace the disk of a dead process; the next process finds an empty directory."""
        assert self.process is None
        self.storage.replace()
        self.storage.make_directory(LOG_DIR)
        self.disks += 1

    def unmount_disk(self) -> SimulatedDisk:
        """Take away the disk of a dead process, and return it. The next process finds an empty directory."""
        disk = self.disk
        storage = self.site.storage_class(self.rng)
        storage.make_directory(LOG_DIR)
        self.mount_disk(SimulatedDisk(self.site.simulator, self.rng, storage, disk.conditions))
        self.disks += 1
        return disk

    def mount_disk(self, disk: SimulatedDisk) -> None:
        """Give the next process this disk in place of the present one."""
        assert self.process is None
        self.disk = disk
        self.storage = disk.storage

    def replace_log_dir(self, directory: str) -> None:
        """Replace one of several disks of a dead process."""
        assert self.process is None
        self.storage.remove_directory(directory)
        self.disks += 1

    def format(self) -> None:
        """Format the empty disks. A node would draw each directory's id, which no seed could repeat."""
        for number, directory in enumerate(self.log_dirs, 1):
            if directory != LOG_DIR and not self.storage.exists(f"{directory}/{META_PROPERTIES}"):
                directory_id = id_text(uuid.UUID(int=self.node_id << 64 | number << 32 | self.disks).bytes)
                self.storage.make_directory(directory)
                meta = MetaProperties(
                    self.node_id, self.site.cluster_id, directory_id, Level.SELF_MANAGEMENT.value
                )
                write_meta_properties(self.storage, directory, meta)
        if not self.storage.exists(f"{LOG_DIR}/{META_PROPERTIES}"):
            self.storage.make_directory(LOG_DIR)
            directory_id = id_text(self.newest_directory_id.bytes)
            write_meta_properties(
                self.storage, LOG_DIR, MetaProperties(self.node_id, self.site.cluster_id, directory_id)
            )

    def stored_batches(self) -> list[BatchOnDisk]:
        """The batches of every log."""
        logs = [f"{path}/{name}" for path in self.log_dirs for name in self.storage.list(path)]
        return [batch for log in logs for batch in stored_batches(self.storage, log)]


class NodeProcess:
    """One process, from its start to its end."""

    def __init__(self, machine: Machine) -> None:
        self.machine = machine
        self.loop = ProcessLoop(machine.site.simulator, machine.host, self._run_on_disk_thread)
        self.loop.on_error = self._fail
        self.member: QuorumMember | None = None
        self.broker: LateBroker | None = None
        self.serving = False
        self.incarnation = uuid.UUID(int=machine.rng.getrandbits(128), version=4)
        self.rng = random.Random(machine.rng.getrandbits(64))
        self._tasks: list[asyncio.Task[None]] = []
        self._leaving = False
        self.storage = machine.storage_for_process(self._make_room)
        reserve_bytes = int(machine.site.settings.get(RESERVE_KEY, AUTOMATIC))
        self.reserve = DiskReserve(self.storage, machine.log_dirs, machine.clock, reserve_bytes)

    def _make_room(self, path: str, size: int) -> bool:
        return self.reserve.make_room(path, size)

    @property
    def is_leaving(self) -> bool:
        return self._leaving

    @property
    def node_id(self) -> int:
        return self.machine.node_id

    # -- the disk's thread ------------------------------------------------------------------------

    def _run_on_disk_thread(
        self, work: Callable[[], Any], finished: Callable[[Any, BaseException | None], None]
    ) -> None:
        outcome: list[Any] = [None, None]

        def run() -> None:
            try:
                outcome[0] = work()
            except PowerLossError:
                raise
            except BaseException as error:  # noqa: BLE001 - the caller gets the exception
                outcome[1] = error

        def done(error: StorageError | None) -> None:
            assert error is None
            self.loop.call_soon(finished, *outcome)

        self.machine.disk.run(run, done)

    def run(self, work: DiskJob, done: DiskWorkDone) -> None:
        """See `DiskWorker`."""

        def on_done(error: StorageError | None) -> None:
            self.loop.call_soon(done, error)

        self.machine.disk.run(work, on_done)

    def compute(self, work: DiskJob, done: DiskWorkDone) -> None:
        """See `DiskWorker`."""
        self.run(work, done)

    def close(self) -> None:
        """See `DiskWorker`."""

    # -- life -------------------------------------------------------------------------------------

    def start(self) -> None:
        """Start the process on its own loop."""
        self.loop.call_soon(self._start)

    def _link_opened(self, link: Link) -> None:
        if self.member is not None:
            self.member.link_opened(link)

    def _start(self) -> None:
        machine = self.machine
        server = SimulatedServer(self._fail, self._link_opened)
        try:
            directories = self._claim_directory()
            if machine.is_controller:
                self.member = self._quorum_member(*directories.uuids([LOG_DIR]))
                self.member.register(server.handlers)
                self.spawn(self.member.run())
            else:
                self.broker = self._broker(directories)
                self.broker.register(server.handlers)
                self.spawn(self.broker.run(self._addresses(), self._started, admit_nodes=lambda: None))
        except (StorageError, FormatError) as error:
            self._fail(error)
            return
        self.spawn(self.reserve.run(self._disk_space_changed, keeps_ballast=machine.is_controller))
        machine.site.on_start(self)
        streams = machine.site.streams
        streams.listen((machine.host, NODE_PORT), self.loop, self.node_id, server.accept)

    def _started(self) -> None:
        assert self.broker is not None
        if self.broker.metadata.image.brokers[self.node_id].fenced:
            raise ViolationError(f"broker {self.node_id} has started, but hides itself from its clients")
        self.serving = True
        for listener, port in self._client_ports().items():
            accept = partial(self._client, listener)
            self.machine.site.streams.listen((self.machine.host, port), self.loop, self.node_id, accept)

    def _client_ports(self) -> dict[str, int]:
        return {"PLAINTEXT": KAFKA_PORT} | ({"SASL": LOGIN_PORT} if self.machine.site.has_logins else {})

    def _client(self, listener: str, end: StreamEnd, _hello: object) -> None:
        assert self.broker is not None
        connection = self.broker.listeners.connection(listener)
        StreamTransport(end, connection, (host(end.other.machine), 40_000))

    def catch_up(self) -> None:
        """Deliver the metadata that were held back. A failing disk ends the process, as in the feed."""

        def deliver(broker: LateBroker) -> None:
            try:
                broker.catch_up()
            except StorageError as error:
                self._fail(error)

        if self.broker is not None:
            self.loop.call_soon(deliver, self.broker)

    def leave(self, left: Callable[[], None]) -> None:
        """Begin a controlled shutdown, as on SIGTERM. Calls `left` when the process is ready to exit."""
        if not self._leaving:
            self._leaving = True
            self.loop.call_soon(lambda: self.spawn(self._leave(tuple(self._tasks), left)))

    async def _leave(self, working: Sequence[asyncio.Task[None]], left: Callable[[], None]) -> None:
        broker = self.broker
        member = self.member
        if broker is not None:
            await broker.save_before_stop()
            await broker.leave(LEAVE_TIMEOUT)
        if member is not None:
            await member.hand_over()
        if broker is not None:
            broker.drop_missed()
        for task in working:
            task.cancel()
        if working:
            await asyncio.wait(working)
        if broker is not None:
            await broker.close()
        if member is not None:
            await member.close()
        self.loop.call_soon(left)

    def spawn(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        """Start a task, whose failure ends the process."""
        task = self.loop.create_task(work)
        self._tasks.append(task)
        task.add_done_callback(self._task_done)
        return task

    def _task_done(self, task: asyncio.Task[None]) -> None:
        if not task.cancelled() and (error := task.exception()) is not None:
            self._fail(error)

    def _fail(self, error: BaseException) -> None:
        while isinstance(error, BaseExceptionGroup):
            error = error.exceptions[0]
        if self.machine.process is self:
            self.machine.site.on_failure(self, error)

    # -- parts ------------------------------------------------------------------------------------

    def _addresses(self) -> BrokerAddresses:
        name = self.machine.host
        endpoints = tuple(Endpoint(listener, name, port) for listener, port in self._client_ports().items())
        return BrokerAddresses(endpoints, PeerEndpoint(name, NODE_PORT))

    def _peer(
        self,
        node_id: int,
        address: tuple[str, int],
        on_up: Callable[[], None] | None = None,
        on_down: Callable[[], None] | None = None,
    ) -> SimulatedPeer:
        role = with_level("controller" if self.machine.is_controller else "broker")
        peer = SimulatedPeer(
            self.machine.site.streams,
            ProvenIdentity(self.node_id, role, self.incarnation.hex),
            node_id,
            address,
            on_up,
            on_down,
        )
        first, last = DIALS
        return peer.configure(
            PeerOptions(role=role, backoff_min=first, backoff_max=last, rng=self.rng, on_bug=self._fail)
        )

    async def _dial(self, make: Callable[[], asyncio.BufferedProtocol], name: str, port: int) -> None:
        end = await self.machine.site.streams.connect(self.node_id, (name, port))
        StreamTransport(end, make(), (name, port))

    def _quorum_member(self, directory_id: uuid.UUID) -> QuorumMember:
        site = self.machine.site
        # Like a standalone controller, an only founder that has lost its disk must not found a second quorum.
        has_lost_quorum = len(site.founders) == 1 and self.machine.disks > 1
        voters = {} if self.node_id in site.spares or (site.spares and has_lost_quorum) else site.founders
        own = {"directory_id": directory_id, "host": self.machine.host, "port": NODE_PORT}
        quorum = QuorumConfig(self.node_id, tuple(voters), **own, **site.quorum)  # type: ignore[arg-type]
        servers = [(host(node_id), NODE_PORT) for node_id in site.controllers]
        entry = EntrySettings(servers, auto_join=self.node_id in site.spares[-1:])
        setup = VoterSetup(quorum, voters, QUORUM_DIR, self, entry)
        controller = ControllerConfig.from_settings(site.cluster_id, site.settings)
        controller = replace(controller, name_rules=name_rules(self.storage, LOG_DIR))
        storage = self.storage
        clock = self.machine.clock
        return QuorumMember(
            setup=setup,
            controller=controller,
            storage=storage,
            clock=clock,
            rng=self.rng,
            make_peer=self._peer,
            on_failure=self._fail,
            mark_format=self._mark_format,
        )

    def _claim_directory(self) -> DirectoryIds:
        """Check `meta.properties` as a node does."""
        self.machine.format()
        config = SimpleNamespace(
            node_id=self.node_id,
            log_dirs=self.machine.log_dirs,
            metadata_dir=LOG_DIR,
            cluster=SimpleNamespace(cluster_id=self.machine.site.cluster_id),
            network=SimpleNamespace(protocols={}),
            needs_login=False,
        )
        claimed = claim_directories(self.storage, cast(NodeConfig, config))
        self._mark_format = FormatMarker(self.storage, tuple(claimed.directory_ids)).note
        return claimed

    def _client_security(self) -> ClientSecurity:
        def image() -> MetadataImage:
            assert self.broker is not None
            return self.broker.metadata.image

        if not self.machine.site.has_logins:
            return ClientSecurity()
        authenticator = Authenticator(LOGINS, image, self.machine.clock, Secret("the secret of the cluster"))
        return ClientSecurity({"SASL": SecurityProtocol.SASL_PLAINTEXT}, authenticator)

    def _broker(self, ids: DirectoryIds) -> LateBroker:
        site = self.machine.site
        machine = self.machine
        log_dirs = ids.uuids(machine.log_dirs)
        node = site.process_of.get(self.node_id)
        identity = BrokerIdentity(self.node_id, site.cluster_id, self.incarnation, None, log_dirs, node)
        file = VoterFile(self.storage, LOG_DIR)
        addresses = file.read() or site.founders
        search = partial(discover_voters, [*site.founders.values()], self._peer)
        controllers = Controllers(addresses, file, search) if site.spares else Controllers(addresses)
        return LateBroker(
            identity=identity,
            configuration=BrokerConfiguration(
                self.node_id, site.settings, None, LOGINS.token_key if site.has_logins else None
            ),
            open_directories=partial(
                LogDirectories,
                self.storage,
                machine.log_dirs,
                machine.clock,
                reserve=self.reserve,
                unusable=ids.unusable,
                may_go_offline=ids.may_go_offline,
            ),
            clock=machine.clock,
            network=BrokerNetwork(
                self._peer,
                controllers,
                self._client_security(),
                dial=self._dial,
                run_schema_job=_run_schema_job,
                open_store=partial(site.open_store, self.node_id),
            ),
            on_failure=self._fail,
            mark_format=self._mark_format,
        )

    def _disk_space_changed(self) -> None:
        if self.broker is not None:
            self.broker.disk_space_changed()


async def _run_schema_job(job: bytes) -> bytes:
    """Stands for the registry's worker, while the broker goes on."""
    from kraft.server.broker.registry.jobs import perform

    await asyncio.sleep(0.005)
    return perform(job)


def justifies_exit(error: BaseException) -> bool:
    """Whether the error justifies an exit: the disk failed, or another process replaced the node."""
    return isinstance(error, StorageError | BrokerSupersededError)
