"""The `cooperative-sticky` assignor: balances partitions and moves as few as possible (KIP-429).

1. Each member keeps the partitions that it owns. Of two claims, the later generation wins.
2. Each free partition goes to the subscriber with the fewest partitions.
3. Partitions move while a subscriber has at least two fewer than the holder.
4. A partition that changes its owner is withheld. The owner revokes the partition and rejoins, and the next
   generation assigns the partition.
"""

from collections.abc import Mapping

from kafkawire.consumer_protocol import Subscription
from kraft.client.consuming.assignor import Assignment

COOPERATIVE_STICKY = "cooperative-sticky"
"""The assignor's protocol name in JoinGroup."""

_Partition = tuple[str, int]


def assign_sticky(
    members: Mapping[str, Subscription], partitions: Mapping[str, int]
) -> dict[str, Assignment]:
    """Compute the assignment of each member id. `partitions` has the partition count of each topic."""
    readers = {
        topic: [member for member in sorted(members) if topic in members[member].topics]
        for topic in partitions
    }
    owners = {
        (topic, index): member_id
        for member_id in sorted(members, key=lambda member: (members[member].generation, member))
        for topic, indexes in members[member_id].owned
        for index in indexes
    }
    wanted = [
        (topic, index)
        for topic in sorted(partitions, key=lambda topic: (len(readers[topic]), topic))
        for index in range(partitions[topic])
        if readers[topic]
    ]
    assigned: dict[str, Assignment] = {member_id: {} for member_id in members}
    for (topic, index), member_id in sorted(_balance(wanted, readers, owners).items()):
        if owners.get((topic, index), member_id) == member_id:
            assigned[member_id].setdefault(topic, []).append(index)
    return assigned


def _balance(
    wanted: list[_Partition], readers: Mapping[str, list[str]], owners: Mapping[_Partition, str]
) -> dict[_Partition, str]:
    holders = {
        candidate: owners[candidate] for candidate in wanted if owners.get(candidate) in readers[candidate[0]]
    }
    held: dict[str, list[_Partition]] = {member: [] for members in readers.values() for member in members}

    def load(member_id: str) -> int:
        return len(held[member_id])

    def next_move() -> tuple[_Partition, str] | None:
        for holder in sorted(held, key=load, reverse=True):
            for partition in reversed(held[holder]):  # partitions that the holder does not own come first
                taker = min(readers[partition[0]], key=load)
                if load(taker) + 1 < load(holder):
                    return partition, taker
        return None

    for partition in sorted(wanted, key=lambda candidate: candidate not in holders):
        if partition not in holders:
            holders[partition] = min(readers[partition[0]], key=load)
        held[holders[partition]].append(partition)
    while (move := next_move()) is not None:
        partition, taker = move
        held[holders[partition]].remove(partition)
        held[taker].append(partition)
        holders[partition] = taker
    return holders
