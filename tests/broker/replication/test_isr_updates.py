"""The shell between a broker's leaders and the controller: what a reply to an ISR change does."""

import asyncio
import logging
from collections import Counter
from typing import Any, cast

import pytest

from kafkawire.errors import ErrorCode, KafkaError
from kraft.server.broker.replication.isr_updates import MAX_CHANGES, MAX_LOGGED, IsrUpdates
from metadata.controller.commands.all_commands import AlterPartition
from replication.isr import CommittedIsr, PendingExpand
from tests.replication.conftest import Bench
from tests.waiting import until


class Link:
    """Broker 1's link to the bench's controller. The first `lost` requests never arrive."""

    def __init__(self, bench: Bench, lost: int) -> None:
        self._bench = bench
        self._lost = lost
        self.broker_epoch = bench.brokers[1].epoch
        self.answered: list[int] = []
        """The number of changes in each request."""

    async def call(self, command: AlterPartition, _timeout: float) -> object:
        if self._lost:
            self._lost -= 1
            raise KafkaError(ErrorCode.REQUEST_TIMED_OUT)
        self.answered.append(len(command.partitions))
        return self._bench.controller.ask(command, self._bench.now)


def rejoining(partitions: int = 1, away: tuple[int, ...] = (3,)) -> Bench:
    """Leader 1 has proposed to add follower 3 to the ISR of each partition."""
    bench = Bench()
    bench.create(*[(1, 2, 3)] * partitions)
    bench.fence(*away)
    bench.unfence(3)
    bench.apply_metadata()
    for follower in {2, 3}.difference(away).union([3]):
        bench.fetch(follower, 1, times=2)
    assert all(isinstance(bench.leader(1, index).isr, PendingExpand) for index in range(partitions))
    return bench


async def send_all(bench: Bench, *, lost: int = 0) -> list[int]:
    """Send the proposals, while the broker gets no metadata. Returns the size of each answered request."""
    link = Link(bench, lost)
    outbox = bench.brokers[1].replicas.outbox
    proposals = len(outbox.isr_changes)
    updates = IsrUpdates(1, outbox, cast(Any, link), lambda: bench.now)
    task = asyncio.create_task(updates.run())
    updates.wake()
    await until(lambda: task.done() or sum(link.answered) >= proposals)
    assert task.cancel(), task.exception()
    await asyncio.wait([task])
    return link.answered


@pytest.mark.parametrize("lost", [0, 2])
async def test_an_accepted_expansion_takes_effect_with_the_reply(lost: int) -> None:
    bench = rejoining()
    assert await send_all(bench, lost=lost) == [1]
    assert bench.leader(1).isr == CommittedIsr(frozenset({1, 2, 3}), bench.state().partition_epoch)


async def test_a_refusal_withdraws_the_proposal() -> None:
    bench = rejoining()
    before = bench.leader(1).isr.committed
    bench.fence(3)
    await send_all(bench)
    assert bench.leader(1).isr == before


async def test_a_request_is_bounded() -> None:
    assert await send_all(rejoining(MAX_CHANGES + 1)) == [MAX_CHANGES, 1]


@pytest.mark.parametrize("count", [MAX_LOGGED, MAX_LOGGED + 1])
@pytest.mark.parametrize("summary", ["isr.completed", "isr.expanded", None])
async def test_the_log_lines_of_a_reply_are_bounded(
    caplog: pytest.LogCaptureFixture, count: int, summary: str | None
) -> None:
    bench = rejoining(count, away=(2, 3) if summary == "isr.expanded" else (3,))
    expected = {summary: 1} if count > MAX_LOGGED else {"isr.changed": count}
    if summary is None:
        bench.fence(3)
        expected = {"isr.refused": MAX_LOGGED}
    with caplog.at_level(logging.INFO, "kraft.isr"):
        await send_all(bench)
    assert Counter(caplog.messages) == expected
