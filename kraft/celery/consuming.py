"""The consuming half of kombu's channel: consumers, deliveries and acknowledgements."""

import logging
import math
import sys
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress
from enum import Enum, auto
from itertools import count
from typing import TYPE_CHECKING, Any, NamedTuple, Protocol

from amqp.exceptions import NotFound, RecoverableConnectionError
from kombu.transport.base import StdChannel

from kraft.celery.attempts import attempt_of, was_moved
from kraft.celery.client import SharedClient, for_kombu
from kraft.celery.doorbell import Doorbell
from kraft.celery.envelopes import decode
from kraft.celery.mailboxes import Mailbox
from kraft.celery.routing import Declarations
from kraft.client.sharing.deliveries import Delivery, Outcome

if TYPE_CHECKING:
    from kraft.celery.intake import Intake
    from kraft.celery.letters import LetterFeed
    from kraft.celery.polling import Poller
from kafkawire.task_errors import ERROR_HEADER
from kraft.sdk.queues.error_text import error_text

_log = logging.getLogger(__name__)

_LONGEST_HOLD = 2.0
"""Seconds before its ETA from which a task waits in the worker, and not in the delay topic."""
_NO_ATTEMPT_LEFT = "it has used all its attempts"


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


class Worker(Protocol):
    """A Celery worker, as the channel of its tasks sees it. `worker.step` has the methods' descriptions."""

    def most_locks(self) -> int | None: ...
    def resume(self) -> None: ...
    def eta_of(self, message: Any) -> tuple[str, float] | None: ...
    def refusal_text(self, error: BaseException) -> str: ...
    def mark_as_failed(self, message: Any, reason: str, *, may_be_marked: bool = False) -> bool: ...


class Lock(Enum):
    """The state of a task's lock. A lock is in doubt while its partition has no leader that confirms it."""

    HELD = auto()
    IN_DOUBT = auto()
    LOST = auto()


