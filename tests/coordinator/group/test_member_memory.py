"""The memory of classic members is bounded over all groups."""

from typing import Any

import pytest

from kafkawire.consumer_protocol import Subscription, write_subscription
from kafkawire.errors import ErrorCode

LARGE = {"range": b"", "unused": bytes(100_000)}
REFUSED = ErrorCode.COORDINATOR_NOT_AVAILABLE


@pytest.fixture
def host(make_groups: Any) -> Any:
    return make_groups(max_member_bytes=500_000)


def join(host: Any, group_id: str, **fields: Any) -> Any:
    return host.join(group_id=group_id, requires_member_id=False, **fields).reply


def test_large_members_leave_room_for_ordinary_members(host: Any) -> None:
    assert [join(host, name, protocols=LARGE) is REFUSED for name in "abc"] == [False, False, True]
    assert join(host, "ordinary").error is ErrorCode.NONE
    assert REFUSED in [join(host, f"g{number}") for number in range(500)]
    host.pass_time(11)
    assert join(host, "c", protocols=LARGE).error is ErrorCode.NONE


def test_members_may_rejoin_at_the_limit(host: Any) -> None:
    member_id = join(host, "a", protocols=LARGE).member_id
    join(host, "b", protocols=LARGE, instance_id="static")
    assert join(host, "a", protocols=LARGE, member_id=member_id).error is ErrorCode.NONE
    assert join(host, "b", protocols=LARGE, instance_id="static").error is ErrorCode.NONE


def test_assignments_count(host: Any) -> None:
    refused = []
    for name in "abc":
        member_id = join(host, name).member_id
        refused.append(
            host.sync(member_id, 1, name, assignments={member_id: bytes(100_000)}).reply is REFUSED
        )
    assert refused == [False, False, True]


def test_the_count_follows_conversions_and_failovers(host: Any) -> None:
    protocols = {"range": write_subscription(Subscription(1, ("t",)))}
    host.sync(join(host, "g", protocols=protocols, instance_id="static").member_id, 1)
    join(host, "g", protocols=protocols, instance_id="static")
    held = host.shard.classic.held.size
    host.reload()
    assert host.shard.classic.held.size == held > 0
    host.come("new")
    assert host.shard.classic.held.size == 0
    host.beat("new", -1)
    assert host.shard.classic.held.size >= held
    host.pass_time(11)
    assert host.shard.classic.held.size == 0
