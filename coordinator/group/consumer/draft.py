"""A KIP-848 group with the changes of the decision in progress."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from msgspec.structs import replace

from coordinator.group.consumer.assignors import changed_targets
from coordinator.group.consumer.formats import encode
from coordinator.group.consumer.group import ConsumerGroup
from coordinator.group.consumer.members import NOTHING, ConsumerMember, PartitionSet, Progress
from coordinator.group.consumer.reconciliation import reconcile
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
from coordinator.group.outcome import Effects
from coordinator.group.topics import KnownTopics
from coordinator.work import at_once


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

    # -- members ----------------------------------------------------------------------------------

    def put_member(self, member: ConsumerMember) -> None:
        """Write a member's subscription, if changed."""
        if self.group.members.get(member.member_id) != member:
            self.write(MemberChange(self.group_id, member.member_id, member))

    def put_progress(self, member_id: str, progress: Progress) -> None:
        """Write a member's current assignment, if changed."""
        if self.group.progress_of(member_id) != progress:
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
        self.write(MemberChange(self.group_id, new.member_id, new))
        self.write(TargetChange(self.group_id, new.member_id, target))
        progress = replace(had.moved(0, had.state, had.assigned, had.revoking), previous_epoch=0)
        self.write(ProgressChange(self.group_id, new.member_id, progress))
        if self.group.epoch > self.group.target_epoch:
            # A target that is being computed names the old member.
            self.begin_epoch(self.group.metadata_hash)

    def reconcile(self, member_id: str, owned: PartitionSet | None) -> None:
        """Move a member towards its target assignment. Raises KafkaError(FENCED_MEMBER_EPOCH)."""
        group = self.group
        target = group.target_of(member_id)
        progress = group.progress_of(member_id)
        if not progress.is_at(target.epoch):
            self.put_progress(member_id, reconcile(progress, target, owned, group.is_free))

    # -- the group --------------------------------------------------------------------------------

    def check_topics(self, now_ms: int, *, bump: bool) -> None:
        """Start a new group epoch if `bump` is set or the subscribed topics have changed."""
        version = self._topics.version
        matches = at_once(self._topics.matches(self.group.stale_regexes(version)))
        self.put_topics(matches or {}, now_ms, bump=bump)
        self.unresolved = matches is None
        if not self.unresolved:
            # If anything was written, this marks only the copy: the records may still be refused.
            self.group.checked = version

    def put_topics(self, matches: Mapping[str, tuple[str, ...]], now_ms: int, *, bump: bool) -> None:
        """Write the topics that expressions match. Begin a new epoch if `bump`, or if any topic changed."""
        for regex in sorted(self.group.regexes.keys() - self.group.regex_users.keys()):
            self.write(RegexChange(self.group_id, regex, None))
        for regex, names in matches.items():
            known = self.group.regexes.get(regex)
            if regex in self.group.regex_users and (known is None or known.topics != names):
                self.write(RegexChange(self.group_id, regex, Resolved(names, self._topics.version, now_ms)))
                bump = True
        metadata_hash = self._topics.hash_of(self.group.subscribed())
        if bump or metadata_hash != self.group.metadata_hash:
            self.begin_epoch(metadata_hash)

    def begin_epoch(self, metadata_hash: int) -> None:
        """Start a new group epoch, which needs a new target assignment."""
        if self.group.has_old_metadata:
            self.write(PartitionMetadataChange(self.group_id))
        self.write(EpochChange(self.group_id, GroupEpoch(self.group.epoch + 1, metadata_hash)))

    def retarget(self, default_assignor: str) -> bool:
        """Write the target of the present epoch. Returns False, and writes nothing, if that is too costly."""
        targets = at_once(changed_targets(self.group, self._topics, default_assignor))
        if targets is None:
            return False
        for member_id, target in targets.items():
            self.write(TargetChange(self.group_id, member_id, target))
        self.write(TargetEpochChange(self.group_id, self.group.epoch))
        return True

    def ensure_target(self) -> None:
        """Give a new group an empty target until the assignor has run: members need an epoch above 0."""
        if self.group.target_epoch == 0:
            self.write(TargetEpochChange(self.group_id, self.group.epoch))
            self.begin_epoch(self.group.metadata_hash)

    def evict(self, member_ids: Collection[str], now_ms: int) -> None:
        """Remove members, and start a new epoch."""
        for member_id in member_ids:
            self.remove(member_id)
        self.check_topics(now_ms, bump=True)

    def delete(self, out: Effects) -> None:
        """Write the group's tombstones to `out`."""
        group, group_id = self.group, self.group_id
        changes: list[GroupChange] = [ProgressChange(group_id, each, None) for each in group.members]
        changes += [TargetChange(group_id, each, None) for each in group.members]
        changes.append(TargetEpochChange(group_id, None))
        changes += [MemberChange(group_id, each, None) for each in group.members]
        changes += [RegexChange(group_id, each, None) for each in group.regexes]
        if group.has_old_metadata:
            changes.append(PartitionMetadataChange(group_id))
        changes.append(EpochChange(group_id, None))
        for change in changes:
            out.write(*encode(change))