class _Task(NamedTuple):
    source: Intake | Poller
    delivery: Delivery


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
        self._by_queue: dict[str, _Consumer] = {}
        self._mailboxes: list[tuple[Mailbox, _Consumer]] = []
        self._intake: Intake | None = None
        self._pollers: dict[str, Poller] = {}
        self._worker: Worker | None = None
        self._letters: LetterFeed | None = None
        self._prefetch = 0
        self._has_warned = False
        self._tags = count(1)
        self._unacknowledged: dict[int, _Task | tuple[Mailbox, bytes]] = {}
        self._waiting: set[int] = set()
        """The tags of the tasks that the worker has received, and not begun."""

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
        client = self._client
        doorbell = self._owner.doorbell
        consumer = _Consumer(queue, callback, no_ack, self._mailbox(queue))
        if consumer.mailbox is not None:
            client.call(client.mailboxes.follow)
            consumer.mailbox.ring = doorbell.ring
        elif no_ack and queue not in self._declared.queues:  # a reply queue must not become a topic
            raise NotFound(f"NOT_FOUND - no queue {queue!r}")
        else:
            client.call(self._subscribe, client, queue, doorbell)
        self._consumers[consumer_tag] = consumer
        self._index_consumers()
        doorbell.ring()
        return consumer_tag

    async def _subscribe(self, client: SharedClient, queue: str, doorbell: Doorbell) -> None:
        from kraft.celery.intake import Intake

        await client.topics.of_queue(queue)
        if self._intake is None:
            self._intake = Intake(
                client.runtime, client.options, client.topics, doorbell.ring, self._most_locks
            )
            self._intake.prefetch(self._prefetch)
        await self._intake.subscribe(queue)
        if self._worker and self._letters is None and (topic := self._intake.subscriptions.group.dead_letter):
            from kraft.celery.letters import LetterFeed

            self._letters = LetterFeed(client.runtime, client.options, topic)

    def _most_locks(self) -> int | None:
        return None if (worker := self._worker) is None else worker.most_locks()

    def _index_consumers(self) -> None:
        consumers = self._consumers.values()
        self._by_queue = {consumer.queue: consumer for consumer in consumers if consumer.mailbox is None}
        self._mailboxes = [
            (consumer.mailbox, consumer) for consumer in consumers if consumer.mailbox is not None
        ]

    def basic_cancel(self, consumer_tag: str, **_: object) -> None:
        """End a consumer. Its unacknowledged tasks keep their locks until the channel closes."""
        if self.connection is None:
            return
        client = self._client
        if (consumer := self._consumers.pop(consumer_tag, None)) is None:
            return
        self._index_consumers()
        if consumer.mailbox is not None:
            consumer.mailbox.ring = None
            if consumer.mailbox.bindings:  # a reply queue outlasts its consumers
                _clean_up(client, client.mailboxes.release, consumer.queue)
        elif self._intake and consumer.queue not in self._by_queue:
            _clean_up(client, self._intake.unsubscribe, consumer.queue)

    def basic_get(self, queue: str, no_ack: bool = False, **_: object) -> Any:
        """Take a queue's next message, or None."""
        client = self._client
        if (mailbox := self._mailbox(queue)) is None:
            while (task := client.call(self._poll, client, queue)) is not None:
                if (message := self._hand_out(task, no_ack)) is not None:
                    return message
            return None
        if not client.mailboxes.are_followed:
            client.call(client.mailboxes.follow)
        return self._take_private(mailbox, no_ack)

    async def _poll(self, client: SharedClient, queue: str) -> _Task | None:
        from kraft.celery.polling import Poller

        if (poller := self._pollers.get(queue)) is None:
            if not await client.topics.exists(client.options.queue_topic(queue)):
                return None
            poller = self._pollers.setdefault(queue, Poller(client.runtime, client.options, queue))
        delivery = await poller.take()
        return None if delivery is None else _Task(poller, delivery)

    def _take_private(self, mailbox: Mailbox, no_ack: bool) -> Any:
        while True:
            try:
                value = mailbox.messages.popleft()
                tag = next(self._tags)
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
        if (intake := self._intake) is not None and (intake.ready or intake.error or intake.has_regained):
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
        if intake.has_regained:
            intake.has_regained = False
            if self._worker is not None:
                self._worker.resume()
        while (delivery := intake.ready.take()) is not None:
            if self._deliver_task(intake, delivery):
                return True
        return False

    def _deliver_task(self, intake: Intake, delivery: Delivery) -> bool:
        queue = intake.subscriptions.queue_of(delivery.partition.topic)
        lock = _lock_of(intake.latest(delivery))
        if queue is None or lock is Lock.LOST or (consumer := self._by_queue.get(queue)) is None:
            intake.settle(delivery, None)
        elif lock is Lock.IN_DOUBT:
            intake.defer(delivery)
        elif (message := self._hand_out(_Task(intake, delivery), consumer.no_ack)) is not None:
            consumer.callback(message)
            return True
        return False

    def _hand_out(self, task: _Task, no_ack: bool) -> Any:
        """Make a task's message. None if the task cannot run, or must not run yet."""
        (source, delivery) = task
        worker = self._worker
        tag = next(self._tags)
        attempt = attempt_of(delivery)
        try:
            message = decode(delivery.value, self, tag, redelivered=attempt > 1)
        except ValueError as error:
            _log.error("offset %d of %s-%d is rejected: %s", delivery.offset, *delivery.partition, error)
            delivery.error = error_text(error)
            source.settle(delivery, Outcome.REJECT)
            return None
        if attempt > delivery.count and attempt > source.attempts:  # the brokers count only a copy's attempts
            if worker is not None:
                worker.mark_as_failed(message, _NO_ATTEMPT_LEFT)
            delivery.error = (
                "The task has used all its attempts, and its workers have died or were disconnected."
            )
            source.settle(delivery, Outcome.REJECT)
            return None
        if source is self._intake and self._moves(message, delivery):
            return None
        if no_ack:
            source.settle(delivery, Outcome.ACCEPT)
        else:
            self._unacknowledged[tag] = task
            if attempt >= source.attempts and source.subscriptions.group.dead_letter is None:
                self._warn_of_last_attempt(message, attempt)
        return message

    def _warn_of_last_attempt(self, message: Any, attempt: int) -> None:
        """Nobody can report the loss afterwards. With `attempts=1`, one warning stands for all tasks."""
        if attempt > 1 or not self._has_warned:
            self._has_warned = True
            _log.warning(
                "task %s has its last attempt, and there is no dead letter topic: "
                "if this process dies, such a task is dropped, and its result stays PENDING",
                message.headers.get("id") or message.properties.get("correlation_id") or "without an id",
            )

    def _moves(self, message: Any, delivery: Delivery) -> bool:
        """Move a task that the worker would hold until its ETA to the delay topic."""
        if self._worker is None or self._intake is None or (found := self._worker.eta_of(message)) is None:
            return False
        task_id, eta = found
        if is_early := eta > time.time() + _LONGEST_HOLD and not was_moved(delivery):
            self._intake.move(delivery, math.ceil(eta * 1000), task_id)
        return is_early

    def basic_ack(self, delivery_tag: int, multiple: bool = False) -> None:
        """Accept a message, or all messages up to this message. The brokers are not awaited."""
        earlier = [tag for tag in list(self._unacknowledged) if tag < delivery_tag] if multiple else ()
        for tag in (*earlier, delivery_tag):
            self._settle(tag, Outcome.ACCEPT)

    def basic_reject(self, delivery_tag: int, requeue: bool = False) -> None:
        """Send a task to the dead letter topic, or with `requeue` to its next attempt."""
        task = self._unacknowledged.get(delivery_tag)
        worker = self._worker
        if (error := sys.exception()) is not None:
            self.note_error(delivery_tag, error_text(error) if worker is None else worker.refusal_text(error))
        if requeue and worker is not None and isinstance(task, _Task):
            (source, delivery) = task
            has_letters = self._letters is not None
            if not has_letters and attempt_of(source.latest(delivery)) >= source.attempts:
                worker.mark_as_failed(decode(delivery.value, self, 0, redelivered=True), _NO_ATTEMPT_LEFT)
                requeue = False
        self._settle(delivery_tag, Outcome.RELEASE if requeue else Outcome.REJECT)

    def basic_recover(self, requeue: bool = False) -> None:  # noqa: ARG002
        """Requeue all unacknowledged messages."""
        for tag in list(self._unacknowledged):
            self._settle(tag, Outcome.RELEASE)

    def _settle(self, tag: int, outcome: Outcome | None) -> None:
        self._waiting.discard(tag)
        held = self._unacknowledged.pop(tag, None)
        if isinstance(held, _Task):
            held.source.settle(held.delivery, outcome)
        elif held is not None and outcome is Outcome.RELEASE:
            held[0].put(held[1], first=True)

    # -- for a Celery worker ----------------------------------------------------------------------

    def serve(self, worker: Worker) -> None:
        """Name the worker that gets this channel's tasks, before the first consumer starts."""
        self._worker = worker

    def is_unacknowledged(self, tag: int) -> bool:
        """Whether a message awaits its outcome."""
        return tag in self._unacknowledged

    def rank_of(self, tag: int) -> int:
        """The rank of a task's topic. The lowest rank comes first, and no task precedes a broadcast."""
        if isinstance(task := self._unacknowledged.get(tag), _Task):
            return task.source.subscriptions.rank_of(task.delivery.partition.topic)
        return 0

    def lock_of(self, tag: int) -> Lock:
        """The state of a message's lock. A message that needs no lock counts as held."""
        if isinstance(task := self._unacknowledged.get(tag), _Task):
            return _lock_of(task.source.latest(task.delivery))
        return Lock.LOST if self.connection is None else Lock.HELD

    def note_waiting(self, tag: int) -> None:
        """Record that a task waits in the worker, which will call `note_begun` or `give_back`."""
        if tag in self._unacknowledged:
            self._waiting.add(tag)

    def note_begun(self, tag: int) -> None:
        """Record that a task has begun, so that its return costs an attempt."""
        self._waiting.discard(tag)

    def note_error(self, tag: int, error: str) -> None:
        """Keep a task's first error, in case the task becomes a dead letter."""
        if isinstance(task := self._unacknowledged.get(tag), _Task) and not task.delivery.error:
            task.delivery.error = error

    def give_back(self, tag: int) -> None:
        """Return a task that the worker does not run, without using an attempt."""
        self._settle(tag, None)

    def give_back_waiting(self) -> None:
        """Return all tasks that wait in the worker."""
        for tag in sorted(self._waiting.copy()):
            self.give_back(tag)

    def review_limit(self) -> None:
        """Ask the worker's `most_locks` again."""
        if self._intake is not None:
            self._intake.wake()

    def mark_dead_letters(self) -> None:
        """Let the worker mark the dead letters that have arrived."""
        from kraft.celery.letters import has_used_all_attempts

        letters = self._letters
        worker = self._worker
        while letters is not None and worker is not None and letters.ready:
            letter = letters.ready.popleft()
            is_marked = True
            is_rejected = not has_used_all_attempts(letter)
            reason = "a worker has rejected it" if is_rejected else _NO_ATTEMPT_LEFT
            if error := dict(letter.headers).get(ERROR_HEADER):
                reason += f" ({error.decode(errors='replace')})"
            with suppress(ValueError):  # a record of another format
                message = decode(letter.value, self, 0, redelivered=True)
                is_marked = not letter.is_lost and worker.mark_as_failed(
                    message, reason, may_be_marked=is_rejected
                )
            letters.settle(letter, Outcome.ACCEPT if is_marked else Outcome.RELEASE)

    # -- the end ----------------------------------------------------------------------------------

    def forget_consumers(self) -> None:
        """Drop all consumers without a word to the brokers. In a forked child, they are the parent's."""
        self._consumers = {}
        self._by_queue = {}
        self._mailboxes = []
        self._unacknowledged = {}
        self._intake = None
        self._letters = None
        self._worker = None
        self._pollers = {}
        self._waiting = set()

    def close(self) -> None:
        """End the consumers, and give back the unacknowledged tasks."""
        if (owner := self.connection) is None:
            return
        try:
            if (self._consumers or self._intake or self._pollers) and owner.is_own_process:
                for tag in list(self._consumers):
                    self.basic_cancel(tag)
                for member in filter(None, (self._intake, self._letters, *self._pollers.values())):
                    self._client.loop.clean_up(member.close)
        finally:
            self.connection = None
            self.forget_consumers()
            owner.channels.remove(self)


def _clean_up(client: SharedClient, function: Callable[[str], Awaitable[object]], queue: str) -> None:
    """Celery's cold shutdown cancels consumers in a signal handler. In gevent's hub, nothing may wait."""
    gevent = sys.modules.get("gevent")
    if gevent is not None and isinstance(gevent.getcurrent(), gevent.hub.Hub):
        gevent.spawn(client.loop.clean_up, function, queue)
    else:
        client.loop.clean_up(function, queue)


def _lock_of(delivery: Delivery) -> Lock:
    if delivery.is_held:
        return Lock.HELD
    return Lock.LOST if delivery.is_lost else Lock.IN_DOUBT
