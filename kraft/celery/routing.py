"""Decides which queues get a message, by AMQP's rules. Brokers know no exchanges, so the sender decides."""

from __future__ import annotations

import re
from collections.abc import Iterable
from functools import lru_cache
from typing import NamedTuple

from kraft.celery.envelopes import Envelope
from kraft.sdk.errors import UsageError

EXCHANGE_TYPES = frozenset({"direct", "topic", "fanout"})


class Binding(NamedTuple):
    """Binds a queue to an exchange of the type `kind`."""

    exchange: str
    kind: str
    key: str
    queue: str

    def matches(self, routing_key: str) -> bool:
        """Whether the queue gets the exchange's messages with this key."""
        if self.kind == "topic":
            return _pattern(self.key).fullmatch(f".{routing_key}") is not None
        return self.kind == "fanout" or self.key == routing_key


@lru_cache(1024)
def _pattern(key: str) -> re.Pattern[str]:
    """`*` stands for one word, and `#` for any number of words. Each word is matched with its leading dot."""
    wildcards = {"*": r"\.[^.]*", "#": r"(?:\..*)?"}
    return re.compile("".join(wildcards.get(word) or re.escape(f".{word}") for word in key.split(".")))


class Route(NamedTuple):
    """The shared queues of a message, and whether private queues may want the message."""

    queues: list[str]
    reaches_private: bool


class Declarations:
    """The exchanges, shared queues and their bindings that one connection has declared."""

    def __init__(self) -> None:
        self.exchanges: dict[str, str] = {}
        self.queues: set[str] = set()
        self.bindings: set[Binding] = set()

    def route_by_name(self, envelope: Envelope, queue: str, *, is_private: bool) -> Route:
        """Route a message of the default exchange. A reply's queue is private to another process."""
        is_reply = envelope.task is None and "correlation_id" in envelope.properties
        if is_private or (is_reply and queue not in self.queues):
            return Route([], reaches_private=True)
        if not queue:
            raise UsageError("The message has neither an exchange nor a routing key. Name its queue.")
        return Route([queue], reaches_private=False)

    def route(self, envelope: Envelope, exchange: str, key: str, stored: Iterable[Binding]) -> Route:
        """Route a message of a named exchange. Raises UsageError for a task that would reach no queue."""
        bindings = [each for each in (*self.bindings, *stored) if each.exchange == exchange]
        queues = sorted({each.queue for each in bindings if each.matches(key)})
        # Celery does not declare the exchange of a broadcast task.
        kind = self.exchanges.get(exchange) or (bindings[0].kind if bindings else "fanout")
        reaches_private = kind == "fanout" or envelope.task is None
        if not queues and not reaches_private:
            raise UsageError(
                f"No queue is bound to exchange {exchange!r} with the key {key!r}, so the task was not sent. "
                "Pass queue=, or start a worker of that queue once."
            )
        return Route(queues, reaches_private)
