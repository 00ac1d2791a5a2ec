"""The synchronous `connect` and its client."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import AbstractContextManager, contextmanager
from typing import TYPE_CHECKING, Any, Self, Unpack, overload

from kraft.sdk.client import AsyncClient
from kraft.sdk.client import connect as connect_async
from kraft.sdk.errors import ClientClosedError
from kraft.sdk.serializers import BYTES, PLAIN_KEY, PlainKey
from kraft.sdk.settings import ClientSettings, SettingsSource
from kraft.sync.loop_thread import LoopSource, LoopThread
from kraft.sync.queue import Queue
from kraft.sync.reader import Reader, with_blocking_callbacks
from kraft.sync.topic import Topic
from kraft.sync.transactions import Transaction

if TYPE_CHECKING:
    from typing_extensions import TypeForm

    from kraft.sdk.client import TopicNames
    from kraft.sdk.flows.durations import Duration
    from kraft.sdk.health import Health
    from kraft.sdk.queues.options import QueueOptions
    from kraft.sdk.reading.options import ReadOptions
    from kraft.sdk.serializers import ValueType


class SyncClient:
    """The connections to one cluster, from `kraft.sync.connect`. All threads can share one client."""

    def __init__(self, client: AsyncClient) -> None:
        self._client = client
        self._loops = LoopSource(client.runtime)
        if client.runtime.is_lazy:
            return
        try:
            self._loop.call(client.runtime.open)
        except BaseException:
            self._loop.stop()
            raise

    @property
    def _loop(self) -> LoopThread:
        return self._loops.current()

    def __enter__(self) -> Self:
        self._loop.apply(self._client.runtime.check)
        return self

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        self._close(failing=error is not None)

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
        """Name a topic and the types of its values and keys. Nothing is sent to the cluster."""
        return Topic(self._loops, self._client.topic(name, value=value, key=key))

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
        """Like `Topic.read`, for a list of topics or names, or for a pattern from `re.compile`."""
        if isinstance(topics, Iterable) and not isinstance(topics, str):
            topics = [topic.twin if isinstance(topic, Topic) else topic for topic in topics]
        options = with_blocking_callbacks(self._loop, options)
        reader = self._loop.apply(lambda: self._client.read(topics, value=value, key=key, **options))
        return Reader(self._loop, reader)

    @overload
    def queue[K, V](
        self, topics: Iterable[Topic[K, V]], name: str, **options: Unpack[QueueOptions]
    ) -> Queue[K, V]: ...
    @overload
    def queue(
        self, topics: Iterable[str], name: str, **options: Unpack[QueueOptions]
    ) -> Queue[PlainKey, bytes]: ...
    def queue(self, topics: Any, name: str, **options: Unpack[QueueOptions]) -> Queue[Any, Any]:
        """Like `Topic.queue`, for a list of topics or names: `k.queue([paid, free], "resize")`."""
        listed = topics if isinstance(topics, Iterable) and not isinstance(topics, str) else [topics]
        twins = [topic.twin if isinstance(topic, Topic) else topic for topic in listed]
        return Queue(self._loop, self._loop.apply(lambda: self._client.queue(twins, name, **options)))

    def transaction(self) -> AbstractContextManager[Transaction]:
        """Send records atomically. Leaving the block commits, and an exception aborts."""
        return self._transaction()

    @contextmanager
    def _transaction(self) -> Iterator[Transaction]:
        loop = self._loop
        block = loop.apply(self._client.transaction)
        transaction = loop.call(block.__aenter__)
        try:
            yield Transaction(loop, transaction)
        except BaseException as error:
            loop.clean_up(block.__aexit__, type(error), error, error.__traceback__)
            raise
        loop.call(block.__aexit__, None, None, None)

    def topics(self) -> list[str]:
        """List the names of the cluster's topics, without internal topics."""
        return self._loop.call(self._client.topics)

    def health(self, timeout: Duration = 3.0) -> Health:
        """Tell whether the client can do its work, for a readiness probe. No failure is raised."""
        from kraft.sdk.health import Health

        try:
            return self._loop.call(self._client.health, timeout)
        except ClientClosedError as error:
            return Health(ready=False, problems=(str(error),))

    def flush(self, timeout: Duration | None = None) -> None:
        """Wait for all records that are queued at this moment. Raises the error of a failed `send_soon`."""
        self._loop.call(self._client.flush, timeout)

    def exit_on_sigterm(self) -> None:
        """Let SIGTERM end the program after its current records. Call this on the main thread."""
        self._client.exit_on_sigterm()

    def close(self) -> None:
        """Close readers, abort open transactions, flush, and disconnect. Closing twice does nothing."""
        self._close(failing=False)

    def _close(self, *, failing: bool) -> None:
        if (loop := self._loops.newest) is not None:
            loop.close(failing=failing)


Client = SyncClient


def connect(
    servers: SettingsSource | None = None, /, *, lazy: bool = False, **settings: Unpack[ClientSettings]
) -> Client:
    """Connect at once, with the arguments of `kraft.connect`; raises UnreachableError.

    A `lazy` client connects at its first use in each process. The client closes at the end of its `with`
    block, at `close`, when nothing refers to the client any more, or else when the program exits.
    """
    return Client(connect_async(servers, lazy=lazy, **settings))
