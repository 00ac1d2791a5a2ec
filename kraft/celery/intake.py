"""Acquires the tasks of one channel's shared queues, as one member of the namespace's share group.

A worker's death costs each of its tasks an attempt, also the prefetched tasks. Three rules protect them:

1. A task with at most two attempts left is a suspect, and runs alone in its worker.
2. A further suspect is put back: a copy goes to the queue's end, and the original is accepted. The copy's
   header has the attempts that were used before, so putting back is free.
3. A worker that stops puts its suspect back too.

For example, A kills its worker, and B is prefetched. In the fourth delivery B is put back, and only A dies.

Any other task that has not begun is given back. Only kraft-node does that without counting an attempt. On
other brokers such a task is put back before the attempts would make the task a suspect.
"""

import asyncio
import logging
from collections import deque
from collections.abc import Callable, Iterable
from contextlib import suppress

from kafkawire.errors import KafkaError
from kraft.celery.attempts import attempt_of, headers_of_copy
from kraft.celery.options import TransportOptions
from kraft.celery.subscriptions import Subscriptions
from kraft.celery.topics import Topics
from kraft.client.sharing.deliveries import Delivery, Outcome, PartitionId
from kraft.client.sharing.member import ShareMember, ShareOptions
from kraft.sdk.closing import cleanup_timeout
from kraft.sdk.outgoing import EncodedRecord
from kraft.sdk.queues.dead_letter_room import make_room
from kraft.sdk.runtime import ClientRuntime

_log = logging.getLogger(__name__)

_SUSPECT_TIMEOUT = 30.0
"""Seconds for which a suspect waits for the running tasks, and for which new tasks then wait for it."""
_LINGER = 0.01
"""Seconds after an arrival in which outcomes wait for the next fetch, if the worker has room to spare."""
_GATHER = 0.003
"""Seconds between the fetches of a steady stream of tasks. See `ShareOptions`."""
_UNLIMITED = 1000
"""The prefetch count that stands for 0, no limit."""
_MOST_LOST = 10_000


class ReadyTasks:
    """Deliveries from the event loop to other threads, in the order of their ranks and arrivals."""

    def __init__(self, rank_of: Callable[[str], int]) -> None:
        self._rank_of = rank_of
        self._lines: dict[int, deque[Delivery]] = {}

    def __bool__(self) -> bool:
        return any(self._lines.values())

    def extend(self, deliveries: Iterable[Delivery]) -> None:
        """Add deliveries, on the event loop."""
        for delivery in deliveries:
            if (rank := self._rank_of(delivery.partition.topic)) not in self._lines:
                self._lines = dict(sorted({**self._lines, rank: deque[Delivery]()}.items()))
            self._lines[rank].append(delivery)

    def take(self) -> Delivery | None:
        """Remove the next delivery."""
        for line in self._lines.values():
            if line:
                with suppress(IndexError):  # another thread has taken the task
                    return line.popleft()
        return None


