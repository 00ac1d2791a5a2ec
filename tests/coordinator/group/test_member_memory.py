"""The memory of classic members is bounded over all groups."""

from __future__ import annotations

from typing import Any

import pytest

from kafkawire.consumer_protocol import Subscription, write_subscription
from kafkawire.errors import ErrorCode

LARGE = {"range": b"", "unused": bytes(100_000)}
REFUSED = ErrorCode.COORDINATOR_NOT_AVAILABLE


@pytest.fixture
def world(make_groups: Any) -> Any:
    return make_groups(max_member_bytes=500_000)


def join(world: Any, group_id: str, **fields: Any) -> Any:
    return world.join(group_id=group_id, requires_member_id=False, **fields).reply


def test_large_members_leave_room_for_ordinary_members(world: Any) -> None:
    assert [join(world, name, protocols=LARGE) is REFUSED for name in "abc"] == [False, False, True]
    assert join(world, "ordinary").error is ErrorCode.NONE
    assert REFUSED in [join(world, f"g{number}") for number in range(500)]
    world.pass_time(11)
    assert join(world, "c", protocols=LARGE).error is ErrorCode.NONE


def test_members_may_rejoin_at_the_limit(world: Any) -> None:
    member_id = join(world, "a", protocols=LARGE).member_id
    join(world, "b", protocols=LARGE, instance_id="static")
    assert join(world, "a", protocols=LARGE, member_id=member_id).error is ErrorCode.NONE
    assert join(world, "b", protocols=LARGE, instance_id="static").error is ErrorCode.NONE


def test_assignments_count(world: Any) -> None:
    refused = []
    for name in "abc":
        member_id = join(world, name).member_id
        refused.append(
            world.sync(member_id, 1, name, assignments={member_id: bytes(100_000)}).reply is REFUSED
        )
    assert refused == [False, False, True]


def test_the_count_follows_conversions_and_failovers(world: Any) -> None:
    protocols = {"range": write_subscription(Subscription(1, ("t",)))}
    world.sync(join(world, "g", protocols=protocols, instance_id="static").member_id, 1)
    join(world, "g", protocols=protocols, instance_id="static")
    held = world.shard.classic.held.size
    world.reload()
    assert world.shard.classic.held.size == held > 0
    world.come("new")
    assert world.shard.classic.held.size == 0
    world.beat("new", -1)
    assert world.shard.classic.held.size >= held
    world.pass_time(11)
    assert world.shard.classic.held.size == 0
