"""Requests to large groups stay cheap, and the rest of the work is done in steps."""

import tracemalloc
from collections.abc import Callable
from itertools import islice
from typing import Any

import pytest

from coordinator.decision import size_of
from coordinator.group.classic.subscriptions import MAX_PARSED_TOPICS
from coordinator.group.commands import CommitOffsets, DeleteOffsets, LeaveGroup, MemberIdentity, NewOffset
from coordinator.group.consumer.commands import ConsumerHeartbeat
from coordinator.group.topics import SPARE_NAMES
from kafkawire.consumer_protocol import Subscription, write_subscription
from kafkawire.errors import ErrorCode
from tests.counted_calls import calls_of


def allocated_by(action: Callable[[], object]) -> int:
    """Peak bytes: a measure of work that does not depend on the machine's load."""
    tracemalloc.start()
    try:
        action()
        return tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()


def targets(host: Any) -> list[Any]:
    group = host.shard.consumer.groups["g"]
    assert group.target_epoch == group.epoch
    return [each for member_id in group.members for each in group.targets[member_id]]


def test_joining_and_leaving_cost_the_same_in_a_larger_group(groups: Any) -> None:
    groups.set_topics(t=2000)
    joining = ConsumerHeartbeat("g", "x", 0, topics=("t",), owned=frozenset(), rebalance_timeout_ms=1000)

    def cost(command: ConsumerHeartbeat) -> int:
        return allocated_by(lambda: groups.shard.consumer_heartbeat(command, groups.clock.now, 0))

    costs = []
    for members in (range(600), range(600, 1800)):
        for number in members:
            groups.come(f"m{number}")
        groups.pass_time(0.5)
        assert len(set(targets(groups))) == 2000
        costs.append(cost(joining) + cost(ConsumerHeartbeat("g", "m0", -1)))
    assert costs[1] < 1.5 * costs[0]


def test_a_target_need_not_fit_into_one_batch(make_groups: Any) -> None:
    host = make_groups(room=10_000, consumer={"assignors": ("range",)})
    topics = {f"t{number}": 40 for number in range(50)}
    host.set_topics(**topics)
    for number in range(40):
        written = len(host.log)
        reply = host.come(f"m{number}", tuple(topics))
        assert size_of(host.log[written:]) <= host.room
    assert (reply.epoch, reply.interval_ms) == (1, 500)
    host.clock.advance(0.5)
    for decision in filter(None, host.shard.tick(host.clock.now, host.clock.now_ms)):
        assert size_of(decision.records) <= host.room
        host.apply(decision)
    reply = host.beat("m39", 1)
    assert (len(reply.assignment), reply.interval_ms) == (50, 5000)


@pytest.mark.parametrize("event", ["restart", "leave", "failover"])
def test_every_partition_is_assigned_after_an_interrupted_round(groups: Any, event: str) -> None:
    groups.set_topics(t=3000)
    for name in "abc":
        groups.come(name, instance_id=name)
    groups.clock.advance(0.5)
    steps = groups.shard.tick(groups.clock.now, groups.clock.now_ms)
    groups.apply(next(each for each in steps if each is not None and each.records))
    if event == "restart":
        groups.beat("c", -2, instance_id="c")
        groups.come("d", instance_id="c")
    elif event == "leave":
        groups.beat("c", -1)
    else:
        groups.reload()
    groups.beat("a", 1)
    groups.pass_time(2)
    assert len(targets(groups)) == len(set(targets(groups))) == 3000


def test_offsets_stay_while_an_expression_waits_to_be_matched(groups: Any) -> None:
    groups.set_topics(**{f"t{number}": 1 for number in range(6000)})
    groups.commit("t1")
    assert not groups.come("a", None, regex="t1").assignment
    deleted = groups.do(groups.shard.delete_offsets, DeleteOffsets("g", (("t1", 0),)))
    assert deleted.reply == (ErrorCode.GROUP_SUBSCRIBED_TO_TOPIC,)
    groups.pass_time(0.5)
    assert len(groups.beat("a", 1).assignment) == 1


