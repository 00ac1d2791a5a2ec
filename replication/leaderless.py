"""Reports the log ends of this broker's leaderless partitions, so that the controller can elect the best log.

The reports are repeated in rounds until a leader is elected, because the controller does not store them.
A fenced broker reports nothing, because its logs do not compete.
"""

from itertools import islice
from typing import NamedTuple
from uuid import UUID

from kafkawire.aliases import TopicIdPartition
from logstore.log import Log
from metadata.controller.decision import ITEMS_PER_STEP
from metadata.image import PartitionImage
from metadata.log_ends import REPORTED_EPOCHS, EpochStart, LogEnd
from replication.partition import LocalReplica


class _Waiting(NamedTuple):
    """`replica` is None if no disk had room for the log. `since` is monotonic seconds."""

    replica: LocalReplica | None
    image: PartitionImage
    since: float


class LeaderlessReplicas:
    """The replicas whose partitions have other replicas, and no leader."""

    def __init__(self) -> None:
        self._waiting: dict[TopicIdPartition, _Waiting] = {}
        self._due: dict[TopicIdPartition, None] = {}

    @property
    def has_due_reports(self) -> bool:
        """Whether the next heartbeat should leave at once."""
        return bool(self._due)

    def note(
        self, key: TopicIdPartition, replica: LocalReplica | None, image: PartitionImage, now: float
    ) -> None:
        """Note the metadata that a replica has applied."""
        if image.has_leader or len(image.replicas) == 1:
            self.forget(key)
            return
        known = self._waiting.get(key)
        # The wait for an election begins anew when the partition gets or loses its eligible leader replicas.
        is_same_wait = known is not None and bool(known.image.elr) == bool(image.elr)
        since = known.since if known is not None and is_same_wait else now
        self._waiting[key] = _Waiting(replica, image, since)
        self._due[key] = None

    def forget(self, key: TopicIdPartition) -> None:
        """Stop reporting a replica."""
        if self._waiting.pop(key, None) is not None:
            self._due.pop(key, None)

    def begin_round(self) -> None:
        """Make all reports due."""
        self._due = dict.fromkeys(self._waiting)

    def take_reports(self, now: float) -> tuple[LogEnd, ...]:
        """The reports for one heartbeat. A new round begins if none is due."""
        if not self._due:
            self.begin_round()
        keys = list(islice(self._due, ITEMS_PER_STEP))
        for key in keys:
            del self._due[key]
        return tuple(_report(key, self._waiting[key], now) for key in keys)


def _report(key: TopicIdPartition, waiting: _Waiting, now: float) -> LogEnd:
    replica, image, since = waiting
    topic_id, index = key
    empty = LogEnd(UUID(bytes=topic_id), index, image.leader_epoch, waited=now - since)
    if replica is None:
        return empty
    log = replica.log
    return empty._replace(
        end_offset=log.end_offset, high_watermark=replica.high_watermark, epochs=_last_epochs(log)
    )


def _last_epochs(log: Log) -> tuple[EpochStart, ...]:
    """The last leader epochs that have records, the newest first."""
    epochs: list[EpochStart] = []
    end = log.end_offset
    while end > log.start_offset and len(epochs) < REPORTED_EPOCHS:
        epoch = log.epoch_at(end - 1)
        if epoch < 0:
            break
        start = max(log.end_offset_for_epoch(epoch - 1).end_offset, log.start_offset)
        epochs.append(EpochStart(epoch, start))
        end = start
    return tuple(epochs)
