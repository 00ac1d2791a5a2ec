"""Creates the transport's topics at their first use, writes to them, and keeps the stored bindings."""

from __future__ import annotations

import asyncio
import logging
import secrets
from collections.abc import Iterable, Mapping
from functools import lru_cache
from typing import TYPE_CHECKING

import msgspec

from kafkawire.errors import KafkaError
from kraft.celery.options import TransportOptions
from kraft.celery.routing import Binding
from kraft.sdk.client import Client
from kraft.sdk.errors import explained
from kraft.sdk.flows.delay_format import wrapped
from kraft.sdk.outgoing import EncodedRecord
from kraft.sdk.runtime import ClientRuntime

if TYPE_CHECKING:
    from kraft.sdk.reading.table import AsyncTable

_log = logging.getLogger(__name__)

_OF_EXCHANGE = {"retention.ms": "3600000", "segment.ms": "600000"}
"""Private queues read only new records, so an hour covers a reader's outage."""
_OF_BINDINGS = {"cleanup.policy": "compact"}


class Topics:
    """The topics of one namespace. All methods run on the client's event loop."""

    def __init__(self, runtime: ClientRuntime, options: TransportOptions) -> None:
        self._runtime = runtime
        self._options = options
        self._client = Client(runtime)
        self._table: AsyncTable[bytes, bytes] | None = None
        self._opening = asyncio.Lock()

    async def exists(self, topic: str) -> bool:
        """Whether the cluster has the topic. A known topic costs no request."""
        cluster = self._runtime.cluster
        if topic not in cluster.topics:
            with explained():
                await cluster.refresh([topic])
        return topic in cluster.topics

    async def _ensure(self, topic: str, count: int | None, config: Mapping[str, str | float | bool]) -> str:
        if not await self.exists(topic):
            replicas = self._options.replicas
            await self._client.topic(topic).create(
                partitions=count, replicas=replicas, config=config, exist_ok=True
            )
        return topic

    async def of_queue(self, queue: str) -> str:
        """Create a shared queue's topic if it is missing, and return its name."""
        options = self._options
        return await self._ensure(options.queue_topic(queue), options.partitions, options.topic_config)

    async def of_exchange(self, exchange: str) -> str:
        """Create an exchange's topic if it is missing, and return its name."""
        return await self._ensure(self._options.exchange_topic(exchange), 1, _OF_EXCHANGE)

    async def send(
        self, record: EncodedRecord, *, due_ms: int = 0, task_id: str = "", confirms: bool = True
    ) -> None:
        """Write a record. A record that is not due yet waits in its delay topic, for the workers' relay."""
        runtime = self._runtime
        if due_ms and due_ms > runtime.clock_ms():
            from kraft.sdk.flows.delays import ensure_delay_topic

            await ensure_delay_topic(runtime, record.topic)
            record = wrapped(record, delayed_key(task_id), due_ms)
        if confirms:
            await runtime.sender.send(record)
        else:
            await runtime.sender.send_soon(record, _report_loss)

    async def bindings(self) -> list[Binding]:
        """The bindings that workers have stored. The first call starts to follow their topic."""
        async with self._opening:
            if (table := self._table) is not None:
                try:
                    return _bindings_in(table)
                except KafkaError:  # a table never recovers, for example from the deletion of its topic
                    self._table = None
                    await table.close()
            topic = await self._ensure(self._options.bindings_topic, 1, _OF_BINDINGS)
            self._table = await self._client.topic(topic, key=bytes).table()
            return _bindings_in(self._table)

    async def store(self, bindings: Iterable[Binding], *, are_bound: bool) -> None:
        """Add bindings to the stored bindings, or remove them."""
        stored, topic = await self.bindings(), self._options.bindings_topic
        for each in sorted(bindings):
            if (each in stored) != are_bound:
                value = b"bound" if are_bound else None
                await self.send(EncodedRecord(topic, value, msgspec.json.encode(each)))


def delayed_key(task_id: str) -> bytes:
    """The key of a delayed task. The random end keeps a retry, or a second task with that id, apart."""
    return f"{task_id}/{secrets.token_hex(8)}".encode(errors="replace")


def _bindings_in(keys: Iterable[bytes]) -> list[Binding]:
    return [binding for key in keys if (binding := _decoded(key)) is not None]


@lru_cache(4096)
def _decoded(key: bytes) -> Binding | None:
    try:
        return msgspec.json.decode(key, type=Binding)
    except msgspec.DecodeError:
        return None


def _report_loss(error: KafkaError) -> None:
    _log.warning("a message that was published without confirmation may be lost: %s", error)
