"""Computes target assignments that are too costly for a heartbeat, in steps between requests.

1. Match the group's regular expressions against the topics.
2. Run the assignor on the members of the present group epoch.
3. Write each changed target as a separate decision: all targets together may not fit into a batch.
4. Write the target epoch. Members receive their partitions with their next heartbeats.

Members that join or leave meanwhile raise the group epoch, so another round follows. A half-written target is
safe: reconciliation gives a partition to a member only when no other member owns it.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from math import inf
from typing import Final

from coordinator.decision import ShardDecision
from coordinator.group.consumer.assignors import changed_targets
from coordinator.group.consumer.draft import Draft
from coordinator.group.consumer.formats import encode
from coordinator.group.consumer.group import ConsumerGroup
from coordinator.group.consumer.members import PartitionSet
from coordinator.group.consumer.records import GroupChange, TargetChange, TargetEpochChange
from coordinator.group.outcome import Effects
from coordinator.group.timers import Timers
from coordinator.group.topics import KnownTopics
from coordinator.work import Work, in_steps

DELAY: Final = 0.25
"""Seconds from a group's request to its round. Members that join meanwhile share one assignment."""

WAITING_HEARTBEAT_MS: Final = 500
"""Longest heartbeat interval of a new member that waits for a round."""

_Round = Iterator[ShardDecision[None] | None]


class BackgroundAssignments:
    """The rounds of one shard's `groups`. Rounds of different groups take turns."""

    def __init__(
        self, groups: Mapping[str, ConsumerGroup], topics: KnownTopics, default_assignor: str
    ) -> None:
        self._groups = groups
        self._topics = topics
        self._default_assignor = default_assignor
        self._requested: Timers[str] = Timers()
        self._rounds: dict[str, _Round] = {}

    def __contains__(self, group_id: str) -> bool:
        return group_id in self._requested or group_id in self._rounds

    def retarget(self, draft: Draft, now: float) -> None:
        """Bring the group's target up to date: in the draft if that is cheap, otherwise by a round."""
        if draft.group.epoch <= draft.group.target_epoch and not draft.unresolved:
            return
        if draft.unresolved or draft.group_id in self or not draft.retarget(self._default_assignor):
            draft.ensure_target()
            if draft.group_id not in self._requested:
                self._requested.put(draft.group_id, now + DELAY)

    def forget(self, group_id: str) -> None:
        """Abandon the work for a deleted group."""
        self._requested.drop(group_id)
        self._rounds.pop(group_id, None)

    def next_deadline(self) -> float:
        """When to call `tick` (monotonic seconds)."""
        return -inf if self._rounds else self._requested.earliest

    def tick(self, now: float, now_ms: int) -> _Round:
        """Take the steps that are due. The caller may stop after any step; the next call continues."""
        for group_id in self._requested.due(now):
            group = self._groups.get(group_id)
            if group_id in self._rounds:
                self._requested.put(group_id, now + DELAY)
            elif group is not None and group.members:
                self._rounds[group_id] = self._round(group, now_ms)
        while self._rounds:
            group_id = next(iter(self._rounds))
            steps = self._rounds.pop(group_id)
            try:
                step = next(steps)
            except StopIteration:
                continue
            self._rounds[group_id] = steps
            yield step

    def _round(self, group: ConsumerGroup, now_ms: int) -> _Round:
        version = self._topics.version
        matches = yield from in_steps(self._topics.matches(group.stale_regexes(version)))
        draft = Draft(group, self._topics, Effects())
        draft.put_topics(matches, now_ms, bump=False)
        epoch = draft.group.epoch
        yield draft.out.decision(None)
        if group.epoch >= epoch:  # otherwise the records were refused, and the next heartbeat asks again
            group.checked = version
        if group.epoch > group.target_epoch:
            yield from self._assign(group)

    def _assign(self, group: ConsumerGroup) -> _Round:
        epoch = group.epoch
        targets = yield from in_steps(changed_targets(group, self._topics, self._default_assignor))
        for member_id, target in targets.items():
            decision = yield from in_steps(_target_decision(group.group_id, member_id, target))
            if member_id in group.members:
                yield decision
                if member_id in group.members and group.targets.get(member_id) != target:
                    return  # the record was refused: the target is not complete
        yield _decision(TargetEpochChange(group.group_id, epoch))


def _target_decision(group_id: str, member_id: str, target: PartitionSet) -> Work[ShardDecision[None]]:
    """Encode a target. A large target is encoded in one step, and replayed in the next."""
    decision = _decision(TargetChange(group_id, member_id, target))
    yield 2 * len(target)
    return decision


def _decision(change: GroupChange) -> ShardDecision[None]:
    out = Effects()
    out.write(*encode(change))
    return out.decision(None)
