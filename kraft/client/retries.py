"""The one policy for retries: which errors are retried, and the pause before each attempt.

Brokers, schema registries, token functions and background work differ only in their `RetryPolicy`.
"""

import asyncio
import math
from typing import Final

import msgspec

from kafkawire.errors import ErrorCode

FIRST_BACKOFF = 0.02
LAST_BACKOFF = 0.05
"""Seconds of the first pause, and of the pauses during a failover."""

_SHORTEST = 0.001
_LONGEST_RETRY_AFTER = 600.0
"""Seconds at which a `Retry-After` is cut, so that one wrong header cannot silence a client for good."""
_JITTER = 0.2
_GOLDEN_RATIO = 0.6180339887

_SLOW_MEMORY = 60.0
"""Seconds for which a slow response keeps a `Patience` raised."""


class RetryPolicy(msgspec.Struct, frozen=True):
    """The pauses between the attempts of one operation, in seconds.

    Pauses grow from `first` to `brief`. From there, a pause is the `share` of all earlier pauses, up to
    `longest`. With a share of a tenth, a failover of 0.3 s meets only brief pauses, and an outage of ten
    seconds gets one attempt a second.
    """

    first: float = FIRST_BACKOFF
    brief: float = LAST_BACKOFF
    longest: float = 1.0
    share: float = 0.1

    def pause(self, failures: int, waited: float, chance: float = 0.0) -> float:
        """The pause after earlier `failures`, whose pauses took `waited` seconds.

        `chance`, from 0 to 1, shortens a long pause by up to a fifth, so that clients drift apart.
        """
        quick = min(self.brief, self.first * 1.5 ** min(failures, 64))
        slow = min(self.longest, waited * self.share) * (1 - _JITTER * chance)
        return max(_SHORTEST, min(self.longest, max(quick, slow)))


_BROKER_RETRIES: Final = RetryPolicy()
HTTP_RETRIES: Final = RetryPolicy(first=0.1, brief=0.1, longest=10.0, share=1.0)
"""The policy for schema registries and token functions: pauses double."""
RESTARTS: Final = RetryPolicy(first=1.0, brief=1.0, longest=5.0, share=0.25)
"""The policy for background work that starts over after the retries of its requests have failed."""
RATE_LIMITED_LOGINS: Final = RetryPolicy(first=1.0, brief=1.0, longest=5.0, share=0.75)
"""The policy after a LoginDelayError. AWS asks for pauses of at least a second."""
HTTP_ATTEMPTS: Final = 5


class Backoff:
    """The pauses of one operation that keeps failing."""

    __slots__ = ("_began", "_policy", "_resumes_at", "failures", "waited")

    def __init__(self, policy: RetryPolicy = _BROKER_RETRIES) -> None:
        self._policy = policy
        self._began = -math.inf
        self._resumes_at = -math.inf
        self.failures = 0
        self.waited = 0.0
        """Seconds of all pauses so far, without the time that a server has asked for."""

    def reset(self) -> None:
        """Start again with the first pause, as after a success."""
        self._resumes_at = -math.inf
        self.failures = 0
        self.waited = 0.0

    def fail(self, now: float, at_least: float = 0.0, policy: RetryPolicy | None = None) -> float:
        """Record a failure, and return the pause. `at_least` is the server's throttle time or Retry-After.

        `policy` replaces the operation's policy for this pause.
        """
        # The clock's low digits differ between processes, and repeat in the replay of a simulation.
        pause = (policy or self._policy).pause(self.failures, self.waited, now * 1000 * _GOLDEN_RATIO % 1)
        if not self.failures:
            self._began = now
        self.failures += 1
        self.waited += pause
        pause = max(pause, at_least)
        self._resumes_at = now + pause
        return pause

    def failing_for(self, now: float) -> float:
        """Seconds since the first failure."""
        return now - self._began if self.failures else 0.0

    def left(self, now: float) -> float:
        """Seconds until the latest pause is over."""
        return max(0.0, self._resumes_at - now)

    async def pause(
        self, at_least: float = 0.0, until: float = math.inf, policy: RetryPolicy | None = None
    ) -> None:
        """Record a failure, and sleep. A long pause ends at the loop time `until`, the caller's deadline."""
        now = asyncio.get_running_loop().time()
        await asyncio.sleep(min(self.fail(now, at_least, policy), max(until - now, FIRST_BACKOFF)))


class Patience:
    """The wait for a response, in `seconds`: short for a dead peer, and long enough for a slow peer.

    The wait starts at `usual`, and doubles after each timeout, up to `longest`.
    """

    __slots__ = ("_longest", "_slow_at", "_usual", "seconds")

    def __init__(self, usual: float, longest: float) -> None:
        self.seconds = usual
        self._usual = usual
        self._longest = max(usual, longest)
        self._slow_at = -math.inf

    def timed_out(self) -> None:
        """Give the next attempt more time."""
        self.seconds = min(2 * self.seconds, self._longest)

    def answered(self, took: float, now: float) -> None:
        """Return to the usual wait, unless this response or a recent response was slower than that."""
        if took > self._usual:
            self._slow_at = now
        elif now > self._slow_at + _SLOW_MEMORY:
            self.seconds = self._usual


def may_read_again(code: ErrorCode) -> bool:
    """Whether a read of records, offsets or metadata is retried after this error.

    Kafka reports a failure of tiered storage as UNKNOWN_SERVER_ERROR. Unknown codes count as that error.
    """
    return code.retriable or code is ErrorCode.UNKNOWN_SERVER_ERROR


def is_passing_status(status: int) -> bool:
    """Whether an HTTP request is retried after this status."""
    return status in (408, 429) or status >= 500


def retry_after(header: object, now: float) -> float:
    """The seconds that a `Retry-After` header asks for; 0 if the header is missing or malformed.

    The header has seconds or a date (RFC 9110, section 10.2.3). `now` is seconds since the epoch.
    """
    from email.utils import mktime_tz, parsedate_tz

    try:
        date = parsedate_tz(str(header))
        seconds = float(str(header)) if date is None else mktime_tz(date) - now
    except ValueError, OverflowError:
        return 0.0
    return min(seconds, _LONGEST_RETRY_AFTER) if seconds > 0 else 0.0
