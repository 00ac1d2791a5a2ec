"""kombu's channel: AMQP's methods on top of shared queues and private queues.

A queue with `auto_delete` or `exclusive` is private (`mailboxes`), unless Celery sends tasks to the queue.
Each other queue is a topic (`intake`).
"""

import logging
import uuid
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import cached_property, lru_cache, partial
from typing import Any

from amqp.exceptions import NotFound
from amqp.protocol import queue_declare_ok_t
from kombu.transport.base import to_rabbitmq_queue_arguments

from kraft.celery import backlog, direct_queues
from kraft.celery.bindings import Mark
from kraft.celery.consuming import ConsumingChannel
from kraft.celery.envelopes import Envelope
from kraft.celery.expiry import Expiry
from kraft.celery.publishing import Publication
from kraft.celery.routing import (
    EXCHANGE_TYPES,
    Binding,
    ends_with_its_process,
    is_generated,
    is_result_queue,
    is_task_queue,
)
from kraft.client.errors import SecurityError
from kraft.sdk.errors import UsageError

_log = logging.getLogger(__name__)

_NEEDLESS_ARGUMENTS = frozenset({"x-max-priority", "x-queue-type", "x-queue-mode", "x-ha-policy"})
"""Each queue has priorities, and is stored and replicated as a topic."""


@lru_cache(1024)
def _warn_once(text: str) -> None:
    _log.warning("%s", text)


def _warn_of_arguments(queue: str, arguments: dict[str, Any]) -> None:
    for argument in sorted(arguments.keys() - _NEEDLESS_ARGUMENTS - {"x-expires"}):
        _warn_once(f"the argument {argument} of queue {queue!r} has no effect on this transport")


def _expires_in_worker(message: Envelope) -> bool:
    """Celery adds `expiration` to a task with `expires`. Protocol 1 has `expires` only in the body."""
    return bool(message.headers.get("expires")) if "task" in message.headers else message.task is not None


def _warn_of_delivery(message: Envelope, *, is_immediate: bool) -> None:
    if "expiration" in message.properties and not _expires_in_worker(message):
        _warn_once("the argument expiration has no effect on this transport: expired messages are delivered")
    if is_immediate:
        _warn_once("the argument immediate has no effect on this transport: messages wait for a consumer")


