"""Fixtures: a storage in memory or on the disk, and a log in memory."""

import random
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any

import pytest

from logstore.config import LogConfig
from logstore.disk.memory import MemoryStorage
from logstore.disk.storage import LocalStorage, Storage
from logstore.log import Log
from logstore.steps import LogStep

OPENING = ("now_ms", "recovery_point", "clean", "log_start")
NOW_MS = 1_700_000_000_000


@pytest.fixture
def memory() -> MemoryStorage:
    """An in-memory storage with deterministic crashes."""
    return MemoryStorage(random.Random(7))


@pytest.fixture(params=["local", "memory"])
def place(request: pytest.FixtureRequest, tmp_path: Path) -> tuple[Storage, str]:
    """A storage and an existing directory."""
    if request.param == "local":
        return LocalStorage(), str(tmp_path)
    storage = MemoryStorage(random.Random(7))
    storage.make_directory("/data")
    return storage, "/data"


@pytest.fixture
def open_log(memory: MemoryStorage) -> Callable[..., Log]:
    """Opens the log `/data/t-0` in `memory`. Takes the keywords of `Log.open` and of `LogConfig`."""

    def open_it(*, config: LogConfig | None = None, **keywords: Any) -> Log:
        keywords.setdefault("now_ms", NOW_MS)
        opening = {key: keywords.pop(key) for key in OPENING if key in keywords}
        return Log.open(memory, "/data/t-0", config or LogConfig(**keywords), **opening)

    return open_it


@pytest.fixture(scope="session")
def do_all() -> Callable[[Iterable[LogStep]], int]:
    """Runs all steps of stepped work in this thread, and counts them."""

    def do(steps: Iterable[LogStep]) -> int:
        count = 0
        for step in steps:
            count += 1
            if step is not None:
                step()
        return count

    return do
