"""Handles JoinGroup, SyncGroup, Heartbeat and LeaveGroup for classic groups.

Members are soft state until the leader sends their generation's assignment. A new coordinator continues with
the last written generation. Error codes and their order follow Kafka's `GroupMetadataManager` and
`ClassicGroup`.
"""

from collections.abc import Callable, Iterator
from typing import assert_never

from coordinator.decision import LogRecord, PendingReply, ShardDecision, size_of
from coordinator.group.classic.group import (
    DEAD,
    ClassicGroup,
    ClassicGroupMember,
    CompletingRebalance,
    Empty,
    PreparingRebalance,
    Removed,
    Stable,
)
from coordinator.group.classic.memory import HeldBytes
from coordinator.group.classic.rebalance import Rebalancing
from coordinator.group.commands import (
    UNKNOWN_MEMBER,
    Heartbeat,
    JoinGroup,
    JoinReply,
    LeaveGroup,
    LeaveReply,
    MemberIdentity,
    SyncGroup,
    SyncReply,
)
from coordinator.group.config import GroupConfig
from coordinator.group.events import Departure, Expiry, GroupTooLarge, JoinReason, MemberEvent
from coordinator.group.formats import encode_group, encode_group_key
from coordinator.group.outcome import Effects
from kafkawire.errors import ErrorCode, KafkaError

_CLIENT_ID_KEPT = 256
"""Characters of a client id that become part of a member id. The member id must fit into a record."""

_RENEWED_BY_COMMITS = Stable | PreparingRebalance
_MAX_PENDING = 10_000
"""Limit of a group's members that got an id and have not rejoined with it."""


