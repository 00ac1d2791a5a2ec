"""A broker with a hung disk is fenced only if other brokers can take over."""

from collections.abc import Callable
from typing import Any

from kafkawire.errors import ErrorCode

TWO = {"min.insync.replicas": "2"}

Make = Callable[..., Any]


def test_when_all_disks_hang_together_one_broker_is_fenced_and_the_others_continue(
    make_cluster: Make,
) -> None:
    cluster = make_cluster()
    cluster.start(1, 2, 3)
    cluster.create("t", (1, 2, 3), (2, 3, 1), (3, 1, 2), **TWO)
    assert [cluster.heartbeat(each, limps=True).is_fenced for each in (1, 2, 3)] == [True, False, False]
    assert {each.leader for each in cluster.image.topics.by_name["t"].partitions} == {2, 3}
    assert [cluster.heartbeat(each, limps=True).is_fenced for each in (1, 2, 3)] == [True, False, False]
    assert not cluster.heartbeat(1).is_fenced


def test_a_stalled_broker_comes_back_when_another_one_dies(make_cluster: Make) -> None:
    cluster = make_cluster()
    cluster.start(1, 2, 3)
    cluster.create("t", (1, 2, 3), **TWO)
    assert cluster.heartbeat(1, limps=True).is_fenced
    cluster.fence(2)
    assert not cluster.heartbeat(1, limps=True).is_fenced


def test_a_stalled_broker_keeps_only_the_partitions_that_need_it(
    make_cluster: Make,
) -> None:
    cluster = make_cluster()
    cluster.start(1, 2)
    cluster.create("alone", (1,))
    assert not cluster.heartbeat(1, limps=True).is_fenced
    cluster.create("t", (1, 2))
    cluster.create("both", (1, 2), **TWO)
    assert not cluster.heartbeat(1, limps=True).is_fenced
    states = [(each.leader, each.isr) for each in map(cluster.partition, ("alone", "t", "both"))]
    assert states == [(1, (1,)), (2, (2,)), (1, (1, 2))]
    assert cluster.alter_isr(cluster.proposal((1, 2))).error_code is ErrorCode.INELIGIBLE_REPLICA
    cluster.heartbeat(1)
    assert cluster.alter_isr(cluster.proposal((1, 2))).error_code is ErrorCode.NONE


def test_a_stalled_broker_may_join_an_isr_that_is_too_small(make_cluster: Make) -> None:
    cluster = make_cluster()
    cluster.start(1, 2, 3)
    cluster.create("alone", (1,))
    cluster.create("t", (1, 2, 3), **TWO)
    cluster.heartbeat(1, limps=True)
    cluster.fence(3)
    assert cluster.partition().isr == (2,)
    assert cluster.alter_isr(cluster.proposal((1, 2))).error_code is ErrorCode.NONE
