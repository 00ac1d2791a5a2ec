"""Group protocol migration in both directions, with and without members."""

import struct
from typing import Any

import pytest

from coordinator.decision import size_of
from coordinator.group.commands import CommitOffsets, JoinGroup, Protocol
from coordinator.group.consumer.config import MigrationPolicy
from kafkawire.consumer_protocol import read_assignment, write_assignment
from kafkawire.errors import ErrorCode

ALL = tuple(range(4))


def subscription(owned: tuple[int, ...] = (), topics: tuple[str, ...] = ("t",)) -> bytes:
    """A cooperative consumer's subscription, version 1."""
    named = b"".join(struct.pack(">h", len(each)) + each.encode() for each in topics)
    has = struct.pack(">ih1si", 1, 1, b"t", len(owned)) + b"".join(struct.pack(">i", each) for each in owned)
    return struct.pack(">hi", 1, len(topics)) + named + struct.pack(">i", -1) + has


@pytest.fixture
def host(make_groups: Any) -> Any:
    host = make_groups()
    host.set_topics(t=4)
    return host


def offer(owned: tuple[int, ...] = ()) -> dict[str, bytes]:
    return {"cooperative-sticky": subscription(owned)}


def numbers(assignment: bytes) -> tuple[int, ...]:
    return tuple(number for _, partitions in read_assignment(assignment).owned for number in partitions)


def settle_classic(host: Any, **fields: Any) -> tuple[str, int]:
    """A classic group of one consumer that has all partitions."""
    member_id, joining = host.enter(protocols=offer(), **fields)
    generation = joining.reply.generation
    host.sync(member_id, generation, assignments={member_id: write_assignment((("t", ALL),), 1)})
    return member_id, generation


def kinds(host: Any) -> tuple[bool, bool]:
    """Whether a classic group and a KIP-848 group exist, now and after a failover."""
    copy = host.replayed()
    for shard in (host.shard, copy):
        found = "g" in shard.classic.groups, shard.consumer.has("g")
    assert found == ("g" in host.shard.classic.groups, host.shard.consumer.has("g"))
    return found


def rejoin(host: Any, member_id: str, owned: tuple[int, ...]) -> tuple[int, tuple[int, ...]]:
    """A classic member of a KIP-848 group joins and syncs; returns its generation and partitions."""
    joined = host.join(member_id, protocols=offer(owned)).reply
    assert (joined.error, joined.leader, joined.members) == (ErrorCode.NONE, "", ())
    synced = host.sync(member_id, joined.generation, protocol_type="consumer").reply
    assert synced.error is ErrorCode.NONE
    return joined.generation, numbers(synced.assignment)


def test_a_classic_group_is_upgraded_and_downgraded_under_its_members(host: Any) -> None:
    old, generation = settle_classic(host)
    new = host.come("new")
    assert kinds(host) == (False, True)
    assert (new.epoch, new.assignment) == (generation + 1, frozenset())
    # The classic member is asked to rejoin, revokes half its partitions, and rejoins without them.
    assert host.heartbeat(old, generation) is ErrorCode.REBALANCE_IN_PROGRESS
    assert rejoin(host, old, ALL) == (generation, (0, 1))
    assert host.heartbeat(old, generation) is ErrorCode.REBALANCE_IN_PROGRESS
    assert host.beat("new", new.epoch).assignment is None, "not given up yet"
    assert rejoin(host, old, (0, 1)) == (generation + 1, (0, 1))
    assert host.heartbeat(old, generation + 1) is ErrorCode.NONE
    assert len(host.beat("new", new.epoch).assignment) == 2
    assert host.shard.consumer.groups["g"].state == "Stable"
    assert host.commit(member_id=old, generation=generation + 1) is ErrorCode.NONE
    assert host.commit(member_id=old, generation=generation) is ErrorCode.NONE, "the partition was its own"
    for partition, other in ((3, generation), (0, generation + 2)):
        refused = host.commit(partition=partition, member_id=old, generation=other)
        assert refused is ErrorCode.ILLEGAL_GENERATION
    # The last KIP-848 member leaves, so the group becomes classic again and rebalances.
    host.beat("new", -1)
    assert kinds(host) == (True, False)
    group = host.shard.classic.groups["g"]
    assert host.heartbeat(old, group.generation) is ErrorCode.REBALANCE_IN_PROGRESS
    again = host.join(old, protocols=offer((0, 1))).reply
    assert (again.error, again.leader) == (ErrorCode.NONE, old)
    assert again.generation > generation + 1
    assert host.committed() == 1


