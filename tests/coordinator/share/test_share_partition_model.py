"""Compares a share partition with a model that has one entry for each offset, through random histories."""

from dataclasses import dataclass, replace
from random import Random

import pytest

from coordinator.share.acknowledgements import ACCEPT, GAP, REJECT, RELEASE, RENEW
from coordinator.share.runs import Phase
from coordinator.share_state.values import ACKNOWLEDGED, StateWrite
from kafkawire.errors import KafkaError
from tests.coordinator.share.share_bench import Bench

LIMIT = 4
LOCKS = 12
LOCK_TIME = 30
MEMBERS = "abc"


@dataclass(frozen=True)
class Record:
    state: str = "available"
    count: int = 0
    owner: str | None = None
    deadline: float = 0
    becomes: str | None = None
    """The state after the pending write."""


class History:
    def __init__(self, seed: int) -> None:
        self.random = Random(seed)
        self.bench = Bench(
            delivery_count_limit=LIMIT, partition_max_record_locks=LOCKS, dead_letter_topic="d"
        )
        self.records: dict[int, Record] = {}
        """The deliverable records."""
        self.stored: dict[int, Record] = {}
        self.write: tuple[StateWrite, list[int]] | None = None

    def append(self) -> None:
        log = self.bench.log
        size = self.random.randint(1, 6)
        is_deliverable = self.random.random() < 0.8
        if is_deliverable:
            self.records |= dict.fromkeys(range(log.end, log.end + size), Record())
        log.append(size, is_deliverable=is_deliverable)

    def acquire(self) -> None:
        member = self.random.choice(MEMBERS)
        most = self.random.randint(1, 8)
        exact = self.random.random() < 0.5
        ranges = self.bench.acquire(member, most, exact=exact)
        taken = [(at, count) for first, last, count in ranges for at in range(first, last + 1)]
        assert taken == sorted(set(taken))
        assert not exact or len(taken) <= most
        for at, count in taken:
            assert self.records[at] == Record("available", count - 1)
            self.records[at] = Record("acquired", count, member, self.bench.now + LOCK_TIME)
        assert self.bench.core.records_in(Phase.ACQUIRED) == len(self.held())

    def held(self) -> list[int]:
        return [at for at, each in self.records.items() if each.state == "acquired" and not each.becomes]

    def end(self, at: int, kind: int, owner: str | None) -> None:
        record = self.records[at]
        is_dead = kind == REJECT or record.count >= LIMIT
        becomes = "finished" if kind in (ACCEPT, GAP) else "archiving" if is_dead else "available"
        self.records[at] = replace(record, owner=owner, becomes=becomes)

    def acknowledge(self) -> None:
        if not (held := self.held()):
            return
        first = self.random.choice(held)
        kind = self.random.choice([ACCEPT, ACCEPT, GAP, REJECT, RELEASE, RENEW])
        member = self.random.choice([self.records[first].owner or ""] * 4 + [MEMBERS[0]])
        offsets = range(first, first + self.random.randint(1, 3))
        is_valid = all(at in held and self.records[at].owner == member for at in offsets)
        try:
            self.bench.core.acknowledge(member, [(first, offsets.stop, kind)], self.bench.now)
        except KafkaError:
            assert not is_valid
            return
        assert is_valid
        for at in offsets:
            if kind == RENEW:
                self.records[at] = replace(self.records[at], deadline=self.bench.now + LOCK_TIME)
            else:
                self.end(at, kind, member)

    def leave(self) -> None:
        member = self.random.choice(MEMBERS)
        self.bench.core.release_member(member, is_lost=self.random.random() < 0.5)
        for at, record in self.records.items():
            if record.owner == member and record.becomes:
                self.records[at] = replace(record, owner=None)
            elif record.owner == member:
                self.end(at, RELEASE, None)

    def wait(self) -> None:
        self.bench.now += self.random.choice([1, 10, 20])
        if self.bench.core.next_deadline <= self.bench.now:
            self.bench.core.expire(self.bench.now)
        for at in self.held():
            if self.records[at].deadline <= self.bench.now:
                self.end(at, RELEASE, None)

    def archive(self) -> None:
        dead = [each.offset for each in self.bench.core.dead_records()]
        assert dead == [
            at for at, each in self.records.items() if each.state == "archiving" and not each.becomes
        ]
        for at in dead[::2]:
            self.bench.core.archive(at, has_dead_letter=True)
            self.end(at, ACCEPT, None)

    def advance_write(self) -> None:
        core = self.bench.core
        if self.write is None:
            if core.needs_write:
                self.write = core.begin_write(), [at for at, each in self.records.items() if each.becomes]
            return
        (write, offsets) = self.write
        self.write = None
        if self.random.random() < 0.2:
            core.write_failed()
            self.records |= {
                at: replace(self.records[at], becomes=None) for at in offsets if self.records[at].owner
            }
            return
        self.bench.store(write)
        core.write_succeeded(self.bench.now)
        for at in offsets:
            self.records[at] = Record(self.records[at].becomes or "", self.records[at].count)
            self.stored[at] = self.records[at]
        stored = self.bench.stored
        assert all(each.state == "finished" for at, each in self.records.items() if at < stored.start_offset)
        finished = sum(last + 1 - first for first, last, state, _ in stored.batches if state == ACKNOWLEDGED)
        assert stored.delivery_complete_count == finished

    def fail_over(self) -> None:
        self.write = None
        self.records = {at: self.stored.get(at, Record()) for at in self.records}
        self.bench.load()


@pytest.mark.parametrize("seeds", [range(first, first + 20) for first in (0, 20, 40)], ids=str)
def test_the_core_follows_the_model_and_finishes_every_record(seeds: range) -> None:
    for seed in seeds:
        history = History(seed)
        work = [history.acquire, history.acknowledge, history.advance_write] * 3 + [
            history.wait,
            history.archive,
        ]
        for _ in range(300):
            rare = history.random.choice([history.leave] * 3 + [history.fail_over])
            history.random.choice([*work, history.append, rare])()
        for _ in range(20_000):
            if history.bench.stored.start_offset == history.bench.log.end and history.write is None:
                break
            history.random.choice(work)()
        assert {each.state for each in history.records.values()} == {"finished"}, seed
        assert history.bench.core.is_at_rest, seed
