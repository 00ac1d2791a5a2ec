"""Finds the queues of a message, and stores the message for each of them."""

import logging
from collections.abc import Sequence
from typing import NamedTuple

from kraft.celery import direct_queues
from kraft.celery.audience import Audience
from kraft.celery.bindings import Announcement, Entry, StoredBindings
from kraft.celery.envelopes import PRIVATE_REPLY_QUEUES, Envelope, Schedule
from kraft.celery.expiry import Expiry
from kraft.celery.mailboxes import Mailboxes, step_headers
from kraft.celery.options import TransportOptions
from kraft.celery.revocations import Revocations
from kraft.celery.routing import (
    Binding,
    Declarations,
    Route,
    is_broadcast,
    is_generated,
    is_remote_control,
    is_result_queue,
)
from kraft.celery.topics import Topics
from kraft.sdk.errors import UsageError
from kraft.sdk.flows.side_topics import size_of
from kraft.sdk.outgoing import EncodedRecord
from kraft.sdk.queues.priority_topics import ensure_priority_topic
from kraft.sdk.runtime import ClientRuntime

_log = logging.getLogger(__name__)

_TRANSIENT = 1
"""AMQP's delivery mode of a message that may be lost."""
_MOST_WARNED = 1000


class Publication(NamedTuple):
    """One call of `basic_publish`. `value` is the encoded envelope, and `schedule` is None but for a task."""

    envelope: Envelope
    value: bytes
    schedule: Schedule | None
    exchange: str
    key: str
    declared: Declarations
    is_mandatory: bool

    @property
    def is_event(self) -> bool:
        """Whether the message has the form of Celery's events, which are meant for whoever listens."""
        is_transient = self.envelope.properties.get("delivery_mode") == _TRANSIENT
        return (
            is_transient and self.schedule is None and self.declared.exchanges.get(self.exchange) == "topic"
        )


