"""A client's lifecycle: its connections, its producer, and the event loop and process that own them."""

import asyncio
import itertools
import time
from _thread import RLock
from collections.abc import AsyncGenerator, Awaitable, Callable, Coroutine, Hashable, Mapping
from concurrent.futures import Future
from contextlib import AsyncExitStack, suppress
from functools import cached_property, lru_cache, partial
from threading import get_ident
from typing import TYPE_CHECKING, Protocol, cast
from weakref import WeakSet

from kraft.client.cluster import ClusterClient
from kraft.client.connections import Dial, dial_tcp
from kraft.client.errors import SettingsError
from kraft.sdk.errors import CLOSED, FORKED, ClientClosedError, explained
from kraft.sdk.forks import disconnect_inherited
from kraft.sdk.redirections import FOLLOWED, replacement_of, with_cluster
from kraft.sdk.settings import ClientSettings
from kraft.sdk.settings.options import cluster_options, given_options
from kraft.sdk.telemetry.providers import Telemetry
from kraft.sdk.topic_lookup import TopicLookup
from kraft.system.forks import at_fork

if TYPE_CHECKING:
    from kraft.client.admin import Admin
    from kraft.sdk.sender import RecordSender
    from kraft.sdk.telemetry.operations import ClientTelemetry


Closer = Callable[[], Awaitable[None]]

RENEWING = RLock()
"""Held while a lazy client gets a new runtime or thread. gevent leaves this kind of lock as it is."""

_GENERATIONS = itertools.count(1)
"""One sequence for all clients, because clients can share a registry and its caches."""


@lru_cache(maxsize=1000)
def _generation_of(_identity: Hashable) -> int:
    """The generation that began when this process first met a cluster."""
    return next(_GENERATIONS)


def _telemetry(settings: ClientSettings, cluster: ClusterClient) -> ClientTelemetry | None:
    if not (wanted := settings.get("telemetry")):
        return None
    try:
        from kraft.sdk.telemetry.operations import ClientTelemetry
    except ImportError as error:
        if not (error.name or "").startswith("opentelemetry"):
            raise
        raise SettingsError("telemetry needs OpenTelemetry. Run: pip install 'kraft-node[otel]'") from None
    providers = wanted if isinstance(wanted, Telemetry) else Telemetry()
    return ClientTelemetry(providers, cluster, settings["bootstrap_servers"])


SIGTERM_STATUS = 143
"""The status that a shell gives a process which SIGTERM has ended."""


class WindsDown(Protocol):
    """A reader, a processor or a queue."""

    async def _wind_down(self) -> None:
        """Return when the records in progress are finished, or after `drain_timeout_ms`."""


