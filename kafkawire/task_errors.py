"""The error of a failed task, on its way from a worker's acknowledgement into the task's dead letter.

An error is one text. Its first line names the error, and any further lines are the traceback. The dead letter
has these two parts as two headers. Apache Kafka has neither header.
"""

from collections.abc import Iterable
from typing import Final

ERROR_HEADER: Final = "__dlq.errors.error"
TRACEBACK_HEADER: Final = "__dlq.errors.traceback"
REPLAY_GROUP_PREFIX: Final = "kraft-replay."
"""The start of the groups whose offsets mark the replayed dead letters. These offsets do not expire."""
MAX_ERROR_BYTES: Final = 1000
MAX_TRACEBACK_BYTES: Final = 3000

_ERROR_SOURCES: Final = (
    (ERROR_HEADER,),
    ("__dlq.errors.message",),
    ("kraft.failure.error", "kraft.failure.message"),
    ("__connect.errors.exception.class.name", "__connect.errors.exception.message"),
    ("kafka_dlt-exception-fqcn", "kafka_dlt-exception-message"),
)
"""The headers with the type and the message of an error: of queues, the SDK's readers, Connect and Spring."""
_ERROR_NAMES: Final = frozenset(name for names in _ERROR_SOURCES for name in names)


def bounded_error(text: str) -> str:
    """Cut an error to its limits, and make it valid UTF-8. A long traceback keeps its end, as in Python."""
    first_line, _, traceback = text.strip().partition("\n")
    start = first_line.rstrip().encode(errors="replace")[:MAX_ERROR_BYTES]
    end = traceback.encode(errors="replace")[-MAX_TRACEBACK_BYTES:]
    return (start + b"\n" + end).decode(errors="ignore").rstrip()  # a cut may have split a character


def error_headers(error: str) -> list[tuple[str, bytes | None]]:
    """The headers of a `bounded_error`. An empty part has no header."""
    first_line, _, traceback = error.partition("\n")
    parts = {ERROR_HEADER: first_line, TRACEBACK_HEADER: traceback}
    return [(name, text.encode()) for name, text in parts.items() if text]


def dead_letter_error(headers: Iterable[tuple[str, bytes | None]]) -> str | None:
    """The error of any dead letter, for all views. None for another record.

    A queue's dead letter without an error has at least the broker's reason. A queue's headers go first,
    because a broker keeps the headers of an earlier failure, while the SDK's readers drop those of a queue.
    """
    found = dict(headers)
    if _ERROR_NAMES.isdisjoint(found):
        return None
    for names in _ERROR_SOURCES:
        if parts := [text for name in names if (text := found.get(name))]:
            return b": ".join(parts).decode(errors="replace")
    return None
