"""The state of a KIP-848 group, which only records change (Kafka's `ConsumerGroup`)."""

from collections import Counter
from collections.abc import Iterable, KeysView, MutableMapping
from itertools import chain
from typing import NamedTuple, assert_never

from msgspec.structs import replace

from coordinator.group.consumer.members import NOTHING, ConsumerMember, CurrentAssignment, PartitionSet
from coordinator.group.consumer.reconciliation import MemberTarget
from coordinator.group.consumer.records import (
    EpochChange,
    GroupChange,
    MemberChange,
    PartitionMetadataChange,
    ProgressChange,
    RegexChange,
    Resolved,
    TargetChange,
    TargetEpochChange,
)
from coordinator.group.overlay import Overlay
from coordinator.group.topics import KnownTopics, TopicFilter
from coordinator.work import Work
from kafkawire.aliases import TopicIdPartition
from kafkawire.errors import ErrorCode, KafkaError

_FRESH = CurrentAssignment()
_DECISION_COST = 5
"""Microseconds of one decision of the authorizer."""


class _Subscription(NamedTuple):
    """A list of topics, and how many members subscribe to it."""

    topics: tuple[str, ...]
    members: int


class ConsumerGroup:
    """A group. `epoch` advances when a new target is needed, `target_epoch` when the target is computed.

    `owners` maps each partition to its member. `checked` is the topics' version at the last check, and is not
    stored. `epoch_since_ms` is the wall-clock time at which `epoch` was written.
    """

    def __init__(self, group_id: str) -> None:
        self.group_id = group_id
        self.epoch = 0
        self.epoch_since_ms = -1
        self.metadata_hash = 0
        self.target_epoch = 0
        self.members: MutableMapping[str, ConsumerMember] = {}
        self.static: MutableMapping[str, str] = {}
        self.subscriptions: MutableMapping[tuple[str, ...], _Subscription] = {}
        """Interned topic lists.

        Members with equal lists share one object, so long lists compare by identity.
        """
        self.progress: MutableMapping[str, CurrentAssignment] = {}
        self.targets: MutableMapping[str, PartitionSet] = {}
        self.owners: MutableMapping[TopicIdPartition, str] = {}
        self.regexes: MutableMapping[str, Resolved] = {}
        self.regex_users: MutableMapping[str, int] = {}
        """Number of members that subscribe with each expression."""
        self.offered: MutableMapping[str, int] = {}
        """Number of classic members that offer each protocol."""
        self.classic_count = 0
        self.has_old_metadata = False
        self.checked: int | None = None
        self.filters: dict[str, TopicFilter] = {}
        """The rights of each expression's latest subscriber, as in Kafka. Not stored; copies share them."""

    def copy(self) -> ConsumerGroup:
        """A copy for one decision, made in constant time. It is valid until this group changes."""
        other = ConsumerGroup(self.group_id)
        other.epoch = self.epoch
        other.metadata_hash = self.metadata_hash
        other.target_epoch = self.target_epoch
        other.members = Overlay(self.members)
        other.static = Overlay(self.static)
        other.subscriptions = Overlay(self.subscriptions)
        other.progress = Overlay(self.progress)
        other.targets = Overlay(self.targets)
        other.owners = Overlay(self.owners)
        other.regexes = Overlay(self.regexes)
        other.has_old_metadata = self.has_old_metadata
        other.checked = self.checked
        other.regex_users = Overlay(self.regex_users)
        other.offered = Overlay(self.offered)
        other.classic_count = self.classic_count
        other.filters = self.filters
        return other

    # -- changes ----------------------------------------------------------------------------------

    def apply(self, change: GroupChange) -> None:
        """Apply a change; repeating a change has no effect. The caller handles the group's deletion."""
        match change:
            case EpochChange(_, value):
                if value is not None:
                    self.epoch, self.metadata_hash = value
            case PartitionMetadataChange(_, present):
                self.has_old_metadata = present
            case MemberChange(_, member_id, member):
                self._put_member(member_id, member)
            case TargetEpochChange(_, epoch):
                self.target_epoch = 0 if epoch is None else epoch
            case TargetChange(_, member_id, target):
                if target is None:
                    self.targets.pop(member_id, None)
                else:
                    self.targets[member_id] = target
            case ProgressChange(_, member_id, progress):
                self._put_progress(member_id, progress)
            case RegexChange(_, regex, resolved):
                if resolved is None:
                    self.regexes.pop(regex, None)
                else:
                    self.regexes[regex] = resolved
            case _:
                assert_never(change)

    def _put_member(self, member_id: str, member: ConsumerMember | None) -> None:
        known = self.members.pop(member_id, None)
        instance_id = None if known is None else known.instance_id
        # Another member may have taken over the instance id.
        if instance_id is not None and self.static.get(instance_id) == member_id:
            del self.static[instance_id]
        if known is not None:
            self._count(known, -1)
            shared, users = self.subscriptions.pop(known.topics)
            if users > 1:
                self.subscriptions[shared] = _Subscription(shared, users - 1)
        if member is not None:
            self._count(member, 1)
            shared, users = self.subscriptions.get(member.topics, _Subscription(member.topics, 0))
            self.subscriptions[shared] = _Subscription(shared, users + 1)
            self.members[member_id] = replace(member, topics=shared)
            if member.instance_id is not None:
                self.static[member.instance_id] = member_id

    def _count(self, member: ConsumerMember, by: int) -> None:
        if member.regex is not None:
            _add(self.regex_users, member.regex, by)
        if member.classic is not None:
            self.classic_count += by
            for name in {protocol.name for protocol in member.classic.protocols}:
                _add(self.offered, name, by)

    def _put_progress(self, member_id: str, progress: CurrentAssignment | None) -> None:
        owned = NOTHING if progress is None else progress.owned
        for partition in self.progress.pop(member_id, _FRESH).owned - owned:
            if self.owners.get(partition) == member_id:
                del self.owners[partition]
        if progress is not None:
            self.progress[member_id] = progress
            self.owners.update(dict.fromkeys(owned, member_id))

    # -- queries ----------------------------------------------------------------------------------

    @property
    def state(self) -> str:
        """Kafka's name of the group's state."""
        if not self.members:
            return "Empty"
        if self.epoch > self.target_epoch:
            return "Assigning"
        if all(self.progress_of(member_id).is_at(self.target_epoch) for member_id in self.members):
            return "Stable"
        return "Reconciling"

    def progress_of(self, member_id: str) -> CurrentAssignment:
        return self.progress.get(member_id, _FRESH)

    def target_of(self, member_id: str) -> MemberTarget:
        """The member's target assignment."""
        return MemberTarget(self.target_epoch, self.targets.get(member_id, NOTHING))

    def is_free(self, partition: TopicIdPartition) -> bool:
        """Whether no member owns the partition."""
        return partition not in self.owners

    def topics_of(self, member: ConsumerMember) -> KeysView[str]:
        """A member's subscribed topic names, including the matches of its expression."""
        if member.regex is not None and member.regex in self.regexes:
            return _union(member.topics, self.regexes[member.regex].topics)
        return _union(member.topics)

    def subscribed(self) -> KeysView[str]:
        """The names that any member subscribes to."""
        return _union(*self.subscribed_lists())

    def subscribed_lists(self) -> tuple[tuple[str, ...], ...]:
        """The members' distinct lists of names, and the matches of their expressions."""
        matched = (resolved.topics for regex, resolved in self.regexes.items() if regex in self.regex_users)
        return (*self.subscriptions, *matched)

    def stale_regexes(self, version: int) -> list[str]:
        """Expressions in use that have not been matched against this version of the topics."""
        return sorted(
            regex for regex in self.regex_users if self.checked != version or regex not in self.regexes
        )

    def matches(self, topics: KnownTopics) -> Work[dict[str, tuple[str, ...]]]:
        """The names that each stale expression matches, without the topics that its subscriber may not see.

        A new coordinator knows no rights until the subscriber's next heartbeat, and adds no topic meanwhile.
        """
        found = yield from topics.matches(self.stale_regexes(topics.version))
        if topics.has_acls:
            for regex, names in found.items():
                known = self.regexes.get(regex)
                is_visible = self.filters.get(regex) or set(known.topics if known else ()).__contains__
                visible = []
                for name in names:
                    yield _DECISION_COST
                    if is_visible(name):
                        visible.append(name)
                found[regex] = tuple(visible)
        return found

    def assignor(self, default: str) -> str:
        """The assignor that most members request."""
        votes = Counter(member.assignor for member in self.members.values() if member.assignor is not None)
        return max(sorted(votes), key=lambda name: votes[name]) if votes else default

    def supports(self, names: Iterable[str]) -> bool:
        """Whether these protocols are compatible with the other classic members."""
        return any(self.offered.get(name, 0) == self.classic_count for name in names)

    def check_member(self, member_id: str, instance_id: str | None) -> ConsumerMember:
        """Raise UNKNOWN_MEMBER_ID, or FENCED_INSTANCE_ID if another member has the instance id."""
        if instance_id is not None:
            known = self.static.get(instance_id)
            if known is None:
                raise KafkaError(ErrorCode.UNKNOWN_MEMBER_ID, f"instance id {instance_id} is unknown")
            if known != member_id:
                raise KafkaError(ErrorCode.FENCED_INSTANCE_ID, f"{known} has instance id {instance_id}")
        member = self.members.get(member_id)
        if member is None:
            raise KafkaError(
                ErrorCode.UNKNOWN_MEMBER_ID, f"{member_id} is not a member of group {self.group_id}"
            )
        return member


def _union(*lists: tuple[str, ...]) -> KeysView[str]:
    """Join sorted lists of names. The result keeps their order, so sorting the result is cheap."""
    return dict.fromkeys(chain(*lists)).keys()


def _add(counts: MutableMapping[str, int], key: str, by: int) -> None:
    count = counts.pop(key, 0) + by
    if count:
        counts[key] = count
