"""Structured logs: one line for each event, with a stable name and named values.

    events = Events("broker")
    events.info("partition.led", topic="orders", partition=3, epoch=7)

reads, for people and for programs,

    2026-01-31 12:00:00.123 INFO    broker partition.led topic=orders partition=3 epoch=7
    {"at": "2026-01-31T12:00:00.123Z", "level": "info", "from": "broker", "event": "partition.led", …}

The standard library's logging carries the events below the logger `kraft`, so a program that embeds a node
can redirect them. Log lines of other libraries get the event name `log`.

Only a bug has a traceback. A problem that repeats is thinned out here (`repeated_lines`), so a loop that
retries needs no limit of its own.
"""

import json
import logging
import math
import sys
import time
from collections.abc import Hashable, Mapping
from datetime import UTC, datetime
from enum import Enum
from typing import TextIO

from kraft.process.printable import printable, printable_json
from kraft.process.repeated_lines import RepeatedLines

LEVELS = {
    "FATAL": logging.CRITICAL,
    "ERROR": logging.ERROR,
    "WARN": logging.WARNING,
    "INFO": logging.INFO,
    "DEBUG": logging.DEBUG,
    "TRACE": logging.DEBUG - 5,
}
"""Python's levels, by the names that Log4j has for them."""
ROOT_LOGGER = "kraft"
_FIELDS = "kraft_fields"
_PLAIN = frozenset("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-.:/+,@")
_RESERVED = frozenset({"at", "level", "from", "event", "node", "trace"})


class LogFormat(Enum):
    """Human-readable or JSON output."""

    HUMAN = "human"
    JSON = "json"


class Events:
    """Logs events of one part of a node. `source` names the part; `bound` values go into every event."""

    __slots__ = ("_bound", "_logger", "_source")

    def __init__(self, source: str, **bound: object) -> None:
        self._source = source
        self._logger = logging.getLogger(f"{ROOT_LOGGER}.{source}")
        self._bound = bound

    def bind(self, **values: object) -> Events:
        """Return this event source with additional bound values."""
        return Events(self._source, **{**self._bound, **values})

    def debug(self, event: str, /, **values: object) -> None:
        """Log a detail for debugging."""
        self._log(logging.DEBUG, event, values)

    def info(self, event: str, /, **values: object) -> None:
        """Log an event of interest to operators."""
        self._log(logging.INFO, event, values)

    def warning(self, event: str, /, **values: object) -> None:
        """Log a problem that the node is handling."""
        self._log(logging.WARNING, event, values)

    def error(self, event: str, /, *, failure: BaseException | str | None = None, **values: object) -> None:
        """Log a problem with consequences.

        `failure` is the exception of a bug, which adds its traceback, or the `reason` of an expected failure.
        """
        if isinstance(failure, str):
            values = {**values, "reason": failure}
            failure = None
        self._log(logging.ERROR, event, values, failure)

    def _log(
        self, level: int, event: str, values: Mapping[str, object], failure: BaseException | None = None
    ) -> None:
        if self._logger.isEnabledFor(level):
            fields = {**self._bound, **values}
            self._logger.log(level, "%s", event, exc_info=failure, extra={_FIELDS: fields}, stacklevel=3)


def _parts(record: logging.LogRecord) -> tuple[str, str, dict[str, object]]:
    """Source, event and values of a record from any logger."""
    fields = getattr(record, _FIELDS, None)
    if isinstance(fields, dict):
        return record.name.removeprefix(f"{ROOT_LOGGER}."), record.getMessage(), fields
    return record.name, "log", {"message": record.getMessage()}


def _plain(value: object) -> str:
    text = str(value)
    return text if text and _PLAIN.issuperset(text) else printable_json(json.dumps(text, ensure_ascii=False))


class HumanFormatter(logging.Formatter):
    """`time LEVEL source event key=value …`; values with spaces are quoted; a traceback follows below."""

    def __init__(self, node_id: int | None = None) -> None:
        super().__init__()
        self._node = "" if node_id is None else f"[{node_id}] "

    def format(self, record: logging.LogRecord) -> str:
        source, event, fields = _parts(record)
        at = datetime.fromtimestamp(record.created, UTC).astimezone()
        line = f"{at:%Y-%m-%d %H:%M:%S}.{int(record.msecs):03d} {record.levelname:<7} "
        line += f"{self._node}{source} {event}"
        line += "".join(f" {name}={_plain(value)}" for name, value in fields.items())
        if record.exc_info:
            # The indentation keeps a line break in an error's text from beginning a line like the node's own.
            line += "".join(
                f"\n  {printable(trace_line)}"
                for trace_line in self.formatException(record.exc_info).split("\n")
            )
        return line


class JsonFormatter(logging.Formatter):
    """One JSON object on one line; times in UTC; a traceback is the value of `trace`."""

    def __init__(self, node_id: int | None = None) -> None:
        super().__init__()
        self._node_id = node_id

    def format(self, record: logging.LogRecord) -> str:
        source, event, fields = _parts(record)
        at = datetime.fromtimestamp(record.created, UTC)
        line: dict[str, object] = {
            "at": f"{at:%Y-%m-%dT%H:%M:%S}.{int(record.msecs):03d}Z",
            "level": record.levelname.lower(),
            "from": source,
            "event": event,
        }
        if self._node_id is not None:
            line["node"] = self._node_id
        line |= {f"{name}_" if name in _RESERVED else name: value for name, value in fields.items()}
        if record.exc_info:
            line["trace"] = self.formatException(record.exc_info)
        return printable_json(json.dumps(line, default=str, ensure_ascii=False))


class _ThinningHandler(logging.StreamHandler):  # type: ignore[type-arg]
    """Leaves out repeated warnings and errors. The audit log has its own limits."""

    def __init__(self, stream: TextIO) -> None:
        super().__init__(stream)
        self._repeated = RepeatedLines()

    def emit(self, record: logging.LogRecord) -> None:
        fields = getattr(record, _FIELDS, None)
        if record.levelno >= logging.WARNING and record.name != f"{ROOT_LOGGER}.audit":
            omitted = self._repeated.take(time.monotonic(), _identity(record))
            if omitted is None:
                return
            if omitted and fields is not None:
                setattr(record, _FIELDS, {**fields, "repeated": omitted})
        super().emit(record)


def _identity(record: logging.LogRecord) -> Hashable:
    """Equal for equal lines. Measurements, such as seconds, are equal within one power of two."""
    values = getattr(record, _FIELDS, {}).values()
    texts = (math.frexp(value)[1] if isinstance(value, float) else str(value) for value in values)
    failure = record.exc_info and repr(record.exc_info[1])
    return hash((record.name, str(record.msg), str(record.args), failure, *texts))


def configure_logging(
    log_format: LogFormat,
    *,
    node_id: int | None = None,
    level: int = logging.INFO,
    stream: TextIO | None = None,
) -> None:
    """Send all events, and warnings of other libraries, to `stream` (stderr); a later call replaces this."""
    handler = _ThinningHandler(sys.stderr if stream is None else stream)
    match log_format:
        case LogFormat.HUMAN:
            handler.setFormatter(HumanFormatter(node_id))
        case LogFormat.JSON:
            handler.setFormatter(JsonFormatter(node_id))
    root = logging.getLogger()
    for old in root.handlers[:]:
        root.removeHandler(old)
    root.addHandler(handler)
    root.setLevel(logging.WARNING)
    logging.getLogger(ROOT_LOGGER).setLevel(level)
