"""One simulated broker: the real replication core, driven by events instead of asyncio.

`BrokerMachine` holds the disk, which outlives a process. `BrokerProcess` is one incarnation: it registers,
receives metadata, follows, leads and dies. It calls the cores as `kraft.server.broker` does, in the same
order.
"""

from __future__ import annotations

import random
from collections.abc import Callable
from typing import TYPE_CHECKING
from uuid import UUID

from chaos.replication.fetching import ModelFetchServer, ModelFollowerLoops
from chaos.replication.process import BrokerSurroundings
from chaos.replication.upkeep import ModelIsrUpdates, Syncs
from chaos.replication.world import ControllerNode, Links, SimulatedSettings
from chaos.simulation.batches import corrupt, stored_batches
from chaos.simulation.trace import Trace
from chaos.simulation.virtual_time import EPOCH_MS, EventQueue, SimulatedClock
from kafkawire.aliases import TopicIdPartition
from kafkawire.errors import ErrorCode, KafkaError
from kraft.server.broker.cluster.registration import BrokerAddresses, BrokerIdentity, registration
from kraft.server.broker.disks.log_directories import LogDirectories
from logstore.disk.memory import MemoryStorage
from logstore.disk.storage import StorageError
from logstore.steps import run
from metadata.controller.commands.all_commands import (
    BrokerDisconnected,
    BrokerHeartbeat,
    BrokerHeartbeatReply,
    RegisterBrokerReply,
    Reply,
)
from metadata.image import MetadataImage
from metadata.records import Endpoint, PeerEndpoint
from replication.fetches.fetcher import ReplicaFetcher
from replication.outbox import PendingWork
from replication.partition import LocalReplica
from replication.replicas import Replicas

if TYPE_CHECKING:
    from chaos.cluster.checks.invariants import ReplicationInvariants

HEARTBEAT = 0.3
TICK = 0.15
REGISTER_TIMEOUT = 0.4
CHECKPOINT_EVERY = 4
"""Ticks between two checkpoints of high watermarks and recovery points."""


def _nothing(*args: object) -> None:
    """A no-op callback."""
    del args


class BrokerEnvironment(BrokerSurroundings):
    """A broker's environment. Machines restart a dead process after `mean_down` seconds."""

    def __init__(
        self,
        queue: EventQueue,
        rng: random.Random,
        links: Links,
        controller: ControllerNode,
        settings: SimulatedSettings,
        trace: Trace,
        mean_down: float,
    ) -> None:
        super().__init__(queue, rng, links, controller, settings)
        self.trace = trace
        self.mean_down = mean_down
        self.machines: dict[int, BrokerMachine] = {}
        self.invariants: ReplicationInvariants

    def process(self, broker_id: int) -> BrokerProcess | None:
        """The live process of a broker."""
        machine = self.machines.get(broker_id)
        return None if machine is None else machine.process

    def server(self, broker_id: int) -> ModelFetchServer | None:
        """The fetch server of a broker's live process."""
        process = self.process(broker_id)
        return None if process is None else process.serving

    @property
    def image(self) -> MetadataImage:
        """See `CheckedCluster`."""
        return self.controller.image

    def replica(self, broker_id: int, key: TopicIdPartition) -> LocalReplica | None:
        """See `CheckedCluster`."""
        process = self.process(broker_id)
        return None if process is None else process.replicas.by_key(key)

    def lost_power(self, broker_id: int, incarnation: UUID) -> bool:
        """See `CheckedCluster`."""
        return self.machines[broker_id].lossy_incarnation == incarnation