class _Declared(Sequence[object]):
    """AMQP's reply to a shared queue's declaration. Counts only on demand, because senders never look."""

    consumer_count = 0

    def __init__(self, queue: str, count: Callable[[], int | None]) -> None:
        self.queue = queue
        self._count = count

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

    def exchange_declare(self, exchange: str = "", type: str = "direct", **options: object) -> None:  # noqa: A002
        """Note an exchange's type. A passive declaration keeps the type of a known exchange."""
        if (kind := type or "direct") not in EXCHANGE_TYPES:
            raise UsageError(f"Exchange {exchange!r} has the type {kind!r}. Use direct, topic or fanout.")
        self._declared.exchanges[exchange] = self._kind_of(exchange, kind) if options.get("passive") else kind

    def exchange_delete(self, exchange: str, **_: object) -> None:
        """Remove an exchange's bindings of shared queues."""
        self._declared.exchanges.pop(exchange, None)
        self._unbind(lambda binding: binding.exchange == exchange)

    def exchange_bind(self, *_: object, **__: object) -> None:
        """Refuse, as Redis's transport does."""
        raise UsageError("An exchange cannot be bound to an exchange. Bind the queues to both exchanges.")

    exchange_unbind = exchange_bind

    def prepare_queue_arguments(self, arguments: dict[str, Any], **keywords: object) -> Any:
        """Add the keywords of a `Queue` to its arguments."""
        return to_rabbitmq_queue_arguments(arguments, **keywords)

    def queue_declare(self, queue: str = "", passive: bool = False, **options: Any) -> Any:
        """Note a queue, and tell the number of its messages."""
        client = self._client
        queue = queue or f"amq.gen-{uuid.uuid4()}"
        size = 0
        is_temporary = options.get("auto_delete") or options.get("exclusive") or ends_with_its_process(queue)
        if (mailbox := self._mailbox(queue)) is not None:
            size = len(mailbox.messages)
        elif passive:
            counted = client.call(self._survey, queue, purges=False)
            if counted is None and queue not in self._declared.queues:
                raise NotFound(f"NOT_FOUND - no queue {queue!r}")
            size = counted or 0
        elif is_temporary and not is_task_queue(queue):
            client.loop.apply(client.mailboxes.declare, queue)
            if not (queue.endswith(".pidbox") or queue.startswith("celeryev.")):  # Celery sets a TTL there
                _warn_of_arguments(queue, options.get("arguments") or {})
        else:
            self._take_arguments(queue, options.get("arguments") or {})
            if is_generated(queue):  # only its topic tells senders that this queue is not private
                client.call(client.topics.of_queue, queue)
            self._declared.queues.add(queue)
            reply = _Declared(queue, partial(client.call, self._survey, queue, purges=False))
            return reply if "nowait" in options else queue_declare_ok_t(*reply)  # a `Queue` passes nowait
        return queue_declare_ok_t(queue, size, 0)

    def _take_arguments(self, queue: str, arguments: dict[str, Any]) -> None:
        client = self._client
        ms = 0
        with suppress(KeyError, TypeError, ValueError):
            ms = int(arguments["x-expires"])
        if ms <= 0:
            client.expiries.pop(queue, None)
        elif queue not in client.expiries or client.expiries[queue].ms != ms:
            client.expiries[queue] = Expiry(client.runtime, client.options, client.stored, queue, ms)
        _warn_of_arguments(queue, arguments)

    def queue_bind(self, queue: str, exchange: str = "", routing_key: str = "", **_: object) -> None:
        """Bind a queue, for the senders of all processes."""
        if not exchange:
            return
        client = self._client
        binding = Binding(exchange, self._kind_of(exchange, "direct"), routing_key or "", queue)
        if self._mailbox(queue) is not None:
            client.call(client.mailboxes.bind, binding, is_bound=True)
        else:
            self._store(binding)
            self._declared.bindings.add(binding)

    def _store(self, entry: Binding | Mark) -> None:
        """Tell other processes of an entry. A process that may only use its queue's topic goes on."""
        try:
            self._client.call(self._client.stored.add, entry)
        except SecurityError as error:
            _warn_once(f"other processes are not notified of queue {entry.queue!r}: {error}")

    def _kind_of(self, exchange: str, default: str) -> str:
        """The type of an exchange, or `default` for an exchange that nobody knows."""
        if (kind := self._declared.exchanges.get(exchange)) is not None:
            return kind
        entries = self._client.call(self._client.stored.entries, fresh=True)
        return next((entry.kind for entry in entries if entry.exchange == exchange), default)

    def queue_unbind(self, queue: str, exchange: str = "", routing_key: str = "", **_: object) -> None:
        """Remove a binding."""

        def is_meant(binding: Binding) -> bool:
            return (binding.queue, binding.exchange, binding.key) == (queue, exchange, routing_key or "")

        if (mailbox := self._mailbox(queue)) is None:
            self._unbind(is_meant)
        for binding in filter(is_meant, mailbox.bindings.copy() if mailbox else ()):
            self._client.call(self._client.mailboxes.bind, binding, is_bound=False)

    def _unbind(self, is_meant: Callable[[Binding], bool]) -> None:
        client = self._client
        self._declared.bindings = {binding for binding in self._declared.bindings if not is_meant(binding)}
        stored = client.call(client.stored.bindings)
        client.call(client.stored.remove, [binding for binding in stored if is_meant(binding)])

    def list_bindings(self) -> list[tuple[str, str, str]]:
        """The queue, the exchange and the key of each shared queue's binding."""
        stored = self._client.call(self._client.stored.bindings)
        return sorted({(binding.queue, binding.exchange, binding.key) for binding in stored})

    def queue_purge(self, queue: str, **_: object) -> int:
        """Delete a queue's messages, also the delayed tasks, and return their number."""
        if (mailbox := self._mailbox(queue)) is None:
            return self._client.call(self._survey, queue, purges=True) or 0
        size = len(mailbox.messages)
        mailbox.messages.clear()
        return size

    async def _survey(self, queue: str, *, purges: bool) -> int | None:
        """Count a shared queue's tasks of all priorities; None if the queue has no topic."""
        if (expiry := self._client.expiries.get(queue)) is not None:
            await expiry.apply()
        runtime = self._client.runtime
        options = self._client.options
        topics = await backlog.topics_of(runtime, options.queue_topic(queue))
        survey = backlog.purge if purges else backlog.count
        return sum([await survey(runtime, options.namespace, topic) for topic in topics]) if topics else None

    def queue_delete(self, queue: str, if_empty: bool = False, **_: object) -> None:
        """Delete a queue's messages and bindings. A shared queue's topics stay."""
        client = self._client
        if (mailbox := self._mailbox(queue)) is not None:
            if not (if_empty and mailbox.messages):
                client.call(client.mailboxes.delete, queue)
        elif not (if_empty and client.call(self._survey, queue, purges=False)):
            self.queue_purge(queue)
            self._unbind(lambda binding: binding.queue == queue)
            client.call(client.stored.remove, [Mark("used", queue)])
            self._declared.queues.discard(queue)

    def basic_consume(self, queue: str, *arguments: Any, **keywords: Any) -> str:
        """Start a consumer. A task that waits for another task has not declared its result queue."""
        client = self._client
        if queue in client.mailboxes.expected and queue not in self._declared.queues:
            self.queue_declare(queue, auto_delete=True)
        self._before_consuming(queue)
        tag = super().basic_consume(queue, *arguments, **keywords)
        if (expiry := client.expiries.get(queue)) is not None:
            client.in_background(partial(expiry.keep, lambda: tag in self._consumers))
        if direct_queues.is_direct(queue):
            client.in_background(partial(direct_queues.sweep, client.runtime, client.options, client.stored))
        return tag

    def basic_get(self, queue: str, *arguments: Any, **keywords: Any) -> Any:
        """Take a queue's next message, or None."""
        self._before_consuming(queue)
        return super().basic_get(queue, *arguments, **keywords)

    def _before_consuming(self, queue: str) -> None:
        client = self._client
        declared = self._declared
        if self._mailbox(queue) is not None or (is_generated(queue) and queue not in declared.queues):
            return
        if (expiry := client.expiries.get(queue)) is not None:
            client.call(expiry.use)
        if queue not in declared.consumed:
            if direct_queues.is_direct(queue):
                client.call(direct_queues.hold, client.runtime, client.options, client.stored, queue)
            self._store(Mark("prioritized", queue))
            declared.consumed.add(queue)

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
        exchange = exchange or ""
        key = routing_key or ""
        is_mandatory = bool(options.get("mandatory"))
        _warn_of_delivery(message, is_immediate=bool(options.get("immediate")))
        reply_to = str(message.properties.get("reply_to"))
        is_untold = self._mailbox(reply_to) is not None and is_generated(reply_to)
        value = message.encode(exchange, key, replies_privately=is_untold and not is_result_queue(reply_to))
        timeout = options.get("timeout") or options.get("confirm_timeout")
        self._client.publish(
            Publication(message, value, message.schedule, exchange, key, self._declared, is_mandatory),
            timeout,
        )
