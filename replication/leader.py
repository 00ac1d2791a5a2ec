"""The leader's state of one partition: follower progress, the ISR, and the next high watermark."""

from __future__ import annotations

from collections.abc import Callable
from math import inf

from replication.follower import FollowerRole, OfflineRole
from replication.isr import CommittedIsr, IsrState, PendingExpand, PendingShrink

RETRY_ISR_AFTER = 0.5
"""Seconds before a leader retries an ISR change that the controller rejected or did not apply."""

BrokerEpochs = Callable[[int], int | None]
"""Returns a broker's epoch, or None if the broker is unknown, fenced or shutting down (KIP-841)."""

BARRED_JOIN_WAIT = 0.5
"""Seconds for which the high watermark waits for a barred follower, from when that was last caught up."""


class FollowerProgress:
    """The progress of one follower in the current leader epoch.

    `end_offset` is the last fetch offset, which acknowledges all records below it. `log_start` is the
    follower's log start offset. Both are -1 before the first fetch. Times are monotonic seconds.
    `caught_up_at` is -inf until a follower outside the ISR first catches up.
    """

    def __init__(self, caught_up_at: float) -> None:
        self.caught_up_at = caught_up_at
        self.end_offset = -1
        self.broker_epoch = -1
        self.fetched_at = 0.0
        self.leader_end_when_fetched = -1
        self.log_start = -1
        self.keeps_pace = False
        """The last fetch was caught up, and copying has not paused since."""
        self.purges = -1
        """The log's purge count at the last fetch (see `missed_purges`)."""
        self.has_consumers = False
        """The leader has sent a consumer to this follower."""
        self.sent_offset = -1
        """The end of the records that a stream has sent. They count only once they are acknowledged."""
        self.leader_end_at = 0.0
        """The time of the fetch that set `leader_end_when_fetched`."""
        self.is_barred = False
        """The controller has kept the running follower out of the ISR, as for a hanging disk."""

    def fetched(self, offset: int, broker_epoch: int, leader_end: int, now: float) -> None:
        """Record a fetch at `offset`.

        A follower is caught up when it reaches the leader's log end, either the current end or the end at its
        previous fetch (Kafka's `Replica.updateFetchStateOrThrow`). On a stream many fetches come within a
        round trip. The end to reach therefore stays while the records up to that end are in flight.
        """
        self.end_offset = offset
        self.broker_epoch = broker_epoch
        self.fetched_at = now
        if offset >= leader_end:
            self.keeps_pace, self.caught_up_at = True, now
        elif 0 <= self.leader_end_when_fetched <= offset:
            self.keeps_pace, self.caught_up_at = True, max(self.caught_up_at, self.leader_end_at)
        elif 0 <= self.leader_end_when_fetched <= self.sent_offset:
            return
        else:
            self.keeps_pace = False
        self.leader_end_when_fetched, self.leader_end_at = leader_end, now


