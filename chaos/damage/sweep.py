"""The byte sweep: corrupts each byte of each file of one replica in turn.

A `StoppedReplica` is a simulated cluster with one small partition on three brokers. One broker, the victim,
is down. A trial flips one bit on the victim's disk, and starts the victim. All replicas must then come into
sync, take one more record, and have exactly the acknowledged batches, with their leader epochs.

A trial uses up its cluster. The caller prepares the cluster once, and forks a process for each trial.
"""

from __future__ import annotations

from collections.abc import Iterator
from enum import Enum
from functools import partial
from typing import NamedTuple

from chaos.cluster.checks.convergence import read_committed, visible_batches
from chaos.cluster.checks.invariants import ViolationError
from chaos.cluster.clients.administrators import create_topic
from chaos.cluster.clients.clients import SimulatedClient
from chaos.cluster.machines.nodes import NodeProcess
from chaos.cluster.plan import TOPIC, Plan
from chaos.cluster.scenarios import small_cluster
from chaos.cluster.simulation import POLL_INTERVAL, ClusterHistory
from chaos.damage.copies import storage_of
from chaos.damage.storage import DamageableStorage
from kafkawire.errors import KafkaError
from kafkawire.records import ControlType, build_batch, build_control_batch, headers, read_header
from kraft.client.admin import Admin
from kraft.client.cluster import ClusterClient
from logstore.checkpoints import LEADER_EPOCHS
from logstore.disk.files import LOG
from logstore.log import Log, Origin
from logstore.recovery.checkpoint import RECOVERY_CHECKPOINT
from logstore.steps import run
from metadata.image import MetadataImage, PartitionImage
from replication.leader import LeaderRole
from replication.partition import LocalReplica

TIMEOUT = 60.0
"""Virtual seconds for each wait. A new copy follows only after three refused repairs."""
_PRODUCER = 7
_LOWEST_BYTES = (7, 15)
"""The last bytes of a batch's base offset and leader epoch. A flip there gives a plausible value."""


class Role(Enum):
    """The victim's part in the partition when the victim starts."""

    LAST_LEADER = "last leader"
    """All brokers have stopped, the victim last. It has the highest rank in the election."""
    OUTDATED = "outdated"
    """All brokers have stopped. The victim takes part in the election, and lacks acknowledged records."""
    RESTARTED = "restarted"
    """As OUTDATED, but the victim starts first, and is restarted cleanly before the others return."""
    FOLLOWER = "follower"
    """The other brokers have gone on without the victim."""


class Situation(NamedTuple):
    """How the victim has stopped, and the topic's settings."""

    role: Role
    is_clean: bool
    min_isr: int = 2
    cleanup_policy: str = "delete"
    has_checkpoint: bool = False
    """Whether the log is one segment with a recovery checkpoint."""
    others_stop_cleanly: bool = False


class Flip(NamedTuple):
    """A bit of a file. Bit 7 is the lowest. A flip `is_plausible` if the new value may pass for true."""

    path: str
    byte: int
    bit: int
    is_plausible: bool


class _Creator(SimulatedClient):
    async def work(self, cluster: ClusterClient) -> None:
        await create_topic(Admin(cluster), TOPIC, 1)