def test_a_group_that_is_rebalancing_is_upgraded(host: Any) -> None:
    first, generation = settle_classic(host)
    second, joining = host.enter(protocols=offer())
    assert joining.open
    host.come("new")
    assert joining.reply.error is ErrorCode.REBALANCE_IN_PROGRESS
    assert rejoin(host, second, ()) == (generation + 1, ())
    assert rejoin(host, first, ALL) == (generation, (0, 1))
    assert set(host.shard.consumer.groups["g"].members) == {first, second, "new"}


def test_a_classic_member_is_lost_by_each_of_its_times(host: Any) -> None:
    old, generation = settle_classic(host)
    host.come("new")
    host.pass_time(9)
    host.beat("new", 2)
    host.pass_time(2)
    assert set(host.shard.consumer.groups["g"].members) == {"new"}, "it sent no heartbeat"
    late, _ = first_join(host)
    for _ in range(13):
        host.pass_time(5)
        host.beat("new", host.shard.consumer.groups["g"].progress_of("new").epoch, owned=[])
        host.heartbeat(late, host.shard.consumer.groups["g"].progress_of(late).epoch)
    assert late not in host.shard.consumer.groups["g"].members, "it did not sync"
    assert host.heartbeat(old, generation) is ErrorCode.UNKNOWN_MEMBER_ID


def first_join(host: Any) -> tuple[str, int]:
    asked = host.join(protocols=offer()).reply
    assert asked.error is ErrorCode.MEMBER_ID_REQUIRED
    return asked.member_id, host.join(asked.member_id, protocols=offer()).reply.generation


def test_refusals_for_classic_members(host: Any) -> None:
    host.come("new")
    join = {"protocols": offer()}
    assert host.join(protocol_type="connect", **join).reply.error is ErrorCode.INCONSISTENT_GROUP_PROTOCOL
    assert host.join(session_timeout_ms=1, **join).reply is ErrorCode.INVALID_SESSION_TIMEOUT
    bad = host.join("x", protocols={"range": b"\x00"}).reply.error
    assert bad is ErrorCode.INCONSISTENT_GROUP_PROTOCOL, "what it subscribes to does not parse"
    member, generation = first_join(host)
    assert host.join("y", protocols={"other": subscription()}).reply.error is (
        ErrorCode.INCONSISTENT_GROUP_PROTOCOL
    )
    assert host.sync(member, generation + 1).reply is ErrorCode.ILLEGAL_GENERATION
    assert host.sync(member, generation, protocol="other").reply is ErrorCode.INCONSISTENT_GROUP_PROTOCOL
    assert host.sync("new", 1).reply is ErrorCode.UNKNOWN_MEMBER_ID, "it is none of these"
    assert host.heartbeat("new", 1) is ErrorCode.UNKNOWN_MEMBER_ID
    assert host.heartbeat(member, generation + 1) is ErrorCode.ILLEGAL_GENERATION
    assert host.heartbeat("nobody", 1) is ErrorCode.UNKNOWN_MEMBER_ID
    host.come("newer")
    assert host.sync(member, generation).reply is ErrorCode.REBALANCE_IN_PROGRESS
    left = host.leave((member, None), (member, None), ("nobody", None))
    assert [code for _, code in left.members] == [
        ErrorCode.NONE,
        ErrorCode.NONE,
        ErrorCode.UNKNOWN_MEMBER_ID,
    ]
    assert set(host.shard.consumer.groups["g"].members) == {"new", "newer"}


def test_a_static_member_changes_its_protocol_and_back(host: Any) -> None:
    host.come("a", instance_id="one")
    joined = host.join(instance_id="one", protocols=offer()).reply
    assert kinds(host) == (True, False), "the last of the new protocol was replaced"
    synced = host.sync(joined.member_id, joined.generation).reply
    assert numbers(synced.assignment) == ALL
    back = host.come("b", instance_id="one")
    assert kinds(host) == (False, True)
    assert len(back.assignment) == 4
    assert host.heartbeat(joined.member_id, joined.generation, "one") is ErrorCode.FENCED_INSTANCE_ID


@pytest.mark.parametrize("policy", [MigrationPolicy.DISABLED, MigrationPolicy.DOWNGRADE])
def test_no_upgrade_where_that_is_forbidden(make_groups: Any, policy: MigrationPolicy) -> None:
    host = make_groups(consumer={"migration_policy": policy})
    host.set_topics(t=4)
    old, generation = settle_classic(host)
    assert host.come("new") is ErrorCode.GROUP_ID_NOT_FOUND
    assert host.heartbeat(old, generation) is ErrorCode.NONE


def test_the_rebalance_after_a_downgrade_survives_a_restart(host: Any) -> None:
    old, generation = settle_classic(host)
    host.come("new")
    rejoin(host, old, ALL)
    assert rejoin(host, old, (0, 1)) == (generation + 1, (0, 1))
    host.beat("new", -1)
    host.reload()
    assert host.heartbeat(old, generation + 1) is ErrorCode.REBALANCE_IN_PROGRESS
    again = host.join(old, protocols=offer((0, 1))).reply
    assert (again.error, again.leader) == (ErrorCode.NONE, old)
    host.sync(old, again.generation, assignments={old: write_assignment((("t", ALL),), 1)})
    host.reload()
    assert host.heartbeat(old, again.generation) is ErrorCode.NONE


