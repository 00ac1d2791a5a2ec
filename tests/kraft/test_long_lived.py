"""Full collections that took long are not repeated over the same containers."""

from __future__ import annotations

import gc
import weakref
from collections.abc import Iterator

import pytest

from kraft.server.system.long_lived import LARGE_HEAP, LONG_COLLECTION, THAW_INTERVAL, LongLived


@pytest.fixture(autouse=True)
def _thawed() -> Iterator[None]:
    frozen = gc.get_freeze_count()
    yield
    gc.unfreeze()
    if frozen:
        gc.freeze()


def collect(spared: LongLived, generation: int = 2) -> None:
    for phase in ("start", "stop"):
        spared.collected(phase, {"generation": generation})


def test_what_survives_a_long_collection_is_left_out_of_the_next() -> None:
    times = iter([0.0, LONG_COLLECTION])
    gc.unfreeze()
    collect(LongLived(lambda: next(times)))
    assert gc.get_freeze_count() > 0


def test_short_and_partial_collections_exempt_nothing() -> None:
    times = iter([0.0, LONG_COLLECTION / 2])
    gc.unfreeze()
    spared = LongLived(lambda: next(times))
    collect(spared)
    collect(spared, generation=1)
    assert gc.get_freeze_count() == 0


class Cycle:
    def __init__(self) -> None:
        self.itself = self


def frees_a_frozen_cycle(spared: LongLived) -> bool:
    cycle = Cycle()
    gc.freeze()
    seen = weakref.ref(cycle)
    del cycle
    gc.callbacks.append(spared.collected)
    try:
        gc.collect()
    finally:
        gc.callbacks.remove(spared.collected)
    return seen() is None


def test_a_frozen_cycle_is_freed_in_time_although_the_heap_has_not_grown() -> None:
    now = 0.0
    spared = LongLived(heap_size=lambda: LARGE_HEAP - 1, now=lambda: now)
    assert not frees_a_frozen_cycle(spared)
    now += THAW_INTERVAL
    assert frees_a_frozen_cycle(spared)
    assert not frees_a_frozen_cycle(spared)


def test_a_large_heap_is_thawed_whenever_it_has_grown() -> None:
    now = 0.0
    heaps = (LARGE_HEAP * size for size in [100, 149, 150, 160, 80, 120])
    spared, thawed = LongLived(lambda: 0.0, lambda: next(heaps), lambda: now), []
    for _ in range(6):
        gc.freeze()
        now += THAW_INTERVAL
        collect(spared)
        thawed.append(gc.get_freeze_count() == 0)
    assert thawed == [False, False, True, False, False, True]
