"""Collects the state of a cluster in bounded time, even if nodes are dead or paused.

1. All bootstrap servers are asked for the registered brokers. The first to respond becomes the source.
2. The source is asked for topics and quorum, while every broker is probed. Each request has its own
   connection, because a broker responds in order and DescribeQuorum may wait for an election.
3. A source without a quorum may be disconnected, and its metadata stale. The survey is then repeated with a
   broker that knows better, if there is one.
"""

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from contextlib import AsyncExitStack, suppress
from functools import partial
from typing import NamedTuple, Self

import msgspec
from msgspec.structs import replace

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.private.autopilot import DESCRIBE_AUTOPILOT, PilotedNode
from kafkawire.private.backups import GLANCE_AT_BACKUPS, BackupStatus
from kafkawire.private.disks import DESCRIBE_SPACE
from kafkawire.protocol.cluster.private_call import PrivateCallRequest, PrivateCallResponse
from kraft.admin.operations.cluster.arrivals import Replica, arriving_replicas
from kraft.admin.operations.errors import FailureKind, explain_failure
from kraft.admin.operations.target import DEFAULT_TIMEOUT, Target
from kraft.admin.operations.unreachable import explain_unreachable
from kraft.admin.operations.visibility import HIDDEN_QUORUM, HIDDEN_TOPICS, MADE_UP, denies_made_up
from kraft.client.admin import ANSWER_GRACE, Admin, Quorum, RegisteredBroker
from kraft.client.cluster import CachedTopic, ClusterClient, Partition
from kraft.client.connections import CONNECTION_FAILURES, DisconnectedError, failure_reason, silence
from kraft.client.errors import SecurityError

_FAILURES = (KafkaError, *CONNECTION_FAILURES, ValueError)
"""ValueError stands for a malformed advertised address."""
LISTING_TIMEOUT = 10.0
"""The least seconds for the list of all topics. Its size says nothing about the health of its broker."""


class Unknown(msgspec.Struct, frozen=True):
    """Stands for the result of a request that failed."""

    reason: str
    kind: FailureKind = FailureKind.UNAVAILABLE


class _Registry(NamedTuple):
    """The brokers that one broker lists. A broker that `is_disconnected` withholds all else."""

    cluster_id: str | None
    brokers: tuple[RegisteredBroker, ...]
    versions: Mapping[int, str]
    is_disconnected: bool = False


class Survey(msgspec.Struct, frozen=True):
    """A cluster as one broker and this machine see it.

    `unreachable` has the reason for each broker that failed its probe. `min_isr` has `min.insync.replicas`
    of the topics with under-replicated partitions. `source` is the address of the broker whose view this is.
    The brokers in `disconnected` respond, but have stepped aside because they reach no other node.
    `versions` has the version of each node that states one. `arriving` has the replicas outside the ISR
    that are no shortage, since a reassignment adds them.
    """

    cluster_id: str | None
    brokers: tuple[RegisteredBroker, ...]
    unreachable: Mapping[int, str]
    quorum: Quorum | Unknown
    topics: list[CachedTopic] | Unknown
    min_isr: Mapping[str, int]
    source: str = "the broker"
    disconnected: frozenset[int] = frozenset()
    versions: Mapping[int, str] = {}
    hides_topics: bool = False
    arriving: frozenset[Replica] = frozenset()

    @property
    def hidden(self) -> tuple[str, ...]:
        """The parts of the cluster that ACLs hide from the caller."""
        hides_quorum = isinstance(self.quorum, Unknown) and self.quorum.kind is FailureKind.DENIED
        return ((HIDDEN_QUORUM,) if hides_quorum else ()) + ((HIDDEN_TOPICS,) if self.hides_topics else ())

    @property
    def lacks_quorum(self) -> bool:
        """Whether no controller is active. ZooKeeper and ACLs hide the quorum of a working cluster."""
        hidden = (FailureKind.UNSUPPORTED, FailureKind.DENIED)
        return isinstance(self.quorum, Unknown) and self.quorum.kind not in hidden

    def partitions(self) -> list[tuple[str, Partition]]:
        """All partitions, each with the name of its topic."""
        topics = [] if isinstance(self.topics, Unknown) else self.topics
        return [(topic.name, partition) for topic in topics for partition in topic.partitions]


