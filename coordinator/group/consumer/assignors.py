"""The server-side assignors `uniform` and `range` of Kafka's coordinator.

Both are pure and deterministic: equal members, topics and previous assignments give equal results.
"""

from collections.abc import Callable, Mapping
from heapq import heapify, heappop, heappush, heapreplace
from itertools import islice
from typing import Final

import msgspec

from coordinator.group.consumer.group import ConsumerGroup
from coordinator.group.consumer.members import NOTHING, PartitionSet
from coordinator.group.topics import KnownTopics
from coordinator.work import Work
from kafkawire.aliases import TopicIdPartition


class Assignee(msgspec.Struct, frozen=True):
    """A member as an assignor sees it: the ids of its existing topics, and its previous target."""

    member_id: str
    instance_id: str | None
    topics: frozenset[bytes]
    previous: PartitionSet = NOTHING


Assignor = Callable[[list[Assignee], Mapping[bytes, int]], Work[dict[str, PartitionSet]]]
"""Computes each member's target from the members and the partition counts of their topics."""


def assign_range(members: list[Assignee], topics: Mapping[bytes, int]) -> Work[dict[str, PartitionSet]]:
    """Give each subscriber a contiguous range of each topic, ordered by instance id and member id.

    Topics with equal partition counts are split alike.
    """
    order = sorted(
        members, key=lambda member: (member.instance_id is None, member.instance_id or member.member_id)
    )
    given: dict[str, list[TopicIdPartition]] = {member.member_id: [] for member in members}
    for topic_id, count in topics.items():
        yield len(order) + count
        subscribers = [member for member in order if topic_id in member.topics]
        start = 0
        for position, member in enumerate(subscribers):
            share = count // len(subscribers) + (position < count % len(subscribers))
            given[member.member_id] += [(topic_id, number) for number in range(start, start + share)]
            start += share
    return (yield from _frozen(given))


def assign_uniform(members: list[Assignee], topics: Mapping[bytes, int]) -> Work[dict[str, PartitionSet]]:
    """Balance partitions as evenly as the subscriptions allow, with as few moves as possible."""
    order = sorted(members, key=lambda member: member.member_id)
    wanted = {member.topics for member in members}
    if len(wanted) == 1:
        return (yield from _assign_alike(order, topics))
    return (yield from _Mixed(order, topics).assign())


def _frozen(given: Mapping[str, list[TopicIdPartition]]) -> Work[dict[str, PartitionSet]]:
    result = {}
    for member_id, partitions in given.items():
        yield 1 + len(partitions) // 4
        result[member_id] = frozenset(partitions)
    return result


def _assign_alike(members: list[Assignee], topics: Mapping[bytes, int]) -> Work[dict[str, PartitionSet]]:
    """Assign equal shares to members that all subscribe to the same topics; some get one partition more."""
    free: dict[TopicIdPartition, None] = {}
    for topic_id in sorted(topics):
        yield 1 + topics[topic_id] // 2
        free.update(((topic_id, number), None) for number in range(topics[topic_id]))
    given = {}
    for member in members:
        yield 2 + len(member.previous)
        given[member.member_id] = sorted(partition for partition in member.previous if partition in free)
    share, extra = divmod(len(free), len(given))
    # The members with the most partitions keep the extra partitions.
    order = sorted(given, key=lambda member_id: -len(given[member_id]))
    shares = {member_id: share + (position < extra) for position, member_id in enumerate(order)}
    for member_id, partitions in given.items():
        yield 1 + len(partitions) // 2
        partitions[:] = [partition for partition in partitions if partition in free][: shares[member_id]]
        for partition in partitions:
            del free[partition]
    rest = iter(free)
    for member_id, partitions in given.items():
        yield 1
        partitions.extend(islice(rest, shares[member_id] - len(partitions)))
    return (yield from _frozen(given))


