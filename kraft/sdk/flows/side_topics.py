"""Creates the topics that serve another topic: for its dead letters, its delayed records and its priorities.

A side topic gets its topic's replication factor and own `min.insync.replicas`. While the topic awaits more
replicas, the side topic names no factor, so the cluster lets both grow without any client's permissions.

A side topic also follows its topic's `max.message.bytes`: a record that exceeds the side topic's limit raises
that limit as far as the topic's limit allows.
"""

import asyncio
import logging
import math
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from functools import partial

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.records import BATCH_OVERHEAD
from kraft.client.connections import CONNECTION_FAILURES
from kraft.client.errors import SecurityError
from kraft.client.producing.batches import headers_size, record_size
from kraft.client.retries import Backoff
from kraft.sdk.config_requests import TOPIC, alter_configs, await_configs, leaders_of
from kraft.sdk.errors import DENIED, UnreachableError, explained
from kraft.sdk.optional_configs import Fallback, create_with_fallbacks
from kraft.sdk.outgoing import EncodedChunk, EncodedRecord
from kraft.sdk.runtime import ClientRuntime

_log = logging.getLogger(__name__)

REASON_BYTES = 64 * 1024
"""An upper bound for the headers that a dead letter adds."""

_CHECK_INTERVAL = 0.5
"""Seconds between checks whether a write waits for a deleted topic."""
_FITTING_WAIT = 2.0
"""Seconds for which a task waits for room in its dead letter topic."""
_SMALL = 2048
"""Bytes of a record that is assumed to fit, so that most clients never ask for a limit."""
_WRAPPING = BATCH_OVERHEAD + 256
"""Bytes that a batch and the headers of a delayed record add."""
_LIMIT = "max.message.bytes"
_NO_LIMIT = 2**31 - 1
_MIN_ISR = "min.insync.replicas"
_NOT_COPIED = ("leader.replication.throttled.replicas", "follower.replication.throttled.replicas")


def size_of(records: EncodedRecord | EncodedChunk) -> int:
    """An upper estimate of the bytes that a record, or a chunk's largest record, needs in a side topic."""
    if isinstance(records, EncodedRecord):
        key = records.key
        value = records.value
    else:
        key, value = (
            max(filter(None, column or ()), key=len, default=None)
            for column in (records.keys, records.values)
        )
    return _WRAPPING + record_size(key, value) + headers_size(records.headers or [])


class SideTopics:
    """The side topics of one client."""

    def __init__(self, runtime: ClientRuntime) -> None:
        self._runtime = runtime
        self._creators: dict[str, Callable[[], Awaitable[bool]]] = {}
        self._served: dict[str, tuple[str, int]] = {}
        """The topic that each side topic of `ensure` serves, and its extra bytes."""
        self._writes: Counter[str] = Counter()
        self._task: asyncio.Task[None] | None = None
        self._limits: dict[str, float] = {}
        """The size up to which a side topic needs no look at its limit."""
        self._fittings: dict[str, asyncio.Task[None]] = {}
        runtime.on_close(self._close)

    async def ensure(
        self,
        name: str,
        served: str,
        config: Mapping[str, str],
        *,
        extra_bytes: int = 0,
        size: int = 0,
        retries: bool = True,
    ) -> bool:
        """Create the topic if it is missing, and say whether it was. Keeps the settings for `restoring`.

        An existing topic gets room for a record of `size` bytes, as in `fit`. With `retries`, an unreachable
        cluster is asked again for the request timeout.
        """
        self._remember(name, served, config, extra_bytes)
        self._served[name] = served, extra_bytes
        was_missing = await (self._create_with_retries(name) if retries else self._creators[name]())
        await self.fit(name, served, size, extra_bytes=extra_bytes)
        return was_missing

    async def ensure_twin(self, name: str, served: str, *, size: int = 0) -> bool:
        """Like `ensure`, for a topic that has the partitions and the configuration of the `served` topic."""
        self._remember(name, served, None, 0)
        was_missing = await self._create_with_retries(name)
        await self.fit(name, served, size)
        return was_missing

    async def _create_with_retries(self, name: str) -> bool:
        options = self._runtime.cluster.options
        clock = asyncio.get_running_loop().time
        backoff = Backoff(options.retry)
        deadline = clock() + options.request_timeout
        while True:
            try:
                return await self._creators[name]()
            except UnreachableError as error:
                if clock() >= deadline:
                    raise
                self._runtime.cluster.events.retry(ApiKey.CREATE_TOPICS, name, error, backoff)
            await backoff.pause(until=deadline)

    def _remember(self, name: str, served: str, config: Mapping[str, str] | None, extra_bytes: int) -> None:
        """Keep the topic's settings, for a deletion of the topic and for a new cluster."""
        self._creators[name] = partial(_create, self._runtime, name, served, config, extra_bytes)
        self._runtime.lookup.creators[name] = partial(self._create_in_new_cluster, name, served)

    async def _create_in_new_cluster(self, name: str, served: str) -> None:
        await self._runtime.lookup.restore(served)
        await self._create_with_retries(name)

    async def fit(self, name: str, served: str, size: int, *, extra_bytes: int = 0) -> None:
        """Raise the topic's limit to that of `served` plus `extra_bytes`, if a record of `size` may not fit.

        A failure is only logged, because the write reports whether the record was too large.
        """
        if size <= self._limits.get(name, _SMALL):
            return
        runtime = self._runtime
        level = logging.INFO
        try:
            async with asyncio.timeout(runtime.cluster.options.request_timeout):
                limit = await _limit_of(runtime, name)
                self._limits[name] = limit - extra_bytes
                if (
                    size > limit - extra_bytes
                    and (wanted := await _limit_of(runtime, served, extra_bytes)) > limit
                ):
                    level = logging.WARNING
                    await alter_configs(runtime.cluster, TOPIC, name, {_LIMIT: str(wanted)})
                    await _await_limit(runtime, name, wanted)
                    self._limits[name] = wanted - extra_bytes
        except (KafkaError, *CONNECTION_FAILURES) as error:
            if isinstance(error, KafkaError) and error.code in DENIED:
                self._limits[name] = math.inf
            _log.log(level, "%s of %s cannot follow that of %s: %r", _LIMIT, name, served, error)

    async def fit_all(self, records: Iterable[EncodedRecord]) -> None:
        """Run `fit` for those records that go to a side topic."""
        if self._served:
            for record in records:
                if record.topic in self._served:
                    served, extra_bytes = self._served[record.topic]
                    await self.fit(record.topic, served, size_of(record), extra_bytes=extra_bytes)

    async def await_fitting(self, name: str) -> None:
        """Wait a short time for the end of the topic's `fit_soon`, if one is under way."""
        if (fitting := self._fittings.get(name)) is not None:
            await asyncio.wait([fitting], timeout=_FITTING_WAIT)

    def fit_soon(self, name: str, served: str, size: int, *, extra_bytes: int = 0) -> None:
        """Run `fit` in the background, unless that is under way."""
        if (
            size > self._limits.get(name, _SMALL)
            and name not in self._fittings
            and not self._runtime.is_closing
        ):
            self._fittings[name] = asyncio.create_task(self.fit(name, served, size, extra_bytes=extra_bytes))
            self._fittings[name].add_done_callback(lambda _: self._fittings.pop(name))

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
        tasks = [task for task in (self._task, *self._fittings.values()) if task is not None]
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)


