"""One history: a partition is written, all its replicas are damaged at one moment, and they must recover.

1. A script writes batches of several epochs. Some replicas stop early, and lag.
2. Each broker runs on, stops, is killed or loses power. Then the files of every replica are damaged.
3. The brokers start in a random order. Clients may read, write and retry meanwhile.
4. An operator gives up the damaged ranges of which no replica has a copy, and aborts the open transactions.
5. All replicas must be in sync, and serve what `Judge` demands: at once, and after one more restart.
"""

import contextlib
from collections.abc import Iterator
from dataclasses import replace
from functools import partial

from chaos.cluster.checks.convergence import kept_by_consumer, stored_records
from chaos.cluster.checks.invariants import ViolationError
from chaos.cluster.machines.nodes import LOG_DIR
from chaos.cluster.machines.shortcuts import longer_pauses, shared_images
from chaos.cluster.plan import TOPIC, Plan
from chaos.cluster.scenarios import small_cluster
from chaos.damage.copies import log_directory
from chaos.damage.everywhere import conditions as drawn
from chaos.damage.everywhere.copies import (
    DIRECTORY,
    DiskBefore,
    has_all_entries,
    is_set_aside,
    log_files,
    rotten_batches,
)
from chaos.damage.everywhere.harms import FOREIGN, IN_PLACE, harmed
from chaos.damage.everywhere.judge import Judge
from chaos.damage.everywhere.ledger import IDEMPOTENT, STEP_MS, TRANSACTIONAL, Ledger, Written
from chaos.damage.everywhere.medium import RottingStorage
from chaos.damage.files import REMOVE
from chaos.damage.scripted import STOP_TIME, TIMEOUT, ScriptedCluster
from chaos.damage.side_files import KINDS, SideFiles, copy_side_files, put_back
from chaos.judge.anomalies import Judgement, check
from kafkawire.errors import KafkaError
from kafkawire.private.disks import ReplicaDamage, ReplicaName
from kafkawire.records import headers
from kraft.admin.operations.topics.damage import compare_replicas
from kraft.client.cluster import Partition
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.handlers.cluster.damage_calls import damage_of_replica
from logstore.appends import LogAppendInfo, QueuedAppend
from logstore.checkpoints import HIGH_WATERMARKS, LOG_STARTS, RECOVERY_POINTS
from logstore.disk.files import ENTRIES, LEFTOVERS, LOG
from logstore.log import Origin
from replication.leader import LeaderRole
from replication.log_starts import delete_records
from replication.partition import LocalReplica

TWIN = "twin"
"""A topic of the same shape, whose pages may be misplaced."""
ROUND = 6.0
"""Seconds between two periodic rounds."""
SCRUB = 10.0
ELECTION_WAIT = 20.0
"""The value of `unclean.recovery.timeout.ms`, in seconds. All brokers start within less."""
PAUSES = (0.0, 0.0, 0.5, 3.0, 7.0)
"""Seconds between two starts."""
SHORT_PAUSES = (0.0, 0.0, 0.5, 1.5)
"""An election waits only 5 seconds for further replicas if the log of the first replica looks whole."""
FRESH = 2.5
"""Seconds for which a broker serves a new batch without verifying it."""
BUSY_TIME = 15.0
"""Seconds after the first start for which busy clients write."""
PATIENCE = 30.0
"""Seconds after the last start at which the operator begins to act."""
RECOVERY_TIMEOUT = 240.0
RETENTION_MS = 3_600_000
_CHECKPOINTS = tuple(f"{LOG_DIR}/{name}" for name in (RECOVERY_POINTS, HIGH_WATERMARKS, LOG_STARTS))


