"""The commands of a broker that reaches no share coordinator."""

import asyncio
from uuid import UUID

from coordinator.share_state.values import ShareKey
from kraft.process.clock import SystemClock
from kraft.server.broker.shares.state.persister import SHORT_RETRY_TIMEOUT
from tests.broker.lone_broker import lone_broker


class ManualClock(SystemClock):
    now = 0.0

    def monotonic(self) -> float:
        return self.now


async def test_a_deletion_does_not_wait_for_the_timeout_of_an_initialization() -> None:
    clock = ManualClock()
    persister = lone_broker(clock).context.shares.manager.context.persister
    new = ShareKey("group", UUID(int=3), 0)
    old = ShareKey("group", UUID(int=4), 0)
    changing = asyncio.create_task(persister.change({new: 0}, {old: None}))
    for _ in range(50):  # passes of the event loop, in which both commands begin
        await asyncio.wait([changing], timeout=0)
    assert not changing.done()
    clock.now += SHORT_RETRY_TIMEOUT
    assert await asyncio.wait_for(changing, 20) == {new, old}