def test_no_downgrade_where_that_is_forbidden(make_groups: Any) -> None:
    host = make_groups(consumer={"migration_policy": MigrationPolicy.UPGRADE})
    host.set_topics(t=4)
    old, generation = settle_classic(host)
    host.come("new")
    host.beat("new", -1)
    assert kinds(host) == (False, True)
    assert rejoin(host, old, ALL) == (generation + 2, ALL)


@pytest.mark.parametrize(
    ("protocols", "protocol_type", "assignment"),
    [
        ({"range": b"\x00"}, "consumer", b""),
        ({"range": subscription()}, "consumer", b"\x00\x01\x00"),
        ({"range": subscription()}, "consumer", write_assignment((("t", ALL),), 1)[:-4] + b"\0\0\0\x01x"),
        ({"range": subscription()}, "connect", b""),
    ],
    ids=["subscription", "assignment", "user data", "no consumers"],
)
def test_a_group_that_cannot_be_upgraded_stays(
    host: Any, protocols: dict[str, bytes], protocol_type: str, assignment: bytes
) -> None:
    member_id, joining = host.enter(protocols=protocols, protocol_type=protocol_type)
    generation = joining.reply.generation
    host.sync(member_id, generation, assignments={member_id: assignment})
    assert host.come("new") is ErrorCode.GROUP_ID_NOT_FOUND
    assert kinds(host) == (True, False)
    assert host.heartbeat(member_id, generation) is ErrorCode.NONE


def test_a_group_too_large_for_a_batch_is_not_upgraded(make_groups: Any) -> None:
    host = make_groups(room=500)
    host.set_topics(t=4)
    first, generation = settle_classic(host)
    second, joining = host.enter(protocols=offer())
    assert host.come("new" * 50) is ErrorCode.GROUP_MAX_SIZE_REACHED
    assert joining.open, "it still waits"
    assert host.heartbeat(first, generation) is ErrorCode.REBALANCE_IN_PROGRESS
    assert second in host.shard.classic.groups["g"].members


def test_a_downgrade_that_fits_into_no_batch_changes_nothing(make_groups: Any) -> None:
    protocols = tuple(Protocol(name, metadata) for name, metadata in offer().items())
    command = JoinGroup("g", "", "one", "app", "/h", 10_000, 60_000, "consumer", protocols)
    downgraded = []
    for room in range(400, 1400, 50):
        host = make_groups(room=room)
        host.set_topics(t=4)
        host.come("a", instance_id="one")
        decision = host.shard.join(command, host.clock.now, host.clock.now_ms)
        downgraded.append("g" in host.shard.classic.groups)
        assert not downgraded[-1] or size_of(decision.records) <= room
    assert set(downgraded) == {False, True}


def test_groups_without_members_change_either_way(host: Any) -> None:
    member, _ = settle_classic(host)
    host.leave((member, None))
    host.commit(offset=7)
    host.come("new")
    assert kinds(host) == (False, True)
    host.beat("new", -1)
    assert kinds(host) == (False, True)
    settle_classic(host)
    assert kinds(host) == (True, False)
    assert host.committed() == 7


def test_offsets_outlive_a_group_that_nobody_came_back_to(host: Any) -> None:
    host.come("new")
    host.commit(member_id="new", generation=2)
    host.beat("new", -1)
    host.join(protocols=offer())  # gets a member id but never rejoins
    host.reload()
    assert host.committed() == 1
    assert host.do(host.shard.commit, CommitOffsets("g", ())).reply == ()
    assert host.do(host.shard.delete, "g").reply is True
    assert host.committed() == -1


@pytest.mark.parametrize("instance_id", [None, "one"])
def test_no_classic_member_joins_where_migration_is_disabled(
    make_groups: Any, instance_id: str | None
) -> None:
    host = make_groups(consumer={"migration_policy": MigrationPolicy.DISABLED})
    host.come("new")
    refused = host.join(protocols=offer(), instance_id=instance_id).reply
    assert (refused.error, refused.member_id) == (ErrorCode.INCONSISTENT_GROUP_PROTOCOL, "")
    host.beat("new", -1)
    assert host.join(protocols=offer(), instance_id="two").reply.error is ErrorCode.NONE


def test_a_refused_classic_member_is_not_named(host: Any) -> None:
    host.come("new")
    refused = host.join("x", protocol_type="connect", protocols=offer()).reply
    assert (refused.error, refused.member_id) == (ErrorCode.INCONSISTENT_GROUP_PROTOCOL, "")
