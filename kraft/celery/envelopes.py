"""A kombu message as a record's value: one line of JSON, then the body as it is.

Everything lies in the value, because Apache Kafka's dead letters lose a record's headers.
"""

import json
import math
import sys
from collections import OrderedDict
from collections.abc import Mapping
from datetime import UTC
from typing import Any, NamedTuple

from kombu import Message, compression, serialization
from kombu.utils.json import dumps, loads

_MALFORMED = (ValueError, TypeError, LookupError, ArithmeticError, AttributeError, RecursionError)
_HARMLESS = ("application/x-msgpack", "application/x-yaml")
"""kombu disables these formats by default, although their decoders build only plain values."""
_PICKLE = "application/x-python-serialize"
_OF_PROTOCOL_1 = "kraft_task"
_LONG_AGO = "2000-01-01T00:00:00+00:00"
_MOST_REMEMBERED = 10_000

PRIVATE_REPLY_QUEUES = OrderedDict[str, None]()
"""The latest queues for replies of which a received request has told that they are private."""


class Schedule(NamedTuple):
    """A task's id, and its ETA in ms since 1970. `due_ms` is 0 without a readable ETA."""

    task_id: str
    due_ms: int


class Envelope(NamedTuple):
    """A message before its publication."""

    body: bytes | str
    content_type: str | None
    content_encoding: str | None
    headers: dict[str, Any]
    properties: dict[str, Any]

    @property
    def payload(self) -> Mapping[str, Any]:
        """The keys of the body; empty if the body is no mapping, or cannot be read safely."""
        body = self.body
        kind = self.content_type
        if kind == _PICKLE:
            return {}
        try:
            if method := self.headers.get("compression"):
                body = compression.decompress(body, method)
            payload = serialization.loads(body, kind, self.content_encoding, force=kind in _HARMLESS)
        except Exception:  # noqa: BLE001 - a decoder may raise anything; the consumer reports a broken body
            return {}
        return payload if isinstance(payload, dict) else {}

    @property
    def task(self) -> Mapping[str, Any] | None:
        """The fields of a Celery task: the headers in protocol 2, the body in protocol 1. Otherwise None."""
        if "task" in self.headers:
            return self.headers
        if isinstance(noted := self.properties.get(_OF_PROTOCOL_1), dict):
            return noted
        if "reply_to" in self.properties and "correlation_id" in self.properties:
            payload = self.payload
            return payload if "task" in payload and "id" in payload else None
        return None

    @property
    def schedule(self) -> Schedule | None:
        """None if the message is no task."""
        task = self.task
        return None if task is None else Schedule(str(task.get("id", "")), _due_ms(task.get("eta")))

    @property
    def is_reply(self) -> bool:
        """Whether the message names a request, and asks for no reply itself."""
        return "correlation_id" in self.properties and not self.properties.get("reply_to")

    def encode(self, exchange: str, routing_key: str, *, replies_privately: bool = False) -> bytes:
        """Make the record's value. `replies_privately` tells that `reply_to` names a private queue."""
        head: dict[str, object] = {
            "exchange": exchange,
            "routing_key": routing_key,
            "content_type": self.content_type,
            "content_encoding": self.content_encoding,
            "headers": self.headers,
            "properties": self.properties,
        }
        if replies_privately:
            head["replies_privately"] = True
        body = self.body.encode() if isinstance(self.body, str) else self.body
        return b"%b\n%b" % (dumps(head).encode(), body or b"")


def note_task(body: object, properties: dict[str, Any], **_: object) -> None:
    """For Celery's signal `before_task_publish`: keep a task of protocol 1 readable in a pickled body."""
    if isinstance(body, dict):
        properties[_OF_PROTOCOL_1] = {key: body.get(key) for key in ("task", "id", "eta")}


def _due_ms(eta: object) -> int:
    """Read an ETA as a worker does: a naive ETA is in UTC, whatever the application's time zone is."""
    if not eta:
        return 0
    from celery.utils.time import maybe_iso8601

    try:
        moment = maybe_iso8601(eta)
        if moment.tzinfo is None:
            moment = moment.replace(tzinfo=UTC)
        return math.ceil(float(moment.timestamp()) * 1000)
    except _MALFORMED:
        return 0


def _parse(value: bytes | None) -> tuple[dict[str, Any], Envelope]:
    line, _, body = (value or b"").partition(b"\n")
    head = loads(line)
    kind = head["content_type"]
    encoding = head["content_encoding"]
    return head, Envelope(body, kind, encoding, dict(head["headers"]), dict(head["properties"]))


def task_of(value: bytes | None) -> Mapping[str, Any] | None:
    """The fields of the task in a record's value. None for any other value."""
    try:
        return _parse(value)[1].task
    except _MALFORMED:
        return None


def schedule_of(value: bytes | None) -> Schedule | None:
    """The schedule of the task in a record's value. None for any other value, and for a revoked task."""
    try:
        head, envelope = _parse(value)
    except _MALFORMED:
        return None
    return None if "revoked" in head else envelope.schedule


def as_revoked(value: bytes, task_id: str) -> bytes:
    """Mark a task, so that a worker discards the task and reports the revocation.

    A worker of version 0.5.0 ignores the mark, but discards the task as expired.
    """
    line, _, body = value.partition(b"\n")
    head = json.loads(line) | {"revoked": task_id}
    if "task" in head["headers"]:
        head["headers"] |= {"eta": None, "expires": _LONG_AGO}
    return b"%b\n%b" % (json.dumps(head).encode(), body)


def revoked_here() -> Any:
    """The set of revoked ids if this process is a worker, or else None."""
    return getattr(sys.modules.get("celery.worker.state"), "revoked", None)


def decode(value: bytes | None, channel: object, tag: int, *, redelivered: bool) -> Any:
    """Make the `kombu.Message` of a record's value; raises ValueError for a foreign value."""
    try:
        head, (body, kind, encoding, headers, properties) = _parse(value)
        info = {"exchange": head["exchange"], "routing_key": head["routing_key"], "redelivered": redelivered}
    except _MALFORMED:
        raise ValueError("the record is not a message of this transport") from None
    if "replies_privately" in head:
        PRIVATE_REPLY_QUEUES.pop(reply_to := str(properties.get("reply_to")), None)
        PRIVATE_REPLY_QUEUES[reply_to] = None
        if len(PRIVATE_REPLY_QUEUES) > _MOST_REMEMBERED:
            PRIVATE_REPLY_QUEUES.popitem(last=False)
    if "revoked" in head and (revoked := revoked_here()) is not None:
        revoked.add(str(head["revoked"]))
        if "celery.apps.worker" in sys.modules:  # another program may pass the task on, without the mark
            headers.pop("expires", None)
    return Message(body, tag, kind, encoding, info, properties, headers, channel=channel)
