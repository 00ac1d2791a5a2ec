"""The sweeps, which try every case of damage in a small partition on three brokers.

- The byte sweep flips each byte of one stopped broker, the victim, in turn.
- The sweep of pairs stops all brokers, and does two damages: both to the victim, or one to a follower. It
  tries each order of starts.
- The sweep of groups stops all brokers. Each set of the victim's side files is lost, or replaced by each of
  their older copies.

After the damage, all replicas must come into sync, take one more record, and have exactly the acknowledged
batches, with their leader epochs.

A trial uses up its cluster. The caller prepares the cluster once, and forks a process for each trial.
"""

from collections.abc import Iterator
from enum import Enum
from itertools import combinations, permutations, product
from typing import NamedTuple

from chaos.cluster.checks.convergence import read_committed, visible_batches
from chaos.cluster.checks.invariants import ViolationError
from chaos.cluster.machines.nodes import LOG_DIR
from chaos.cluster.plan import TOPIC, Plan
from chaos.cluster.scenarios import small_cluster
from chaos.cluster.simulation import POLL_INTERVAL
from chaos.damage.copies import log_directory, storage_of
from chaos.damage.files import FLIP, REMOVE, SHORTEN, directory_of
from chaos.damage.scripted import TIMEOUT, ScriptedCluster
from chaos.damage.side_files import KINDS, SideFiles, copy_side_files, put_back
from kafkawire.errors import KafkaError
from kafkawire.records import ControlType, build_batch, build_control_batch, headers, read_header
from logstore.checkpoints import LEADER_EPOCHS, RECOVERY_POINTS
from logstore.disk.files import ABORTED_INDEX, ENTRIES, LOG, PRODUCER_SNAPSHOT
from logstore.log import Log, Origin
from logstore.manifest import MANIFEST
from logstore.recovery.checkpoint import RECOVERY_CHECKPOINT
from logstore.steps import run
from replication.leader import LeaderRole
from replication.partition import LocalReplica

START_PAUSE = 3.0
"""Seconds between two starts, in the sweep of pairs."""
_STATE_FILES = (ENTRIES, LEADER_EPOCHS, PRODUCER_SNAPSHOT, ABORTED_INDEX, MANIFEST)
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
    others_return: bool = True
    """Whether the other brokers are up again before the damage."""


class Flip(NamedTuple):
    """A bit of a file. Bit 7 is the lowest. A flip `is_plausible` if the new value may pass for true."""

    path: str
    byte: int
    bit: int
    is_plausible: bool


class Damage(NamedTuple):
    """One harm of `chaos.damage.files`. `byte` gets the flip, or is the new size."""

    broker: int
    harm: str
    path: str
    byte: int = 0


class Pair(NamedTuple):
    """Two damages, and the brokers in the order of their starts."""

    first: Damage
    second: Damage
    order: tuple[int, ...]


class Group(NamedTuple):
    """Kinds of side files that return to their state after so many batches. At 0, no file existed."""

    kinds: tuple[str, ...]
    batches: int


