"""Creates the transport's topics at their first use, and writes to them."""

import logging
import secrets
from collections.abc import Mapping
from functools import partial

from kafkawire.errors import KafkaError
from kraft.celery.options import TransportOptions
from kraft.celery.sizes import SizeLimits
from kraft.client.cluster import describe_topics
from kraft.sdk.client import Client
from kraft.sdk.errors import explained
from kraft.sdk.flows.delay_format import wrapped
from kraft.sdk.flows.side_topics import size_of
from kraft.sdk.optional_configs import create_with_fallbacks
from kraft.sdk.outgoing import EncodedRecord
from kraft.sdk.queues.task_topics import create_task_topic
from kraft.sdk.runtime import ClientRuntime

_log = logging.getLogger(__name__)

_OF_EXCHANGE = {"retention.ms": "3600000", "segment.ms": "600000"}
"""Private queues read only new records, so an hour covers a reader's outage."""
_OF_REPLIES = {"retention.ms": "86400000", "retention.bytes": str(1 << 30), "segment.bytes": str(1 << 27)}
"""A client without a connection fetches its results later. A day is Celery's default of `result_expires`."""
_OF_BINDINGS = {"cleanup.policy": "compact", "segment.ms": "3600000"}


class Topics:
    """The topics of one namespace. All methods run on the client's event loop."""

    def __init__(self, runtime: ClientRuntime, options: TransportOptions) -> None:
        self._runtime = runtime
        self._options = options
        self.sizes = SizeLimits(runtime, options)

    async def exists(self, topic: str) -> bool:
        """Whether the cluster has the topic. A known topic costs no request."""
        cluster = self._runtime.cluster
        if topic not in cluster.topics:
            with explained():
                # A refresh would ask for a missing topic again with each later refresh.
                if describe_topics(await cluster.metadata([topic])):
                    await cluster.refresh([topic])
        return topic in cluster.topics

    async def _ensure(self, topic: str, config: Mapping[str, str]) -> str:
        self._runtime.lookup.creators[topic] = partial(self._ensure, topic, config)
        if not await self.exists(topic):
            new = Client(self._runtime).topic(topic)
            create = partial(new.create, partitions=1, replicas=self._options.replicas, exist_ok=True)
            await create_with_fallbacks(topic, lambda tried_config: create(config=tried_config), config)
        return topic

    async def of_queue(self, queue: str) -> str:
        """Create a shared queue's topic if it is missing, and return its name."""
        options = self._options
        topic = options.queue_topic(queue)
        self._runtime.lookup.creators[topic] = partial(self.of_queue, queue)
        if not await self.exists(topic):
            limit = {"max.message.bytes": self.sizes.of_tasks} if self.sizes.of_tasks else {}
            await create_task_topic(
                self._runtime,
                topic,
                partitions=options.partitions,
                replicas=options.replicas,
                config={**options.topic_config, **limit},
            )
        return topic

    async def of_exchange(self, exchange: str) -> str:
        """Create an exchange's topic if it is missing, and return its name."""
        config = {
            **(_OF_EXCHANGE if exchange else _OF_REPLIES),
            "max.message.bytes": str(self.sizes.of_private),
        }
        return await self._ensure(self._options.exchange_topic(exchange), config)

    async def of_bindings(self) -> str:
        """Create the topic of the bindings if it is missing, and return its name."""
        return await self._ensure(self._options.bindings_topic, _OF_BINDINGS)

    async def send(
        self, record: EncodedRecord, *, due_ms: int = 0, task_id: str = "", confirms: bool = True
    ) -> None:
        """Write a record. A record that is not due yet waits in its delay topic, for the workers' relay."""
        runtime = self._runtime
        if due_ms and due_ms > runtime.clock_ms():
            from kraft.sdk.flows.delays import ensure_delay_topic

            await ensure_delay_topic(runtime, record.topic, size=size_of(record))
            record = wrapped(record, delayed_key(task_id), due_ms)
        if confirms:
            await runtime.sender.send(record)
        else:
            await runtime.sender.send_soon(record, _report_loss)


def delayed_key(task_id: str) -> bytes:
    """The key of a delayed task. The random end keeps a retry, or a second task with that id, apart."""
    return f"{task_id}/{secrets.token_hex(8)}".encode(errors="replace")


def _report_loss(error: KafkaError) -> None:
    _log.warning("a message that was published without confirmation may be lost: %s", error)
