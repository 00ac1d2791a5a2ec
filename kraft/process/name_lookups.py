"""Resolves host names in threads that block neither other work nor process exit.

A lookup may outlast a connection attempt: glibc waits five seconds for a silent first nameserver. So the
lookup continues, and the next attempt reuses it. Equal queries share one lookup, which has its own thread.
"""

import asyncio
import socket
import threading
import time
from collections.abc import Coroutine
from concurrent.futures import Future
from typing import Final, Literal, NamedTuple

from kraft.system.loops import EventLoop, run

CACHE_SECONDS: Final = 2.0
"""Seconds to cache a result; longer than the reconnect backoff."""

_IPv6Address = tuple[str, int, int, int] | tuple[int, bytes]
_Addresses = list[
    tuple[Literal[socket.AddressFamily.AF_INET], socket.SocketKind, int, str, tuple[str, int]]
    | tuple[Literal[socket.AddressFamily.AF_INET6], socket.SocketKind, int, str, _IPv6Address]
]
_LookupArguments = tuple[bytes | str | None, bytes | str | int | None, int, int, int, int]
"""The arguments of `socket.getaddrinfo`."""


class _Lookup(NamedTuple):
    addresses: Future[_Addresses]
    ended_at: list[float]
    """The monotonic time of the result; empty while the lookup runs."""


_LOOKUPS: Final[dict[_LookupArguments, _Lookup]] = {}


def _look_up(arguments: _LookupArguments) -> _Lookup:
    """Reuse a running or recent lookup, or start a new lookup. Any thread may call this function."""
    now = time.monotonic()
    for other, known in _LOOKUPS.copy().items():
        if known.ended_at and now - known.ended_at[0] > CACHE_SECONDS:
            _LOOKUPS.pop(other, None)
    if earlier := _LOOKUPS.get(arguments):
        return earlier
    begun = _Lookup(Future(), [])
    begun.addresses.set_running_or_notify_cancel()  # keeps waiters from cancelling the lookup

    def work() -> None:
        try:
            begun.addresses.set_result(socket.getaddrinfo(*arguments))
        except Exception as error:  # noqa: BLE001 - the root of the thread; the waiters get the error
            begun.addresses.set_exception(error)
        begun.ended_at.append(time.monotonic())

    threading.Thread(target=work, name=f"look up {arguments[0]!r}", daemon=True).start()
    _LOOKUPS[arguments] = begun
    return begun


async def getaddrinfo(
    host: bytes | str | None,
    port: bytes | str | int | None,
    *,
    family: int = 0,
    type: int = 0,  # noqa: A002 - the name in asyncio
    proto: int = 0,
    flags: int = 0,
) -> _Addresses:
    """Resolve a name as the event loop's `getaddrinfo` does; raises OSError."""
    return list(await asyncio.wrap_future(_look_up((host, port, family, type, proto, flags)).addresses))


class _LookupLoop(EventLoop):
    getaddrinfo = staticmethod(getaddrinfo)


def run_with_lookups[T](work: Coroutine[object, object, T]) -> T:
    """Run `work` on a new event loop. Under `asyncio.run`, abandoned lookups would hold the default pool."""
    return run(work, _LookupLoop)
