"""Reads delay topics, and keeps their waiting records in memory, so that a later read takes only new records.

`kraft.sdk.flows.relay` describes a delay topic: each record has a unique key, and a tombstone ends its wait.
"""

import asyncio
import sys
from collections.abc import Callable, Iterable, Sequence
from contextlib import aclosing
from math import inf
from typing import Final, NamedTuple

import msgspec

from kafkawire.records import DecodedRecord
from kraft.admin.operations.errors import FAILURES, FailureKind, OperationError, explain_failure
from kraft.admin.operations.records.scanning.range_reader import RangeReader, ReadTrail, fetch_size
from kraft.admin.operations.safe_text import shortened
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.offsets import EARLIEST, LATEST, list_offsets
from kraft.client.cluster import CachedTopic
from kraft.sdk.flows.delay_format import due_ms_of

MOST_TASKS: Final = 1_000_000
"""Limit of the waiting records in memory, of which each takes about 400 bytes."""
LONGEST_TEXT: Final = 1000
"""Characters of an id or a name, and bytes of a key. A longer key is not the SDK's."""
EXCERPT_LENGTH: Final = 60
STALE_AFTER: Final = 600.0
"""Seconds after which a topic is read anew, because compaction may have removed unread tombstones."""
REFUSAL_SECONDS: Final = 60.0
"""Seconds before a denied or too large topic is read again. The brokers log each denial."""


class DelayedRecord(NamedTuple):
    """A waiting record, as a task. A task without a `name` has the beginning of its value as `excerpt`."""

    due_ms: int
    offset: int
    id: str
    name: str | None
    excerpt: str | None = None


Waiting = dict[bytes, DelayedRecord]
"""The waiting records of a delay topic, by key."""
Selection = Callable[[DelayedRecord], bool]


class _CeleryHeaders(msgspec.Struct):
    id: str | None = None
    task: str | None = None


class _CeleryProperties(msgspec.Struct):
    correlation_id: str | None = None


class _CeleryHead(msgspec.Struct):
    """The first line of a value that `kraft.celery` has written. Protocol 1 has no headers."""

    routing_key: object
    headers: _CeleryHeaders
    properties: _CeleryProperties


_CELERY_HEAD: Final = msgspec.json.Decoder(_CeleryHead)


def _id_and_name(key: bytes, record: DecodedRecord) -> tuple[str, str | None]:
    """Celery has both in the value, and Django in headers. Any other record's id is its key."""
    try:
        head = _CELERY_HEAD.decode((record.value or b"").partition(b"\n")[0])
        task_id = head.headers.id or head.properties.correlation_id
        name = head.headers.task
    except ValueError, msgspec.DecodeError, RecursionError:
        own = dict(record.headers)
        task_id = _printable(own.get("id"))
        name = _printable(own.get("task"))
        task_id = task_id if name else None
    task_id = task_id or _printable(key) or key.hex()
    return shortened(task_id, LONGEST_TEXT), sys.intern(shortened(name, LONGEST_TEXT)) if name else None


def _excerpt(value: bytes) -> str | None:
    """None for a value that is not text."""
    text = " ".join(value[: 4 * EXCERPT_LENGTH].decode(errors="replace").split())
    excerpt = shortened(text, EXCERPT_LENGTH)
    return (
        excerpt if excerpt and excerpt.isprintable() and "\N{REPLACEMENT CHARACTER}" not in excerpt else None
    )


def _printable(raw: bytes | None) -> str | None:
    try:
        text = (raw or b"").decode()
    except UnicodeDecodeError:
        return None
    return text if text and text.isprintable() else None


class _Contents:
    """The waiting records of one delay topic below `position`."""

    def __init__(self, topic_id: bytes, position: int) -> None:
        self.topic_id = topic_id
        self.start = position
        self.position = position
        self.waiting: Waiting = {}
        self.read_at = -inf

    def enter(self, records: Iterable[DecodedRecord], only: Selection | None) -> None:
        for record in records:
            if (key := record.key) is None or len(key) > LONGEST_TEXT:
                continue
            if record.value is None:
                self.waiting.pop(key, None)
            elif (due_ms := due_ms_of(record.headers)) is not None:
                task_id, name = _id_and_name(key, record)
                excerpt = None if name else _excerpt(record.value)
                task = DelayedRecord(due_ms, record.offset, task_id, name, excerpt)
                self.waiting[key] = task
                if only is not None and not only(task):
                    del self.waiting[key]


