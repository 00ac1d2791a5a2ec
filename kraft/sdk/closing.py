"""Bounds the time for which a closing reader, or a clean-up, waits for its brokers."""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress

from kafkawire.errors import ErrorCode
from kraft.client.errors import OutcomeUnknownError
from kraft.sdk.settings import ClientSettings

_LONGEST_DEFAULT_MS = 15_000
"""With the default of `drain_timeout_ms`, a reader then closes within the 30 s that Kubernetes allows."""

_DRAIN_INTERVAL = 0.02

_LAST_CHANCE = 1.0
"""Seconds that each further step gets after the time is over, since the brokers may have returned."""


def close_timeout(settings: ClientSettings) -> float:
    """The seconds of a reader's `close_timeout_ms`."""
    default = min(settings.get("request_timeout_ms", _LONGEST_DEFAULT_MS), _LONGEST_DEFAULT_MS)
    return settings.get("close_timeout_ms", default) / 1000


def cleanup_timeout(settings: ClientSettings) -> float:
    """The seconds of `cleanup_timeout_ms`, for which one clean-up may delay an exception or other work."""
    return settings.get("cleanup_timeout_ms", 5000) / 1000


async def drain(is_in_use: Callable[[], bool], timeout: float) -> None:
    """Wait until no task or thread has a record in its hand, for at most `timeout` seconds."""
    with suppress(TimeoutError):
        async with asyncio.timeout(timeout):
            while is_in_use():  # noqa: ASYNC110 - the end of a thread cannot be awaited
                await asyncio.sleep(_DRAIN_INTERVAL)


class CloseLimit:
    """From `begin` on, ends the waits for a group's coordinator after `timeout` seconds without a commit.

    The time counts from the first wait, so a record that takes long to finish leaves its commit enough time.
    """

    def __init__(self, timeout: float, group: str) -> None:
        self._timeout = timeout
        self._group = group
        self._has_begun = False
        self._deadline: float | None = None
        self._waits: list[asyncio.Timeout] = []

    def begin(self) -> None:
        """Limit the running waits, and all later waits."""
        if not self._has_begun:
            self._has_begun = True
            for wait in self._waits:
                wait.reschedule(self._due())

    def _due(self) -> float | None:
        if not self._has_begun:
            return None
        now = asyncio.get_running_loop().time()
        if self._deadline is None:
            self._deadline = now + self._timeout
        return max(self._deadline, now + min(self._timeout, _LAST_CHANCE))

    @asynccontextmanager
    async def trying(self) -> AsyncIterator[asyncio.Timeout]:
        """Leave the block without an error when the time is over."""
        wait = asyncio.timeout_at(self._due())
        self._waits.append(wait)
        try:
            async with wait:
                yield wait
        except TimeoutError:
            if not wait.expired():
                raise
        finally:
            self._waits.remove(wait)

    @asynccontextmanager
    async def committing(self) -> AsyncIterator[None]:
        """Raise OutcomeUnknownError when the time is over."""
        async with self.trying():
            yield
            self._deadline = None
            return
        raise OutcomeUnknownError(
            ErrorCode.REQUEST_TIMED_OUT,
            f"The last commit of group {self._group!r} got no response within {self._timeout:g} s, so the "
            "group may repeat some records. Check the brokers, or raise close_timeout_ms.",
        )