class ClassicGroups:
    """The classic groups of one shard.

    `new_id` returns unique ids; `room` returns a decision's byte limit.
    """

    def __init__(self, config: GroupConfig, new_id: Callable[[], str], room: Callable[[], int]) -> None:
        self.config = config
        self.room = room
        self.groups: dict[str, ClassicGroup] = {}
        self.held = HeldBytes()
        self._new_id = new_id
        self.rebalancing = Rebalancing(config, room)

    def held_bytes(self) -> int:
        """The memory of all groups' members."""
        return self.held.size

    # -- replay -----------------------------------------------------------------------------------

    def put(self, group: ClassicGroup) -> None:
        """Add or replace a group, and count its members' memory."""
        self.groups.get(group.group_id, group).held.count_in(None)
        self.groups[group.group_id] = group
        group.held.count_in(self.held)

    def written(self, group_id: str) -> None:
        """Note that a record of the running group was appended."""
        group = self.groups.get(group_id)
        if group is not None:
            group.written = True

    def ensure(self, group_id: str) -> ClassicGroup:
        """Get the group, or create an empty group for a commit without membership."""
        group = self.groups.get(group_id)
        if group is None:
            group = ClassicGroup(group_id)
            self.groups[group_id] = group
        group.written = True
        return group

    def forget(self, group_id: str) -> None:
        """Drop a deleted group."""
        group = self.groups.pop(group_id, None)
        if group is not None:
            for member_id in (None, *group.members, *group.pending):
                self.rebalancing.timers.drop((group_id, member_id))
            group.state = DEAD
            group.held.count_in(None)

    def loaded(self, now: float, now_ms: int) -> None:
        """Start a new session for every member, and the timeout of each stored rebalance."""
        for group in self.groups.values():
            if group.since_ms < 0 and group.written:
                group.since_ms = now_ms
            for member in group.members.values():
                self.rebalancing.renew_session(group, member, now)
            if isinstance(group.state, PreparingRebalance):
                self.rebalancing.timers.put((group.group_id, None), now + group.rebalance_timeout)

    # -- time -------------------------------------------------------------------------------------

    def tick(self, now: float, now_ms: int) -> Iterator[ShardDecision[None]]:
        """Expire sessions and rebalance phases."""
        for group_id, member_id in self.rebalancing.timers.due(now):
            group = self.groups.get(group_id)
            if group is None:
                continue
            out = Effects()
            if member_id is None:
                self.rebalancing.on_phase_timeout(group, out, now, now_ms)
            elif member_id in group.pending:
                self.rebalancing.evict(group, group.departure(member_id, Expiry.PENDING), out, now, now_ms)
            elif member_id in group.members and not self._awaits_reply(group, group.members[member_id]):
                missed = Expiry.FIRST_REBALANCE if group.members[member_id].is_new else Expiry.HEARTBEAT
                self.rebalancing.evict(group, group.departure(member_id, missed), out, now, now_ms)
            self._forget_if_unused(group)
            yield out.decision(None)

    @staticmethod
    def _awaits_reply(group: ClassicGroup, member: ClassicGroupMember) -> bool:
        # The pending reply will renew the session. Only new members time out here (see `expect_join`).
        waits = member.member_id in group.joining or member.member_id in group.syncing
        return waits and not member.is_new

    def _forget_if_unused(self, group: ClassicGroup) -> None:
        if group.forgettable:
            self.forget(group.group_id)

    # -- JoinGroup --------------------------------------------------------------------------------

    def join(self, command: JoinGroup, now: float, now_ms: int) -> ShardDecision[JoinReply]:
        """Handle JoinGroup. Raises KafkaError."""
        self.check_join(command)
        group = self.groups.get(command.group_id)
        if group is None:
            if command.member_id != UNKNOWN_MEMBER:
                raise KafkaError(ErrorCode.UNKNOWN_MEMBER_ID)
            group = ClassicGroup(command.group_id, since_ms=now_ms)
        if isinstance(group.state, Removed):
            raise KafkaError(ErrorCode.COORDINATOR_NOT_AVAILABLE)
        out = Effects()
        too_large = self._report_if_too_large(group, group.least_size_with(command), out)
        if too_large or group.is_full(command, self.config.max_size):
            return self._reject_as_full(group, command.member_id, out, now, now_ms)
        if not group.supports(command.protocol_type, command.protocols):
            raise KafkaError(ErrorCode.INCONSISTENT_GROUP_PROTOCOL)
        if command.member_id == UNKNOWN_MEMBER:
            reply = self._join_new(group, command, out, now, now_ms)
        else:
            reply = self._join_known(group, command, out, now, now_ms)
        return out.decision(reply)

    def check_join(self, command: JoinGroup) -> None:
        config = self.config
        if not command.group_id:
            raise KafkaError(ErrorCode.INVALID_GROUP_ID)
        if not config.min_session_timeout_ms <= command.session_timeout_ms <= config.max_session_timeout_ms:
            raise KafkaError(ErrorCode.INVALID_SESSION_TIMEOUT)
        if not command.protocol_type or not command.protocols:
            raise KafkaError(ErrorCode.INCONSISTENT_GROUP_PROTOCOL)
        if command.instance_id == "":
            raise KafkaError(ErrorCode.INVALID_REQUEST)

    def _reject_as_full(
        self, group: ClassicGroup, member_id: str, out: Effects, now: float, now_ms: int
    ) -> ShardDecision[JoinReply]:
        """Reject a member of a full group, so that the rebalance does not wait for it."""
        if member_id in group.members or member_id in group.pending:
            self.rebalancing.evict(group, group.departure(member_id, Departure.FULL), out, now, now_ms)
        return out.decision(JoinReply(ErrorCode.GROUP_MAX_SIZE_REACHED, UNKNOWN_MEMBER))

    def _report_if_too_large(self, group: ClassicGroup, size: int, out: Effects) -> bool:
        """Whether a record of `size` bytes exceeds a batch."""
        limit = self.room()
        if size > limit:
            out.note(GroupTooLarge(group.group_id, len(group.members), size, limit))
        return size > limit

    @staticmethod
    def _record_size(group: ClassicGroup) -> int:
        record = LogRecord(encode_group_key(group.group_id), encode_group(group.value()))
        return size_of((record,))

    def _join_new(
        self, group: ClassicGroup, command: JoinGroup, out: Effects, now: float, now_ms: int
    ) -> JoinReply | PendingReply:
        self.put(group)
        instance_id = command.instance_id
        member_id = f"{(instance_id or command.client_id)[:_CLIENT_ID_KEPT]}-{self._new_id()}"
        if instance_id is None and command.requires_member_id:
            if len(group.pending) > _MAX_PENDING:
                raise KafkaError(ErrorCode.GROUP_MAX_SIZE_REACHED)
            group.pending.add(member_id)
            self.rebalancing.timers.put((group.group_id, member_id), now + command.session_timeout_ms / 1000)
            return JoinReply(ErrorCode.MEMBER_ID_REQUIRED, member_id)
        if instance_id is not None and instance_id in group.static:
            return self._replace(group, command, member_id, out, now, now_ms)
        return self._add(group, command, member_id, out, now, now_ms)

    def _join_known(
        self, group: ClassicGroup, command: JoinGroup, out: Effects, now: float, now_ms: int
    ) -> JoinReply | PendingReply:
        if command.member_id in group.pending:
            if command.instance_id is not None:
                raise KafkaError(ErrorCode.UNKNOWN_MEMBER_ID)
            return self._add(group, command, command.member_id, out, now, now_ms)
        member = group.check_member(command.member_id, command.instance_id)
        unchanged = member.matches(command.protocols)
        leads = member.member_id == group.leader
        match group.state:
            case PreparingRebalance():
                return self._join_again(group, member, command, out, now, now_ms)
            case CompletingRebalance():
                if unchanged:
                    listed = group.joined_members() if leads else ()
                    return self.rebalancing.joined(group, member, listed)
                return self._join_again(group, member, command, out, now, now_ms)
            case Stable():
                if unchanged and not leads:
                    return self.rebalancing.joined(group, member)
                return self._join_again(group, member, command, out, now, now_ms)
            case Empty() | Removed():
                raise KafkaError(ErrorCode.UNKNOWN_MEMBER_ID)
            case _:
                assert_never(group.state)

    def _add(
        self, group: ClassicGroup, command: JoinGroup, member_id: str, out: Effects, now: float, now_ms: int
    ) -> PendingReply:
        if not group.members:
            group.protocol_type = command.protocol_type
        member = ClassicGroupMember(
            member_id=member_id,
            instance_id=command.instance_id,
            client_id=command.client_id,
            client_host=command.client_host,
            session_timeout_ms=command.session_timeout_ms,
            rebalance_timeout_ms=command.rebalance_timeout_ms,
            protocols=command.protocols,
            is_new=True,
        )
        group.add(member)
        pending_reply = PendingReply()
        group.joining[member_id] = pending_reply
        self.rebalancing.timers.drop((group.group_id, member_id))
        self.rebalancing.expect_join(group, member, now)
        self.rebalancing.note_newcomer(group)
        arrival = MemberEvent.of(group.group_id, member, JoinReason.NEW, command.reason)
        out.note(arrival)
        self.rebalancing.on_members_changed(group, arrival.cause, out, now, now_ms)
        return pending_reply

    def _join_again(
        self,
        group: ClassicGroup,
        member: ClassicGroupMember,
        command: JoinGroup,
        out: Effects,
        now: float,
        now_ms: int,
    ) -> PendingReply:
        waiting = group.joining.pop(member.member_id, None)
        if waiting is not None:
            # The client has retried, and does not read the first reply.
            out.reply_to(waiting, JoinReply(ErrorCode.REBALANCE_IN_PROGRESS, member.member_id))
        did = "joined again" if member.matches(command.protocols) else "changed its subscription"
        reason = f"{member.member_id} {did}" + (f": {command.reason}" if command.reason else "")
        group.change(member, command)
        pending_reply = PendingReply()
        group.joining[member.member_id] = pending_reply
        self.rebalancing.on_members_changed(group, reason, out, now, now_ms)
        return pending_reply

    def _replace(
        self, group: ClassicGroup, command: JoinGroup, member_id: str, out: Effects, now: float, now_ms: int
    ) -> JoinReply | PendingReply:
        """Replace a static member that rejoins without its id, and fence the old member (KIP-345)."""
        assert command.instance_id is not None
        member = group.members[group.static[command.instance_id]]
        old_id = member.member_id
        old_leader = group.leader
        self.rebalancing.fail_waiting_requests(group, old_id, ErrorCode.FENCED_INSTANCE_ID, out)
        self.rebalancing.timers.drop((group.group_id, old_id))
        group.rename(member, member_id)
        group.change(member, command)
        self.rebalancing.renew_session(group, member, now)
        arrival = MemberEvent.of(group.group_id, member, JoinReason.STATIC, command.reason)
        out.note(arrival)
        same = isinstance(group.state, Stable) and group.elected_protocol() == group.protocol
        if same and self._record_size(group) <= self.room():
            self.rebalancing.write(group, out)
            leads = group.leader == member_id
            if command.skips_assignment:
                listed = group.joined_members() if leads else ()
                return self.rebalancing.joined(group, member, listed, skip=leads)
            # A client that cannot skip the assignment must not learn that it leads, or it would reassign.
            return self.rebalancing.joined(group, member, leader=old_leader)
        pending_reply = PendingReply()
        group.joining[member_id] = pending_reply
        self.rebalancing.on_members_changed(group, arrival.cause, out, now, now_ms)
        return pending_reply

    # -- SyncGroup, Heartbeat, LeaveGroup ---------------------------------------------------------

    def sync(self, command: SyncGroup, now: float, now_ms: int) -> ShardDecision[SyncReply]:
        """Handle SyncGroup. Raises KafkaError."""
        group, member = self._member(
            command.group_id, command.generation, command.member_id, command.instance_id
        )
        if command.protocol_type not in (None, group.protocol_type) or command.protocol not in (
            None,
            group.protocol,
        ):
            raise KafkaError(ErrorCode.INCONSISTENT_GROUP_PROTOCOL)
        out = Effects()
        match group.state:
            case Empty() | Removed():
                raise KafkaError(ErrorCode.UNKNOWN_MEMBER_ID)
            case PreparingRebalance():
                raise KafkaError(ErrorCode.REBALANCE_IN_PROGRESS)
            case CompletingRebalance():
                pending_reply = self._await_assignment(group, member, out)
                if member.member_id == group.leader:
                    self._assign(group, command, out, now, now_ms)
                return out.decision(pending_reply)
            case Stable():
                self.rebalancing.note_synced(group, member)
                self.rebalancing.renew_session(group, member, now)
                return out.decision(self.rebalancing.synced(group, member))
            case _:
                assert_never(group.state)

    def _await_assignment(
        self, group: ClassicGroup, member: ClassicGroupMember, out: Effects
    ) -> PendingReply:
        waiting = group.syncing.pop(member.member_id, None)
        if waiting is not None:
            out.reply_to(waiting, SyncReply(ErrorCode.REBALANCE_IN_PROGRESS))
        pending_reply = PendingReply()
        group.syncing[member.member_id] = pending_reply
        self.rebalancing.note_synced(group, member)
        return pending_reply

    def _assign(self, group: ClassicGroup, command: SyncGroup, out: Effects, now: float, now_ms: int) -> None:
        for member in group.members.values():
            group.assign(member, bytes(command.assignments.get(member.member_id, b"")))
        if self._report_if_too_large(group, self._record_size(group), out):
            self.rebalancing.withhold_assignments(group, ErrorCode.GROUP_MAX_SIZE_REACHED, out, now)
            self.rebalancing.prepare(group, "the assignment is too large to be stored", out, now, now_ms)
            return
        self.rebalancing.distribute_assignments(group, out, now, now_ms)

    def heartbeat(self, command: Heartbeat, now: float) -> ErrorCode:
        """Return NONE, or REBALANCE_IN_PROGRESS if the member must rejoin. Other errors raise KafkaError."""
        group, member = self._member(
            command.group_id, command.generation, command.member_id, command.instance_id
        )
        # A group with a member is neither empty nor removed.
        self.rebalancing.renew_session(group, member, now)
        return (
            ErrorCode.REBALANCE_IN_PROGRESS if isinstance(group.state, PreparingRebalance) else ErrorCode.NONE
        )

    def _member(
        self, group_id: str, generation: int, member_id: str, instance_id: str | None
    ) -> tuple[ClassicGroup, ClassicGroupMember]:
        if not group_id:
            raise KafkaError(ErrorCode.INVALID_GROUP_ID)
        group = self.groups.get(group_id)
        if group is None:
            raise KafkaError(ErrorCode.UNKNOWN_MEMBER_ID)
        member = group.check_member(member_id, instance_id)
        if generation != group.generation:
            raise KafkaError(ErrorCode.ILLEGAL_GENERATION)
        return group, member

    def leave(self, command: LeaveGroup, now: float, now_ms: int) -> ShardDecision[LeaveReply]:
        """Remove members, with an error code for each. An error of the whole request raises KafkaError."""
        if not command.group_id:
            raise KafkaError(ErrorCode.INVALID_GROUP_ID)
        group = self.groups.get(command.group_id)
        if group is None:
            raise KafkaError(ErrorCode.UNKNOWN_MEMBER_ID)
        out = Effects()
        results = tuple(
            (member, self._leave(group, member, command.reason, out, now, now_ms))
            for member in command.members
        )
        self._forget_if_unused(group)
        return out.decision(LeaveReply(ErrorCode.NONE, results))

    def _leave(
        self,
        group: ClassicGroup,
        identity: MemberIdentity,
        client_reason: str,
        out: Effects,
        now: float,
        now_ms: int,
    ) -> ErrorCode:
        member_id = identity.member_id
        reason = Departure.LEFT
        if member_id == UNKNOWN_MEMBER and identity.instance_id is not None:
            # An administrator removes a static member by its instance id.
            member_id = group.static.get(identity.instance_id, UNKNOWN_MEMBER)
            reason = Departure.REMOVED
        if member_id not in group.pending:
            try:
                group.check_member(member_id, identity.instance_id)
            except KafkaError as error:
                return error.code
        elif identity.instance_id is not None:
            return ErrorCode.UNKNOWN_MEMBER_ID
        self.rebalancing.evict(group, group.departure(member_id, reason, client_reason), out, now, now_ms)
        return ErrorCode.NONE

    def committed(self, group: ClassicGroup, member: ClassicGroupMember, now: float) -> None:
        """Renew a member's session after its offset commit."""
        if isinstance(group.state, _RENEWED_BY_COMMITS):
            self.rebalancing.renew_session(group, member, now)
