"""Reads a namespace's dead letters, so that one of its workers marks each task as failed.

The brokers write a dead letter after a task's last attempt, and the worker of that attempt may be dead.
"""

import asyncio
import logging
from collections import deque

from kafkawire.errors import KafkaError
from kraft.celery.options import TransportOptions
from kraft.client.retries import RESTARTS, Backoff
from kraft.client.sharing.deliveries import Delivery, Outcome
from kraft.client.sharing.member import ShareMember, ShareOptions
from kraft.sdk.closing import cleanup_timeout
from kraft.sdk.errors import explained
from kraft.sdk.queues.group_settings import configure_group
from kraft.sdk.queues.options import QueueOptions
from kraft.sdk.queues.prepared_topics import PreparedTopics
from kraft.sdk.runtime import ClientRuntime

_log = logging.getLogger(__name__)

_GROUP = QueueOptions(start=600, backoff=15, dead_letter=None)
"""A new group skips old dead letters: their results may have expired, and their errbacks have run."""
_MOST_HELD = 100
_EXHAUSTED = ("__dlq.errors.message", b"Offset delivery count exceeded the threshold.")


def has_used_all_attempts(letter: Delivery) -> bool:
    """Whether the brokers have ended the task. Otherwise a worker has rejected the task."""
    return _EXHAUSTED in letter.headers


class LetterFeed:
    """A member of the share group `NAMESPACE.failures`. Other threads use only `ready` and `settle`."""

    def __init__(self, runtime: ClientRuntime, options: TransportOptions, topic: str) -> None:
        self.ready: deque[Delivery] = deque()
        self._runtime = runtime
        self._options = options
        self._topic = topic
        sharing = ShareOptions(f"{options.namespace}.failures", ignores_assignment=True)
        self._member = ShareMember(runtime.cluster, sharing, self.ready.extend, lambda *_: None, self._fail)
        self._prepared = PreparedTopics(self._member, self._set_up, self._fail)
        self._joining = asyncio.create_task(self._join())
        runtime.on_close(self.close, early=True)

    async def _join(self) -> None:
        backoff = Backoff(RESTARTS)
        while True:
            try:
                with explained():
                    await self._prepared.prepare(self._topic)
                    self._member.subscribe([self._topic])
                    await self._member.start()
            except KafkaError as error:
                if not error.code.retriable:
                    self._fail(error)
                    return
                await backoff.pause()
            else:
                self._member.limit = _MOST_HELD
                return

    async def _set_up(self, topic: str) -> None:
        wanted = _GROUP if self._options.group.get("configure", True) else QueueOptions(configure=False)
        level = await self._member.share_version()
        group = self._member.options.group_id
        await configure_group(self._runtime, topic, group, wanted, level, has_tasks=False)

    def _fail(self, error: KafkaError) -> None:
        _log.warning("this worker marks no dead letters of %s as failed: %s", self._topic, error)

    def settle(self, letter: Delivery, outcome: Outcome) -> None:
        """End a delivery without waiting."""
        self._runtime.call_soon(lambda: self._member.settle(letter, outcome))

    async def close(self) -> None:
        """Give back the dead letters that are not marked, and leave the group."""
        self._runtime.forget(self.close)
        self._joining.cancel()
        await asyncio.wait([self._joining])
        await self._prepared.close()
        await self._member.close(cleanup_timeout(self._options.settings))
