"""Decides which queues get a message, by AMQP's rules. Brokers know no exchanges, so the sender decides."""

import re
import sys
from functools import lru_cache
from typing import Any, NamedTuple

EXCHANGE_TYPES = frozenset({"direct", "topic", "fanout"})

_UUID = re.compile("[0-9a-f]{8}-?[0-9a-f]{4}-?([0-9a-f])[0-9a-f]{3}-?[0-9a-f]{4}-?[0-9a-f]{12}")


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
        self.consumed: set[str] = set()


def is_generated(queue: str) -> bool:
    """Whether a queue's name has a UUID. Such private queues are too many and too brief to be announced."""
    return _UUID.search(queue) is not None


def is_result_queue(queue: str) -> bool:
    """Whether a name has the form of the queues of `rpc://`: a UUID that is made from a name."""
    return (match := _UUID.fullmatch(queue)) is not None and match[1] in "35"


def is_remote_control(exchange: str) -> bool:
    """Whether an exchange carries the commands or the replies of kombu's remote control."""
    return exchange.endswith(".pidbox")


def ends_with_its_process(queue: str) -> bool:
    """Whether Celery has made the queue for one process: for commands, replies, or a monitor's events.

    Such a queue is private even if it is durable. No later process asks for it, so its topic would stay.
    """
    return queue.endswith(".pidbox") or (queue.startswith("celeryev.") and is_generated(queue))


def _task_queues() -> list[Any]:
    """The queues of this process's Celery applications."""
    if (state := sys.modules.get("celery._state")) is None:
        return []
    apps = [app for app in list(state._get_active_apps()) if "amqp" in vars(app)]
    return [queue for app in apps for queue in list(vars(app.amqp).get("queues", {}).values())]


def _fanouts_of(queue: Any) -> set[str]:
    exchanges = [queue.exchange, *(binding.exchange for binding in queue.bindings)]
    return {exchange.name for exchange in exchanges if exchange is not None and exchange.type == "fanout"}


def is_task_queue(name: str) -> bool:
    """Whether workers share the queue's tasks. As on Redis, `auto_delete` and `exclusive` change nothing."""
    return any(queue.name == name and not _fanouts_of(queue) for queue in _task_queues())


def is_broadcast(exchange: str) -> bool:
    """Whether a task queue is bound to this fanout exchange. Celery does not declare such an exchange."""
    return any(exchange in _fanouts_of(queue) for queue in _task_queues())
