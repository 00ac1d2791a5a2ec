"""Decides the records of one heartbeat of a share group, as Kafka's `shareGroupHeartbeat` does.

1. Write the member if it has changed.
2. Note the subscribed partitions that lack a state, and raise the group epoch if anything has changed.
3. Assign the initialized partitions if the target assignment is behind the group epoch.
4. Give the member its target. Members share partitions, so nobody has to revoke a partition first.
"""

from typing import Final

from coordinator.group.consumer.members import JOINING, LEAVING, PartitionSet
from coordinator.group.events import SHARE, GroupAssigned, JoinReason, MemberEvent, RebalanceBegan
from coordinator.group.formats import storable
from coordinator.group.outcome import Effects
from coordinator.group.share import assignor, formats
from coordinator.group.share.commands import ShareHeartbeat, ShareHeartbeatReply
from coordinator.group.share.group import NOTHING, Current, ShareGroup, ShareMember
from coordinator.group.share.stored_topics import mark_initializing
from coordinator.group.topics import KnownTopics
from kafkawire.errors import ErrorCode, KafkaError
from metadata.configs.share_settings import ShareSettings

MAX_MEMBER_ID: Final = 36
SOON_MS: Final = 250
"""Heartbeat interval while the member's assignment is about to change."""
UNASSIGNED_MS: Final = 1000
"""Heartbeat interval of a member without partitions, whose topics may be created at any time."""
_JOINED: Final = Current()


def check_heartbeat(command: ShareHeartbeat, topics: KnownTopics) -> None:
    """Raise KafkaError(INVALID_REQUEST) for a bad field."""
    problem = None
    if not 0 < len(command.member_id) <= MAX_MEMBER_ID:
        problem = f"MemberId must have 1 to {MAX_MEMBER_ID} characters."
    elif not command.group_id.strip():
        problem = "GroupId can't be empty."
    elif command.rack_id is not None and not command.rack_id.strip():
        problem = "RackId can't be empty."
    elif command.epoch == JOINING and not command.topics:
        problem = "SubscribedTopicNames must be set in first request."
    elif command.epoch < LEAVING:
        problem = "MemberEpoch is invalid."
    if problem is not None:
        raise KafkaError(ErrorCode.INVALID_REQUEST, problem)
    if command.topics:
        topics.check_subscription(len(command.topics))


def check_epoch(group: ShareGroup, command: ShareHeartbeat) -> Current:
    """Raise KafkaError(FENCED_MEMBER_EPOCH) unless the member joins, or may have missed one reply."""
    current = group.current.get(command.member_id, _JOINED)
    if command.epoch not in (current.epoch, current.previous_epoch, JOINING):
        raise KafkaError(
            ErrorCode.FENCED_MEMBER_EPOCH,
            f"the member's epoch is {current.epoch}, not {command.epoch}; "
            "it must abandon all its partitions and rejoin",
        )
    return current


def updated(member: ShareMember, command: ShareHeartbeat) -> ShareMember:
    """The member, updated from the heartbeat."""
    return ShareMember(
        member.member_id,
        member.rack_id if command.rack_id is None else command.rack_id,
        storable(command.client_id),
        command.client_host,
        member.topics if command.topics is None else tuple(sorted(set(command.topics))),
    )


class Beat:
    """One heartbeat at work. The group stays unchanged until the records in `out` are replayed."""

    def __init__(self, group: ShareGroup, command: ShareHeartbeat, topics: KnownTopics) -> None:
        self.out = Effects()
        self._group = group
        self._command = command
        self._topics = topics
        self._before = check_epoch(group, command)
        self._old = group.members.get(command.member_id) or ShareMember(command.member_id)
        self._member = updated(self._old, command)
        self._epoch = group.epoch
        self._stored = group.stored

    def run(self, settings: ShareSettings, now_ms: int) -> ShareHeartbeatReply:
        """Take the four steps."""
        group = self._group
        command = self._command
        before = self._before
        reason = self._put_member()
        if reason or group.checked != self._topics.version:
            self._check_topics(reason)
        target_epoch = group.target_epoch
        target = group.targets.get(command.member_id, NOTHING)
        is_due = not 0 <= now_ms - group.assigned_ms < settings.assignment_interval_ms
        if target_epoch < self._epoch and (is_due or reason or not target):
            target_epoch = self._epoch
            target = self._assign(now_ms)
        is_news = command.epoch != before.epoch or command.topics is not None
        if target_epoch != before.epoch:
            current = Current(target_epoch, before.epoch, target)
            self.out.records.append(formats.current_record(group.group_id, command.member_id, current))
            is_news = is_news or target != before.assigned
        interval_ms = settings.heartbeat_interval_ms
        if self._stored.has_pending or target_epoch < self._epoch:
            interval_ms = min(interval_ms, SOON_MS)
        elif not target:
            interval_ms = min(interval_ms, UNASSIGNED_MS)
        return ShareHeartbeatReply(
            target_epoch, interval_ms, target if is_news else None, self._stored.has_pending
        )

    def _put_member(self) -> str:
        """Write the member. Returns the reason for a new epoch, if any."""
        group = self._group
        member = self._member
        if member != self._old:
            self.out.records.append(formats.member_record(group.group_id, member))
        is_new = member.member_id not in group.members
        if self._command.epoch == JOINING:
            joined = MemberEvent.of(group.group_id, member, JoinReason.NEW if is_new else JoinReason.AGAIN)
            self.out.note(joined)
            if is_new:
                return joined.cause
        return "" if member.topics == self._old.topics else f"{member.member_id} changed its subscription"

    def _subscriptions(self) -> dict[str, tuple[str, ...]]:
        subscriptions = {member_id: member.topics for member_id, member in self._group.members.items()}
        return subscriptions | {self._member.member_id: self._member.topics}

    def _check_topics(self, reason: str) -> None:
        group = self._group
        topics = self._topics
        names = set[str]().union(*set(self._subscriptions().values()))
        metadata_hash = topics.hash_of(names)
        wanted = ((topic, range(topic.partitions)) for topic in topics.existing(names))
        self._stored = mark_initializing(group.stored, wanted)
        if reason or metadata_hash != group.metadata_hash:
            self._epoch += 1
            self.out.records.append(formats.epoch_record(group.group_id, self._epoch, metadata_hash))
            self.out.note(RebalanceBegan(group.group_id, SHARE, self._epoch, reason or "the topics changed"))
        if self._stored != group.stored:
            self.out.records.append(formats.stored_record(group.group_id, self._stored))
        if not self.out.records:  # records may yet be refused
            group.checked = topics.version

    def _assign(self, now_ms: int) -> PartitionSet:
        group = self._group
        subscriptions = self._subscriptions()
        ready = {
            name: [(topic_id, partition) for partition in partitions]
            for topic_id, (name, partitions) in self._stored.initialized.items()
            if self._topics.has(name, topic_id)
        }
        targets = assignor.assign(subscriptions, ready, group.targets)
        self.out.records += [
            formats.target_record(group.group_id, member_id, target)
            for member_id, target in targets.items()
            if target != group.targets.get(member_id)
        ]
        self.out.records.append(formats.target_epoch_record(group.group_id, self._epoch, now_ms))
        self.out.note(GroupAssigned(group.group_id, SHARE, self._epoch, len(targets), assignor.NAME))
        return targets[self._member.member_id]
