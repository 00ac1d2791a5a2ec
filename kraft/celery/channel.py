"""kombu's channel: AMQP's methods on top of shared queues and private queues.

A queue with `auto_delete` or `exclusive` is private (`mailboxes`), unless Celery sends tasks to the queue.
Each other queue is a topic (`intake`).
"""

from __future__ import annotations

import logging
import uuid
from collections.abc import Callable, Sequence
from functools import cached_property, lru_cache, partial
from typing import Any

from amqp.exceptions import NotFound
from amqp.protocol import queue_declare_ok_t
from kombu.transport.base import to_rabbitmq_queue_arguments

from kraft.celery.consuming import ConsumingChannel
from kraft.celery.envelopes import Envelope
from kraft.celery.publishing import Publication
from kraft.celery.routing import EXCHANGE_TYPES, Binding, is_generated, is_task_queue
from kraft.sdk.errors import UsageError

_log = logging.getLogger(__name__)

_NEEDLESS_ARGUMENTS = frozenset({"x-max-priority", "x-queue-type", "x-queue-mode", "x-ha-policy"})
"""Each queue has priorities, and is stored and replicated as a topic."""


@lru_cache(1024)
def _warn_once(queue: str, argument: str) -> None:
    _log.warning("the argument %s of queue %r has no effect on this transport", argument, queue)


class _Declared(Sequence[object]):
    """AMQP's reply to a shared queue's declaration. Counts only on demand, because senders never look."""

    consumer_count = 0

    def __init__(self, queue: str, count: Callable[[], int | None]) -> None:
        self.queue, self._count = queue, count

    @cached_property
    def message_count(self) -> int:
        return self._count() or 0

    def __len__(self) -> int:
        return 3

    def __getitem__(self, index: Any) -> Any:
        return self.queue if index == 0 else (self.queue, self.message_count, self.consumer_count)[index]


