"""Deletes the topics of `worker_direct` queues whose workers are gone. Pods get new names at each start.

Kafka has no conditional deletion, so both sides write to the bindings topic before they read that topic. A
sender renews the queue's binding, and then waits while the queue is marked as closing. A sweep marks the
queue, and then spares a queue whose binding was renewed. At least one side sees the other side's record.
"""

import asyncio
import logging
import uuid

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.frequent.metadata_client import MetadataRequest
from kraft.celery import backlog
from kraft.celery.bindings import Mark, StoredBindings
from kraft.celery.options import TransportOptions
from kraft.celery.routing import Binding
from kraft.client.cluster import describe_topics
from kraft.client.retries import Backoff
from kraft.sdk.config_requests import leaders_of
from kraft.sdk.errors import explained
from kraft.sdk.flows.delay_format import delay_topic, with_delay_topics
from kraft.sdk.runtime import ClientRuntime

_log = logging.getLogger(__name__)

_EXCHANGE = "C.dq2"
_SUFFIX = ".dq2"
_IDLE_MS = 3_600_000
"""The time without a declaration and without a task, after which an empty queue may go."""
_LONGEST_CLOSING = 30.0
_MARK_MS = 90_000
"""The time for which a mark holds up senders. It exceeds `_LONGEST_CLOSING` by a margin for the clocks."""


def is_direct(queue: str) -> bool:
    """Whether a queue has the name of a worker's direct queue."""
    return queue.endswith(_SUFFIX)


async def hold(runtime: ClientRuntime, options: TransportOptions, stored: StoredBindings, queue: str) -> None:
    """Wait for the end of a direct queue's deletion, and keep further sweeps away from the queue."""
    binding = Binding(_EXCHANGE, "direct", queue.removesuffix(_SUFFIX), queue)
    backoff = Backoff(runtime.cluster.options.retry)
    while True:
        await stored.add(binding)
        marks = await _closing(stored)
        since_ms = runtime.clock_ms() - _MARK_MS
        is_closing = any(mark.queue == queue and time > since_ms for mark, time in marks.items())
        if not is_closing and binding in await stored.bindings():
            break
        await backoff.pause()
    if options.queue_topic(queue) in runtime.cluster.topics:  # an earlier sweep may have deleted the topics
        with explained():
            await runtime.cluster.refresh()


async def _closing(stored: StoredBindings) -> dict[Mark, int]:
    return {mark: time for mark, time in (await stored.marks()).items() if mark.mark == "closing"}


async def sweep(runtime: ClientRuntime, options: TransportOptions, stored: StoredBindings) -> None:
    """Delete each direct queue that is idle, and has no worker and no task. A failure is only logged."""
    since_ms = runtime.clock_ms() - _IDLE_MS
    try:
        with explained():
            left_ms = runtime.clock_ms() - _MARK_MS
            await stored.remove([mark for mark, time in (await _closing(stored)).items() if time <= left_ms])
            subscribed = await backlog.subscribed_topics(runtime, options.namespace)
            for binding, time in (await stored.bindings()).items():
                is_idle = binding.exchange == _EXCHANGE and time <= since_ms
                if is_idle and options.queue_topic(binding.queue) not in subscribed:
                    await _close(runtime, options, stored, binding, since_ms)
    except KafkaError as error:
        _log.info("the direct queues of former workers stay until the next worker starts: %s", error)


async def _close(
    runtime: ClientRuntime, options: TransportOptions, stored: StoredBindings, binding: Binding, since_ms: int
) -> None:
    """After a failure the mark stays, because a deletion may still be under way."""
    mark = Mark("closing", binding.queue, uuid.uuid4().hex)
    topic = options.queue_topic(binding.queue)
    async with asyncio.timeout(_LONGEST_CLOSING):
        await stored.put(mark)
        is_idle = (await stored.bindings()).get(binding, since_ms + 1) <= since_ms
        if is_idle and await _delete_unused(runtime, options.namespace, topic, since_ms):
            await stored.remove([Mark("prioritized", binding.queue), binding])
            _log.info("deleted the empty queue %s of a former worker", binding.queue)
    await stored.remove([mark])


async def _delete_unused(runtime: ClientRuntime, group: str, topic: str, since_ms: int) -> bool:
    if topic in await backlog.subscribed_topics(runtime, group):
        return False
    topics = await backlog.topics_of(runtime, topic)
    delayed = await with_delay_topics(runtime, topics) if topics else []
    for topic_of_delays in delayed:
        if await backlog.delayed_keys(runtime, topic_of_delays):
            return False
    for priority_topic in topics:
        if await backlog.count(runtime, group, priority_topic) or await backlog.has_record_since(
            runtime, priority_topic, since_ms
        ):
            return False
    for name in (*map(delay_topic, delayed), *reversed(topics)):
        await _delete(runtime, name)
    await runtime.cluster.refresh()
    return True


async def _delete(runtime: ClientRuntime, topic: str) -> None:
    """Delete a topic, and wait until its leaders know that. Until then, a leader would accept a task."""
    cluster = runtime.cluster
    leaders = leaders_of(cluster, topic)
    backoff = Backoff(cluster.options.retry)
    try:
        await runtime.admin.delete_topic(topic)
    except KafkaError as error:
        if error.code is not ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:  # another worker was faster
            raise
    for leader in leaders:
        while describe_topics(await cluster.call(leader, ApiKey.METADATA, MetadataRequest((topic,)))):
            await backoff.pause()