class ClientRuntime:
    """Everything that the topics, readers and transactions of one client share.

    A runtime serves one event loop of one process, until `close`. A `lazy` runtime opens at its first use.
    When it is spent, the client and its topics move on to `current`; readers and transactions stay behind.
    """

    def __init__(self, settings: ClientSettings, *, lazy: bool = False, dial: Dial = dial_tcp) -> None:
        self.settings = settings
        self.own_settings = settings
        """The application's settings, whatever a test has put in their place."""
        self._followed: Mapping[str, object] | None = None
        """The last redirection that the client has taken over from a test in another process."""
        self.is_lazy = lazy
        self.cluster = ClusterClient(settings["bootstrap_servers"], cluster_options(settings), dial)
        self.cluster.on_replaced.append(self._enter_new_cluster)
        self.cluster_generation = 0
        """Rises when another cluster replaces the client's cluster. Schema ids hold for one generation."""
        self._unknown_cluster = object()
        """Stands for the cluster's identity until the first metadata."""
        self.topics_with_schema_ids: set[str] = set()
        """The topics whose serializers have got a schema id in this generation."""
        self.lookup = TopicLookup(
            self.cluster,
            settings.get("max_block_ms", 60_000) / 1000,
            may_create=settings.get("allow_auto_create_topics", True),
        )
        self.telemetry = _telemetry(settings, self.cluster)
        self._loop: asyncio.AbstractEventLoop | None = None
        self._thread: int | None = None
        """The thread of the event loop, while the client can be used."""
        self.is_forked = False
        self._closed = False
        self._parts: dict[object, object] = {}
        self._closing = asyncio.Lock()
        self._closers: list[Closer] = []
        self._early_closers: list[Closer] = []
        self.consumers: WeakSet[WindsDown] = WeakSet()
        self.exit_hold: asyncio.Event | None = None
        """Exists once the program is about to exit, and is set when the held calls shall end."""
        self._guard: AsyncGenerator[None] | None = None
        self._newest = [self] if lazy else []
        """One item, which all runtimes of a lazy client share."""
        if lazy:
            _OWNED.add(self)

    def current(self) -> ClientRuntime:
        """The runtime that serves the client now. Any thread may call this."""
        if not self.is_lazy:
            return self
        if FOLLOWED:
            self._follow_test()
        if self._newest[0]._is_spent:
            with RENEWING:
                if self._newest[0]._is_spent:
                    successor = ClientRuntime(self._newest[0].settings, lazy=True)
                    successor._succeed(self._newest[0])
                    self._make_newest(successor)
        return self._newest[0]

    def _make_newest(self, successor: ClientRuntime) -> None:
        successor.own_settings = self.own_settings
        successor._followed = self._newest[0]._followed
        successor._newest = self._newest
        self._newest[0] = successor

    def _follow_test(self) -> None:
        """A child that outlives the test's block stays with the test's cluster."""
        with RENEWING:
            replacement = replacement_of(self.own_settings)
            if replacement is not None and replacement != self._newest[0]._followed:
                self.redirect(with_cluster(self.own_settings, replacement))
                self._newest[0]._followed = replacement

    def redirect(self, settings: ClientSettings) -> None:
        """Let a lazy client go on with other settings, and forget what it knows about its cluster."""
        successor = ClientRuntime(settings, lazy=True)
        successor._enter_new_cluster()
        with RENEWING:
            if not self._newest[0].is_open:  # a reader that was made earlier must not reach the old cluster
                self._newest[0]._closed = True
            self._make_newest(successor)

    @property
    def is_open(self) -> bool:
        """Whether the runtime serves an event loop."""
        return self._loop is not None and not self._is_spent

    def _succeed(self, former: ClientRuntime) -> None:
        """The topics of a lazy client keep their schema ids, so this runtime must know their cluster."""
        self.cluster.succeed(former.cluster)
        self.cluster_generation = former.cluster_generation
        self.topics_with_schema_ids = set(former.topics_with_schema_ids)

    @property
    def _is_spent(self) -> bool:
        has_lost_loop = self._loop is not None and self._loop.is_closed()
        return self.is_forked or has_lost_loop or (self._closed and not self.is_closing)

    @cached_property
    def sender(self) -> RecordSender:
        """The producer. Its modules load with the first record."""
        from kraft.sdk.sender import RecordSender

        if self.telemetry is None:
            return RecordSender(self.cluster, self.lookup, self.settings)
        from kraft.sdk.telemetry.sending import ObservedSender

        return ObservedSender(self.cluster, self.lookup, self.settings, self.telemetry)

    def schema_generation(self) -> int:
        """A shared registry drops its ids when it sees a higher generation than ever before.

        A new client has seen no replacement, although the registry may have ids of its cluster's predecessor.
        So each cluster that is new to the process begins a generation. A client that does not know its
        cluster yet begins a generation too.
        """
        identity = self.cluster.identity
        return max(self.cluster_generation, _generation_of(identity or self._unknown_cluster))

    def _enter_new_cluster(self) -> None:
        self.cluster_generation = next(_GENERATIONS)
        outdated_topics = self.topics_with_schema_ids
        self.topics_with_schema_ids = set()
        if "sender" in vars(self):
            self.sender.enter_new_cluster(outdated_topics)

    @property
    def admin(self) -> Admin:
        """Creates and deletes topics. Its modules load on first use."""
        from kraft.client.admin import Admin

        return Admin(self.cluster, **given_options(self.settings, timeout="default_api_timeout_ms"))

    def part[P](self, kind: Callable[[ClientRuntime], P]) -> P:
        """The client's only instance of a class that builds on the runtime, made on first use."""
        if kind not in self._parts:
            self._parts[kind] = kind(self)
        return cast(P, self._parts[kind])

    @property
    def is_closing(self) -> bool:
        """Whether `close` is under way."""
        return self._closing.locked()

    def clock_ms(self) -> int:
        """Milliseconds since the epoch."""
        return time.time_ns() // 1_000_000

    def check(self) -> None:
        """Raise ClientClosedError unless the client is open on the running event loop, or can open lazily."""
        if self._thread != get_ident() or self._loop is None or not self._loop.is_running():
            if not self.is_lazy or self._loop or self._is_spent or not asyncio._get_running_loop():
                raise ClientClosedError(self._problem())
            self._bind()

    def _problem(self) -> str:
        if self.is_forked:
            return FORKED
        if self._loop is None and not self._closed:
            return "The client is not open. Write `async with kraft.connect(...) as k:`, or pass lazy=True."
        if self._loop is not None and self._loop.is_closed():
            return "The client's event loop is closed. Connect again on this loop, or use kraft.sync."
        if self._closed:
            return CLOSED
        return "The client belongs to another event loop. Connect once for each loop, or use kraft.sync."

    def call_soon(self, callback: Callable[[], object]) -> None:
        """Run `callback` on the event loop of an open client. Any thread or signal handler may call this."""
        if self._loop is not None and self._thread is not None:
            with suppress(RuntimeError):  # the loop is closed
                self._loop.call_soon_threadsafe(callback)

    def submit(self, work: Callable[[ClientRuntime], Coroutine[object, object, None]]) -> Future[None] | None:
        """Start `work` on the event loop from any thread. None if the client is not open."""
        if self._loop is None or self._thread is None or self._loop.is_closed():
            return None
        return asyncio.run_coroutine_threadsafe(work(self), self._loop)

    async def wind_down(self) -> None:
        """Hold the consumers, and wait until they have finished their records. See `exiting`."""
        self.exit_hold = asyncio.Event()
        await asyncio.gather(*(consumer._wind_down() for consumer in self.consumers), return_exceptions=True)
        async with self._closing:  # an exit must not interrupt a flush
            pass

    async def hold_if_exiting(self) -> None:
        """Never return in a program that is about to exit."""
        if self.exit_hold is not None:
            await self.exit_hold.wait()
            raise asyncio.CancelledError

    def release_held(self) -> None:
        """End the calls that `hold_if_exiting` holds. Any thread or signal handler may call this."""
        if self.exit_hold is not None:
            self.call_soon(self.exit_hold.set)

    def on_close(self, closer: Closer, *, early: bool = False) -> None:
        """Await `closer` when the client closes, newest first. The client still works meanwhile.

        All `early` closers run together, before the others.
        """
        (self._early_closers if early else self._closers).append(closer)

    def forget(self, closer: Closer) -> None:
        """Undo `on_close`."""
        for closers in (self._closers, self._early_closers):
            if closer in closers:
                closers.remove(closer)

    async def partition_count(self, topic: str) -> int:
        """The number of a topic's partitions; raises UnknownTopicError or UnreachableError."""
        self.check()
        return await self.lookup.partition_count(topic)

    async def open(self) -> None:
        """Connect to a broker; raises UnreachableError. After a failure, `open` may be called again.

        A lazy runtime leaves connecting to its first request.
        """
        if self._loop is not None or self._closed or self.is_lazy:
            self.check()
            return
        try:
            with explained():
                await self.cluster.refresh()
            if self._closed:  # by another task, meanwhile
                self.check()
        except BaseException:
            await self._disconnect()
            raise
        if self._guard is None:
            self._bind()

    def _bind(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._thread = get_ident()
        _OWNED.add(self)
        if self.telemetry is not None:
            self.telemetry.open()
        self._guard = self._close_with_loop()
        with suppress(StopIteration):  # the generator reaches its `yield` without waiting
            self._guard.asend(None).send(None)

    async def _close_with_loop(self) -> AsyncGenerator[None]:
        """Close a forgotten client: `asyncio.run` finalizes generators before it closes the loop."""
        try:
            yield
        finally:
            if not self._closed:
                self._guard = None
                await self.close(failing=True)

    async def close(self, *, failing: bool = False) -> None:
        """Close readers and transactions, flush, and disconnect. A second call waits for the first.

        With `failing`, another exception is under way: the flush is bounded, and only logs its failure.
        """
        # A forked child shares the parent's sockets and selector, and must not touch either.
        if self._loop is None or self._loop.is_closed() or self.is_forked:
            self._closed = True
            return
        async with self._closing, AsyncExitStack() as steps:
            if self._closed:
                return
            self.check()
            steps.push_async_callback(self._disconnect)
            steps.push_async_callback(self.lookup.close)
            steps.push_async_callback(self._close_sender, failing=failing)
            try:
                if self._early_closers:
                    await asyncio.gather(*(closer() for closer in self._early_closers))
            finally:
                closers = self._closers
                self._closers = []
                for closer in closers:
                    steps.push_async_callback(closer)

    async def _close_sender(self, *, failing: bool) -> None:
        self._closed = True
        self._thread = None
        if self._guard is not None:
            await self._guard.aclose()
        if "sender" in vars(self):
            await self.sender.close(failing=failing)

    async def _disconnect(self) -> None:
        if self.telemetry is not None:
            self.telemetry.close()
        await self.cluster.close(partial(ClientClosedError, CLOSED) if self._closed else None)
        await asyncio.sleep(0)  # transports close their sockets in the loop's next pass


_OWNED: WeakSet[ClientRuntime] = WeakSet()
"""The runtimes that belong to this process."""

_INHERITED: set[ClientRuntime] = set()
"""Kept forever: the finalizers of a parent's tasks would take its sockets out of the shared selector."""


def _disown_after_fork() -> None:
    RENEWING.release()
    _INHERITED.update(_OWNED)
    for runtime in _OWNED:
        if runtime._thread is not None:  # else a killed worker's tasks stay locked while this child lives
            for descriptor in runtime.cluster.descriptors():
                disconnect_inherited(descriptor)
        runtime.is_forked = True
        runtime._thread = None


at_fork(before=RENEWING.acquire, after_in_parent=RENEWING.release, after_in_child=_disown_after_fork)
