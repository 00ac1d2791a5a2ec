"""The queues of one share member: their priority topics, their order, and their delayed tasks' relays."""

import asyncio
from collections.abc import Awaitable, Callable

from msgspec.structs import replace

from kafkawire.errors import KafkaError
from kraft.celery.options import TransportOptions
from kraft.celery.revocations import revise
from kraft.client.sharing.member import ShareMember
from kraft.client.sharing.priorities import rank, split_priority
from kraft.sdk.errors import explained
from kraft.sdk.flows.delays import ensure_delay_topic
from kraft.sdk.flows.relay import DelayRelays
from kraft.sdk.queues.group_settings import GroupSettings, configure_group
from kraft.sdk.queues.prepared_topics import PreparedTopics
from kraft.sdk.queues.priority_topics import PriorityWatch
from kraft.sdk.runtime import ClientRuntime

_JOIN_TIMEOUT = 60.0
_USUAL_ATTEMPTS = 5


class Subscriptions:
    """Lives on the client's event loop. Other threads use `group`, `attempts`, `queue_of` and `rank_of`."""

    def __init__(
        self,
        runtime: ClientRuntime,
        options: TransportOptions,
        member: ShareMember,
        on_failure: Callable[[KafkaError], object],
    ) -> None:
        self.group = GroupSettings()
        self._runtime = runtime
        self._options = options
        self._member = member
        self._prepared = PreparedTopics(member, self._set_up, on_failure)
        self._queues: dict[str, str] = {}
        """Each queue by its own topic, in the order of the subscriptions."""
        self._watch = PriorityWatch(runtime, lambda: list(self._queues), self._take, on_failure)
        self._relays: dict[str, DelayRelays] = {}
        """The relay of each topic that is known to exist."""
        self._queue_of: dict[str, str] = {}
        self._has_joined = False

    @property
    def attempts(self) -> int:
        """The attempts that each task has."""
        return self.group.attempts or _USUAL_ATTEMPTS

    @property
    def queues(self) -> list[str]:
        """The names of the queues."""
        return list(self._queues.values())

    def queue_of(self, topic: str) -> str | None:
        """The queue to which a subscribed topic belongs."""
        return self._queue_of.get(topic)

    def rank_of(self, topic: str) -> int:
        """A topic's rank, of which the lowest comes first."""
        return self._member.rank_of(topic)

    async def add(self, queue: str) -> None:
        """Set up the group, and take the queue's tasks and deliver its delayed tasks from now on."""
        topic = self._options.queue_topic(queue)
        with explained():
            async with asyncio.timeout(_JOIN_TIMEOUT):
                await self._prepared.prepare(topic)
                self._queues[topic] = queue
                self._start_relay(topic)
                await self._watch.look()
                self._announce()
                if not self._has_joined:
                    await self._member.start()
                    self._has_joined = True

    async def look(self) -> None:
        """Find new priority topics now."""
        with explained():
            await self._watch.look()

    async def _take(self, topic: str) -> None:
        await self._prepared.prepare(topic)
        if split_priority(topic)[0] in self._queues:
            self._start_relay(topic)
            self._announce()

    async def _set_up(self, topic: str) -> None:
        runtime = self._runtime
        member = self._member
        options = self._options
        level = await member.share_version()
        self.group = await configure_group(runtime, topic, options.namespace, options.group, level)
        await ensure_delay_topic(runtime, topic)
        member.options = replace(member.options, renews=self.group.renews)

    def _start_relay(self, topic: str) -> None:
        if topic not in self._relays:
            relays = DelayRelays(self._runtime, revise)
            self._relays[topic] = relays
            relays.start(topic)
            relays.follow(lambda: [topic])  # a relay ends when one of its topics is deleted

    def _announce(self) -> None:
        options = self._options
        queues = sorted(self.queues) if options.queue_order == "sorted" else self.queues
        places = {queue: 0 if options.queue_order == "round_robin" else n for n, queue in enumerate(queues)}
        self._queue_of = {topic: self._queues[split_priority(topic)[0]] for topic in self._relays}
        ranks = {
            topic: rank(split_priority(topic)[1], places[queue]) for topic, queue in self._queue_of.items()
        }
        self._member.subscribe(ranks, ranks)

    def remove(self, queue: str) -> Awaitable[object]:
        """Take no further task of a queue. Await the result, which ends the queue's relays."""
        self._queues.pop(own := self._options.queue_topic(queue), None)
        ended = [self._relays.pop(topic) for topic in list(self._relays) if split_priority(topic)[0] == own]
        self._announce()
        return asyncio.gather(*(relays.close() for relays in ended))

    async def close(self) -> None:
        """Remove all queues, and end the set-ups that are under way."""
        await asyncio.gather(*map(self.remove, self.queues))
        await self._watch.close()
        await self._prepared.close()