class _Mixed:
    """Assigns for different subscriptions.

    Unassigned partitions go to the least loaded members. Partitions then move from the most to the least
    loaded members while the balance improves.
    """

    def __init__(self, members: list[Assignee], topics: Mapping[bytes, int]) -> None:
        self._members = members
        self._topics = topics
        self._subscribers: dict[bytes, list[str]] = {topic_id: [] for topic_id in sorted(topics)}
        self._load: dict[str, int] = {}
        self._owners: dict[bytes, dict[int, str]] = {topic_id: {} for topic_id in self._subscribers}

    def _enter(self, member: Assignee) -> None:
        self._load[member.member_id] = 0
        for topic_id in member.topics:
            self._subscribers[topic_id].append(member.member_id)
        for topic_id, number in sorted(member.previous):
            if topic_id in member.topics and number < self._topics[topic_id]:
                self._give(topic_id, number, member.member_id)

    def _give(self, topic_id: bytes, number: int, member_id: str) -> None:
        owners = self._owners[topic_id]
        if number in owners:
            return
        owners[number] = member_id
        self._load[member_id] += 1

    def assign(self) -> Work[dict[str, PartitionSet]]:
        for member in self._members:
            yield 1 + len(member.topics) + len(member.previous)
            self._enter(member)
        # Topics with few subscribers come first, since they leave the least choice.
        for topic_id in sorted(self._subscribers, key=lambda topic_id: len(self._subscribers[topic_id])):
            yield self._cost(topic_id)
            self._assign_unowned(topic_id)
        moved = True
        while moved:
            moved = False
            for topic_id in self._subscribers:
                moved |= yield from self._balance(topic_id)
        result: dict[str, list[TopicIdPartition]] = {member_id: [] for member_id in self._load}
        for topic_id, owners in self._owners.items():
            yield len(owners)
            for number, member_id in owners.items():
                result[member_id].append((topic_id, number))
        return (yield from _frozen(result))

    def _cost(self, topic_id: bytes) -> int:
        return len(self._subscribers[topic_id]) + self._topics[topic_id]

    def _assign_unowned(self, topic_id: bytes) -> None:
        least = [(self._load[member_id], member_id) for member_id in self._subscribers[topic_id]]
        heapify(least)
        for number in range(self._topics[topic_id]):
            if number not in self._owners[topic_id]:
                load, member_id = least[0]
                self._give(topic_id, number, member_id)
                heapreplace(least, (load + 1, member_id))

    def _balance(self, topic_id: bytes) -> Work[bool]:
        """Move partitions of one topic; return whether any moved.

        Each move narrows a gap, so this terminates.
        """
        yield self._cost(topic_id)
        owners = self._owners[topic_id]
        owned: dict[str, list[int]] = {}
        for number in sorted(owners):
            owned.setdefault(owners[number], []).append(number)
        least = [(self._load[member_id], member_id) for member_id in self._subscribers[topic_id]]
        most = [(-self._load[member_id], member_id) for member_id in owned]
        heapify(least)
        heapify(most)
        moved = False
        while most:
            yield 2
            load, giver = most[0]
            if -load != self._load[giver] or not owned.get(giver):
                heappop(most)
                if owned.get(giver):
                    heappush(most, (-self._load[giver], giver))
                continue
            while least[0][0] != self._load[least[0][1]]:
                heapreplace(least, (self._load[least[0][1]], least[0][1]))
            taker = least[0][1]
            if self._load[giver] - self._load[taker] <= 1:
                break
            number = owned[giver].pop()
            owners[number] = taker
            owned.setdefault(taker, []).append(number)
            self._load[giver] -= 1
            self._load[taker] += 1
            moved = True
        return moved


ASSIGNORS: Final[Mapping[str, Assignor]] = {"uniform": assign_uniform, "range": assign_range}
"""The assignors by Kafka's names."""

_MEMBER_COST: Final = 10
_RECORD_COST: Final = 30
"""Costs (see `Work`) of reading one member, and of writing a target apart from its partitions."""


def changed_targets(
    group: ConsumerGroup, topics: KnownTopics, default_assignor: str
) -> Work[dict[str, PartitionSet]]:
    """Run the group's assignor, and return the targets that change. The cost includes writing them."""
    yield _MEMBER_COST * len(group.members)
    assign = ASSIGNORS[group.assignor(default_assignor)]
    wanted: dict[tuple[int, str | None], frozenset[bytes]] = {}
    counts: dict[bytes, int] = {}
    assignees = []
    for member in tuple(group.members.values()):
        yield 2
        subscription = (id(member.topics), member.regex)  # equal lists are shared, see `subscriptions`
        if subscription not in wanted:
            names = group.topics_of(member)
            yield len(names)
            existing = topics.existing(names)
            wanted[subscription] = frozenset(topic.topic_id for topic in existing)
            counts.update({topic.topic_id: topic.partitions for topic in existing})
        previous = group.targets.get(member.member_id, NOTHING)
        assignees.append(Assignee(member.member_id, member.instance_id, wanted[subscription], previous))
    changed = {}
    for member_id, target in (yield from assign(assignees, counts)).items():
        if group.targets.get(member_id) != target:
            yield _RECORD_COST + 3 * len(target)
            changed[member_id] = target
    return changed
