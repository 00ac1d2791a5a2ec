"""The SDK client behind kombu's connections: one event loop in a thread, for each process and options."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Awaitable, Callable
from typing import ParamSpec, TypeVar

from amqp.exceptions import RecoverableConnectionError

from kafkawire.errors import KafkaError
from kraft.celery.envelopes import Envelope
from kraft.celery.mailboxes import Mailboxes
from kraft.celery.options import TransportOptions
from kraft.celery.routing import Declarations
from kraft.celery.topics import Topics
from kraft.client.errors import OutcomeUnknownError
from kraft.sdk.errors import ClientClosedError, explain
from kraft.sdk.outgoing import EncodedRecord
from kraft.sdk.runtime import RENEWING, ClientRuntime
from kraft.sync.loop_thread import LoopThread

P = ParamSpec("P")
T = TypeVar("T")

_TRANSIENT = 1
"""AMQP's delivery mode of a message that may be lost."""


def for_kombu(error: KafkaError) -> Exception:
    """The exception to raise. kombu and Celery connect again and retry after a connection error."""
    if error.code.retriable or isinstance(error, OutcomeUnknownError | ClientClosedError):
        failure: Exception = RecoverableConnectionError(str(error))
        return failure
    return explain(error)


class SharedClient:
    """Serves all connections with equal options, so their messages share batches and private queues."""

    def __init__(self, options: TransportOptions) -> None:
        self.options = options
        self.runtime = ClientRuntime(options.settings)
        self.topics = Topics(self.runtime, options)
        self.mailboxes = Mailboxes(self.runtime, self.topics)
        self.loop = LoopThread(self.runtime)
        self._opening = asyncio.Lock()
        self._users = 0

    @classmethod
    def acquire(cls, options: TransportOptions) -> SharedClient:
        """The process's connected client for these options. Each call needs a `release`."""
        with RENEWING:
            client = next((each for each in _CLIENTS if each.options == options), None)
            if client is None:
                _CLIENTS.append(client := cls(options))
            client._users += 1
        try:
            client.call(client._open)
        except BaseException:
            client.release()
            raise
        return client

    async def _open(self) -> None:
        async with self._opening:
            await self.runtime.open()

    def release(self) -> None:
        """Close the client after its last user. A forked child leaves its parent's client alone."""
        with RENEWING:
            self._users -= 1
            if self._users or self not in _CLIENTS:
                return
            _CLIENTS.remove(self)
        self.loop.close(failing=True)

    def call(self, function: Callable[P, Awaitable[T]], /, *args: P.args, **kwargs: P.kwargs) -> T:
        """Await `function` on the event loop."""
        try:
            return self.loop.call(function, *args, **kwargs)
        except KafkaError as error:
            raise for_kombu(error) from None

    def publish(self, envelope: Envelope, exchange: str, key: str, declared: Declarations) -> None:
        """Store a message for each of its queues."""
        self.call(self._publish, envelope, envelope.encode(exchange, key), exchange, key, declared)

    async def _publish(
        self, envelope: Envelope, value: bytes, exchange: str, key: str, declared: Declarations
    ) -> None:
        topics, confirms = self.topics, self.options.confirm_publish
        if not self.mailboxes.are_followed:  # the message may ask for a reply
            await self.mailboxes.follow()
        if exchange:
            route = declared.route(envelope, exchange, key, await topics.bindings())
        else:
            route = declared.route_by_name(envelope, key, is_private=key in self.mailboxes.by_name)
        task_id, due_ms = envelope.schedule or ("", 0)
        for queue in route.queues:
            record = EncodedRecord(await topics.of_queue(queue), value)
            await topics.send(record, due_ms=due_ms, task_id=task_id, confirms=confirms)
        if route.reaches_private:
            # A worker sends events from its main loop, which must not wait for the brokers.
            is_transient = envelope.properties.get("delivery_mode") == _TRANSIENT
            is_event = is_transient and declared.exchanges.get(exchange) == "topic"
            record = EncodedRecord(await topics.of_exchange(exchange), value, key.encode())
            await topics.send(record, confirms=confirms and not is_event)


_CLIENTS: list[SharedClient] = []
_PAUSED: list[SharedClient] = []


def _pause_loops() -> None:
    """Let a fork wait until the event loops are idle, so the child inherits no half-imported module."""
    RENEWING.acquire()
    for each in _CLIENTS:
        each.loop.busy.acquire()
        _PAUSED.append(each)


def _resume_loops() -> None:
    while _PAUSED:
        _PAUSED.pop().loop.busy.release()
    RENEWING.release()


def _forget_loops() -> None:
    _CLIENTS.clear()
    _resume_loops()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=_pause_loops, after_in_parent=_resume_loops, after_in_child=_forget_loops)
