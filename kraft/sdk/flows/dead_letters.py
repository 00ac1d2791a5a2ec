"""The form of a dead letter: the failed record's key, value and headers, and headers with the reason."""

from __future__ import annotations

import traceback

from kraft.client.producing.outbox import HeaderList
from kraft.sdk.errors import UsageError
from kraft.sdk.outgoing import EncodedRecord
from kraft.sdk.reading.records import ConsumerRecord
from kraft.sdk.typed_topic import K, V

_PREFIX = "kraft.failure."
_OF_QUEUES = "__dlq.errors."
"""The start of the headers with which a broker sets a queue's task aside (KIP-1191)."""
_LONGEST_TEXT = 2000
"""Characters of one header."""

REASON_BYTES = 64 * 1024
"""An upper bound for the headers that a dead letter adds."""


def dead_letter(
    topic: str, record: ConsumerRecord[K, V], group: str, attempts: int, error: BaseException
) -> EncodedRecord:
    """Make the record for the dead letter `topic`."""
    summary = traceback.TracebackException.from_exception(error)
    reason = {
        "error": type(error).__qualname__,
        "message": summary,  # unlike the error, the summary can always be printed
        "traceback": "".join(summary.format())[-_LONGEST_TEXT:],
        "attempts": attempts,
        "group": group,
        "topic": record.topic,
        "partition": record.partition,
        "offset": record.offset,
        "timestamp": record.timestamp,
    }
    headers = _own_headers(record)
    for name, content in reason.items():
        headers.append((_PREFIX + name, str(content)[:_LONGEST_TEXT].encode(errors="replace")))
    return EncodedRecord(topic, record.raw_value, record.raw_key, headers)


def original_record(dead_letter: ConsumerRecord[K, V], target: str | None) -> EncodedRecord:
    """Restore the failed record for the `target` topic, or else for the partition in which it failed."""
    headers = _own_headers(dead_letter)
    if target is not None:
        return EncodedRecord(target, dead_letter.raw_value, dead_letter.raw_key, headers)
    # A reader drops the record's own headers of both kinds. A broker drops only those of its own kind.
    prefix = _OF_QUEUES if dead_letter.header(_OF_QUEUES + "topic") else _PREFIX
    topic, partition = dead_letter.header(prefix + "topic"), dead_letter.header(prefix + "partition")
    if not topic or not topic.isascii() or not partition or not partition.isdigit():
        raise UsageError(f"Cannot replay {dead_letter!r}: its headers name no origin. Pass a topic as to=.")
    return EncodedRecord(topic.decode(), dead_letter.raw_value, dead_letter.raw_key, headers, int(partition))


def _own_headers(record: ConsumerRecord[K, V]) -> HeaderList:
    return [(name, content) for name, content in record.headers if not name.startswith((_PREFIX, _OF_QUEUES))]
