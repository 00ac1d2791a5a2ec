"""Mutants that each disable one replication rule. The simulation must detect them."""

import sys
from collections.abc import Mapping

from msgspec.structs import replace

from chaos.cluster.scenarios import small_cluster
from chaos.simulation.planting import Mutant
from chaos.simulation.scenario import Scenario
from kafkawire.errors import ErrorCode, KafkaError
from logstore.epochs import EpochCache
from logstore.log import EpochEnd
from logstore.recovery import summary
from logstore.steps import LogSteps
from metadata.image import PartitionImage
from replication.fetches.fetch_messages import FetchedPartition, ReplicaFetchReply
from replication.fetches.fetcher import ReplicaFetcher
from replication.fetches.sessions import _Fetching
from replication.follower import FollowerRole
from replication.isr import CommittedIsr, IsrChange, PendingExpand, PendingShrink
from replication.leader import BrokerEpochs, FollowerProgress, LeaderRole
from replication.partition import LocalReplica
from replication.settings import ReplicationSettings

_update = LocalReplica.update
_fetched_by = LocalReplica.fetched_by
_configure = LocalReplica.configure
_note_sent = _Fetching.note_sent
_apply_steps = ReplicaFetcher.apply_steps


def _truncate_to_high_watermark(
    self: LocalReplica, image: PartitionImage, broker_epochs: BrokerEpochs, now: float
) -> None:
    before = self.role
    _update(self, image, broker_epochs, now)
    if self.role != before and isinstance(self.role, FollowerRole):
        self.log.truncate_to(self.high_watermark)


def _only_committed(self: PendingExpand) -> frozenset[int]:
    return self.committed.members


def _with_the_new(self: PendingExpand) -> frozenset[int]:
    return self.committed.members.union(self.joining)


def _only_remaining(self: PendingShrink) -> frozenset[int]:
    return self.proposed


def _fall_back(self: LocalReplica, change: IsrChange, error: ErrorCode, now: float) -> None:
    del error
    leader = self.role
    if isinstance(leader, LeaderRole) and leader.epoch == change.leader_epoch:
        leader.isr = leader.isr.committed
        self._advance_high_watermark(leader, now)


def _fetched_in_any_epoch(
    self: LocalReplica,
    follower_id: int,
    broker_epoch: int,
    claimed_epoch: int,
    offset: int,
    last_epoch: int,
    now: float,
) -> EpochEnd | None:
    del claimed_epoch, last_epoch
    return _fetched_by(self, follower_id, broker_epoch, self.leader_epoch, offset, -1, now)


def _fetched_by_any_incarnation(
    self: LocalReplica,
    follower_id: int,
    broker_epoch: int,
    claimed_epoch: int,
    offset: int,
    last_epoch: int,
    now: float,
) -> EpochEnd | None:
    leader = self.leads()
    progress = leader.followers.get(follower_id)
    known = leader.broker_epochs(follower_id)
    latest = max(
        broker_epoch,
        progress.broker_epoch if progress is not None else -1,
        known if known is not None else -1,
    )
    return _fetched_by(self, follower_id, latest, claimed_epoch, offset, last_epoch, now)


def _add_if_eligible(self: LeaderRole, broker: int, high_watermark: int, now: float, **_: bool) -> bool:
    isr = self.isr
    if isinstance(isr, PendingExpand | PendingShrink) or broker in isr.members or now < self.retry_isr_at:
        return False
    end = self.followers[broker].end_offset
    if end < max(high_watermark, self.start_offset) or self.broker_epochs(broker) is None:
        return False
    self.isr = PendingExpand(isr, broker, -1)
    return True


def _without_epochs(
    self: LeaderRole, pending: PendingExpand | PendingShrink, local_broker_epoch: int
) -> tuple[tuple[int, int], ...]:
    del self, local_broker_epoch
    return tuple((broker, -1) for broker in sorted(pending.proposed))


def _leader_end(self: LeaderRole, local_end: int, now: float, lag: float, join_wait: float | None) -> int:
    del self, now, lag, join_wait
    return local_end


