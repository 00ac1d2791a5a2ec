"""The requests and the screens of the tools do not grow with the product of brokers and topics."""

from types import SimpleNamespace
from typing import Any

import pytest

from cli.commands.cluster.cluster import cluster_view
from cli.terminal.tables import render
from cli.top.views.dashboard import DashboardView
from kraft.admin.operations.cluster.overview import overview_of
from kraft.admin.operations.doctor.examination import apply_rules
from kraft.admin.operations.doctor.findings import Evidence
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.sizes import _by_broker
from kraft.admin.operations.watching.watcher import ClusterView, ClusterWatcher
from kraft.client.cluster import CachedTopic, Partition
from tests.admin.many_brokers import BROKERS, RACK_B, survey_of, topics_of

RACK_B_IN_WORDS = f"brokers {', '.join(map(str, RACK_B[:-1]))} and {RACK_B[-1]} in rack b"


@pytest.mark.parametrize("topics", [100, 1000])
def test_a_broker_is_asked_only_for_the_sizes_of_its_own_replicas(topics: int) -> None:
    named = _by_broker(topics_of(topics), BROKERS)
    assert {len(each) for each in named.values()} == {3 * topics // len(BROKERS)}


def test_every_broker_is_asked_for_a_partition_whose_replicas_are_hidden() -> None:
    hidden = CachedTopic("t", False, (Partition(0, 1, 0, (), (), ()), Partition(1, 9, 0, (2, 9), (2,), ())))
    named = _by_broker([hidden], [1, 2])
    assert {broker: topics[0].partitions for broker, topics in named.items()} == {1: [0], 2: [0, 1]}


def test_the_screen_of_a_failed_rack_has_the_same_length_for_any_number_of_topics() -> None:
    few, many = (
        render(cluster_view(overview_of(survey_of(topics, RACK_B))), styled=False) for topics in (100, 1000)
    )
    assert few.count("\n") == many.count("\n") < 2 * len(BROKERS)
    assert "more: see `kraft topics list --under-replicated`" in many
    assert f"degraded: {RACK_B_IN_WORDS} are down. Broker 1: connection refused." in many


@pytest.mark.parametrize(("down", "findings"), [(RACK_B[:3], 3), (RACK_B, 1)])
def test_many_brokers_that_are_down_share_a_finding(down: tuple[int, ...], findings: int) -> None:
    survey = survey_of(100, down)
    evidence = Evidence(overview_of(survey), "kafka-2:9092", topics=topics_of(100, down))
    found = [each for each in apply_rules(evidence) if each.rule == "broker-down"]
    assert len(found) == findings
    assert [subject for each in found for subject in each.subjects] == [f"broker {each}" for each in down]


async def test_the_dashboard_names_the_ailing_broker_and_has_room_for_the_rest() -> None:
    view = ClusterView(0, overview_of(survey_of(100, [47])), (), {}, (), None, 1000, (), None)
    navigator: Any = SimpleNamespace(cluster=view, watcher=ClusterWatcher(Target("kafka-1:9092")))
    screen = "\n".join(" ".join(each.text.split()) for each in DashboardView(navigator).draw(100, 36))
    assert "47 broker down" in screen
    assert "and 44 more brokers under nodes: 44 up" in screen
    assert "events-96-0 under-replicated" in screen
