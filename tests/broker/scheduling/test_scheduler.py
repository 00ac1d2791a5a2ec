"""All kinds of work together stay within one budget for a pass. Only the work advances the clock."""

import asyncio
from functools import partial

import pytest

from kraft.server.stepping.fair_shares import WorkClass
from kraft.server.stepping.pace import Pace
from kraft.server.stepping.scheduler import PASS_BUDGET, TURN, Lane, Scheduler

STEP = 0.0005


class Time:
    def __init__(self):
        self.seconds = 0.0
        self.steps = []

    def __call__(self):
        return self.seconds

    def step(self, name=None):
        self.seconds += STEP
        self.steps.append(name)

    async def longest_pass_until(self, steps):
        longest = 0.0
        before = 0.0
        while len(self.steps) < steps:
            longest = max(longest, self.seconds - before)
            before = self.seconds
            await asyncio.sleep(0)
        return longest


@pytest.fixture
def time():
    return Time()


@pytest.mark.parametrize("lanes", [10, 300])
async def test_a_pass_does_not_grow_with_the_lanes_of_all_classes(time, lanes):
    async def job(pace):
        await pace.next_turn()
        for _ in range(9):
            await pace.pause()
            time.step()

    jobs = []
    for work_class in [*WorkClass] * lanes:
        Lane(work_class, time).call(time.step)
        jobs.append(asyncio.create_task(job(Pace(time, work_class))))
    assert await time.longest_pass_until(10 * len(jobs)) <= 3 * PASS_BUDGET + TURN
    await asyncio.gather(*jobs)
    await asyncio.sleep(0)
    for usage in Scheduler.current().usage().values():
        assert (usage.busy, usage.waiting_lanes) == (pytest.approx(10 * lanes * STEP), 0)


async def test_a_lone_request_runs_at_once_also_beside_a_background_job(time):
    Lane(WorkClass.BACKGROUND, time).run_later(lambda _: time.step() or len(time.steps) > 100)
    client = Lane(WorkClass.REQUESTS, time)
    for number in range(30):
        client.call(partial(time.step, number))
        assert time.steps[-1] == number
        await asyncio.sleep(0)


async def test_the_steps_of_a_lane_keep_their_order(time):
    lane = Lane(WorkClass.CONTROL, time)
    for number in range(100):
        lane.call(partial(time.step, number))
        if number % 30 == 29:
            await asyncio.sleep(0)
    await time.longest_pass_until(100)
    assert time.steps == list(range(100))


async def test_new_requests_do_not_overtake_a_queue_but_started_work_does(time):
    for _ in range(100):
        Lane(WorkClass.REQUESTS, time).call(time.step)
    await asyncio.sleep(0)
    assert not Lane(WorkClass.REQUESTS, time).has_time()
    assert Lane(WorkClass.RESPONSES, time).has_time()


async def test_failed_and_cancelled_work_holds_up_nothing(time):
    errors = []
    lane = Lane(WorkClass.RESPONSES, time)
    asyncio.get_running_loop().set_exception_handler(lambda _, context: errors.append(context["exception"]))
    lane.run_later(lambda _: 1 / 0)
    lane.next_turn().cancel()
    assert await lane.next_turn() == TURN
    assert [type(error) for error in errors] == [ZeroDivisionError]