async def _limit_of(runtime: ClientRuntime, topic: str, extra_bytes: int = 0) -> int:
    """The topic's limit plus `extra_bytes`. A cluster that states no limit counts as having none."""
    limit = (await runtime.admin.effective_configs(topic, [_LIMIT])).get(_LIMIT)
    return min(int(limit or _NO_LIMIT) + extra_bytes, _NO_LIMIT)


async def _await_limit(runtime: ClientRuntime, topic: str, limit: int) -> None:
    """Wait until the topic's leaders know its new limit."""
    cluster = runtime.cluster
    await await_configs(cluster, leaders_of(cluster, topic), TOPIC, topic, {_LIMIT: str(limit)})


async def _create(
    runtime: ClientRuntime, name: str, served: str, config: Mapping[str, str] | None, extra_bytes: int
) -> bool:
    """Create a missing topic that has one partition and is as durable as the `served` topic.

    The new topic accepts records that are `extra_bytes` larger. Without a `config`, the new topic has the
    partitions and the own configuration of the `served` topic.
    """
    cluster = runtime.cluster
    admin = runtime.admin
    with _naming_permissions(name, served), explained():
        if name not in cluster.topics:
            await cluster.refresh([name])
        if name in cluster.topics:
            return False
        wanted, fallbacks = await _configs_for(runtime, served, config, extra_bytes)
        count = await runtime.partition_count(served)
        replicas = await admin.factor_to_follow(served)
        create = partial(
            admin.create_topic, name, partitions=count if config is None else 1, replication_factor=replicas
        )
        try:
            accepted = await create_with_fallbacks(
                name, lambda configs: create(configs=configs), wanted, fallbacks
            )
            if _MIN_ISR in wanted.keys() - accepted.keys():
                text = "the cluster has refused %s=%s for topic %s, which has the cluster's default instead"
                _log.info(text, _MIN_ISR, wanted[_MIN_ISR], name)
        except KafkaError as error:
            if error.code is not ErrorCode.TOPIC_ALREADY_EXISTS:
                raise
    await runtime.partition_count(name)
    return True


async def _configs_for(
    runtime: ClientRuntime, served: str, config: Mapping[str, str] | None, extra_bytes: int
) -> tuple[dict[str, str], list[Fallback]]:
    """The configs of a new side topic, and what it can do with if the cluster refuses them."""
    fallbacks: list[Fallback] = [(_LIMIT, None), (_MIN_ISR, None)]
    own = await runtime.admin.topic_configs(served)
    if config is None:
        return {key: value for key, value in own.items() if key not in _NOT_COPIED}, fallbacks
    # A copy of an inherited minimum would count as somebody's choice, and never rise.
    limits = {_MIN_ISR: own[_MIN_ISR]} if own.get(_MIN_ISR) else {}
    if limit := (await runtime.admin.effective_configs(served, [_LIMIT])).get(_LIMIT):
        fallbacks.insert(0, (_LIMIT, limit))
        limits[_LIMIT] = str(min(int(limit) + extra_bytes, _NO_LIMIT))
    return {**limits, **config}, fallbacks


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
