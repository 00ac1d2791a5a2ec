"""Withdraws revoked tasks from the delay topics, because a worker forgets a revocation after three hours.

The queue gets a marked copy of a withdrawn task at once. A worker discards that copy, so the task's result,
its chord and the events learn of the revocation in Celery's usual way.
"""

import asyncio
import re
from collections.abc import Callable, Iterable, Mapping
from typing import Any

from kafkawire.priorities import DELAY_PREFIX
from kraft.celery.envelopes import as_revoked, revoked_here, schedule_of, task_of
from kraft.celery.spans import read_span, span_feed
from kraft.celery.topics import Topics
from kraft.client.consuming.offset_lookup import LATEST, OffsetLookup, TopicPartition
from kraft.sdk.errors import explained
from kraft.sdk.flows.delay_format import delay_topic, tombstone, unwrapped
from kraft.sdk.outgoing import EncodedRecord
from kraft.sdk.runtime import ClientRuntime

_KEY = re.compile(rb"(.+)/[0-9a-f]{16}", re.DOTALL)
_MOST_REMEMBERED = 200_000
"""Delayed tasks that a sender remembers between two revocations. A larger index is read anew each time."""
_AT_ONCE = 500

_Label = Callable[[bytes, bytes], str | None]
"""Gives the label of a delayed record from its key and its value; None for a record of no interest."""


def _task_id(key: bytes, value: bytes | None) -> str | None:
    """A key of version 0.5.0 is random, so only the value has the id."""
    if match := _KEY.fullmatch(key):
        return match[1].decode(errors="replace")
    return schedule.task_id if (schedule := schedule_of(value)) else None


def revise(key: bytes, due_ms: int, record: EncodedRecord) -> tuple[int, EncodedRecord]:
    """For a worker's relay: deliver a task at once, with the mark, if the task was revoked before its delay.

    A running task's retry is such a task, and so is a later link of a chain.
    """
    if (revoked := revoked_here()) and (task_id := _task_id(key, record.value)) and task_id in revoked:
        return 0, _marked(record) or record
    return due_ms, record


def _marked(record: EncodedRecord) -> EncodedRecord | None:
    schedule = schedule_of(record.value)
    return (
        None if schedule is None else record._replace(value=as_revoked(record.value or b"", schedule.task_id))
    )


class _Index:
    """The waiting records of one delay topic, up to the offset `position`."""

    def __init__(self, topic_id: bytes, label: _Label) -> None:
        self.topic_id = topic_id
        self._label = label
        self.position = 0
        self.waiting: dict[bytes, tuple[str, int]] = {}
        """The label and the offset of each key."""

    def enter(self, key: bytes, value: bytes | None, offset: int) -> None:
        if value is None:
            self.waiting.pop(key, None)
        elif (label := self._label(key, value)) is not None:
            self.waiting[key] = label, offset


class Revocations:
    """Acts on the commands that a client sends by remote control. Runs on the client's event loop."""

    def __init__(self, runtime: ClientRuntime, namespace: str, topics: Topics) -> None:
        self._runtime = runtime
        self._topics = topics
        self._prefix = delay_topic(f"{namespace}.")
        self._indexes: dict[str, _Index] = {}
        self._turn = asyncio.Lock()

    async def obey(self, command: Mapping[str, Any]) -> None:
        """Withdraw the delayed tasks that a command revokes. Any other command does nothing."""
        match command.get("method"), command.get("arguments"):
            case (("revoke" | "terminate"), {"task_id": ids}):
                async with self._turn:
                    try:
                        await self._withdraw(self._indexes, _task_id, set(map(str, _listed(ids))))
                    finally:
                        if sum(len(index.waiting) for index in self._indexes.values()) > _MOST_REMEMBERED:
                            self._indexes.clear()
            case "revoke_by_stamped_headers", {"headers": headers}:
                stamps = _stamps(headers)
                await self._withdraw({}, lambda _, value: "" if _has_stamp(value, stamps) else None, {""})

    async def _withdraw(self, indexes: dict[str, _Index], label: _Label, meant: set[str]) -> None:
        cluster = self._runtime.cluster
        timeout = cluster.options.request_timeout
        with explained():
            found = {
                e.name: e.topic_id
                for e in await self._runtime.admin.topics()
                if e.name.startswith(self._prefix)
            }
            for name in [
                name for name, known_index in indexes.items() if found.get(name) != known_index.topic_id
            ]:
                del indexes[name]
            async with asyncio.timeout(timeout):
                partitions = [TopicPartition(name, 0) for name in found]
                ends = await OffsetLookup(cluster, timeout, committed_only=False).by_time(partitions, LATEST)
            for (name, _), end in ends.items():
                index = indexes.setdefault(name, _Index(found[name], label))
                await self._update(name, index, end.offset)
                if offsets := sorted(offset for mark, offset in index.waiting.values() if mark in meant):
                    await self._replace(name, offsets)

    async def _update(self, name: str, index: _Index, end: int) -> None:
        if index.position < end:
            async with span_feed(self._runtime, name) as feed:
                async for records in read_span(feed, TopicPartition(name, 0), index.position, end):
                    for record in records:
                        index.enter(record.raw_key or b"", record.raw_value, record.offset)
            index.position = end

    async def _replace(self, name: str, offsets: list[int]) -> None:
        """Write the marked copies first: a failure then leaves a task that a repeated call withdraws."""
        topic = name.removeprefix(DELAY_PREFIX)
        meant = set(offsets)
        topics = self._topics
        async with span_feed(self._runtime, name) as feed:
            for start, stop in _spans(offsets):
                async for records in read_span(feed, TopicPartition(name, 0), start, stop):
                    stored = [record for record in records if record.offset in meant]
                    delayed = (found[1] for record in stored if (found := unwrapped(topic, record)))
                    await asyncio.gather(*map(topics.send, filter(None, map(_marked, delayed))))
                    await asyncio.gather(*(topics.send(tombstone(topic, e.raw_key or b"")) for e in stored))


def _spans(offsets: list[int]) -> list[list[int]]:
    """Join sorted offsets that lie close together, as [start, stop]."""
    spans: list[list[int]] = []
    for offset in offsets:
        if spans and offset - spans[-1][1] < _AT_ONCE:
            spans[-1][1] = offset + 1
        else:
            spans.append([offset, offset + 1])
    return spans


def _listed(value: object) -> Iterable[Any]:
    return value if isinstance(value, list | tuple | set) else [value]


def _stamps(headers: object) -> Mapping[str, Any]:
    """The argument of `revoke_by_stamped_headers`. The command line passes a list of "name=value"."""
    if isinstance(headers, Mapping):
        return headers
    return {name: value for name, _, value in (str(header).partition("=") for header in _listed(headers))}


def _has_stamp(value: bytes, stamps: Mapping[str, Any]) -> bool:
    own = (task_of(value) or {}).get("stamps")
    return isinstance(own, Mapping) and any(
        stamp in _listed(own[name]) for name in stamps.keys() & own.keys() for stamp in _listed(stamps[name])
    )