class NodeMarks(msgspec.Struct, frozen=True):
    """The facts that only kraft-node tells. `full_disks` counts log directories by broker.

    `gaps` names the brokers that run, and did not tell whether their disks are full.
    """

    piloted: tuple[PilotedNode, ...] = ()
    full_disks: Mapping[int, int] = {}
    backup: BackupStatus = BackupStatus()
    gaps: tuple[str, ...] = ()


def address_of(host: str, port: int) -> str:
    """`host:port`, with an IPv6 address in brackets."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


async def take_survey(target: Target, timeout: float | None = None) -> Survey:
    """Survey a cluster once, as `Surveyor` does."""
    async with Surveyor(target, timeout) as surveyor:
        return await surveyor.survey()


class Surveyor:
    """Takes one survey after another, and keeps its connections between them.

    Each request waits up to `timeout` seconds, by default `target.broker_timeout`. A broker that has just
    responded gets at least LISTING_TIMEOUT for the topics. The target need not be open.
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
        self._advertised = [
            address_of(broker.host, broker.port) for broker in target.cluster.brokers.values()
        ]
        self._source: str | None = None

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *failure: object) -> None:
        await self.close()

    async def close(self) -> None:
        """Disconnect. A later survey connects again."""
        clients = self._clients
        self._clients = {}
        async with AsyncExitStack() as closing:  # continues after a cancellation
            for client in clients.values():
                closing.push_async_callback(client.close)

    async def survey(self, topics_of: Survey | None = None) -> Survey:
        """Survey the cluster.

        Raises OperationError if no broker responds. With `topics_of`, that survey's topics are reused.
        """
        source, registry = await self._find_source()
        survey = await self._survey_from(source, registry, topics_of)
        if survey.lacks_quorum and (better := await self._better_source(survey, registry.is_disconnected)):
            found = await self._try(better, _brokers)
            if not isinstance(found, Unknown):
                survey = await self._survey_from(better, found, None)
        # One source keeps successive surveys in order, but a source without a quorum may be disconnected.
        self._source = None if survey.lacks_quorum else survey.source
        return survey

    async def node_marks(self, survey: Survey) -> NodeMarks:
        """The drains, the full disks and the backup, as far as they are known. Apache Kafka is not asked."""
        if not survey.versions or isinstance(survey.quorum, Unknown):
            return NodeMarks()
        running = [broker for broker in survey.brokers if broker.node_id not in survey.unreachable]
        backup, piloted, counts = await asyncio.gather(
            self._try(survey.source, self._backup),
            self._try(survey.source, self._piloted_nodes),
            asyncio.gather(
                *(self._try(address_of(broker.host, broker.port), self._full_disks) for broker in running)
            ),
        )
        return NodeMarks(
            () if isinstance(piloted, Unknown) else piloted,
            {
                broker.node_id: count
                for broker, count in zip(running, counts, strict=True)
                if isinstance(count, int)
            },
            BackupStatus() if isinstance(backup, Unknown) else backup,
            tuple(
                f"the disks of broker {broker.node_id} were not checked: {count.reason}"
                for broker, count in zip(running, counts, strict=True)
                if isinstance(count, Unknown) and count.kind is FailureKind.UNAVAILABLE and not broker.fenced
            ),
        )

    async def _backup(self, admin: Admin) -> BackupStatus:
        reply = await self._call_private(admin, GLANCE_AT_BACKUPS.name)
        return BackupStatus() if reply is None else GLANCE_AT_BACKUPS.decode_reply(reply)

    async def _piloted_nodes(self, admin: Admin) -> tuple[PilotedNode, ...]:
        reply = await self._call_private(admin, DESCRIBE_AUTOPILOT.name)
        return () if reply is None else DESCRIBE_AUTOPILOT.decode_reply(reply).nodes

    async def _full_disks(self, admin: Admin) -> int:
        reply = await self._call_private(admin, DESCRIBE_SPACE.name)
        directories = () if reply is None else DESCRIBE_SPACE.decode_reply(reply).directories
        return sum(directory.is_full for directory in directories)

    async def _call_private(self, admin: Admin, name: str) -> bytes | None:
        request = PrivateCallRequest(name, b"{}", int(min(self._timeout, DEFAULT_TIMEOUT) * 1000))
        response = await admin.cluster.call_any(ApiKey.PRIVATE_CALL, request)
        assert isinstance(response, PrivateCallResponse)
        return None if response.error_code else bytes(response.reply)

    async def _arriving(self, source: str, topics: list[CachedTopic]) -> frozenset[Replica]:
        request = partial(arriving_replicas, topics=topics)
        found = await self._try(source, request, kind=arriving_replicas)
        return frozenset() if isinstance(found, Unknown) else found

    async def _survey_from(self, source: str, registry: _Registry, topics_of: Survey | None) -> Survey:
        cluster_id = registry.cluster_id
        brokers = registry.brokers
        addresses = {broker.node_id: address_of(broker.host, broker.port) for broker in brokers}
        self._advertised = list(addresses.values())
        async with asyncio.TaskGroup() as group:
            quorum = group.create_task(self._try(source, Admin.quorum))
            probes = {
                node_id: group.create_task(self._try(address, _brokers))
                for node_id, address in addresses.items()
                if address != source
            }
            reused = topics_of and (topics_of.topics, topics_of.min_isr, topics_of.hides_topics)
            patience = 0.0 if registry.is_disconnected else LISTING_TIMEOUT
            found = reused or await self._try(source, _topics, patience)
        unreachable = {}
        disconnected = set()
        versions = dict(registry.versions)
        for node_id in addresses:
            probe = probes[node_id].result() if node_id in probes else registry
            if isinstance(probe, Unknown):
                unreachable[node_id] = probe.reason
            elif probe.cluster_id != cluster_id:
                unreachable[node_id] = f"its address leads to cluster {probe.cluster_id}"
            elif probe.is_disconnected:
                disconnected.add(node_id)
            else:
                versions.update(probe.versions)
        topics, min_isr, hides_topics = (found, {}, False) if isinstance(found, Unknown) else found
        arriving = frozenset[Replica]() if topics_of is None else topics_of.arriving
        is_worth_asking = min_isr and topics_of is None and not isinstance(quorum.result(), Unknown)
        if is_worth_asking and not isinstance(topics, Unknown):
            arriving = await self._arriving(source, topics)
        return Survey(
            cluster_id=cluster_id,
            brokers=brokers,
            unreachable=unreachable,
            quorum=quorum.result(),
            topics=topics,
            min_isr=min_isr,
            source=source,
            disconnected=frozenset(disconnected),
            arriving=arriving,
            versions=versions,
            hides_topics=hides_topics,
        )

    async def _better_source(self, survey: Survey, is_disconnected: bool) -> str | None:
        """A broker with a quorum; for a source that is disconnected, else any broker that is not."""
        others = {
            address_of(broker.host, broker.port): None
            for broker in survey.brokers
            if broker.node_id not in survey.unreachable and broker.node_id not in survey.disconnected
        }
        others.pop(survey.source, None)

        async def asked(address: str) -> str | None:
            return None if isinstance(await self._try(address, Admin.quorum), Unknown) else address

        tasks = [asyncio.create_task(asked(other)) for other in others]
        try:
            with suppress(TimeoutError):  # a broker with a quorum responds at once
                for first in asyncio.as_completed(tasks, timeout=self._timeout / 2):
                    if address := await first:
                        return address
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)
        return next(iter(others), None) if is_disconnected else None

    async def _find_source(self) -> tuple[str, _Registry]:
        """The previous source, or else the first known address that responds."""
        source = self._source
        self._source = None
        if source is not None and not isinstance(found := await self._try(source, _brokers), Unknown):
            return source, found
        addresses = dict.fromkeys([*self._bootstrap.split(","), *self._advertised])
        failures: dict[str, Exception] = {}
        tasks = [asyncio.create_task(self._candidate(address, failures)) for address in addresses]
        try:
            for first in asyncio.as_completed(tasks):
                with suppress(*_FAILURES):
                    return await first
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)
        raise await self._no_source(failures)

    async def _candidate(self, address: str, failures: dict[str, Exception]) -> tuple[str, _Registry]:
        try:
            return address, await self._ask(address, _brokers)
        except _FAILURES as error:
            failures[address] = error
            raise

    async def _no_source(self, failures: Mapping[str, Exception]) -> Exception:
        for error in failures.values():
            if isinstance(error, SecurityError) or _is_unsupported(error):
                return explain_failure(error)
        reasons = {address: _unknown(error).reason for address, error in failures.items()}
        unanswered = silence(self._bootstrap.split(","), reasons)
        causes = map(_cause, failures.values())
        unanswered.__cause__ = max(causes, key=lambda cause: isinstance(cause, TimeoutError))
        return await explain_unreachable(self._bootstrap, self._options, unanswered)

    async def _try[T](
        self,
        address: str,
        request: Callable[[Admin], Awaitable[T]],
        patience: float = 0.0,
        kind: object = None,
    ) -> T | Unknown:
        try:
            return await self._ask(address, request, patience, kind)
        except _FAILURES as error:
            return _unknown(error)

    async def _ask[T](
        self,
        address: str,
        request: Callable[[Admin], Awaitable[T]],
        patience: float = 0.0,
        kind: object = None,
    ) -> T:
        """Send a request to one broker, on the connection for its `kind`, which by default is the function.

        `patience` extends the wait for the response, but not the wait for the connection.
        """
        timeout = max(self._timeout, patience)
        key = address, kind or request
        client = self._clients.pop(key, None) or ClusterClient(address, self._options)
        client.options = replace(client.options, metadata_timeout=timeout)
        try:
            async with asyncio.timeout(timeout):
                result = await request(Admin(client, max(0.0, timeout - ANSWER_GRACE)))
        except BaseException:
            await client.close()
            raise
        client.brokers.clear()
        if self._clients.setdefault(key, client) is not client:
            await client.close()  # two brokers advertise one address
        return result


