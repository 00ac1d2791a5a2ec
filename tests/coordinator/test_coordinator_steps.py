"""Long coordinator work yields to the event loop after each step."""

import asyncio
from collections.abc import Iterator
from typing import Any

from coordinator.decision import FOREVER, LogRecord, ShardDecision, TransactionMarker
from kafkawire.records import build_batch
from kraft.server.broker.coordination.host import REPLIES_AT_ONCE
from kraft.server.broker.coordination.runtime import CoordinatorRuntime, RuntimeContext
from kraft.server.stepping.scheduler import PASS_BUDGET
from logstore.log import Origin
from tests.background import running


class SlowClock:
    """A clock that advances 1 ms per read."""

    def __init__(self, clock: Any) -> None:
        self._clock = clock

    def monotonic(self) -> float:
        self._clock.advance(0.001)
        return float(self._clock.monotonic())

    def wall_ms(self) -> int:
        return int(self._clock.wall_ms())


class Busy:
    """A shard with `left` pending tasks. Counts its records per pass of the event loop."""

    passes = 0

    def __init__(self, index: int, epoch: int) -> None:
        self.left = 0
        self.replayed: dict[int, int] = {}

    def replay(self, record: LogRecord) -> None:
        self.replayed[Busy.passes] = self.replayed.get(Busy.passes, 0) + 1

    def replay_marker(self, marker: TransactionMarker) -> None:
        """These tests write no markers."""

    def loaded(self, now: float, now_ms: int) -> None:
        """Nothing to start."""

    def resumed(self, now: float) -> None:
        """No requests are waiting."""

    def tick(self, now: float, now_ms: int) -> Iterator[ShardDecision[Any]]:
        while self.left:
            self.left -= 1
            yield ShardDecision((LogRecord(b"k", b"v"),), None)

    def next_deadline(self) -> float:
        return 0.0 if self.left else FOREVER


async def count_passes() -> None:
    while True:
        Busy.passes += 1
        await asyncio.sleep(0)


def make_runtime(clock: Any, *partitions: Any) -> CoordinatorRuntime[Busy]:
    def fail(failure: BaseException) -> None:
        raise failure

    return CoordinatorRuntime("busy", Busy, RuntimeContext(clock, lambda: partitions, fail))


async def test_a_shard_with_much_to_do_lets_others_have_their_turn(make_replica: Any, clock: Any) -> None:
    replica = make_replica("busy")
    replica.lead()
    runtime = make_runtime(SlowClock(clock), replica.partition)
    runtime.reconcile()

    def begin(shard: Busy, *_: Any) -> Busy:
        shard.left = 100
        return shard

    async with asyncio.timeout(10), running(count_passes()), running(runtime.run()):
        shard = await runtime.observe(0, begin)
        while shard.left:  # noqa: ASYNC110 - the loop has to go round
            await asyncio.sleep(0)
    assert sum(shard.replayed.values()) == 100
    assert max(shard.replayed.values()) <= PASS_BUDGET / 0.001


async def test_partitions_are_loaded_in_short_turns(make_replica: Any, clock: Any) -> None:
    replicas = [make_replica("busy", index=index) for index in range(3)]
    for replica in replicas:
        replica.lead()
        batch = build_batch([(clock.wall_ms(), b"k%d" % number, b"v") for number in range(5000)])
        replica.partition.append(batch, -1, clock.monotonic(), clock.wall_ms(), Origin.COORDINATOR)
    runtime = make_runtime(SlowClock(clock), *(replica.partition for replica in replicas))
    runtime.reconcile()
    async with asyncio.timeout(30), running(count_passes()), running(runtime.run()):
        while any(not hasattr(runtime._states[index], "shard") for index in range(3)):  # noqa: ASYNC110 - the same
            await asyncio.sleep(0)
        shards = [await runtime.observe(index, lambda shard, *_: shard) for index in range(3)]
    together: dict[int, int] = {}
    for shard in shards:
        assert sum(shard.replayed.values()) == 5000
        for number, count in shard.replayed.items():
            together[number] = together.get(number, 0) + count
    assert max(together.values()) <= 1000


async def test_many_replies_leave_in_several_passes(make_replica: Any, clock: Any) -> None:
    replica = make_replica("busy", replicas=2)
    replica.lead()
    replica.follow()
    runtime = make_runtime(clock, replica.partition)
    runtime.reconcile()
    came: dict[int, int] = {}

    def note(_: asyncio.Future[Any]) -> None:
        came[Busy.passes] = came.get(Busy.passes, 0) + 1

    async with asyncio.timeout(10), running(count_passes()):
        replies = [
            runtime.submit(0, lambda *_: ShardDecision((LogRecord(b"k", b"v"),), None))
            for _ in range(5 * REPLIES_AT_ONCE)
        ]
        for reply in replies:
            reply.add_done_callback(note)
        await asyncio.sleep(0)
        await asyncio.sleep(0)
        replica.follow()
        await asyncio.gather(*replies)
    assert sum(came.values()) == 5 * REPLIES_AT_ONCE
    assert max(came.values()) <= REPLIES_AT_ONCE
