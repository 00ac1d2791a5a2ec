"""Tracks the addresses that refuse connections: paces the attempts, and logs losses and returns."""

import logging
import math
from collections import deque
from collections.abc import Collection, Mapping

import msgspec

from kraft.client.connections import failure_reason
from kraft.client.events import BROKERS, ClientEvents
from kraft.client.retries import Backoff, RetryPolicy

Address = tuple[str, int]

_MAX_LOST = 1000
_REMINDER = 60.0
"""Seconds between the warnings of a client that reaches no broker."""


class Loss(msgspec.Struct):
    """An address whose latest attempt to connect has failed. `since` is the time of the first failure."""

    since: float
    failure: Exception
    backoff: Backoff
    is_logged: bool = False


class Reachability:
    """The failed addresses of one client. Only the failures of listed brokers are warnings."""

    def __init__(self, events: ClientEvents) -> None:
        self.lost: dict[Address, Loss] = {}
        self._events = events
        self._ids: Mapping[Address, int] = {}
        self._missed: deque[int] = deque(maxlen=_MAX_LOST)
        """The ids of the brokers that have left the metadata."""
        self._disconnected_at: float | None = None
        self._warned_at = -math.inf

    @property
    def is_disconnected(self) -> bool:
        """Whether the client has lost every broker that it knew."""
        return self._disconnected_at is not None

    @property
    def has_known_brokers(self) -> bool:
        """Whether any metadata have listed a broker."""
        return bool(self._ids)

    @property
    def reachable_brokers(self) -> int:
        """The number of listed brokers that are not lost. Any thread may read this number."""
        return sum(address not in self.lost for address in self._ids)

    def pause_left(self, address: Address, now: float) -> float:
        """Seconds until the next attempt to connect to an address."""
        loss = self.lost.get(address)
        return 0.0 if loss is None else loss.backoff.left(now)

    def take_brokers(self, ids: Mapping[Address, int]) -> None:
        """Note the brokers of the latest metadata, and log the changes."""
        before = self._ids
        self._ids = ids
        if ids and not before:
            self._log(logging.INFO, "connected to a cluster with brokers %s", _named(ids, ids))
        elif before != ids:
            for address in (address for address in before if address not in ids):
                self._missed.append(before[address])
                self._log(logging.WARNING, "the cluster no longer lists broker %s", _named([address], before))
            for address in (address for address in ids if address not in before):
                self.lost.pop(address, None)
                level = logging.WARNING if ids[address] in self._missed else logging.INFO
                self._log(level, "the cluster now lists broker %s", _named([address], ids))

    def failed(self, address: Address, failure: Exception, policy: RetryPolicy, now: float) -> None:
        """Record a failed attempt to connect. Attempts that fail together count once."""
        if address not in self.lost and len(self.lost) >= _MAX_LOST:
            del self.lost[next(iter(self.lost))]
        loss = self.lost.setdefault(address, Loss(now, failure, Backoff(policy)))
        loss.failure = failure
        reason = failure_reason(failure)
        if not loss.backoff.left(now):
            loss.backoff.fail(now)
        is_news = address in self._ids and not loss.is_logged
        loss.is_logged |= is_news
        level = logging.WARNING if is_news else logging.DEBUG
        self._log(level, "cannot connect to broker %s: %s", _named([address], self._ids), reason)
        if self._ids and not self.reachable_brokers:
            self._note_disconnect(now)

    def _note_disconnect(self, now: float) -> None:
        if self._disconnected_at is None:
            self._disconnected_at = now
            self._warned_at = now
            self._log(logging.WARNING, "no broker is reachable; the client keeps trying")
        elif now >= self._warned_at + _REMINDER:
            self._warned_at = now
            self._log(logging.WARNING, "no broker has been reachable for %.0f s", now - self._disconnected_at)

    def connected(self, address: Address, now: float) -> None:
        """Record a new connection."""
        loss = self.lost.pop(address, None)
        if self.is_disconnected:  # the outage is over, and its long pauses must not delay the next failover
            self._disconnected_at = None
            for other in self.lost.values():
                other.backoff.reset()
        name = _named([address], self._ids)
        if loss is not None and loss.is_logged:
            # A log that shows the loss must also show its end.
            self._log(logging.WARNING, "broker %s is reachable again after %.1f s", name, now - loss.since)
        else:
            self._log(logging.DEBUG, "opened a connection to broker %s", name)

    def _log(self, level: int, text: str, *arguments: object) -> None:
        self._events.log(BROKERS, level, text, *arguments)


def _named(addresses: Collection[Address], ids: Mapping[Address, int]) -> str:
    return ", ".join(
        f"{ids[host, port]} at {host}:{port}" if (host, port) in ids else f"{host}:{port}"
        for host, port in addresses
    )
