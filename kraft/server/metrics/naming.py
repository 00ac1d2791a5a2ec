"""Derives the Prometheus names of Kafka's metrics, as two common sets of jmx_exporter rules do.

`strimzi` follows `kafka-metrics.yaml` of strimzi-kafka-operator. `confluent` follows `kafka_broker.yml` of
Confluent's jmx-monitoring-stacks. A metric for which only one set has a rule has that name in both families.
"""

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
    earlier_confluent: tuple[MetricNames, ...] = ()
    """Further names in the family `confluent`, which earlier rules or earlier releases gave the metric."""

    def spelling(self, family: NameFamily) -> MetricNames:
        """The metric's names in a family."""
        return self.strimzi if family == "strimzi" else self.confluent

    def spellings(self, family: NameFamily) -> tuple[MetricNames, ...]:
        """All names under which a family serves the metric."""
        return (self.strimzi,) if family == "strimzi" else (self.confluent, *self.earlier_confluent)


def plain(name: str, doc: str, *labels: str) -> MetricSpec:
    """A metric with one name in both families. The name of a counter ends in `_total`."""
    spelling = MetricNames(name, "counter" if name.endswith("_total") else "gauge", labels)
    return MetricSpec(spelling, spelling, doc)


def mbean(path: str, doc: str, *labels: str) -> MetricSpec:
    """The MBean `kafka.DOMAIN:type=TYPE,name=NAME`, given as `DOMAIN.TYPE.NAME`."""
    name = "kafka_" + re.sub("[.-]", "_", path).lower()
    metric = plain(re.sub("(?<!_)percent$", "_percent", re.sub("persec$", "_total", name)), doc, *labels)
    is_meter = metric.strimzi.type == "counter"
    return replace(metric, confluent=MetricNames(name, "untyped" if is_meter else "gauge", labels))


def respelled(metric: MetricSpec, confluent: str, *earlier: str) -> MetricSpec:
    """A metric for which Confluent's rules have a name of their own."""
    kind = "untyped" if metric.confluent.type == "counter" else metric.confluent.type
    first, *others = (replace(metric.confluent, name=name, type=kind) for name in (confluent, *earlier))
    return replace(metric, confluent=first, earlier_confluent=tuple(others))


def raft(attribute: str, doc: str) -> MetricSpec:
    """An attribute of `kafka.server:type=raft-metrics`. Up to 0.19, both families had Strimzi's name."""
    name = f"kafka_server_raftmetrics_{attribute}"
    return respelled(plain(name, doc), f"kafka_server_raft_metrics_{attribute}", name)


def labelled_mbean(path: str, doc: str, label: str) -> MetricSpec:
    """An MBean whose label Confluent's rules write in lower case."""
    metric = mbean(path, doc, label)
    return replace(metric, confluent=replace(metric.confluent, labels=(label.lower(),)))


def replica_fetchers(name: str, doc: str) -> MetricSpec:
    """An MBean of `ReplicaFetcherManager`."""
    return labelled_mbean(f"server.ReplicaFetcherManager.{name}", doc, "clientId")


def purgatory(name: str, doc: str) -> MetricSpec:
    """An MBean of `DelayedOperationPurgatory`."""
    return labelled_mbean(f"server.DelayedOperationPurgatory.{name}", doc, "delayedOperation")


def socket_server(attribute: str, doc: str, *labels: str, strimzi: str = "") -> MetricSpec:
    """An attribute of `kafka.server:type=socket-server-metrics`, whose labels differ between the families.

    Under Confluent's rules, jmx_exporter drops the suffix `_total` since its version 1.0.
    """
    labels = (*labels, "listener", "networkProcessor")
    metric = plain(f"kafka_server_socket_server_metrics_{strimzi or attribute}", doc, *labels)
    snake_case = tuple(re.sub("(?=[A-Z])", "_", label).lower() for label in labels)
    metric = replace(metric, confluent=replace(metric.confluent, labels=snake_case))
    name = f"kafka_server_socketservermetrics_{attribute}"
    return respelled(metric, *dict.fromkeys([name.removesuffix("_total"), name]))
