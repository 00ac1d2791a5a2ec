"""Lets a follower skip the records that the bucket has (KIP-405, KIP-1023).

1. The leader refuses the follower's fetch with OFFSET_MOVED_TO_TIERED_STORAGE.
2. The follower asks the leader for the `Head`: the range to skip, with its leader epochs and producers.
3. The follower empties its log, begins behind the head, and fetches again when its log is ready.

Kafka's follower reads epochs and producers from the store. Here they come from the leader's own log. So they
match the leader's history after any election, and a follower gets in sync while the store is unavailable.
"""

from contextlib import closing
from functools import partial
from typing import Final, NamedTuple

from kafkawire.errors import ErrorCode, KafkaError
from logstore.busy import Busy
from logstore.epochs import EpochStart
from logstore.invariants import violated
from logstore.log import Log
from logstore.producers.producers import ProducerStates
from logstore.producers.snapshots import encode_snapshot
from logstore.remote.remote_log import RemoteLog
from logstore.steps import LogSteps, guarded
from replication.follower import FollowerRole
from replication.leader import LeaderRole
from replication.partition import LocalReplica
from replication.tiers.limits import offloadable_end, tail_start

MAX_REPLAY_STEPS: Final = 2000
"""Steps after which the head ends at the last producer snapshot instead. They take a few seconds."""


class Head(NamedTuple):
    """The records that a follower skips. `producers` is the snapshot at `end_offset`."""

    start_offset: int
    end_offset: int
    epochs: tuple[EpochStart, ...]
    compacted_to: int
    purged_to: int
    producers: bytes


def find_head(leader: LocalReplica, leader_epoch: int) -> LogSteps[Head]:
    """The head for a follower. Raises KafkaError, after which the follower fetches again; StorageError."""
    leader.check_epoch(leader_epoch)
    role = leader.leads()
    log = leader.log
    view = log.view
    end = tail_start(log, offloadable_end(leader))
    first = view.segment_at(end)
    replacements = view.replacements

    def check() -> None:
        if leader.role is not role or view.replacements != replacements or view.has_deleted(first):
            raise KafkaError(ErrorCode.OFFSET_NOT_AVAILABLE, "the leader's log has changed")

    end, producers = yield from guarded(_producers_near(log, end), check)
    if producers.incomplete:
        first.file.report_damage()
        raise KafkaError(ErrorCode.CORRUPT_MESSAGE, f"a batch before offset {end} is damaged")
    must_copy_local_records = end > log.local_start_offset and not log.config.offloads
    if end <= log.start_offset or must_copy_local_records:
        raise KafkaError(ErrorCode.OFFSET_NOT_AVAILABLE, "the follower has nothing to skip")
    epochs = tuple(epoch for epoch in view.epochs if epoch.start_offset < end)
    return Head(log.start_offset, end, epochs, view.compacted_to, view.purged_to, encode_snapshot(producers))


def _producers_near(log: Log, end: int) -> LogSteps[tuple[int, ProducerStates]]:
    """An offset up to `end`, and the producers' state there.

    The state at `end` needs a replay from the last producer snapshot. If that replay takes too long, the
    result is the snapshot itself, and the follower copies the records behind the snapshot.
    """
    view = log.view
    load = partial(view.load_producers, end)
    start, states = yield from log.loads.in_steps(load)
    may_end_early = start > max(log.start_offset, view.purged_to)
    with closing(view.replay_producers(states, start, end)) as steps:
        for count, step in enumerate(steps):
            if count >= MAX_REPLAY_STEPS and may_end_early and step is None:
                return (yield from log.loads.in_steps(load))
            yield step
    return end, states


def skip_head(follower: LocalReplica, role: FollowerRole, head: Head) -> bool:
    """Begin behind the head that the leader of `role` has sent; False if it is stale. Raises StorageError."""
    is_awaited = follower.outbox.moved.pop(follower, None) is role and follower.role is role
    if not is_awaited or follower.log.end_offset >= head.end_offset or follower.log.busy() is not None:
        return False
    remote = RemoteLog(
        head.start_offset,
        head.end_offset,
        epochs=head.epochs,
        compacted_to=head.compacted_to,
        purged_to=head.purged_to,
    )
    restart_at_remote_end(follower, remote, head.producers)  # after a full disk, step 1 comes again
    return True


def restart_at_remote_end(replica: LocalReplica, remote: RemoteLog, producers: bytes) -> Busy | None:
    """Empty a log. After a queued change it goes on from the end of `remote`, if the disk has room.

    Raises as `Log.begin_at_remote_end`.
    """
    if isinstance(replica.role, LeaderRole):
        violated("a leader never empties its log", replica=replica, offset=remote.end_offset)
    return replica.log.begin_at_remote_end(
        remote,
        producers,
        on_emptied=partial(replica.note_emptied, remote.start_offset),  # lowers the checkpoints first
        on_taken=partial(replica.note_committed, remote.end_offset),
    )


def adopt_start(replica: LocalReplica, remote: RemoteLog) -> None:
    """Raise a leader's log start to that of the newest catalog; see `Log.request_start`.

    An earlier leader may have deleted records just before its end, or this log may have lost its manifest.
    The remote log of another history deletes nothing from the disk.
    """
    log = replica.log
    if isinstance(replica.role, LeaderRole) and remote.start_offset > log.start_offset:
        limit = replica.high_watermark if log.agreed_end(remote) else log.local_start_offset
        log.request_start(min(remote.start_offset, limit))
        replica.notify_watchers()
