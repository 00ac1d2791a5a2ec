"""The client of a mirror's source. It sends only requests that read."""

import asyncio
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import Any, Final

import msgspec

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.fetch import FetchPartition, FetchRequest, FetchResult
from kafkawire.frequent.fetch_client import FetchResponse, Received
from kafkawire.frequent.metadata_client import MetadataRequest, MetadataResponse
from kafkawire.private.mirrors import (
    LIST_MIRRORS,
    ListedTopic,
    MirrorProblem,
    MirrorSource,
    MirrorState,
    ProblemKind,
)
from kafkawire.private.registry import ASK_REGISTRY, RegistryRequest
from kafkawire.protocol.cluster.private_call import PrivateCallRequest
from kafkawire.protocol.groups.find_coordinator import FindCoordinatorRequest
from kafkawire.protocol.records.list_offsets import ListOffsetsRequest
from kraft.client.cluster import ClusterClient, ClusterOptions
from kraft.client.connections import CONNECTION_FAILURES, Dial, dial_tcp, failure_reason
from kraft.client.errors import SecurityError, SettingsError
from kraft.process.events import Events
from kraft.server.broker.mirrors.context import OwnCredentials
from kraft.server.broker.mirrors.login import security_for
from kraft.server.transport.bug_log import BugLog
from logstore.disk.storage import StorageError
from logstore.invariants import ViolatedInvariantError
from replication.mirrors.partition_copy import FETCH_BYTES

READ_ATTEMPTS: Final = 10
"""A tiered source responds without records when its bucket takes longer than half a second."""
REQUEST_TIMEOUT: Final = 10.0
EARLIEST = -2
LATEST = -1
SMALLEST_FETCH: Final = 4096
LARGEST_FETCH: Final = 2 * FETCH_BYTES
_LONGEST_DETAIL: Final = 400
_Topic = ListOffsetsRequest.ListOffsetsTopic

SourcePartition = tuple[str, int]


class SourceError(KafkaError):
    """The source cannot be read."""

    def __init__(self, kind: ProblemKind, detail: str) -> None:
        super().__init__(ErrorCode.NETWORK_EXCEPTION, detail[:_LONGEST_DETAIL])
        self.problem = MirrorProblem(kind, self.message)


def kind_of(code: int) -> ProblemKind:
    """The problem behind an error code of the source."""
    return (
        ProblemKind.DENIED
        if ErrorCode.of(code).name.endswith("AUTHORIZATION_FAILED")
        else ProblemKind.UNREACHABLE
    )


def check(code: int, subject: str) -> None:
    """Raise SourceError for an error code of the source."""
    if code:
        raise SourceError(kind_of(code), f"the source refuses {subject}: {ErrorCode.of(code).name}")


@contextmanager
def source_errors(subject: str = "the source") -> Iterator[None]:
    """Turn the client's errors into SourceError."""
    try:
        yield
    except SourceError:
        raise
    except (SecurityError, SettingsError) as error:
        raise SourceError(ProblemKind.LOGIN, str(error)) from error
    except KafkaError as error:
        raise SourceError(kind_of(error.code), f"{subject} cannot be read: {error}") from error
    except (*CONNECTION_FAILURES, ValueError, OverflowError) as error:  # the last two for a malformed address
        raise SourceError(
            ProblemKind.UNREACHABLE, f"{subject} is unreachable: {failure_reason(error)}"
        ) from error


def in_chunks[T](items: Sequence[T], size: int) -> Iterator[Sequence[T]]:
    """Consecutive pieces of at most `size` items."""
    return (items[start : start + size] for start in range(0, len(items), size))


def records_of(result: FetchResult) -> memoryview:
    """The undecoded batches of a fetch."""
    return result.records.view if isinstance(result.records, Received) else memoryview(b"")


