"""States of a cluster for the tests of pure code."""

from typing import Any

from msgspec.structs import replace

from kraft.admin.operations.cluster.survey import Survey, Unknown
from kraft.client.admin import Quorum, RegisteredBroker, Voter
from kraft.client.cluster import CachedTopic, Partition

NOW = 5_000_000
NO_QUORUM = Unknown("timed out")


def brokers(**third: Any) -> tuple[RegisteredBroker, ...]:
    """Brokers 1 to 3, with changes to broker 3."""
    one, two, three = (RegisteredBroker(each, f"b{each}", 9092, None, False) for each in (1, 2, 3))
    return one, two, replace(three, **third)


def quorum(leader: int = 101, epoch: int = 1, down: int = 0, size: int = 3) -> Quorum:
    voters = tuple(Voter(each, 50, NOW, 0 if each == down else NOW) for each in range(101, 101 + size))
    return Quorum(leader, epoch, 50, voters, ())


def orders(replicas: tuple[int, ...] = (1, 2, 3), count: int = 1, **changes: Any) -> list[CachedTopic]:
    partitions = (Partition(index, replicas[0], 0, replicas, replicas, ()) for index in range(count))
    return [CachedTopic("orders", False, tuple(replace(each, **changes) for each in partitions))]


def survey(**changes: Any) -> Survey:
    return replace(Survey("abc", brokers(), {}, quorum(), orders(), {}), **changes)
