"""Simulated disks for tests that cut the power."""

import random

import pytest

from chaos.simulation.disk import PowerLossStorage


def disk_with(directory: str, seed: int = 1) -> PowerLossStorage:
    """A disk on which `directory` is durable. A log does not sync its own name: its broker does."""
    storage = PowerLossStorage(random.Random(seed))
    storage.make_directory(directory)
    storage.settle_names()
    return storage


class NoLuck(random.Random):
    """Lets a power loss take everything that is not synced."""

    def randrange(self, *_: object, **__: object) -> int:
        return 0


def unlucky_disk(directory: str) -> PowerLossStorage:
    """As `disk_with`. A power loss keeps no unsynced byte or name."""
    storage = disk_with(directory)
    take_luck(storage)
    return storage


def take_luck(storage: PowerLossStorage) -> None:
    """Let each later power loss take everything that is not synced."""
    storage._rng = NoLuck()


def lose_power(storage: PowerLossStorage, *, keeps_names: bool = False) -> None:
    """With `keeps_names`, all names have reached the disk before the bytes of their files."""
    if keeps_names:
        storage.settle_names()
    storage.crash()


either_order = pytest.mark.parametrize("keeps_names", [False, True], ids=["names lost", "names kept"])
