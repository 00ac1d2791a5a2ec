"""Finds the replicas and voters that are not in sync, and therefore make a node's restart unsafe."""

from collections import Counter
from collections.abc import Iterable
from typing import Final

import msgspec

from metadata.calls import QuorumDescription, QuorumReplica
from metadata.image import PartitionImage

MAX_LAG_MS: Final = 1000
"""A controller is in sync if it has had all committed entries within this time."""


class MissingReplicas(msgspec.Struct):
    """Counts the replicas outside their ISRs, by broker.

    A replica that a reassignment adds does not count: the partition is as safe as before. `growing` counts
    the partitions that are about to be safer, because a reassignment gives them more replicas.
    """

    by_broker: Counter[int] = msgspec.field(default_factory=Counter)
    growing: int = 0

    def count(self, partitions: Iterable[PartitionImage]) -> None:
        """Count the replicas of more partitions."""
        for partition in partitions:
            if len(partition.isr) < len(partition.replicas):
                self.by_broker.update(set(partition.replicas).difference(partition.isr, partition.adding))
                self.growing += len(partition.adding) > len(partition.removing)

    def reasons(self, only: int | None) -> list[str]:
        """The findings about all brokers, or `only` about one."""
        reasons = [
            f"broker {broker_id} has {_counted(count, 'replica')} out of sync"
            for broker_id, count in sorted(self.by_broker.items())
            if only in (None, broker_id)
        ]
        if self.growing and only is None:
            reasons.append(f"new replicas of {_counted(self.growing, 'partition')} are still copying")
        return reasons


def lagging_controllers(
    quorum: QuorumDescription, own_id: int, *, only_own: bool, is_new: bool = False
) -> list[str]:
    """The findings about the voters, and about this node as a learner. No quorum needs other learners.

    A node that `is_new` has not been ready yet. Votes come in pairs, and such a node waits for the second.
    """
    now_ms = max(voter.last_caught_up_ms for voter in quorum.voters)  # the active controller's own entry

    def lags(replica: QuorumReplica) -> bool:
        return not replica.is_live or now_ms - replica.last_caught_up_ms > MAX_LAG_MS

    voters = [voter for voter in quorum.voters if voter.node_id == own_id or not only_own]
    learners = [
        observer for observer in quorum.observers if observer.node_id == own_id and observer.is_learner
    ]
    reasons = [
        f"{kind} {node.node_id} is not in sync with the active controller"
        for kind, replicas in (("voter", voters), ("learner", learners))
        for node in replicas
        if lags(node)
    ]
    # Any learner may be the one that is due a vote, also a voter that has returned with a new disk.
    is_half_done = is_new and len(quorum.voters) % 2 == 0
    if quorum.is_changing and (learners or is_half_done or not only_own):
        reasons.append("the voters are changing")
    return reasons


def _counted(count: int, noun: str) -> str:
    return f"{count} {noun}{'' if count == 1 else 's'}"
