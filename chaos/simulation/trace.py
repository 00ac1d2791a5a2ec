"""A checksum of a history's events. Two runs of one seed must produce the same checksum."""

import zlib

from chaos.simulation.virtual_time import Scheduler


class Trace:
    """All events, as lines that are checksummed and optionally printed."""

    def __init__(self, scheduler: Scheduler, *, printed: bool = False) -> None:
        self._scheduler = scheduler
        self._printed = printed
        self.checksum = 0

    def note(self, *words: object) -> None:
        """Add a line: the time and the words."""
        line = f"{self._scheduler.time():.6f} {' '.join(map(str, words))}"
        self.checksum = zlib.crc32(line.encode(), self.checksum)
        if self._printed:
            print(line)

    def detail(self, text: str, *values: object) -> None:
        """Print a redundant line, formatted with `values`. The line is left out of the checksum."""
        if self._printed:
            print(f"{self._scheduler.time():.6f} {text.format(*values)}")

    def add(self, tag: int, data: bytes) -> None:
        """Add an event to the checksum without a line."""
        self.checksum = zlib.crc32(data, self.checksum ^ tag)
