"""kombu's channel: AMQP's methods on top of shared queues and private queues.

A queue with `auto_delete` or `exclusive` is private (`mailboxes`). Each other queue is a topic (`intake`).
"""

from __future__ import annotations

import uuid
from collections.abc import Callable
from typing import Any

from amqp.exceptions import NotFound
from amqp.protocol import queue_declare_ok_t

from kraft.celery.consuming import ConsumingChannel
from kraft.celery.envelopes import Envelope
from kraft.celery.routing import EXCHANGE_TYPES, Binding
from kraft.sdk.errors import UsageError


class Channel(ConsumingChannel):
    """Declares queues and exchanges, and publishes. The base class consumes."""

    # -- declarations -----------------------------------------------------------------------------

    def exchange_declare(self, exchange: str = "", type: str = "direct", **_: object) -> None:  # noqa: A002
        """Note an exchange's type."""
        if (kind := type or "direct") not in EXCHANGE_TYPES:
            raise UsageError(f"Exchange {exchange!r} has the type {kind!r}. Use direct, topic or fanout.")
        self._declared.exchanges[exchange] = kind

    def exchange_delete(self, exchange: str, **_: object) -> None:
        """Remove an exchange's bindings of shared queues."""
        self._declared.exchanges.pop(exchange, None)
        self._unbind(lambda each: each.exchange == exchange)

    def queue_declare(self, queue: str = "", passive: bool = False, **options: object) -> Any:
        """Note a queue. Only a passive declaration counts a shared queue's tasks."""
        client, queue, size = self._client, queue or f"amq.gen-{uuid.uuid4()}", 0
        if (mailbox := self._mailbox(queue)) is not None:
            size = len(mailbox.messages)
        elif passive:
            counted = client.call(self._survey, queue, purges=False)
            if counted is None and queue not in self._declared.queues:
                raise NotFound(f"NOT_FOUND - no queue {queue!r}")
            size = counted or 0
        elif options.get("auto_delete") or options.get("exclusive"):
            client.loop.apply(client.mailboxes.declare, queue)
        else:
            self._declared.queues.add(queue)
        return queue_declare_ok_t(queue, size, 0)

    def queue_bind(self, queue: str, exchange: str = "", routing_key: str = "", **_: object) -> None:
        """Bind a queue."""
        client, kind = self._client, self._declared.exchanges.get(exchange, "direct")
        binding = Binding(exchange, kind, routing_key or "", queue)
        if exchange and self._mailbox(queue) is not None:
            client.call(client.mailboxes.bind, binding, is_bound=True)
        elif exchange:
            client.call(client.topics.store, [binding], are_bound=True)
            self._declared.bindings.add(binding)

    def queue_unbind(self, queue: str, exchange: str = "", routing_key: str = "", **_: object) -> None:
        """Remove a binding."""
        client, kind = self._client, self._declared.exchanges.get(exchange, "direct")
        binding = Binding(exchange, kind, routing_key or "", queue)
        if self._mailbox(queue) is not None:
            client.call(client.mailboxes.bind, binding, is_bound=False)
        else:
            self._unbind(lambda each: each._replace(kind=kind) == binding)

    def _unbind(self, is_meant: Callable[[Binding], bool]) -> None:
        client = self._client
        self._declared.bindings = {each for each in self._declared.bindings if not is_meant(each)}
        stored = client.call(client.topics.bindings)
        client.call(client.topics.store, filter(is_meant, stored), are_bound=False)

    def queue_purge(self, queue: str, **_: object) -> int:
        """Delete a queue's messages, also the delayed tasks, and return their number."""
        if (mailbox := self._mailbox(queue)) is None:
            return self._client.call(self._survey, queue, purges=True) or 0
        size = len(mailbox.messages)
        mailbox.messages.clear()
        return size

    async def _survey(self, queue: str, *, purges: bool) -> int | None:
        """Count a shared queue's tasks; None if the queue has no topic."""
        from kraft.celery import backlog

        client = self._client
        if not await client.topics.exists(topic := client.options.queue_topic(queue)):
            return None
        return await (backlog.purge if purges else backlog.count)(
            client.runtime, client.options.namespace, topic
        )

    def queue_delete(self, queue: str, if_empty: bool = False, **_: object) -> None:
        """Delete a queue's messages and bindings. A shared queue's topic stays."""
        client = self._client
        if if_empty and self.queue_declare(queue, passive=True).message_count:
            return
        if self._mailbox(queue) is not None:
            client.call(client.mailboxes.delete, queue)
        else:
            self.queue_purge(queue)
            self._unbind(lambda each: each.queue == queue)
            self._declared.queues.discard(queue)

    # -- publishing -------------------------------------------------------------------------------

    def prepare_message(
        self,
        body: bytes | str,
        priority: int | None = None,
        content_type: str | None = None,
        content_encoding: str | None = None,
        headers: dict[str, Any] | None = None,
        properties: dict[str, Any] | None = None,
    ) -> Envelope:
        """Make the argument of `basic_publish`. The priority travels along, and changes no order."""
        properties = {} if properties is None else properties
        properties["priority"] = priority or 0
        return Envelope(body, content_type, content_encoding, headers or {}, properties)

    def basic_publish(self, message: Envelope, exchange: str = "", routing_key: str = "", **_: Any) -> None:
        """Publish a message, and wait for the cluster's acknowledgement."""
        self._client.publish(message, exchange or "", routing_key or "", self._declared)
