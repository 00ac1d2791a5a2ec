"""Full collections that took long are not repeated over the same containers."""

from __future__ import annotations

import gc
from collections.abc import Iterator

import pytest

from kraft.server.system.long_lived import LONG_COLLECTION, MOST_EXEMPTIONS, LongLived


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


def test_cycles_are_looked_for_everywhere_whenever_the_heap_has_grown() -> None:
    now = 0.0

    def later() -> float:
        nonlocal now
        now += LONG_COLLECTION * 2
        return now

    gc.unfreeze()
    heaps = iter([100, 149, 150, 160, 80, 120])
    spared, thawed = LongLived(later, lambda: next(heaps)), []
    for _ in range(6):
        for number in range(1, MOST_EXEMPTIONS + 1):
            collect(spared)
            assert spared.exemptions == number
        assert gc.get_freeze_count() > 0
        collect(spared)
        thawed.append(gc.get_freeze_count() == 0)
    assert thawed == [False, False, True, False, False, True]
