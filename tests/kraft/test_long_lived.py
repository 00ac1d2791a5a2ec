"""Full collections that took long are not repeated over the same containers."""

import asyncio
import gc
import weakref
from collections.abc import Iterator
from itertools import chain, repeat

import pytest

from kraft.server.system import frozen_cycles, long_lived
from kraft.server.system.frozen_cycles import OBJECTS_PER_STEP
from kraft.server.system.long_lived import LONG_COLLECTION, LongLived
from tests.waiting import until


@pytest.fixture(autouse=True)
def _thawed() -> Iterator[None]:
    frozen = gc.get_freeze_count()
    thresholds = gc.get_threshold()
    yield
    gc.set_threshold(*thresholds)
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
    def __init__(self, payload: object = None) -> None:
        self.itself = [self]
        self.payload = payload


def test_frozen_garbage_is_freed_in_small_steps_and_live_suspects_stay() -> None:
    gc.freeze()
    shared = Cycle()
    alive = Cycle("kept")
    cycles = [Cycle(Cycle((shared, alive))) for _ in range(4 * OBJECTS_PER_STEP)]
    left = weakref.WeakSet([shared, *cycles, *(cycle.payload for cycle in cycles)])
    objects = gc.get_objects()
    gc.freeze()
    del shared, cycles
    before = len(left)
    for _ in frozen_cycles.free_unmarked(objects, frozen_cycles.Marks()):
        assert before - len(left) <= OBJECTS_PER_STEP
        before = len(left)
    assert not left
    assert (alive.itself, alive.payload) == ([alive], "kept")


def test_a_running_node_frees_a_frozen_cycle_and_leaves_the_others_frozen(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(long_lived, "THAW_INTERVAL", 0.0)
    monkeypatch.setattr(long_lived, "SETTLING_TIME", 0.0)
    cycle = Cycle()
    alive = Cycle()
    monkeypatch.setattr(Cycle, "reachable", alive, raising=False)
    gc.freeze()
    seen = weakref.ref(cycle)
    del cycle

    async def take_steps(steps: Iterator[None]) -> None:
        list(steps)

    async def run() -> None:
        heaps = chain([100], repeat(150))
        task = asyncio.create_task(LongLived(heap_size=lambda: next(heaps)).run(take_steps))
        await asyncio.sleep(0)
        gc.collect()
        assert seen() is not None
        await until(lambda: seen() is None)
        task.cancel()

    asyncio.run(run())
    assert seen() is None
    assert not any(each is alive for each in gc.get_objects())


@pytest.mark.parametrize("blocks", [100, 100_000])
def test_a_heap_is_searched_only_after_it_has_grown(blocks: int) -> None:
    heaps = (blocks * size for size in [100, 149, 150, 160, 80, 120])
    spared = LongLived(heap_size=lambda: next(heaps))
    assert [spared.is_search_worth_its_cost() for _ in range(6)] == [False, False, True, False, False, True]
