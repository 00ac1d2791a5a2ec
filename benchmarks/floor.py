"""Baselines: the same work without a broker, measured in the same run to reveal a noisy machine."""

from __future__ import annotations

import os
import statistics
import time
from pathlib import Path

from crc32c import crc32c

CHUNK = 1_000_000


def checksum_and_write(directory: Path, size: int) -> float:
    """CPU seconds per GB to checksum and write `size` bytes to a new file, in 1 MB pieces.

    Only the second of two rounds is measured. The first round pays the machine-dependent cost of allocating
    memory, possibly by evicting cached files. That memory is then free for the second round and for the
    broker, which writes the same amount.
    """
    chunk = os.urandom(CHUNK)
    count = size // CHUNK
    used = 0.0
    for _ in range(2):
        path = directory / "floor"
        descriptor = os.open(path, os.O_CREAT | os.O_RDWR)
        try:
            before = time.process_time()
            for index in range(count):
                crc32c(chunk)
                os.pwrite(descriptor, chunk, index * CHUNK)
            used = time.process_time() - before
        finally:
            os.close(descriptor)
            path.unlink()
    return used / (count * CHUNK / 1e9)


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
