"""The assignor `simple` of share groups (KIP-932): even first, sticky second."""

from collections import deque
from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from coordinator.group.consumer.members import PartitionSet
from kafkawire.aliases import TopicIdPartition

NAME: Final = "simple"


def assign(
    subscriptions: Mapping[str, tuple[str, ...]],
    partitions: Mapping[str, Sequence[TopicIdPartition]],
    current: Mapping[str, PartitionSet],
) -> dict[str, PartitionSet]:
    """The partitions of each member. `partitions` has the assignable partitions by topic name.

    Topics with the same subscribers are spread together.
    """
    subscribers: dict[str, list[str]] = {}
    for member_id, topics in subscriptions.items():
        for topic in topics:
            if topic in partitions:
                subscribers.setdefault(topic, []).append(member_id)
    pools: dict[tuple[str, ...], list[TopicIdPartition]] = {}
    for topic, members in subscribers.items():
        pools.setdefault(tuple(members), []).extend(partitions[topic])
    assigned: dict[str, list[TopicIdPartition]] = {member_id: [] for member_id in subscriptions}
    for member_ids, pool in pools.items():
        if pool:
            for member_id, held in _spread(member_ids, pool, current).items():
                assigned[member_id] += held
    return {member_id: frozenset(held) for member_id, held in assigned.items()}


def _spread(
    members: Sequence[str], pool: Sequence[TopicIdPartition], current: Mapping[str, PartitionSet]
) -> dict[str, list[TopicIdPartition]]:
    """Give each partition to ceil(members / partitions) members, whose loads differ by one at most."""
    sharing = -(-len(members) // len(pool))
    least, extras = divmod(sharing * len(pool), len(members))
    room = dict.fromkeys(pool, sharing)
    held: dict[str, list[TopicIdPartition]] = {member_id: [] for member_id in members}
    before = {member: iter(sorted(room.keys() & current.get(member, ()))) for member in members}
    for member_id in members:
        _keep(held[member_id], before[member_id], room, least)
    for member_id in members:
        if extras and len(held[member_id]) == least:
            _keep(held[member_id], before[member_id], room, least + 1)
            extras -= len(held[member_id]) - least
    places = deque(member for level in range(sharing) for member in pool if room[member] > level)
    # Either no partition is shared, or `least` is 1. So nobody gets a partition twice here.
    for own in held.values():
        own += [places.popleft() for _ in range(least - len(own))]
    takers = [own for own in held.values() if len(own) == least]
    for partition in places:
        for index in reversed(range(len(takers))):
            if partition not in takers[index]:
                takers.pop(index).append(partition)
                break
    return held


def _keep(
    own: list[TopicIdPartition],
    before: Iterable[TopicIdPartition],
    room: dict[TopicIdPartition, int],
    most: int,
) -> None:
    for partition in before:
        if room[partition]:
            room[partition] -= 1
            own.append(partition)
            if len(own) == most:
                return
