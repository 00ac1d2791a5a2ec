"""Counts the panels and alerts of other projects that have data on Apache Kafka and on kraft-node.

    python -m tests.metrics.oracle.dashboards FOLDER

FOLDER has checkouts of strimzi/strimzi-kafka-operator, confluentinc/jmx-monitoring-stacks and
grafana/jsonnet-libs. The run also renews `recorded_names.txt`.

Grafana does not run. A panel has data on Kafka if one of its selectors finds a series there. It has data here
if each of those selectors finds a series here too. `exporter_series.py` stands for kafka_exporter.
"""

import asyncio
import json
import re
import sys
import tempfile
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

import yaml

from kraft.launch.local_cluster import HOST, LocalCluster, plan_cluster
from kraft.server.metrics.naming import NameFamily
from tests.metrics.oracle import recordings
from tests.metrics.oracle.exporter_series import EXPORTER_SERIES, of_exporter
from tests.metrics.oracle.load import under_load
from tests.metrics.oracle.scrapes import SHARED_SETTINGS, Series, read, read_series, scraped_kafka
from tests.waiting import until


class Source(NamedTuple):
    """A project's rules for the JMX exporter, its dashboards and alerts, and the setting that suits them."""

    rules: str
    files: tuple[str, ...]
    family: NameFamily


_STRIMZI = "strimzi-kafka-operator/examples/metrics/"
_CONFLUENT = "jmx-monitoring-stacks/jmxexporter-prometheus-grafana/assets/"
_OF_STRIMZI = ("kafka", "kraft", "kafka-exporter")
_OF_CONFLUENT = (
    "kafka-cluster-kraft",
    "kafka-topics-kraft",
    "kraft",
    "kafka-quotas",
    "kafka-transaction-coordinator",
    "confluent-platform-kraft",
)
SOURCES = {
    "strimzi": Source(
        _STRIMZI + "kafka-metrics.yaml",
        (
            *(f"{_STRIMZI}grafana-dashboards/strimzi-{it}.json" for it in _OF_STRIMZI),
            f"{_STRIMZI}prometheus-install/prometheus-rules/prometheus-kafka-rules.yaml",
            f"{_STRIMZI}prometheus-install/prometheus-rules/prometheus-kafka-exporter-topic-rules-group.yaml",
        ),
        "strimzi",
    ),
    "confluent": Source(
        "jmx-monitoring-stacks/shared-assets/jmx-exporter/kafka_broker.yml",
        (
            *(f"{_CONFLUENT}grafana/provisioning/dashboards/{it}.json" for it in _OF_CONFLUENT),
            f"{_CONFLUENT}prometheus/prometheus-alerts/broker-alerts.yml",
        ),
        "confluent",
    ),
    "grafana": Source(
        "jsonnet-libs/kafka-mixin/jmx/kafka_broker.yml",
        (
            "jsonnet-libs/kafka-mixin/dashboards_out/kafka-overview-dashboard.json",
            "jsonnet-libs/kafka-mixin/dashboards_out/kafka-topic-dashboard.json",
            "jsonnet-libs/kafka-observ-lib/prometheus_rules_out/prometheus_alerts.yaml",
        ),
        "confluent",
    ),
}
WANTED_SHARE = 0.95

_SELECTOR = re.compile(r"\b((?:kafka|process|jvm|java)_\w+)\s*(\{(?:[^\"}]|\"[^\"]*\")*\})?")
_MATCHER = re.compile(r'(\w+)\s*(=~|!~|!=|=)\s*"([^"]*)"')


def _items(node: Any) -> Iterator[tuple[str, str]]:
    """The title and the queries of each panel or alert in a document."""
    if isinstance(node, dict):
        queries = [each.get("expr", "") for each in node.get("targets") or [node]]
        if any(queries) and node.get("type") != "row":
            yield node.get("title") or node.get("alert", ""), " ".join(queries)
        node = [value for key, value in node.items() if key != "targets"]
    if isinstance(node, list):
        for each in node:
            yield from _items(each)


