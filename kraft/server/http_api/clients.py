"""The Kafka clients that a broker runs for its HTTP callers: one for each principal and address."""

import asyncio
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager
from functools import partial
from typing import TYPE_CHECKING, Final

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.frequent.metadata_client import MetadataRequest, MetadataResponse
from kraft.client.cluster import CachedTopic, ClusterClient, ClusterOptions
from kraft.client.producer import IdempotentProducer
from kraft.client.producing.lanes import ProducerOptions
from kraft.client.retries import Backoff
from kraft.server.broker.context import BrokerContext
from kraft.server.http_api.errors import RestCode, RestError, busy
from kraft.server.http_api.relay.dialing import Relay
from kraft.server.http_api.relay.serving import RelayedCaller
from kraft.server.stepping.owned_tasks import OwnedTasks

if TYPE_CHECKING:
    from kraft.sdk.runtime import ClientRuntime

CLIENT_ID: Final = "kraft-http"
PATIENCE: Final = 30.0
"""Seconds for which a request waits for a leader."""
NEW_TOPIC_SECONDS: Final = 0.5
"""Time for a topic that was just created to reach the metadata of the asked broker."""
IDLE_SECONDS: Final = 600.0
MAX_CLIENTS: Final = 512
_SPARE_PURPOSES: Final = 2
_PRODUCING: Final = ProducerOptions(
    batch_size=128 * 1024, linger=0.0, buffer_size=4 * 1024 * 1024, delivery_timeout=PATIENCE
)


class CallerClient:
    """The client of one caller. Its requests share a producer, and so share batches."""

    def __init__(self, context: BrokerContext, relay: Relay, caller: RelayedCaller) -> None:
        self.caller = caller
        options = ClusterOptions(CLIENT_ID, connect_timeout=PATIENCE, slow_metadata_timeout=PATIENCE)
        self._address = f"{context.node_id}:1"
        self._dial = partial(relay.dial, caller)
        self.cluster = ClusterClient(self._address, options, self._dial)
        self.producer = IdempotentProducer(self.cluster, _PRODUCING)
        self.producer.outbox.isolate_failures(lambda *_: None)
        self.users = 0
        self.used_at = 0.0
        self._context = context
        self._spare: list[str] = []

    async def topic(self, name: str, *, may_create: bool = False) -> CachedTopic:
        """The topic as the caller may see it. Raises one of FAILURES."""
        cluster = self.cluster
        backoff = Backoff()
        known = cluster.topics.get(name)
        current = self._context.metadata.image.topics.get(name)
        if (
            known
            and current
            and (known.topic_id, len(known.partitions)) == (current.topic_id.bytes, len(current.partitions))
        ):
            return known
        async with asyncio.timeout(PATIENCE):
            while True:
                request = MetadataRequest((name,), may_create)
                response: MetadataResponse = await cluster.call_any(
                    ApiKey.METADATA, request, first=self._context.node_id
                )
                cluster.take_brokers(response)
                if not (code := ErrorCode.of(response.topics[0].error_code)):
                    cluster.take_topics(response)
                    return cluster.topics[name]
                if code is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION and backoff.waited >= NEW_TOPIC_SECONDS:
                    raise RestError(RestCode.NO_TOPIC, f"Topic {name} not found.")
                if not code.retriable:
                    raise KafkaError(code, f"{self.caller.principal} cannot use the topic {name}")
                await backoff.pause()

    @asynccontextmanager
    async def runtime(self) -> AsyncIterator[ClientRuntime]:
        """A client of the SDK with the caller's permissions, for a block of at most PATIENCE seconds."""
        from kraft.sdk.runtime import ClientRuntime

        runtime = ClientRuntime({"bootstrap_servers": self._address, "client_id": CLIENT_ID}, dial=self._dial)
        try:
            async with asyncio.timeout(PATIENCE):
                await runtime.open()
                yield runtime
        finally:
            await runtime.close(failing=True)

    @contextmanager
    def own_connections(self) -> Iterator[str]:
        """A purpose whose connections no other request uses meanwhile, so that a wait delays nobody."""
        purpose = self._spare.pop() if self._spare else self.cluster.new_purpose("request")
        try:
            yield purpose
            if len(self._spare) < _SPARE_PURPOSES:
                self._spare.append(purpose)
        finally:
            if purpose not in self._spare:
                self.cluster.close_purpose(purpose)

    async def close(self) -> None:
        """Drop all connections at once. Leaders keep the locks of tasks."""
        reason = partial(KafkaError, ErrorCode.NETWORK_EXCEPTION, "the broker is shutting down")
        await self.cluster.close(reason)
        await self.producer.outbox.abandon(reason(), 0)
        await self.producer.close(wait=False)


def check_partition(topic: CachedTopic, partition: int) -> None:
    """Raise RestError unless the topic has the partition."""
    if partition not in range(count := len(topic.partitions)):
        reason = f"Partition {partition} not found: {topic.name} has the partitions 0 to {count - 1}."
        raise RestError(RestCode.NO_PARTITION, reason)


class CallerClients:
    """At most MAX_CLIENTS clients. The client that was idle for longest gives way."""

    def __init__(self, context: BrokerContext, relay: Relay) -> None:
        self._context = context
        self._relay = relay
        self._clients: dict[RelayedCaller, CallerClient] = {}
        self._closing = OwnedTasks()

    @contextmanager
    def of(self, caller: RelayedCaller) -> Iterator[CallerClient]:
        """Use the caller's client. Raises RestError."""
        if caller not in self._clients:
            if len(self._clients) >= MAX_CLIENTS:
                if not (idle := self._idle()):
                    raise busy(f"The broker is at its limit of {MAX_CLIENTS} callers")
                self._end(min(idle, key=lambda kept_client: kept_client.used_at))
            self._clients[caller] = CallerClient(self._context, self._relay, caller)
        client = self._clients[caller]
        client.users += 1
        try:
            yield client
        finally:
            client.users -= 1
            client.used_at = self._context.clock.monotonic()

    def _idle(self) -> list[CallerClient]:
        return [client for client in self._clients.values() if not client.users]

    def _end(self, client: CallerClient) -> None:
        self._closing.start(self._clients.pop(client.caller).close())

    async def end_idle(self) -> None:
        """Close the clients that nobody has used for IDLE_SECONDS, until cancelled."""
        while True:
            await asyncio.sleep(IDLE_SECONDS / 10)
            for client in self._idle():
                if self._context.clock.monotonic() > client.used_at + IDLE_SECONDS:
                    self._end(client)

    async def close(self) -> None:
        """Close all clients."""
        for client in list(self._clients.values()):
            self._end(client)
        await self._closing.wait()
