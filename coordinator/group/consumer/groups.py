"""The KIP-848 groups of one shard."""

from collections.abc import Callable, Iterator, Sequence
from math import inf

import msgspec

from coordinator.decision import LogRecord, ShardDecision, size_of
from coordinator.group.classic.subscriptions import CONSUMER_PROTOCOL_TYPE
from coordinator.group.commands import (
    NO_GENERATION,
    NO_MEMBER,
    CommitOffsets,
    FetchOffsets,
    ListedGroup,
    MemberIdentity,
)
from coordinator.group.consumer.background import WAITING_HEARTBEAT_MS, BackgroundAssignments
from coordinator.group.consumer.commands import (
    ConsumerHeartbeat,
    ConsumerHeartbeatReply,
    DescribedConsumer,
    DescribedConsumerGroup,
)
from coordinator.group.consumer.config import ConsumerGroupConfig, TimingOf
from coordinator.group.consumer.draft import Draft
from coordinator.group.consumer.formats import decode
from coordinator.group.consumer.group import ConsumerGroup
from coordinator.group.consumer.heartbeats import advance, find_member, updated
from coordinator.group.consumer.members import (
    JOINING,
    LEAVING_TEMPORARILY,
    NOTHING,
    ConsumerMember,
    CurrentAssignment,
)
from coordinator.group.consumer.records import EpochChange
from coordinator.group.consumer.timeouts import Due, Timeouts, Wait
from coordinator.group.events import Departure, Expiry, MemberEvent
from coordinator.group.outcome import Effects
from coordinator.group.parts import first_part, tombstone_size
from coordinator.group.topics import KnownTopics
from kafkawire.errors import ErrorCode, KafkaError

TOMBSTONES = 3
"""Records that remove one member; see `Draft.remove`."""


REMOVALS_PER_DECISION = 100
"""Limit of the members that one decision removes. Removing that many takes a few milliseconds."""

REMOVAL_BACKOFF = 5.0
"""Seconds before a removal that did not fit into a batch is retried."""


class ConsumerGroupContext(msgspec.Struct, frozen=True):
    """The dependencies of KIP-848 groups: settings, unique ids, the known topics, and per-group timing."""

    config: ConsumerGroupConfig
    new_id: Callable[[], str]
    topics: KnownTopics
    timing: TimingOf


