"""A moment has whole transactions, however its requests interleave with producers and commit markers."""

import itertools
import random
from collections import defaultdict

from kraft.iceberg.moments import Moment, ProducerState

PARTITIONS = range(3)
PRODUCERS = range(3)


class Logs:
    """Partitions whose producers may take steps before each answer of a broker."""

    def __init__(self, chance):
        self.chance = chance
        self.ends = dict.fromkeys(PARTITIONS, 0)
        self.states = defaultdict(dict)
        self.records = defaultdict(list)
        self.committing = set()
        self.committed = set()
        self._producers = [self._produce(producer) for producer in PRODUCERS]

    def _produce(self, producer):
        states = self.states[producer]
        sequences = itertools.count()
        for transaction in zip(itertools.repeat(producer), itertools.count()):
            starts = {}
            for partition in self.chance.choices(PARTITIONS, k=3):
                self.records[transaction].append((partition, offset := self.ends[partition]))
                states[partition] = ProducerState(0, next(sequences), starts.setdefault(partition, offset))
                self.ends[partition] += 1
                yield
            self.committing.add(producer)
            for partition in starts:
                states[partition] = states[partition]._replace(open_from=None)
                self.committed.add(transaction)
                self.ends[partition] += 1
                yield
            self.committing.remove(producer)

    def run(self, steps):
        for _ in range(steps):
            next(self.chance.choice(self._producers))

    def one_by_one(self, items):
        for item in self.chance.sample(items, len(items)):
            self.run(self.chance.choice([0, 0, 0, 0, 1, 5]))
            yield item

    def look(self):
        found = defaultdict(dict)
        for partition in self.one_by_one(PARTITIONS):
            for producer, states in self.states.items():
                if partition in states:
                    found[producer][partition] = states[partition]
        return found


def test_a_moment_has_all_earlier_commits_and_no_part_of_a_transaction():
    for seed in range(500):
        logs = Logs(random.Random(seed))
        moment = Moment()
        logs.run(seed % 40)
        earlier = set(logs.committed)
        while not moment.ends or moment.unsettled:
            before = logs.look()
            watermarks = {partition: logs.ends[partition] for partition in logs.one_by_one(PARTITIONS)}
            is_committing = {producer: producer in logs.committing for producer in logs.one_by_one(PRODUCERS)}
            moment.attempt(before, watermarks, is_committing, logs.look())
        logs.run(50)
        for transaction, records in logs.records.items():
            seen = {offset < moment.end_for(partition, transaction[0]) for partition, offset in records}
            assert seen == {True} or (seen == {False} and transaction not in earlier), seed
