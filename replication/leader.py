"""The leader's state of one partition: follower progress, the ISR, and the next high watermark."""

from collections.abc import Callable
from math import inf

from replication.follower import FollowerRole, OfflineRole
from replication.isr import CommittedIsr, IsrState, PendingExpand, PendingShrink

RETRY_ISR_AFTER = 0.5
"""Seconds before a leader retries an ISR change that the controller rejected or did not apply."""

BrokerEpochs = Callable[[int], int | None]
"""Returns a broker's epoch, or None if the broker is unknown, fenced or shutting down (KIP-841)."""

KEPT_OUT_JOIN_WAIT = 0.5
"""Seconds for which the high watermark waits for a follower that the controller keeps out of the ISR.

The time counts from the moment at which the follower was last caught up.
"""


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
        self.verified_for: tuple[int, int] | None = None
        """The broker epoch and the log end of the follower for which this leader has had its log verified."""
        self.has_consumers = False
        """The leader has sent a consumer to this follower."""
        self.sent_offset = -1
        """The end of the records that a stream has sent. They count only once they are acknowledged."""
        self.leader_end_at = 0.0
        """The time of the fetch that set `leader_end_when_fetched`."""
        self.is_kept_out = False
        """The controller has kept the running follower out of the ISR, as for a hanging disk."""

    def fetched(self, offset: int, broker_epoch: int, leader_end: int, now: float) -> None:
        """Record a fetch at `offset`.

        Under constant load a follower never reaches the leader's present log end. So the follower also counts
        as caught up, as of its previous fetch, if it has reached the log end of that moment (Kafka's
        `Replica.updateFetchStateOrThrow`). That earlier log end is the follower's target.

        On a stream many fetches arrive within one round trip. Suppose that the target is 100, the leader has
        sent the records up to 100, and a fetch acknowledges 60. A new target with each fetch would always be
        a round trip ahead of the follower. So the target stays until the records in flight are acknowledged.
        """
        self.end_offset = offset
        self.broker_epoch = broker_epoch
        self.fetched_at = now
        target = self.leader_end_when_fetched
        has_target = target >= 0
        if offset >= leader_end:
            self.keeps_pace = True
            self.caught_up_at = now
        elif has_target and offset >= target:
            self.keeps_pace = True
            self.caught_up_at = max(self.caught_up_at, self.leader_end_at)
        elif has_target and self.sent_offset >= target:
            return  # the records up to the target are in flight
        else:
            self.keeps_pace = False
        self.leader_end_when_fetched = leader_end
        self.leader_end_at = now


