"""A metric with a name of Kafka's exporters has their labels and their values."""

import re
import shutil
from pathlib import Path

import pytest

from kraft.server.metrics.naming import MetricSpec
from tests.metrics.oracle.exporter_series import EXPORTER_SERIES, of_exporter
from tests.metrics.oracle.load import RECOMPRESSED, REPLICAS, under_load
from tests.metrics.oracle.recordings import OF_JMX, recorded_names
from tests.metrics.oracle.scrapes import (
    HERE,
    SHARED_SETTINGS,
    Labels,
    Series,
    read_kafka_exporter,
    read_series,
    scraped_kafka,
)
from tests.waiting import until

FAMILIES = {"strimzi": "strimzi", "confluent": "confluent", "grafana": "confluent"}
"""The value of `metrics.names` for each project's dashboards."""
WITHOUT_MEANING = {"kafka_controller_kafkacontroller_lastappliedrecordlagms"}
"""Kafka measures this lag by records that an idle cluster writes twice a second. Nodes write none."""
UNRECORDED = re.compile("_remote(copy|fetch|delete|log)|_(group|share)_coordinator_metrics_")
"""Kafka has no remote storage in the load, and no project has a rule for these two coordinators."""
VARYING = re.compile(
    "timems|_rate$|fetchrate|_time|latency|percent|_disk_"  # times and rates
    "|raft|appliedrecord|applied_record"  # the two metadata logs have different records
    "|socketserver|logdirectory(offline|cordoned)"  # the labels name threads and paths
    "|totalfetchrequests|fetchsessioncache|queuesize|purgatory"  # Kafka's followers send Fetch requests too
    "|replicationbytesin"  # and copy other internal records
)
"""The metrics whose values cannot be equal. All others are compared."""


def names_of(metric: MetricSpec) -> set[str]:
    return {each.name for each in (metric.strimzi, *metric.spellings("confluent"))}


@pytest.mark.parametrize("source", FAMILIES)
def test_the_names_that_dashboards_query_are_served(source: str) -> None:
    queried = {it.name for it in recorded_names() if it.source == source and it.is_queried}
    served = {each.name for metric in OF_JMX for each in metric.spellings(FAMILIES[source])}
    assert {name for name in queried - served if name.startswith("kafka_")} <= WITHOUT_MEANING


def test_each_borrowed_name_is_kafkas() -> None:
    recorded = {it.name for it in recorded_names()}
    unknown = [each.confluent.name for each in OF_JMX if recorded.isdisjoint(names_of(each))]
    assert not [name for name in unknown if not UNRECORDED.search(name)]


@pytest.mark.parametrize("family", ["strimzi", "confluent"])
def test_the_labels_are_kafkas(family) -> None:
    """Kafka adds a topic's series at its first event, and also has a queue for each of its processors."""
    optional = {"topic", "processor"}
    recorded = recorded_names()
    for ours in (metric.spelling(family) for metric in OF_JMX):
        theirs = [it.labels for it in recorded if it.name == ours.name and FAMILIES[it.source] == family]
        assert not theirs or any(each ^ set(ours.labels) <= optional for each in theirs), ours.name


async def start_ours(start, controllers: int) -> tuple[str, list[str]]:
    """The bootstrap address and the exporters of a cluster with two brokers, which count from now on."""
    cluster = await start(controllers, 2, **SHARED_SETTINGS, metrics_names="confluent")
    await cluster.scrape()
    return cluster.plan.bootstrap, list(cluster.urls.values())


async def test_nodes_serve_the_series_of_kafka_exporter_once_and_in_two_scopes(start) -> None:
    bootstrap, urls = await start_ours(start, controllers=1)
    async with under_load(bootstrap):
        await until(lambda: read_series(urls), lambda it: of_exporter(it) == EXPORTER_SERIES)
        others = await read_series(
            f"{it}?scope=node&scope=replicas&scope=queues&scope=clients" for it in urls
        )
    assert "kafka_log_log_size" in others
    assert others.keys().isdisjoint(EXPORTER_SERIES)


def is_of_the_load(name: str, labels: dict[str, str]) -> bool:
    """Whether only the load decides a series. Kafka also counts its followers and its internal topics."""
    if "request" in labels:
        is_sent_once = labels["request"] in ("Produce", "FetchConsumer", "DeleteRecords")
        error = labels.get("error")
        return (is_sent_once and error != "NONE") or error == "OFFSET_OUT_OF_RANGE"
    if name == "kafka_log_log_size" and labels["topic"] == RECOMPRESSED:
        return False
    return labels.get("topic") in REPLICAS or not ("topic" in labels or "brokertopicmetrics" in name)


def comparable(series: Series) -> dict[tuple[str, Labels], list[float]]:
    """The values of all nodes, without zeros: Kafka omits some zeros, and nodes omit others."""
    return {
        (name, labels): sorted(filter(None, values))
        for name in (each.confluent.name for each in OF_JMX)
        for labels, values in series.get(name, {}).items()
        if any(values) and not VARYING.search(name) and is_of_the_load(name, dict(labels))
    }


@pytest.mark.apache
async def test_one_load_gives_the_same_values_as_on_kafka(start, tmp_path: Path) -> None:
    bootstrap, urls = await start_ours(start, controllers=2)
    async with (
        scraped_kafka(tmp_path, {"own": HERE / "rules.yml"}) as kafka,
        under_load(kafka.bootstrap),
        under_load(bootstrap),
    ):

        async def differences() -> list[object]:
            theirs, ours = [comparable(await read_series(each)) for each in (kafka.urls["own"], urls)]
            assert len(theirs) > 40
            return [
                (key, theirs.get(key), ours.get(key))
                for key in theirs | ours
                if theirs.get(key) != ours.get(key)
            ]

        await until(differences, lambda found: not found)


@pytest.mark.apache
@pytest.mark.skipif(not shutil.which("kafka_exporter"), reason="kafka_exporter is not on the PATH")
async def test_kafka_exporter_serves_the_expected_series(tmp_path: Path) -> None:
    async with scraped_kafka(tmp_path, {}) as kafka, under_load(kafka.bootstrap):
        assert of_exporter(await read_kafka_exporter(kafka.bootstrap, tmp_path)) == EXPORTER_SERIES
