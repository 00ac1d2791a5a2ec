"""Random steps of three replicas. After each step, every replica has told its shell all that is due.

The simulations have timers and retries, which make up for a missed notice. Here nothing does.
"""

import random
from collections.abc import Callable

import pytest

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.records import headers
from replication.follower import FollowerRole
from replication.isr import CommittedIsr
from replication.leader import LeaderRole
from replication.partition import LocalReplica
from tests.example_counts import stride
from tests.replication.conftest import LAG, Bench, Waiter

BROKERS = (1, 2, 3)
TIMEOUT = 5.0


class Onlooker:
    """A `Watcher` that knows a replica only as of the last notice."""

    def __init__(self, replica: LocalReplica) -> None:
        replica.watchers[self] = None
        self.notify(replica)

    def notify(self, replica: LocalReplica) -> None:
        self.seen = _outside_of(replica)


def _outside_of(replica: LocalReplica) -> object:
    return type(replica.role), replica.leader_epoch, replica.high_watermark, replica.log.end_offset


class Walk:
    """The public methods are the steps. Each acts on one broker, if that broker can take the step."""

    def __init__(self, seed: int) -> None:
        rng = random.Random(seed)
        self._rng = rng
        self._bench = Bench()
        self._min_isr = rng.choice((1, 2))
        self._bench.create(BROKERS, min_insync_replicas=self._min_isr, flush_messages=rng.choice((1, 1000)))
        self._onlookers: dict[LocalReplica, Onlooker] = {}
        self._waiting: list[tuple[LocalReplica, LeaderRole, int, float, Waiter]] = []
        self._committed: list[tuple[int, int]] = []

    def produce(self, number: int) -> None:
        bench = self._bench
        replica = self._bench.partition(number)
        if isinstance(replica.role, LeaderRole):
            appended = bench.produce(number, acks=1)
            if waiter := bench.awaiting(number, appended, TIMEOUT):
                end = appended.last_offset + 1
                deadline = bench.now + TIMEOUT
                self._waiting.append((replica, replica.role, end, deadline, waiter))

    def fetch(self, number: int) -> None:
        if isinstance(role := self._bench.partition(number).role, FollowerRole):
            try:
                self._bench.fetch(number, role.leader_id, max_bytes=self._rng.choice((1, 1 << 20)))
            except KafkaError:  # the leader has restarted
                self._bench.lose_connection(number, role.leader_id)

    def sync(self, number: int) -> None:
        self._bench.sync(number)

    def alter(self, number: int) -> None:
        self._bench.alter(number)

    def lose_proposals(self, number: int) -> None:
        self._bench.proposals(number)

    def learn(self, number: int) -> None:
        self._bench.apply_metadata(number)

    def blink(self, number: int) -> None:
        self._bench.fence(number)
        self._bench.unfence(number)

    def restart(self, number: int) -> None:
        gone = self._bench.partition(number)
        self._waiting = [each for each in self._waiting if each[0] is not gone]
        self._bench.restart(number, clean=True)

    def wait(self, _: int) -> None:
        self._pass(self._rng.choice((0.5, TIMEOUT, LAG + 1)))

    def _pass(self, seconds: float) -> None:
        self._bench.now += seconds
        for broker in self._bench.brokers.values():
            broker.replicas.tick(self._bench.now)

    def check(self) -> None:
        for number in BROKERS:
            replica = self._bench.partition(number)
            if replica not in self._onlookers:
                self._onlookers[replica] = Onlooker(replica)
            assert self._onlookers[replica].seen == _outside_of(replica), "the watchers have missed a change"
            assert replica.durable_end() == replica.log.end_offset or replica in replica.outbox.unsynced
            known = self._bench.log_of(number)[: replica.high_watermark]
            assert len(known) == replica.high_watermark
            assert known[: len(self._committed)] == self._committed[: len(known)]
            self._committed = max(self._committed, known, key=len)
            if isinstance(replica.role, LeaderRole):
                self._check_leader(replica, replica.role)
        self._check_waiters()

    def _check_leader(self, replica: LocalReplica, leader: LeaderRole) -> None:
        ends = {broker: follower.end_offset for broker, follower in leader.followers.items()}
        if len(leader.isr.committed.members) >= self._min_isr:
            everywhere = min(replica.durable_end(), *ends.values())
            assert replica.high_watermark >= everywhere, "a commit is overdue"
        lacks_records = any(0 <= ends[each] < replica.log.end_offset for each in leader.maximal & ends.keys())
        if lacks_records or len(replica.purgatory):
            assert replica in replica.outbox.awake, "nothing watches a deadline"
        for offset in range(max(0, replica.high_watermark - 2), replica.log.end_offset + 1):
            read = [header.base_offset for _, header in headers(replica.read(offset, 9999).records.bytes())]
            assert read == list(range(offset, replica.high_watermark))

    def _check_waiters(self) -> None:
        for replica, role, end, deadline, waiter in self._waiting:
            due = {
                ErrorCode.NONE: replica.has_led_since(role) and replica.high_watermark >= end,
                ErrorCode.NOT_LEADER_OR_FOLLOWER: not replica.has_led_since(role),
                ErrorCode.REQUEST_TIMED_OUT: self._bench.now >= deadline,
            }
            assert len(waiter.outcomes) == any(due.values())
            assert all(due[outcome] for outcome in waiter.outcomes)
        self._waiting = [each for each in self._waiting if not each[-1].outcomes]

    def check_healing(self) -> None:
        """Without faults, all replicas become equal and in sync, and then cost no periodic check."""
        for _ in range(8):
            for step in (self.learn, self.fetch, self.sync, self.fetch, self.sync, self.fetch, self.alter):
                for number in BROKERS:
                    step(number)
            self._pass(1.0)
            self.check()
        state = self._bench.state()
        assert self._bench.leader(state.leader).isr == CommittedIsr(frozenset(BROKERS), state.partition_epoch)
        for number in BROKERS:
            replica = self._bench.partition(number)
            assert self._bench.log_of(number) == self._committed
            assert not replica.outbox.awake


WEIGHTS: dict[Callable[[Walk, int], None], int] = {
    Walk.produce: 8,
    Walk.fetch: 14,
    Walk.sync: 5,
    Walk.alter: 5,
    Walk.lose_proposals: 1,
    Walk.learn: 8,
    Walk.blink: 1,
    Walk.restart: 1,
    Walk.wait: 2,
}


@pytest.mark.parametrize("seed", range(0, 30, stride()))
def test_no_step_leaves_a_commit_a_notice_or_a_deadline_behind(seed: int) -> None:
    walk = Walk(seed)
    rng = random.Random(seed)
    for step in rng.choices(list(WEIGHTS), list(WEIGHTS.values()), k=150):
        number = rng.choice(BROKERS)
        print(step.__name__, number)
        step(walk, number)
        walk.check()
    walk.check_healing()