class LeaderRole:
    """The role of the replica that clients write to.

    `start_offset` is the log end at the start of the epoch. `in_sync` is the size of the committed ISR, and
    `maximal` has the replicas that may be elected, beside the `eligible` leader replicas. `is_isr_settled`
    means that all other followers were considered for the ISR since its last change.
    """

    __slots__ = (
        "_isr",
        "adding",
        "broker_epochs",
        "damaged",
        "eligible",
        "epoch",
        "followers",
        "full",
        "in_sync",
        "is_isr_settled",
        "is_proposal_sent",
        "is_survivor",
        "local_id",
        "maximal",
        "offline",
        "replicas",
        "reserve_taken",
        "retry_isr_at",
        "start_offset",
        "tenure",
    )

    def __init__(
        self, local_id: int, epoch: int, start_offset: int, isr: CommittedIsr, broker_epochs: BrokerEpochs
    ) -> None:
        self.local_id = local_id
        self.epoch = epoch
        self.start_offset = start_offset
        self.tenure = object()
        """Shared by the roles of a replica that leads through several epochs without stepping down."""
        self.followers: dict[int, FollowerProgress] = {}
        self.isr = isr
        self.broker_epochs = broker_epochs
        self.replicas: tuple[int, ...] = ()
        self.adding: tuple[int, ...] = ()
        """The replicas that a reassignment adds."""
        self.is_survivor = False
        """A reassignment removes all other replicas, once this leader proposes an ISR of itself alone."""
        self.eligible: tuple[int, ...] = ()
        self.offline: tuple[int, ...] = ()
        """The followers whose log directory has failed. Their last fetch says nothing about them."""
        self.retry_isr_at = 0.0
        self.full: set[int] = set()
        """The replicas whose disks are full, the leader included; see `full_replicas`."""
        self.reserve_taken = 0
        """Bytes of dead letters that were appended since the partition ran out of room."""
        self.damaged: dict[int, int] = {}
        """The `ReplicaHealth` of the replicas that refuse reads, the leader too; see `damaged_replicas`."""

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
        self.is_isr_settled = False
        self.is_proposal_sent = False
        self.maximal = isr.maximal
        for broker in isr.committed.members.intersection(self.followers):
            self.followers[broker].is_kept_out = False

    def adopt_isr(self, isr: CommittedIsr, now: float) -> None:
        """Take a newer ISR from the metadata.

        The controller fences a broker in steps: first it removes the broker from each ISR, and last it marks
        the broker as fenced. In between, a removed follower still looks eligible and caught up. A proposal to
        add that follower would be refused, and would stop the high watermark until the refusal. So proposals
        back off if the controller has removed a follower that seems to run.
        """
        if isinstance(self._isr, CommittedIsr):
            for broker in self._isr.members - isr.members:
                follower = self.followers.get(broker)
                if follower is not None and self.broker_epochs(broker) == follower.broker_epoch:
                    self.retry_isr_at = now + RETRY_ISR_AFTER
                    follower.is_kept_out = True
        self.isr = isr

    def drop_refused_change(self, now: float) -> None:
        """Return to the committed ISR, because the controller has found a member ineligible."""
        for broker in (self.maximal - self._isr.committed.members).intersection(self.followers):
            self.followers[broker].is_kept_out = True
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

        A follower joins the ISR when it reaches the high watermark. Under constant load, a high watermark
        that ignored this follower would always be a little ahead, and the follower would never join. So the
        high watermark also waits for a follower outside the ISR that was caught up in the last `lag` seconds.
        Producers wait with it, so the time is only `join_wait` once that follower stops keeping pace.

        Returns -1 while an in-sync follower has not fetched in this epoch.
        """
        end = local_end
        maximal = self.maximal
        for broker, follower in self.followers.items():
            if follower.end_offset >= end:
                continue
            wait = lag if join_wait is None or follower.keeps_pace else join_wait
            if follower.is_kept_out:
                wait = min(wait, KEPT_OUT_JOIN_WAIT)
            if broker in maximal or self._is_about_to_join(broker, follower, local_end, now, wait):
                end = follower.end_offset
        return end

    def _is_about_to_join(
        self, broker: int, follower: FollowerProgress, local_end: int, now: float, lag: float
    ) -> bool:
        has_fetched = follower.end_offset >= 0
        if not has_fetched or broker in self.full:
            return False
        return self._is_caught_up(follower, local_end, now, lag) and self._is_running(broker, follower)

    def _is_running(self, broker: int, follower: FollowerProgress) -> bool:
        """Whether the incarnation that has fetched is still unfenced, and its log directory works."""
        return self.broker_epochs(broker) == follower.broker_epoch and broker not in self.offline

    @staticmethod
    def _is_caught_up(follower: FollowerProgress, local_end: int, now: float, lag: float) -> bool:
        return follower.end_offset >= local_end or now - follower.caught_up_at <= lag

    def caught_up(self, local_end: int, now: float, lag: float) -> list[int]:
        """The followers that may join the ISR without another fetch. The others may have stopped fetching."""
        followers = self.followers.items()
        return [broker for broker, follower in followers if self._is_caught_up(follower, local_end, now, lag)]

    def proposes_to_add(self, broker: int, high_watermark: int, now: float, *, has_all: bool = False) -> bool:
        """Move to PendingExpand if `broker` may join the ISR.

        The broker must have reached both the high watermark and the start of this leader epoch (KIP-320),
        unless it `has_all` committed records for another reason. It must be alive under the broker epoch of
        its fetch (KIP-841, KIP-903). An expansion that has not been sent yet takes the broker along, which
        halves the changes after the start of a large cluster.
        """
        isr = self.isr
        is_unsent_expansion = isinstance(isr, PendingExpand) and not self.is_proposal_sent
        may_propose = isinstance(isr, CommittedIsr) or is_unsent_expansion
        if not may_propose or broker in self.maximal or now < self.retry_isr_at:
            return False
        follower = self.followers[broker]
        offset_to_reach = max(high_watermark, 0 if has_all else self.start_offset)
        if follower.end_offset < offset_to_reach or not self._is_running(broker, follower):
            return False
        earlier = tuple(isr.joining.items()) if isinstance(isr, PendingExpand) else ()
        self.isr = PendingExpand(isr.committed, broker, follower.broker_epoch, earlier)
        # The follower may not have reached the log end yet, so the proposal counts as catching up. A repeated
        # proposal does not: the high watermark would wait anew each time, for a follower whose disk hangs.
        if not follower.is_kept_out:
            follower.caught_up_at = max(follower.caught_up_at, now)
        return True

    def is_at_rest(self, high_watermark: int, local_end: int) -> bool:
        """Whether the partition needs no periodic checks.

        That is so if all records are committed and on all in-sync replicas. Other replicas need no check
        either: they join when they fetch, or when the metadata show their broker again.
        """
        if not self.is_isr_settled or not isinstance(self._isr, CommittedIsr) or self.is_survivor:
            return False
        if self.followers and high_watermark < local_end:
            return False
        members = self.maximal
        for broker, follower in self.followers.items():
            if follower.end_offset < local_end and broker in members:
                return False
        return True

    def proposes_to_stay_alone(self, now: float) -> bool:
        """Move to PendingShrink if this leader is a survivor, even if no follower is in sync."""
        isr = self.isr
        if not self.is_survivor or not isinstance(isr, CommittedIsr) or now < self.retry_isr_at:
            return False
        self.isr = PendingShrink(isr, isr.members - {self.local_id})
        return True

    def proposes_to_remove(self, local_end: int, now: float, lag: float, hand_over_wait: float = 0.0) -> bool:
        """Move to PendingShrink if members have not been caught up for `lag` (replica.lag.time.max.ms).

        If half of the ISR or more has stopped fetching, the fault may be the leader's. For example, a
        firewall disconnects leader 1 from followers 2 and 3, but not from the controller. An ISR of {1} would
        leave no replica that may take over. So silent members stay for `hand_over_wait` seconds, in which
        they can report the broken links, and the controller can elect one of them.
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
        recently_silent = 0
        for broker in behind:
            follower = self.followers[broker]
            silent_for = now - max(follower.fetched_at, follower.caught_up_at)
            if lag < silent_for < hand_over_wait:
                recently_silent += 1
        may_be_unreachable = 2 * recently_silent >= len(isr.members)
        if may_be_unreachable:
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
