"""The form of a dead letter: the failed record's key, value and headers, and headers with the reason."""

import re
import traceback
from collections.abc import Iterable
from typing import NamedTuple

from kafkawire.records import DecodedRecord
from kraft.client.consuming.addresses import ADDRESS_PREFIX
from kraft.client.producing.outbox import HeaderList
from kraft.sdk.outgoing import EncodedRecord
from kraft.sdk.reading.records import ConsumerRecord

_PREFIX = "kraft.failure."
QUEUE_PREFIX = "__dlq.errors."
"""The start of the headers with which a broker sets a queue's task aside (KIP-1191)."""
_TOPIC_NAME = re.compile(rb"[\w.-]{1,249}")
_LONGEST_TEXT = 2000
"""Characters of one header."""

_Headers = Iterable[tuple[str, bytes | None]]


def dead_letter[K, V](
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
    headers = own_headers(record.headers)
    for name, content in reason.items():
        headers.append((_PREFIX + name, str(content)[:_LONGEST_TEXT].encode(errors="replace")))
    return EncodedRecord(topic, record.raw_value, record.raw_key, headers)


class Origin(NamedTuple):
    """The place of a failed record, its group and its timestamp, as its dead letter's headers name them."""

    topic: str
    partition: int
    offset: int | None
    group: str | None = None
    timestamp: int | None = None


def origin_of(headers: _Headers) -> Origin | None:
    """The origin of a reader's or a queue's dead letter. None for any other record."""
    found = dict(headers)
    # A reader drops the record's own headers of both kinds. A broker drops only those of its own kind.
    prefix = QUEUE_PREFIX if found.get(QUEUE_PREFIX + "topic") else _PREFIX
    topic = found.get(prefix + "topic")
    partition = header_number(found.get(prefix + "partition"))
    if not topic or not _TOPIC_NAME.fullmatch(topic) or partition is None:
        return None
    offset, timestamp = (header_number(found.get(prefix + name)) for name in ("offset", "timestamp"))
    group = (found.get(prefix + "group") or b"").decode(errors="replace")
    is_whole = 0 < len(group) < _LONGEST_TEXT
    return Origin(topic.decode(), partition, offset, group if is_whole else None, timestamp)


def header_number(text: bytes | str | None) -> int | None:
    """The number in a header, which any writer may have chosen."""
    return int(text) if text and text.isascii() and text.isdigit() and len(text) < 19 else None


def is_bare(dead_letter: DecodedRecord) -> bool:
    """Whether a queue's dead letter may lack its task's key and value, as by Kafka's default."""
    is_empty = dead_letter.key is None and dead_letter.value is None
    return is_empty and any(name == QUEUE_PREFIX + "topic" for name, _ in dead_letter.headers)


def own_headers(headers: _Headers) -> HeaderList:
    """The headers without those that a dead letter or a replay adds."""
    return [header for header in headers if not header[0].startswith((_PREFIX, QUEUE_PREFIX, ADDRESS_PREFIX))]