def _finds(name: str, matchers: str, series: Series, exported: set[str]) -> bool:
    """Whether a selector finds a series. Variables, and the labels that Prometheus adds, match anything."""
    tests = [
        (label, sign[0] == "=", value if "~" in sign else re.escape(value))
        for label, sign, value in _MATCHER.findall(matchers)
        if label in exported and "$" not in value
    ]
    return any(
        all(bool(re.fullmatch(value, has.get(label, ""))) == is_equal for label, is_equal, value in tests)
        for has in map(dict, series.get(name, ()))
    )


def _count(path: Path, kafka: Series, ours: Series, queried: set[str]) -> tuple[int, int]:
    """The items of a file with data here, and on Kafka. Prints the others, and adds to `queried`."""
    text = path.read_text(encoding="utf-8")
    exported = {label for each in kafka.values() for labels in each for label, _ in labels}
    here = 0
    there = 0
    for title, query in _items(json.loads(text) if path.suffix == ".json" else yaml.safe_load(text)):
        selectors = _SELECTOR.findall(query)
        found = [each for each in selectors if _finds(*each, kafka, exported)]
        if found and not any(name.startswith(("jvm_", "java_")) for name, _ in selectors):
            queried.update(name for name, _ in found)
            lacking = sorted({each[0] for each in found if not _finds(*each, ours, exported)})
            here = here + (not lacking)
            there = there + 1
            if lacking:
                print(f"    {title}: {', '.join(lacking)}")
    print(f"  {path.name}: {here} of {there}")
    return here, there


def _rules(path: Path, copy: Path) -> Path:
    """The rules in a file of their own, without a delay at the start. Strimzi's lie in a ConfigMap."""
    for document in yaml.safe_load_all(path.read_text(encoding="utf-8")):
        if document.get("kind") == "ConfigMap" or "rules" in document:
            rules = document if "rules" in document else yaml.safe_load(*document["data"].values())
            copy.write_text(yaml.safe_dump(rules | {"startDelaySeconds": 0}), encoding="utf-8")
    return copy


async def _scrape_ours(family: NameFamily, directory: Path) -> Series:
    plan = plan_cluster(2, 2, directory)
    urls = [f"http://{HOST}:{node.node_port}/metrics" for node in plan.nodes]
    async with LocalCluster(plan, SHARED_SETTINGS | {"metrics.names": family}) as cluster:
        await cluster.start()
        await read(urls)  # the counts begin with the first scrape
        async with under_load(plan.bootstrap):
            await until(partial(read_series, urls), lambda it: of_exporter(it) == EXPORTER_SERIES)
            return await read_series(urls)  # a rate needs two scrapes


async def _compare(checkouts: Path, scratch: Path) -> bool:
    rules = {name: _rules(checkouts / each.rules, scratch / f"{name}.yml") for name, each in SOURCES.items()}
    async with scraped_kafka(scratch, rules) as kafka, under_load(kafka.bootstrap):
        theirs = {name: await read_series(urls) for name, urls in kafka.urls.items()}
    ours = {family: await _scrape_ours(family, scratch / family) for family in ("strimzi", "confluent")}
    queried: dict[str, set[str]] = {name: set() for name in SOURCES}
    here = 0
    there = 0
    for name, source in SOURCES.items():
        print(name)
        for file in source.files:
            counts = _count(
                checkouts / file, theirs[name] | EXPORTER_SERIES, ours[source.family], queried[name]
            )
            here = here + counts[0]
            there = there + counts[1]
    print(f"{here} of {there} panels and alerts have data: {here / there:.1%}")
    recordings.write(kafka.version, theirs, queried)
    return here >= WANTED_SHARE * there


if __name__ == "__main__":
    with tempfile.TemporaryDirectory(prefix="kraft-dashboards-") as folder:
        sys.exit(not asyncio.run(_compare(Path(sys.argv[1]), Path(folder))))
