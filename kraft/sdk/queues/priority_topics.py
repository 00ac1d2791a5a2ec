"""Creates the topic of a priority for its first sender, and lets workers find that topic.

A worker looks for all priorities of its topics, so senders and workers need not agree on any.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Collection, Iterable
from functools import lru_cache, partial

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.priorities import priority_topics_of
from kraft.client.bell import Bell
from kraft.client.connections import CONNECTION_FAILURES
from kraft.client.retries import Backoff
from kraft.client.sharing.priorities import PRIORITIES, priority_topic, split_priority
from kraft.sdk.errors import UsageError, explained
from kraft.sdk.flows.side_topics import SideTopics
from kraft.sdk.runtime import ClientRuntime

_log = logging.getLogger(__name__)


_LOOKUP_INTERVAL = 2.0
_NAMES_PER_SECOND = 200
"""A worker of many topics lengthens the interval, so that its lookups keep this rate."""
_DENIED_PAUSE = 600.0
"""Seconds until a worker looks again for topics that it may not see. Brokers log each denial."""


def checked_priority(priority: int) -> int:
    """Return one of the `PRIORITIES`; raises UsageError for anything else."""
    if not isinstance(priority, int) or isinstance(priority, bool) or priority not in PRIORITIES:
        raise UsageError(f"priority={priority!r} is wrong. Pass an int from -9 to 9; higher comes first.")
    return priority


@lru_cache(1024)
def _names_of(topic: str) -> tuple[str, ...]:
    """The names that the topic's priority topics can have, highest priority first."""
    return tuple(priority_topics_of(topic))


class _Watches:
    """The bells of one client's watches."""

    def __init__(self, _: ClientRuntime) -> None:
        self.bells: set[Bell] = set()


async def ensure_priority_topic(runtime: ClientRuntime, topic: str, priority: int, *, size: int = 0) -> str:
    """Create the topic of a priority if it is missing, and return its name. See `SideTopics.ensure_twin`."""
    if not checked_priority(priority):
        return topic
    if split_priority(topic)[1]:
        raise UsageError(f"{topic!r} is already a priority topic. Send to {split_priority(topic)[0]!r}.")
    if (name := priority_topic(topic, priority)) not in _names_of(topic):
        raise UsageError(f"The priority topic {name!r} exceeds 249 characters. Use a shorter topic name.")
    await runtime.lookup.partition_count(topic, create=True)
    if await runtime.part(SideTopics).ensure_twin(name, topic, size=size):
        for bell in runtime.part(_Watches).bells:
            bell.ring()
    return name


async def find_priority_topics(runtime: ClientRuntime, topics: Iterable[str]) -> list[str]:
    """The priority topics of `topics` that exist, and are visible to this client."""
    codes = await _look_up(runtime, [name for topic in topics for name in _names_of(topic)])
    return [name for name, code in codes.items() if code == ErrorCode.NONE]


async def _look_up(runtime: ClientRuntime, names: list[str]) -> dict[str, int]:
    if not names:
        return {}
    response = await _retried(runtime, partial(runtime.cluster.metadata, names))
    return {topic.name: topic.error_code for topic in response.topics if topic.name}


async def _retried[T](runtime: ClientRuntime, ask: Callable[[], Awaitable[T]]) -> T:
    """Ask for metadata until a broker responds; raises UnreachableError after the request timeout."""
    cluster = runtime.cluster
    clock = asyncio.get_running_loop().time
    backoff = Backoff(cluster.options.retry)
    deadline = clock() + cluster.options.request_timeout
    with explained():
        while True:
            try:
                return await ask()
            except CONNECTION_FAILURES as failure:
                if clock() >= deadline:
                    raise
                cluster.events.retry(ApiKey.METADATA, "priority topics", failure, backoff)
            await backoff.pause(until=deadline)


class PriorityWatch:
    """Awaits `on_found` for each priority topic of `topics()`, and again if that topic is created anew.

    `on_failure` gets the permanent error of an `on_found` in the background, and the watch ends.
    """

    def __init__(
        self,
        runtime: ClientRuntime,
        topics: Callable[[], Collection[str]],
        on_found: Callable[[str], Awaitable[None]],
        on_failure: Callable[[KafkaError], object],
    ) -> None:
        self._runtime = runtime
        self._topics = topics
        self._on_found = on_found
        self._on_failure = on_failure
        self._reported: set[str] = set()
        self._denied_until: dict[str, float] = {}
        self._turn = asyncio.Lock()
        self._bell = Bell()
        self._task: asyncio.Task[None] | None = None
        self._is_closed = False

    async def look(self) -> None:
        """Report the topics that exist now; raises KafkaError. From then on, the watch looks by itself."""
        if self._task is None and not self._is_closed:
            self._runtime.part(_Watches).bells.add(self._bell)
            self._task = asyncio.create_task(self._keep_looking())
        async with self._turn:
            codes = await _look_up(self._runtime, self._missing())
            self._note_denials(codes)
            if found := [name for name, code in codes.items() if code == ErrorCode.NONE]:
                await _retried(self._runtime, partial(self._runtime.cluster.refresh, found))
            for name in found:
                if split_priority(name)[0] in self._topics() and not self._is_closed:
                    await self._on_found(name)
                    self._reported.add(name)

    def _missing(self) -> list[str]:
        """The names to ask for. Of a topic's denied names, the first stands for all."""
        now = asyncio.get_running_loop().time()
        denied = self._denied_until
        names = dict.fromkeys(name for topic in self._topics() for name in _names_of(topic))
        self._reported = {
            name for name in self._reported if name in names and name in self._runtime.cluster.topics
        }
        denied = {name: denied[name] for name in names if name in denied}
        self._denied_until = denied
        first = {split_priority(name)[0]: name for name in reversed(denied)}
        due = [name for name in first.values() if denied[name] <= now]
        return [*due, *(name for name in names if name not in self._reported and name not in denied)]

    def _note_denials(self, codes: dict[str, int]) -> None:
        denied = self._denied_until
        until = asyncio.get_running_loop().time() + _DENIED_PAUSE
        hidden = [name for name, code in codes.items() if code == ErrorCode.TOPIC_AUTHORIZATION_FAILED]
        for granted in (codes.keys() & denied.keys()) - set(hidden):
            for name in _names_of(split_priority(granted)[0]):
                denied.pop(name, None)
        for topic in sorted({split_priority(name)[0] for name in hidden if name not in denied}):
            text = "ACLs hide priority topics of %s, whose tasks would wait. They need READ on the prefix %r"
            _log.info(text, topic, f"{topic}.priority-")
        denied.update(dict.fromkeys(hidden, until))

    async def _keep_looking(self) -> None:
        clock = asyncio.get_running_loop().time
        while True:
            names = sum(len(_names_of(topic)) for topic in self._topics())
            await self._bell.wait(clock() + max(_LOOKUP_INTERVAL, names / _NAMES_PER_SECOND))
            try:
                with explained():
                    await self.look()
            except KafkaError as error:  # the member reports a cluster that does not respond
                if not error.code.retriable:
                    self._on_failure(error)
                    return

    async def close(self) -> None:
        """Stop looking."""
        self._is_closed = True
        self._runtime.part(_Watches).bells.discard(self._bell)
        if self._task is not None:
            self._task.cancel()
            await asyncio.wait([self._task])