class Publisher:
    """All methods run on the client's event loop."""

    def __init__(
        self,
        runtime: ClientRuntime,
        options: TransportOptions,
        topics: Topics,
        stored: StoredBindings,
        mailboxes: Mailboxes,
    ) -> None:
        self._options = options
        self._topics = topics
        self._stored = stored
        self._mailboxes = mailboxes
        self._runtime = runtime
        self.expiries: dict[str, Expiry] = {}
        """The shared queues that this process has declared with `x-expires`."""
        self._audience = Audience(runtime, options, stored)
        self._revocations = Revocations(runtime, options.namespace, topics)
        self._warned: set[tuple[str, str]] = set()

    async def publish(self, message: Publication) -> None:
        """Store a message for each of its queues. Raises UsageError for a task that would reach no queue."""
        topics = self._topics
        options = self._options
        mailboxes = self._mailboxes
        properties = message.envelope.properties
        if not mailboxes.are_followed:  # the message may ask for a reply
            await mailboxes.follow()
        if (
            isinstance(reply_to := properties.get("reply_to"), str)
            and reply_to not in message.declared.queues
        ):
            mailboxes.expect(reply_to)
        route = await (self._route(message) if message.exchange else self._route_by_name(message))
        task_id, due_ms = message.schedule or ("", 0)
        priority = options.priority(properties.get("priority"))
        for queue in route.queues:
            topics.sizes.check_task(len(message.value))
            if direct_queues.is_direct(queue):
                await direct_queues.hold(self._runtime, options, self._stored, queue)
            if (expiry := self.expiries.get(queue)) is not None:
                await expiry.use()
            record = EncodedRecord(await topics.of_queue(queue), message.value)
            if priority and await self._audience.reads(queue, priority):
                topic = await ensure_priority_topic(
                    self._runtime, record.topic, priority, size=size_of(record)
                )
                record = record._replace(topic=topic)
            await topics.send(record, due_ms=due_ms, task_id=task_id, confirms=options.confirm_publish)
        if route.reaches_private:
            topic = await topics.of_exchange(message.exchange)
            record = EncodedRecord(topic, message.value, message.key.encode(), step_headers(-priority))
            await topics.sizes.admit_private(record.topic, len(message.value))
            # A worker sends events from its main loop, which must not wait for the brokers.
            await topics.send(record, confirms=options.confirm_publish and not message.is_event)
        if is_remote_control(message.exchange) and not message.exchange.startswith("reply."):
            await self._revocations.obey(message.envelope.payload)

    async def _route_by_name(self, message: Publication) -> Route:
        """Route a message of the default exchange."""
        if not (queue := message.key):
            raise UsageError("The message has neither an exchange nor a routing key. Name its queue.")
        if (mailbox := self._mailboxes.by_name.get(queue)) is not None:
            if message.schedule is not None and mailbox.ring is None:
                raise UsageError(
                    f"Queue {queue!r} has auto_delete or exclusive, and is private to this process, so the "
                    "task was not sent. List the queue in task_queues, or remove that argument."
                )
            return Route([], reaches_private=True)
        if message.schedule is not None or queue in message.declared.queues:
            return Route([queue], reaches_private=False)
        is_reply = message.envelope.is_reply
        if queue in PRIVATE_REPLY_QUEUES or (is_reply and is_result_queue(queue)):
            return Route([], reaches_private=True)
        has_topic = await self._topics.exists(self._options.queue_topic(queue))
        if not is_generated(queue):
            entries = await self._stored.entries(fresh=not has_topic)
            if any(isinstance(entry, Announcement) and entry.queue == queue for entry in entries):
                return Route([queue] if has_topic else [], reaches_private=True)
        elif is_reply and not has_topic:  # a topic for each late reply would flood the cluster
            problem = f"Queue {queue!r} is not known"
            if message.is_mandatory:
                raise UsageError(f"{problem}, so the reply was not sent. Declare that queue first.")
            advice = "Declare the queue before the request, and name the queue in reply_to."
            self._warn("", "", f"{problem}, so replies to such queues may be lost. {advice}")
            return Route([], reaches_private=True)
        # The topic keeps the message, as Redis would. A private queue that is not announced gets a copy.
        return Route([queue], reaches_private=is_reply or is_generated(queue))

    async def _route(self, message: Publication) -> Route:
        """Route a message of a named exchange."""
        is_optional = (message.is_event or is_remote_control(message.exchange)) and not message.is_mandatory
        route, is_wanted = _match(message, await self._stored.entries())
        if not is_wanted and not is_optional:
            route, is_wanted = _match(message, await self._stored.entries(fresh=True))
        if is_wanted and message.is_mandatory and not route.queues and not self._has_private_queue(message):
            problem = (
                f"No shared queue is bound to exchange {message.exchange!r} with the key {message.key!r}"
            )
            doubt = "mandatory cannot check the private queues of other processes"
            self._warn(message.exchange, message.key, f"{problem}, and {doubt}, so its messages may be lost.")
        return route if is_wanted or is_optional else await self._route_unwanted(message, route)

    def _has_private_queue(self, message: Publication) -> bool:
        bindings = (binding for mailbox in self._mailboxes.by_name.values() for binding in mailbox.bindings)
        return any(
            binding.exchange == message.exchange and binding.matches(message.key) for binding in bindings
        )

    async def _route_unwanted(self, message: Publication, route: Route) -> Route:
        """Route a message for which no queue is known. Processes of version 0.5.0 announce no queues."""
        exchange = message.exchange
        options = self._options
        problem = f"No queue is bound to exchange {exchange!r} with the key {message.key!r}"
        if options.deadletter_queue:
            self._warn(
                exchange, message.key, f"{problem}, so its messages go to queue {options.deadletter_queue!r}."
            )
            return Route([options.deadletter_queue], route.reaches_private)
        may_be_heard = route.reaches_private or (
            exchange not in message.declared.exchanges
            and not any(entry.exchange == exchange for entry in await self._stored.entries())
            and await self._topics.exists(options.exchange_topic(exchange))
        )
        if message.is_mandatory or not may_be_heard:
            raise UsageError(
                f"{problem}, so the message was not sent. Pass queue=, or declare that queue and its binding."
            )
        self._warn(exchange, message.key, f"{problem}, so its messages may be lost. Declare the queue first.")
        return Route([], reaches_private=True)

    def _warn(self, exchange: str, key: str, text: str) -> None:
        if (exchange, key) not in self._warned:
            if len(self._warned) >= _MOST_WARNED:
                self._warned.clear()
            self._warned.add((exchange, key))
            _log.warning("%s", text)


def _match(message: Publication, stored: Sequence[Entry]) -> tuple[Route, bool]:
    """The route by these entries, and whether any known queue may want the message."""
    exchange = message.exchange
    declared = message.declared
    entries = [entry for entry in (*declared.bindings, *stored) if entry.exchange == exchange]
    queues = sorted(
        {entry.queue for entry in entries if isinstance(entry, Binding) and entry.matches(message.key)}
    )
    kinds = (
        {declared.exchanges[exchange]}
        if exchange in declared.exchanges
        else {entry.kind for entry in entries}
    )
    # A task runs once, unless it is a broadcast. Each private queue would get a copy.
    reaches_private = message.schedule is None or "fanout" in kinds or (not kinds and is_broadcast(exchange))
    has_listeners = reaches_private and any(isinstance(entry, Announcement) for entry in entries)
    return Route(queues, reaches_private), bool(queues) or has_listeners