class ConsumerGroups:
    """The groups of a shard.

    `on_evicted(draft, departures, now, now_ms)` removes departed or expired members, or converts their group
    to classic.
    """

    def __init__(
        self,
        context: ConsumerGroupContext,
        on_evicted: Callable[[Draft, Sequence[MemberEvent], float, int], None],
        room: Callable[[], int],
    ) -> None:
        self.config = context.config
        self.topics = context.topics
        self.groups: dict[str, ConsumerGroup] = {}
        self.timeouts = Timeouts()
        self.background = BackgroundAssignments(
            self.groups, self.topics, self.config.assignors[0], context.timing
        )
        self._new_id = context.new_id
        self._timing = context.timing
        self._on_evicted = on_evicted
        self._room = room
        self._late: dict[str, list[Due]] = {}
        """Expired members that are not removed yet."""

    # -- replay -----------------------------------------------------------------------------------

    def replay(self, record: LogRecord) -> str | None:
        """Apply a record; return the id of a group that it deleted.

        Records of other group types are skipped. Raises KafkaError(CORRUPT_MESSAGE).
        """
        change = decode(record.key, record.value)
        if change is None:
            return None
        group = self.groups.get(change.group_id)
        if isinstance(change, EpochChange) and change.value is None:
            self._forget(change.group_id)
            return change.group_id
        if group is None:
            if record.value is None:
                return None
            group = ConsumerGroup(change.group_id)
            self.groups[change.group_id] = group
        group.apply(change)
        if isinstance(change, EpochChange):
            group.epoch_since_ms = record.timestamp_ms
        return None

    def _forget(self, group_id: str) -> None:
        self.background.forget(group_id)
        group = self.groups.pop(group_id, None)
        if group is not None:
            for member_id in group.members:
                self.timeouts.forget(group_id, member_id)

    def loaded(self, now: float) -> None:
        """Restart every member's timers."""
        for group in self.groups.values():
            for member in group.members.values():
                self.renew_session(group.group_id, member, now)
                if member.classic is None:
                    progress = group.progress_of(member.member_id)
                    self.expect_revocation(group.group_id, member, progress, now)

    # -- time -------------------------------------------------------------------------------------

    def renew_session(self, group_id: str, member: ConsumerMember, now: float) -> None:
        """Renew a member's session."""
        classic = member.classic
        own = self._timing(group_id).session_timeout_ms
        timeout_ms = own if classic is None else classic.session_timeout_ms
        self.timeouts.expect(group_id, member.member_id, Wait.HEARTBEAT, now + timeout_ms / 1000)

    def expect_revocation(
        self, group_id: str, member: ConsumerMember, progress: CurrentAssignment, now: float
    ) -> None:
        """Start the rebalance timeout if the member must revoke partitions."""
        deadline = now + member.rebalance_timeout_ms / 1000
        self.timeouts.expect_revocation(group_id, member.member_id, progress, deadline)

    def next_deadline(self) -> float:
        """When to call `tick` (monotonic seconds)."""
        if self._late:
            return -inf
        members = self.timeouts.timers.earliest
        rounds = self.background.next_deadline()
        return members if members < rounds else rounds  # noqa: FURB136 - called after every request

    def tick(self, now: float, now_ms: int, bytes_at_once: int) -> Iterator[ShardDecision[None]]:
        """Remove expired members, as many per decision as fit, since each scan of a large group is slow.

        The caller may stop after any decision.
        """
        for due in self.timeouts.due(now):
            self._late.setdefault(due.group_id, []).append(due)
        while self._late:
            group_id, late = next(iter(self._late.items()))
            part, _ = first_part(late[:REMOVALS_PER_DECISION], _removal_size, bytes_at_once)
            if len(part) < len(late):
                self._late[group_id] = late[len(part) :]
            else:
                del self._late[group_id]
            # A member may have several expired timers, or may have returned meanwhile.
            lost = {due.member_id: due for due in part if self._is_late(due)}
            for due in lost.values():
                self.timeouts.expect(*due, now + REMOVAL_BACKOFF)
            if lost:
                out = Effects()
                self.evict(
                    self.draft(group_id, out), [self._expiry(due) for due in lost.values()], now, now_ms
                )
                yield out.decision(None)

    def _expiry(self, due: Due) -> MemberEvent:
        group = self.groups[due.group_id]
        away = group.progress_of(due.member_id).epoch == LEAVING_TEMPORARILY
        reason = Expiry.RETURN if away else Expiry[due.wait.name]
        return MemberEvent.of(due.group_id, group.members[due.member_id], reason)

    def _is_late(self, due: Due) -> bool:
        group = self.groups.get(due.group_id)
        return group is not None and due.member_id in group.members and due not in self.timeouts.timers

    def resumed(self, now: float) -> None:
        """Restart the deadlines that expired while the partition was unwritable."""
        for due in tuple(self.timeouts.due(now)):
            group = self.groups.get(due.group_id)
            member = None if group is None else group.members.get(due.member_id)
            if member is None:
                continue
            if due.wait is Wait.HEARTBEAT:
                self.renew_session(due.group_id, member, now)
            else:
                self.timeouts.expect(*due, now + member.rebalance_timeout_ms / 1000)

    def evict(self, draft: Draft, gone: Sequence[MemberEvent], now: float, now_ms: int) -> None:
        """Remove members."""
        draft.out.events += gone
        self._on_evicted(draft, gone, now, now_ms)
        if size_of(draft.out.records) > self._room():
            return  # the records will be refused, so the members stay and need their timers
        for departure in gone:
            self.timeouts.forget(draft.group_id, departure.member_id)
        if not draft.group.members:
            self.background.forget(draft.group_id)

    # -- heartbeats -------------------------------------------------------------------------------

    def draft(self, group_id: str, out: Effects) -> Draft:
        """A draft of the group, or of a new group."""
        return Draft(self.groups.get(group_id) or ConsumerGroup(group_id), self.topics, out)

    def heartbeat(
        self, draft: Draft, command: ConsumerHeartbeat, now: float, now_ms: int
    ) -> ConsumerHeartbeatReply:
        """Handle a validated heartbeat. Raises KafkaError: see `find_member`, and GROUP_MAX_SIZE_REACHED."""
        self.check_room(draft.group, command.member_id, command.instance_id)
        member_id = command.member_id or self._new_id()
        known = find_member(draft, command, member_id)
        before = draft.group.progress_of(member_id)
        member = updated(known, command)
        if command.epoch == JOINING:
            draft.note_arrival(member)
        draft.note_rights(member.regex, command.may_describe)
        advance(draft, known, member, self.config.assignors[0], now_ms)
        self.background.retarget(draft, now)
        draft.reconcile(member_id, command.owned)
        progress = draft.group.progress_of(member_id)
        self._update_deadlines(draft.group_id, member, before, progress, now)
        return self._reply(command, member_id, before, progress)

    def heartbeat_unwritten(
        self, command: ConsumerHeartbeat, now: float, now_ms: int
    ) -> ConsumerHeartbeatReply | None:
        """Renew the deadlines that a member meets while the partition is unwritable.

        Returns None if the heartbeat would change the group. Raises KafkaError like `heartbeat`.
        """
        draft = self.draft(command.group_id, Effects())
        known = find_member(draft, command, command.member_id)
        self.renew_session(command.group_id, known, now)
        advance(draft, known, updated(known, command), self.config.assignors[0], now_ms)
        before = draft.group.progress_of(known.member_id)
        if command.owned is not None and before.revoking.isdisjoint(command.owned):
            self.expect_revocation(command.group_id, known, before, now)  # only the write is missing
        if not draft.out.records:
            draft.reconcile(known.member_id, command.owned)
        if draft.out.records or draft.group.epoch > draft.group.target_epoch:
            return None
        return self._reply(command, known.member_id, before, before)

    def _reply(
        self,
        command: ConsumerHeartbeat,
        member_id: str,
        before: CurrentAssignment,
        progress: CurrentAssignment,
    ) -> ConsumerHeartbeatReply:
        assignment = progress.assigned if command.is_full or progress.assigned != before.assigned else None
        interval_ms = self._timing(command.group_id).heartbeat_interval_ms
        if command.epoch == JOINING and command.group_id in self.background:
            interval_ms = min(interval_ms, WAITING_HEARTBEAT_MS)
        return ConsumerHeartbeatReply(member_id, progress.epoch, interval_ms, assignment)

    def _update_deadlines(
        self,
        group_id: str,
        member: ConsumerMember,
        before: CurrentAssignment,
        progress: CurrentAssignment,
        now: float,
    ) -> None:
        self.renew_session(group_id, member, now)
        self.timeouts.cancel(group_id, member.member_id, Wait.JOIN)
        self.timeouts.cancel(group_id, member.member_id, Wait.SYNC)
        if progress != before:
            self.expect_revocation(group_id, member, progress, now)

    def check_room(self, group: ConsumerGroup, member_id: str, instance_id: str | None) -> None:
        """Raise KafkaError(GROUP_MAX_SIZE_REACHED) if the group is full, and has neither of these ids."""
        if len(group.members) < self.config.max_size:
            return
        if member_id not in group.members and (instance_id or "") not in group.static:
            raise KafkaError(
                ErrorCode.GROUP_MAX_SIZE_REACHED,
                f"The consumer group has reached its maximum capacity of {self.config.max_size} members.",
            )

    def leave(
        self, draft: Draft, command: ConsumerHeartbeat, now: float, now_ms: int
    ) -> ConsumerHeartbeatReply:
        """Handle a leave; a static member may keep its assignment.

        Raises KafkaError: UNKNOWN_MEMBER_ID, FENCED_INSTANCE_ID.
        """
        member = draft.group.check_member(command.member_id, command.instance_id)
        if command.epoch == LEAVING_TEMPORARILY:
            progress = draft.group.progress_of(member.member_id)
            away = progress.moved(LEAVING_TEMPORARILY, progress.state, progress.assigned)
            draft.put_progress(member.member_id, away)
            self.timeouts.cancel(draft.group_id, member.member_id, Wait.REVOKE)
            draft.out.note(MemberEvent.of(draft.group_id, member, Departure.AWAY))
        else:
            self.evict(draft, [MemberEvent.of(draft.group_id, member, Departure.LEFT)], now, now_ms)
        return ConsumerHeartbeatReply(member.member_id, command.epoch)

    # -- offsets ----------------------------------------------------------------------------------

    def check_commit(self, command: CommitOffsets) -> None:
        """Validate a commit.

        Raises KafkaError: UNKNOWN_MEMBER_ID, STALE_MEMBER_EPOCH, UNSUPPORTED_VERSION (no member epochs),
        ILLEGAL_GENERATION (classic members and transactions).
        """
        group = self.groups[command.group_id]
        if command.generation < 0 and not group.members:
            return
        transactional = command.producer is not None
        if transactional and command.generation == NO_GENERATION:
            identity = MemberIdentity(command.member_id, command.instance_id)
            if identity == NO_MEMBER:
                return  # a transaction may name only the group, as older producers do
        member = group.check_member(command.member_id, None)
        if not (transactional or member.classic is not None or command.tells_missing_group):
            raise KafkaError(ErrorCode.UNSUPPORTED_VERSION, "OffsetCommit 9 or later is needed")
        progress = group.progress_of(member.member_id)
        if command.generation < progress.epoch and self._owned_in_epoch(progress, command):
            return
        _check_member_epoch(group, member, command.generation, knows_epochs=command.tells_missing_group)

    def _owned_in_epoch(self, progress: CurrentAssignment, command: CommitOffsets) -> bool:
        """Whether the member owns all committed partitions, and already did in the given epoch.

        The member may have fetched the records before it learned its next epoch.
        """
        for offset in command.offsets:
            topic = self.topics.get(offset.topic)
            partition = (b"" if topic is None else topic.topic_id, offset.partition)
            if not progress.owns(partition) or command.generation < progress.owned_since(partition):
                return False
        return True

    def check_fetch(self, command: FetchOffsets) -> None:
        """Validate an offset fetch; non-members always pass.

        Raises KafkaError: UNKNOWN_MEMBER_ID, STALE_MEMBER_EPOCH, ILLEGAL_GENERATION.
        """
        if command.member_id is None and command.member_epoch == NO_GENERATION:
            return
        group = self.groups[command.group_id]
        member = group.check_member(command.member_id or "", None)
        _check_member_epoch(group, member, command.member_epoch, knows_epochs=True)

    def topics_in_use(self, group_id: str) -> Callable[[str], bool]:
        """A predicate for the subscribed topics. An unresolved regex may match any topic."""
        group = self.groups[group_id]
        if any(regex not in group.regexes for regex in group.regex_users):
            return lambda _: True
        return group.subscribed().__contains__

    # -- administration ---------------------------------------------------------------------------

    def has(self, group_id: str) -> bool:
        return group_id in self.groups

    def is_empty(self, group_id: str) -> bool:
        """Whether the group has no members, and so may be deleted."""
        return not self.groups[group_id].members

    def empty_since_ms(self, group_id: str) -> int | None:
        """When the last member left (wall clock milliseconds); None if there are members."""
        group = self.groups[group_id]
        return None if group.members else group.epoch_since_ms  # a new epoch begins when a member leaves

    def delete(self, group_id: str, out: Effects) -> None:
        """Write the group's tombstones."""
        self.draft(group_id, out).delete(out)

    def listed(self) -> list[ListedGroup]:
        """List all groups."""
        return [
            ListedGroup(group.group_id, CONSUMER_PROTOCOL_TYPE, group.state, "consumer")
            for group in self.groups.values()
        ]

    def describe(self, group_id: str) -> DescribedConsumerGroup:
        """Describe an existing group."""
        group = self.groups[group_id]
        members = tuple(
            DescribedConsumer(
                member,
                group.progress_of(member.member_id),
                group.targets.get(member.member_id, NOTHING),
            )
            for member in group.members.values()
        )
        assignor = group.assignor(self.config.assignors[0])
        return DescribedConsumerGroup(
            group_id, group.state, group.epoch, group.target_epoch, assignor, members
        )


def _removal_size(due: Due) -> int:
    """Upper bound of the bytes of the member's tombstones."""
    return TOMBSTONES * tombstone_size(due.group_id, due.member_id)


def _check_member_epoch(
    group: ConsumerGroup, member: ConsumerMember, epoch: int, *, knows_epochs: bool
) -> None:
    expected = group.progress_of(member.member_id).epoch
    if epoch != expected:
        code = (
            ErrorCode.ILLEGAL_GENERATION
            if member.classic is not None or not knows_epochs
            else ErrorCode.STALE_MEMBER_EPOCH
        )
        raise KafkaError(code, f"the member's epoch is {expected}, not {epoch}")
