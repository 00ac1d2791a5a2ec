"""Moves a classic group from one generation to the next.

    Empty ──join──> PreparingRebalance ──all joined──> CompletingRebalance ──leader syncs──> Stable
      ^                 |    ^           or timeout            |                               |
      └── no members ───┘    └── a member joins, leaves, expires, or changes its protocols ────┘

Heartbeat responses (REBALANCE_IN_PROGRESS) make members rejoin. Cooperative members keep their partitions
meanwhile, which makes no difference to the coordinator. Source: Kafka's `GroupMetadataManager.classicGroup…`.
"""

from collections.abc import Callable, Mapping
from typing import Final, assert_never

from msgspec.structs import replace

from coordinator.group.classic.group import (
    STABLE,
    ClassicGroup,
    ClassicGroupMember,
    CompletingRebalance,
    Empty,
    PreparingRebalance,
    Removed,
    Stable,
)
from coordinator.group.commands import JoinReply, SyncReply
from coordinator.group.config import GroupConfig
from coordinator.group.events import (
    CLASSIC,
    Expiry,
    GroupAssigned,
    MemberEvent,
    RebalanceBegan,
)
from coordinator.group.formats import encode_group, encode_group_key
from coordinator.group.outcome import Effects
from kafkawire.errors import ErrorCode
from logstore.invariants import violated
from logstore.timers import Timers

SHORTEST_WAIT: Final = 1.0
"""Minimum seconds between checks of a group that no member rejoins."""

TimerKey = tuple[str, str | None]
"""Identifies a member's session timer or, without a member, a group's phase timer."""


