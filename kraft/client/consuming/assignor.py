"""Kafka's `RangeAssignor`: each member gets a consecutive range of each topic's partitions."""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

PROTOCOL = "range"
"""The assignor's protocol name in JoinGroup."""

Assignment = dict[str, list[int]]
"""Partitions by topic."""


class Subscriber(NamedTuple):
    """A group member and its subscribed topics."""

    member_id: str
    instance_id: str | None
    topics: tuple[str, ...]


def assign_ranges(members: Sequence[Subscriber], partitions: Mapping[str, int]) -> dict[str, Assignment]:
    """Compute the assignment of each member id. `partitions` has the partition count of each topic.

    Static members come first, sorted by instance id, so a static member keeps its range. The others follow,
    sorted by member id. The first members get one extra partition if the count does not divide evenly.
    """
    assigned: dict[str, Assignment] = {member.member_id: {} for member in members}
    ordered = sorted(
        members, key=lambda member: (member.instance_id is None, member.instance_id or "", member.member_id)
    )
    for topic, count in sorted(partitions.items()):
        readers = [member.member_id for member in ordered if topic in member.topics]
        if not readers or not count:
            continue
        share, more = divmod(count, len(readers))
        start = 0
        for rank, member_id in enumerate(readers):
            end = start + share + (rank < more)
            if end > start:
                assigned[member_id][topic] = list(range(start, end))
            start = end
    return assigned
