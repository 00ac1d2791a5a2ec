"""The interface of a library's module, and its stopwatch."""

import time
from collections.abc import AsyncIterator, Sequence
from typing import NamedTuple, Protocol

KEY_BYTES = 12
Keys = Sequence[bytes] | Sequence[None]
"""The key of each value: its first `KEY_BYTES`, or None for all values."""


class Cost(NamedTuple):
    """Seconds of wall time, and of CPU time in all threads of the client's process."""

    wall: float
    cpu: float


class Stopwatch:
    """Measures wall and CPU time since its creation."""

    def __init__(self) -> None:
        self._wall = time.perf_counter()
        self._cpu = time.process_time()

    def read(self) -> Cost:
        """The time so far."""
        return Cost(time.perf_counter() - self._wall, time.process_time() - self._cpu)


class Library(Protocol):
    """A library's module. Stopwatches start after connecting."""

    async def produce(self, servers: str, topic: str, values: Sequence[bytes], keys: Keys) -> Cost:
        """Send all values by the library's fastest ordinary call, and wait for the acknowledgements."""

    async def consume(self, servers: str, topic: str, size: int) -> Cost:
        """Read in batches, until the lengths of the values add up to `size`."""

    async def iterate(self, servers: str, topic: str, size: int) -> Cost:
        """Like `consume`, record by record."""

    def echo(self, servers: str, topic: str, values: Sequence[bytes]) -> AsyncIterator[None]:
        """Send each value to an empty topic, and yield when the value is acknowledged and read."""