class StoppedReplica(ScriptedCluster):
    """The cluster before a trial. The victim's log has synced and unsynced batches of several epochs."""

    def __init__(self, situation: Situation) -> None:
        self._situation = situation
        self._acknowledged: list[bytes] = []
        self._older: dict[int, SideFiles] = {0: {}}
        """The victim's side files, by the number of batches that the log had."""
        shape = {"min_isr": situation.min_isr, "roll": None, "lag": 10.0, "latency": 0.001}
        scenario = small_cluster(
            {}, index_interval=4096 if situation.has_checkpoint else 1, further_brokers=0, **shape
        )
        super().__init__(Plan(0, frozenset({"cold-reads"}), scenario=scenario))
        self._start_with_topics((TOPIC,), {})
        *self._others, self._victim = self._partition.replicas
        self._storage = storage_of(self._machines[self._victim])
        self._write_history()
        self._stop_victim()
        has_checkpoint = any(path.endswith(RECOVERY_CHECKPOINT) for path in self._storage.paths())
        assert has_checkpoint == situation.has_checkpoint, "the caller sets BATCHES_PER_CHECKPOINT"

    def _settings(self) -> dict[str, str]:
        return super()._settings() | {
            "log.cleanup.policy": self._situation.cleanup_policy,
            # 3.5 s are four batches, by their timestamps.
            "log.roll.ms": "3600000" if self._situation.has_checkpoint else "3500",
        }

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
        role = self._situation.role
        is_clean = self._situation.is_clean
        if role is not Role.LAST_LEADER:
            self._stop(self._victim, is_clean=is_clean)
            self._write_record()
        if role is Role.FOLLOWER:
            return
        for broker in (*self._others, self._victim):
            is_spared = self._situation.others_stop_cleanly and broker != self._victim
            self._stop(broker, is_clean=is_clean or is_spared)
        if role is Role.RESTARTED or not self._situation.others_return:
            return
        for broker in self._others:
            self._machines[broker].start()
        self._run_for(1.0)
        assert not self._partition.has_leader, "the election waits for the victim"

    def _restart(self, broker: int) -> None:
        self._stop(broker, is_clean=True)
        self._older[len(self._acknowledged)] = copy_side_files(self._storage, log_directory(TOPIC, 0))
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
        leader = self._leader
        offset = len(self._acknowledged)
        clock = self._machines[leader.local_id].clock
        while leader.log.end_offset == offset:  # a roll may come first
            with self._inside(leader.local_id):
                leader.append(batch, -1, clock.monotonic(), clock.wall_ms(), origin)
            self._run_for(0.02)
        self._await("a record is not committed", TIMEOUT, lambda: leader.high_watermark > offset)
        self._acknowledged.append(_batch_at(leader.log, offset))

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
        self._check_recovery()

    def pairs(self) -> Iterator[Pair]:
        """Each two damages of the victim, and each of the victim with each of a follower."""
        own = list(self._damages(self._victim))
        others = list(self._damages(self._others[0]))
        for first, second in (*combinations(own, 2), *product(own, others)):
            if (first.broker, first.path) != (second.broker, second.path) or first.harm == second.harm:
                yield from (Pair(first, second, order) for order in permutations(self._partition.replicas))

    def _damages(self, broker: int) -> Iterator[Damage]:
        storage = storage_of(self._machines[broker])
        paths = [path for path in storage.paths() if directory_of(path) == log_directory(TOPIC, 0)]
        for path in (*paths, f"{LOG_DIR}/{RECOVERY_POINTS}"):
            content = storage.content(path) if storage.exists(path) else b""
            if content and path.endswith((LOG, RECOVERY_POINTS, *_STATE_FILES)):
                yield Damage(broker, REMOVE, path)
            if content and path.endswith((LOG, ENTRIES)):
                yield Damage(broker, SHORTEN, path, len(content) // 2)
                yield Damage(broker, FLIP, path, len(content) - 1)
            if content and path.endswith(LOG):
                last, _ = list(headers(content))[-1]
                yield Damage(broker, FLIP, path, _LOWEST_BYTES[0])
                yield Damage(broker, FLIP, path, last + _LOWEST_BYTES[1])

    def try_pair(self, pair: Pair) -> None:
        """Run the cluster's only trial. Raises ViolationError."""
        for broker, harm, path, byte in (pair.first, pair.second):
            storage = storage_of(self._machines[broker])
            if harm == REMOVE:
                storage.remove_for_good(path)
            elif harm == SHORTEN:
                storage.shorten(path, byte)
            else:
                storage.rot(path, 8 * byte + 7)
        for broker in pair.order:
            self._start(broker)
            self._run_for(START_PAUSE)
        self._check_recovery()

    def groups(self) -> Iterator[Group]:
        """Each set of kinds, at each age."""
        for count in range(1, len(KINDS) + 1):
            for kinds, batches in product(combinations(KINDS, count), self._older):
                yield Group(kinds, batches)

    def try_group(self, group: Group) -> None:
        """Run the cluster's only trial. Raises ViolationError."""
        put_back(self._storage, log_directory(TOPIC, 0), group.kinds, self._older[group.batches])
        for broker in (self._victim, *self._others):
            self._start(broker)
        self._check_recovery()

    def _check_recovery(self) -> None:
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
        replica = self._replica_on(broker)
        wanted = self._acknowledged
        assert replica is not None
        log = replica.log
        offsets = range(len(wanted))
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
