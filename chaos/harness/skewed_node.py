"""A node whose wall clock can be set from outside: `python -m chaos.harness.skewed_node FILE run …`.

The product has no such option. This wrapper adds an offset to `time.time` and `time.time_ns`, then runs
`kraft`. FILE is memory-mapped and holds the offset as an eight-byte float. The monotonic clock is unaffected,
as when a machine's clock is set.
"""

import runpy
import struct
import sys
import time
from collections.abc import Callable
from pathlib import Path

from kraft.system import posix

OFFSET = struct.Struct("d")


def set_offset(path: Path, seconds: float) -> None:
    """Set the clock offset of the node that uses `path`; positive is ahead."""
    with open(path, "r+b" if path.exists() else "w+b") as file:
        file.write(OFFSET.pack(seconds))


def skewed(path: Path) -> tuple[Callable[[], float], Callable[[], int]]:
    """`time.time` and `time.time_ns` with the offset in `path`; raises OSError."""
    with open(path, "rb") as file:
        offset = posix.mmap.mmap(file.fileno(), OFFSET.size, prot=posix.mmap.PROT_READ)
    true_time = time.time
    true_time_ns = time.time_ns

    def seconds() -> float:
        return true_time() + float(OFFSET.unpack_from(offset)[0])

    def nanoseconds() -> int:
        return true_time_ns() + int(1e9 * OFFSET.unpack_from(offset)[0])

    return seconds, nanoseconds


def main() -> None:
    """Skew the clock and run the node."""
    path = sys.argv.pop(1)
    time.time, time.time_ns = skewed(Path(path))
    runpy.run_module("kraft", run_name="__main__", alter_sys=True)


if __name__ == "__main__":
    main()
