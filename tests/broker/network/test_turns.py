"""Long requests share the event loop with short requests. Only the steps advance the clock."""

import asyncio
from types import SimpleNamespace

import pytest

from kafkawire.steps import Steps
from kraft.server.stepping.scheduler import PASS_BUDGET, TURN
from kraft.server.stepping.turns import Turns

STEP = 0.001


class Work:
    """Steps that each advance their own clock by STEP seconds."""

    def __init__(self) -> None:
        self.time = 0.0
        self.taken: list[str] = []
        self.closed: list[str] = []
        self.turns = Turns(lambda: self.time)

    def steps(self, name: str, count: int) -> Steps[str]:
        try:
            for _ in range(count):
                self.time += STEP
                self.taken.append(name)
                yield
        finally:
            self.closed.append(name)
        return name


@pytest.fixture
def work() -> Work:
    return Work()


async def test_short_work_ends_at_once(work: Work) -> None:
    assert work.turns.begin(work.steps("short", 1)) == "short"
    assert await work.turns.finish(work.steps("short", 1)) == "short"


async def test_all_long_requests_share_the_budget_of_a_pass(work: Work) -> None:
    """The loop works on only one long request between two socket polls."""
    begun = [work.turns.begin(work.steps(str(each), 40)) for each in range(20)]
    assert all(isinstance(each, asyncio.Future) for each in begun)
    longest = 0.0
    before = work.time
    while len(work.turns):
        await asyncio.sleep(0)
        longest = max(longest, work.time - before)
        before = work.time
    assert longest <= PASS_BUDGET + 2 * STEP
    assert await asyncio.gather(*begun) == [str(each) for each in range(20)]  # type: ignore[arg-type]


async def test_short_requests_that_arrive_together_do_not_add_up(work: Work) -> None:
    def short() -> Steps[None]:
        for _ in range(15):
            work.time += TURN / 16
            yield

    for _ in range(100):
        work.turns.begin(short())
    assert work.time < 0.02
    passes = 0
    while len(work.turns):
        await asyncio.sleep(0)
        passes += 1
    assert passes <= work.time / PASS_BUDGET, "a pass finishes as many requests as fit into its budget"
    assert work.turns.begin(short()) is None


async def test_postponed_short_requests_do_not_wait_behind_long_requests(work: Work) -> None:
    for _ in range(40):
        work.turns.begin(work.steps("endless", 1_000_000))
    while work.time < 0.3:  # noqa: ASYNC110 - the passes of the loop advance this clock
        await asyncio.sleep(0)
    before = work.time
    await asyncio.gather(*(work.turns.finish(work.steps("short", 1)) for _ in range(20)))
    assert work.time - before < 0.07
    work.turns.close()


async def test_a_long_request_does_not_keep_a_less_long_one_waiting(work: Work) -> None:
    endless = work.turns.begin(work.steps("endless", 1_000_000))
    await work.turns.finish(work.steps("long", 50))
    assert work.taken.count("endless") < 100
    assert isinstance(endless, asyncio.Future)
    work.turns.close()
    assert endless.cancelled()
    assert work.closed == ["long", "endless"]


async def test_work_for_a_client_that_left_is_given_up(work: Work) -> None:
    client = SimpleNamespace(closed=False, lane=work.turns.lane)
    begun = [work.turns.begin(work.steps("left", 1_000_000), client) for _ in range(200)]
    client.closed = True
    taken = len(work.taken)
    assert await work.turns.finish(work.steps("there", 50)) == "there"
    assert work.taken[taken:] == ["there"] * 50
    assert all(isinstance(each, asyncio.Future) and each.cancelled() for each in begun)
    assert len(work.turns) == 0


async def test_a_failure_reaches_the_caller(work: Work) -> None:
    def fails(after: int) -> Steps[str]:
        yield from work.steps("fails", after)
        raise ValueError(after)

    with pytest.raises(ValueError, match="0"):
        work.turns.begin(fails(0))
    with pytest.raises(ValueError, match="50"):
        await work.turns.finish(fails(50))
    assert TURN < 50 * STEP
