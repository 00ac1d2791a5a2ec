"""The name of a delay topic, and the form in which a record waits there."""

from collections.abc import Sequence
from typing import Annotated

import msgspec

from kafkawire.priorities import DELAY_PREFIX
from kraft.client.cluster import describe_topics
from kraft.sdk.outgoing import EncodedRecord
from kraft.sdk.reading.records import ConsumerRecord
from kraft.sdk.runtime import ClientRuntime

_SCHEDULE = "kraft.delay.schedule"
_KEY = "kraft.delay.key"
"""The first two headers of a delayed record. The record's own headers follow."""

_Int64 = Annotated[int, msgspec.Meta(ge=0, le=2**63 - 1)]


class _Schedule(msgspec.Struct, frozen=True, omit_defaults=True):
    due_ms: _Int64
    partition: _Int64 | None = None
    timestamp_ms: _Int64 | None = None
    is_tombstone: bool = False


def delay_topic(topic: str) -> str:
    """The name of a topic's delay topic, and of the group and the transactional id of its relays."""
    return DELAY_PREFIX + topic


async def with_delay_topics(runtime: ClientRuntime, topics: Sequence[str]) -> list[str]:
    """Select the topics whose delay topic exists, and is visible to this client."""
    response = await runtime.cluster.metadata([delay_topic(topic) for topic in topics])
    return [topic.name.removeprefix(DELAY_PREFIX) for topic in describe_topics(response)]


def wrapped(record: EncodedRecord, name: bytes, due_ms: int) -> EncodedRecord:
    """Make the record that waits in the delay topic under the unique key `name`."""
    schedule = _Schedule(due_ms, record.partition, record.timestamp_ms, record.value is None)
    headers = [(_SCHEDULE, msgspec.json.encode(schedule)), (_KEY, record.key), *(record.headers or ())]
    return EncodedRecord(delay_topic(record.topic), record.value or b"", name, headers, 0)


def unwrapped(topic: str, stored: ConsumerRecord[bytes, bytes]) -> tuple[int, EncodedRecord] | None:
    """Undo `wrapped`: the due time in ms, and the record. None if `wrapped` did not make the record."""
    try:
        (_, text), (_, key), *headers = stored.headers
        schedule = msgspec.json.decode(text or b"", type=_Schedule)
    except ValueError, msgspec.DecodeError:
        return None
    value = None if schedule.is_tombstone else stored.raw_value
    return schedule.due_ms, EncodedRecord(
        topic, value, key, headers, schedule.partition, schedule.timestamp_ms
    )


def tombstone(topic: str, name: bytes) -> EncodedRecord:
    """Make the record that marks the delayed record `name` of `topic` as delivered or cancelled."""
    return EncodedRecord(delay_topic(topic), None, name, partition=0)


def due_ms_of(headers: Sequence[tuple[str, bytes | None]]) -> int | None:
    """The due time in ms of a stored record with these headers. None if `wrapped` did not make the record."""
    try:
        (_, text), _, *_ = headers
        return msgspec.json.decode(text or b"", type=_Schedule).due_ms
    except ValueError, msgspec.DecodeError:
        return None
