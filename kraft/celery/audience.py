"""Keeps a task out of a priority topic that the queue's workers ignore, as those of version 0.5.0 do."""

import asyncio
import logging
from contextlib import suppress

from kafkawire.errors import KafkaError
from kraft.celery import backlog
from kraft.celery.bindings import Mark, StoredBindings
from kraft.celery.options import TransportOptions
from kraft.client.sharing.priorities import priority_topic
from kraft.sdk.runtime import ClientRuntime

_log = logging.getLogger(__name__)

_TIMEOUT = 5.0
"""Seconds for which a silent coordinator holds up a task."""
_DISCOVERY = 30.0
"""Seconds in which a worker finds a new priority topic, also with many queues."""
_RECHECK = 10.0
"""Seconds for which a sender relies on the workers' subscriptions."""


class Audience:
    """Runs on the client's event loop."""

    def __init__(self, runtime: ClientRuntime, options: TransportOptions, stored: StoredBindings) -> None:
        self._runtime = runtime
        self._options = options
        self._stored = stored
        self._valid_until: dict[tuple[str, int], float] = {}
        self._unread_since: dict[tuple[str, int], float] = {}
        """The priorities whose topic the running workers should find, and have not found."""
        self._ignored: set[tuple[str, int]] = set()

    async def reads(self, queue: str, priority: int) -> bool:
        """Whether the queue's workers read the priority's topic, or will find that topic."""
        clock = asyncio.get_running_loop().time
        step = (queue, priority)
        if clock() >= self._valid_until.get(step, 0.0):
            if step in self._valid_until:  # other sends go on with the last answer
                self._valid_until[step] = clock() + _RECHECK
            with suppress(KafkaError, TimeoutError):  # the write reports the cluster's failures
                self._note(queue, priority, await asyncio.wait_for(self._is_ignored(*step), _TIMEOUT))
            self._valid_until[step] = clock() + _RECHECK
        return step not in self._ignored

    def _note(self, queue: str, priority: int, is_ignored: bool) -> None:
        if is_ignored and all(ignored_queue != queue for ignored_queue, _ in self._ignored):
            _log.warning("tasks of queue %r lose their priority. Upgrade its workers", queue)
        (self._ignored.add if is_ignored else self._ignored.discard)((queue, priority))

    async def _is_ignored(self, queue: str, priority: int) -> bool:
        runtime = self._runtime
        group = self._options.namespace
        topic = self._options.queue_topic(queue)
        subscribed = await backlog.subscribed_topics(runtime, group)
        step = (queue, priority)
        is_unread = topic in subscribed and priority_topic(topic, priority) not in subscribed
        if not is_unread:
            self._unread_since.pop(step, None)
            if topic in subscribed or not await backlog.was_consumed(runtime, group, topic):
                return False
        # A worker stores the mark before it subscribes, so the mark is read last.
        if Mark("prioritized", queue) not in await self._stored.marks():
            return True
        now = asyncio.get_running_loop().time()
        # The mark outlasts a return to older workers.
        return is_unread and now - self._unread_since.setdefault(step, now) >= _DISCOVERY
