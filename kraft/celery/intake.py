"""Acquires the tasks of one channel's shared queues, as one member of the namespace's share group.

A worker's death costs each of its tasks an attempt, also the prefetched tasks. Three rules protect them:

1. A task with at most two attempts left is a suspect, and runs alone in its worker.
2. A further suspect is put back: a copy goes to the queue's end, and the original is accepted. The copy's
   header has the attempts that were used before, so putting back is free.
3. A worker that stops puts its suspect back too.

For example, A kills its worker, and B is prefetched. In the fourth delivery B is put back, and only A dies.
"""

from __future__ import annotations

import asyncio
import logging
from collections import deque
from collections.abc import Callable
from contextlib import suppress

from msgspec.structs import replace

from kafkawire.errors import KafkaError
from kraft.celery.options import TransportOptions
from kraft.celery.topics import Topics
from kraft.client.producing.outbox import HeaderList
from kraft.client.sharing.deliveries import Delivery, Outcome, PartitionId
from kraft.client.sharing.member import ShareMember, ShareOptions
from kraft.sdk.closing import cleanup_timeout
from kraft.sdk.errors import explained
from kraft.sdk.flows.delays import ensure_delay_topic
from kraft.sdk.flows.relay import DelayRelays
from kraft.sdk.outgoing import EncodedRecord
from kraft.sdk.queues.group_settings import configure_group
from kraft.sdk.queues.prepared_topics import PreparedTopics
from kraft.sdk.runtime import ClientRuntime

_log = logging.getLogger(__name__)

_USED_ATTEMPTS = "kraft.celery.attempts"
_USUAL_ATTEMPTS = 5
_SUSPECT_TIMEOUT = 30.0
"""Seconds for which a suspect waits for the running tasks, and for which new tasks then wait for it."""
_LINGER = 0.01
"""Seconds after an arrival in which outcomes wait for the next fetch, if the worker has room to spare."""
_GATHER = 0.003
"""Seconds between the fetches of a steady stream of tasks. See `ShareOptions`."""
_JOIN_TIMEOUT = 60.0
_UNLIMITED = 1000
"""The prefetch count that stands for 0, no limit."""
_MOST_LOST = 10_000


def attempt_of(delivery: Delivery) -> int:
    """The number of a task's attempt, from 1. The attempts before the task was put back count."""
    for name, value in delivery.headers:
        if name == _USED_ATTEMPTS and value and len(value) < 10 and value.isdigit():
            # A replayed dead letter still has the header, and keeps the attempts that were left then.
            return int(value) + delivery.count
    return delivery.count


