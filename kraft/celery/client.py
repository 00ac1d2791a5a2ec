"""The SDK client behind kombu's connections: one event loop in a thread, for each process and options."""

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable, Coroutine

from amqp.exceptions import RecoverableConnectionError

from kafkawire.errors import KafkaError
from kraft.celery.bindings import StoredBindings
from kraft.celery.mailboxes import Mailboxes, Results
from kraft.celery.options import TransportOptions
from kraft.celery.publishing import Publication, Publisher
from kraft.celery.topics import Topics
from kraft.client.errors import OutcomeUnknownError
from kraft.sdk.errors import ClientClosedError, explain
from kraft.sdk.runtime import RENEWING, ClientRuntime
from kraft.sync.loop_thread import LoopThread
from kraft.system.forks import at_fork

_MOST_LEFT = 16
"""Closed clients whose result queues are kept."""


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
        self.stored = StoredBindings(self.runtime, self.topics)
        self.mailboxes = Mailboxes(self.runtime, self.topics, self.stored, _take_results(options))
        self._publisher = Publisher(self.runtime, options, self.topics, self.stored, self.mailboxes)
        self.expiries = self._publisher.expiries
        self._chores: set[asyncio.Task[None]] = set()
        self.runtime.on_close(self._end_chores, early=True)
        self.loop = LoopThread(self.runtime)
        self._opening = asyncio.Lock()
        self._is_open = False
        self._users = 0

    @classmethod
    def acquire(cls, options: TransportOptions) -> SharedClient:
        """The process's connected client for these options. Each call needs a `release`."""
        with RENEWING:
            client = next(
                (known_client for known_client in _CLIENTS if known_client.options == options), None
            )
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
            if not self._is_open:
                await self.topics.sizes.apply_option()
                self._is_open = True

    def release(self) -> None:
        """Close the client after its last user. A forked child leaves its parent's client alone."""
        with RENEWING:
            self._users -= 1
            if self._users or self not in _CLIENTS:
                return
            _CLIENTS.remove(self)
            with self.loop.busy:
                if (results := self.mailboxes.leave_results()) is not None:
                    _LEFT.append((self.options, results))
        self.loop.close(failing=True)

    def call[**P, T](self, function: Callable[P, Awaitable[T]], /, *args: P.args, **kwargs: P.kwargs) -> T:
        """Await `function` on the event loop."""
        try:
            return self.loop.call(function, *args, **kwargs)
        except KafkaError as error:
            raise for_kombu(error) from None

    def publish(self, message: Publication, timeout: float | None) -> None:
        """Store a message for each of its queues, within `timeout` seconds."""
        if (seconds := timeout or self.options.publish_timeout) is None:
            self.call(self._publisher.publish, message)
        else:
            self.call(self._publish_within, message, seconds)

    async def _publish_within(self, message: Publication, seconds: float) -> None:
        try:
            async with asyncio.timeout(seconds) as limit:
                await self._publisher.publish(message)
        except TimeoutError:
            if not limit.expired():
                raise
            problem = f"The message got no acknowledgement within {seconds} s, and may or may not be stored."
            raise RecoverableConnectionError(problem) from None

    def in_background(self, function: Callable[[], Coroutine[None, None, None]]) -> None:
        """Run a chore on the event loop, until the chore ends or the client closes."""

        def start() -> None:
            self._chores.add(chore := asyncio.create_task(function()))
            chore.add_done_callback(self._chores.discard)

        self.loop.apply(start)

    async def _end_chores(self) -> None:
        for chore in self._chores:
            chore.cancel()
        await asyncio.gather(*self._chores, return_exceptions=True)


_CLIENTS: list[SharedClient] = []
_PAUSED: list[SharedClient] = []
_LEFT: deque[tuple[TransportOptions, Results]] = deque(maxlen=_MOST_LEFT)
"""Results outlast their connection: Celery closes that connection without a pool, and after an outage."""


def _take_results(options: TransportOptions) -> Results | None:
    for index, (earlier, results) in enumerate(_LEFT):
        if earlier == options:
            del _LEFT[index]
            return results
    return None


def _pause_loops() -> None:
    """Let a fork wait until the event loops are idle, so the child inherits no half-imported module."""
    RENEWING.acquire()
    for client in _CLIENTS:
        client.loop.busy.acquire()
        _PAUSED.append(client)


def _resume_loops() -> None:
    while _PAUSED:
        _PAUSED.pop().loop.busy.release()
    RENEWING.release()


def _forget_loops() -> None:
    _CLIENTS.clear()
    _LEFT.clear()
    _resume_loops()


at_fork(before=_pause_loops, after_in_parent=_resume_loops, after_in_child=_forget_loops)