class EverywhereHistory(ScriptedCluster):
    """Runs one plan. `--without` omits a harm by the name that the trace shows, such as `harm#2`."""

    storage_class = RottingStorage
    _judge: Judge

    def __init__(self, plan: Plan, *, printed: bool = False) -> None:
        conditions = drawn.draw_conditions(plan)
        self._conditions = conditions
        self._rng = plan.chance("script")
        scenario = small_cluster(
            {},
            brokers=conditions.replicas,
            min_isr=min(conditions.min_isr, conditions.replicas),
            roll=None,
            lag=10.0,
            latency=0.001,
            scrub=SCRUB,
            index_interval=self._rng.choice((1, 4096)),
        )
        super().__init__(replace(plan.less("cold-reads"), scenario=scenario), printed=printed)
        self.trace.note(conditions)
        self._brokers = list(range(1, conditions.replicas + 1))
        self._ledger = Ledger(plan.chance("batches"), self._now_ms - RETENTION_MS)
        self._has_twin = FOREIGN in conditions.harms
        self._deleted_to = 0
        self._pending: tuple[Written, LocalReplica, LeaderRole] | None = None
        """The batch that a busy client has appended, and that awaits its commit."""
        self._has_written = False
        self._has_ended_transactions = False
        self._writes_end = 0.0
        self._pauses: tuple[float, ...] = PAUSES
        self._synced: dict[int, int] = {}
        """By broker, the end of the batches that are older than a periodic round."""
        self._segment_harms: dict[tuple[int, str], set[str]] = {}
        self._older: dict[int, list[SideFiles]] = {broker: [] for broker in self._brokers}
        """By broker, the side files after each batch."""
        self._harms_only_old_records = True

    def _settings(self) -> dict[str, str]:
        return super()._settings() | {
            "log.flush.offset.checkpoint.interval.ms": str(round(ROUND * 1000)),
            "log.retention.check.interval.ms": "3000",
            "log.cleaner.enable": str(self._conditions.compacts).lower(),
            "log.cleaner.backoff.ms": "1500",
            "unclean.recovery.timeout.ms": str(round(ELECTION_WAIT * 1000)),
        }

    def _topic_configs(self) -> dict[str, str]:
        conditions = self._conditions
        return {
            "segment.ms": str(conditions.segment_batches * STEP_MS - 1),
            "retention.ms": str(RETENTION_MS if conditions.expires else -1),
            "cleanup.policy": "compact" if conditions.compacts else "delete",
            "min.cleanable.dirty.ratio": "0.01",
            "delete.retention.ms": "2000",
        }

    def run(self) -> Judgement:
        """See `ClusterHistory`."""
        with longer_pauses(), shared_images():
            self._start_with_topics((TOPIC, TWIN) if self._has_twin else (TOPIC,), self._topic_configs())
            self._write_history()
            self._damage_all()
            self._start_all()
            self._recover()
            self._finish_writes()
            self._settle("after the last write")
            for broker in self._brokers:
                self._storage(broker).evict()
            if self._rng.random() < 0.5:
                self._stop_all(
                    {broker: self._rng.choice((drawn.STOPPED, drawn.KILLED)) for broker in self._brokers}
                )
                self._start_all()
                self._settle("after the last restart")
            elif problem := next(self._problems(), None):
                raise ViolationError(f"with empty page caches, {problem}")
        return check(())

    def _count(self, what: str) -> None:
        self._faults.exercised[f"everywhere: {what}"] += 1

    @property
    def _now_ms(self) -> int:
        return self._machines[1].clock.wall_ms()

    def _storage(self, broker: int) -> RottingStorage:
        storage = self._machines[broker].storage
        assert isinstance(storage, RottingStorage)
        return storage

    def _running(self) -> list[int]:
        return [broker for broker in self._brokers if self._machines[broker].process is not None]

    def _leader(self, topic: str = TOPIC) -> LocalReplica | None:
        """The elected replica, if it has taken its role."""
        replica = self._replica_on(self.image.topics.by_name[topic].partitions[0].leader, topic)
        return replica if replica is not None and isinstance(replica.role, LeaderRole) else None

    # -- writes -----------------------------------------------------------------------------------

    def _append(self, leader: LocalReplica, batch: Written, data: bytes) -> LogAppendInfo | None:
        """Append as with `acks=all`. Returns None if the log is busy. Raises KafkaError."""
        header = batch.header
        clock = self._machines[leader.local_id].clock
        origin = Origin.COORDINATOR if header.is_control else Origin.CLIENT
        with self._inside(leader.local_id):
            if batch.transaction is not None:
                verifications = leader.log.producers.verifications
                verifications.grant(verifications.start(header.producer_id, 0))
            result = leader.append(data, -1, clock.monotonic(), clock.wall_ms(), origin)
        if isinstance(result, QueuedAppend):
            queued = result
            self.simulator.run(self.simulator.now + TIMEOUT, lambda: queued.busy.is_over)
            return queued.result()
        return result if isinstance(result, LogAppendInfo) else None

    def _try_to_write(self, batch: Written) -> bool:
        """Append a new batch, unless the partition refuses. `_look_for_commit` follows it up."""
        if (leader := self._leader()) is None:
            return False
        role = leader.leads()
        try:
            appended = self._append(leader, batch, batch.sent)
        except KafkaError as error:
            self.trace.note("refused", error)
            return False
        if appended is None:
            return False
        if appended.duplicate:
            raise ViolationError(f"a new batch passes for a retry of offset {appended.first_offset}")
        self.trace.note("append", leader.local_id, appended.first_offset, role.epoch, batch.header[5:])
        self._ledger.note_appended(batch, appended.first_offset, role.epoch)
        self._pending = batch, leader, role
        return True

    def _look_for_commit(self) -> None:
        if self._pending is None:
            return
        batch, leader, role = self._pending
        if leader.role is not role or self._replica_on(leader.local_id) is not leader:
            self._pending = None
        elif leader.high_watermark >= batch.header.next_offset:
            self._ledger.note_acknowledged(batch)
            self._pending = None
            self._has_written = True

    def _write(self, batch: Written) -> None:
        """Write a batch to a partition whose leader is settled."""
        self._await("the partition takes no write", TIMEOUT, partial(self._try_to_write, batch))
        deadline = self.simulator.now + TIMEOUT
        while self._pending is not None and self.simulator.now < deadline:
            self._run_for(0.02)
            self._look_for_commit()
        if not batch.is_acknowledged:  # a damaged leader may have been handing over
            header = batch.header

            def is_committed() -> bool:
                leader = self._leader()
                return (
                    leader is not None
                    and leader.high_watermark >= header.next_offset
                    and leader.log.epoch_at(header.base_offset) == header.partition_leader_epoch
                )

            self._await(f"offset {header.base_offset} is not committed", TIMEOUT, is_committed)
            self._ledger.note_acknowledged(batch)

    def _write_with_twin(self, batch: Written) -> None:
        self._write(batch)

        def write_twin() -> bool:
            leader = self._leader(TWIN)
            with contextlib.suppress(KafkaError):
                return leader is not None and self._append(leader, batch, batch.twin) is not None
            return False

        if self._has_twin:
            self._await("the twin takes no write", TIMEOUT, write_twin)
            self._run_for(0.05)  # the followers copy the batch

    def _retry(self) -> None:
        """Send each idempotent producer's last batch again. A refusal is fine."""
        for producer in IDEMPOTENT:
            batch = self._ledger.last_of.get(producer)
            leader = self._leader()
            if batch is None or leader is None or not self._must_know(batch):
                continue
            with contextlib.suppress(KafkaError):
                appended = self._append(leader, batch, batch.sent)
                if appended is not None and appended.first_offset != batch.header.base_offset:
                    raise ViolationError(
                        f"broker {leader.local_id} stores a retry of offset {batch.header.base_offset} "
                        f"at {appended.first_offset}"
                    )
                self._count("retries")

    def _must_know(self, batch: Written) -> bool:
        return self._judge.is_demanded(batch) and batch.header.base_offset >= self._deletable_end()

    def _delete_records(self) -> None:
        if self._conditions.deletes_records and (leader := self._leader()) is not None:
            offset = self._rng.randint(0, leader.high_watermark * 2 // 3)
            self.trace.note("delete records", offset)
            self._deleted_to = max(self._deleted_to, offset)
            with self._inside(leader.local_id), contextlib.suppress(KafkaError):
                delete_records(leader, offset)

    def _deletable_end(self) -> int:
        """The highest log start that DeleteRecords and retention allow."""
        oldest_ms = self._now_ms - RETENTION_MS if self._conditions.expires else 0
        batches = (written.header for written in self._ledger.batches.values())
        expired = (header.next_offset for header in batches if header.max_timestamp <= oldest_ms)
        return max([self._deleted_to, *expired])

    # -- before the damage ------------------------------------------------------------------------

    def _write_history(self) -> None:
        conditions = self._conditions
        rng = self._rng
        lagging = min(conditions.lagging, conditions.replicas - self._shape.min_isr)
        steps = [self._restart_leader] * rng.randrange(3) + [self._fall_behind] * lagging
        when = dict(zip(rng.sample(range(1, conditions.batches), len(steps)), steps, strict=True))
        for number in range(conditions.batches):
            when.get(number, lambda: None)()
            self._write_with_twin(self._ledger.any_batch())
            for broker, older in self._older.items():
                older.append(copy_side_files(self._storage(broker), DIRECTORY))
        self._delete_records()
        self._run_for(ROUND * (2 if conditions.compacts else 1) + 1.0)
        end = self._ledger.acknowledged()[-1].header.next_offset
        self._synced = dict.fromkeys(self._running(), end)
        for _ in range(conditions.tail):
            self._write_with_twin(self._ledger.any_batch())

    def _await_intact_isr(self) -> None:
        def is_settled() -> bool:
            return self._leader() is not None and set(self._partition.isr) == set(self._running())

        self._await("the running brokers do not form the ISR", TIMEOUT, is_settled)

    def _restart_leader(self) -> None:
        leader = self._partition.leader
        self._stop(leader, is_clean=self._rng.random() < 0.7)
        self._start(leader)
        self._run_for(1.0)
        self._await_intact_isr()

    def _fall_behind(self) -> None:
        broker = self._rng.choice(self._running())
        has_diverged = broker == self._partition.leader and self._try_to_write(self._ledger.batch())
        self._pending = None
        self._stop(broker, is_clean=not has_diverged and self._rng.random() < 0.5)
        self._count("a replica has diverged" if has_diverged else "a replica lags")
        self._await_intact_isr()

    # -- the damage -------------------------------------------------------------------------------

    def _stop_all(self, states: dict[int, str]) -> None:
        """Stop the brokers that are not to run on: all at once, or one after the other."""
        stopping = [broker for broker in self._running() if states[broker] != drawn.RUNNING]
        self._rng.shuffle(stopping)
        for broker in stopping:
            self._begin_stop(broker, is_clean=states[broker] == drawn.STOPPED)
            if self._rng.random() < 0.3:
                self._run_for(STOP_TIME)
        self._run_for(FRESH)
        self._await("a broker does not stop", TIMEOUT, lambda: set(stopping).isdisjoint(self._running()))

    def _damage_all(self) -> None:
        conditions = self._conditions
        states = {broker: self._rng.choice(conditions.states) for broker in self._brokers}
        self._stop_all(states)
        before = {
            broker: DiskBefore(self._storage(broker), self._synced.get(broker, 0)) for broker in self._brokers
        }
        for broker in self._brokers:
            if states[broker] == drawn.POWER_LOST:
                self._machines[broker].crash(power_lost=True)
                self._harms_only_old_records = False
            self._count(f"a broker is {states[broker]}")
            if conditions.harms_groups and states[broker] != drawn.RUNNING:
                self._harm_group(broker, f"group#{broker}")
            for number in range(self._rng.randint(1, conditions.most_harms)):
                self._harm(broker, f"harm#{broker}{number}")
            before[broker].undo_rise_at_end(compacts=conditions.compacts)
        if any(disk.has_lost_its_end_unseen() for disk in before.values()):
            self._pauses = SHORT_PAUSES
        replicas = [disk.compare() for disk in before.values()]
        judge = Judge(self._ledger, replicas, compacts=conditions.compacts)
        self._judge = judge
        for broker, (copies, recovery_point, _) in zip(self._brokers, replicas, strict=True):
            damaged = [copy.header.base_offset for copy in copies if not copy.is_intact]
            end = copies[-1].header.next_offset if copies else 0
            self.trace.note("damaged", broker, damaged, "recovery point", recovery_point, "end", end)
            self._harms_only_old_records &= all(offset < recovery_point for offset in damaged)
        self.trace.note("lost", sorted(batch.header.base_offset for batch in judge.lost), "hole", judge.hole)
        self._count("a batch has no intact copy" if judge.lost else "each batch has an intact copy")
        self._has_written = False

    def _harm_group(self, broker: int, name: str) -> None:
        if not self.plan.has(name):
            return
        rng = self.plan.chance(name)
        kinds = rng.sample(list(KINDS), rng.randint(1, len(KINDS)))
        age = rng.choice((None, rng.randrange(len(self._older[broker]))))
        self._faults.happened.append(name)
        self._harms_only_old_records = False
        self._count("side files are lost" if age is None else "side files are older")
        self.trace.note(name, broker, kinds, "lost" if age is None else f"as after batch {age}")
        put_back(self._storage(broker), DIRECTORY, kinds, {} if age is None else self._older[broker][age])

    def _harm(self, broker: int, name: str) -> None:
        conditions = self._conditions
        storage = self._storage(broker)
        rng = self.plan.chance(name)
        harm = rng.choice(conditions.harms)
        target = rng.choice(conditions.targets)
        files = [file for file in (*log_files(storage), *_CHECKPOINTS) if storage.exists(file)]
        files = [file for file in files if storage.content(file) and not file.endswith(LEFTOVERS)]
        files = [file for file in files if _target_of(file) == target]
        if not files or not self.plan.has(name):
            return
        path = rng.choice((files[-1], rng.choice(files), rng.choice(files)))
        if target != drawn.OTHER_FILES and self._may_pass_for_own(broker, path, harm):
            return
        self._faults.happened.append(name)
        self._harms_only_old_records &= target == drawn.SEGMENTS
        self._count(f"{harm} in {target}")
        self.trace.note(name, broker, harm, path)
        if harm == REMOVE:
            storage.remove_for_good(path)
            return
        twin = path.replace(DIRECTORY, log_directory(TWIN, 0))
        sources = [twin] if harm == FOREIGN and storage.exists(twin) else files
        content = harmed(storage.on_medium(path), harm, [storage.content(file) for file in sources], rng)
        if conditions.spares_cache and harm in IN_PLACE and storage.is_synced(path):
            storage.rot_medium(path, content)
            self._count("the medium differs from the cache")
        else:
            storage.overwrite(path, content)

    def _may_pass_for_own(self, broker: int, path: str, harm: str) -> bool:
        """Whether a harm would leave a twin's batch in a place that has no entry.

        Only an entry tells such a batch from the log's own, so the histories leave this fault out.
        """
        harms = self._segment_harms.setdefault((broker, path.rpartition(".")[0]), set())
        after = harms | {drawn.ENTRIES if path.endswith(ENTRIES) else harm}
        if FOREIGN in after and (drawn.ENTRIES in after or not has_all_entries(self._storage(broker), path)):
            return True
        harms |= after
        return False

    # -- the recovery -----------------------------------------------------------------------------

    def _start_all(self) -> None:
        stopped = [broker for broker in self._brokers if broker not in self._running()]
        self._rng.shuffle(stopped)
        self._writes_end = self.simulator.now + BUSY_TIME
        for broker in stopped:
            self._start(broker)
            self._pass(self._rng.choice(self._pauses))

    def _pass(self, seconds: float) -> None:
        """Let time pass, with the clients' work if the history is busy."""
        until = self.simulator.now + seconds
        while (left := until - self.simulator.now) > 0:
            self._run_for(min(left, self._rng.choice((0.1, 0.5, 1.5))))
            self._look_for_commit()
            if self._conditions.is_busy:
                for broker in self._running():
                    self._read(broker, read_committed=self._rng.random() < 0.5)
                self._retry()
                if self.simulator.now < self._writes_end and self._rng.random() < 0.2:
                    self._write_without_waiting()

    def _write_without_waiting(self) -> None:
        if self._pending is None:
            self._try_to_write(self._ledger.batch())

    def _recover(self) -> None:
        rng = self._rng
        if self._conditions.is_interrupted:
            self._pass(rng.uniform(0.0, 3.0))
            broker = rng.choice(self._brokers)
            self._begin_stop(broker, is_clean=rng.random() < 0.5)
            self._await("a broker does not stop", TIMEOUT, lambda: broker not in self._running())
            self._start(broker)
        self._delete_records()
        began = self.simulator.now
        while problem := next(self._problems(), None):
            waited = self.simulator.now - began
            if waited > RECOVERY_TIMEOUT:
                raise ViolationError(f"{RECOVERY_TIMEOUT} s after the last start, {problem}")
            if waited > PATIENCE / 2 and not self._has_written:
                self._write_without_waiting()
            if waited > PATIENCE:
                if self._harms_only_old_records and not self._has_written:
                    raise ViolationError(f"damage in old records stops the writes: {problem}")
                self._give_up()
            self._pass(1.0 if waited < PATIENCE else 4.0)

    def _give_up(self) -> None:
        """Give up the first range that `kraft topics discard-damaged` offers. The judge must agree."""
        name = ReplicaName(TOPIC, bytes(16), 0)
        answers = dict[int, ReplicaDamage]()
        deleted_to = 0  # a replica that has lost its checkpoint may have damage in deleted records
        for broker in self._brokers:
            if (replica := self._replica_on(broker)) is None:
                return
            answers[broker] = damage_of_replica(self._broker_context(broker), name, replica)
            deleted_to = max(deleted_to, min(replica.log.start_offset, self._deletable_end()))
        state = self._partition
        partition = Partition(
            0, state.leader, state.leader_epoch, tuple(state.replicas), tuple(state.isr), ()
        )
        for lost in compare_replicas(TOPIC, partition, answers).lost[:1]:
            offsets = range(lost.start_offset, lost.end_offset)
            replica = self._replica_on(lost.broker)
            if offsets.stop > deleted_to and not self._judge.may_give_up(offsets.start, offsets.stop):
                raise ViolationError(f"a discard is offered for {offsets}, which has an intact copy")
            self.trace.note("give up", lost.broker, offsets.start, offsets.stop)
            self._count("ranges given up")
            process = self._machines[lost.broker].process
            assert replica is not None
            assert process is not None
            with self._inside(lost.broker):
                task = process.loop.create_task(
                    self._broker_context(lost.broker).scrubber.give_up(replica, offsets)
                )
            self._await("an operator's command does not end", TIMEOUT, task.done)
            with contextlib.suppress(KafkaError):  # the operator tries again
                task.result()

    def _broker_context(self, broker: int) -> BrokerContext:
        process = self._machines[broker].process
        assert process is not None
        assert process.broker is not None
        return process.broker.context

    def _finish_writes(self) -> None:
        """Abort what is open, also for lack of its marker, and let each idempotent producer go on."""
        self._pending = None
        self._retry()
        for producer in TRANSACTIONAL:
            self._write(self._ledger.marker(producer, commits=False))
        self._has_ended_transactions = True
        for producer in IDEMPOTENT:
            last = self._ledger.last_of.get(producer)
            if last is not None and self._must_know(last):
                self._write(self._ledger.batch(producer))
        self._write(self._ledger.batch())
        leader = self._leader()
        if leader is not None and leader.log.first_undecided() is not None:
            raise ViolationError(f"no marker ends the transaction at {leader.log.first_undecided()}")

    def _settle(self, when: str) -> None:
        deadline = self.simulator.now + TIMEOUT
        while problem := next(self._problems(), None):
            if self.simulator.now > deadline:
                raise ViolationError(f"{TIMEOUT} s {when}, {problem}")
            self._pass(1.0)
        self._retry()

    # -- the verdict ------------------------------------------------------------------------------

    def _problems(self) -> Iterator[str]:
        """The reasons why the partition has not recovered."""
        leader = self._leader()
        if leader is None:
            yield f"no replica leads: {self._partition}"
            return
        for broker in self._brokers:
            replica = self._replica_on(broker)
            if replica is None or broker not in self._partition.isr:
                yield f"broker {broker} is out of sync: {replica!r}"
            elif replica.log.integrity.ranges:
                yield f"broker {broker} is damaged: {replica.log.integrity.ranges}"
            elif not all(
                self._storage(broker).exists(segment.file.path) for segment in replica.log.view.segments
            ):
                yield f"broker {broker} has a segment without a file"
            elif replica.high_watermark != leader.log.end_offset:
                yield f"broker {broker} has {replica!r}, and the leader {leader!r}"
            elif any(
                header.next_offset > replica.log.start_offset
                for header in rotten_batches(self._storage(broker))
            ):
                yield f"broker {broker} has a corrupt batch on its medium"
        for broker in self._brokers:
            yield from (f"broker {broker} {problem}" for problem in self._wrong_answers(broker, leader))

    def _wrong_answers(self, broker: int, leader: LocalReplica) -> Iterator[str]:
        def is_kept(batch: bytes) -> bool:
            return any(is_set_aside(self._storage(broker_id), batch) for broker_id in self._brokers)

        # After a discard, a follower's entries may show it an open transaction that its leader has forgotten.
        logs = [replica.log for replica in (leader, self._replica_on(broker)) if replica is not None]
        is_decided = self._has_ended_transactions or all(log.first_undecided() is None for log in logs)
        for read_committed in (False, True):
            served, refusal = self._read(broker, read_committed=read_committed)
            if refusal:
                yield refusal
            if read_committed and not is_decided:
                continue  # a replica that was copied anew knows no transaction from below the log start
            yield from self._judge.missing(
                served, self._deletable_end(), is_kept, read_committed=read_committed
            )
            if not self._conditions.compacts:
                others, _ = self._read(leader.local_id, read_committed=read_committed)
                different = set(stored_records(served)) ^ set(stored_records(others))
                if any(record.offset >= self._deletable_end() for record in different):
                    yield "has other records than the leader"

    def _read(self, broker: int, *, read_committed: bool) -> tuple[list[bytes], str | None]:
        """The data batches that a consumer gets from a replica, and the first refusal."""
        replica = self._replica_on(broker)
        served = list[bytes]()
        refusal = None
        if replica is None:
            return served, "has no replica"
        offset = replica.log.start_offset
        while offset < replica.high_watermark:
            try:
                with self._inside(broker):
                    read = replica.read(offset, 1 << 20, read_committed=read_committed, leader_only=False)
                    data = read.records.bytes() if read.records.size else b""
            except KafkaError as error:
                refusal = refusal or f"refuses offset {offset}: {error}"
                offset = offset + 1
                continue
            if not data:
                break
            if sum(header.size for _, header in headers(data)) != len(data):
                raise ViolationError(f"broker {broker} serves a torn batch behind offset {offset}")
            served += kept_by_consumer(data, read.aborted or ())
            offset = read.records.next_offset
        for batch in served:
            self._judge.check_served(f"broker {broker}", batch, read_committed=read_committed)
        return served, refusal


def _target_of(path: str) -> str:
    if path.endswith(LOG):
        return drawn.SEGMENTS
    return drawn.ENTRIES if path.endswith(ENTRIES) else drawn.OTHER_FILES
