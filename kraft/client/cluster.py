"""A client's view of a cluster: brokers, partition leaders and connections.

A client can outlive its cluster, as a web process outlives `kraft-node dev`. Nothing that the client has
learnt from one cluster is valid in the next, so a new connection is used only after its broker has shown
which cluster it belongs to. If that is another cluster:

- At a bootstrap address, the cluster was replaced. The client drops its metadata and connections, counts the
  replacement in `replacements`, and calls `on_replaced`. Producers, consumers and caches drop their state
  then.
- At any other address, or while the known cluster still answers, the broker counts as unreachable: its
  address may have been recycled. If the known cluster is gone, the client comes to the bootstrap addresses
  by itself.
"""

import asyncio
import logging
import math
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from types import TracebackType
from typing import Any, NamedTuple, Self

import msgspec

from kafkawire.apis import DECLARED_APIS, ApiKey, Effect
from kafkawire.errors import ErrorCode, KafkaError, error_name
from kafkawire.frequent.metadata_client import (
    MetadataRequest,
    MetadataResponse,
    PartitionMetadata,
    TopicMetadata,
)
from kraft.client.broker_order import BrokerOrder
from kraft.client.connection_pool import ConnectionPool
from kraft.client.connections import (
    CONNECTION_FAILURES,
    Connection,
    Dial,
    DisconnectedError,
    dial_tcp,
    failure_reason,
    open_connection,
    silence,
)
from kraft.client.errors import REPLACED, LoginDelayError
from kraft.client.events import BROKERS, ClientEvents
from kraft.client.reachability import Address, Reachability
from kraft.client.retries import FIRST_BACKOFF as FIRST_BACKOFF  # noqa: PLC0414
from kraft.client.retries import LAST_BACKOFF as LAST_BACKOFF  # noqa: PLC0414
from kraft.client.retries import RATE_LIMITED_LOGINS, RetryPolicy, may_read_again
from kraft.client.retries import Backoff as Backoff  # noqa: PLC0414
from kraft.client.security.options import PLAINTEXT, Security

_LOOKUPS = frozenset({ApiKey.METADATA, ApiKey.FIND_COORDINATOR, ApiKey.INIT_PRODUCER_ID})
"""Requests of `call_any` that share the producers' connections. Admin requests may block for seconds."""
_BESIDE_THROTTLED = "beside-throttled"
"""The purpose of the connections for short requests, while the usual connection waits for its quota."""
_SIGN_OF_LIFE = 10.0
"""Seconds for which a response on an open connection shows that the known cluster lives.

An open connection alone shows nothing, since a machine that loses its power closes no connection.
"""


class Broker(NamedTuple):
    """A broker as clients reach it."""

    node_id: int
    host: str
    port: int
    rack: str | None = None


class Leader(NamedTuple):
    """The leader of a partition and its leader epoch."""

    node_id: int
    epoch: int


class Partition(msgspec.Struct, frozen=True):
    """One partition as the metadata describes it; `leader` is -1 while it has none."""

    index: int
    leader: int
    leader_epoch: int
    replicas: tuple[int, ...]
    isr: tuple[int, ...]
    offline: tuple[int, ...]


class CachedTopic(msgspec.Struct, frozen=True):
    """A topic and its partitions by index. `topic_id` changes when the topic is recreated."""

    name: str
    internal: bool
    partitions: tuple[Partition, ...]
    topic_id: bytes = bytes(16)


def _usual_retries() -> RetryPolicy:
    """The default policy, from this module's constants. Simulations lengthen those constants."""
    return RetryPolicy(FIRST_BACKOFF, LAST_BACKOFF)