class Rebalancing:
    """Drives rebalances. Its only state is `timers`."""

    def __init__(self, config: GroupConfig, room: Callable[[], int]) -> None:
        self.config = config
        self._room = room
        self.timers: Timers[TimerKey] = Timers()

    # -- sessions ---------------------------------------------------------------------------------

    def renew_session(self, group: ClassicGroup, member: ClassicGroupMember, now: float) -> None:
        """Renew a member's session."""
        self.timers.put((group.group_id, member.member_id), now + member.session_timeout_ms / 1000)

    def expect_join(self, group: ClassicGroup, member: ClassicGroupMember, now: float) -> None:
        """Start the join timeout of a new member, which cannot send heartbeats yet.

        A reconnecting client gets another id, and this timeout removes the old id.
        """
        self.timers.put(
            (group.group_id, member.member_id), now + self.config.new_member_join_timeout_ms / 1000
        )

    def resumed(self, groups: Mapping[str, ClassicGroup], now: float) -> None:
        """Restart the deadlines that expired while the partition was unwritable."""
        for group_id, member_id in tuple(self.timers.due(now)):
            group = groups.get(group_id)
            if group is None:
                continue
            member = None if member_id is None else group.members.get(member_id)
            seconds = group.rebalance_timeout if member is None else member.session_timeout_ms / 1000
            self.timers.put((group_id, member_id), now + max(seconds, SHORTEST_WAIT))

    def evict(self, group: ClassicGroup, gone: MemberEvent, out: Effects, now: float, now_ms: int) -> None:
        """Remove a member and rebalance, or remove a pending member that has not rejoined with its id."""
        if gone.member_id not in group.pending:
            self._remove_member(group, gone, out)
            self.on_members_changed(group, gone.cause, out, now, now_ms)
            return
        out.note(gone)
        group.pending.discard(gone.member_id)
        self.timers.drop((group.group_id, gone.member_id))
        if isinstance(group.state, PreparingRebalance):
            self.complete_if_all_joined(group, out, now, now_ms)

    def _remove_member(self, group: ClassicGroup, gone: MemberEvent, out: Effects) -> None:
        out.note(gone)
        self.fail_waiting_requests(group, gone.member_id, ErrorCode.UNKNOWN_MEMBER_ID, out)
        group.remove(gone.member_id)
        self.timers.drop((group.group_id, gone.member_id))

    def fail_waiting_requests(
        self, group: ClassicGroup, member_id: str, error: ErrorCode, out: Effects
    ) -> None:
        """Fail the member's waiting requests."""
        joining = group.joining.pop(member_id, None)
        if joining is not None:
            out.reply_to(joining, JoinReply(error, member_id))
        syncing = group.syncing.pop(member_id, None)
        if syncing is not None:
            out.reply_to(syncing, SyncReply(error))

    # -- phases -----------------------------------------------------------------------------------

    def on_members_changed(
        self, group: ClassicGroup, reason: str, out: Effects, now: float, now_ms: int
    ) -> None:
        """Start or continue a rebalance after a change of members or protocols."""
        match group.state:
            case Stable() | CompletingRebalance():
                self.prepare(group, reason, out, now, now_ms)
            case PreparingRebalance():
                self.complete_if_all_joined(group, out, now, now_ms)
            case Empty():
                if group.members:
                    self.prepare(group, reason, out, now, now_ms)
            case Removed():
                pass
            case _:
                assert_never(group.state)

    def prepare(self, group: ClassicGroup, reason: str, out: Effects, now: float, now_ms: int) -> None:
        """Start a rebalance: all members must rejoin."""
        out.note(RebalanceBegan(group.group_id, CLASSIC, group.generation + 1, reason))
        if isinstance(group.state, CompletingRebalance):
            self.withhold_assignments(group, ErrorCode.REBALANCE_IN_PROGRESS, out, now)
        delay = self.config.initial_rebalance_delay_ms / 1000
        if isinstance(group.state, Empty) and delay > 0:
            left = max(group.rebalance_timeout - delay, 0.0)
            group.transition_to(PreparingRebalance(left), now_ms)
            self.timers.put((group.group_id, None), now + delay)
            return
        group.transition_to(PreparingRebalance(), now_ms)
        self.timers.drop((group.group_id, None))
        self.complete_if_all_joined(group, out, now, now_ms)

    def note_newcomer(self, group: ClassicGroup) -> None:
        """Note a new member, which extends the initial rebalance delay."""
        if isinstance(group.state, PreparingRebalance) and group.state.initial_left is not None:
            group.state = replace(group.state, newcomers=True)

    def complete_if_all_joined(self, group: ClassicGroup, out: Effects, now: float, now_ms: int) -> None:
        """Complete the join phase if all members have joined; otherwise wait for the timeout."""
        assert isinstance(group.state, PreparingRebalance)
        if group.state.initial_left is not None:
            return
        if group.all_joined:
            self.complete_join(group, out, now, now_ms)
        elif (group.group_id, None) not in self.timers:
            self.timers.put((group.group_id, None), now + group.rebalance_timeout)

    def on_phase_timeout(self, group: ClassicGroup, out: Effects, now: float, now_ms: int) -> None:
        """Handle the timeout of the current phase."""
        match group.state:
            case PreparingRebalance(None):
                self.complete_join(group, out, now, now_ms)
            case PreparingRebalance(left, newcomers):
                assert left is not None
                if not newcomers or left <= 0:
                    self.complete_join(group, out, now, now_ms)
                    return
                delay = min(self.config.initial_rebalance_delay_ms / 1000, left)
                group.state = PreparingRebalance(left - delay)
                self.timers.put((group.group_id, None), now + delay)
            case CompletingRebalance() | Stable():
                if group.unsynced:
                    late = [group.departure(member_id, Expiry.SYNC) for member_id in sorted(group.unsynced)]
                    for gone in late:
                        self._remove_member(group, gone, out)
                    self.prepare(group, late[0].cause, out, now, now_ms)
            case Empty() | Removed():
                pass
            case _:
                assert_never(group.state)

    def complete_join(self, group: ClassicGroup, out: Effects, now: float, now_ms: int) -> None:
        """Form the next generation from the joined members. Late static members are kept."""
        for member in tuple(group.members.values()):
            if member.member_id not in group.joining and member.instance_id is None:
                self._remove_member(group, group.departure(member.member_id, Expiry.JOIN), out)
        if group.members and not group.elect_joined_leader():
            # Only absent static members remain: wait for a join or a session timeout. The wait has a minimum,
            # or a timeout of zero would fire endlessly.
            group.transition_to(PreparingRebalance(), now_ms)
            self.timers.put((group.group_id, None), now + max(group.rebalance_timeout, SHORTEST_WAIT))
            return
        group.begin_generation(now_ms, self._room())
        self.timers.drop((group.group_id, None))
        if not group.members:
            self.write(group, out)
            return
        listed = group.joined_members()
        for member in group.members.values():
            pending_reply = group.joining.get(member.member_id)
            if pending_reply is not None:
                out.reply_to(
                    pending_reply,
                    self.joined(group, member, listed if member.member_id == group.leader else ()),
                )
            member.is_new = False
            self.renew_session(group, member, now)
        group.joining.clear()
        self.timers.put((group.group_id, None), now + group.rebalance_timeout)

    @staticmethod
    def joined(
        group: ClassicGroup,
        member: ClassicGroupMember,
        listed: tuple[object, ...] = (),
        *,
        leader: str | None = None,
        skip: bool = False,
    ) -> JoinReply:
        """The JoinGroup reply for a member of the current generation."""
        return JoinReply(
            error=ErrorCode.NONE,
            member_id=member.member_id,
            generation=group.generation,
            protocol_type=group.protocol_type,
            protocol=group.protocol,
            leader=leader if leader is not None else group.leader or "",
            skip_assignment=skip,
            members=listed,  # type: ignore[arg-type]
        )

    # -- assignments ------------------------------------------------------------------------------

    def withhold_assignments(self, group: ClassicGroup, error: ErrorCode, out: Effects, now: float) -> None:
        """Fail the waiting SyncGroup requests."""
        for member in group.members.values():
            group.assign(member, b"")
            pending_reply = group.syncing.pop(member.member_id, None)
            if pending_reply is not None:
                out.reply_to(pending_reply, SyncReply(error))
                self.renew_session(group, member, now)

    def distribute_assignments(self, group: ClassicGroup, out: Effects, now: float, now_ms: int) -> None:
        """Write the leader's assignments, and reply to the waiting members."""
        if not isinstance(group.state, CompletingRebalance):
            violated("a generation is assigned once", group=group.group_id, generation=group.generation)
        group.transition_to(STABLE, now_ms)
        self.write(group, out)
        out.note(
            GroupAssigned(group.group_id, CLASSIC, group.generation, len(group.members), group.protocol or "")
        )
        for member_id, pending_reply in group.syncing.items():
            member = group.members[member_id]
            out.reply_to(pending_reply, self.synced(group, member))
            self.renew_session(group, member, now)
        group.syncing.clear()

    def note_synced(self, group: ClassicGroup, member: ClassicGroupMember) -> None:
        """Note that the member has sent SyncGroup."""
        group.unsynced.discard(member.member_id)
        if not group.unsynced:
            self.timers.drop((group.group_id, None))

    @staticmethod
    def synced(group: ClassicGroup, member: ClassicGroupMember) -> SyncReply:
        """The SyncGroup reply for a member of a stable group."""
        return SyncReply(ErrorCode.NONE, group.protocol_type, group.protocol, member.assignment)

    @staticmethod
    def write(group: ClassicGroup, out: Effects, *, must_rebalance: bool = False) -> None:
        """Write the group's record. With `must_rebalance`, the next coordinator begins a rebalance.

        Other rebalances need no record: a joining member repeats its request, and a member that has left is
        still in the last record, so its session ends again.
        """
        value = group.value()
        stored = replace(value, leader=None) if must_rebalance else value
        out.write(encode_group_key(group.group_id), encode_group(stored))
