"""The entry to the SDK: `connect` and its client."""

from __future__ import annotations

import os
import re
from collections.abc import Generator, Iterable
from contextlib import AbstractAsyncContextManager
from typing import TYPE_CHECKING, Any, Self, Unpack, cast, overload

from kraft.client.cluster import describe_topics
from kraft.sdk.errors import UsageError, explained
from kraft.sdk.redirections import replacement_of, with_cluster
from kraft.sdk.runtime import ClientRuntime
from kraft.sdk.serializers import BYTES, PLAIN_KEY, PlainKey, serializer_for
from kraft.sdk.settings import ClientSettings, SettingsSource, parse_settings
from kraft.sdk.settings.from_text import switch_from_text
from kraft.sdk.topic import AsyncTopic, Topic

if TYPE_CHECKING:
    from typing_extensions import TypeForm

    from kraft.sdk.flows.durations import Duration
    from kraft.sdk.flows.transactions import Transaction
    from kraft.sdk.health import Health
    from kraft.sdk.queues.options import QueueOptions
    from kraft.sdk.queues.queue import Queue
    from kraft.sdk.reading.options import ReadOptions
    from kraft.sdk.reading.reader import Reader
    from kraft.sdk.serializers import ValueType

TopicNames = str | Iterable[str] | re.Pattern[str]


def current_runtime() -> ClientRuntime:
    """A property that follows a lazy client's current runtime. Other clients keep the faster attribute."""

    def current(owner: object) -> ClientRuntime:
        first: ClientRuntime = vars(owner)["runtime"]
        return first.current()

    def remember(owner: object, first: ClientRuntime) -> None:
        vars(owner)["runtime"] = first

    return cast(ClientRuntime, property(current, remember))


class LazyTopic[K, V](AsyncTopic[K, V]):
    """A topic of a lazy client."""

    runtime = current_runtime()


