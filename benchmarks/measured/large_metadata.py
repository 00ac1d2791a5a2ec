"""CPU time of the controller's and a broker's cores, with 200 brokers and a million partitions.

No process runs. A step of the controller decides, encodes, applies and checks its records. A broker decodes
and applies each commit, and finds its own share of the delta. The garbage collector is off: a node freezes
its long-lived objects.
"""

import gc
import random
import statistics
import time
from collections.abc import Sequence
from typing import NamedTuple
from uuid import UUID

from benchmarks.bench import Bench
from benchmarks.figures import Figure
from metadata.controller.commands.all_commands import (
    BrokerDisconnected,
    BrokerHeartbeat,
    Command,
    CreateTopics,
    NewTopic,
    RegisterBroker,
    Tick,
)
from metadata.controller.controller import Controller, Deciding
from metadata.controller.decision import ControllerConfig
from metadata.controller.invariants import violations
from metadata.delta import MetadataDelta, changes_for
from metadata.image import EMPTY_IMAGE, PartitionImage
from metadata.levels import BROKER_FEATURES
from metadata.partition_records import AddedPartitions, partitions_record
from metadata.records import Endpoint, PeerEndpoint, TopicOrigin, TopicRecord
from metadata.replay import replay
from metadata.serde import decode_record, encode_record

BROKERS = 200
PARTITIONS_OF_TOPIC = 10
CONFIG = ControllerConfig("cluster")
FOLLOWER = 2
"""The broker whose cost is measured."""


class Cost(NamedTuple):
    """CPU seconds of one command."""

    longest_step: float
    on_a_broker: float


class Cores:
    """A controller that commits at once, and a broker that follows it."""

    def __init__(self) -> None:
        self.image = EMPTY_IMAGE
        self.now = 100.0
        self._random = random.Random(1)
        self.take_over()
        for broker_id in range(1, BROKERS + 1):
            self.register(broker_id)
            self.heartbeat(broker_id)

    def take_over(self) -> Cost:
        self._controller = Controller(CONFIG, self.image, 1, self.now, self._random)
        return self._carry_out(self._controller.begin(self.image))

    def ask(self, command: Command) -> Cost:
        return self._carry_out(self._controller.decide(self.image, command, self.now, 0))

    def _carry_out(self, deciding: Deciding) -> Cost:
        followed = self.image
        steps = []
        commits = []
        while deciding.reply is None:
            began = time.thread_time()
            before = self.image
            if records := deciding.step(before):
                commits.append([encode_record(each) for each in records])
                self.image = replay(before, records, before.next_offset)
                if broken := list(violations(before, records, self.image)):
                    raise AssertionError(broken)
            steps.append(time.thread_time() - began)
        began = time.thread_time()
        for commit in commits:
            old = followed
            followed = replay(followed, [*map(decode_record, commit)], followed.next_offset)
            changes_for(MetadataDelta(old, followed), FOLLOWER)
        return Cost(max(steps), time.thread_time() - began)

    def register(self, broker_id: int) -> Cost:
        host = f"host{broker_id}"
        incarnation = UUID(int=self._random.getrandbits(128))
        endpoints = (Endpoint("PLAINTEXT", host, 9092),)
        peer = PeerEndpoint(host, 9093)
        return self.ask(
            RegisterBroker(broker_id, incarnation, "cluster", endpoints, peer, None, -1, BROKER_FEATURES)
        )

    def heartbeat(self, broker_id: int, *, stops: bool = False) -> Cost:
        epoch = self.image.brokers[broker_id].epoch
        return self.ask(BrokerHeartbeat(broker_id, epoch, self.image.offset, want_shutdown=stops))

    def kill(self, broker_id: int) -> Cost:
        self.ask(BrokerDisconnected(broker_id, self.image.brokers[broker_id].epoch))
        self.now += 2 * CONFIG.disconnect_grace
        return self.ask(Tick())

    def add_topics(self, numbers: range) -> None:
        """Add topics with three replicas on random brokers."""
        names = [f"team.events-{number}" for number in numbers]
        topics = [
            TopicRecord(each, UUID(int=self._random.getrandbits(128)), TopicOrigin.NAMED) for each in names
        ]
        added = [
            AddedPartitions(topic.topic_id, 0, [self._partition() for _ in range(PARTITIONS_OF_TOPIC)])
            for topic in topics
        ]
        self.image = replay(self.image, [*topics, partitions_record(added)], self.image.next_offset)

    def _partition(self) -> PartitionImage:
        replicas = tuple(self._random.sample(range(1, BROKERS + 1), 3))
        return PartitionImage(replicas, replicas, replicas[0], 0, 0)


async def measure(bench: Bench) -> Sequence[Figure]:
    """Create topics, and let three brokers in turn die, return and stop."""
    topics = bench.rounds(100_000, 5000)
    gc.disable()
    try:
        cores = Cores()
        for first in range(0, topics, 1000):
            cores.add_topics(range(first, first + 1000))
        creations = [cores.ask(CreateTopics((NewTopic(f"new.{number}", 1, 3),))) for number in range(21)]
        deaths = []
        longest_steps = []
        for broker_id in (5, 7, 9):
            deaths.append(cores.kill(broker_id))
            later = cores.register(broker_id), cores.heartbeat(broker_id), cores.take_over()
            stop = cores.heartbeat(broker_id + 10, stops=True)
            longest_steps.append(max(each.longest_step for each in (deaths[-1], *later, stop)))
    finally:
        gc.enable()
    size = f"{topics * PARTITIONS_OF_TOPIC:,} partitions"
    creation = statistics.median(each.on_a_broker for each in creations)
    death = statistics.median(each.on_a_broker for each in deaths)
    return [
        Figure(f"{size}: a new topic, on each broker", creation * 1000, "ms"),
        Figure(f"{size}: a broker's death, on each other broker", death, "s"),
        Figure(f"{size}: longest step of the controller", statistics.median(longest_steps) * 1000, "ms"),
    ]
