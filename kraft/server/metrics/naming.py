"""Derives the Prometheus names of Kafka's metrics, as two common sets of jmx_exporter rules do.

`strimzi` follows `kafka-metrics.yaml` of strimzi-kafka-operator. `confluent` follows `kafka_broker.yml` of
Confluent's jmx-monitoring-stacks.
"""

from __future__ import annotations

import re
from typing import Literal

import msgspec
from msgspec.structs import replace

NameFamily = Literal["strimzi", "confluent"]


class MetricNames(msgspec.Struct, frozen=True):
    """A metric's name and label names in one family."""

    name: str
    type: Literal["counter", "gauge", "untyped"]
    labels: tuple[str, ...]


class MetricSpec(msgspec.Struct, frozen=True):
    """A metric of the catalogue."""

    strimzi: MetricNames
    confluent: MetricNames
    doc: str

    def spelling(self, family: NameFamily) -> MetricNames:
        """The metric's names in a family."""
        return self.strimzi if family == "strimzi" else self.confluent


def plain(name: str, doc: str, *labels: str) -> MetricSpec:
    """A metric with one name in both families. The name of a counter ends in `_total`."""
    spelling = MetricNames(name, "counter" if name.endswith("_total") else "gauge", labels)
    return MetricSpec(spelling, spelling, doc)


def mbean(path: str, doc: str, *labels: str, confluent_suffix: str = "") -> MetricSpec:
    """The MBean `kafka.DOMAIN:type=TYPE,name=NAME`, given as `DOMAIN.TYPE.NAME`."""
    name = "kafka_" + re.sub("[.-]", "_", path).lower()
    metric = plain(re.sub("percent$", "_percent", re.sub("persec$", "_total", name)), doc, *labels)
    is_meter = metric.strimzi.type == "counter"
    return replace(
        metric, confluent=MetricNames(name + confluent_suffix, "untyped" if is_meter else "gauge", labels)
    )


def socket_server(strimzi: str, confluent: str, doc: str, *labels: str) -> MetricSpec:
    """An attribute of `kafka.server:type=socket-server-metrics`, whose labels differ between the families."""
    labels = (*labels, "listener", "networkProcessor")
    is_total = strimzi.endswith("_total")
    snake_case = tuple(re.sub("(?=[A-Z])", "_", label).lower() for label in labels)
    return MetricSpec(
        MetricNames(
            f"kafka_server_socket_server_metrics_{strimzi}", "counter" if is_total else "gauge", labels
        ),
        MetricNames(
            f"kafka_server_socketservermetrics_{confluent}", "untyped" if is_total else "gauge", snake_case
        ),
        doc,
    )
