"""Counts the partition leaders that this controller elects, and logs the elections that may lose records."""

import math
from collections import Counter
from enum import StrEnum

from kraft.process.events import Events
from metadata.controller.partitions.former_isr import Brokers
from metadata.delta import MetadataDelta
from metadata.image import MetadataImage, PartitionImage
from metadata.records import NO_LEADER

MAX_LINES = 100
"""Partitions that are named for each reason in `WINDOW` seconds. Further partitions are only counted."""
WINDOW = 60.0


class UncleanReason(StrEnum):
    """Why a replica leads that was neither in sync nor eligible."""

    LAST_LEADER_RETURNED = "last_leader_returned"
    """The replica had all committed records until its unclean stop. Only its disk can have lost any."""
    OUT_OF_SYNC = "out_of_sync"
    """Another replica was in sync for longer. Records that only this other replica had are lost."""
    LOG_LOST = "log_lost"
    """The replica has lost its log, so the partition starts empty."""


def unclean_reason(old: PartitionImage, leader: int, image: MetadataImage) -> UncleanReason:
    """The reason for the unclean election of `leader`, which changed the partition `old`."""
    brokers = Brokers(image.brokers, image.brokers.__contains__, image.leader_epoch_floor)
    if any(member.broker_id == leader and brokers.lack(member) for member in old.former_isr):
        return UncleanReason.LOG_LOST
    latest = (*old.isr, *(member.broker_id for member in old.former_isr), *old.last_known_elr)
    was_complete = latest[:1] == (leader,) or leader in old.unclean_elr
    return UncleanReason.LAST_LEADER_RETURNED if was_complete else UncleanReason.OUT_OF_SYNC


class PartitionElections:
    """The elections since this controller's start."""

    def __init__(self, events: Events) -> None:
        self.count = 0
        self.unclean = dict.fromkeys(UncleanReason, 0)
        self._events = events
        self._named: Counter[UncleanReason] = Counter()
        self._window_ends = -math.inf

    def note(self, delta: MetadataDelta, now: float) -> None:
        """Count and log the elections in a committed change. `now` is monotonic seconds."""
        unnamed: Counter[UncleanReason] = Counter()
        for change in delta.partitions:
            old = change.old
            leader = change.new.leader
            if old is None or leader in (old.leader, NO_LEADER):
                continue
            self.count += 1
            if not change.new.recovering or leader in old.isr or leader in old.elr:
                continue
            reason = unclean_reason(old, leader, delta.new)
            topic = delta.new.topics.by_id[change.topic_id]
            if reason is UncleanReason.LOG_LOST and topic.awaits_log(change.partition):
                continue  # the broker has restarted during a restore, and the backup has the log
            self.unclean[reason] += 1
            if self._may_name(reason, now):
                self._events.warning(
                    "partition.unclean_election",
                    partition=f"{change.topic}-{change.partition}",
                    leader=leader,
                    reason=reason.value,
                )
            else:
                unnamed[reason] += 1
        for reason, count in unnamed.items():
            self._events.warning("partition.more_unclean_elections", partitions=count, reason=reason.value)

    def _may_name(self, reason: UncleanReason, now: float) -> bool:
        if now >= self._window_ends:
            self._window_ends = now + WINDOW
            self._named.clear()
        self._named[reason] += 1
        return self._named[reason] <= MAX_LINES