def _add_at_once(self: LeaderRole, broker: int, high_watermark: int, now: float, **_: bool) -> bool:
    del high_watermark
    isr = self.isr
    if isinstance(isr, PendingExpand | PendingShrink) or broker in isr.members or now < self.retry_isr_at:
        return False
    follower: FollowerProgress = self.followers[broker]
    if follower.end_offset < 0 or self.broker_epochs(broker) != follower.broker_epoch:
        return False
    self.isr = PendingExpand(isr, broker, follower.broker_epoch)
    return True


def ignore_divergence(
    self: LocalReplica,
    follower_id: int,
    broker_epoch: int,
    claimed_epoch: int,
    offset: int,
    last_epoch: int,
    now: float,
) -> EpochEnd | None:
    """A leader that serves a follower whose log has diverged."""
    del last_epoch
    if offset > self.log.end_offset:
        raise KafkaError(ErrorCode.OFFSET_OUT_OF_RANGE)
    return _fetched_by(self, follower_id, broker_epoch, claimed_epoch, offset, -1, now)


def _never_under(self: LocalReplica, leader: LeaderRole) -> bool:
    del self, leader
    return False


def _held_without_sync(self: LocalReplica) -> int:
    return self.log.end_offset


def _latest_offset_at_once(self: LocalReplica, *, read_committed: bool, claimed_epoch: int = -1) -> int:
    del read_committed, claimed_epoch
    self.leads()
    return self.high_watermark


def _accept_any_reply(
    self: LocalReplica, change: IsrChange, isr: frozenset[int], partition_epoch: int, now: float
) -> None:
    leader = self.role
    if not isinstance(leader, LeaderRole) or leader.epoch != change.leader_epoch:
        return
    if partition_epoch > leader.isr.committed.partition_epoch:
        leader.isr = CommittedIsr(isr, partition_epoch)
        self.partition_epoch = max(self.partition_epoch, partition_epoch)
        self._advance_high_watermark(leader, now)


def _no_epochs(_entries: object) -> EpochCache:
    return EpochCache()


def _keep_settings(self: LocalReplica, settings: ReplicationSettings) -> None:
    if settings.min_insync_replicas <= self.settings.min_insync_replicas:
        _configure(self, settings)


def _sent_is_acknowledged(self: _Fetching, entry: FetchedPartition) -> None:
    _note_sent(self, entry)
    self.progress.end_offset = max(self.progress.end_offset, self.progress.sent_offset)


def _apply_anywhere(
    self: ReplicaFetcher, reply: ReplicaFetchReply, payload: memoryview, now: float
) -> LogSteps[None]:
    entries = [replace(entry, offset=-1, next_offset=-1) for entry in reply.partitions]
    for entry in entries:
        if entry.key in self.partitions and entry.key not in self._asked and not entry.error:
            self._ask(self.partitions[entry.key], [], now)
        if entry.key in self._asked:
            self._asked[entry.key].offset = self.partitions[entry.key].log.end_offset
    return _apply_steps(self, replace(reply, partitions=entries, session_epoch=sys.maxsize), payload, now)


def _steady(faults: Mapping[str, float], **shape: object) -> Scenario:
    """Like `small_cluster`, with the steady clients alone."""
    usual = {"producers": 0, "rare_clients": ("steady-clients",), "replicas": 3, "lag": 0.8, "latency": 0.02}
    return small_cluster(faults, **usual | shape)


ELECTIONS = _steady({"kill": 1.5, "elect": 0.5}, partitions=2)
DISCONNECTED_FOLLOWERS = _steady({"cut-follower": 1.0})
SHORT_ISR = _steady({"cut-follower": 1.0}, min_isr=3)
SLOW_COPIES = _steady({"replace-disk": 1.0}, fetch_bytes=100)
ISOLATED_LEADERS = _steady({"isolate": 1.5}, partitions=3)
LOST_ANSWERS = _steady({"cut-follower": 1.5, "lose-isr-answer": 0.3})
MIN_ISR_CHANGES = _steady({"min-isr": 1.0}, min_isr=1)
BLACKOUTS = _steady({"power-cut-all": 2.0, "slow-disk": 0.2}, flush=True, replicas=1, partitions=3)
EMPTY_DISKS = _steady({"replace-disk": 0.3}, rare_clients=(), producers=1, lag=3.0)
CLEAN_STOPS = _steady({"leave": 1.0, "elect": 0.5})
LATE_REPLIES = _steady({}, latency=0.05, fetch_bytes=None)