class LeaderRole:
    """The role of the replica that clients write to.

    `start_offset` is the log end at the start of the epoch. `in_sync` is the size of the committed ISR, and
    `maximal` has the replicas that may be elected, beside the `eligible` leader replicas. `is_isr_settled`
    means that all other followers were considered for the ISR since its last change.
    """

    __slots__ = (
        "_isr",
        "broker_epochs",
        "damaged",
        "eligible",
        "epoch",
        "followers",
        "full",
        "in_sync",
        "is_isr_settled",
        "is_proposal_sent",
        "lacks_producers",
        "local_id",
        "maximal",
        "offline",
        "replicas",
        "reserve_taken",
        "retry_isr_at",
        "start_offset",
    )

    def __init__(
        self, local_id: int, epoch: int, start_offset: int, isr: CommittedIsr, broker_epochs: BrokerEpochs
    ) -> None:
        self.local_id = local_id
        self.epoch = epoch
        self.start_offset = start_offset
        self.followers: dict[int, FollowerProgress] = {}
        self.isr = isr
        self.broker_epochs = broker_epochs
        self.replicas: tuple[int, ...] = ()
        self.eligible: tuple[int, ...] = ()
        self.offline: tuple[int, ...] = ()
        """The followers whose log directory has failed. Their last fetch says nothing about them."""
        self.retry_isr_at = 0.0
        self.full: set[int] = set()
        """The replicas whose disks are full, the leader included; see `full_replicas`."""
        self.lacks_producers = False
        """Whether damage hid batches from the producer state when the leadership began."""
        self.reserve_taken = 0
        """Bytes of dead letters that were appended since the partition ran out of room."""
        self.damaged: dict[int, int] = {}
        """The `ReplicaHealth` of the damaged replicas, the leader included; see `damaged_replicas`."""

    def __repr__(self) -> str:
        return f"Leader(epoch={self.epoch}, start_offset={self.start_offset}, isr={self.isr!r})"

    @property
    def isr(self) -> IsrState:
        """The in-sync replicas, with a change that may be under way."""
        return self._isr

    @isr.setter
    def isr(self, isr: IsrState) -> None:
        # Cached, because the ISR rarely changes and every append and fetch reads these two values.
        self._isr = isr
        self.in_sync = len(isr.committed.members)
        self.is_isr_settled = self.is_proposal_sent = False
        self.maximal = isr.maximal
        for broker in isr.committed.members.intersection(self.followers):
            self.followers[broker].is_barred = False

    def adopt_isr(self, isr: CommittedIsr, now: float) -> None:
        """Take a newer ISR from the metadata.

        The controller fences a broker in steps, so a removed follower may still look eligible and caught up.
        Proposals then back off: each would be refused, and would hold the high watermark until then.
        """
        if isinstance(self._isr, CommittedIsr):
            for broker in self._isr.members - isr.members:
                follower = self.followers.get(broker)
                if follower is not None and self.broker_epochs(broker) == follower.broker_epoch:
                    self.retry_isr_at = now + RETRY_ISR_AFTER
                    follower.is_barred = True
        self.isr = isr

    def drop_refused_change(self, now: float) -> None:
        """Return to the committed ISR, because the controller has found a member ineligible."""
        for broker in (self.maximal - self._isr.committed.members).intersection(self.followers):
            self.followers[broker].is_barred = True
        self.isr = self._isr.committed
        self.retry_isr_at = now + RETRY_ISR_AFTER

    def assign(self, replicas: tuple[int, ...], now: float) -> None:
        """Set the replicas. Remaining replicas keep their progress."""
        self.replicas = replicas
        self.full.intersection_update(replicas)
        self.damaged = {broker: health for broker, health in self.damaged.items() if broker in replicas}
        in_sync = self.isr.committed.members
        self.followers = {
            # A new replica may have the whole log to copy, so the high watermark does not wait for it.
            broker: self.followers.get(broker) or FollowerProgress(now if broker in in_sync else -inf)
            for broker in replicas
            if broker != self.local_id
        }

    def is_replaced(self, broker: int, broker_epoch: int) -> bool:
        """Whether a newer incarnation of the follower has fetched or may be in the ISR.

        Acknowledgements of the old incarnation then do not count: the new incarnation may lack those records.
        """
        known = self.broker_epochs(broker)
        return broker_epoch < max(self.followers[broker].broker_epoch, -1 if known is None else known)

    def appended(self, end_before: int, now: float) -> None:
        """Record an append at `end_before`. Followers at that offset were caught up until now."""
        for follower in self.followers.values():
            if follower.end_offset >= end_before:
                follower.caught_up_at = now

    def committed_end(self, local_end: int, now: float, lag: float, join_wait: float | None = None) -> int:
        """The next high watermark: the smallest log end of all electable and joining replicas.

        A follower outside the ISR counts as joining for `lag` seconds after it was last caught up, or for
        only `join_wait` seconds once it stops keeping pace. Returns -1 while an in-sync follower has not
        fetched in this epoch.
        """
        end = local_end
        maximal = self.maximal
        for broker, follower in self.followers.items():
            if follower.end_offset >= end:
                continue
            wait = lag if join_wait is None or follower.keeps_pace else join_wait
            if follower.is_barred:
                wait = min(wait, BARRED_JOIN_WAIT)
            if broker in maximal or self._is_about_to_join(broker, follower, local_end, now, wait):
                end = follower.end_offset
        return end

    def _is_about_to_join(
        self, broker: int, follower: FollowerProgress, local_end: int, now: float, lag: float
    ) -> bool:
        # Without this wait a follower under constant load chases a high watermark that is always ahead of it.
        return (
            follower.end_offset >= 0
            and broker not in self.full
            and self._is_caught_up(follower, local_end, now, lag)
            and self.broker_epochs(broker) == follower.broker_epoch
            and broker not in self.offline
        )

    @staticmethod
    def _is_caught_up(follower: FollowerProgress, local_end: int, now: float, lag: float) -> bool:
        return follower.end_offset >= local_end or now - follower.caught_up_at <= lag

    def caught_up(self, local_end: int, now: float, lag: float) -> list[int]:
        """The followers that may join the ISR without another fetch. The others may have stopped fetching."""
        followers = self.followers.items()
        return [broker for broker, each in followers if self._is_caught_up(each, local_end, now, lag)]

    def proposes_to_add(self, broker: int, high_watermark: int, now: float, *, has_all: bool = False) -> bool:
        """Move to PendingExpand if `broker` may join the ISR.

        The broker must have reached both the high watermark and the start of this leader epoch (KIP-320),
        unless it `has_all` committed records for another reason. It must be alive under the broker epoch of
        its fetch (KIP-841, KIP-903). An expansion that has not been sent yet takes the broker along, which
        halves the changes after the start of a large cluster.
        """
        isr = self.isr
        is_open = isinstance(isr, CommittedIsr) or (
            isinstance(isr, PendingExpand) and not self.is_proposal_sent
        )
        if not is_open or broker in self.maximal or now < self.retry_isr_at:
            return False
        follower = self.followers[broker]
        if follower.end_offset < max(high_watermark, 0 if has_all else self.start_offset):
            return False
        if self.broker_epochs(broker) != follower.broker_epoch or broker in self.offline:
            return False
        earlier = tuple(isr.joining.items()) if isinstance(isr, PendingExpand) else ()
        self.isr = PendingExpand(isr.committed, broker, follower.broker_epoch, earlier)
        follower.caught_up_at = max(follower.caught_up_at, now)  # it may not have reached the log end yet
        return True

    def is_at_rest(self, high_watermark: int, local_end: int) -> bool:
        """Whether the partition needs no periodic checks: all records are committed and on all in-sync
        replicas. Other replicas join when they fetch, or when the metadata show their broker again."""
        if not self.is_isr_settled or not isinstance(self._isr, CommittedIsr):
            return False
        if self.followers and high_watermark < local_end:
            return False
        members = self.maximal
        for broker, follower in self.followers.items():
            if follower.end_offset < local_end and broker in members:
                return False
        return True

    def proposes_to_remove(self, local_end: int, now: float, lag: float, hand_over_wait: float = 0.0) -> bool:
        """Move to PendingShrink if members have not been caught up for `lag` seconds
        (replica.lag.time.max.ms).

        If half of the ISR has stopped fetching, this leader may be unreachable. Those members stay for
        `hand_over_wait` seconds, since only an in-sync replica can take over.
        """
        isr = self.isr
        if not isinstance(isr, CommittedIsr) or now < self.retry_isr_at:
            return False
        behind = frozenset(
            broker
            for broker in isr.members
            if broker in self.followers
            and not self._is_caught_up(self.followers[broker], local_end, now, lag)
        )
        if not behind:
            return False
        silences = [
            now - max(self.followers[each].fetched_at, self.followers[each].caught_up_at) for each in behind
        ]
        if 2 * sum(lag < each < hand_over_wait for each in silences) >= len(isr.members):
            return False
        self.isr = PendingShrink(isr, behind)
        return True

    def members_with_epochs(
        self, pending: PendingExpand | PendingShrink, local_broker_epoch: int
    ) -> tuple[tuple[int, int], ...]:
        """The proposed members as (broker id, epoch of the incarnation that fetched)."""
        epochs = {broker: follower.broker_epoch for broker, follower in self.followers.items()}
        epochs[self.local_id] = local_broker_epoch
        if isinstance(pending, PendingExpand):
            epochs |= pending.joining
        return tuple((broker, epochs[broker]) for broker in sorted(pending.proposed))


ReplicaRole = LeaderRole | FollowerRole | OfflineRole
"""A replica's role. A `LeaderRole` object lives for exactly one leader epoch."""