class BrokerMachine:
    """A broker's disk, and the process on it, if one runs."""

    def __init__(self, broker_id: int, cluster: BrokerEnvironment) -> None:
        self.broker_id = broker_id
        self.cluster = cluster
        self.replace_disk()
        self.process: BrokerProcess | None = None
        self.power_was_lost = False
        """Whether the last process died in a power cut."""
        self.lossy_incarnation: UUID | None = None
        """The last incarnation that lost power, and so may have lost its log tails."""

    def replace_disk(self) -> None:
        """Install an empty disk with a new directory id. No process may be running."""
        self.storage = MemoryStorage(self.cluster.rng)
        self.storage.make_directory("data")
        self.directory_id = UUID(int=self.cluster.rng.getrandbits(128))

    def crash_and_rot(self) -> None:
        """Cut the power, and corrupt a batch past its log's recovery point, so that recovery truncates there.

        Corruption before the recovery point needs repair from a peer, which only the cluster layer runs.
        """
        logs = [] if self.process is None else [partition.log for partition in self.process.replicas]
        self.crash(power_lost=True)
        batches = [
            batch
            for log in logs
            for batch in stored_batches(self.storage, log.directory)
            if batch.base_offset >= log.recovery_point
        ]
        if batches:
            rng = self.cluster.rng
            damage = corrupt(self.storage, rng.choice(batches), rng, was_killed=True)
            self.cluster.trace.note("rot", self.broker_id, damage)

    def start(self) -> None:
        """Start a process unless one runs."""
        if self.process is None:
            incarnation = UUID(int=self.cluster.rng.getrandbits(64))
            self.cluster.trace.note("start", self.broker_id)
            self.process = BrokerProcess(self, incarnation)
            self.process.begin()

    def crash(self, *, power_lost: bool) -> None:
        """Kill the process. A power cut also discards unsynced data."""
        process = self.process
        if process is None:
            return
        self.cluster.trace.note("power" if power_lost else "kill", self.broker_id)
        self.power_was_lost = power_lost
        if power_lost:
            self.lossy_incarnation = process.incarnation
            self.storage.crash()
        else:
            self.storage.kill()
        self._gone(process)

    def stopped(self, process: BrokerProcess) -> None:
        """The process ended by itself, cleanly."""
        self.cluster.trace.note("stopped", self.broker_id)
        self.power_was_lost = False
        self.storage.kill()
        self._gone(process)

    def _gone(self, process: BrokerProcess) -> None:
        process.alive = False
        self.process = None
        down = self.cluster.rng.expovariate(1.0 / self.cluster.mean_down)
        self.cluster.queue.call_at(self.cluster.queue.time() + down, self.start)
        disconnected = BrokerDisconnected(self.broker_id, process.broker_epoch)
        self.cluster.controller.ask(self.broker_id, disconnected, _nothing)


