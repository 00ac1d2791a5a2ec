"""Acquires single tasks of a shared queue for `basic_get`, and no task between the calls."""

import asyncio
from collections import deque

from kafkawire.errors import KafkaError
from kraft.celery.options import TransportOptions
from kraft.celery.subscriptions import Subscriptions
from kraft.client.sharing.deliveries import Delivery, Outcome
from kraft.client.sharing.member import ShareMember, ShareOptions
from kraft.sdk.closing import cleanup_timeout
from kraft.sdk.errors import explained
from kraft.sdk.runtime import ClientRuntime

_TIMEOUT = 30.0


class Poller:
    """A member of the namespace's share group. Other threads use the methods without `async`."""

    def __init__(self, runtime: ClientRuntime, options: TransportOptions, queue: str) -> None:
        self._runtime = runtime
        self._options = options
        self._queue = queue
        self._arrived: deque[Delivery] = deque()
        sharing = ShareOptions(options.namespace, ignores_assignment=True)
        self._member = ShareMember(
            runtime.cluster, sharing, self._arrived.extend, lambda *_: None, self._fail
        )
        self.subscriptions = Subscriptions(runtime, options, self._member, self._fail)
        self._error: KafkaError | None = None
        self._has_joined = False
        self._turn = asyncio.Lock()
        runtime.on_close(self.close, early=True)

    @property
    def attempts(self) -> int:
        """The attempts that each task has."""
        return self.subscriptions.attempts

    def _fail(self, error: KafkaError) -> None:
        self._error = error

    async def take(self) -> Delivery | None:
        """Acquire the queue's next task, or return None if no task is available."""
        member = self._member
        async with self._turn:
            if not self._has_joined:
                await self.subscriptions.add(self._queue)
                self._has_joined = True
            try:
                with explained():
                    async with asyncio.timeout(_TIMEOUT):
                        await member.flush()  # a message that was requeued is available again
                        await self.subscriptions.look()
                        if not self._arrived:
                            member.limit = member.unsettled + 1
                            await member.fetch_once()
            finally:
                member.limit = 0
            if self._arrived:
                return self._arrived.popleft()
            if self._error is not None:
                raise self._error
            return None

    def latest(self, delivery: Delivery) -> Delivery:
        """The delivery itself: a task that returns after a lost lock is a new message."""
        return delivery

    def settle(self, delivery: Delivery, outcome: Outcome | None) -> None:
        """End a delivery without waiting. None gives back a task that has not begun."""
        self._runtime.call_soon(lambda: self._member.settle(delivery, outcome or Outcome.GIVE_BACK))

    async def close(self) -> None:
        """Send the outcomes, release the other tasks, and leave the group."""
        self._runtime.forget(self.close)
        try:
            await self.subscriptions.close()
        finally:
            await self._member.close(cleanup_timeout(self._options.settings))
