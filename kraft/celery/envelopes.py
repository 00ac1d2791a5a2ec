"""A kombu message as a record's value: one line of JSON, then the body as it is.

Everything lies in the value, because Apache Kafka's dead letters lose a record's headers.
"""

from __future__ import annotations

import math
from datetime import datetime
from typing import Any, NamedTuple

from kombu import Message
from kombu.utils.json import dumps, loads


class Envelope(NamedTuple):
    """A message before its publication."""

    body: bytes | str
    content_type: str | None
    content_encoding: str | None
    headers: dict[str, Any]
    properties: dict[str, Any]

    @property
    def is_task(self) -> bool:
        """Whether the message is a Celery task of protocol 2."""
        return "task" in self.headers

    @property
    def due_ms(self) -> int:
        """A task's ETA in ms since 1970. 0 if the task has no ETA, or an ETA that only a worker can read."""
        if not (eta := self.headers.get("eta")) or not self.is_task:
            return 0
        try:
            moment = datetime.fromisoformat(eta)
            return math.ceil(moment.timestamp() * 1000) if moment.tzinfo else 0
        except (TypeError, ValueError, OverflowError):
            return 0

    def encode(self, exchange: str, routing_key: str) -> bytes:
        """Make the record's value."""
        head = {
            "exchange": exchange,
            "routing_key": routing_key,
            "content_type": self.content_type,
            "content_encoding": self.content_encoding,
            "headers": self.headers,
            "properties": self.properties,
        }
        body = self.body.encode() if isinstance(self.body, str) else self.body
        return b"%b\n%b" % (dumps(head).encode(), body or b"")


def decode(value: bytes | None, channel: object, tag: int, *, redelivered: bool) -> Any:
    """Make the `kombu.Message` of a record's value; raises ValueError for a foreign value."""
    line, _, body = (value or b"").partition(b"\n")
    try:
        head = loads(line)
        info = {"exchange": head["exchange"], "routing_key": head["routing_key"], "redelivered": redelivered}
        properties, headers = dict(head["properties"]), dict(head["headers"])
        kind, encoding = head["content_type"], head["content_encoding"]
    except (ValueError, TypeError, LookupError, ArithmeticError, AttributeError, RecursionError):
        raise ValueError("the record is not a message of this transport") from None
    return Message(body, tag, kind, encoding, info, properties, headers, channel=channel)
