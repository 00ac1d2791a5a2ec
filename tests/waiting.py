"""Waits in real time. No other module of the tests may sleep or poll.

`until` and its blocking twin `eventually` call `look` until `holds` accepts the result, and return that
result. An exception of the types in `despite` counts as "not yet". A failed wait shows the source of the
condition and the last result, so prefer `until(state, lambda seen: seen == "Stable")` to a bare boolean.
"""

import asyncio
import inspect
import time
from collections.abc import Awaitable, Callable
from typing import Any

from kafkawire.errors import KafkaError
from kraft.client.cluster import ClusterClient
from kraft.client.connections import CONNECTION_FAILURES
from kraft.testing.observer import Observer

Errors = tuple[type[BaseException], ...]

PATIENCE = 120.0
"""Seconds after which something counts as never happening. Only a failing test waits that long."""

FAILED_REQUESTS: Errors = (KafkaError, *CONNECTION_FAILURES)


async def until[T](
    look: Callable[[], Awaitable[T] | T], holds: Callable[[T], object] = bool, *, despite: Errors = ()
) -> T:
    """Wait without blocking the event loop. `look` may return an awaitable."""
    __tracebackhide__ = True
    now = asyncio.get_running_loop().time
    began = now()
    seen = "nothing, since the first call did not return"
    try:
        async with asyncio.timeout(PATIENCE) as deadline:
            while True:
                try:
                    result = look()
                    if holds(seen := await result if inspect.isawaitable(result) else result):
                        return seen
                except despite as error:
                    seen = error
                await asyncio.sleep(_pause(now() - began))
    except TimeoutError as error:
        if not deadline.expired():
            raise
        raise AssertionError(_report(look, holds, seen)) from error


def eventually[T](look: Callable[[], T], holds: Callable[[T], object] = bool, *, despite: Errors = ()) -> T:
    """Wait in a test that has no event loop."""
    __tracebackhide__ = True
    began = time.monotonic()
    while True:
        try:
            if holds(seen := look()):
                return seen
        except despite as error:
            seen = error
        if (waited := time.monotonic() - began) > PATIENCE:
            raise AssertionError(_report(look, holds, seen))
        time.sleep(_pause(waited))


def equal_to(expected: object) -> Callable[[object], bool]:
    """The condition that a result equals `expected`."""
    return lambda seen: seen == expected


def _pause(waited: float) -> float:
    """A twentieth of the wait so far: a short wait ends soon, and a long wait leaves the CPU to the nodes."""
    return min(max(waited / 20, 0.001), 0.1)


def _report(look: Callable[..., Any], holds: Callable[..., Any], seen: object) -> str:
    sources = dict.fromkeys(_source(each) for each in (look, holds) if each is not bool)
    last = seen if isinstance(seen, str) else repr(seen)
    return "\n".join([f"waited {PATIENCE:g} s for:", *sources, f"last saw: {last}"])


def _source(function: Callable[..., Any]) -> str:
    try:
        return inspect.getsource(function).rstrip()
    except OSError, TypeError:  # a partial, or a built-in function
        return repr(function)


class PatientObserver(Observer):
    """The test kit's observer, whose waits all go through `until`."""

    def __init__(self, client: ClusterClient) -> None:
        super().__init__(client, PATIENCE)

    async def until(self, look: Callable[[], Any], holds: Callable[[Any], object] = bool) -> Any:
        """Wait, and retry failed requests."""
        __tracebackhide__ = True
        return await until(look, holds, despite=FAILED_REQUESTS)
