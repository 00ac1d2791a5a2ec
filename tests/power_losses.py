"""Simulated disks for tests that cut the power."""

from __future__ import annotations

import contextlib
import random
from collections.abc import Iterator

from chaos.simulation.disk import PowerLossError, PowerLossStorage


def disk_with(directory: str, seed: int = 1) -> PowerLossStorage:
    """A disk on which `directory` is durable. A log does not sync its own name: its broker does."""
    storage = PowerLossStorage(random.Random(seed))
    storage.make_directory(directory)
    storage.settle_names()
    return storage


@contextlib.contextmanager
def power_lost_after(storage: PowerLossStorage, operations: int) -> Iterator[None]:
    """Cut the power after so many operations of the block, or else at its end."""
    storage.lose_power_after(operations)
    with contextlib.suppress(PowerLossError):
        yield
    storage.crash()
