"""Creates the topics that serve another topic: for its dead letters, and for its delayed records."""

from __future__ import annotations

import asyncio
import logging
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from functools import partial

from kafkawire.errors import ErrorCode, KafkaError
from kraft.client.errors import SecurityError
from kraft.sdk.errors import explained
from kraft.sdk.runtime import ClientRuntime

_log = logging.getLogger(__name__)

_CHECK_INTERVAL = 0.5
"""Seconds between checks whether a write waits for a deleted topic."""


class SideTopics:
    """The side topics of one client."""

    def __init__(self, runtime: ClientRuntime) -> None:
        self._runtime = runtime
        self._creators: dict[str, Callable[[], Awaitable[bool]]] = {}
        self._writes: Counter[str] = Counter()
        self._task: asyncio.Task[None] | None = None
        runtime.on_close(self._close)

    async def ensure(
        self, name: str, served: str, config: Mapping[str, str], *, extra_bytes: int = 0
    ) -> bool:
        """Create the topic if it is missing, and say whether it was. Keeps the settings for `restoring`."""
        self._creators[name] = partial(_create, self._runtime, name, served, config, extra_bytes)
        return await self._creators[name]()

    @contextmanager
    def restoring(self, topics: Iterable[str]) -> Iterator[None]:
        """Surround a write to `topics`. A deleted side topic among them is created again meanwhile."""
        names = Counter(self._creators.keys() & topics)
        self._writes += names
        if names and (self._task is None or self._task.done()) and not self._runtime.is_closing:
            self._runtime.check()
            self._task = asyncio.create_task(self._restore())
        try:
            yield
        finally:
            self._writes -= names

    async def _restore(self) -> None:
        while self._writes:
            await asyncio.sleep(_CHECK_INTERVAL)
            for name in sorted(self._writes):
                try:
                    await self._creators[name]()
                except KafkaError as error:  # the write reports its own failure
                    _log.info("cannot create %s again: %s", name, error)

    async def _close(self) -> None:
        if self._task is not None:
            self._task.cancel()
            await asyncio.gather(self._task, return_exceptions=True)


async def _create(
    runtime: ClientRuntime, name: str, served: str, config: Mapping[str, str], extra_bytes: int
) -> bool:
    """Create a missing topic that has one partition and is as durable as the `served` topic.

    The new topic accepts records that are `extra_bytes` larger.
    """
    cluster, admin = runtime.cluster, runtime.admin
    with _naming_permissions(name, served), explained():
        if name not in cluster.topics:
            await cluster.refresh([name])
        if name in cluster.topics:
            return False
        limits = await admin.effective_configs(served, ["min.insync.replicas", "max.message.bytes"])
        limits["max.message.bytes"] = str(min(int(limits["max.message.bytes"]) + extra_bytes, 2**31 - 1))
        await runtime.partition_count(served)
        replicas = len(cluster.topics[served].partitions[0].replicas)
        try:
            await admin.create_topic(
                name, partitions=1, replication_factor=replicas, configs={**limits, **config}
            )
        except KafkaError as error:
            if error.code is not ErrorCode.TOPIC_ALREADY_EXISTS:
                raise
    await runtime.partition_count(name)
    return True


@contextmanager
def _naming_permissions(name: str, served: str) -> Iterator[None]:
    """A hidden topic looks like a missing topic, so the broker's denial may name the wrong permission."""
    try:
        yield
    except SecurityError as error:
        if error.code is not ErrorCode.TOPIC_AUTHORIZATION_FAILED:
            raise
        raise SecurityError(
            f"{error.code.name}: cannot find or create topic {name!r}. Ask the cluster's operator for "
            f"WRITE on that topic. A missing topic also needs CREATE, and DESCRIBE_CONFIGS on {served!r}.",
            error.code,
        ) from None
