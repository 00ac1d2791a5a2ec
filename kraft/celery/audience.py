"""Asks which topics the namespace's workers read, so that no task goes to a topic that they ignore."""

from __future__ import annotations

import asyncio
import logging
from contextlib import closing, suppress

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.protocol.share_groups.share_group_describe import (
    ShareGroupDescribeRequest,
    ShareGroupDescribeResponse,
)
from kraft.client.coordinators import Coordinator, CoordinatorType
from kraft.client.retries import Backoff
from kraft.client.sharing.priorities import split_priority
from kraft.sdk.errors import explained
from kraft.sdk.queues.priority_topics import ensure_priority_topic
from kraft.sdk.runtime import ClientRuntime

_log = logging.getLogger(__name__)

_TIMEOUT = 5.0
_DISCOVERY = 5.0
"""Seconds in which a worker finds a new priority topic."""
_RECHECK, _RECHECK_IGNORED = 10.0, 1.0
"""Seconds for which a sender relies on the workers' subscriptions."""


async def subscribed_topics(runtime: ClientRuntime, group: str) -> set[str]:
    """The topics to which the group's members subscribe; raises KafkaError."""
    request = ShareGroupDescribeRequest([group])
    with explained(), closing(Coordinator(runtime.cluster, CoordinatorType.GROUP, group)) as coordinator:
        response = await coordinator.ask(ApiKey.SHARE_GROUP_DESCRIBE, request, _error, _TIMEOUT)
    return {name for member in response.groups[0].members for name in member.subscribed_topic_names}


def _error(response: ShareGroupDescribeResponse) -> ErrorCode:
    code = ErrorCode.of(response.groups[0].error_code)
    return ErrorCode.NONE if code is ErrorCode.GROUP_ID_NOT_FOUND else code


class Audience:
    """Chooses the topic for a task's priority. A worker of version 0.5.0 reads no priority topic."""

    def __init__(self, runtime: ClientRuntime, group: str) -> None:
        self._runtime, self._group = runtime, group
        self._valid_until: dict[str, float] = {}
        self._ignored: set[str] = set()
        """The priority topics whose queue has workers, of which none reads the topic."""
        self._turn = asyncio.Lock()

    async def topic_for(self, topic: str, priority: int, size: int) -> str:
        """The priority's topic, or `topic` while the queue has only workers that ignore the priority."""
        name = await ensure_priority_topic(self._runtime, topic, priority, size=size)
        if self._is_stale(name):
            async with self._turn:
                if self._is_stale(name):
                    await self._check(topic, name)
        return topic if name in self._ignored else name

    def _is_stale(self, name: str) -> bool:
        return asyncio.get_running_loop().time() >= self._valid_until.get(name, 0.0)

    async def _check(self, topic: str, name: str) -> None:
        clock = asyncio.get_running_loop().time
        is_known = any(split_priority(each)[0] == topic for each in self._ignored)
        deadline, backoff = (
            clock() + (0 if is_known else _DISCOVERY),
            Backoff(self._runtime.cluster.options.retry),
        )
        with suppress(KafkaError):  # the write reports the cluster's failures
            while (is_ignored := await self._is_ignored(topic, name)) and clock() < deadline:
                await backoff.pause(until=deadline)
            (self._ignored.add if is_ignored else self._ignored.discard)(name)
            if is_ignored and not is_known:
                _log.warning(
                    "tasks lose their priority, because no worker reads %s. Upgrade the workers", name
                )
        self._valid_until[name] = clock() + (_RECHECK_IGNORED if name in self._ignored else _RECHECK)

    async def _is_ignored(self, topic: str, name: str) -> bool:
        subscribed = await subscribed_topics(self._runtime, self._group)
        return topic in subscribed and name not in subscribed
