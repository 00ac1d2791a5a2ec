"""Collects the state of a cluster in bounded time, even if nodes are dead or paused.

1. All bootstrap servers are asked for the registered brokers. The first to respond becomes the source.
2. The source is asked for topics and quorum, while every broker is probed. Each request has its own
   connection, because a broker responds in order and DescribeQuorum may wait for an election.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from typing import TypeVar

import msgspec

from kafkawire.errors import KafkaError
from kraft.client.admin import ANSWER_GRACE, Admin, Quorum, RegisteredBroker
from kraft.client.cluster import Cluster, ClusterOptions, Partition, Topic
from kraft.client.connections import CONNECTION_FAILURES, DisconnectedError, failure_reason

T = TypeVar("T")


class Unknown(msgspec.Struct, frozen=True):
    """Stands for the result of a request that failed."""

    reason: str


class Survey(msgspec.Struct, frozen=True):
    """A cluster as one broker and this machine see it.

    `unreachable` has the reason for each broker that failed its probe. `min_isr` has `min.insync.replicas`
    of the topics with under-replicated partitions.
    """

    cluster_id: str | None
    brokers: tuple[RegisteredBroker, ...]
    unreachable: Mapping[int, str]
    quorum: Quorum | Unknown
    topics: list[Topic] | Unknown
    min_isr: Mapping[str, int]

    def partitions(self) -> list[tuple[str, Partition]]:
        """All partitions, each with the name of its topic."""
        topics = [] if isinstance(self.topics, Unknown) else self.topics
        return [(topic.name, each) for topic in topics for each in topic.partitions]


def address_of(host: str, port: int) -> str:
    """`host:port`, with an IPv6 address in brackets."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


async def take_survey(bootstrap: str, timeout: float) -> Survey:
    """Wait `timeout` seconds at most in each step. Raises DisconnectedError if no broker responds."""
    source, cluster_id, brokers = await _find_source(bootstrap, timeout)
    async with asyncio.TaskGroup() as group:
        quorum = group.create_task(_ask(source, timeout, Admin.quorum))
        described = group.create_task(_ask(source, timeout, _topics))
        probes = {
            each.node_id: group.create_task(_ask(address_of(each.host, each.port), timeout, Admin.brokers))
            for each in brokers
        }
    results = {node_id: probe.result() for node_id, probe in probes.items()}
    unreachable = {node_id: each.reason for node_id, each in results.items() if isinstance(each, Unknown)}
    found = described.result()
    topics, min_isr = (found, {}) if isinstance(found, Unknown) else found
    return Survey(cluster_id, brokers, unreachable, quorum.result(), topics, min_isr)


async def _find_source(
    bootstrap: str, timeout: float
) -> tuple[str, str | None, tuple[RegisteredBroker, ...]]:
    """The first bootstrap server that responds, the cluster's id, and the registered brokers."""
    pending = {asyncio.create_task(_ask(each, timeout, _brokers)): each for each in bootstrap.split(",")}
    reasons = set()
    try:
        while pending:
            done, _ = await asyncio.wait(pending, return_when=asyncio.FIRST_COMPLETED)
            for task in done:
                address, result = pending.pop(task), task.result()
                if not isinstance(result, Unknown):
                    return address, *result
                reasons.add(result.reason)
    finally:
        for task in pending:
            task.cancel()
        await asyncio.gather(*pending, return_exceptions=True)
    raise DisconnectedError(f"no broker answers at {bootstrap}: {', '.join(sorted(reasons))}")


async def _brokers(admin: Admin) -> tuple[str | None, tuple[RegisteredBroker, ...]]:
    brokers = await admin.brokers()
    return admin.cluster.cluster_id, brokers


async def _topics(admin: Admin) -> tuple[list[Topic], dict[str, int]]:
    topics = await admin.topics()
    admin.cluster.brokers.clear()  # stay with the source: the brokers that Metadata lists may be paused
    short = [each.name for each in topics if any(len(p.isr) < len(p.replicas) for p in each.partitions)]
    return topics, await admin.min_insync_replicas(short) if short else {}


async def _ask(address: str, timeout: float, request: Callable[[Admin], Awaitable[T]]) -> T | Unknown:
    """Send a request to one broker, on a new connection."""
    options = ClusterOptions(connect_timeout=timeout, metadata_timeout=timeout)
    try:
        async with Cluster(address, options) as cluster, asyncio.timeout(timeout):
            return await request(Admin(cluster, max(0.0, timeout - ANSWER_GRACE)))
    except KafkaError as error:
        return Unknown(error.message or error.code.name)
    except DisconnectedError as error:
        return Unknown(failure_reason(error.__cause__ or error))
    except (*CONNECTION_FAILURES, ValueError) as error:  # ValueError: a malformed advertised address
        return Unknown(failure_reason(error))
