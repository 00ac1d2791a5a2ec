"""Collects the state of a cluster in bounded time, even if nodes are dead or paused.

1. All bootstrap servers are asked for the registered brokers. The first to respond becomes the source.
2. The source is asked for topics and quorum, while every broker is probed. Each request has its own
   connection, because a broker responds in order and DescribeQuorum may wait for an election.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from contextlib import AsyncExitStack
from typing import Self, TypeVar

import msgspec
from msgspec.structs import replace

from kafkawire.errors import KafkaError
from kraft.client.admin import ANSWER_GRACE, Admin, Quorum, RegisteredBroker
from kraft.client.cluster import CachedTopic, ClusterClient, Partition
from kraft.client.connections import CONNECTION_FAILURES, DisconnectedError, failure_reason
from kraft.client.errors import SecurityError
from kraft.operations.errors import FailureKind, explain_failure
from kraft.operations.target import Target
from kraft.operations.unreachable import explain_unreachable

T = TypeVar("T")
_Registry = tuple[str | None, tuple[RegisteredBroker, ...]]
"""The cluster's id and its registered brokers."""
_FAILURES = (KafkaError, *CONNECTION_FAILURES, ValueError)
"""ValueError stands for a malformed advertised address."""


class Unknown(msgspec.Struct, frozen=True):
    """Stands for the result of a request that failed."""

    reason: str
    kind: FailureKind = FailureKind.UNAVAILABLE


class Survey(msgspec.Struct, frozen=True):
    """A cluster as one broker and this machine see it.

    `unreachable` has the reason for each broker that failed its probe. `min_isr` has `min.insync.replicas`
    of the topics with under-replicated partitions.
    """

    cluster_id: str | None
    brokers: tuple[RegisteredBroker, ...]
    unreachable: Mapping[int, str]
    quorum: Quorum | Unknown
    topics: list[CachedTopic] | Unknown
    min_isr: Mapping[str, int]

    @property
    def lacks_quorum(self) -> bool:
        """Whether no controller is active. ZooKeeper and ACLs hide the quorum of a working cluster."""
        hidden = (FailureKind.UNSUPPORTED, FailureKind.DENIED)
        return isinstance(self.quorum, Unknown) and self.quorum.kind not in hidden

    def partitions(self) -> list[tuple[str, Partition]]:
        """All partitions, each with the name of its topic."""
        topics = [] if isinstance(self.topics, Unknown) else self.topics
        return [(topic.name, each) for topic in topics for each in topic.partitions]


