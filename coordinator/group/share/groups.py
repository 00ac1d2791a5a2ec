"""The share groups (KIP-932) of one shard: their members, sessions, and topics in the share coordinator."""

from collections.abc import Callable, Collection, Iterable, Iterator
from typing import Final

import msgspec

from coordinator.decision import LogRecord, ShardDecision
from coordinator.group.commands import ListedGroup
from coordinator.group.consumer.members import JOINING, LEAVING
from coordinator.group.events import SHARE, Departure, Expiry, MemberEvent, RebalanceBegan
from coordinator.group.outcome import Effects
from coordinator.group.share import formats, stored_topics
from coordinator.group.share.commands import (
    DescribedShareGroup,
    ShareHeartbeat,
    ShareHeartbeatReply,
    StateChanges,
)
from coordinator.group.share.group import MIRRORED_HASH, Current, ShareGroup, StoredTopics
from coordinator.group.share.heartbeats import Beat, check_epoch, check_heartbeat, updated
from coordinator.group.topics import KnownTopic, KnownTopics
from kafkawire.apis import CLAIMER_PREFIX
from kafkawire.errors import ErrorCode, KafkaError
from logstore.timers import Timers
from metadata.configs.share_settings import ShareSettings

MAX_GROUPS: Final = 20_000
"""Share groups of one shard. Share groups never expire, so a client could otherwise fill the memory."""


class ShareGroupContext(msgspec.Struct, frozen=True):
    """What share groups need of their shard. `is_other` tells whether a group of another type has an id."""

    topics: KnownTopics
    max_size: int
    is_other: Callable[[str], bool]
    settings: Callable[[str], ShareSettings] | None = None