class BrokerProcess:
    """One incarnation of a broker."""

    def __init__(self, machine: BrokerMachine, incarnation: UUID) -> None:
        self.machine = machine
        self.cluster = machine.cluster
        self.broker_id = machine.broker_id
        self.incarnation = incarnation
        self.broker_epoch = -1
        self.after_power_cut = machine.power_was_lost
        self.alive = True
        self.disk_stall = 0.0
        self.image: MetadataImage | None = None
        self._latest: MetadataImage | None = None
        self._leaving = False
        self._ticks = 0
        self._backlog: list[tuple[Callable[..., object], tuple[object, ...]]] | None = None
        clock = SimulatedClock(self.cluster.queue)
        self.directories = LogDirectories(machine.storage, ("data",), clock)
        self.outbox = PendingWork(_nothing, self.directories.log_truncated)
        self.replicas = Replicas(
            self.broker_id, self.directories, self.cluster.settings, self.outbox, self._fetcher_changed
        )
        self.following = ModelFollowerLoops(self, self.cluster.server)
        self.serving = ModelFetchServer(self)
        self._isr_updates = ModelIsrUpdates(self)
        self._syncs = Syncs(self)

    @property
    def now(self) -> float:
        return self.cluster.queue.time()

    # Running.

    def enter(self, action: Callable[..., object], *args: object) -> None:
        """Run a callback in this process: now, after its pause, or never if it is dead."""
        if not self.alive:
            return
        if self._backlog is not None:
            self._backlog.append((action, args))
            return
        try:
            action(*args)
        except StorageError:
            self.machine.crash(power_lost=False)
            return
        if self.alive:
            self._isr_updates.pump()
            self._syncs.pump()
            self.cluster.invariants.observe(self.replicas, after_power_cut=self.after_power_cut)

    def later(self, delay: float, action: Callable[..., object], *args: object) -> None:
        """Run a callback after `delay` seconds."""
        self.cluster.queue.call_at(self.now + delay, self.enter, action, *args)

    def pause(self) -> None:
        """Stop as SIGSTOP does: nothing is lost, everything waits."""
        if self._backlog is None:
            self.cluster.trace.note("pause", self.broker_id)
            self._backlog = []

    def resume(self) -> None:
        """Run the actions deferred during the pause."""
        backlog, self._backlog = self._backlog, None
        if backlog is not None:
            self.cluster.trace.note("resume", self.broker_id)
        for action, args in backlog or ():
            self.enter(action, *args)

    # Interaction with the controller.

    def begin(self) -> None:
        """Register, and subscribe to the metadata."""
        self.cluster.controller.subscribe(self)
        self._register()
        self.later(TICK, self._tick)

    def _register(self) -> None:
        if self.broker_epoch >= 0:
            return
        host = f"b{self.broker_id}"
        command = registration(
            BrokerIdentity(self.broker_id, "cluster", self.incarnation, None, (self.machine.directory_id,)),
            BrokerAddresses((Endpoint("PLAINTEXT", host, 9092),), PeerEndpoint(host, 9093)),
            self.directories,
            rejoin_epoch=-1,
        )
        self.cluster.controller.ask(
            self.broker_id, command, lambda outcome: self.enter(self._registered, outcome)
        )
        self.later(REGISTER_TIMEOUT, self._register)

    def _registered(self, outcome: Reply | KafkaError) -> None:
        if isinstance(outcome, RegisterBrokerReply) and self.broker_epoch < 0:
            self.broker_epoch = outcome.broker_epoch
            self.cluster.trace.note("registered", self.broker_id, outcome.broker_epoch)
            self._apply_latest()
            self._heartbeat_again()

    def _heartbeat_again(self) -> None:
        self._heartbeat()
        self.later(HEARTBEAT if not self._leaving else 0.1, self._heartbeat_again)

    def _heartbeat(self) -> None:
        applied = -1 if self.image is None else self.image.offset
        log_ends = self.replicas.leaderless.take_reports(self.now)
        heartbeat = BrokerHeartbeat(
            self.broker_id, self.broker_epoch, applied, want_shutdown=self._leaving, log_ends=log_ends
        )
        self.cluster.controller.ask(
            self.broker_id, heartbeat, lambda outcome: self.enter(self._on_heartbeat_reply, outcome)
        )

    def _on_heartbeat_reply(self, outcome: Reply | KafkaError) -> None:
        if isinstance(outcome, KafkaError):
            if outcome.code is ErrorCode.STALE_BROKER_EPOCH:
                self.machine.crash(power_lost=False)
        elif isinstance(outcome, BrokerHeartbeatReply) and outcome.should_shutdown and self._leaving:
            self._stop()

    def leave(self, timeout: float) -> None:
        """Begin a controlled shutdown, and stop after `timeout` seconds at the latest."""
        if not self._leaving and self.broker_epoch >= 0:
            self.cluster.trace.note("leave", self.broker_id)
            self._leaving = True
            self._heartbeat()
            self.later(timeout, self._stop)

    def _stop(self) -> None:
        self.directories.prepare_summaries(self.replicas)
        self._syncs.finish([partition for partition in self.replicas if partition.log.needs_sync])
        self.cluster.invariants.observe(self.replicas, after_power_cut=self.after_power_cut)
        self.directories.close(self.replicas, self.broker_epoch)
        self.machine.stopped(self)

    # Metadata.

    def image_arrived(self, image: MetadataImage) -> None:
        """See `MetadataSubscriber`."""
        self.enter(self._take_image, image)

    def _take_image(self, image: MetadataImage) -> None:
        self._latest = image
        self._apply_latest()

    def _apply_latest(self) -> None:
        image = self._latest
        if image is None or self.broker_epoch < 0 or image.offset < self.broker_epoch:
            return
        first = self.image is None
        self.directories.memory.record(image)
        self.serving.forget_missing(image)
        self.replicas.apply(image, self.now)
        self.image = image
        if first:
            self.directories.set_strays_aside()
            self._heartbeat()

    def _fetcher_changed(self, fetcher: ReplicaFetcher) -> None:
        self.following.changed(fetcher)

    def fetchers_synced(self, fetchers: list[ReplicaFetcher]) -> None:
        """Let these fetchers fetch again."""
        for fetcher in fetchers:
            self.following.changed(fetcher)

    def _tick(self) -> None:
        self.replicas.tick(self.now)
        self._ticks += 1
        if self._ticks % CHECKPOINT_EVERY == 0:
            run(self.directories.high_watermark_steps(self.replicas))
            self.directories.checkpoint_recovery_points(self.replicas)
            for partition in self.replicas:
                partition.log.expire_producers(EPOCH_MS)
        self.later(TICK, self._tick)
