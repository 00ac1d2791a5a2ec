"""A decision costs as much as the changes and the moves, at any size. Work is counted in function calls."""

from collections import Counter
from collections.abc import Callable

import pytest

from kafkawire.steps import Done, advance, run_to_end
from metadata.autopilot.census import Census
from metadata.autopilot.decide import Plan, decide
from metadata.autopilot.obstacles import ObstacleKind
from metadata.autopilot.report import describe
from metadata.autopilot.survey import MAX_COPIES, MAX_RUNNING
from metadata.controller.commands.all_commands import UnregisterBroker
from metadata.controller.commands.autopilot_commands import SetDrain
from metadata.records import MoveReason
from tests.counted_calls import calls_of
from tests.metadata.autopilot.cluster import GIB, AutopilotCluster

MAX_CALLS = 30_000
"""10 to 20 ms."""


def cluster_with(partitions: int, *brokers: int, racks: dict[int, str] | None = None) -> AutopilotCluster:
    cluster = AutopilotCluster(*brokers, racks=racks)
    cluster.controller._observe = lambda old, new: None
    cluster.has_equal_logs = False
    for number in range(partitions // 100):
        cluster.topic(f"t{number}", 100, size=1000)
    return cluster


def calls_of_steps(cluster: AutopilotCluster) -> tuple[list[int], Plan]:
    steps = decide(cluster.situation(), cluster.census, cluster.standstill)
    calls = []
    results = [None]
    while not isinstance(results[-1], Done):
        calls.append(calls_of(lambda: results.append(advance(steps))))
    return calls, results[-1].result[0]


@pytest.mark.parametrize(
    "make",
    [
        pytest.param(lambda size: cluster_with(size, 1, 2, 3, 4), id="even"),
        pytest.param(lambda size: cluster_with(size, 1), id="cannot grow"),
        pytest.param(
            lambda size: cluster_with(size, 1, 2, 3, 4, racks=dict(enumerate("abcc", 1))), id="uneven racks"
        ),
    ],
)
def test_an_idle_round_looks_at_no_partition(make: Callable[[int], AutopilotCluster]) -> None:
    def calls(size: int) -> int:
        cluster = make(size)
        first = cluster.plan()
        steps, again = calls_of_steps(cluster)
        assert (again, again.acts) == (first, False)
        return sum(steps)

    assert calls(2000) == calls(200)


def test_a_standstill_ends_when_a_disk_gets_room() -> None:
    cluster = AutopilotCluster(1, 2)
    cluster.topic("t", 2, 1, size=10 * GIB)
    cluster.capacities = {1: 100 * GIB, 2: 100 * GIB}
    cluster.create("large", (2,))
    cluster.sizes["large"] = {0: 80 * GIB}
    cluster.ask(SetDrain(1))
    assert cluster.plan().obstacles[0].kind is ObstacleKind.NO_TARGET
    cluster.sizes["large"] = {0: 70 * GIB}
    assert [each.reason for each in cluster.plan().moves] == [MoveReason.DRAIN]


def test_a_new_topic_and_the_status_cost_the_same_beside_many_partitions() -> None:
    def calls(size: int) -> int:
        cluster = cluster_with(size, 1, 2, 3, 4)
        cluster.plan()
        cluster.topic("new", 4, size=1000)
        status = describe(cluster.situation(), {}, 1, {}, cluster.census)
        return sum(calls_of_steps(cluster)[0]) + calls_of(lambda: run_to_end(status))

    assert calls(2000) < 1.2 * calls(200)


def test_a_drain_costs_the_same_beside_many_partitions_of_other_brokers() -> None:
    def calls(size: int) -> int:
        cluster = cluster_with(size, 1, 2, 3, 4)
        cluster.start(5)
        cluster.topic("own", 50)
        cluster.ask(SetDrain(5))
        cluster.plan()
        steps, plan = calls_of_steps(cluster)
        assert len(plan.moves) == 30
        return sum(steps)

    assert calls(2000) < 1.2 * calls(200)


def test_all_brokers_copy_at_once_and_no_step_is_long() -> None:
    cluster = cluster_with(4000, *range(1, 11))
    cluster.lose(1)
    steps, plan = calls_of_steps(cluster)
    assert len(plan.moves) == MAX_RUNNING
    assert max(steps) < MAX_CALLS
    assert max(calls_of(lambda each=each: cluster.ask(each)) for each in plan.commands(1024)) < MAX_CALLS
    assert len(cluster.image.autopilot.moves) == MAX_RUNNING
    steps, plan = calls_of_steps(cluster)
    assert (plan.moves, max(steps) < MAX_CALLS) == ((), True)


def test_a_new_broker_is_kept_busy_although_each_other_broker_gives_little() -> None:
    cluster = cluster_with(1200, *range(1, 13), racks={each: "abc"[each % 3] for each in range(1, 13)})
    cluster.start(13, racks={13: "a"})
    assert len(cluster.plan().moves) == MAX_COPIES


def test_a_leader_sends_a_limited_number_of_copies_and_its_heirs_take_turns() -> None:
    cluster = cluster_with(300, 1)
    cluster.start(2, 3)
    moves = cluster.steer().moves
    assert Counter(each.target for each in moves) == {(1, 2, 3): MAX_COPIES // 4, (1, 3, 2): MAX_COPIES // 4}
    assert not cluster.plan().moves


def test_an_abandoned_decision_leaves_no_wrong_counts() -> None:
    cluster = cluster_with(500, 1, 2, 3)
    situation = cluster.situation()
    census = Census()
    abandoned = census.update(situation.view.image, situation.sizes)
    advance(abandoned)
    abandoned.close()
    run_to_end(census.update(situation.view.image, situation.sizes))
    assert (census.totals[1].replicas, census.totals[1].bytes) == (500, 500_000)


def test_a_census_forgets_the_rack_of_an_unregistered_broker() -> None:
    cluster = AutopilotCluster(1, 2, 3, 4, racks=dict(enumerate("aabb", 1)))
    cluster.topic("t", 8, 3)
    kept = Census()
    new = Census()
    run_to_end(kept.update(cluster.image, {}))
    cluster.fence(1)
    cluster.ask(UnregisterBroker(1))
    for census in (kept, new):
        run_to_end(census.update(cluster.image, {}))
    assert (+kept.partners, kept.short_of_racks) == (+new.partners, new.short_of_racks)