class DelayTopics:
    """Follows delay topics, and keeps `only` some of their waiting records, up to `most_tasks` together."""

    def __init__(
        self, target: Target, most_tasks: int = MOST_TASKS, *, only: Selection | None = None
    ) -> None:
        self._only = only
        self._target = target
        self._most_tasks = most_tasks
        self._contents: dict[str, _Contents] = {}
        self._refused: dict[str, tuple[OperationError, float]] = {}
        self._reading = asyncio.Lock()

    async def read(
        self, topics: Sequence[CachedTopic], max_seconds: float = inf
    ) -> tuple[dict[str, Waiting], dict[str, OperationError]]:
        """The waiting records, or else a failure, for each topic. The records change at the next read.

        A read that exceeds `max_seconds` is a failure, and the next read goes on from there.
        """
        found: dict[str, Waiting] = {}
        if not topics:
            return found, {}
        now = asyncio.get_running_loop().time
        deadline = now() + max_seconds
        async with self._reading:
            self._forget(now())
            failures = {
                topic.name: self._refused[topic.name][0] for topic in topics if topic.name in self._refused
            }
            keys = [(topic.name, 0) for topic in topics if topic.name not in failures]
            starts = await list_offsets(self._target, topics, EARLIEST, partitions=keys)
            ends = await list_offsets(self._target, topics, LATEST, partitions=keys, committed_only=True)
            failures |= {name: error for (name, _), error in (starts.failures | ends.failures).items()}
            for topic in (topic for topic in topics if topic.name not in failures):
                log = range(starts.offsets[topic.name, 0], ends.offsets[topic.name, 0])
                try:
                    found[topic.name] = await self._catch_up(topic, log, deadline)
                except FAILURES as failure:
                    error = explain_failure(failure)
                    failures[topic.name] = error
                    if error.kind is not FailureKind.UNAVAILABLE:
                        self._contents.pop(topic.name, None)
                    if error.kind in (FailureKind.DENIED, FailureKind.REFUSED):
                        self._refused[topic.name] = error, now()
        return found, failures

    def _forget(self, now: float) -> None:
        self._refused = {
            name: refused for name, refused in self._refused.items() if now - refused[1] < REFUSAL_SECONDS
        }
        self._contents = {
            name: contents
            for name, contents in self._contents.items()
            if now - contents.read_at < STALE_AFTER
        }

    async def _catch_up(self, topic: CachedTopic, log: range, deadline: float) -> Waiting:
        now = asyncio.get_running_loop().time
        known = self._contents.get(topic.name)
        if (
            known is None
            or (known.topic_id, known.start) != (topic.topic_id, log.start)
            or known.position > log.stop
        ):
            known = _Contents(topic.topic_id, log.start)
        self._contents[topic.name] = known
        known.read_at = now()
        if known.position >= log.stop:
            return known.waiting
        async with aclosing(RangeReader(self._target, topic, fetch_size(1), ReadTrail())) as reader:
            reader.read(0, range(known.position, log.stop))
            while reader.unread:
                if now() > deadline:
                    reason = f"{topic.name} has not been read to the end yet"
                    raise OperationError(FailureKind.UNAVAILABLE, reason, "Try again.")
                for part in await reader.poll():
                    for step in part.steps():
                        known.enter(step, self._only)
                        await asyncio.sleep(0)
                    known.position = part.covered.stop
                self._check_size()
        return known.waiting

    def _check_size(self) -> None:
        if sum(len(contents.waiting) for contents in self._contents.values()) > self._most_tasks:
            reason = f"more than {self._most_tasks:,} tasks are scheduled"
            advice = (
                f"`kraft queues` holds up to {MOST_TASKS:,} tasks: choose fewer by id, --task or --topic. "
                "Deleting a delay topic cancels all of its tasks."
            )
            raise OperationError(FailureKind.REFUSED, reason, advice)
