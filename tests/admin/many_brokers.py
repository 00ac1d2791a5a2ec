"""The survey of a cluster that is too large to run in a test: 50 brokers in three racks."""

from collections.abc import Collection

from kraft.admin.operations.cluster.survey import Survey
from kraft.client.admin import Quorum, RegisteredBroker, Voter
from kraft.client.cluster import CachedTopic, Partition

BROKERS = range(1, 51)
RACK_B = tuple(broker for broker in BROKERS if broker % 3 == 1)
_NOW_MS = 5_000_000


def topics_of(count: int, down: Collection[int] = ()) -> list[CachedTopic]:
    """Topics of one partition, whose three replicas lie on consecutive brokers."""

    def partition(number: int) -> Partition:
        replicas = tuple(BROKERS[(number + step) % len(BROKERS)] for step in range(3))
        isr = tuple(broker for broker in replicas if broker not in down)
        return Partition(0, isr[0] if isr else -1, 1, replicas, isr, ())

    return [CachedTopic(f"events-{number}", False, (partition(number),)) for number in range(count)]


def survey_of(topics: int, down: Collection[int] = ()) -> Survey:
    brokers = tuple(
        RegisteredBroker(broker, f"kafka-{broker}", 9092, "abc"[broker % 3], broker in down)
        for broker in BROKERS
    )
    voters = tuple(Voter(node, 50, _NOW_MS, _NOW_MS) for node in (101, 102, 103))
    quorum = Quorum(101, 9, 50, voters, ())
    return Survey(
        "abc", brokers, dict.fromkeys(down, "connection refused"), quorum, topics_of(topics, down), {}
    )
