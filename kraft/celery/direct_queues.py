"""Deletes the topics of `worker_direct` queues whose workers are gone. Pods get new names at each start."""

from __future__ import annotations

import asyncio
import logging
from contextlib import suppress

from kafkawire.errors import ErrorCode, KafkaError
from kraft.celery import backlog
from kraft.celery.audience import subscribed_topics
from kraft.celery.bindings import StoredBindings
from kraft.celery.options import TransportOptions
from kraft.client.consuming.offset_lookup import OffsetLookup, TopicPartition
from kraft.sdk.errors import explained
from kraft.sdk.flows.delay_format import delay_topic, with_delay_topics
from kraft.sdk.runtime import ClientRuntime

_log = logging.getLogger(__name__)

_EXCHANGE = "C.dq2"
_IDLE_MS = 3_600_000
"""The time without a declaration and without a task, after which an empty queue may go."""


async def sweep(runtime: ClientRuntime, options: TransportOptions, stored: StoredBindings) -> None:
    """Delete each direct queue that is idle, and has no worker and no task. A failure is only logged."""
    since_ms = runtime.clock_ms() - _IDLE_MS
    try:
        with explained():
            for binding, time in (await stored.bindings()).items():
                is_idle = binding.exchange == _EXCHANGE and time <= since_ms
                if is_idle and await _delete_unused(runtime, options, binding.queue, since_ms):
                    await stored.remove([binding])
    except KafkaError as error:
        _log.info("the direct queues of former workers stay until the next worker starts: %s", error)


async def _delete_unused(
    runtime: ClientRuntime, options: TransportOptions, queue: str, since_ms: int
) -> bool:
    group, topic = options.namespace, options.queue_topic(queue)
    if topic in await subscribed_topics(runtime, group):
        return False
    topics = await backlog.topics_of(runtime, topic)
    delayed = await with_delay_topics(runtime, topics) if topics else []
    for each in delayed:
        if await backlog.delayed_keys(runtime, each):
            return False
    for each in topics:
        if await backlog.count(runtime, group, each) or await _has_record_since(runtime, each, since_ms):
            return False
    for name in (*map(delay_topic, delayed), *reversed(topics)):
        try:
            await runtime.admin.delete_topic(name)
        except KafkaError as error:
            if error.code is not ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:  # another worker was faster
                raise
    with suppress(KafkaError):
        await runtime.cluster.refresh()
    _log.info("deleted the empty queue %s of a former worker", queue)
    return True


async def _has_record_since(runtime: ClientRuntime, topic: str, since_ms: int) -> bool:
    timeout = runtime.cluster.options.request_timeout
    partitions = [TopicPartition(topic, index) for index in range(await runtime.partition_count(topic))]
    async with asyncio.timeout(timeout):
        found = await OffsetLookup(runtime.cluster, timeout, committed_only=False).by_time(
            partitions, since_ms
        )
    return any(each.offset >= 0 for each in found.values())
