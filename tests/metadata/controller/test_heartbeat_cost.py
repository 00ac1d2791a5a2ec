"""The work of a heartbeat does not follow the number of brokers."""

import sys
from collections.abc import Callable
from math import inf
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from metadata.controller.commands.all_commands import BrokerHeartbeat
from metadata.controller.deadlines import Deadlines
from metadata.controller.decision import ControllerConfig
from metadata.controller.sessions import Sessions
from metadata.image import EMPTY_IMAGE


def calls_of(work: Callable[[], object]) -> int:
    """The calls of functions and the resumptions of generators."""
    calls = 0

    def count(*_: object) -> None:
        nonlocal calls
        calls += 1

    before = sys.getprofile()
    sys.setprofile(count)
    try:
        work()
    finally:
        sys.setprofile(before)
    return calls


def calls_for_each_heartbeat(cluster: Any, brokers: int, fate: str) -> float:
    cluster.start(*range(1, brokers + 1))
    if fate == "fenced":
        cluster.fence(1)
    image = cluster.image
    controller = cluster.controller

    def two_rounds() -> None:
        for broker_id in [*range(1 if fate == "unreachable" else 2, brokers + 1)] * 2:
            heartbeat = BrokerHeartbeat(
                broker_id, cluster.epochs[broker_id], image.offset, unreachable=(cluster.epochs[1],)
            )
            cluster.ask(heartbeat)
            controller.next_deadline(cluster.now)

    return calls_of(two_rounds) / brokers


@pytest.mark.parametrize("fate", ["silent", "fenced", "unreachable"])
def test_reports_about_one_broker_cost_the_same_among_more_brokers(
    make_cluster: Callable[..., Any], fate: str
) -> None:
    few, many = (calls_for_each_heartbeat(make_cluster(), brokers, fate) for brokers in (20, 80))
    assert many < 1.2 * few


def test_a_round_without_expiries_looks_at_one_session() -> None:
    def calls(brokers: int) -> int:
        sessions = Sessions(ControllerConfig("cluster"), EMPTY_IMAGE, 0.0)
        for broker_id in range(brokers):
            sessions.start(broker_id, broker_id, 0.0)
        return calls_of(lambda: (sessions.extend_after_pause(1.0, 1.0), list(sessions.expired(1.0))))

    assert calls(100) == calls(5)


@given(st.lists(st.tuples(st.integers(0, 5), st.none() | st.integers(0, 9), st.none() | st.integers(0, 9))))
def test_deadlines_agree_with_a_search(changes: list[tuple[int, int | None, int | None]]) -> None:
    deadlines = Deadlines()
    expected = {}
    for key, deadline, now in changes:
        if deadline is None:
            deadlines.drop(key)
            expected.pop(key, None)
        else:
            deadlines.put(key, deadline)
            expected[key] = deadline
        if now is not None:
            assert deadlines.due(now) == sorted(each for each, at in expected.items() if at <= now)
            assert deadlines.earliest() == min(expected.values(), default=inf)