class Channel(ConsumingChannel):
    """Declares queues and exchanges, and publishes. The base class consumes."""

    # -- declarations -----------------------------------------------------------------------------

    def exchange_declare(
        self,
        exchange: str = "",
        type: str = "direct",  # noqa: A002
        passive: bool = False,
        **_: object,
    ) -> None:
        """Note an exchange's type. A passive declaration finds an exchange by its bindings."""
        client, known = self._client, self._declared.exchanges
        if not passive:
            if (kind := type or "direct") not in EXCHANGE_TYPES:
                raise UsageError(f"Exchange {exchange!r} has the type {kind!r}. Use direct, topic or fanout.")
            known[exchange] = kind
        elif exchange and exchange not in known:
            kinds = {each.exchange: each.kind for each in client.call(client.stored.entries, fresh=True)}
            if exchange not in kinds:
                raise NotFound(f"NOT_FOUND - no exchange {exchange!r}")
            known[exchange] = kinds[exchange]

    def exchange_delete(self, exchange: str, **_: object) -> None:
        """Remove an exchange's bindings of shared queues."""
        self._declared.exchanges.pop(exchange, None)
        self._unbind(lambda each: each.exchange == exchange)

    def exchange_bind(self, *_: object, **__: object) -> None:
        """Refuse, as Redis's transport does."""
        raise UsageError("An exchange cannot be bound to an exchange. Bind the queues to both exchanges.")

    exchange_unbind = exchange_bind

    def prepare_queue_arguments(self, arguments: dict[str, Any], **keywords: object) -> Any:
        """Add the keywords of a `Queue` to its arguments."""
        return to_rabbitmq_queue_arguments(arguments, **keywords)

    def queue_declare(self, queue: str = "", passive: bool = False, **options: Any) -> Any:
        """Note a queue, and tell the number of its messages."""
        client, queue, size = self._client, queue or f"amq.gen-{uuid.uuid4()}", 0
        if (mailbox := self._mailbox(queue)) is not None:
            size = len(mailbox.messages)
        elif passive:
            counted = client.call(self._survey, queue, purges=False)
            if counted is None and queue not in self._declared.queues:
                raise NotFound(f"NOT_FOUND - no queue {queue!r}")
            size = counted or 0
        elif (options.get("auto_delete") or options.get("exclusive")) and not is_task_queue(queue):
            client.loop.apply(client.mailboxes.declare, queue)
        else:
            for argument in sorted((options.get("arguments") or {}).keys() - _NEEDLESS_ARGUMENTS):
                _warn_once(queue, argument)
            if is_generated(queue):  # only its topic tells senders that this queue is not private
                client.call(client.topics.of_queue, queue)
            self._declared.queues.add(queue)
            reply = _Declared(queue, partial(client.call, self._survey, queue, purges=False))
            return reply if "nowait" in options else queue_declare_ok_t(*reply)  # a `Queue` passes nowait
        return queue_declare_ok_t(queue, size, 0)

    def queue_bind(self, queue: str, exchange: str = "", routing_key: str = "", **_: object) -> None:
        """Bind a queue, for the senders of all processes."""
        if not exchange:
            return
        client = self._client
        binding = Binding(exchange, self._kind_of(exchange), routing_key or "", queue)
        if self._mailbox(queue) is not None:
            client.call(client.mailboxes.bind, binding, is_bound=True)
        else:
            client.call(client.stored.add, binding)
            self._declared.bindings.add(binding)

    def _kind_of(self, exchange: str) -> str:
        """The type of an exchange. As on Redis, an exchange that nobody knows is direct."""
        if (kind := self._declared.exchanges.get(exchange)) is not None:
            return kind
        entries = self._client.call(self._client.stored.entries, fresh=True)
        return next((each.kind for each in entries if each.exchange == exchange), "direct")

    def queue_unbind(self, queue: str, exchange: str = "", routing_key: str = "", **_: object) -> None:
        """Remove a binding."""

        def is_meant(each: Binding) -> bool:
            return (each.queue, each.exchange, each.key) == (queue, exchange, routing_key or "")

        if (mailbox := self._mailbox(queue)) is None:
            self._unbind(is_meant)
        for each in filter(is_meant, mailbox.bindings.copy() if mailbox else ()):
            self._client.call(self._client.mailboxes.bind, each, is_bound=False)

    def _unbind(self, is_meant: Callable[[Binding], bool]) -> None:
        client = self._client
        self._declared.bindings = {each for each in self._declared.bindings if not is_meant(each)}
        stored = client.call(client.stored.bindings)
        client.call(client.stored.remove, [each for each in stored if is_meant(each)])

    def list_bindings(self) -> list[tuple[str, str, str]]:
        """The queue, the exchange and the key of each shared queue's binding."""
        stored = self._client.call(self._client.stored.bindings)
        return sorted({(each.queue, each.exchange, each.key) for each in stored})

    def queue_purge(self, queue: str, **_: object) -> int:
        """Delete a queue's messages, also the delayed tasks, and return their number."""
        if (mailbox := self._mailbox(queue)) is None:
            return self._client.call(self._survey, queue, purges=True) or 0
        size = len(mailbox.messages)
        mailbox.messages.clear()
        return size

    async def _survey(self, queue: str, *, purges: bool) -> int | None:
        """Count a shared queue's tasks of all priorities; None if the queue has no topic."""
        from kraft.celery import backlog

        runtime, options = self._client.runtime, self._client.options
        topics = await backlog.topics_of(runtime, options.queue_topic(queue))
        survey = backlog.purge if purges else backlog.count
        return sum([await survey(runtime, options.namespace, each) for each in topics]) if topics else None

    def queue_delete(self, queue: str, if_empty: bool = False, **_: object) -> None:
        """Delete a queue's messages and bindings. A shared queue's topics stay."""
        client = self._client
        if (mailbox := self._mailbox(queue)) is not None:
            if not (if_empty and mailbox.messages):
                client.call(client.mailboxes.delete, queue)
        elif not (if_empty and client.call(self._survey, queue, purges=False)):
            self.queue_purge(queue)
            self._unbind(lambda each: each.queue == queue)
            self._declared.queues.discard(queue)

    def basic_consume(self, queue: str, *arguments: Any, **keywords: Any) -> str:
        """Start a consumer. A task that waits for another task has not declared its result queue."""
        client = self._client
        if queue in client.mailboxes.expected and queue not in self._declared.queues:
            self.queue_declare(queue, auto_delete=True)
        tag = super().basic_consume(queue, *arguments, **keywords)
        if queue.endswith(".dq2"):
            from kraft.celery.direct_queues import sweep

            client.in_background(partial(sweep, client.runtime, client.options, client.stored))
        return tag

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
        """Make the argument of `basic_publish`."""
        properties = {} if properties is None else properties
        properties["priority"] = priority or 0
        return Envelope(body, content_type, content_encoding, headers or {}, properties)

    def basic_publish(
        self, message: Envelope | str, exchange: str = "", routing_key: str = "", **options: Any
    ) -> None:
        """Publish a message, and wait for the cluster's acknowledgement."""
        if isinstance(message, str):  # from `celery amqp basic.publish`
            message = self.prepare_message(message, content_type="text/plain", content_encoding="utf-8")
        exchange, key, is_mandatory = exchange or "", routing_key or "", bool(options.get("mandatory"))
        value, timeout = (
            message.encode(exchange, key),
            options.get("timeout") or options.get("confirm_timeout"),
        )
        self._client.publish(
            Publication(message, value, message.schedule, exchange, key, self._declared, is_mandatory),
            timeout,
        )
