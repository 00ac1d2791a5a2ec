"""Baselines: the same work without a broker, measured in the same run to reveal a noisy machine."""

import os
import statistics
import time
from pathlib import Path


def synced_write(directory: Path, rounds: int = 100) -> float:
    """Median seconds to append 512 bytes to a file and fdatasync it."""
    taken = []
    path = directory / "floor"
    descriptor = os.open(path, os.O_CREAT | os.O_RDWR)
    try:
        for index in range(rounds):
            started = time.perf_counter()
            os.pwrite(descriptor, b"x" * 512, index * 512)
            os.fdatasync(descriptor)
            taken.append(time.perf_counter() - started)
    finally:
        os.close(descriptor)
        path.unlink()
    return statistics.median(taken)
