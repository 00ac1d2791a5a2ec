"""A KIP-848 group with the changes of the decision in progress."""

from collections.abc import Mapping, Sequence
from typing import Final

from msgspec.structs import replace

from coordinator.group.consumer.assignors import changed_targets
from coordinator.group.consumer.formats import encode
from coordinator.group.consumer.group import ConsumerGroup
from coordinator.group.consumer.members import NOTHING, ConsumerMember, CurrentAssignment, PartitionSet
from coordinator.group.consumer.reconciliation import MemberTarget, reconcile
from coordinator.group.consumer.records import (
    EpochChange,
    GroupChange,
    GroupEpoch,
    MemberChange,
    PartitionMetadataChange,
    ProgressChange,
    RegexChange,
    Resolved,
    TargetChange,
    TargetEpochChange,
)
from coordinator.group.events import CONSUMER, GroupAssigned, JoinReason, MemberEvent, RebalanceBegan
from coordinator.group.outcome import Effects
from coordinator.group.topics import KnownTopics, TopicFilter
from coordinator.work import at_once
from logstore.invariants import violated

FIRST_EPOCH: Final = 1
"""The epoch of a new group. Members wait in this epoch for the first target, since epoch 0 means a join."""


class Draft:
    """Collects changes.

    `group` becomes a copy at the first write. The original changes only on replay, so a rejected decision
    leaves it untouched.
    """

    def __init__(self, group: ConsumerGroup, topics: KnownTopics, out: Effects) -> None:
        self.group = group
        self.out = out
        self.unresolved = False
        """Whether matching the group's expressions was too costly for this decision."""
        self._resubscribed = False
        self._original = group
        self._topics = topics

    def write(self, change: GroupChange) -> None:
        """Write the record of a change."""
        if self.group is self._original:
            self.group = self._original.copy()
        self.group.apply(change)
        self.out.write(*encode(change))

    @property
    def group_id(self) -> str:
        return self.group.group_id

    @property
    def has_unchecked_topics(self) -> bool:
        """Whether any topic has changed since the last `check_topics`."""
        return self.group.checked != self._topics.version

    def note_arrival(self, member: ConsumerMember, client_reason: str = "") -> None:
        """Note that a member joins."""
        before = self._original
        if member.member_id in before.members and before.progress_of(member.member_id).epoch >= 0:
            reason = JoinReason.AGAIN
        else:
            reason = JoinReason.STATIC if (member.instance_id or "") in before.static else JoinReason.NEW
        self.out.note(MemberEvent.of(self.group_id, member, reason, client_reason))

    # -- members ----------------------------------------------------------------------------------

    def put_member(self, before: ConsumerMember, member: ConsumerMember, default_assignor: str) -> str | None:
        """Write a member's subscription, if changed. Returns the reason for a new epoch, if one is needed."""
        known = self.group.members.get(member.member_id)
        if known == member:
            return None
        self._resubscribed = (before.topics, before.regex) != (member.topics, member.regex)
        # Counting the votes scans the group.
        votes = not self._resubscribed and before.assignor != member.assignor
        assignor = self.group.assignor(default_assignor) if votes else None
        self.write(MemberChange(self.group_id, member.member_id, member))
        if self._resubscribed:
            return f"{member.member_id} {'joined' if known is None else 'changed its subscription'}"
        if votes and (elected := self.group.assignor(default_assignor)) != assignor:
            return f"the assignor changed to {elected}"
        return None

    def put_progress(self, member_id: str, progress: CurrentAssignment) -> None:
        """Write a member's current assignment, if changed."""
        before = self.group.progress_of(member_id)
        if before == progress:
            return
        if not all(map(self.group.is_free, progress.owned - before.owned)):
            violated("a partition has one owner in a group", group=self.group_id, member=member_id)
        self.write(ProgressChange(self.group_id, member_id, progress))

    def remove(self, member_id: str) -> None:
        """Write a member's tombstones."""
        self.write(ProgressChange(self.group_id, member_id, None))
        self.write(TargetChange(self.group_id, member_id, None))
        self.write(MemberChange(self.group_id, member_id, None))

    def replace(self, old: ConsumerMember, new: ConsumerMember) -> None:
        """Move a returning static member's assignment to its new id, at epoch 0."""
        target = self.group.targets.get(old.member_id, NOTHING)
        had = self.group.progress_of(old.member_id)
        self.remove(old.member_id)
        overwrites = new.member_id in self.group.members
        self.write(MemberChange(self.group_id, new.member_id, new))
        self.write(TargetChange(self.group_id, new.member_id, target))
        progress = replace(had.moved(0, had.state, had.assigned, had.revoking), previous_epoch=0)
        self.write(ProgressChange(self.group_id, new.member_id, progress))
        # A target that is being computed names the old member. An overwritten target leaves partitions over.
        if overwrites or self.group.epoch > self.group.target_epoch:
            self.begin_epoch(self.group.metadata_hash, f"{new.member_id} replaced {old.member_id}")

    def reconcile(self, member_id: str, owned: PartitionSet | None) -> None:
        """Move a member towards its target assignment. Raises KafkaError(FENCED_MEMBER_EPOCH).

        The target may be older than the member's subscription. The member keeps only subscribed topics.
        """
        group = self.group
        progress = group.progress_of(member_id)
        if progress.is_at(group.target_epoch) and not self._resubscribed:
            return
        target = group.target_of(member_id)
        if group.epoch > target.epoch:
            unwanted = self._unsubscribed(member_id, target.assignment)
            target = MemberTarget(target.epoch, target.assignment - unwanted)
        progress = reconcile(progress, target, owned, group.is_free)
        if self._resubscribed and (unwanted := self._unsubscribed(member_id, progress.assigned)):
            progress = reconcile(progress.without(unwanted), target, owned, group.is_free)
        self.put_progress(member_id, progress)

    def _unsubscribed(self, member_id: str, partitions: PartitionSet) -> PartitionSet:
        if not partitions:
            return NOTHING
        names = self.group.topics_of(self.group.members[member_id])
        name_of = self._topics.name_of
        return frozenset(partition for partition in partitions if name_of(partition[0]) not in names)

    # -- the group --------------------------------------------------------------------------------

    def create(self, epoch: int = FIRST_EPOCH, metadata_hash: int = 0) -> None:
        """Write the first epoch of a group, whose target counts as computed."""
        self.write(EpochChange(self.group_id, GroupEpoch(epoch, metadata_hash)))
        self.write(TargetEpochChange(self.group_id, epoch))

    def note_rights(self, regex: str | None, may_describe: TopicFilter | None) -> None:
        """Note the rights of an expression's subscriber. Its first rights make the group match again."""
        if regex is not None and may_describe is not None:
            if regex not in self.group.filters:
                self.group.checked = None
                self._original.checked = None
            self.group.filters[regex] = may_describe

    def check_topics(self, now_ms: int, reason: str | None) -> None:
        """Start a new group epoch if there is a `reason`, or if the subscribed topics have changed."""
        version = self._topics.version
        matches = at_once(self.group.matches(self._topics))
        self.put_topics(matches or {}, now_ms, reason)
        self.unresolved = matches is None
        if not self.unresolved:
            # If anything was written, this marks only the copy: the records may still be refused.
            self.group.checked = version

    def put_topics(self, matches: Mapping[str, tuple[str, ...]], now_ms: int, reason: str | None) -> None:
        """Write the topics that expressions match. Begin a new epoch for `reason`, or if a topic changed."""
        for regex in sorted(self.group.regexes.keys() - self.group.regex_users.keys()):
            self.write(RegexChange(self.group_id, regex, None))
        for regex in [regex for regex in self.group.filters if regex not in self.group.regex_users]:
            del self.group.filters[regex]
        for regex, names in matches.items():
            known = self.group.regexes.get(regex)
            if regex in self.group.regex_users and (known is None or known.topics != names):
                self.write(RegexChange(self.group_id, regex, Resolved(names, self._topics.version, now_ms)))
                reason = reason or "a subscribed expression matches other topics"
        metadata_hash = self._topics.hash_of_subscriptions(self.group.subscribed_lists())
        if reason or metadata_hash != self.group.metadata_hash:
            self.begin_epoch(metadata_hash, reason or "a subscribed topic was created, deleted or enlarged")

    def begin_epoch(self, metadata_hash: int, reason: str) -> None:
        """Start a new group epoch. The epoch needs a new target assignment, unless the group is empty."""
        epoch = self.group.epoch + 1
        if self.group.has_old_metadata:
            self.write(PartitionMetadataChange(self.group_id))
        self.write(EpochChange(self.group_id, GroupEpoch(epoch, metadata_hash)))
        if self.group.members:
            self.out.note(RebalanceBegan(self.group_id, CONSUMER, epoch, reason))
        else:
            self.write(TargetEpochChange(self.group_id, epoch))

    def retarget(self, default_assignor: str) -> bool:
        """Write the target of the present epoch. Returns False, and writes nothing, if that is too costly."""
        targets = at_once(changed_targets(self.group, self._topics, default_assignor))
        if targets is None:
            return False
        for member_id, target in targets.items():
            self.write(TargetChange(self.group_id, member_id, target))
        self.complete_target(self.group.epoch, default_assignor)
        return True

    def complete_target(self, epoch: int, default_assignor: str) -> None:
        """Write that the members' targets are those of `epoch`."""
        if not self.group.target_epoch <= epoch <= self.group.epoch:
            violated(
                "a target's epoch never falls, and never exceeds the group's epoch",
                group=self.group_id,
                group_epoch=self.group.epoch,
                target_epoch=self.group.target_epoch,
                new_epoch=epoch,
            )
        members = len(self.group.members)
        assignor = self.group.assignor(default_assignor)
        self.write(TargetEpochChange(self.group_id, epoch))
        self.out.note(GroupAssigned(self.group_id, CONSUMER, epoch, members, assignor))

    def evict(self, gone: Sequence[MemberEvent], now_ms: int) -> None:
        """Remove members, and start a new epoch."""
        for departure in gone:
            self.remove(departure.member_id)
        self.check_topics(now_ms, gone[0].cause)

    def delete(self, out: Effects) -> None:
        """Write the group's tombstones to `out`."""
        group = self.group
        group_id = self.group_id
        changes: list[GroupChange] = [
            ProgressChange(group_id, member_id, None) for member_id in group.members
        ]
        changes += [TargetChange(group_id, member_id, None) for member_id in group.members]
        changes.append(TargetEpochChange(group_id, None))
        changes += [MemberChange(group_id, member_id, None) for member_id in group.members]
        changes += [RegexChange(group_id, regex, None) for regex in group.regexes]
        if group.has_old_metadata:
            changes.append(PartitionMetadataChange(group_id))
        changes.append(EpochChange(group_id, None))
        for change in changes:
            out.write(*encode(change))