def address_of(host: str, port: int) -> str:
    """`host:port`, with an IPv6 address in brackets."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


async def take_survey(target: Target, timeout: float | None = None) -> Survey:
    """Survey a cluster once, as `Surveyor` does."""
    async with Surveyor(target, timeout) as surveyor:
        return await surveyor.survey()


class Surveyor:
    """Takes one survey after another, and keeps its connections between them.

    Each request waits up to `timeout` seconds, by default `target.broker_timeout`.
    The target need not be open.
    """

    def __init__(self, target: Target, timeout: float | None = None) -> None:
        self._bootstrap = target.address
        self._timeout = target.broker_timeout if timeout is None else timeout
        self._options = replace(
            target.cluster.options,
            connect_timeout=self._timeout,
            metadata_timeout=self._timeout,
            slow_metadata_timeout=None,
        )
        self._clients: dict[tuple[str, object], ClusterClient] = {}
        self._advertised = [address_of(each.host, each.port) for each in target.cluster.brokers.values()]
        self._source: str | None = None

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *failure: object) -> None:
        await self.close()

    async def close(self) -> None:
        """Disconnect. A later survey connects again."""
        clients, self._clients = self._clients, {}
        async with AsyncExitStack() as closing:  # continues after a cancellation
            for client in clients.values():
                closing.push_async_callback(client.close)

    async def survey(self, topics_of: Survey | None = None) -> Survey:
        """Survey the cluster.

        Raises OperationError if no broker responds. With `topics_of`, that survey's topics are reused.
        """
        source, (cluster_id, brokers) = await self._find_source()
        addresses = {each.node_id: address_of(each.host, each.port) for each in brokers}
        self._advertised = list(addresses.values())
        async with asyncio.TaskGroup() as group:
            quorum = group.create_task(self._try(source, Admin.quorum))
            probes = {
                node_id: group.create_task(self._try(address, _brokers))
                for node_id, address in addresses.items()
                if address != source
            }
            found = (topics_of.topics, topics_of.min_isr) if topics_of else await self._try(source, _topics)
        results = {node_id: probe.result() for node_id, probe in probes.items()}
        unreachable = {node_id: each.reason for node_id, each in results.items() if isinstance(each, Unknown)}
        for node_id, each in results.items():
            if not isinstance(each, Unknown) and each[0] != cluster_id:
                unreachable[node_id] = f"its address leads to cluster {each[0]}"
        topics, min_isr = (found, {}) if isinstance(found, Unknown) else found
        survey = Survey(cluster_id, brokers, unreachable, quorum.result(), topics, min_isr)
        # One source keeps successive surveys in order, but a source without a quorum may be cut off.
        self._source = None if survey.lacks_quorum else source
        return survey

    async def _find_source(self) -> tuple[str, _Registry]:
        """The previous source, or else the first known address that responds."""
        source, self._source = self._source, None
        if source is not None and not isinstance(found := await self._try(source, _brokers), Unknown):
            return source, found
        addresses = dict.fromkeys([*self._bootstrap.split(","), *self._advertised])
        tasks = [asyncio.create_task(self._candidate(each)) for each in addresses]
        failures: list[Exception] = []
        try:
            for first in asyncio.as_completed(tasks):
                try:
                    return await first
                except _FAILURES as error:
                    failures.append(error)
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)
        raise await self._no_source(failures)

    async def _candidate(self, address: str) -> tuple[str, _Registry]:
        return address, await self._ask(address, _brokers)

    async def _no_source(self, failures: list[Exception]) -> Exception:
        for error in failures:
            if isinstance(error, SecurityError):
                return explain_failure(error)
        reasons = ", ".join(sorted({_unknown(each).reason for each in failures}))
        silence = DisconnectedError(f"no broker answers at {self._bootstrap}: {reasons}")
        causes = [_cause(each) for each in failures]
        silence.__cause__ = max(causes, key=lambda each: isinstance(each, TimeoutError))
        return await explain_unreachable(self._bootstrap, self._options, silence)

    async def _try(self, address: str, request: Callable[[Admin], Awaitable[T]]) -> T | Unknown:
        try:
            return await self._ask(address, request)
        except _FAILURES as error:
            return _unknown(error)

    async def _ask(self, address: str, request: Callable[[Admin], Awaitable[T]]) -> T:
        """Send a request to one broker, on the connection for that kind of request."""
        client = self._clients.pop((address, request), None) or ClusterClient(address, self._options)
        try:
            async with asyncio.timeout(self._timeout):
                result = await request(Admin(client, max(0.0, self._timeout - ANSWER_GRACE)))
        except BaseException:
            await client.close()
            raise
        client.brokers.clear()
        if self._clients.setdefault((address, request), client) is not client:
            await client.close()  # two brokers advertise one address
        return result


async def _brokers(admin: Admin) -> _Registry:
    brokers = await admin.brokers()
    return admin.cluster.cluster_id, brokers


async def _topics(admin: Admin) -> tuple[list[CachedTopic], dict[str, int]]:
    topics = await admin.topics()
    admin.cluster.brokers.clear()  # stay with the source: the brokers that Metadata lists may be paused
    short = [each.name for each in topics if any(len(p.isr) < len(p.replicas) for p in each.partitions)]
    return topics, await admin.min_insync_replicas(short) if short else {}


def _cause(error: Exception) -> BaseException:
    return (error.__cause__ or error) if isinstance(error, DisconnectedError) else error


def _unknown(error: Exception) -> Unknown:
    if isinstance(error, KafkaError):
        return Unknown(error.message or error.code.name, explain_failure(error).kind)
    return Unknown(failure_reason(_cause(error)))
