"""`send(priority=...)`, and the other operations of a topic that extend to its priority topics."""

import asyncio
from contextlib import AsyncExitStack
from datetime import datetime

from kraft.sdk.flows.delays import DelayedSending, delete_delayed, deliver_delayed
from kraft.sdk.flows.durations import Duration
from kraft.sdk.flows.relay import DelayRelays
from kraft.sdk.flows.side_topics import SideTopics, size_of
from kraft.sdk.outgoing import EncodedChunk, EncodedRecord, RecordMetadata
from kraft.sdk.queues.priority_topics import PriorityWatch, ensure_priority_topic, find_priority_topics
from kraft.sdk.runtime import ClientRuntime


class PrioritySending:
    """The records with a priority of one client."""

    def __init__(self, runtime: ClientRuntime) -> None:
        self._runtime = runtime
        self._in_order = asyncio.Lock()

    async def divert[R: (EncodedRecord, EncodedChunk)](self, records: R, priority: int) -> R:
        """Address a record or a chunk to its priority's topic, and create that topic."""
        async with self._in_order:
            name = await ensure_priority_topic(self._runtime, records.topic, priority, size=size_of(records))
        self._runtime.check()
        return records._replace(topic=name)

    async def send(
        self, record: EncodedRecord, priority: int, after: Duration | datetime | None
    ) -> RecordMetadata:
        """Store a record outside a transaction."""
        runtime = self._runtime
        record = await self.divert(record, priority)
        with runtime.part(SideTopics).restoring([record.topic]):
            if after is None:
                return await runtime.sender.send(record)
            return await runtime.part(DelayedSending).send(record, after)

    async def deliver_delayed(self, topic: str) -> None:
        """Run the relays of a topic and of its priority topics, until the task is cancelled."""
        runtime = self._runtime
        found = set[str]()

        async def add(name: str) -> None:
            found.add(name)

        await runtime.partition_count(topic)
        # The topic's own relay reports the cluster's failures.
        relays = DelayRelays(runtime)
        watch = PriorityWatch(runtime, lambda: [topic], add, lambda _: None)
        async with AsyncExitStack() as ends:
            ends.push_async_callback(relays.close)
            ends.push_async_callback(watch.close)
            await watch.look()
            relays.follow(lambda: sorted(found))
            await deliver_delayed(runtime, topic)

    async def delete(self, topic: str) -> None:
        """Delete a topic's priority topics, so that their tasks do not reach a later topic of that name."""
        runtime = self._runtime
        for name in await find_priority_topics(runtime, [topic]):
            await runtime.admin.delete_topic(name)
            runtime.cluster.topics.pop(name, None)
            await delete_delayed(runtime, name)