class StoppedReplica(ClusterHistory):
    """The cluster before a trial. The victim's log has synced and unsynced batches of several epochs."""

    storage_class = DamageableStorage

    def __init__(self, situation: Situation) -> None:
        self._situation = situation
        self._acknowledged: list[bytes] = []
        shape = {"min_isr": situation.min_isr, "roll": None, "lag": 10.0, "latency": 0.001}
        scenario = small_cluster(
            {}, index_interval=4096 if situation.has_checkpoint else 1, further_brokers=0, **shape
        )
        super().__init__(Plan(0, frozenset({"cold-reads"}), scenario=scenario))
        for machine in self._machines.values():
            machine.start()
        self._await("the cluster does not come up", TIMEOUT, self._serves)
        creator = _Creator(self._context, 0)
        creator.start()
        self._await("the topic is not created", TIMEOUT, lambda: creator.done)
        *self._others, self._victim = self._partition.replicas
        self._storage = storage_of(self._machines[self._victim])
        self._write_history()
        self._stop_victim()
        has_checkpoint = any(path.endswith(RECOVERY_CHECKPOINT) for path in self._storage.paths())
        assert has_checkpoint == situation.has_checkpoint, "the caller sets BATCHES_PER_CHECKPOINT"

    def _settings(self) -> dict[str, str]:
        return super()._settings() | {
            "auto.leader.rebalance.enable": "false",
            "log.cleanup.policy": self._situation.cleanup_policy,
            # 3.5 s are four batches, by their timestamps.
            "log.roll.ms": "3600000" if self._situation.has_checkpoint else "3500",
        }

    def _image_changed(self, old: MetadataImage, new: MetadataImage) -> None:
        """Only the end of a trial is judged. The nodes' own invariants hold throughout."""

    def _failed(self, process: NodeProcess, error: BaseException) -> None:
        if process.machine.process is process:
            raise ViolationError(f"node {process.node_id} failed: {error!r}") from error

    # -- the preparation --------------------------------------------------------------------------

    def _write_history(self) -> None:
        self._run_for(1.0)
        self._first_ms = self._machines[self._victim].clock.wall_ms()
        self._write_aborted_transaction()
        self._restart(self._partition.leader)
        self._write_record()
        self._restart(self._victim)  # which syncs its log
        self._restart(self._partition.leader)
        for _ in range(3):
            self._write_record()
        if self._situation.role is Role.LAST_LEADER:  # the log ends with an epoch of a single batch
            self._restart(self._partition.leader)
            self._write_record()
        self._run_for(12.0)  # the high watermark reaches the checkpoints

    def _stop_victim(self) -> None:
        role, is_clean = self._situation.role, self._situation.is_clean
        if role is not Role.LAST_LEADER:
            self._stop(self._victim, is_clean=is_clean)
            self._write_record()
        if role is Role.FOLLOWER:
            return
        for broker in (*self._others, self._victim):
            is_spared = self._situation.others_stop_cleanly and broker != self._victim
            self._stop(broker, is_clean=is_clean or is_spared)
        if role is Role.RESTARTED:
            return
        for broker in self._others:
            self._machines[broker].start()
        self._run_for(1.0)
        assert not self._partition.has_leader, "the election waits for the victim"

    def _stop(self, broker: int, *, is_clean: bool) -> None:
        machine = self._machines[broker]
        end = partial(machine.crash, power_lost=False)
        if is_clean and machine.process is not None:
            machine.process.leave(end)
        else:
            end()
        self._run_for(4.0)

    def _restart(self, broker: int) -> None:
        self._stop(broker, is_clean=True)
        self._machines[broker].start()
        self._await_sync()

    @property
    def _next_timestamp(self) -> int:
        return self._first_ms + 1000 * len(self._acknowledged)

    def _write_aborted_transaction(self) -> None:
        verifications = self._leader.log.producers.verifications
        verifications.grant(verifications.start(_PRODUCER, 0))
        records = [(self._next_timestamp, b"k", b"")]
        self._write(
            build_batch(records, producer_id=_PRODUCER, producer_epoch=0, base_sequence=0, transactional=True)
        )
        marker = build_control_batch(
            ControlType.ABORT,
            timestamp=self._next_timestamp,
            producer_id=_PRODUCER,
            producer_epoch=0,
            coordinator_epoch=0,
        )
        self._write(marker, Origin.COORDINATOR)

    def _write_record(self) -> None:
        self._write(build_batch([(self._next_timestamp, b"%d" % len(self._acknowledged), b"")]))

    def _write(self, batch: bytes, origin: Origin = Origin.CLIENT) -> None:
        """Append a batch of one record as with `acks=all`, and wait for its commit."""
        leader, offset = self._leader, len(self._acknowledged)
        clock = self._machines[leader.local_id].clock
        while leader.log.end_offset == offset:  # a roll may come first
            with self._inside(leader.local_id):
                leader.append(batch, -1, clock.monotonic(), clock.wall_ms(), origin)
            self._run_for(0.02)
        self._await("a record is not committed", TIMEOUT, lambda: leader.high_watermark > offset)
        self._acknowledged.append(_batch_at(leader.log, offset))

    @property
    def _partition(self) -> PartitionImage:
        return self.image.topics.by_name[TOPIC].partitions[0]

    def _replica_on(self, broker: int) -> LocalReplica | None:
        return self.replica(broker, (self.image.topics.by_name[TOPIC].topic_id.bytes, 0))

    @property
    def _leader(self) -> LocalReplica:
        leader = self._replica_on(self._partition.leader)
        assert leader is not None
        return leader

    # -- trials -----------------------------------------------------------------------------------

    def flips(self) -> Iterator[Flip]:
        """One bit of each byte on the victim's disk, and the five lowest bits of offsets and epochs."""
        for path in self._storage.paths():
            content = self._storage.content(path)
            plausible: set[int] = set()
            if path.endswith(LOG):
                plausible = {start + byte for start, _ in headers(content) for byte in _LOWEST_BYTES}
            elif path.endswith(LEADER_EPOCHS):
                entries = content.partition(b"#")[0]
                plausible = {byte for byte, value in enumerate(entries) if chr(value).isdigit()}
            for byte in range(len(content)):
                for bit in range(3, 8) if byte in plausible else (byte % 8,):
                    yield Flip(path, byte, bit, byte in plausible)

    def try_flip(self, flip: Flip) -> None:
        """Run the cluster's only trial. Raises ViolationError."""
        self._storage.rot(flip.path, 8 * flip.byte + flip.bit)
        self._machines[self._victim].start()
        if self._situation.role is Role.RESTARTED:
            self._run_for(3.0)
            self._stop(self._victim, is_clean=True)
            for broker in self._partition.replicas:
                self._machines[broker].start()
        self._await_sync()
        self._write_record()
        for broker in self._partition.replicas:
            self._check_records(broker)

    def _await_sync(self) -> None:
        deadline = self.simulator.now + TIMEOUT
        while problem := next(self._sync_problems(), None):
            if self.simulator.now >= deadline:
                raise ViolationError(problem)
            self._run_for(POLL_INTERVAL)

    def _sync_problems(self) -> Iterator[str]:
        partition = self._partition
        for broker in partition.replicas:
            replica = self._replica_on(broker)
            if replica is None or broker not in partition.isr:
                yield f"broker {broker} is out of sync: {replica!r}"
            elif replica.log.end_offset != len(self._acknowledged):
                yield f"broker {broker} has {replica!r} after {len(self._acknowledged)} records"
            elif replica.log.integrity.is_suspect:
                yield f"broker {broker} is not repaired"
            elif (broker == partition.leader) != isinstance(replica.role, LeaderRole):
                yield f"broker {broker} is wrong about its role"

    def _check_records(self, broker: int) -> None:
        replica, wanted = self._replica_on(broker), self._acknowledged
        assert replica is not None
        log, offsets = replica.log, range(len(wanted))
        with self._inside(broker):
            try:
                stored = [_batch_at(log, offset) for offset in offsets]
                committed = list(read_committed(replica, 0, log.last_stable_offset(len(wanted)), 1))
                times = [read_header(batch).largest_timestamp for batch in wanted]
                by_time = [run(log.offset_for_time(time, up_to=len(wanted))) for time in times]
            except KafkaError as error:
                raise ViolationError(f"broker {broker} cannot read its log: {error}") from error
        if stored != wanted:
            raise ViolationError(f"broker {broker} has other records or leader epochs")
        if committed != visible_batches(stored):
            raise ViolationError(f"broker {broker} is wrong about the transaction")
        if [found and found.offset for found in by_time] != list(offsets):
            raise ViolationError(f"broker {broker} finds wrong offsets by time")


def _batch_at(log: Log, offset: int) -> bytes:
    return log.read(offset, 1, up_to=log.end_offset).bytes()