class Intake:
    """Lives on the client's event loop. Other threads use only `ready`, `error`, `settle` and `prefetch`.

    `ring` is called when `ready` has got deliveries, or `error` is set.
    """

    def __init__(
        self, runtime: ClientRuntime, options: TransportOptions, topics: Topics, ring: Callable[[], None]
    ) -> None:
        self.ready: deque[Delivery] = deque()
        self.error: KafkaError | None = None
        self._runtime, self._options, self._topics, self._ring = runtime, options, topics, ring
        sharing = ShareOptions(options.namespace, ignores_assignment=True, gather=_GATHER)
        self._member = ShareMember(runtime.cluster, sharing, self._arrive, self._note_loss, self._fail)
        self._prepared = PreparedTopics(self._member, self._set_up, self._fail)
        self._has_joined = False
        self._relays: dict[str, DelayRelays] = {}
        """The relay of each subscribed topic."""
        self._attempts = _USUAL_ATTEMPTS
        self._prefetch = _UNLIMITED
        self._outcomes: deque[tuple[Delivery, Outcome | None]] = deque()
        self._is_woken = self._is_closed = False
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

    async def subscribe(self, topic: str) -> None:
        """Set up the group, and take the topic's tasks and deliver its delayed tasks from now on."""
        member = self._member
        with explained():
            async with asyncio.timeout(_JOIN_TIMEOUT):
                await self._prepared.prepare(topic)
                if topic not in self._relays:
                    relays = self._relays[topic] = DelayRelays(self._runtime)
                    relays.start(topic)
                    relays.follow(lambda: [topic])  # a relay ends when one of its topics is deleted
                member.subscribe(self._relays)
                if not self._has_joined:
                    await member.start()
                    self._has_joined = True
        self._set_limit()

    async def _set_up(self, topic: str) -> None:
        runtime, member, options = self._runtime, self._member, self._options
        level = await member.share_version()
        group = await configure_group(runtime, topic, options.namespace, options.group, level)
        await ensure_delay_topic(runtime, topic)
        self._attempts = group.attempts or _USUAL_ATTEMPTS
        member.options = replace(member.options, renews=group.renews)

    async def unsubscribe(self, topic: str) -> None:
        """Give back the topic's tasks that are not handed out. The other tasks keep their locks."""
        relays = self._relays.pop(topic, None)
        self._member.subscribe(self._relays)
        for each in [each for each in self.ready.copy() if each.partition.topic == topic]:
            with suppress(ValueError):  # another thread has taken the task
                self.ready.remove(each)
                self._give_back(each)
        if relays is not None:
            await relays.close()

    def prefetch(self, count: int) -> None:
        """Set the number of tasks that the worker may hold."""
        self._prefetch = count or _UNLIMITED
        self._wake()

    def settle(self, delivery: Delivery, outcome: Outcome | None) -> None:
        """End a delivery without waiting. None gives back a task that has not begun."""
        self._outcomes.append((delivery, outcome))
        self._wake()

    def _wake(self) -> None:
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
            delivery = self._successors.pop(delivery, None)
        self._settled.set()

    def _set_limit(self) -> None:
        self._member.limit = self._prefetch + len(self._successors) if self._held_back is None else 0

    def _fail(self, error: KafkaError) -> None:
        self.error = error
        self._ring()

    # -- arrivals ---------------------------------------------------------------------------------

    def _arrive(self, deliveries: list[Delivery]) -> None:
        ordinary = []
        for each in deliveries:
            if self._lost and self._succeeds(each):
                continue
            if each.partition.topic not in self._relays:
                self._give_back(each)
            elif not self._is_suspect(each):
                ordinary.append(each)
            elif attempt_of(each) > self._attempts:
                self._settle(each, Outcome.REJECT)
            elif self._has_suspect:
                self._put_back(each)
            else:
                self._suspect, self._held_back = each, []
                self._trial = asyncio.create_task(self._run_alone(each))
        (self.ready if self._held_back is None else self._held_back).extend(ordinary)
        self._take_outcomes()
        unsettled, limit = self._member.unsettled, self._member.limit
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
        if lost := [each for each in deliveries if each.outcome is not Outcome.RELEASE]:
            text = "%d tasks of %s have lost their locks, and another worker may run them again: %s"
            _log.warning(text, len(lost), lost[0].partition.topic, reason)
            self._lost |= {(each.partition_id, each.offset, each.timestamp): each for each in lost}
            while len(self._lost) > _MOST_LOST:
                del self._lost[next(iter(self._lost))]

    def _succeeds(self, delivery: Delivery) -> bool:
        """Let a task that returns after a lost lock share the first delivery's outcome, and not run again."""
        earlier = self._lost.pop((delivery.partition_id, delivery.offset, delivery.timestamp), None)
        if earlier is None or earlier.outcome is Outcome.RELEASE:
            return False
        if earlier.outcome is None:
            self._successors[earlier] = delivery
        else:
            self._settle(delivery, earlier.outcome)
        return True

    # -- suspects ---------------------------------------------------------------------------------

    def _is_suspect(self, delivery: Delivery) -> bool:
        return attempt_of(delivery) >= max(2, self._attempts - 1)

    @property
    def _has_suspect(self) -> bool:
        return self._held_back is not None or (self._suspect is not None and self._suspect.outcome is None)

    async def _run_alone(self, suspect: Delivery) -> None:
        member, held_back = self._member, self._held_back
        assert held_back is not None
        text = "the task at offset %d of %s-%d runs alone, in attempt %d of %d"
        _log.warning(text, suspect.offset, *suspect.partition, attempt_of(suspect), self._attempts)
        with suppress(TimeoutError):
            async with asyncio.timeout(_SUSPECT_TIMEOUT):
                await self._until(lambda: member.unsettled <= 1 + len(held_back) + len(self._successors))
                await member.flush()
        self.ready.append(suspect)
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
        if self._is_suspect(delivery) and not delivery.is_lost:
            self._put_back(delivery, is_prompt=True)
        else:
            self._settle(delivery, Outcome.RELEASE)

    def _put_back(self, delivery: Delivery, *, is_prompt: bool = False) -> None:
        # A worker that fetches beside its long suspect would get a prompt copy again at once.
        is_prompt |= self._held_back is not None
        due_ms = 0 if is_prompt else self._runtime.clock_ms() + int(_SUSPECT_TIMEOUT * 1000)
        self._copies.add(copy := asyncio.create_task(self._copy(delivery, due_ms)))
        copy.add_done_callback(self._copies.discard)

    async def _copy(self, delivery: Delivery, due_ms: int) -> None:
        headers: HeaderList = [(_USED_ATTEMPTS, b"%d" % (attempt_of(delivery) - 1))]
        record = EncodedRecord(delivery.partition.topic, delivery.value or b"", delivery.key, headers)
        try:
            await self._topics.send(record, due_ms=due_ms)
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
        self._is_closed, self._held_back, timeout = True, [], cleanup_timeout(self._options.settings)
        self._set_limit()
        if self._trial is not None:
            self._trial.cancel()
            await asyncio.wait([self._trial])
        await self._prepared.close()
        try:
            await asyncio.gather(*map(self.unsubscribe, list(self._relays)))
            if self._copies:
                await asyncio.wait(self._copies, timeout=timeout)
            if not self._copies and self._suspect is not None and self._suspect.outcome is None:
                self._give_back(self._suspect)
            if self._copies:
                await asyncio.wait(self._copies, timeout=timeout)
        finally:
            for each in self._copies:
                each.cancel()
            await self._member.close(timeout)
