"""Three Apache Kafka brokers in one JVM, with the listeners, users and ACLs of the single broker."""

import contextlib
from collections.abc import AsyncIterator
from pathlib import Path

from interop import apache_kafka
from interop.jvm import SHORT_LIVED, java, serving
from tests.sdk.servers.apache import (
    KRAFT_AUTHORIZER,
    ApacheKafka,
    common_settings,
    jars_of,
    listeners_at,
    prepare,
    reserve_addresses,
)

BROKER_IDS = (1, 2, 3)
"""The first broker is also the only controller."""

KAFKAS_DURABILITY = {"default.replication.factor": "1", "min.insync.replicas": "1"}
"""Apache Kafka's defaults, so that a test finds the same topics on both kinds of cluster."""

STEADY_SETTINGS = {
    **KAFKAS_DURABILITY,
    "auto.leader.rebalance.enable": "false",
    "broker.session.timeout.ms": "60000",
    "group.consumer.session.timeout.ms": "600000",
    "group.consumer.max.session.timeout.ms": "600000",
}
"""Keeps leaders and silent members in place unless a test moves them, even on an overloaded machine."""

_SETTINGS = {
    **STEADY_SETTINGS,
    "authorizer.class.name": KRAFT_AUTHORIZER,
    "num.io.threads": "2",
    "background.threads": "2",
    "log.index.size.max.bytes": "65536",
    "replica.fetch.backoff.ms": "50",
    "replica.fetch.wait.max.ms": "200",
    "share.coordinator.state.topic.num.partitions": "1",
    "group.share.min.heartbeat.interval.ms": "200",
    "group.share.heartbeat.interval.ms": "200",
}
_JVM = ("-Xmx1g", *SHORT_LIVED, "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn")


@contextlib.asynccontextmanager
async def running_cluster(directory: Path, release: int = 4) -> AsyncIterator[ApacheKafka]:
    """Run Apache Kafka 3 or 4, and yield the addresses of the first broker."""
    jars = await jars_of(release)
    home = directory / "cluster"
    addresses = [reserve_addresses() for _ in BROKER_IDS]
    first, *others = addresses
    shared = common_settings(home / "certificates") | _SETTINGS
    shared |= apache_kafka.quorum_settings(listeners_at(first))
    files = []
    for node_id, own in zip(BROKER_IDS, addresses, strict=True):
        folder = home / f"node-{node_id}"
        settings = {"node.id": f"{node_id}", "log.dirs": f"{folder / 'data'}"}
        settings["advertised.listeners"] = listeners_at(own)
        if own in others:
            settings |= {"process.roles": "broker", "listeners": listeners_at(own)}
        files.append(str(apache_kafka.write_properties(folder, shared | settings)))
    command = java(jars, str(Path(__file__).with_name("Nodes.java")), *files, options=_JVM)
    async with serving(command, home / "cluster.log", b"All nodes started"):
        await prepare(first["PLAINTEXT"])
        yield ApacheKafka(apache_kafka.version(jars), first, str(home / "certificates"))
