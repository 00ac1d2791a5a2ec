"""The in-sync replica set as its leader sees it: committed, or with one change on its way to the controller.

The high watermark is the minimum over the *maximal* ISR, which has the committed and the proposed members.
The controller may commit a proposal, and elect any of its members, before the reply arrives (KIP-497; Kafka's
`PartitionState.maximalIsr`).
"""

import msgspec


class CommittedIsr(msgspec.Struct, frozen=True):
    """The ISR that the controller has committed at `partition_epoch`; nothing is in flight."""

    members: frozenset[int]
    partition_epoch: int

    @property
    def committed(self) -> CommittedIsr:
        return self

    @property
    def maximal(self) -> frozenset[int]:
        return self.members


class PendingExpand(msgspec.Struct, frozen=True):
    """`adding` has caught up under `broker_epoch`, and the controller has been asked to add it.

    The epoch identifies the incarnation that caught up. A later incarnation may have lost records, and must
    not join through a change in flight (KIP-903). `earlier` has the followers, with their epochs, that caught
    up before `adding`, while the change waited to be sent.
    """

    committed: CommittedIsr
    adding: int
    broker_epoch: int
    earlier: tuple[tuple[int, int], ...] = ()

    @property
    def joining(self) -> dict[int, int]:
        """The broker epoch of each new member."""
        return dict((*self.earlier, (self.adding, self.broker_epoch)))

    @property
    def maximal(self) -> frozenset[int]:
        return self.committed.members.union(self.joining)

    @property
    def proposed(self) -> frozenset[int]:
        return self.maximal


class PendingShrink(msgspec.Struct, frozen=True):
    """`removing` have fallen behind. They limit the high watermark until the controller agrees."""

    committed: CommittedIsr
    removing: frozenset[int]

    @property
    def maximal(self) -> frozenset[int]:
        return self.committed.members

    @property
    def proposed(self) -> frozenset[int]:
        return self.committed.members - self.removing


IsrState = CommittedIsr | PendingExpand | PendingShrink


class IsrChange(msgspec.Struct, frozen=True):
    """A leader's AlterPartition request for one partition.

    `members` are (broker id, broker epoch); epoch -1 skips the check of an existing member. The controller
    accepts the change only at exactly `leader_epoch` and `partition_epoch` (compare and set).
    """

    topic: str
    partition: int
    topic_id: bytes
    leader_epoch: int
    partition_epoch: int
    members: tuple[tuple[int, int], ...]
    hands_over: bool = False
    """The leader itself leaves the ISR; see `full_replicas` and `damaged_replicas`."""
