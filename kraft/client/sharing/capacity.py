"""Divides a member's free capacity among the brokers that lead its partitions.

A fetch may acquire as many records as it asks for, so a waiting fetch ties up capacity.

1. Brokers that probably have records share the capacity, in fetches that do not wait.
2. A member's only broker gets a waiting fetch for the whole capacity.
3. Each of several brokers gets a waiting fetch for one record, while the capacity is ample.
4. Otherwise a kraft-node broker gets a watch: a fetch that acquires nothing, and ends when a record is
   available. Apache Kafka has no watch, so its brokers take turns.
5. With several ranks, kraft-node gets watches in place of waiting fetches, so that the capacity stays in one
   piece for the first rank that has records. A session that is held back gets at most a watch.
"""

from collections.abc import Hashable, Sequence
from typing import NamedTuple

SHORT_WAIT = 0.1
"""Seconds for which a fetch at Apache Kafka may delay acknowledgements, or another broker's turn."""
_INTERRUPTIBLE_WAIT = 2.0


class Source(NamedTuple):
    """A session with a connected broker that leads assigned partitions.

    `is_promising` says that a fetch without a wait is worthwhile: the last fetch was filled, or
    acknowledgements need a request anyway. `is_interruptible` is true for kraft-node.
    """

    session: Hashable
    is_ready: bool
    is_promising: bool
    is_interruptible: bool
    holds_locks: bool
    asked_at: float
    is_ranked: bool = False
    is_held_back: bool = False


class Ask(NamedTuple):
    """A fetch for up to `records` records, which waits up to `wait` seconds. 0 records make a watch."""

    records: int
    wait: float


def allot(sources: Sequence[Source], free: int, now: float, max_wait: float) -> dict[Hashable, Ask]:
    """The fetches to send now, by session. The session that was asked longest ago comes first."""
    asks: dict[Hashable, Ask] = {}
    ready = sorted((source for source in sources if source.is_ready), key=lambda source: source.asked_at)
    promising = sum(source.is_promising and not source.is_held_back for source in ready)
    is_busy = any(source.is_promising and not source.is_held_back for source in sources)
    is_alone = len(sources) == 1
    is_scarce = not is_alone and free < 2 * len(sources)
    for source in ready:
        if source.is_held_back:
            if source.is_interruptible and not source.is_promising:
                asks[source.session] = Ask(0, max(max_wait, _INTERRUPTIBLE_WAIT))
            continue
        if source.is_promising:
            ask = Ask(-(-free // promising), 0.0)
            promising -= 1
        elif source.is_interruptible:
            ask = Ask(free if is_alone else 1, max(max_wait, _INTERRUPTIBLE_WAIT))
            if not is_alone and (is_scarce or is_busy or source.is_ranked):
                ask = ask._replace(records=0)
                asks[source.session] = ask
        elif is_busy:
            ask = Ask(int(now >= source.asked_at + SHORT_WAIT), 0.0)
        else:
            ask = Ask(free if is_alone else 1, SHORT_WAIT if source.holds_locks or is_scarce else max_wait)
        if 0 < ask.records <= free:
            asks[source.session] = ask
            free -= ask.records
    return asks
