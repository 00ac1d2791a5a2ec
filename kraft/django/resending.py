"""Finds the tasks whose records went to a former cluster or topic, so that a worker sends them again.

A row's `sent_to` has the cluster's id and the topic's id, and for a scheduled task also the delay topic's id.
If one of these ids has changed, the record has ended with its topic, and nobody has cancelled the task.
A needless second record is harmless, because only one record starts a task.
"""

import logging
from collections.abc import Collection
from functools import partial
from typing import Any, NamedTuple

from django.utils import timezone

from kraft.client.sharing.priorities import priority_topic
from kraft.django.database import in_database
from kraft.django.models import READY, RUNNING, stored_tasks
from kraft.django.options import BackendOptions, sdk_priority
from kraft.django.sending import destination
from kraft.sdk.errors import explained
from kraft.sdk.flows.delay_format import delay_topic
from kraft.sdk.runtime import ClientRuntime

_log = logging.getLogger(__name__)


class _Sending(NamedTuple):
    """The fields that the rows of one destination share. Versions before 0.11.0 store no `sent_to`."""

    backend: str
    queue_name: str
    priority: int
    sent_to: str | None


async def mark_for_resending(
    runtime: ClientRuntime, options: BackendOptions, queues: Collection[str]
) -> None:
    """Mark the unfinished tasks of former clusters and topics as unsent.

    A row without `sent_to` gets the present ids. The rows are read before the metadata, so that a new topic
    does not look like a missing topic.
    """
    for sending in await in_database(_sendings):
        if sending.backend != options.alias or sending.queue_name not in queues:
            continue
        topic = priority_topic(options.topic(sending.queue_name), sdk_priority(sending.priority))
        has_delay_topic = sending.sent_to is not None and sending.sent_to.count(" ") > 1
        topics = [topic, delay_topic(topic)] if has_delay_topic else [topic]
        with explained():
            await runtime.cluster.refresh(topics)
            runtime.cluster.check_topics(topics)
        present = destination(runtime, *topics)
        if sending.sent_to is None and topic in runtime.cluster.topics:
            await in_database(partial(_rows_of(sending).update, sent_to=present))
        elif sending.sent_to != present:
            changes = {"status": READY, "send_at": timezone.now(), "sent_to": None}
            if count := await in_database(partial(_rows_of(sending).update, **changes)):
                text = "tasks to send again, because %s is a new topic: %d"
                text += ", with any that only `kraft queues cancel` has cancelled" if has_delay_topic else ""
                _log.warning(text, " or ".join(topics), count)


def _sent_tasks() -> Any:
    return stored_tasks().filter(status__in=(READY, RUNNING), send_at__isnull=True)


def _rows_of(sending: _Sending) -> Any:
    rows = _sent_tasks().filter(
        backend=sending.backend, queue_name=sending.queue_name, sent_to=sending.sent_to
    )
    return rows.filter(priority=sending.priority) if sending.sent_to is None else rows


def _sendings() -> set[_Sending]:
    """Skip through the index from one destination to the next, so that a backlog adds no cost."""
    rows = _sent_tasks().values_list(*_Sending._fields)
    found = {_Sending(*values) for values in rows.filter(sent_to=None).distinct()}
    for status in (READY, RUNNING):
        previous = ""
        while values := rows.filter(status=status, sent_to__gt=previous).order_by("sent_to").first():
            found.add(_Sending(*values))
            previous = values[-1]
    return found