class AsyncClient:
    """The connections to one cluster, from `connect`. All tasks of an event loop can share one client."""

    def __init__(self, runtime: ClientRuntime) -> None:
        self.runtime = runtime

    def __await__(self) -> Generator[object, None, Self]:
        return self.__aenter__().__await__()

    async def __aenter__(self) -> Self:
        await self.runtime.open()
        return self

    async def __aexit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        await self.runtime.close(failing=error is not None)

    if not TYPE_CHECKING:  # type checkers refuse a plain `with` by themselves

        def __enter__(self, *_: object) -> None:
            raise UsageError("This client is asynchronous. Write `async with`, or use kraft.sync.connect.")

        __exit__ = __enter__

    @overload
    def topic(self, name: str) -> Topic[PlainKey, bytes]: ...
    @overload
    def topic[V](self, name: str, *, value: ValueType[V]) -> Topic[PlainKey, V]: ...
    @overload
    def topic[K](self, name: str, *, key: ValueType[K]) -> Topic[K, bytes]: ...
    @overload
    def topic[V, K](self, name: str, *, value: ValueType[V], key: ValueType[K]) -> Topic[K, V]: ...
    @overload
    def topic[V](self, name: str, *, value: TypeForm[V]) -> Topic[PlainKey, V]: ...
    @overload
    def topic[V, K](self, name: str, *, value: TypeForm[V], key: ValueType[K]) -> Topic[K, V]: ...
    def topic(self, name: str, *, value: Any = BYTES, key: Any = PLAIN_KEY) -> Topic[Any, Any]:
        """Name a topic and the types of its values and keys. Nothing is sent to the cluster.

        A type is a dataclass, a msgspec struct, a pydantic model, a union of these, `bytes`, `str`, `int`,
        `kraft.JSON` or a `Serializer`. Values are bytes by default. Without a key type, keys may be bytes,
        str, int or UUID, and are read as bytes.
        """
        kind = LazyTopic if self.runtime.is_lazy else Topic
        return kind(self.runtime, name, serializer_for(key), serializer_for(value))

    @overload
    def read[K, V](self, topics: Iterable[Topic[K, V]], **options: Unpack[ReadOptions]) -> Reader[K, V]: ...
    @overload
    def read(self, topics: TopicNames, **options: Unpack[ReadOptions]) -> Reader[PlainKey, bytes]: ...
    @overload
    def read[V](
        self, topics: TopicNames, *, value: ValueType[V], **options: Unpack[ReadOptions]
    ) -> Reader[PlainKey, V]: ...
    @overload
    def read[K](
        self, topics: TopicNames, *, key: ValueType[K], **options: Unpack[ReadOptions]
    ) -> Reader[K, bytes]: ...
    @overload
    def read[V, K](
        self,
        topics: TopicNames,
        *,
        value: ValueType[V],
        key: ValueType[K],
        **options: Unpack[ReadOptions],
    ) -> Reader[K, V]: ...
    @overload
    def read[V](
        self, topics: TopicNames, *, value: TypeForm[V], **options: Unpack[ReadOptions]
    ) -> Reader[PlainKey, V]: ...
    @overload
    def read[V, K](
        self, topics: TopicNames, *, value: TypeForm[V], key: ValueType[K], **options: Unpack[ReadOptions]
    ) -> Reader[K, V]: ...
    def read(
        self, topics: Any, *, value: Any = BYTES, key: Any = PLAIN_KEY, **options: Unpack[ReadOptions]
    ) -> Reader[Any, Any]:
        """Like `Topic.read`, for a list of topics or names, or for a pattern from `re.compile`.

        A pattern must match the whole name, and also finds topics that are created later. `value` and `key`
        are the types of topics that are given by name or pattern.
        """
        from kraft.sdk.reading.selection import reader_of

        return reader_of(self.runtime, topics, lambda name: self.topic(name, value=value, key=key), options)

    @overload
    def queue[K, V](
        self, topics: Iterable[Topic[K, V]], name: str, **options: Unpack[QueueOptions]
    ) -> Queue[K, V]: ...
    @overload
    def queue(
        self, topics: Iterable[str], name: str, **options: Unpack[QueueOptions]
    ) -> Queue[PlainKey, bytes]: ...
    def queue(self, topics: Any, name: str, **options: Unpack[QueueOptions]) -> Queue[Any, Any]:
        """Like `Topic.queue`, for a list of topics or names: `k.queue([paid, free], "resize")`.

        The topics are served in turn. With `order="strict"`, an earlier topic always comes first.
        """
        from kraft.sdk.queues.queue import Queue

        listed = topics if isinstance(topics, Iterable) and not isinstance(topics, str) else [topics]
        typed = [topic if isinstance(topic, AsyncTopic) else self.topic(topic) for topic in listed]
        if foreign := [topic for topic in typed if topic.runtime is not self.runtime]:
            raise UsageError(
                f"{foreign[0]!r} is not a topic of this client. Pass the result of k.topic(name)."
            )
        return Queue(typed, name, options)

    def transaction(self) -> AbstractAsyncContextManager[Transaction]:
        """Send records atomically: `async with k.transaction() as tx`, then `await tx.send(topic, value)`.

        Leaving the block commits, and an exception aborts. After an OutcomeUnknownError or a cancelled
        commit, the transaction may be committed. After any other error, no record is visible.
        """
        from kraft.sdk.flows.transactions import TransactionPool

        return self.runtime.part(TransactionPool).transaction()

    async def topics(self) -> list[str]:
        """List the names of the cluster's topics, without internal topics."""
        self.runtime.check()
        with explained():
            response = await self.runtime.cluster.metadata(None)
        return [topic.name for topic in describe_topics(response) if not topic.internal]

    async def health(self, timeout: Duration = 3.0) -> Health:
        """Tell whether the client can do its work, for a readiness probe. A failure is reported, not raised.

        The client is ready if a broker responds within `timeout`, and no reader is stalled or failed.
        """
        from kraft.sdk.health import check_health

        return await check_health(self.runtime, timeout)

    async def flush(self, timeout: Duration | None = None) -> None:
        """Wait for all records that are queued at this moment. Raises the error of a failed `send_soon`.

        After `timeout`, the call raises OutcomeUnknownError, and the records stay queued.
        """
        self.runtime.check()
        await self.runtime.sender.flush(timeout)

    def exit_on_sigterm(self) -> None:
        """Let SIGTERM end the program cleanly. Call this on the main thread.

        This client's readers, processors and queues finish their current records. The calling task is then
        cancelled, so the `with` blocks commit, leave their groups and flush. The program exits with status
        143. The code behind a loop or a `handle` call does not run.
        """
        from kraft.sdk.exiting import exit_on_sigterm

        exit_on_sigterm(self.runtime)

    async def close(self) -> None:
        """Close readers, abort open transactions, flush, and disconnect. Closing twice does nothing.

        `close_timeout_ms` bounds the wait for the brokers. A lazy client connects again at its next use.
        """
        await self.runtime.close()


Client = AsyncClient


class _LazyClient(AsyncClient):
    runtime = current_runtime()


def connect(
    servers: SettingsSource | None = None, /, *, lazy: bool = False, **settings: Unpack[ClientSettings]
) -> Client:
    """Make a client: `async with kraft.connect("localhost:9092") as k`, or `k = await kraft.connect(...)`.

    `servers` is "host:port,host:port", a dictionary of confluent-kafka or aiokafka, or the path of a
    properties file. Entering the block raises UnreachableError if no broker responds. Leaving the block
    closes the client. The default address is the variable KRAFT_BOOTSTRAP, or else "localhost:9092".

    A `lazy` client needs no block, and may be a module's global. The client connects at its first use, and
    again after a fork, after `close`, and after the end of its event loop.
    """
    lazy = switch_from_text("lazy", lazy)
    fallback = os.environ.get("KRAFT_BOOTSTRAP") or ("localhost:9092" if servers is None else "")
    parsed = parse_settings(servers, settings, default_servers=fallback)
    if not lazy and (replacement := replacement_of(parsed)) is not None:
        parsed = with_cluster(parsed, replacement)
    runtime = ClientRuntime(parsed, lazy=lazy)
    return _LazyClient(runtime) if lazy else Client(runtime)