class ClusterOptions(msgspec.Struct, frozen=True):
    """A client's id, its security, and its timeouts in seconds.

    After `stall_check` without a response from a coordinator, the client checks whether the coordinator has
    moved. If no broker responds within `metadata_timeout`, the silent brokers are asked again for
    `slow_metadata_timeout`, unless that is None.

    A connection that was idle for `max_idle` is replaced, because a firewall may have dropped it silently.
    A `max_idle` of 0 or less keeps all connections.

    `retry` paces the attempts of a request, and `reconnect` the attempts to connect to one address. With
    `logs_events`, the client logs lost brokers, changes of groups, and retries.
    """

    client_id: str = "kraft"
    connect_timeout: float = 3.0
    metadata_timeout: float = 1.0
    request_timeout: float = 30.0
    stall_check: float = 1.0
    security: Security = PLAINTEXT
    slow_metadata_timeout: float | None = None
    max_idle: float = 540.0
    retry: RetryPolicy = msgspec.field(default_factory=_usual_retries)
    reconnect: RetryPolicy = msgspec.field(default_factory=_usual_retries)
    logs_events: bool = False

    def retry_for(self, cause: object) -> RetryPolicy:
        """The policy after an error. Settings do not prolong the wait for the previous transaction."""
        return _usual_retries() if cause is ErrorCode.CONCURRENT_TRANSACTIONS else self.retry


def parse_bootstrap(text: str) -> tuple[tuple[str, int], ...]:
    """Parse `host:port,host:port`; ValueError names the invalid address."""
    addresses = []
    for item in text.split(","):
        host, colon, port = item.strip().rpartition(":")
        if not colon or not host or not port.isascii() or not port.isdigit() or not 0 < int(port) < 65536:
            raise ValueError(f"{item.strip() or text!r} is not host:port")
        addresses.append((host.strip("[]"), int(port)))
    return tuple(addresses)


class NoMetadataError(DisconnectedError):
    """A broker has responded without describing its cluster, as while the broker starts."""


class _RebootstrapError(NoMetadataError):
    """A broker or a proxy has asked the client to start again from its bootstrap addresses (KIP-1102)."""


