"""Measures what clients use, and computes how long they must wait. Times are monotonic seconds."""

from collections import OrderedDict
from collections.abc import Callable, Hashable
from typing import Final, NamedTuple

import msgspec

MAX_BUCKETS: Final = 20_000
"""Buckets of one kind of quota. Each takes one or two kilobytes."""
IDLE_EXPIRY: Final = 3600.0
"""Seconds after which a full bucket is forgotten, as in Kafka."""
_MAX_THROTTLE_MS: Final = 2**31 - 1


class Windows(NamedTuple):
    """Kafka's `quota.window.num` and `quota.window.size.seconds`."""

    number: int
    seconds: float


DEFAULT_WINDOWS: Final = Windows(11, 1.0)


def milliseconds(seconds: float) -> int:
    """A wait as `throttle_time_ms`."""
    return round(min(max(seconds, 0.0) * 1000, _MAX_THROTTLE_MS))


class TokenBucket:
    """Fills at the quota's rate, up to the amount of all windows. The bucket may be overdrawn (KIP-599)."""

    __slots__ = ("_missing", "_span", "_updated", "full_at")

    def __init__(self, windows: Windows) -> None:
        self._span = windows.number * windows.seconds
        self._missing = 0.0
        """The amount that a full bucket has more. A changed rate therefore changes the burst at once."""
        self._updated = 0.0
        self.full_at = 0.0
        """The time at which all tokens are back, at the rate of the last `record`."""

    def record(self, amount: float, rate: float, now: float) -> None:
        """Take tokens."""
        self._missing = self._missing_at(rate, now) + amount
        self._updated = now
        self.full_at = now + self._missing / rate

    def wait(self, rate: float, now: float) -> float:
        """Seconds until the bucket is no longer overdrawn; negative while tokens are left."""
        return self._missing_at(rate, now) / rate - self._span

    def is_full(self, rate: float, now: float) -> bool:
        """Whether all tokens have come back."""
        return not self._missing_at(rate, now)

    def _missing_at(self, rate: float, now: float) -> float:
        return (
            max(0.0, self._missing - rate * (now - self._updated)) if now > self._updated else self._missing
        )


class _Sample(msgspec.Struct, gc=False):
    began: float
    last: float
    amount: float
    waits: int = 0
    waited: float = 0.0


class RateBucket:
    """Measures a rate over sliding windows, as Kafka does.

    The windows forget a burst when its sample expires, however large the burst was. A token bucket beside
    the windows remembers, so neither a new connection nor many connections raise the long-term rate.
    """

    __slots__ = ("_early_starts", "_samples", "_tokens", "_total", "_windows")

    EARLY_STARTS: Final = 8
    """New connections that are served at once although the token bucket is overdrawn."""

    def __init__(self, windows: Windows) -> None:
        self._windows = windows
        self._samples: list[_Sample] = []
        self._total = 0.0
        self._tokens = TokenBucket(windows)
        self._early_starts = 0

    @property
    def full_at(self) -> float:
        """See `TokenBucket`."""
        return self._tokens.full_at

    @property
    def is_unused(self) -> bool:
        """Whether the windows were empty at the latest call of `wait`."""
        return not self._samples

    def record(self, amount: float, rate: float, now: float) -> None:
        """Count an amount."""
        samples = self._samples
        if samples and now - samples[-1].began < self._windows.seconds:
            samples[-1].amount += amount
            samples[-1].last = now
        else:
            self._expire(now)
            samples.append(_Sample(now, now, amount))
            if self._early_starts and self._tokens.is_full(rate, now):
                self._early_starts = 0
        self._total += amount
        self._tokens.record(amount, rate, now)

    def wait(self, rate: float, now: float) -> float:
        """Seconds of silence that bring the client back to its rate; negative while the client is below."""
        self._expire(now)
        number, seconds = self._windows
        span = now - self._samples[0].began if self._samples else 0.0
        span += max(0, number - 1 - span // seconds) * seconds  # a young bucket counts as a whole bucket
        return max(self._total / rate - max(span, 0.001), self._tokens.wait(rate, now))

    def wait_to_start(self, rate: float, now: float) -> float:
        """Seconds that the first request of a new connection must wait before it is served.

        A broker mutes after its response, so each new connection would otherwise get a request for free.
        """
        wait = self._tokens.wait(rate, now)
        if wait > 0 and self._early_starts < self.EARLY_STARTS:
            self._early_starts += 1
            return 0.0
        return wait

    def note_wait(self, seconds: float) -> None:
        """Remember a wait that a client was given, for `usage`."""
        if self._samples:
            self._samples[-1].waits += 1
            self._samples[-1].waited += seconds

    def usage(self, now: float) -> tuple[float, float]:
        """The amount per second, and the mean seconds of a wait, over the windows. Changes nothing."""
        number, seconds = self._windows
        samples = [sample for sample in self._samples if now - sample.last < number * seconds]
        if not samples:
            return 0.0, 0.0
        span = now - samples[0].began
        span += max(0, number - 1 - span // seconds) * seconds  # as in `wait`
        waits = sum(sample.waits for sample in samples)
        rate = sum(sample.amount for sample in samples) / max(span, 0.001)
        return rate, sum(sample.waited for sample in samples) / max(waits, 1)

    def _expire(self, now: float) -> None:
        samples = self._samples
        (number, seconds) = self._windows
        while samples and now - samples[0].last >= number * seconds:
            del samples[0]
            self._total = sum([sample.amount for sample in samples])


class Buckets[B: TokenBucket | RateBucket]:
    """The buckets of one kind of quota. Beyond MAX_BUCKETS, the least recently used bucket is forgotten."""

    def __init__(self, make: Callable[[Windows], B], windows: Windows) -> None:
        self._make = make
        self._windows = windows
        self._buckets: OrderedDict[Hashable, B] = OrderedDict()

    def __len__(self) -> int:
        return len(self._buckets)

    def __getitem__(self, key: Hashable) -> B:
        bucket = self._buckets.get(key)
        if bucket is not None:
            self._buckets.move_to_end(key)
            return bucket
        if len(self._buckets) >= MAX_BUCKETS:
            self._buckets.popitem(last=False)
        bucket = self._make(self._windows)
        self._buckets[key] = bucket
        return bucket

    def items(self) -> list[tuple[Hashable, B]]:
        """Each key with its bucket. This does not count as a use."""
        return list(self._buckets.items())

    def forget_idle(self, now: float) -> None:
        """Forget the least recently used buckets that have been full for IDLE_EXPIRY."""
        buckets = self._buckets
        while buckets and now - next(iter(buckets.values())).full_at >= IDLE_EXPIRY:
            buckets.popitem(last=False)

    def clear(self) -> None:
        """Forget all buckets."""
        self._buckets.clear()
