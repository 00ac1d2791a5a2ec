"""The only module that patches pysyncobj's globals.

`pysyncobj.syncobj` uses globals to read the time, draw election timeouts and open its journal. These globals
are replaced once, by proxies for the driver that is currently calling pysyncobj. So drivers in one process
each have their own clock and randomness, and a run can be replayed. Outside a driver's call, the proxies
behave like the originals.

All drivers must share one thread. A driver never yields during a call into pysyncobj.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any, Protocol

from pysyncobj import syncobj


class ElectionRandomness(Protocol):
    """The part of `random.Random` that is needed here."""

    def random(self) -> float: ...


class _Ambient:
    """Stands in for `monotonicTime`, the module `random` and `createJournal`."""

    def __init__(self) -> None:
        self._time: Callable[[], float] = syncobj.monotonicTime
        self._random: Callable[[], float] = syncobj.random.random
        self._create_journal: Callable[[Any], Any] = syncobj.createJournal
        self.now: float | None = None
        self.rng: ElectionRandomness | None = None
        self.journal: Any = None

    def monotonic(self) -> float:
        return self._time() if self.now is None else self.now

    def random(self) -> float:
        return self._random() if self.rng is None else self.rng.random()

    def create_journal(self, path: Any = None) -> Any:
        return self._create_journal(path) if self.journal is None else self.journal


_ambient = _Ambient()
syncobj.monotonicTime = _ambient.monotonic
syncobj.random = _ambient
syncobj.createJournal = _ambient.create_journal


def enter(time: float, rng: ElectionRandomness) -> None:
    """Make pysyncobj use this time and randomness until `leave`."""
    _ambient.now = time
    _ambient.rng = rng


def now() -> float:
    """The current driver's time."""
    return _ambient.monotonic()


def leave() -> None:
    """Clear the current driver."""
    _ambient.now = None
    _ambient.rng = None


@contextmanager
def constructing(journal: Any) -> Iterator[None]:
    """Within this context, a new SyncObj gets `journal`."""
    _ambient.journal = journal
    try:
        yield
    finally:
        _ambient.journal = None
