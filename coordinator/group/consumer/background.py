"""Computes target assignments that are too costly or too early for a heartbeat, in steps between requests.

1. Match the group's regular expressions against the topics.
2. Run the assignor on the members of the present group epoch.
3. Write each changed target as a separate decision: all targets together may not fit into a batch.
4. Write the target epoch. Members receive their partitions with their next heartbeats.

Members that join or leave meanwhile raise the group epoch, so another round follows. A half-written target is
safe: reconciliation gives a partition to a member only when no other member owns it.

A group is assigned at most once in its assignment interval (KIP-1263). The time of the last assignment is not
stored, so a new coordinator may assign at once.
"""

from collections.abc import Iterator, Mapping
from math import inf
from typing import Final

from coordinator.decision import ShardDecision
from coordinator.group.consumer.assignors import changed_targets
from coordinator.group.consumer.config import TimingOf
from coordinator.group.consumer.draft import Draft
from coordinator.group.consumer.formats import encode
from coordinator.group.consumer.group import ConsumerGroup
from coordinator.group.consumer.members import PartitionSet
from coordinator.group.consumer.records import TargetChange
from coordinator.group.events import GroupAssigned
from coordinator.group.outcome import Effects
from coordinator.group.topics import KnownTopics
from coordinator.work import Work, in_steps
from kafkawire.steps import Done, advance
from logstore.timers import Timers

DELAY: Final = 0.25
"""Seconds from a group's request to its round. Members that join meanwhile share one assignment."""

WAITING_HEARTBEAT_MS: Final = 500
"""Longest heartbeat interval of a new member that waits for a round."""


class BackgroundAssignments:
    """The rounds of one shard's `groups`. Rounds of different groups take turns."""

    def __init__(
        self,
        groups: Mapping[str, ConsumerGroup],
        topics: KnownTopics,
        default_assignor: str,
        timing: TimingOf,
    ) -> None:
        self._groups = groups
        self._topics = topics
        self._default_assignor = default_assignor
        self._timing = timing
        self._assigned_at: dict[str, float] = {}
        self._requested: Timers[str] = Timers()
        self._rounds: dict[str, Iterator[ShardDecision[None] | None]] = {}

    def __contains__(self, group_id: str) -> bool:
        return group_id in self._requested or group_id in self._rounds

    def must_wait(self, group_id: str, now: float) -> bool:
        """Whether a request cannot assign the group now, however cheap that would be."""
        return group_id in self or now < self._earliest(group_id)

    def _earliest(self, group_id: str) -> float:
        return self._assigned_at.get(group_id, -inf) + self._timing(group_id).assignment_interval_ms / 1000

    def retarget(self, draft: Draft, now: float) -> None:
        """Update the group's target: in the draft if that is due and cheap, otherwise by a round."""
        group_id = draft.group_id
        if draft.group.epoch <= draft.group.target_epoch and not draft.unresolved:
            return
        if not (draft.unresolved or self.must_wait(group_id, now)) and draft.retarget(self._default_assignor):
            self._assigned_at[group_id] = now
        elif group_id not in self._requested:
            self._requested.put(group_id, now + DELAY)

    def forget(self, group_id: str) -> None:
        """Abandon the work for a group that is empty or deleted. Its next member is assigned at once."""
        self._requested.drop(group_id)
        self._rounds.pop(group_id, None)
        self._assigned_at.pop(group_id, None)

    def next_deadline(self) -> float:
        """When to call `tick` (monotonic seconds)."""
        return -inf if self._rounds else self._requested.earliest

    def tick(self, now: float, now_ms: int) -> Iterator[ShardDecision[None] | None]:
        """Take the steps that are due. The caller may stop after any step; the next call continues."""
        for group_id in self._requested.due(now):
            group = self._groups.get(group_id)
            if group_id in self._rounds:
                self._requested.put(group_id, now + DELAY)
            elif now < (earliest := self._earliest(group_id)):
                self._requested.put(group_id, min(earliest, now + DELAY))  # the interval may be shortened
            elif group is not None and group.members:
                self._rounds[group_id] = self._round(group, now_ms)
        while self._rounds:
            group_id = next(iter(self._rounds))
            steps = self._rounds.pop(group_id)
            step = advance(steps)
            if isinstance(step, Done):
                continue
            self._rounds[group_id] = steps
            if step is not None and any(isinstance(event, GroupAssigned) for event in step.events):
                self._assigned_at[group_id] = now
            yield step

    def _round(self, group: ConsumerGroup, now_ms: int) -> Iterator[ShardDecision[None] | None]:
        version = self._topics.version
        matches = yield from in_steps(group.matches(self._topics))
        draft = Draft(group, self._topics, Effects())
        draft.put_topics(matches, now_ms, None)
        epoch = draft.group.epoch
        yield draft.out.decision(None)
        if group.epoch >= epoch:  # otherwise the records were refused, and the next heartbeat asks again
            group.checked = version
        if group.epoch > group.target_epoch:
            yield from self._assign(group)

    def _assign(self, group: ConsumerGroup) -> Iterator[ShardDecision[None] | None]:
        epoch = group.epoch
        targets = yield from in_steps(changed_targets(group, self._topics, self._default_assignor))
        for member_id, target in targets.items():
            decision = yield from in_steps(_target_decision(group.group_id, member_id, target))
            if member_id in group.members:
                yield decision
                if member_id in group.members and group.targets.get(member_id) != target:
                    return  # the record was refused: the target is not complete
        draft = Draft(group, self._topics, Effects())
        draft.complete_target(epoch, self._default_assignor)
        yield draft.out.decision(None)


def _target_decision(group_id: str, member_id: str, target: PartitionSet) -> Work[ShardDecision[None]]:
    """Encode a target. A large target is encoded in one step, and replayed in the next."""
    out = Effects()
    out.write(*encode(TargetChange(group_id, member_id, target)))
    yield 2 * len(target)
    return out.decision(None)