def test_deleting_costs_the_same_in_a_group_with_more_offsets(groups: Any) -> None:
    costs = []
    for count in (2000, 8000):
        groups.do(
            groups.shard.commit, CommitOffsets("g", tuple(NewOffset("t", each, 1) for each in range(count)))
        )
        one = allocated_by(lambda: groups.shard.delete_offsets(DeleteOffsets("g", (("t", 0),)), 0, 0))
        costs.append(one + allocated_by(lambda: groups.shard.delete("g", 0, 0)))
    assert costs[1] < 1.5 * costs[0]


LONG_SUBSCRIPTION = write_subscription(Subscription(1, tuple(f"t{number}" for number in range(10_000))))
"""Parsing takes several times its bytes."""


def join_with_long_subscription(host: Any) -> Any:
    return host.join(protocols={"long": LONG_SUBSCRIPTION, "short": b""}, requires_member_id=False).reply


@pytest.mark.parametrize("kind", ["classic", "consumer"])
def test_a_join_does_not_parse_subscriptions_that_cannot_be_stored(make_groups: Any, kind: str) -> None:
    host = make_groups(room=10_000)
    if kind == "consumer":
        host.come("new")
    assert allocated_by(lambda: join_with_long_subscription(host)) < len(LONG_SUBSCRIPTION)


def test_an_upgrade_does_not_parse_subscriptions_that_cannot_be_stored(make_groups: Any) -> None:
    host = make_groups(room=10_000)
    join_with_long_subscription(host)
    assert allocated_by(lambda: host.come("new")) < len(LONG_SUBSCRIPTION)
    assert host.come("new") is ErrorCode.GROUP_MAX_SIZE_REACHED


def test_a_downgrade_does_not_parse_subscriptions_that_cannot_be_stored(make_groups: Any) -> None:
    host = make_groups(room=100_000)
    host.come("new")
    subscription = write_subscription(Subscription(1, ("t",), (("t", tuple(range(15_000))),)))
    for _ in range(2):
        host.join(protocols={"range": subscription}, requires_member_id=False)
    assert allocated_by(lambda: host.beat("new", -1)) < len(subscription)
    assert len(host.shard.consumer.groups["g"].members) == 2


@pytest.mark.parametrize("cause", ["leave", "timeout"])
def test_a_member_expires_after_its_removal_was_too_large(groups: Any, cause: str) -> None:
    groups.come("a")
    room = groups.room
    groups.room = 100
    if cause == "leave":
        refused = groups.shard.leave(LeaveGroup("g", (MemberIdentity("a", None),)), groups.clock.now, 0)
    else:
        groups.clock.advance(60)
        (refused,) = filter(None, groups.shard.tick(groups.clock.now, 0))
    assert size_of(refused.records) > groups.room
    groups.room = room
    groups.pass_time(60)
    assert groups.shard.consumer.is_empty("g")


def test_a_subscription_may_not_have_far_more_names_than_there_are_topics(groups: Any) -> None:
    names = tuple(f"t{number}" for number in range(SPARE_NAMES + 1))
    assert groups.come("a", names) is ErrorCode.INVALID_REQUEST
    groups.set_topics(t0=1)
    assert groups.come("a", names).epoch > 0
    protocols = {"range": write_subscription(Subscription(1, (*names, "more")))}
    assert calls_of(lambda: groups.join(protocols=protocols, requires_member_id=False)) < 1000
    assert list(groups.shard.consumer.groups["g"].members) == ["a"]


def test_a_member_may_subscribe_before_its_ten_thousand_topics_are_known(groups: Any) -> None:
    assert groups.come("a", tuple(f"t{number}" for number in range(10_000))).epoch > 0


def test_assigning_many_topics_takes_few_calls_for_each(groups: Any) -> None:
    topics = {f"t{number}": 1 for number in range(2000)}
    groups.set_topics(**topics)
    groups.come("a", tuple(topics))
    groups.pass_time(0.5)
    assert calls_of(lambda: groups.beat("a", 1)) < 15 * len(topics)
    assert len(groups.replayed().consumer.groups["g"].owners) == len(topics)