class FetchLimit:
    """The size of a fetch that the source's quota lets through.

    Kafka drops a whole response that exceeds the quota. So a large fetch would starve beside small fetches.
    """

    def __init__(self) -> None:
        self.max_bytes = LARGEST_FETCH

    def note(self, response: FetchResponse) -> None:
        """Shrink after a dropped response, and grow with the bytes that arrive."""
        if response.throttle_ms and not response.results:
            self.max_bytes = max(SMALLEST_FETCH, self.max_bytes // 4)
        elif self.max_bytes < LARGEST_FETCH:
            arrived = sum(len(records_of(result)) for result in response.results)
            self.max_bytes = min(LARGEST_FETCH, self.max_bytes + arrived // 8)


class SourceCluster:
    """The source. Methods raise SourceError. An empty `cluster_id` is set by the first response."""

    def __init__(
        self,
        mirror: str,
        source: MirrorSource,
        cluster_id: str,
        dial: Dial | None = None,
        credentials: OwnCredentials | None = None,
    ) -> None:
        self.cluster_id = cluster_id
        self.fetch_limit = FetchLimit()
        self._client_id = f"kraft-mirror-{mirror[:100]}"
        self._source = source
        self._credentials = credentials or OwnCredentials()
        self._dial = dial or dial_tcp
        self._client: ClusterClient | None = None
        self._asked = 0
        self._has_registry = False
        self._log_bug = BugLog(Events("broker", mirror=mirror))

    @contextmanager
    def contained(self) -> Iterator[None]:
        """Turn any exception that a response of the source causes into SourceError.

        An unexpected exception ends a broker. The next leader would get the same response and end too, so one
        odd response could stop the whole cluster. A failed disk and a violated invariant still pass.
        """
        try:
            yield
        except SourceError, StorageError, ViolatedInvariantError:
            raise
        except Exception as error:  # the root of a request to the source
            self._log_bug(error)
            detail = f"a response of the source has caused {type(error).__name__}: see the broker's log"
            raise SourceError(ProblemKind.UNREACHABLE, detail) from error

    @property
    def client(self) -> ClusterClient:
        if self._client is None:
            with source_errors():
                options = ClusterOptions(
                    self._client_id,
                    request_timeout=REQUEST_TIMEOUT,
                    security=security_for(self._source, self._credentials),
                    slow_metadata_timeout=REQUEST_TIMEOUT,
                )
                self._client = ClusterClient(self._source.bootstrap, options, self._dial)
        return self._client

    async def close(self) -> None:
        """Close all connections, for good."""
        if self._client is not None:
            await self._client.close(lambda: SourceError(ProblemKind.UNREACHABLE, "the mirror has changed"))

    async def call(self, key: ApiKey, request: object, broker_id: int | None = None) -> Any:
        """Ask one broker, or any broker."""
        if broker_id is None:
            with source_errors():
                return await self.client.call_any(key, request, REQUEST_TIMEOUT)
        with source_errors(self.name_of(broker_id)):
            connection = await self.client.connection(broker_id, "lookups")
            return await connection.call(key, request, REQUEST_TIMEOUT + connection.throttle_left)

    def name_of(self, broker_id: int) -> str:
        """A broker, for messages. A wrong advertised address is the usual reason for a failure."""
        broker = self.client.brokers.get(broker_id)
        return f"the source's broker {broker_id}" + (f" at {broker.host}:{broker.port}" if broker else "")

    async def metadata(self, topics: Iterable[str] | None) -> MetadataResponse:
        """Update the client's view. The brokers are asked in turn, since a deposed leader may name itself."""
        request = MetadataRequest(None if topics is None else tuple(topics))
        brokers = list(self.client.brokers)
        self._asked += 1
        with source_errors():
            first = brokers[self._asked % len(brokers)] if brokers else -1
            response: MetadataResponse = await self.client.call_any(ApiKey.METADATA, request, first=first)
        self.cluster_id = self.cluster_id or response.cluster_id or ""
        if response.cluster_id != self.cluster_id:
            self.client.brokers = {}
            detail = f"cluster {response.cluster_id} answers at the address of cluster {self.cluster_id}"
            raise SourceError(ProblemKind.OTHER_CLUSTER, detail)
        self.client.take_brokers(response)
        self.client.take_topics(response)
        return response

    async def coordinator_of(self, group_id: str) -> int:
        """The id of the broker that coordinates a group."""
        request = FindCoordinatorRequest(coordinator_keys=[group_id])
        for found in (await self.call(ApiKey.FIND_COORDINATOR, request)).coordinators:
            check(found.error_code, f"to name the coordinator of group {group_id!r}")
            return int(found.node_id)
        return -1

    async def offsets(
        self, partitions: Iterable[SourcePartition], timestamp: int
    ) -> dict[SourcePartition, int]:
        """The EARLIEST or LATEST offset of each partition whose known leader answers."""
        by_leader: dict[int, dict[str, _Topic]] = {}
        for name, index in partitions:
            leader = self.client.known_leader(name, index)
            if leader is not None:
                topic = by_leader.setdefault(leader.node_id, {}).setdefault(name, _Topic(name, []))
                topic.partitions.append(_Topic.ListOffsetsPartition(index, leader.epoch, timestamp))
        found: dict[SourcePartition, int] = {}

        async def ask(broker_id: int, topics: Collection[_Topic]) -> None:
            request = ListOffsetsRequest(topics=list(topics), timeout_ms=int(REQUEST_TIMEOUT * 1000))
            with suppress(SourceError):
                for topic in (await self.call(ApiKey.LIST_OFFSETS, request, broker_id)).topics:
                    good = (
                        partition
                        for partition in topic.partitions
                        if not partition.error_code and partition.offset >= 0
                    )
                    found.update(
                        {(topic.name, partition.partition_index): partition.offset for partition in good}
                    )

        await asyncio.gather(*(ask(leader, topics.values()) for leader, topics in by_leader.items()))
        return found

    async def read(self, topic: str, index: int, offset: int, max_bytes: int) -> FetchResult:
        """Fetch from the partition's known leader, without a wait for new records."""
        for _ in range(READ_ATTEMPTS):
            result = await self._read_once(topic, index, offset, max_bytes)
            if result.records.size or result.error_code or offset >= result.high_watermark:
                break
        return result

    async def _read_once(self, topic: str, index: int, offset: int, max_bytes: int) -> FetchResult:
        leader = self.client.known_leader(topic, index)
        if leader is None:
            raise SourceError(ProblemKind.UNREACHABLE, f"the source has no leader for {topic}-{index}")
        max_bytes = min(max_bytes, self.fetch_limit.max_bytes)
        partition = FetchPartition(
            topic=topic,
            partition=index,
            current_leader_epoch=leader.epoch,
            fetch_offset=offset,
            last_fetched_epoch=-1,
            log_start_offset=-1,
            max_bytes=max_bytes,
        )
        request = FetchRequest(
            replica_id=-1,
            max_wait_ms=0,
            min_bytes=0,
            max_bytes=max_bytes,
            isolation_level=0,
            session_id=0,
            session_epoch=-1,
            partitions=[partition],
            forgotten=[],
            rack_id="",
        )
        response: FetchResponse = await self.call(ApiKey.FETCH, request, leader.node_id)
        self.fetch_limit.note(response)
        if not response.results:  # a quota of the source
            raise SourceError(ProblemKind.UNREACHABLE, "the source throttles the mirror")
        return response.results[0]

    async def origins(self) -> dict[str, tuple[str, ...]]:
        """The clusters behind each topic that the source mirrors itself, if the source tells."""
        copying = MirrorState.MIRRORING, MirrorState.STOPPING
        return {topic.name: topic.origins for topic in await self._listed_topics() if topic.state in copying}

    async def is_reversing(self, mirror: str) -> bool:
        """Whether the source has begun a reversal of the mirror, and has not ended that reversal yet."""
        topics = await self._listed_topics()
        return any(topic.mirror == mirror and topic.state is MirrorState.PREPARING for topic in topics)

    async def _listed_topics(self) -> Sequence[ListedTopic]:
        with source_errors():
            try:
                request = PrivateCallRequest(LIST_MIRRORS.name, b"{}", 0)
                response = await self.client.call_any(ApiKey.PRIVATE_CALL, request, REQUEST_TIMEOUT)
            except KafkaError:  # Apache Kafka
                return ()
            return () if response.error_code else LIST_MIRRORS.decode_reply(bytes(response.reply)).topics

    async def has_registry(self) -> bool:
        """Whether the source is a kraft-node with a schema registry of its own. Needs no right."""
        if not self._has_registry:
            request = PrivateCallRequest(
                ASK_REGISTRY.name, msgspec.json.encode(RegistryRequest("GET", "/")), 0
            )
            with source_errors():
                try:
                    response = await self.client.call_any(ApiKey.PRIVATE_CALL, request, REQUEST_TIMEOUT)
                    self._has_registry = not response.error_code
                except KafkaError as error:
                    if error.code is not ErrorCode.UNSUPPORTED_VERSION:  # the answer for Apache Kafka
                        raise
        return self._has_registry
