"""The controller moves leaders and shrinks ISRs by the links that brokers report as broken."""

from collections.abc import Callable
from itertools import combinations, permutations
from typing import Any

import pytest

from kafkawire.errors import ErrorCode
from metadata.controller.commands.all_commands import (
    BrokerHeartbeat,
    ElectionType,
    ElectLeaders,
    RequestedPartition,
)

Make = Callable[..., Any]


def report(cluster: Any, broker_id: int, *unreachable: int) -> Any:
    epochs = tuple(cluster.epochs[each] for each in unreachable)
    heartbeat = BrokerHeartbeat(
        broker_id, cluster.epochs[broker_id], cluster.image.offset, unreachable=epochs
    )
    return cluster.ask(heartbeat)


def report_all(cluster: Any, reports: dict[int, tuple[int, ...]]) -> None:
    """Two rounds of heartbeats, so that every broker is heard after every report."""
    for broker_id in (1, 2, 3) * 2:
        report(cluster, broker_id, *reports.get(broker_id, ()))


def started(make_cluster: Make, replicas: tuple[int, ...] = (1, 2, 3), min_isr: int = 2) -> Any:
    cluster = make_cluster()
    cluster.start(1, 2, 3)
    cluster.create("t", replicas, min_insync_replicas=str(min_isr))
    return cluster


def state(cluster: Any) -> tuple[int, set[int]]:
    return cluster.partition().leader, set(cluster.partition().isr)


@pytest.mark.parametrize(
    ("replicas", "min_isr", "reports", "expected"),
    [
        pytest.param((1, 2, 3), 2, {2: (1,)}, (1, {1, 3}), id="one follower leaves"),
        pytest.param((1, 2, 3), 3, {2: (1,)}, (2, {1, 2, 3}), id="all are needed"),
        pytest.param((1, 2, 3), 2, {1: (2, 3)}, (1, {1, 2, 3}), id="a leader needs no outgoing link"),
        pytest.param((1, 2, 3), 1, {2: (1,), 3: (1,)}, (3, {1, 3}), id="a closed port"),
        pytest.param((1, 2), 2, {2: (1,)}, (2, {1, 2}), id="two replicas and a closed port"),
        pytest.param((1, 2), 2, {1: (2,), 2: (1,)}, (1, {1, 2}), id="no gain"),
        pytest.param((1,), 1, {2: (1,), 3: (1,)}, (1, {1}), id="one replica"),
    ],
)
def test_followers_must_reach_their_leader(
    make_cluster: Make,
    replicas: tuple[int, ...],
    min_isr: int,
    reports: dict[int, tuple[int, ...]],
    expected: Any,
) -> None:
    cluster = started(make_cluster, replicas, min_isr)
    report_all(cluster, reports)
    assert state(cluster) == expected


def test_an_eligible_replica_takes_over_from_a_leader_that_has_dropped_its_followers(
    make_cluster: Make,
) -> None:
    cluster = started(make_cluster)
    cluster.alter_isr(cluster.proposal((1,)))
    report_all(cluster, {2: (1,)})
    assert state(cluster) == (1, {1})
    report_all(cluster, {2: (1,), 3: (1,)})
    assert state(cluster) == (2, {2})
    assert cluster.partition().elr == (1, 3)


@pytest.mark.parametrize("dead", [(1,), (3,), (1, 3)])
def test_a_report_waits_until_each_broker_is_heard_or_fenced(
    make_cluster: Make, dead: tuple[int, ...]
) -> None:
    cluster = started(make_cluster, min_isr=1)
    for broker_id in (1, 2, 3) * 2:
        if broker_id not in dead:
            report(cluster, broker_id, *{*dead, 1} - {broker_id})
    assert state(cluster) == (1, {1, 2, 3})
    for broker_id in dead:
        cluster.fence(broker_id)
    report(cluster, 2, *{*dead, 1})
    assert cluster.partition().leader == 2


def test_only_an_in_sync_replica_takes_over(make_cluster: Make) -> None:
    cluster = started(make_cluster, min_isr=1)
    cluster.alter_isr(cluster.proposal((1,)))
    report_all(cluster, {2: (1,), 3: (1,)})
    assert state(cluster) == (1, {1})
    assert report(cluster, 1).unreachable_from == (2, 3)


@pytest.mark.parametrize("min_isr", [1, 2, 3])
def test_leadership_rests_under_every_set_of_broken_links(make_cluster: Make, min_isr: int) -> None:
    links = list(permutations((1, 2, 3), 2))
    for broken in (each for count in range(7) for each in combinations(links, count)):
        cluster = started(make_cluster, min_isr=min_isr)
        seen = []
        for _ in range(4):
            for source in (1, 2, 3):
                report(cluster, source, *(target for each, target in broken if each == source))
            seen.append(cluster.partition())
        assert seen[1] == seen[3], broken
        assert len(seen[3].isr) >= min_isr, broken


def test_the_preferred_leader_returns_only_when_it_is_reached(make_cluster: Make) -> None:
    cluster = started(make_cluster, (1, 2))
    elect = ElectLeaders(ElectionType.PREFERRED, (RequestedPartition("t", 0),))
    report_all(cluster, {2: (1,)})
    assert cluster.ask(elect).partitions[0].error_code is ErrorCode.PREFERRED_LEADER_NOT_AVAILABLE
    report(cluster, 2)
    assert cluster.ask(elect).partitions[0].error_code is ErrorCode.NONE


def test_a_report_about_an_earlier_process_does_not_count(make_cluster: Make) -> None:
    cluster = started(make_cluster)
    cluster.fence(1)
    report(cluster, 2, 1)
    report(cluster, 3)
    cluster.restart(1, clean=True)
    assert report(cluster, 1).unreachable_from == ()


def test_after_an_outage_the_preferred_leader_returns_soon_after_it_is_reached(make_cluster: Make) -> None:
    cluster = started(make_cluster, (1, 2), min_isr=1)
    cluster.fence(1, 2)
    report_all(cluster, {2: (1,)})
    cluster.alter_isr(cluster.proposal((2, 1)))
    report_all(cluster, {2: (1,)})
    cluster.pass_time(0.0)
    assert state(cluster) == (2, {1, 2})
    report(cluster, 2)
    cluster.pass_time(1.0)
    assert state(cluster) == (1, {1, 2})
