"""Sends the record of a task, and creates the topics at their first use."""

import asyncio
import math
import uuid
from collections.abc import Sequence
from datetime import datetime, timedelta
from functools import partial

import msgspec
from django.utils import timezone

from kraft.client.sharing.priorities import priority_topic
from kraft.django.models import StoredTask, stored_tasks
from kraft.django.options import BackendOptions, sdk_priority
from kraft.sdk.errors import explained
from kraft.sdk.flows.delay_format import tombstone, with_delay_topics, wrapped
from kraft.sdk.flows.delays import ensure_delay_topic
from kraft.sdk.outgoing import EncodedRecord
from kraft.sdk.queues.priority_topics import ensure_priority_topic
from kraft.sdk.queues.task_topics import create_task_topic
from kraft.sdk.runtime import ClientRuntime


class Ticket(msgspec.Struct, frozen=True):
    """The value of a record: the task's id and name, and an id of the record itself."""

    id: uuid.UUID
    task: str
    ticket: uuid.UUID


def after_sending(options: BackendOptions) -> datetime:
    """The time at which a sending that begins now has ended, unless its process has died."""
    moment: datetime = timezone.now() + timedelta(seconds=options.send_timeout + 10)
    return moment


def end_sending(rows: Sequence[StoredTask], send_at: datetime | None) -> None:
    """Replace the common `send_at` of the rows, unless a worker has started or postponed a task meanwhile."""
    for sent_to in {row.sent_to for row in rows}:
        ids = [row.pk for row in rows if row.sent_to == sent_to]
        stored_tasks().filter(pk__in=ids, send_at=rows[0].send_at).update(send_at=send_at, sent_to=sent_to)


def destination(runtime: ClientRuntime, *topics: str) -> str:
    """A value of `sent_to`, from the client's cached metadata. A missing topic matches no topic."""
    cluster = runtime.cluster
    known = [cluster.topics.get(topic) for topic in topics]
    topic_ids = ["missing" if topic is None else topic.topic_id.hex() for topic in known]
    return " ".join([str(cluster.cluster_id)[:100], *topic_ids])


async def ensure_topic(runtime: ClientRuntime, options: BackendOptions, queue: str, priority: int = 0) -> str:
    """Create the topic for a queue and one of Django's priorities, and return its name."""
    runtime.check()
    topic = options.topic(queue)
    cluster = runtime.cluster
    runtime.lookup.creators[topic] = partial(ensure_topic, runtime, options, queue)
    if topic not in cluster.topics:
        with explained():
            await cluster.refresh([topic])
    if topic not in cluster.topics:
        await create_task_topic(
            runtime,
            topic,
            partitions=options.partitions,
            replicas=options.replicas,
            config=options.topic_config,
        )
    return await ensure_priority_topic(runtime, topic, sdk_priority(priority))


async def send(runtime: ClientRuntime, options: BackendOptions, row: StoredTask) -> None:
    """Store a new record for the row, and set `row.sent_to` for `end_sending`.

    After a KafkaError or a TimeoutError, the record may still arrive.
    """
    key = str(row.id).encode()
    value = msgspec.json.encode(Ticket(row.id, row.task_path, uuid.uuid4()))
    due_ms = 0 if row.run_after is None else math.ceil(row.run_after.timestamp() * 1000)
    async with asyncio.timeout(options.send_timeout):
        topic = await ensure_topic(runtime, options, row.queue_name, row.priority)
        record = EncodedRecord(topic, value, key, [("id", key), ("task", row.task_path.encode())])
        topics = [topic]
        if due_ms > runtime.clock_ms():
            await ensure_delay_topic(runtime, topic)
            record = wrapped(record, key, due_ms)  # `kraft queues` cancels a task by this key
            topics.append(record.topic)
        # Ids that are too old cost a duplicate, and ids that are too new would hide a loss.
        sent_to = destination(runtime, *topics)
        await runtime.sender.send(record)
        row.sent_to = sent_to


async def withdraw(runtime: ClientRuntime, options: BackendOptions, row: StoredTask) -> None:
    """Remove the row's record from the delay topic; raises KafkaError or TimeoutError."""
    topic = priority_topic(options.topic(row.queue_name), sdk_priority(row.priority))
    async with asyncio.timeout(options.send_timeout):
        runtime.check()
        if await with_delay_topics(runtime, [topic]):
            await runtime.sender.send(tombstone(topic, str(row.id).encode()))
