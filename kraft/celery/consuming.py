"""The consuming half of kombu's channel: consumers, deliveries and acknowledgements."""

from __future__ import annotations

import logging
from collections.abc import Callable
from itertools import count
from typing import TYPE_CHECKING, Any, NamedTuple, Protocol

from amqp.exceptions import NotFound, RecoverableConnectionError
from kombu.transport.base import StdChannel

from kraft.celery.client import SharedClient, for_kombu
from kraft.celery.doorbell import Doorbell
from kraft.celery.envelopes import decode
from kraft.celery.mailboxes import Mailbox
from kraft.celery.routing import Declarations
from kraft.client.sharing.deliveries import Delivery, Outcome
from kraft.sdk.errors import UsageError

if TYPE_CHECKING:
    from kraft.celery.intake import Intake

_log = logging.getLogger(__name__)


class ChannelOwner(Protocol):
    """The transport, as its channels see it."""

    declared: Declarations
    channels: list[Any]

    @property
    def shared(self) -> SharedClient: ...
    @property
    def doorbell(self) -> Doorbell: ...
    @property
    def is_own_process(self) -> bool: ...


class _Consumer(NamedTuple):
    queue: str
    callback: Callable[[Any], object]
    no_ack: bool
    mailbox: Mailbox | None


class ConsumingChannel(StdChannel):  # type: ignore[misc]
    """One thread consumes at a time. Any thread may acknowledge."""

    def __init__(self, connection: ChannelOwner, channel_id: int) -> None:
        self.connection: ChannelOwner | None = connection
        self.channel_id = channel_id
        self._declared = connection.declared
        self._consumers: dict[str, _Consumer] = {}
        self._by_topic: dict[str, _Consumer] = {}
        self._mailboxes: list[tuple[Mailbox, _Consumer]] = []
        self._intake: Intake | None = None
        self._prefetch = 0
        self._tags = count(1)
        self._unacknowledged: dict[int, Delivery | tuple[Mailbox, bytes]] = {}

    @property
    def _owner(self) -> ChannelOwner:
        if self.connection is None:
            raise RecoverableConnectionError("The channel is closed.")
        return self.connection

    @property
    def _client(self) -> SharedClient:
        return self._owner.shared

    def _mailbox(self, queue: str) -> Mailbox | None:
        return self._client.mailboxes.by_name.get(queue)

    def basic_qos(self, prefetch_size: int = 0, prefetch_count: int = 0, *_: object, **__: object) -> None:  # noqa: ARG002
        """Limit the unacknowledged tasks of all the channel's shared queues together."""
        self._prefetch = prefetch_count
        if self._intake is not None:
            self._intake.prefetch(prefetch_count)

    def basic_consume(
        self, queue: str, no_ack: bool, callback: Callable[[Any], object], consumer_tag: str, **_: object
    ) -> str:
        """Start a consumer."""
        client, doorbell = self._client, self._owner.doorbell
        consumer = _Consumer(queue, callback, no_ack, self._mailbox(queue))
        if consumer.mailbox is not None:
            client.call(client.mailboxes.follow)
            consumer.mailbox.ring = doorbell.ring
        elif no_ack and queue not in self._declared.queues:  # a reply queue must not become a topic
            raise NotFound(f"NOT_FOUND - no queue {queue!r}")
        else:
            client.call(self._subscribe, client, queue, doorbell)
        self._consumers[consumer_tag] = consumer
        self._index_consumers(client)
        doorbell.ring()
        return consumer_tag

    async def _subscribe(self, client: SharedClient, queue: str, doorbell: Doorbell) -> None:
        from kraft.celery.intake import Intake

        topic = await client.topics.of_queue(queue)
        if self._intake is None:
            self._intake = Intake(client.runtime, client.options, client.topics, doorbell.ring)
            self._intake.prefetch(self._prefetch)
        await self._intake.subscribe(topic)

    def _index_consumers(self, client: SharedClient) -> None:
        consumers, topic_of = self._consumers.values(), client.options.queue_topic
        self._by_topic = {topic_of(each.queue): each for each in consumers if each.mailbox is None}
        self._mailboxes = [(each.mailbox, each) for each in consumers if each.mailbox is not None]

    def basic_cancel(self, consumer_tag: str, **_: object) -> None:
        """End a consumer. Its unacknowledged tasks keep their locks until the channel closes."""
        if self.connection is None:
            return
        client = self._client
        if (consumer := self._consumers.pop(consumer_tag, None)) is None:
            return
        self._index_consumers(client)
        if consumer.mailbox is not None:
            consumer.mailbox.ring = None
            if consumer.mailbox.bindings:  # a reply queue outlasts its consumers
                client.loop.clean_up(client.mailboxes.delete, consumer.queue)
        elif self._intake and (topic := client.options.queue_topic(consumer.queue)) not in self._by_topic:
            client.loop.clean_up(self._intake.unsubscribe, topic)

    def basic_get(self, queue: str, no_ack: bool = False, **_: object) -> Any:
        """Take a private queue's next message, or None."""
        client = self._client
        if (mailbox := self._mailbox(queue)) is None:
            raise UsageError(f"Queue {queue!r} cannot be polled with basic_get. Use a consumer.")
        if not client.mailboxes.are_followed:
            client.call(client.mailboxes.follow)
        return self._take_private(mailbox, no_ack)

    def _take_private(self, mailbox: Mailbox, no_ack: bool) -> Any:
        while True:
            try:
                value, tag = mailbox.messages.popleft(), next(self._tags)
                message = decode(value, self, tag, redelivered=False)
            except IndexError:
                return None
            except ValueError as error:
                _log.warning("a record for a private queue is skipped: %s", error)
            else:
                if not no_ack:
                    self._unacknowledged[tag] = mailbox, value
                return message

    @property
    def has_messages(self) -> bool:
        """Whether `deliver` has work."""
        if (intake := self._intake) is not None and (intake.ready or intake.error):
            return True
        return any(mailbox.messages for mailbox, _ in self._mailboxes)

    def deliver(self) -> bool:
        """Pass one message to its consumer, and return whether there was a message."""
        for mailbox, consumer in self._mailboxes:
            if mailbox.messages and (message := self._take_private(mailbox, consumer.no_ack)) is not None:
                consumer.callback(message)
                return True
        if (intake := self._intake) is None:
            return False
        if intake.error is not None:
            raise for_kombu(intake.error)
        while intake.ready:
            if self._deliver_task(intake, intake.ready.popleft()):
                return True
        return False

    def _deliver_task(self, intake: Intake, delivery: Delivery) -> bool:
        if (consumer := self._by_topic.get(delivery.partition.topic)) is None or delivery.is_lost:
            intake.settle(delivery, None)
            return False
        tag, redelivered = next(self._tags), delivery.count > 1 or bool(delivery.headers)
        try:
            message = decode(delivery.value, self, tag, redelivered=redelivered)
        except ValueError as error:
            _log.error("offset %d of %s-%d is rejected: %s", delivery.offset, *delivery.partition, error)
            intake.settle(delivery, Outcome.REJECT)
            return False
        if consumer.no_ack:
            intake.settle(delivery, Outcome.ACCEPT)
        else:
            self._unacknowledged[tag] = delivery
        consumer.callback(message)
        return True

    def basic_ack(self, delivery_tag: int, multiple: bool = False) -> None:
        """Accept a message, or all messages up to this message. The brokers are not awaited."""
        earlier = [tag for tag in list(self._unacknowledged) if tag < delivery_tag] if multiple else ()
        for tag in (*earlier, delivery_tag):
            self._settle(tag, Outcome.ACCEPT)

    def basic_reject(self, delivery_tag: int, requeue: bool = False) -> None:
        """Send a task to the dead letter topic, or with `requeue` to its next attempt."""
        self._settle(delivery_tag, Outcome.RELEASE if requeue else Outcome.REJECT)

    def basic_recover(self, requeue: bool = False) -> None:  # noqa: ARG002
        """Requeue all unacknowledged messages."""
        for tag in list(self._unacknowledged):
            self._settle(tag, Outcome.RELEASE)

    def _settle(self, tag: int, outcome: Outcome) -> None:
        held = self._unacknowledged.pop(tag, None)
        if isinstance(held, tuple):
            if outcome is Outcome.RELEASE:
                held[0].put(held[1], first=True)
        elif held is not None and self._intake is not None:
            self._intake.settle(held, outcome)

    def forget_consumers(self) -> None:
        """Drop all consumers without a word to the brokers. In a forked child, they are the parent's."""
        self._consumers, self._by_topic, self._mailboxes, self._unacknowledged = {}, {}, [], {}
        self._intake = None

    def close(self) -> None:
        """End the consumers, and give back the unacknowledged tasks."""
        if (owner := self.connection) is None:
            return
        try:
            if (self._consumers or self._intake) and owner.is_own_process:
                for tag in list(self._consumers):
                    self.basic_cancel(tag)
                if self._intake is not None:
                    self._client.loop.clean_up(self._intake.close)
        finally:
            self.connection = None
            self.forget_consumers()
            owner.channels.remove(self)
