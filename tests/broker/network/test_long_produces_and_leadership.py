"""Long Produce requests whose partitions get another leader before the last batch is written."""

import asyncio
import random
from collections.abc import Callable
from functools import partial

import pytest

from kafkawire.errors import ErrorCode
from kafkawire.records import build_batch, stamp
from kraft.server.stepping.budgets import PRODUCED_PARTITIONS_PER_STEP
from logstore.log import EpochEnd
from replication.partition import LocalReplica
from tests.counted_calls import calls_of
from tests.produce_requests import CLOCK, OwnHandler, give_to, led_partition


def batch(size: int) -> bytes:
    return build_batch([(CLOCK.wall_ms(), b"key", random.Random(size).randbytes(size))])


def lose_to_another_leader(partition: LocalReplica) -> None:
    """The next leader lacks the last batch, writes another in its place, and has it committed."""
    give_to(partition, 2, epoch=2)
    partition.truncate_to_agreement(EpochEnd(1, 0))
    other = bytearray(batch(5))
    stamp(other, 0, 0, 2)
    partition.replicate(memoryview(other), 1, 0)


def lose_and_lead_again(partition: LocalReplica) -> None:
    lose_to_another_leader(partition)
    give_to(partition, 1, epoch=3)


@pytest.mark.parametrize("change", [lose_to_another_leader, lose_and_lead_again])
async def test_a_batch_that_the_next_leader_lacks_is_not_acknowledged(
    change: Callable[[LocalReplica], None],
) -> None:
    quick = led_partition("quick")
    packed = led_partition("packed", compression_type="gzip")
    response = OwnHandler(quick, packed).send(("quick", batch(10)), ("packed", batch(500_000)))
    assert (quick.log.end_offset, packed.log.end_offset) == (1, 0)
    change(quick)
    async with asyncio.timeout(20):
        while not packed.log.end_offset:  # noqa: ASYNC110 - polls each pass
            await asyncio.sleep(0)
        packed.fetched_by(2, 1, 1, 1, -1, CLOCK.monotonic())
        results = await response.results()
    assert [result.error_code for result in results] == [ErrorCode.NOT_LEADER_OR_FOLLOWER, ErrorCode.NONE]


async def test_failing_a_partition_costs_the_same_in_a_request_of_any_size() -> None:
    async def calls(count: int) -> int:
        partitions = [led_partition(f"t{number}") for number in range(count)]
        response = OwnHandler(*partitions).send(*[(each.topic, batch(1)) for each in partitions])
        while not all(each.purgatory for each in partitions):  # noqa: ASYNC110 - polls each pass
            await asyncio.sleep(0)
        counts = [calls_of(partial(give_to, each, 2, epoch=2)) for each in partitions]
        assert {each.error_code for each in await response.results()} == {ErrorCode.NOT_LEADER_OR_FOLLOWER}
        return sorted(counts)[count // 2]

    assert await calls(200) == await calls(5)


async def test_a_duplicate_at_the_end_does_not_acknowledge_the_batches_before_it() -> None:
    partition = led_partition("t")
    repeated = build_batch([(CLOCK.wall_ms(), None, b"")], producer_id=1, producer_epoch=0, base_sequence=0)
    response = OwnHandler(partition).send(
        ("t", repeated), *[("t", batch(1))] * PRODUCED_PARTITIONS_PER_STEP, ("t", repeated)
    )
    async with asyncio.timeout(20):
        while not partition.purgatory:  # noqa: ASYNC110 - polls each pass
            await asyncio.sleep(0)
        partition.fetched_by(2, 1, 1, 1, -1, CLOCK.monotonic())
        give_to(partition, 2, epoch=2)
        results = await response.results()
    assert results[1].error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER
