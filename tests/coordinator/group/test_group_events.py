"""Decisions say who joined, left or expired, and why a group rebalances."""

from typing import Any

import pytest

from coordinator.group.events import (
    Departure,
    Expiry,
    GroupAssigned,
    GroupConverted,
    JoinReason,
    MemberEvent,
    RebalanceBegan,
)
from kafkawire.consumer_protocol import Subscription, write_subscription


@pytest.fixture
def host(groups: Any) -> Any:
    groups.set_topics(t=2)
    return groups


def news(host: Any) -> list[Any]:
    """The events since the last call. A member's event is its id and the reason."""
    taken = host.events
    host.events = []
    return [(each.member_id, each.reason) if isinstance(each, MemberEvent) else each for each in taken]


def test_the_life_of_a_classic_group(host: Any) -> None:
    member, generation = host.settle()
    assert news(host) == [
        (member, JoinReason.NEW),
        RebalanceBegan("g", "classic", 1, f"{member} joined"),
        GroupAssigned("g", "classic", 1, 1, "range"),
    ]
    host.heartbeat(member, generation)
    host.commit(member_id=member, generation=generation)
    host.reload()
    host.pass_time(9)
    assert news(host) == []
    host.join(member, protocols={"range": b"other"}, reason="new topics")
    assert news(host) == [RebalanceBegan("g", "classic", 2, f"{member} changed its subscription: new topics")]
    host.pass_time(11)
    assert news(host) == [(member, Expiry.HEARTBEAT), RebalanceBegan("g", "classic", 3, f"{member} expired")]


@pytest.mark.parametrize("missed", [Expiry.JOIN, Expiry.SYNC])
def test_a_classic_member_that_holds_up_a_rebalance_is_named(host: Any, missed: Expiry) -> None:
    times = {"session_timeout_ms": 100_000, "rebalance_timeout_ms": 5000}
    member, joining = host.enter(**times)
    if missed is Expiry.JOIN:
        host.sync(member, joining.reply.generation)
        host.enter(**times)
    news(host)
    host.pass_time(5)
    assert news(host)[0] == (member, missed)


def test_a_client_that_never_uses_its_member_id_is_named(host: Any) -> None:
    member = host.join().reply.member_id
    host.pass_time(10)
    assert news(host) == [(member, Expiry.PENDING)]


def test_a_static_classic_member_returns_and_is_removed(host: Any) -> None:
    first = host.join(instance_id="one").reply
    host.sync(first.member_id, first.generation)
    news(host)
    second = host.join(instance_id="one").reply.member_id
    assert news(host) == [(second, JoinReason.STATIC)]
    host.leave(("", "one"))
    assert news(host)[0] == (second, Departure.REMOVED)


def test_the_life_of_a_consumer_group(host: Any) -> None:
    host.come("a")
    assert news(host) == [
        ("a", JoinReason.NEW),
        RebalanceBegan("g", "consumer", 2, "a joined"),
        GroupAssigned("g", "consumer", 2, 1, "uniform"),
    ]
    host.reload()
    host.beat("a", 2)
    assert news(host) == []
    host.set_topics(t=3)
    host.beat("a", 2)
    assert news(host)[0].reason == "a subscribed topic was created, deleted or enlarged"
    host.come("b")
    host.beat("a", 3)
    news(host)
    host.pass_time(30)
    assert news(host) == [("a", Expiry.REVOKE), RebalanceBegan("g", "consumer", 5, "a expired")]
    host.come("b")
    assert news(host) == [("b", JoinReason.AGAIN), GroupAssigned("g", "consumer", 5, 1, "uniform")]
    host.beat("b", -1)
    assert news(host) == [("b", Departure.LEFT)]


def test_a_static_member_stops_returns_and_stays_away(host: Any) -> None:
    host.come("a", instance_id="one")
    host.come("silent")
    news(host)
    host.beat("a", -2, instance_id="one")
    host.come("b", instance_id="one")
    host.beat("b", -2, instance_id="one")
    assert news(host) == [("a", Departure.AWAY), ("b", JoinReason.STATIC), ("b", Departure.AWAY)]
    host.pass_time(45)
    assert sorted(news(host)) == [("b", Expiry.RETURN), ("silent", Expiry.HEARTBEAT)]


def test_an_assignment_in_the_background_is_reported(host: Any) -> None:
    host.set_topics(t=3000)
    host.come("a")
    news(host)
    host.pass_time(0.5)
    assert news(host) == [GroupAssigned("g", "consumer", 2, 1, "uniform")]


def test_conversions_are_reported(host: Any) -> None:
    host.enter(protocols={"range": write_subscription(Subscription(1, ("t",)))})
    news(host)
    host.come("new")
    assert news(host)[:2] == [GroupConverted("g", "consumer"), ("new", JoinReason.NEW)]
    host.beat("new", -1)
    assert news(host) == [
        ("new", Departure.LEFT),
        GroupConverted("g", "classic"),
        RebalanceBegan("g", "classic", 3, "new left"),
    ]
