"""Measuring event loop stalls, on a loop with a manual clock."""

import asyncio

import pytest

from kraft.server.system.loop_watch import TICK, LoopWatch


class HeldLoop(asyncio.SelectorEventLoop):
    """An event loop whose clock stands still until `now` is set."""

    now = 0.0

    def time(self) -> float:
        return self.now


def test_the_longest_hold_is_kept_and_the_recent_one_forgotten() -> None:
    with asyncio.Runner(loop_factory=HeldLoop) as runner:
        loop = runner.get_loop()
        assert isinstance(loop, HeldLoop)
        watch = LoopWatch()

        async def hold(seconds: float) -> None:
            """Run the timers late by the given time."""
            loop.now += seconds
            fired = loop.create_future()
            loop.call_later(0, fired.set_result, None)
            await fired

        async def run() -> None:
            watch.start()
            await hold(TICK + 3.0)
            assert watch.longest == watch.recent == pytest.approx(3.0)
            for _ in range(130):
                await hold(TICK + 1.0)
            assert (watch.longest, watch.recent) == (pytest.approx(3.0), pytest.approx(1.0))
            watch.stop()

        runner.run(run())


async def test_other_timers_report_stalls_and_periodic_work_shares_the_timer() -> None:
    ticks = asyncio.Semaphore(0)
    watch = LoopWatch(0.001, ticks.release)
    watch.start()
    watch.note(1000.0)
    for _ in range(3):
        await ticks.acquire()
    watch.stop()
    assert watch.longest == watch.recent == 1000.0