class ClusterClient:
    """Metadata and connections, shared by producer, consumer and admin; an async context manager."""

    def __init__(self, bootstrap: str, options: ClusterOptions | None = None, dial: Dial = dial_tcp) -> None:
        self.options = options or ClusterOptions()
        self.brokers: dict[int, Broker] = {}
        self.topics: dict[str, CachedTopic] = {}
        self.controller_id = -1
        self.cluster_id: str | None = None
        self.replacements = 0
        """How often the client has found another cluster in place of the cluster that it knew."""
        self.on_replaced: list[Callable[[], object]] = []
        """Called after each replacement, before any request goes to the new cluster."""
        self._metadata_id: str | None = None
        self.events = ClientEvents(self.options.client_id, is_logged=lambda: self.options.logs_events)
        self.reachability = Reachability(self.events)
        self._refused: dict[str, ErrorCode] = {}
        self._dial = dial
        self._seeds: Sequence[tuple[str, int]] = parse_bootstrap(bootstrap)
        self._wanted: set[str] = set()
        self._pool = ConnectionPool()
        self._refreshing: asyncio.Task[None] | None = None
        self._order = BrokerOrder(self.call)
        self._purposes = 0
        self._refusal: Callable[[], KafkaError] | None = None
        self.refreshed_at = -math.inf
        """The loop's time of the last successful `refresh`."""

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        await self.close()

    async def close(self, refusal: Callable[[], KafkaError] | None = None) -> None:
        """Close all connections and cancel pending work.

        Later calls raise `refusal()`. Without `refusal`, later calls reconnect.
        """
        self._refusal = refusal
        tasks = [*self._pool.opening.values(), *([self._refreshing] if self._refreshing else [])]
        tasks += self._order.checks.values()
        for task in tasks:
            task.cancel()
        try:
            await asyncio.gather(*tasks, return_exceptions=True)
            # A gather of finished tasks returns before their callbacks have run.
            if self._pool.opening:
                await asyncio.sleep(0)
        finally:
            closed = self._pool.close_connections()
        await asyncio.gather(
            *(connection.renewal for connection in closed if connection.renewal), return_exceptions=True
        )

    def _refuse_if_closed(self) -> None:
        if self._refusal is not None:
            raise self._refusal() from None

    async def _shared[T](self, task: asyncio.Task[T]) -> T:
        """Await a task that other callers await too."""
        if not task.done():
            await asyncio.wait([task])
        self._refuse_if_closed()
        return task.result()

    async def call(self, node_id: int, key: ApiKey, request: Any, timeout: float | None = None) -> Any:
        """Send a request to one broker; raises one of CONNECTION_FAILURES."""
        connection = self.connected(node_id) or await self.connection(node_id)
        if connection.throttle_left:
            connection = await self.connection(node_id, _BESIDE_THROTTLED)
        limit = self.options.request_timeout if timeout is None else timeout
        return await connection.call(key, request, limit + connection.throttle_left)

    def twin(self) -> ClusterClient:
        """Make a view of the same cluster with connections of its own, for another thread."""
        options = msgspec.structs.replace(self.options, logs_events=False)
        twin = ClusterClient(",".join(f"{host}:{port}" for host, port in self._seeds), options, self._dial)
        twin.brokers = self.brokers.copy()
        return twin

    @property
    def identity(self) -> tuple[str, str | None] | None:
        """A value that differs between two clusters, also with one cluster id. None before any metadata."""
        return None if self.cluster_id is None else (self.cluster_id, self._metadata_id)

    def succeed(self, former: ClusterClient) -> None:
        """Expect the cluster that `former` knew, so that a replacement between the two clients is noticed."""
        self.cluster_id = former.cluster_id
        self._metadata_id = former._metadata_id

    def new_purpose(self, name: str) -> str:
        """Make a unique purpose, which gives its caller dedicated connections (see `connection`)."""
        self._purposes += 1
        return f"{name}-{self._purposes}"

    def close_purpose(self, purpose: str) -> None:
        """Close all connections of a purpose."""
        self._pool.close_purpose(purpose)

    async def call_any(
        self, key: ApiKey, request: Any, timeout: float | None = None, *, first: int = -1
    ) -> Any:
        """Try the brokers in turn, beginning with `first`; raises DisconnectedError with the last failure."""
        usual = self.options.metadata_timeout if timeout is None else timeout
        slow = self.options.slow_metadata_timeout if timeout is None else None
        failure: BaseException = DisconnectedError("no broker is known")
        attempts = [(address, usual) for address in self._addresses(first)]
        reasons: dict[str, str] = {}
        is_repeated = False
        has_rebootstrapped = False
        while attempts:
            address, limit = attempts.pop(0)
            connection = None
            throttle = 0.0
            try:
                connection = await self._connect(*address, "" if key in _LOOKUPS else "admin")
                if connection.throttle_left and (key in _LOOKUPS or timeout is None):
                    connection = await self._connect(*address, _BESIDE_THROTTLED)
                    throttle = connection.throttle_left
                response = await connection.call(key, request, limit + throttle)
                if key is ApiKey.METADATA:
                    _check_metadata(response, needs_brokers=self.reachability.has_known_brokers)
            except CONNECTION_FAILURES as error:
                failure = error
                reasons[f"{address[0]}:{address[1]}"] = failure_reason(error)
                if isinstance(error, _RebootstrapError) and not has_rebootstrapped:
                    has_rebootstrapped = True
                    self._rebootstrap(address)
                    attempts = [(seed, usual) for seed in self._seeds]
                elif connection is not None and not is_repeated and _may_repeat(key, connection):
                    is_repeated = True
                    attempts.insert(0, (address, limit))
                else:
                    self._order.unreachable.add(address)
                    if connection is not None and isinstance(error, TimeoutError) and slow and slow > limit:
                        attempts.append((address, slow))
            else:
                self._order.answered(address, self.brokers.values() if connection.is_open else ())
                return response
        self._refuse_if_closed()
        raise silence([f"{host}:{port}" for host, port in self._seeds], reasons) from failure

    def _addresses(self, first: int) -> list[Address]:
        """The addresses for `call_any`. An address comes last during its pause after a failure."""
        addresses = self._order.addresses(self.brokers.values(), self._seeds, first)
        now = asyncio.get_running_loop().time()
        return sorted(addresses, key=lambda address: self.reachability.pause_left(address, now))

    def _rebootstrap(self, source: Address) -> None:
        text = "%s:%d asks the client to start again from its bootstrap servers"
        self.events.log(BROKERS, logging.INFO, text, *source)
        self.brokers = {}
        self._pool.close_connections()

    async def connection(self, node_id: int, purpose: str = "") -> Connection:
        """Connect to a broker, or reuse the open connection. Each `purpose` has its own connection.

        During the pause after a failed attempt, the call fails at once, so that the caller can turn to the
        broker's successor.
        """
        broker = self.brokers.get(node_id)
        if broker is None:
            raise DisconnectedError(f"broker {node_id} is not known")
        loss = self.reachability.lost.get((broker.host, broker.port))
        if loss is not None and isinstance(loss.failure, OSError) and not self.connected(node_id, purpose):
            self._refuse_if_closed()
            if loss.backoff.left(asyncio.get_running_loop().time()):
                raise DisconnectedError(failure_reason(loss.failure)) from loss.failure
        replacements = self.replacements
        connection = await self._connect(broker.host, broker.port, purpose)
        if self.replacements != replacements:  # the caller has made its request for the former cluster
            raise DisconnectedError(REPLACED)
        return connection

    def open_connections(self, broker: Broker | None = None) -> int:
        """The number of open connections, to one broker or to all."""
        return self._pool.count(None if broker is None else (broker.host, broker.port))

    def descriptors(self) -> list[int]:
        """The file descriptors of the open connections."""
        return self._pool.descriptors()

    def connected(self, node_id: int, purpose: str = "") -> Connection | None:
        """The open connection to a broker for a purpose, or None."""
        broker = self.brokers.get(node_id)
        if broker is None:
            return None
        return self._pool.reusable((broker.host, broker.port, purpose), self.options.max_idle)

    async def _connect(self, host: str, port: int, purpose: str) -> Connection:
        key = (host, port, purpose)
        options = self.options
        if (connection := self._pool.reusable(key, options.max_idle)) is not None:
            return connection
        self._refuse_if_closed()
        opening = self._pool.opening.get(key)
        if opening is None:
            opening = asyncio.create_task(self._open((host, port)))
            self._pool.add(key, opening)
        return await self._shared(opening)

    async def _open(self, address: Address) -> Connection:
        """Connect when the address's pause is over, and record the outcome."""
        now = asyncio.get_running_loop().time
        options = self.options
        if pause := self.reachability.pause_left(address, now()):
            await asyncio.sleep(pause)
        try:
            connection = await self._log_in(address)
            await self._check_cluster(connection, address)
        except (KafkaError, *CONNECTION_FAILURES) as failure:
            self.reachability.failed(address, failure, options.reconnect, now())
            raise
        self.reachability.connected(address, now())
        return connection

    async def _log_in(self, address: Address) -> Connection:
        """Open a connection. A broker that puts off the login gets `request_timeout` to admit it."""
        now = asyncio.get_running_loop().time
        options = self.options
        timeout = options.connect_timeout
        deadline = now() + options.request_timeout
        connect = partial(open_connection, self._dial, *address, options.client_id, timeout, options.security)
        backoff = Backoff(RATE_LIMITED_LOGINS)
        while True:
            try:
                return await self._pool.open(address, timeout, connect)
            except LoginDelayError as refusal:
                if now() >= deadline:
                    raise
                self.events.retry(ApiKey.SASL_AUTHENTICATE, f"{address[0]}:{address[1]}", refusal, backoff)
            await backoff.pause(options.reconnect.first, until=deadline)

    async def _check_cluster(self, connection: Connection, address: Address) -> None:
        """Compare the cluster of a new connection with the known cluster. A failure closes the connection."""
        try:
            is_other = await self._is_other_cluster(connection)
        except BaseException:
            connection.close()
            raise
        if is_other:
            recently = asyncio.get_running_loop().time() - _SIGN_OF_LIFE
            if address not in self._seeds or self._pool.has_answered_since(recently):
                connection.close()
                raise DisconnectedError("the broker belongs to another cluster")
            self._forget_cluster()
        self._metadata_id = connection.metadata_id or self._metadata_id

    async def _is_other_cluster(self, connection: Connection) -> bool:
        """Whether a broker belongs to another cluster than the known cluster.

        kraft-node names its metadata log in the handshake. That id also tells apart two clusters with the
        same cluster id. Any other broker is asked for its cluster id. The request is saved while another
        connection is open, since the known cluster is then still there.
        """
        if connection.metadata_id is not None and self._metadata_id is not None:
            return connection.metadata_id != self._metadata_id
        if self.cluster_id is None or self._pool.count() or not connection.supports(ApiKey.METADATA):
            return False
        response = await connection.call(ApiKey.METADATA, MetadataRequest(()), self.options.request_timeout)
        return self._names_other_cluster(response)

    def _names_other_cluster(self, response: MetadataResponse) -> bool:
        return bool(self.cluster_id and response.cluster_id and response.cluster_id != self.cluster_id)

    def _forget_cluster(self) -> None:
        """Drop everything that the client has learnt from the former cluster."""
        text = "%s: the client drops its metadata, producer id, positions and schema ids"
        self.events.log(BROKERS, logging.WARNING, text, REPLACED)
        self.replacements += 1
        self.cluster_id = None
        self._metadata_id = None
        self.brokers = {}
        self.controller_id = -1
        self.topics.clear()
        self._refused.clear()
        self._order.unreachable.clear()
        self.reachability.lost.clear()
        self._pool.close_connections()
        for observer in self.on_replaced:
            observer()

    async def refresh(self, topics: Iterable[str] = ()) -> None:
        """Fetch metadata of `topics` and of all topics requested earlier.

        Concurrent callers share a request.
        """
        missing = set(topics) - self._wanted
        self._wanted |= missing
        if self._refreshing is not None and missing:
            await self._shared(self._refreshing)
        if self._refreshing is None:
            self._refreshing = asyncio.create_task(self._refresh())
            self._refreshing.add_done_callback(self._refreshed)
        await self._shared(self._refreshing)

    def _refreshed(self, task: asyncio.Task[None]) -> None:
        self._refreshing = None
        if not task.cancelled():
            task.exception()

    async def _refresh(self) -> None:
        self.take_topics(await self.metadata(sorted(self._wanted)))

    def take_topics(self, response: MetadataResponse) -> None:
        """Update `topics` from a response."""
        self.refreshed_at = asyncio.get_running_loop().time()
        for topic in response.topics:
            if topic.name is None:
                continue
            code = ErrorCode.of(topic.error_code)
            self._refused.pop(topic.name, None)
            if code is ErrorCode.NONE:
                described = _topic(topic)
                self.topics[described.name] = _newer(self.topics.get(described.name), described)
            elif code is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
                self.topics.pop(topic.name, None)
            elif not may_read_again(code):
                self._refused[topic.name] = code

    def check_topics(self, topics: Iterable[str]) -> None:
        """Raise KafkaError for an unknown topic that the cluster refuses, as when an ACL denies it."""
        for topic in topics:
            if topic in self._refused and topic not in self.topics:
                raise KafkaError(self._refused[topic], f"the cluster refuses topic {topic!r}")

    async def metadata(self, topics: Sequence[str] | None) -> MetadataResponse:
        """Request metadata of `topics` (None: all topics) and update the list of brokers."""
        request = MetadataRequest(None if topics is None else tuple(topics))
        response: MetadataResponse = await self.call_any(ApiKey.METADATA, request)
        self.take_brokers(response)
        return response

    def take_brokers(self, response: MetadataResponse) -> None:
        """Replace `brokers` by the brokers of a response."""
        if self._names_other_cluster(response):  # as behind a proxy, which keeps its connections open
            self._forget_cluster()
        self.brokers = {b.node_id: Broker(b.node_id, b.host, b.port, b.rack) for b in response.brokers}
        self.reachability.take_brokers(
            {(broker.host, broker.port): broker.node_id for broker in response.brokers}
        )
        self.controller_id = response.controller_id
        self.cluster_id = response.cluster_id

    def known_leader(self, topic: str, partition: int) -> Leader | None:
        """The partition's leader according to the cached metadata."""
        known = self.topics.get(topic)
        if known is None or not 0 <= partition < len(known.partitions):
            return None
        described = known.partitions[partition]
        if described.leader < 0 or described.leader not in self.brokers:
            return None
        return Leader(described.leader, described.leader_epoch)

    async def leader(self, topic: str, partition: int, *, not_before: Leader | None = None) -> Leader:
        """Wait until the partition has a leader, and return the leader.

        `not_before` is a leader that has failed: if the cache still names it, the metadata are refreshed
        first.
        """
        leader = self.known_leader(topic, partition)
        backoff = Backoff(self.options.retry)
        while leader is None or leader == not_before:
            cause: int | OSError = ErrorCode.LEADER_NOT_AVAILABLE
            try:
                await self.refresh([topic])
            except CONNECTION_FAILURES as failure:
                leader = None
                cause = failure
            else:
                leader = self.known_leader(topic, partition)
            not_before = None
            if leader is None:
                self.events.retry(ApiKey.METADATA, f"{topic}-{partition}", cause, backoff)
                await backoff.pause()
        return leader

    async def partition_count(self, topic: str, timeout: float = 30.0) -> int:
        """The number of a topic's partitions; KafkaError(UNKNOWN_TOPIC_OR_PARTITION) after `timeout`."""
        backoff = Backoff(self.options.retry)
        loop = asyncio.get_running_loop()
        deadline = loop.time() + timeout
        while topic not in self.topics:
            await self.refresh([topic])
            if topic not in self.topics:
                self.check_topics([topic])
                if loop.time() > deadline:
                    raise KafkaError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, topic)
                await backoff.pause(until=deadline)
        return len(self.topics[topic].partitions)


