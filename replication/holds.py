"""Named holds: the one way in which a feature restrains a replica.

`LocalReplica` implements Kafka's replication, and knows no feature. A feature that needs a replica to wait,
or to refuse something, places a `Hold` on the replica, and releases the hold when the reason is gone. The
replica asks its holds before it acts. A replica without holds pays one test of an empty tuple.

    hold             placed                                 holds back
    ---------------  -------------------------------------  ------------------------------------------------
    mirror           while a topic is mirrored              clients' appends, retention, and a role that must
                                                            wait for a truncation
    promoted mirror  after a mirror's promotion             a leader that still has deleted records
    backup           while the cluster has a bucket         retention of records that are not uploaded
    upload           during an upload                       retention of the records that the upload needs
    snapshot point   on a whole broker, for a round trip    commits
    tiered topic     while a topic is tiered                an empty follower, which must skip tiered records
    full disk        while a disk of the partition is full  clients' appends, and a full follower's joining
    log move         while a log has a copy on two disks    commits, and a follower's acknowledgements
    dead letters     while records await dead letters       retention of these records
    iceberg table    while a topic has an Iceberg table     retention of records that are not in the table

The strictest limit wins, so holds combine without knowing each other. For example, if the backup allows
retention up to offset 900 and a dead letter needs offset 400, retention stops at 400.

The two holds of mirrors also change the log. Before a new role, they truncate the log or raise its start.
They close copied transactions that have no records left, and after a promotion they remove the state of the
source's producers (see `replication.mirrors.holds`).
"""

from collections.abc import Iterator
from typing import Final

from logstore.log import Origin
from metadata.image import PartitionImage
from replication.leader import LeaderRole

NO_LIMIT: Final = 2**63 - 1


class Hold[Replica]:
    """One reason to restrain a replica. Each method allows everything unless a subclass overrides it.

    `Replica` is always `LocalReplica`, whose module imports this one.
    """

    checks_appends = False
    """Whether `check_append` is called. Other holds cost an append nothing."""

    def __init__(self, name: str) -> None:
        self.name = name

    def check_append(
        self, replica: Replica, leader: LeaderRole, origin: Origin | None, now: float, is_urgent: bool
    ) -> None:
        """Raise KafkaError to refuse a leader's append. `origin` is None in `append_with_offsets`."""

    def deletable_end(self, replica: Replica) -> int:
        """The offset from which retention must spare the records."""
        return NO_LIMIT

    def prepare_role(self, replica: Replica, image: PartitionImage) -> bool:
        """Prepare the log for the role in `image`. False means that the role must wait for a busy log."""
        return True

    def offset_to_join(self, replica: Replica, leader: LeaderRole, follower_id: int) -> int:
        """The offset that a follower must have reached before it joins the ISR."""
        return 0

    def start_of_new_copy(self, replica: Replica) -> int:
        """The lowest offset at which an empty follower may begin to fetch."""
        return 0

    def began_to_lead(self, replica: Replica, leader: LeaderRole) -> None:
        """Prepare a new leader's state."""

    def configured(self, replica: Replica) -> None:
        """Follow new settings or a new role."""

    def replicated(self, replica: Replica) -> None:
        """Follow a reply of the leader, which may have raised the log start."""

    def tick(self, replica: Replica, now: float) -> None:
        """Check deadlines, for as long as the replica is active."""


class RetentionHold[Replica](Hold[Replica]):
    """Keeps the records from `offset` on."""

    def __init__(self, name: str, offset: int) -> None:
        super().__init__(name)
        self.offset = offset

    def deletable_end(self, replica: Replica) -> int:
        """See `Hold`."""
        return self.offset


class CommitHold[Replica](Hold[Replica]):
    """Keeps high watermarks from rising. Appends go on.

    After the release, the hold's owner must call `LocalReplica.resume_commits` for the `waiting` replicas.
    """

    def __init__(self, name: str) -> None:
        super().__init__(name)
        self.waiting: dict[Replica, None] = {}
        """The leaders that could have committed records."""


class Holds[Replica]:
    """The holds on one replica, or on all replicas of a broker. A broker's holds can only stop commits."""

    __slots__ = ("all", "on_appends", "on_commits")

    def __init__(self) -> None:
        self.all: tuple[Hold[Replica], ...] = ()
        self.on_appends: tuple[Hold[Replica], ...] = ()
        self.on_commits: tuple[CommitHold[Replica], ...] = ()

    def __iter__(self) -> Iterator[Hold[Replica]]:
        return iter(self.all)

    @property
    def names(self) -> list[str]:
        return [hold.name for hold in self.all]

    def prepare_role(self, replica: Replica, image: PartitionImage) -> bool:
        """Let each hold prepare the log, which may truncate it. Stops with False at one that must wait."""
        for hold in self.all:
            is_prepared = hold.prepare_role(replica, image)
            if not is_prepared:
                return False
        return True

    def place(self, hold: Hold[Replica], *, first: bool = False) -> None:
        """Add a hold, unless it is placed. If two holds refuse an append, the first gives the error."""
        if hold not in self.all:
            self._set((hold, *self.all) if first else (*self.all, hold))

    def release(self, hold: Hold[Replica]) -> None:
        """Remove a hold, if it is placed."""
        if hold in self.all:
            self._set(tuple(other for other in self.all if other is not hold))

    def _set(self, holds: tuple[Hold[Replica], ...]) -> None:
        self.all = holds
        self.on_appends = tuple(hold for hold in holds if hold.checks_appends)
        self.on_commits = tuple(hold for hold in holds if isinstance(hold, CommitHold))
