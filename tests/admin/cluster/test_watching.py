"""Rates, time series, the time line and the pace, from given samples."""

import pytest
from msgspec.structs import replace

from kraft.admin.operations.cluster.overview import overview_of
from kraft.admin.operations.groups.listing import GroupDetails, GroupList
from kraft.admin.operations.topics.listing import TopicMeasures
from kraft.admin.operations.watching.pacing import WorkPace
from kraft.admin.operations.watching.timeline import MAX_EVENTS, MAX_NAMED, Timeline
from kraft.admin.operations.watching.traffic import MAX_POINTS, MAX_TOPIC_POINTS, RatePoint, TrafficSeries
from tests.admin.cluster.states import NO_QUORUM, brokers, orders, quorum, survey


def measures(end: int, size: int = 0) -> TopicMeasures:
    return TopicMeasures(ends={("orders", 0): end}, sizes={("orders", 0): {1: size, 2: 0}})


def events(*surveys):
    timeline = Timeline()
    for now, each in enumerate(surveys):
        timeline.take(each, overview_of(each), now)
    return list(timeline.events)


def test_rates_are_the_growth_between_two_samples():
    traffic = TrafficSeries()
    traffic.take_topics(orders(), measures(100, 1000), 10, 1)
    traffic.take_topics(orders(), measures(160, 4000), 12, 2)
    assert [*traffic.rates, *traffic.topic_rates["orders"], traffic.broker_rates[1]] == [
        RatePoint(2, 30, 1500)
    ] * 3


def test_a_gap_a_truncation_or_a_recreated_topic_makes_no_spike():
    traffic = TrafficSeries()
    for now, each in enumerate([measures(100), TopicMeasures(), measures(9000, 50), measures(10)]):
        traffic.take_topics(orders(), each, now, now)
    traffic.take_topics([replace(orders()[0], topic_id=b"new")], measures(5000), 9, 9)
    assert {(each.records_per_second, each.bytes_per_second) for each in traffic.rates} == {(0, 0)}
    assert not traffic.topic_rates


def test_partitions_that_were_not_measured_give_no_rate_or_a_bound():
    traffic = TrafficSeries()
    topics = [*orders(), replace(orders()[0], name="silent", topic_id=b"s")]
    unsized = TopicMeasures(ends={("orders", 0): 20})
    for now, each in enumerate([measures(10), unsized, TopicMeasures()]):
        traffic.take_topics(topics, each, now, now)
    assert list(traffic.rates) == [RatePoint(1, 10, 0, lacks_records=True, lacks_bytes=True)]
    assert list(traffic.topic_rates["orders"]) == [RatePoint(1, 10, 0, lacks_bytes=True)]
    assert (list(traffic.topic_rates["silent"]), traffic.broker_rates) == ([], {})


def test_histories_are_bounded_and_outlast_only_an_incomplete_list():
    traffic = TrafficSeries()
    group = GroupDetails("g", "classic", "Empty", 1, lag=7)
    for now in range(MAX_POINTS + 5):
        traffic.take_topics(orders(), measures(now), now, now)
        traffic.take_groups(GroupList((group,)), now)
    traffic.take_groups(GroupList((replace(group, lag=1, gaps=("down",)),)), 999)
    traffic.take_groups(GroupList((), ("down",)), 999)
    assert (len(traffic.rates), len(traffic.topic_rates["orders"])) == (MAX_POINTS, MAX_TOPIC_POINTS)
    assert [each.lag for each in traffic.group_lags["g"]] == [7] * MAX_POINTS
    traffic.take_groups(GroupList(()), 1000)
    assert not traffic.group_lags


def test_a_failover_is_one_event_for_each_pair_of_leaders():
    after = survey(
        brokers=brokers(fenced=True),
        unreachable={3: "refused"},
        topics=orders((3, 1), 50, leader=1, leader_epoch=1),
    )
    stale = replace(after, topics=orders((3, 1), 50))
    lost, elected = events(survey(topics=stale.topics), after, stale, after)
    assert (lost.text, lost.is_loss, lost.time_ms) == ("broker 3 is down", True, 1)
    assert (elected.text, len(elected.partitions)) == (
        "broker 1 took over 50 partitions from broker 3",
        MAX_NAMED,
    )


def test_the_loss_and_the_return_of_the_quorum_are_events():
    states = (quorum(), NO_QUORUM, NO_QUORUM, quorum(102, 2, down=101))
    assert [each.text for each in events(*(survey(quorum=each) for each in states))] == [
        "no controller is active",
        "controller 101 is down",
        "controller 102 is active in epoch 2",
    ]


def test_an_unlisted_broker_is_down_while_it_has_replicas():
    unlisted = survey(brokers=brokers()[:2])
    found = events(survey(), unlisted, replace(unlisted, topics=[]))
    assert [each.text for each in found] == ["broker 3 is down", "broker 3 has left"]


def test_the_time_line_is_bounded():
    assert len(events(*(survey(quorum=quorum(epoch=each)) for each in range(MAX_EVENTS + 9)))) == MAX_EVENTS


@pytest.mark.parametrize(
    ("cpu", "items", "pause"), [(0.001, 30, 1), (0.5, 30, 2), (0.25, 10_000, 50), (9, 10_000, 100)]
)
def test_the_pause_follows_the_cost_as_far_as_the_size_explains_the_cost(cpu, items, pause):
    pace = WorkPace(share=0.01, pause_per_item=0.01)
    pace.schedule_next(cpu, items, 1000)
    assert pace.due == pytest.approx(1000 + pause)
    pace.shorten_pause(1000)
    assert pace.due <= 1002