def _check_metadata(response: MetadataResponse, *, needs_brokers: bool) -> None:
    """Raise NoMetadataError for a response that describes no cluster.

    A listener that no broker advertises never lists brokers, and still serves admin requests.
    """
    if response.error_code == ErrorCode.REBOOTSTRAP_REQUIRED:
        raise _RebootstrapError(error_name(response.error_code))
    if response.error_code:
        raise NoMetadataError(error_name(response.error_code))
    if needs_brokers and not response.brokers:
        raise NoMetadataError("the metadata lists no broker")


def _may_repeat(key: ApiKey, connection: Connection) -> bool:
    """Whether a failed request gets a second attempt at the same broker."""
    if key in _LOOKUPS and connection.throttle_left:
        return True  # the request was sent just before the throttle began
    return connection.was_dropped and (key in _LOOKUPS or DECLARED_APIS[key].effect is Effect.READS)


def _topic(topic: TopicMetadata) -> CachedTopic:
    partitions = sorted(map(_partition, topic.partitions), key=lambda partition: partition.index)
    return CachedTopic(topic.name or "", topic.internal, tuple(partitions), topic.topic_id)


def _partition(metadata: PartitionMetadata) -> Partition:
    return Partition(
        metadata.partition,
        metadata.leader,
        metadata.leader_epoch,
        metadata.replicas,
        metadata.isr,
        metadata.offline,
    )


def describe_topics(response: MetadataResponse) -> list[CachedTopic]:
    """The topics of a Metadata response that have no error, by name."""
    return sorted((_topic(t) for t in response.topics if not t.error_code), key=lambda topic: topic.name)


def _newer(known: CachedTopic | None, described: CachedTopic) -> CachedTopic:
    """Merge new metadata of a topic, keeping each partition's highest leader epoch.

    The responding broker may lag behind others. A recreated topic replaces the old topic entirely. Without
    topic ids, a lower epoch may belong to a recreated topic, so the response counts.
    """
    if known is None or known.topic_id != described.topic_id or not any(described.topic_id):
        return described
    before = {partition.index: partition for partition in known.partitions}
    partitions = tuple(
        before[partition.index]
        if partition.index in before and before[partition.index].leader_epoch > partition.leader_epoch
        else partition
        for partition in described.partitions
    )
    return CachedTopic(described.name, described.internal, partitions, described.topic_id)