MUTANTS: Mapping[str, Mutant] = {
    "truncate-to-high-watermark": Mutant(
        "a follower truncates to its own high watermark (KIP-101)",
        ((LocalReplica, "update", _truncate_to_high_watermark),),
        ELECTIONS,
    ),
    "no-maximal-isr": Mutant(
        "the high watermark ignores proposed members (KIP-497)",
        (
            (PendingExpand, "maximal", property(_only_committed)),
            (PendingExpand, "proposed", property(_with_the_new)),
        ),
        DISCONNECTED_FOLLOWERS,
    ),
    "shrink-counts-at-once": Mutant(
        "members whose removal is only proposed no longer count (KIP-497)",
        ((PendingShrink, "maximal", property(_only_remaining)),),
        DISCONNECTED_FOLLOWERS,
    ),
    "lost-answer-is-a-refusal": Mutant(
        "a leader falls back to the committed ISR after any error (KIP-497)",
        ((LocalReplica, "isr_change_refused", _fall_back),),
        LOST_ANSWERS,
    ),
    "no-leader-epoch-fence": Mutant(
        "a leader counts fetches of any leader epoch (KIP-320)",
        ((LocalReplica, "fetched_by", _fetched_in_any_epoch),),
        ISOLATED_LEADERS,
    ),
    "no-broker-epoch-check": Mutant(
        "one incarnation of a broker counts for another, in fetches and in proposals (KIP-903)",
        (
            (LocalReplica, "fetched_by", _fetched_by_any_incarnation),
            (LeaderRole, "proposes_to_add", _add_if_eligible),
            (LeaderRole, "members_with_epochs", _without_epochs),
        ),
        EMPTY_DISKS,
    ),
    "acknowledge-before-isr": Mutant(
        "the high watermark is the leader's log end", ((LeaderRole, "committed_end", _leader_end),)
    ),
    "expand-before-caught-up": Mutant(
        "a follower joins the ISR before it has caught up",
        ((LeaderRole, "proposes_to_add", _add_at_once),),
        SLOW_COPIES,
    ),
    "ignore-diverging-epochs": Mutant(
        "a leader does not compare the last fetched epoch (KIP-595)",
        ((LocalReplica, "fetched_by", ignore_divergence),),
        ISOLATED_LEADERS,
    ),
    "advance-under-min-isr": Mutant(
        "records commit with fewer than min.insync.replicas (KIP-966)",
        ((LocalReplica, "_is_under_min_isr", _never_under),),
        SHORT_ISR,
    ),
    "acknowledge-before-sync": Mutant(
        "unsynced records are acknowledged (flush.messages=1)",
        ((LocalReplica, "durable_end", _held_without_sync),),
        BLACKOUTS,
    ),
    "latest-offset-at-once": Mutant(
        "a new leader returns its high watermark before it has caught up (KIP-207)",
        ((LocalReplica, "latest_offset", _latest_offset_at_once),),
        ELECTIONS,
    ),
    "shrink-before-metadata": Mutant(
        "a leader shrinks its ISR before it knows the controller's min.insync.replicas (KIP-966)",
        ((LocalReplica, "isr_changed", _accept_any_reply),),
        MIN_ISR_CHANGES,
    ),
    "sent-counts-as-acknowledged": Mutant(
        "a leader counts the records that a stream has in flight",
        ((_Fetching, "note_sent", _sent_is_acknowledged),),
        DISCONNECTED_FOLLOWERS,
    ),
    "stale-replies-are-applied": Mutant(
        "a follower appends the replies that were in flight when its log or leader epoch changed",
        ((ReplicaFetcher, "apply_steps", _apply_anywhere),),
        LATE_REPLIES,
    ),
    "summary-without-epochs": Mutant(
        "a log that opens from its summary has no leader epochs",
        ((summary, "EpochCache", _no_epochs),),
        CLEAN_STOPS,
    ),
    "deaf-to-min-isr": Mutant(
        "a leader ignores a raised min.insync.replicas (KIP-966)",
        ((LocalReplica, "configure", _keep_settings),),
        MIN_ISR_CHANGES,
    ),
}
