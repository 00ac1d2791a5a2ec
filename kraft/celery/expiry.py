"""The argument `x-expires`: a shared queue loses its messages after that time without a use.

As on Redis, a use is a publication or a consumption by a process that has declared the argument. No broker
knows the argument, so the next such process deletes the expired messages.
"""

import asyncio
import logging
from collections.abc import Callable

from kafkawire.errors import KafkaError
from kraft.celery import backlog
from kraft.celery.bindings import Mark, StoredBindings
from kraft.celery.options import TransportOptions
from kraft.sdk.runtime import ClientRuntime

_log = logging.getLogger(__name__)


class Expiry:
    """The expiry of one queue. All methods run on the client's event loop."""

    def __init__(
        self, runtime: ClientRuntime, options: TransportOptions, stored: StoredBindings, queue: str, ms: int
    ) -> None:
        self.ms = ms
        self._runtime = runtime
        self._options = options
        self._stored = stored
        self._mark = Mark("used", queue)
        self._interval_ms = max(ms // 10, 1000)
        """The uses within this time share one record."""
        self._noted_ms = 0

    async def use(self) -> None:
        """Delete the expired messages, and store the time of this use."""
        if (now_ms := self._runtime.clock_ms()) - self._noted_ms >= self._interval_ms:
            await self.apply()
            await self._stored.put(self._mark)
            self._noted_ms = now_ms

    async def keep(self, is_consumed: Callable[[], bool]) -> None:
        """Use the queue for as long as a consumer does."""
        while is_consumed():
            try:
                await self.use()
            except KafkaError as error:
                _log.warning("cannot store the use of queue %r: %s", self._mark.queue, error)
            await asyncio.sleep(self._interval_ms / 2000)

    async def apply(self) -> None:
        """Delete the messages that were in the queue when the queue expired. Delayed tasks stay."""
        runtime = self._runtime
        group = self._options.namespace
        queue = self._mark.queue
        if (used_ms := (await self._stored.marks()).get(self._mark)) is None:
            return
        # A running consumer stores its next use before the second interval ends.
        expired_ms = used_ms + 2 * self._interval_ms + self.ms
        topic = self._options.queue_topic(queue)
        if runtime.clock_ms() < expired_ms or topic in await backlog.subscribed_topics(runtime, group):
            return
        topics = await backlog.topics_of(runtime, topic)
        if count := sum(
            [
                await backlog.delete_before(runtime, group, priority_topic, expired_ms)
                for priority_topic in topics
            ]
        ):
            _log.warning("%d messages of queue %r have expired, as its x-expires demands", count, queue)