async def _brokers(admin: Admin) -> _Registry:
    listed = None
    while True:
        try:
            brokers, versions = await admin.brokers_and_versions()
        except DisconnectedError as error:
            if isinstance(_cause(error), TimeoutError | ConnectionRefusedError):
                raise
            if listed is not None:
                return _Registry(admin.cluster.cluster_id, listed, {}, is_disconnected=True)
        except KafkaError as error:
            if not _is_unsupported(error):
                raise
            listed = await _listed_brokers(admin)  # DescribeCluster came with Kafka 2.8
            return _Registry(admin.cluster.cluster_id, listed, {})
        else:
            return _Registry(admin.cluster.cluster_id, brokers, versions)
        # A disconnected broker closes the connection again and again, but gives the bare list of brokers.
        listed = await _listed_brokers(admin)


async def _listed_brokers(admin: Admin) -> tuple[RegisteredBroker, ...]:
    """The brokers of the metadata, which leave out fenced brokers."""
    response = await admin.cluster.metadata(())
    admin.cluster.brokers.clear()
    return tuple(
        RegisteredBroker(broker.node_id, broker.host, broker.port, broker.rack, False)
        for broker in sorted(response.brokers, key=lambda broker: broker.node_id)
    )


def _is_unsupported(error: Exception) -> bool:
    return isinstance(error, KafkaError) and error.code is ErrorCode.UNSUPPORTED_VERSION


async def _topics(admin: Admin) -> tuple[list[CachedTopic], dict[str, int], bool]:
    hides_topics = denies_made_up(await admin.cluster.metadata([MADE_UP]))
    admin.cluster.brokers.clear()
    topics = await admin.topics()
    admin.cluster.brokers.clear()  # stay with the source: the brokers that Metadata lists may be paused
    short = [topic.name for topic in topics if any(len(p.isr) < len(p.replicas) for p in topic.partitions)]
    return topics, await admin.min_insync_replicas(short) if short else {}, hides_topics


def _cause(error: Exception) -> BaseException:
    return (error.__cause__ or error) if isinstance(error, DisconnectedError) else error


def _unknown(error: Exception) -> Unknown:
    if isinstance(error, SecurityError):
        return Unknown(explain_failure(error).reason, FailureKind.DENIED)
    if isinstance(error, KafkaError):
        return Unknown(error.message or error.code.name, explain_failure(error).kind)
    return Unknown(failure_reason(_cause(error)))
