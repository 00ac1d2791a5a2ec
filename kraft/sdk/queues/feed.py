"""Drives a queue's member: opens and closes the member, and turns its deliveries into tasks."""

import asyncio
import logging
from collections import deque
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import AsyncExitStack, suppress
from functools import partial
from itertools import islice
from threading import get_ident
from typing import TYPE_CHECKING, Any

import msgspec

from kafkawire.errors import ErrorCode, KafkaError
from kraft.client.retries import RESTARTS, Backoff
from kraft.client.sharing.deliveries import Delivery, Outcome
from kraft.client.sharing.member import ShareMember, ShareOptions
from kraft.client.sharing.priorities import split_priority
from kraft.sdk.closing import cleanup_timeout, close_timeout
from kraft.sdk.errors import (
    DeserializationError,
    UnknownTopicError,
    UnreachableError,
    UsageError,
    explain,
    explained,
)
from kraft.sdk.flows.failure_policy import doubled
from kraft.sdk.flows.relay import DelayRelays
from kraft.sdk.flows.side_topics import SideTopics
from kraft.sdk.flows.waiting_records import await_due
from kraft.sdk.forks import as_worker
from kraft.sdk.health import ReaderHealth, ReaderState, Vitals
from kraft.sdk.outages import OutageLog
from kraft.sdk.outputs import Outputs
from kraft.sdk.queues.dead_letter_room import make_room
from kraft.sdk.queues.ends import await_ends, find_ends
from kraft.sdk.queues.group_settings import GroupSettings, configure_group, keep_unfinished_tasks
from kraft.sdk.queues.options import QueueOptions, queue_settings
from kraft.sdk.queues.prepared_topics import PreparedTopics
from kraft.sdk.queues.priority_topics import PriorityWatch, ensure_priority_topic
from kraft.sdk.queues.queue_topics import QueueTopics
from kraft.sdk.queues.tasks import QueueTask
from kraft.sdk.reading.holders import WAITING_THREAD
from kraft.sdk.settings.options import given_options
from kraft.sdk.typed_topic import StoredParts, TypedTopic

if TYPE_CHECKING:
    from kraft.sdk.telemetry.reading import ReadObserver

_log = logging.getLogger(__name__)

_OUTCOMES = {"accepted": Outcome.ACCEPT, "released": Outcome.RELEASE, "rejected": Outcome.REJECT}
_MOST_SHARED_PARTITIONS = 100
"""Up to this size of a queue's topics, each worker fetches from all partitions. A broker's 2,000 share
sessions then fit its limit of 200,000 partitions."""