class Intake:
    """Lives on the client's event loop. Other threads use the attributes, and the methods without `async`.

    `ring` is called when `ready` has got deliveries, or `error` or `has_regained` is set. `most_locks` may
    lower the prefetch count.
    """

    def __init__(
        self,
        runtime: ClientRuntime,
        options: TransportOptions,
        topics: Topics,
        ring: Callable[[], None],
        most_locks: Callable[[], int | None],
    ) -> None:
        self.error: KafkaError | None = None
        self.has_regained = False
        """Whether locks that were in doubt are held again. The reader resets this flag."""
        self._runtime = runtime
        self._options = options
        self._topics = topics
        self._ring = ring
        self._most_locks = most_locks
        sharing = ShareOptions(options.namespace, ignores_assignment=True, gather=_GATHER)
        self._member = ShareMember(runtime.cluster, sharing, self._arrive, self._note_loss, self._fail)
        self._member.on_held.append(self._regain)
        self.subscriptions = Subscriptions(runtime, options, self._member, self._fail)
        self.ready = ReadyTasks(self._member.rank_of)
        self._in_doubt: list[Delivery] = []
        self._prefetch = _UNLIMITED
        self._outcomes: deque[tuple[Delivery, Outcome | None]] = deque()
        self._is_woken = False
        self._is_closed = False
        self._linger: asyncio.TimerHandle | None = None
        self._lost: dict[tuple[PartitionId, int, int], Delivery] = {}
        self._successors: dict[Delivery, Delivery] = {}
        """The new delivery of each task that has lost its lock while this worker holds the task."""
        self._suspect: Delivery | None = None
        self._held_back: list[Delivery] | None = None
        """The tasks that wait for the suspect. None while tasks are handed out."""
        self._trial: asyncio.Task[None] | None = None
        self._copies: set[asyncio.Task[None]] = set()
        self._settled = asyncio.Event()
        runtime.on_close(self.close, early=True)

    @property
    def attempts(self) -> int:
        """The attempts that each task has."""
        return self.subscriptions.attempts

    async def subscribe(self, queue: str) -> None:
        """Take a queue's tasks from now on."""
        await self.subscriptions.add(queue)
        self._set_limit()

    async def unsubscribe(self, queue: str) -> None:
        """Give back the queue's tasks that are not handed out. The other tasks keep their locks."""
        closing = self.subscriptions.remove(queue)
        waiting = [*iter(self.ready.take, None), *self._in_doubt]
        self._in_doubt = []
        for delivery in waiting:
            if self.subscriptions.queue_of(delivery.partition.topic) is None:
                self._give_back(delivery)
            else:
                self.ready.extend([delivery])
                self._ring()
        await closing

    def latest(self, delivery: Delivery) -> Delivery:
        """The delivery that has the task's lock, or has lost the lock last."""
        while (successor := self._successors.get(delivery)) is not None:
            delivery = successor
        return delivery

    def defer(self, delivery: Delivery) -> None:
        """Take back a delivery whose lock is in doubt. The delivery is ready again when the doubt ends."""

        def note() -> None:
            self._in_doubt.append(delivery)
            self._end_doubts()

        self._runtime.call_soon(note)

    def move(self, delivery: Delivery, due_ms: int, task_id: str) -> None:
        """Move a task that is not due to the delay topic, without waiting."""
        self._runtime.call_soon(lambda: self._start_copy(delivery, due_ms, task_id))

    def prefetch(self, count: int) -> None:
        """Set the number of tasks that the worker may hold."""
        self._prefetch = count or _UNLIMITED
        self.wake()

    def settle(self, delivery: Delivery, outcome: Outcome | None) -> None:
        """End a delivery without waiting. None gives back a task that has not begun."""
        self._outcomes.append((delivery, outcome))
        self.wake()

    def wake(self) -> None:
        """Let the event loop take the outcomes, and ask `most_locks` again."""
        if not self._is_woken:
            self._is_woken = True
            self._runtime.call_soon(self._take_outcomes)

    def _take_outcomes(self) -> None:
        self._is_woken = False
        if self._linger is not None:
            self._linger.cancel()
            self._linger = None
        while self._outcomes and not self._is_closed:
            delivery, outcome = self._outcomes.popleft()
            if outcome is None:
                self._give_back(delivery)
            else:
                self._settle(delivery, outcome)
        self._set_limit()

    def _settle(self, delivery: Delivery | None, outcome: Outcome) -> None:
        while delivery is not None:
            self._member.settle(delivery, outcome)
            error = delivery.error
            delivery = self._successors.pop(delivery, None)
            if delivery is not None:
                delivery.error = error
        self._settled.set()

    def _set_limit(self) -> None:
        most = self._most_locks()
        limit = self._prefetch if most is None else max(0, min(most, self._prefetch))
        self._member.limit = limit + len(self._successors) if self._held_back is None else 0

    def _fail(self, error: KafkaError) -> None:
        self.error = error
        self._ring()

    # -- arrivals ---------------------------------------------------------------------------------

    def _arrive(self, deliveries: list[Delivery]) -> None:
        make_room(self._runtime, self.subscriptions.group.dead_letter, deliveries)
        ordinary = []
        for delivery in deliveries:
            if self._lost and self._succeeds(delivery):
                continue
            if self.subscriptions.queue_of(delivery.partition.topic) is None:
                self._give_back(delivery)
            elif not self._is_suspect(attempt := attempt_of(delivery)) or attempt > self.attempts:
                ordinary.append(delivery)  # the channel rejects a task that has no attempt left
            elif self._has_suspect:
                self._put_back(delivery)
            else:
                self._suspect = delivery
                self._held_back = []
                self._trial = asyncio.create_task(self._run_alone(delivery))
        (self.ready if self._held_back is None else self._held_back).extend(ordinary)
        self._take_outcomes()
        unsettled = self._member.unsettled
        limit = self._member.limit
        if len(deliveries) > 1 and unsettled < limit:
            self._hold_outcomes(0.9 * _GATHER)  # until just before the next fetch
        elif 2 * unsettled <= limit:
            # An outcome would interrupt the waiting fetch, which costs two requests and a change of threads.
            self._hold_outcomes(_LINGER)
        if self.ready:
            self._ring()

    def _hold_outcomes(self, seconds: float) -> None:
        self._is_woken = True
        self._linger = asyncio.get_running_loop().call_later(seconds, self._take_outcomes)

    def _note_loss(self, deliveries: list[Delivery], reason: str) -> None:
        self._end_doubts()
        if lost := [delivery for delivery in deliveries if not _is_released(delivery)]:
            text = "%d tasks of %s have lost their locks, and another worker may run them again: %s"
            _log.warning(text, len(lost), lost[0].partition.topic, reason)
            self._lost |= {
                (delivery.partition_id, delivery.offset, delivery.timestamp): delivery for delivery in lost
            }
            while len(self._lost) > _MOST_LOST:
                del self._lost[next(iter(self._lost))]

    def _regain(self) -> None:
        self.has_regained = True
        self._end_doubts()
        self._ring()

    def _end_doubts(self) -> None:
        if decided := dict.fromkeys(
            delivery for delivery in self._in_doubt if delivery.is_held or delivery.is_lost
        ):
            self._in_doubt = [delivery for delivery in self._in_doubt if delivery not in decided]
            self.ready.extend(decided)
            self._ring()

    def _succeeds(self, delivery: Delivery) -> bool:
        """Let a task that returns after a lost lock share the first delivery's outcome, and not run again."""
        earlier = self._lost.pop((delivery.partition_id, delivery.offset, delivery.timestamp), None)
        if earlier is None or _is_released(earlier):
            return False
        if earlier.outcome is None:
            self._successors[earlier] = delivery
            self._regain()
        else:
            delivery.error = earlier.error
            self._settle(delivery, earlier.outcome)
        return True

    # -- suspects ---------------------------------------------------------------------------------

    def _is_suspect(self, attempt: int) -> bool:
        return attempt >= max(2, self.attempts - 1)

    @property
    def _has_suspect(self) -> bool:
        return self._held_back is not None or (self._suspect is not None and self._suspect.outcome is None)

    async def _run_alone(self, suspect: Delivery) -> None:
        member = self._member
        held_back = self._held_back
        assert held_back is not None
        text = "the task at offset %d of %s-%d runs alone, in attempt %d of %d"
        _log.info(text, suspect.offset, *suspect.partition, attempt_of(suspect), self.attempts)
        with suppress(TimeoutError):
            async with asyncio.timeout(_SUSPECT_TIMEOUT):
                await self._until(lambda: member.unsettled <= 1 + len(held_back) + len(self._successors))
                await member.flush()
        self.ready.extend([suspect])
        self._ring()
        with suppress(TimeoutError):
            async with asyncio.timeout(_SUSPECT_TIMEOUT):
                await self._until(lambda: suspect.outcome is not None)
        self._held_back = None
        self.ready.extend(held_back)
        self._set_limit()
        self._ring()

    async def _until(self, condition: Callable[[], bool]) -> None:
        while not condition():
            self._settled.clear()
            await self._settled.wait()

    def _give_back(self, delivery: Delivery) -> None:
        latest = self.latest(delivery)
        if latest.is_free_to_give_back or latest.is_lost or not self._is_suspect(attempt_of(latest) + 1):
            self._settle(delivery, Outcome.GIVE_BACK)
        else:
            self._put_back(delivery, is_prompt=True)

    def _put_back(self, delivery: Delivery, *, is_prompt: bool = False) -> None:
        # A worker that fetches beside its long suspect would get a prompt copy again at once.
        is_prompt |= self._held_back is not None
        due_ms = 0 if is_prompt else self._runtime.clock_ms() + int(_SUSPECT_TIMEOUT * 1000)
        self._start_copy(delivery, due_ms)

    def _start_copy(self, delivery: Delivery, due_ms: int, task_id: str | None = None) -> None:
        if not self._is_closed or task_id is None:
            self._copies.add(copy := asyncio.create_task(self._copy(delivery, due_ms, task_id)))
            copy.add_done_callback(self._copies.discard)

    async def _copy(self, delivery: Delivery, due_ms: int, task_id: str | None) -> None:
        headers = headers_of_copy(self.latest(delivery), is_moved=task_id is not None)
        record = EncodedRecord(delivery.partition.topic, delivery.value or b"", delivery.key, headers)
        try:
            await self._topics.send(record, due_ms=due_ms, task_id=task_id or "")
        except KafkaError as error:
            _log.warning("%r loses an attempt, because it cannot be put back: %s", delivery, error)
            self._settle(delivery, Outcome.RELEASE)
        else:
            self._settle(delivery, Outcome.ACCEPT)

    async def close(self) -> None:
        """Send the outcomes, give back the other tasks, and leave the group."""
        self._runtime.forget(self.close)
        if self._is_closed:
            return
        self._take_outcomes()
        for delivery in self._held_back or ():
            self._settle(delivery, Outcome.GIVE_BACK)
        self._is_closed = True
        self._held_back = []
        timeout = cleanup_timeout(self._options.settings)
        self._set_limit()
        if self._trial is not None:
            self._trial.cancel()
            await asyncio.wait([self._trial])
        try:
            await asyncio.gather(*map(self.unsubscribe, self.subscriptions.queues))
            await self.subscriptions.close()
            if self._copies:
                await asyncio.wait(self._copies, timeout=timeout)
            if not self._copies and self._suspect is not None and self._suspect.outcome is None:
                self._give_back(self._suspect)
            if self._copies:
                await asyncio.wait(self._copies, timeout=timeout)
        finally:
            for copy in self._copies:
                copy.cancel()
            await self._member.close(timeout)


def _is_released(delivery: Delivery) -> bool:
    return delivery.outcome is not None and delivery.outcome.is_release