def test_a_classic_group_with_too_many_names_to_parse_keeps_all_its_offsets(groups: Any) -> None:
    subscription = write_subscription(Subscription(1, ("t",) * (MAX_PARSED_TOPICS + 1)))
    assert calls_of(lambda: groups.settle(protocols={"range": subscription})) < 1000
    deleted = groups.do(groups.shard.delete_offsets, DeleteOffsets("g", (("other", 0),)))
    assert deleted.reply == (ErrorCode.GROUP_SUBSCRIBED_TO_TOPIC,)


def test_a_large_target_is_encoded_and_replayed_in_different_steps(groups: Any) -> None:
    topics = {f"t{number}": 1 for number in range(3000)}
    groups.set_topics(**topics)
    groups.come("a", tuple(topics))
    groups.clock.advance(0.5)
    steps = groups.shard.tick(groups.clock.now, groups.clock.now_ms)
    taken: list[Any] = [None]
    while taken[-1] is None or not taken[-1].records:
        calls = calls_of(lambda: taken.append(next(steps)))
    assert calls < 100
    assert size_of(taken[-1].records) > len(topics)


def test_a_member_that_leaves_after_any_step_gets_no_target(make_groups: Any) -> None:
    for steps in range(1, 12):
        host = make_groups()
        host.set_topics(t=3000)
        host.come("a")
        host.clock.advance(0.5)
        for decision in filter(None, islice(host.shard.tick(host.clock.now, host.clock.now_ms), steps)):
            host.apply(decision)
        host.beat("a", -1)
        host.pass_time(1)
        assert not host.shard.consumer.groups["g"].targets


def own_many_topics(host: Any) -> tuple[tuple[str, ...], int]:
    """Let member a own many topics, and prepare the next epoch. Returns the topics and the member's epoch."""
    topics = tuple(f"t{number}" for number in range(2000))
    host.set_topics(**dict.fromkeys(topics, 1))
    host.come("a", topics)
    host.pass_time(0.5)
    epoch = host.beat("a", 1).epoch
    host.come("b", ("other",))
    host.pass_time(0.5)
    return topics, epoch


def test_keeping_many_topics_in_a_new_epoch_takes_few_calls_for_each(groups: Any) -> None:
    topics, epoch = own_many_topics(groups)
    assert calls_of(lambda: groups.beat("a", epoch)) < 5 * len(topics)
    progress = groups.replayed().consumer.groups["g"].progress["a"]
    assert progress.epoch > epoch
    assert list(progress.since.values()) == [epoch] * len(topics)


def test_a_commit_of_an_earlier_epoch_does_not_copy_the_assignment(groups: Any) -> None:
    topics, epoch = own_many_topics(groups)
    current = groups.beat("a", epoch).epoch
    groups.come("c", topics[:1])
    groups.pass_time(0.5)
    assert len(groups.beat("a", current).assignment) == len(topics) - 1  # one partition is being revoked
    offsets = tuple(NewOffset(topic, 0, 1) for topic in topics)
    commit = CommitOffsets("g", offsets, member_id="a", generation=epoch, tells_missing_group=True)
    assert allocated_by(lambda: groups.shard.consumer.check_commit(commit)) < len(topics)


def test_a_leave_does_not_hash_the_subscribed_topics_again(make_groups: Any) -> None:
    def cost_of_a_leave(topics: int) -> int:
        host = make_groups()
        names = tuple(f"t{number}" for number in range(topics))
        host.set_topics(**dict.fromkeys(names, 1))
        for member in "abc":
            host.come(member, names)
        leave = ConsumerHeartbeat("g", "c", -1)
        return allocated_by(lambda: host.shard.consumer_heartbeat(leave, host.clock.now, 0))

    assert cost_of_a_leave(2000) < 2 * cost_of_a_leave(20)