class TaskFeed[K, V]:
    """The member of one queue. The member acquires only as many records as `want` has announced."""

    def __init__(self, topics: Sequence[TypedTopic[K, V]], name: str, options: QueueOptions) -> None:
        self._topics = QueueTopics(topics, is_strict=options.get("order") == "strict")
        runtime = topics[0].runtime
        self.runtime = runtime
        for topic in topics:
            self.settings = queue_settings(runtime.settings, topic.name, name, options)
        self.name = name
        self.topic_names = self._topics.given
        self.group = GroupSettings()
        self.drain_timeout = self.settings.get("drain_timeout_ms", 10_000) / 1000
        self.is_stopping = False
        """Ends the fetching before `stop` has run. Any thread may set this."""
        self.stopped = asyncio.Event()
        """Set when no more tasks are handed out."""
        self.changed = asyncio.Event()
        """Set when a delivery has arrived, a task has got its outcome, or the feed has stopped."""
        self.failure: BaseException | None = None
        self.is_driven = False
        """Whether a handler takes the tasks."""
        self.runs_unattended = False
        """Whether the feed serves a background handler without an end."""
        self.observer: ReadObserver | None = None
        if runtime.telemetry is not None:
            from kraft.sdk.telemetry.reading import ReadObserver

            self.observer = ReadObserver(runtime.telemetry, name)
        self.lost_outcomes = 0
        """The number of accepted or rejected tasks that may return, since `flush` has last reported them."""
        self.outputs = Outputs(f"queue {name!r} delivers its unfinished tasks again")
        """The records that the application's loops have sent. A handler's call has outputs of its own."""
        self._accepting: set[asyncio.Task[None]] = set()
        self._options = options
        self._registry_outage = OutageLog(
            _log, f"queue {name} waits for the schemas of its tasks", f"queue {name} has its schemas"
        )
        self._member: ShareMember | None = None
        self._watch: PriorityWatch | None = None
        self._thread = 0
        self._companions = AsyncExitStack()
        self._arrived: deque[Delivery] = deque()
        self._backing_off: dict[Delivery, asyncio.TimerHandle] = {}
        self._demand = 0
        self._turn = asyncio.Lock()
        self._closing = asyncio.Lock()
        self.is_closed = False

    @property
    def is_new(self) -> bool:
        """Whether the feed has not been opened yet."""
        return self._member is None

    @property
    def member(self) -> ShareMember:
        """The member of an open feed; raises UsageError or ClientClosedError."""
        self.runtime.check()
        if self._member is None:
            block = "with" if WAITING_THREAD.get() else "async with"
            raise UsageError(f"The queue is not open. Write `{block} topic.queue(name) as queue:`.")
        return self._member

    async def open(self, on_client_close: Callable[[], Awaitable[None]]) -> None:
        """Set up the group, and join. After a failure, `open` may be called again.

        The queue of a lazy client waits for the brokers until `stop`, as an open queue does in an outage.
        In the background, such a queue also waits for its topics.
        """
        backoff = Backoff(RESTARTS)
        outage = OutageLog(_log, f"queue {self.name} waits for the brokers", f"queue {self.name} is open")
        warnings = self.runtime.part(Vitals).warnings
        try:
            while True:
                try:
                    await self._open(on_client_close)
                    break
                except (UnreachableError, UnknownTopicError) as error:
                    may_wait = self.runs_unattended or isinstance(error, UnreachableError)
                    if not self.runtime.is_lazy or self.is_stopping or not may_wait:
                        raise
                    outage.failed(error)
                    warnings[self] = f"queue {self.name} is not open yet: {error}"
                    await backoff.pause()
        finally:
            warnings.pop(self, None)
        outage.succeeded()

    async def _open(self, on_client_close: Callable[[], Awaitable[None]]) -> None:
        runtime = self.runtime
        runtime.check()
        if self._member is not None:
            raise UsageError("A queue can be opened only once. Call queue() again.")
        for topic in self.topic_names:
            await runtime.partition_count(topic)
        limits = given_options(self.settings, max_bytes="fetch_max_bytes", max_wait="fetch_max_wait_ms")
        options = ShareOptions(self.name, **limits)
        member = ShareMember(runtime.cluster, options, self._take_deliveries, self._note_loss, self.fail)
        prepared: PreparedTopics = PreparedTopics(
            member, lambda topic: self._set_up(member, prepared, topic), self.fail
        )
        watch = PriorityWatch(
            runtime, lambda: self.topic_names, partial(self._add, member, prepared), self.fail
        )
        try:
            await self._join(member, prepared, watch)
            runtime.check()
        except BaseException:
            await watch.close()
            await prepared.close()
            await member.close(0)
            raise
        self._member = member
        self._watch = watch
        self._thread = get_ident()
        self._companions.enter_context(as_worker())
        self._companions.push_async_callback(prepared.close)
        for closer, is_early in ((on_client_close, True), (self._close_with_client, False)):
            runtime.on_close(closer, early=is_early)
            self._companions.callback(runtime.forget, closer)
        runtime.part(Vitals).queues[self] = self._health
        self._companions.callback(runtime.part(Vitals).queues.pop, self)
        if self._options.get("deliver_delayed", True):
            relays = DelayRelays(runtime)
            relays.follow(lambda: list(self._topics.ranks))
            self._companions.push_async_callback(relays.close)
        if self.is_stopping:
            self.stop()

    async def _set_up(self, member: ShareMember, prepared: PreparedTopics, topic: str) -> None:
        runtime = self.runtime
        await runtime.partition_count(topic)
        if topic in self.topic_names or not prepared.is_prepared(split_priority(topic)[0]):
            level = await member.share_version()
            self.group = await configure_group(runtime, topic, self.name, self._options, level)
        elif self._options.get("configure", True):
            await keep_unfinished_tasks(runtime.cluster, topic)
        known = runtime.cluster.topics
        partitions = sum(
            len(known[topic_name].partitions) for topic_name in self.topic_names if topic_name in known
        )
        # An assignment may lack the most urgent topic altogether.
        takes_all = self._topics.is_ranked or (
            partitions <= _MOST_SHARED_PARTITIONS and await member.is_on_kraft_node()
        )
        member.options = msgspec.structs.replace(
            member.options, renews=self.group.renews, ignores_assignment=takes_all
        )

    async def _add(self, member: ShareMember, prepared: PreparedTopics, topic: str) -> None:
        """Take the tasks of a priority topic too."""
        self._topics.add(topic)
        await prepared.prepare(topic)
        member.subscribe(self._topics.ranks, self._topics.ranks)
        priority = split_priority(topic)[1]
        is_safe = self.group.starts_at_first or priority in self._options.get("priorities", ())
        if not is_safe and not await member.starts_priorities_at_first():
            text = "queue %s may skip the first tasks of %s: pass priorities=[%d], or start at earliest"
            _log.warning(text, self.name, topic, priority)

    async def _join(self, member: ShareMember, prepared: PreparedTopics, watch: PriorityWatch) -> None:
        limit = self.settings.get("default_api_timeout_ms", 60_000) / 1000
        with explained(), suppress(TimeoutError):
            async with asyncio.timeout(limit):
                for topic in self.topic_names:
                    await prepared.prepare(topic)
                    for priority in filter(None, self._options.get("priorities", ())):
                        await self._add(
                            member, prepared, await ensure_priority_topic(self.runtime, topic, priority)
                        )
                await watch.look()
                member.subscribe(self._topics.ranks, self._topics.ranks)
                try:
                    return await member.start()
                except KafkaError as error:
                    if error.code is not ErrorCode.GROUP_ID_NOT_FOUND:
                        raise
                    advice = "A queue cannot have the name of a consumer group."
                    raise UsageError(f"{error.message.rstrip('.')}. {advice}") from None
        raise UnreachableError(
            f"Queue {self.name!r} could not be joined within {limit:g} s. Check the brokers."
        )

    async def stop_at_end(self) -> None:
        """Let the feed stop when the group has finished the tasks that exist now."""
        member = self.member
        assert self._watch is not None
        await self._watch.look()
        topics = list(self._topics.ranks)
        if self._options.get("deliver_delayed", True):
            await await_due(self.runtime, topics)
        known = self.runtime.cluster.topics  # a priority topic may have been deleted
        stable_only = self._options.get("stable_only", False)
        uncommitted = self.settings.get("isolation_level") == "read_uncommitted"
        ends = [
            await find_ends(self.runtime, topic, stable_only=stable_only, uncommitted=uncommitted)
            for topic in topics
            if topic in self.topic_names or topic in known
        ]

        async def watch() -> None:
            try:
                await await_ends(member, ends, starts_at_first=self.group.starts_at_first)
            except KafkaError as error:
                self.fail(error)
            self.stop()

        if not self.stopped.is_set():
            self._companions.push_async_callback(cancel, asyncio.create_task(watch()))

    def _health(self) -> tuple[ReaderHealth, str | None]:
        assert self._member is not None
        partitions = len(self._member.assignment)
        error = self._member.error
        state: ReaderState
        if error:
            state = "failed"
        elif partitions:
            state = "reading"
        else:
            state = "joining"
        problem = None if error is None else f"queue {self.name} has failed: {error}"
        return ReaderHealth(self.topic_names, self.name, state, partitions, None), problem

    # -- tasks ------------------------------------------------------------------------------------

    def want(self, count: int) -> None:
        """Announce that the application can start `count` more tasks. A negative count takes that back."""
        self._demand += count
        if (member := self._member) is not None:
            room = 0 if self.is_stopping else max(0, self._demand - len(self._arrived))
            member.limit = member.unsettled + room

    def _take_deliveries(self, deliveries: list[Delivery]) -> None:
        self._arrived += deliveries
        if self._options.get("configure", True):
            make_room(self.runtime, self.group.dead_letter, deliveries)
        self.changed.set()
        if self.stopped.is_set():
            self._release_waiting()

    def _note_loss(self, deliveries: list[Delivery], reason: str) -> None:
        self.lost_outcomes += sum(
            delivery.outcome in (Outcome.ACCEPT, Outcome.REJECT) for delivery in deliveries
        )
        if lost := [
            delivery for delivery in deliveries if delivery.outcome is None or not delivery.outcome.is_release
        ]:
            more = f" and {len(lost) - 1} more" if len(lost) > 1 else ""
            text = "queue %s has lost the task of %s-%d at offset %d%s, which may run again: %s"
            _log.warning(text, self.name, *lost[0].partition, lost[0].offset, more, reason)
            if self.observer is not None:
                self.observer.lost_locks([delivery.partition for delivery in lost])

    async def take(self, most: int) -> list[QueueTask[K, V]]:
        """Wait for up to `most` tasks; an empty list means the end. A cancellation loses no task.

        The caller must start the tasks, and take back their demand, before it awaits anything.
        """
        async with self._turn:
            while not self.stopped.is_set():
                if not self._arrived:
                    self.changed.clear()
                    await self.changed.wait()
                    continue
                count = min(most, len(self._arrived))
                if self.group.dead_letter is not None:  # Apache Kafka omits a value that does not fit
                    await self.runtime.part(SideTopics).await_fitting(self.group.dead_letter)
                await self._fetch_schemas(list(islice(self._arrived, count)))
                taken = [self._arrived.popleft() for _ in range(min(count, len(self._arrived)))]
                tasks = [task for task in map(self._task_of, taken) if task is not None]
                if tasks:
                    return tasks
                self.want(0)
        return []

    async def _fetch_schemas(self, deliveries: list[Delivery]) -> None:
        """Outlast a registry's outage with the locks held, so that the tasks keep their attempts."""
        backoff = Backoff(RESTARTS)
        while not self.stopped.is_set():
            try:
                for topic in dict.fromkeys(delivery.partition.topic for delivery in deliveries):
                    await self._topics.types[topic].prepare_records(partial(_stored_parts, deliveries, topic))
            except KafkaError as error:
                self._registry_outage.failed(error)
                await backoff.pause()
            else:
                self._registry_outage.succeeded()
                return

    def _task_of(self, delivery: Delivery) -> QueueTask[K, V] | None:
        """Make the task. A lock that is not held is given back, and a record of another type is rejected."""
        assert self._member is not None
        if not delivery.is_held:
            self._member.settle(delivery, Outcome.GIVE_BACK)
            return None
        task = QueueTask(self._topics.types[delivery.partition.topic], *msgspec.structs.astuple(delivery)[:6])
        task.delivery_count = delivery.count
        task._delivery = delivery
        task._on_outcome = self._take_outcome
        task._outputs = self.outputs
        if self.observer is not None:
            self.observer.consumed(delivery.partition, 1)
        try:
            _ = task.key, task.value
        except DeserializationError as error:
            _log.error("%r does not fit its type, and %s: %r", task, self.fate, error.__cause__ or error)
            task.reject(error)
            if self.observer is not None:
                span = self.observer.begin(task, task.delivery_count)
                span.end(error)
                if self.group.dead_letter is not None:
                    self.observer.set_aside(span, self.group.dead_letter, error)
            return None
        return task

    @property
    def fate(self) -> str:
        """The end of a log line about a rejected or exhausted task."""
        return "is abandoned" if self.group.dead_letter is None else f"goes to {self.group.dead_letter}"

    def is_last_attempt(self, task: QueueTask[K, V]) -> bool:
        """Whether a release sets the task aside."""
        return self.group.attempts is not None and task.delivery_count >= self.group.attempts

    def _take_outcome(self, task: QueueTask[K, V]) -> None:
        if get_ident() != self._thread or self.runtime.is_forked:
            self.runtime.call_soon(lambda: self._take_outcome(task))
        elif task.outcome == "accepted" and task._outputs is not None and not task._outputs.are_stored:
            accepting = asyncio.create_task(self._accept_when_stored(task, task._outputs))
            self._accepting.add(accepting)
            accepting.add_done_callback(self._accepting.discard)
        else:
            self._pass_outcome(task)

    async def _accept_when_stored(self, task: QueueTask[K, V], outputs: Outputs) -> None:
        """A failed record costs its task an attempt. A loop cannot tell whose record it was, and so ends."""
        try:
            await outputs.stored()
        except KafkaError as error:
            task.outcome = None
            task.release(error)
            if outputs is self.outputs:
                self.fail(error)
            else:
                _log.warning(
                    "attempt %d for %r in queue %s failed: %r", task.delivery_count, task, self.name, error
                )
        else:
            self._pass_outcome(task)

    async def await_acceptances(self, timeout: float | None = None) -> None:
        """Wait until the member has the outcomes of the tasks that were accepted so far."""
        if self._accepting:
            await asyncio.wait(self._accepting, timeout=timeout)

    def _pass_outcome(self, task: QueueTask[K, V]) -> None:
        delivery = task._delivery
        member = self._member
        assert delivery is not None and member is not None and task.outcome is not None  # noqa: PT018
        outcome = _OUTCOMES[task.outcome]
        pause = self.group.own_backoff
        self.lost_outcomes += delivery.is_lost and outcome is not Outcome.RELEASE
        if outcome is Outcome.RELEASE and pause and not (self.is_last_attempt(task) or self.stopped.is_set()):
            later = asyncio.get_running_loop().call_later
            self._backing_off[delivery] = later(
                doubled(pause, delivery.count), self._settle, delivery, outcome
            )
        else:
            self._settle(delivery, outcome)
        self.changed.set()

    def give_back(self, task: QueueTask[K, V]) -> None:
        """End a task that has not begun, at no cost to its attempts."""
        assert task._delivery is not None
        task.outcome = "released"
        self._settle(task._delivery, Outcome.GIVE_BACK)

    def _settle(self, delivery: Delivery, outcome: Outcome) -> None:
        assert self._member is not None
        if (timer := self._backing_off.pop(delivery, None)) is not None:
            timer.cancel()
        self._member.settle(delivery, outcome)
        self.want(0)

    # -- the end ----------------------------------------------------------------------------------

    def fail(self, error: BaseException) -> None:
        """Stop, and keep the first error for the application."""
        if self.failure is None:
            self.failure = explain(error) if type(error) is KafkaError else error
        self.stop()

    def stop(self) -> None:
        """Hand out no more tasks, and give back those that have not begun."""
        self.is_stopping = True
        self.stopped.set()
        self.changed.set()
        self._release_waiting()
        self.want(0)

    def _release_waiting(self) -> None:
        unbegun = self._arrived
        self._arrived = deque()
        for delivery in unbegun:
            self._settle(delivery, Outcome.GIVE_BACK)
        for delivery in list(self._backing_off):
            self._settle(delivery, Outcome.RELEASE)

    async def close(self, *, failing: bool) -> None:
        """Release the tasks without an outcome, and leave the group. A second call waits for the first."""
        self.stop()
        async with self._closing:
            if self._member is not None and not self.is_closed and not self.runtime.is_forked:
                self.is_closed = True
                limit = close_timeout(self.settings)
                if failing:
                    limit = min(limit, cleanup_timeout(self.settings))
                async with self._companions:
                    assert self._watch is not None
                    await self._watch.close()
                    await self._end_acceptances(limit)
                    await self._member.close(limit)
                if not failing:
                    self.outputs.check()

    async def _end_acceptances(self, timeout: float) -> None:
        """A task whose output is still not stored is released with the other unfinished tasks."""
        self.outputs.close()
        try:
            await self.await_acceptances(timeout)
        finally:
            for accepting in self._accepting:
                accepting.cancel()
        await self.await_acceptances()

    async def _close_with_client(self) -> None:
        await self.close(failing=True)


async def cancel(task: asyncio.Task[Any]) -> None:
    """Cancel a task of the SDK, and wait for its end."""
    task.cancel()
    await asyncio.wait([task])


def _stored_parts(deliveries: list[Delivery], topic: str) -> Iterator[StoredParts]:
    return (
        (delivery.key, delivery.value, delivery.headers)
        for delivery in deliveries
        if delivery.partition.topic == topic
    )