class ShareGroups:
    """The share groups of a shard. A command for a group of another type raises GROUP_ID_NOT_FOUND."""

    def __init__(self, context: ShareGroupContext) -> None:
        self.groups: dict[str, ShareGroup] = {}
        self._context = context
        self._topics = context.topics
        self._settings = context.settings or (lambda _group_id: ShareSettings())
        self._sessions: Timers[tuple[str, str]] = Timers()
        self._sweeping: list[str] = []
        """The groups that are left to check for deleted topics and for pending changes."""

    # -- Shard ------------------------------------------------------------------------------------

    def replay(self, record: LogRecord) -> None:
        """See `Shard`."""
        formats.replay(self.groups, record)

    def loaded(self, now: float) -> None:
        """Start every session at `now`."""
        self.resumed(now)
        self.topics_deleted()

    def resumed(self, now: float) -> None:
        """See `Shard`."""
        for group in self.groups.values():
            for member_id in group.members:
                self._renew(group.group_id, member_id, now)

    def topics_deleted(self) -> None:
        """Schedule a check of all groups. The share coordinator deletes these topics' state by itself."""
        self._sweeping = list(self.groups)

    def next_deadline(self) -> float:
        """See `Shard`."""
        return 0.0 if self._sweeping else self._sessions.earliest

    def tick(self, now: float) -> Iterator[ShardDecision[str | None] | None]:
        """See `Shard`. A reply is the id of a group with pending `StateChanges`."""
        for group_id, member_id in self._sessions.due(now):
            group = self.groups.get(group_id)
            if group is not None and member_id in group.members:
                yield self._remove(group, member_id, Expiry.HEARTBEAT).decision(None)
        while self._sweeping:
            group = self.groups.get(self._sweeping.pop())
            yield None if group is None else self._sweep(group)

    def _sweep(self, group: ShareGroup) -> ShardDecision[str | None]:
        gone = {key for key, name in group.stored.names().items() if not self._topics.has(name, key)}
        stored = stored_topics.forget_topics(group.stored, gone)
        return _storing(group, stored).decision(group.group_id if stored.has_pending else None)

    # -- members ----------------------------------------------------------------------------------

    def heartbeat(
        self, command: ShareHeartbeat, now: float, now_ms: int
    ) -> ShardDecision[ShareHeartbeatReply]:
        """Join, stay or leave.

        Raises KafkaError: INVALID_REQUEST, UNKNOWN_MEMBER_ID, FENCED_MEMBER_EPOCH, GROUP_MAX_SIZE_REACHED;
        COORDINATOR_LOAD_IN_PROGRESS for the first member while the group's offsets are being deleted.
        """
        check_heartbeat(command, self._topics)
        group = self._joined(command) if command.epoch == JOINING else self._of_member(command)
        if command.epoch == LEAVING:
            return self._remove(group, command.member_id, Departure.LEFT).decision(
                ShareHeartbeatReply(LEAVING)
            )
        beat = Beat(group, command, self._topics)
        reply = beat.run(self._settings(group.group_id), now_ms)
        self._renew(group.group_id, command.member_id, now)
        return beat.out.decision(reply)

    def heartbeat_unwritten(self, command: ShareHeartbeat, now: float) -> ShareHeartbeatReply | None:
        """Keep a member alive while the log is unwritable; None if the heartbeat needs a record."""
        check_heartbeat(command, self._topics)
        if command.epoch in (JOINING, LEAVING):
            return None
        group = self._of_member(command)
        current = check_epoch(group, command)
        member = group.members[command.member_id]
        if updated(member, command).topics != member.topics:
            return None
        self._renew(group.group_id, command.member_id, now)
        interval_ms = self._settings(group.group_id).heartbeat_interval_ms
        is_news = command.epoch != current.epoch or command.topics is not None
        return ShareHeartbeatReply(current.epoch, interval_ms, current.assigned if is_news else None)

    def _joined(self, command: ShareHeartbeat) -> ShareGroup:
        group = self._found_or_new(command.group_id)
        most = self._context.max_size
        if len(group.members) >= most and command.member_id not in group.members:
            raise KafkaError(
                ErrorCode.GROUP_MAX_SIZE_REACHED,
                f"The share group has reached its maximum capacity of {most} members.",
            )
        if group.stored.deleting and not group.members:
            raise _being_deleted()
        return group

    def _of_member(self, command: ShareHeartbeat) -> ShareGroup:
        """A missing group gives UNKNOWN_MEMBER_ID too: librdkafka ends for good on GROUP_ID_NOT_FOUND."""
        group = self._find(command.group_id)
        if group is None or command.member_id not in group.members:
            raise KafkaError(
                ErrorCode.UNKNOWN_MEMBER_ID,
                f"Member {command.member_id} is not a member of group {command.group_id}.",
            )
        return group

    def _renew(self, group_id: str, member_id: str, now: float) -> None:
        self._sessions.put((group_id, member_id), now + self._settings(group_id).session_timeout_ms / 1000)

    def _remove(self, group: ShareGroup, member_id: str, reason: Departure | Expiry) -> Effects:
        group_id = group.group_id
        epoch = group.epoch + 1
        out = Effects()
        others = {member.topics for member in group.members.values() if member.member_id != member_id}
        out.records += formats.member_tombstones(group_id, member_id)
        out.records.append(formats.epoch_record(group_id, epoch, self._topics.hash_of_subscriptions(others)))
        event = MemberEvent.of(group_id, group.members[member_id], reason)
        out.note(event)
        if others:
            out.note(RebalanceBegan(group_id, SHARE, epoch, event.cause))
        else:
            out.records.append(formats.target_epoch_record(group_id, epoch, 0))
        self._sessions.drop((group_id, member_id))
        return out

    # -- the share coordinator's part -------------------------------------------------------------

    def pending_changes(self, group_id: str) -> StateChanges:
        """The changes that the share coordinator has yet to make for the group."""
        group = self.groups.get(group_id)
        return stored_topics.list_pending(StoredTopics() if group is None else group.stored, self._topics)

    def finish(self, group_id: str, done: StateChanges) -> ShardDecision[None]:
        """Note the share coordinator's changes. The next heartbeat assigns the new partitions."""
        group = self.groups.get(group_id)
        if group is None:
            return ShardDecision((), None)
        out = _storing(group, stored_topics.mark_done(group.stored, done))
        if out.records and done.initialize and group.members:
            out.records.append(formats.epoch_record(group_id, group.epoch + 1, group.metadata_hash))
            out.note(RebalanceBegan(group_id, SHARE, group.epoch + 1, "partitions were initialized"))
        return out.decision(None)

    # -- administration ---------------------------------------------------------------------------

    def listed(self) -> list[ListedGroup]:
        """Every share group."""
        return [ListedGroup(group.group_id, SHARE, group.state, SHARE) for group in self.groups.values()]

    def describe(self, group_id: str) -> DescribedShareGroup:
        """Raises KafkaError(GROUP_ID_NOT_FOUND)."""
        group = self._existing(group_id)
        members = [
            (member, group.current.get(member.member_id, Current())) for member in group.members.values()
        ]
        return DescribedShareGroup(group.state, group.epoch, group.target_epoch, members)

    def claimers(self, group_id: str, topic: str) -> list[str]:
        """The members that may claim locks in this topic from a new leader."""
        members = self.groups[group_id].members if group_id in self.groups else {}
        return [
            key
            for key, member in members.items()
            if key.startswith(CLAIMER_PREFIX) and topic in member.topics
        ]

    def stored(self, group_id: str) -> StoredTopics:
        """The group's topics in the share coordinator. An unknown group has none."""
        group = self.groups.get(group_id)
        return StoredTopics() if group is None else group.stored

    def begin_reset(
        self, group_id: str, wanted: Collection[tuple[KnownTopic, Iterable[int]]], *, is_copy: bool = False
    ) -> ShardDecision[None]:
        """Prepare new start offsets, and create a missing group. Raises KafkaError(NON_EMPTY_GROUP).

        See `ShareGroup.is_copy`.
        """
        group = _empty(self._found_or_new(group_id))
        if any(topic.topic_id in group.stored.deleting for topic, _ in wanted):
            raise _being_deleted()
        out = _storing(group, stored_topics.mark_initializing(group.stored, wanted))
        own_hash = 0 if group.is_copy else group.metadata_hash
        out.records.append(
            formats.epoch_record(group_id, group.epoch + 1, MIRRORED_HASH if is_copy else own_hash)
        )
        out.records.append(formats.target_epoch_record(group_id, group.epoch + 1, 0))
        return out.decision(None)

    def begin_restore(
        self, group_id: str, topic: KnownTopic, partitions: Iterable[int]
    ) -> ShardDecision[None]:
        """Prepare the states of a restored topic, also beside running workers. Raises GROUP_ID_NOT_FOUND."""
        group = self._find(group_id)
        if group is None:
            return self.begin_reset(group_id, [(topic, partitions)])
        stored = stored_topics.mark_initializing(group.stored, [(topic, partitions)])
        return _storing(group, stored).decision(None)

    def check_unchanged(self, group_id: str, epoch: int | None) -> None:
        """Raise KafkaError(NON_EMPTY_GROUP) if a member or a reset has come since a mirror saw `epoch`."""
        group = self._find(group_id)
        if epoch != (None if group is None else group.epoch):
            raise KafkaError(ErrorCode.NON_EMPTY_GROUP, "The group has changed in the meantime.")

    def begin_deletion(self, group_id: str, topic_ids: Collection[bytes] | None) -> ShardDecision[set[bytes]]:
        """Begin to delete the state of these topics, or of all. The reply has the topics with a state.

        Raises KafkaError: GROUP_ID_NOT_FOUND, NON_EMPTY_GROUP.
        """
        group = _empty(self._existing(group_id))
        names = {
            key: name for key, name in group.stored.names().items() if topic_ids is None or key in topic_ids
        }
        gone = {key for key, name in names.items() if not self._topics.has(name, key)}
        stored = stored_topics.forget_topics(stored_topics.mark_deleting(group.stored, names), gone)
        return _storing(group, stored).decision(set(names))

    def delete(self, group_id: str) -> ShardDecision[None]:
        """Delete a group whose state is deleted. Raises like `begin_deletion`."""
        group = _empty(self._existing(group_id))
        if any(self._topics.has(name, key) for key, name in group.stored.names().items()):
            raise _being_deleted()
        return ShardDecision(tuple(formats.group_tombstones(group_id)), None)

    def _find(self, group_id: str) -> ShareGroup | None:
        group = self.groups.get(group_id)
        if group is None and self._context.is_other(group_id):
            raise KafkaError(ErrorCode.GROUP_ID_NOT_FOUND, f"Group {group_id} is not a share group.")
        return group

    def _existing(self, group_id: str) -> ShareGroup:
        group = self._find(group_id)
        if group is None:
            raise KafkaError(ErrorCode.GROUP_ID_NOT_FOUND, f"Group {group_id} not found.")
        return group

    def _found_or_new(self, group_id: str) -> ShareGroup:
        group = self._find(group_id)
        if group is None and len(self.groups) >= MAX_GROUPS:
            raise KafkaError(
                ErrorCode.GROUP_MAX_SIZE_REACHED,
                f"The coordinator is full with {MAX_GROUPS} share groups. Delete unused share groups.",
            )
        return group or ShareGroup(group_id)


def _storing(group: ShareGroup, stored: StoredTopics) -> Effects:
    out = Effects()
    if stored != group.stored:
        out.records.append(formats.stored_record(group.group_id, stored))
    return out


def _empty(group: ShareGroup) -> ShareGroup:
    if group.members:
        raise KafkaError(ErrorCode.NON_EMPTY_GROUP, "The group is not empty.")
    return group


def _being_deleted() -> KafkaError:
    return KafkaError(ErrorCode.COORDINATOR_LOAD_IN_PROGRESS, "The group's offsets are being deleted.")
