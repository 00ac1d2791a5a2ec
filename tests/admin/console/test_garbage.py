"""The console's process frees its garbage by time, however few objects that garbage has."""

import asyncio
import gc
import weakref

import pytest

from kraft.admin.console import garbage
from tests.waiting import until


class Cycle:
    def __init__(self) -> None:
        self.itself = self


async def test_one_cycle_is_freed_without_new_objects(monkeypatch: pytest.MonkeyPatch) -> None:
    async def is_freed() -> bool:
        return cycle() is None

    monkeypatch.setattr(garbage, "SHORTEST_PAUSE", 0.0)
    gc.disable()
    try:
        cycle = weakref.ref(Cycle())
        collecting = asyncio.create_task(garbage.collect_garbage())
        await until(is_freed)
        collecting.cancel()
    finally:
        gc.enable()
