"""A broker confirms that it has all previously committed metadata."""

import asyncio
from typing import Any, cast

import pytest

from kafkawire.errors import ErrorCode, KafkaError
from kraft.server.broker.metadata import barrier as metadata_barrier
from kraft.server.broker.metadata.barrier import MetadataBarrier
from kraft.server.broker.metadata.cache import MetadataCache
from metadata.controller.commands.all_commands import AllocateProducerIds, AllocateProducerIdsReply
from metadata.image import MetadataImage


class Controller:
    """Commits each command at once; its records come to the broker when the test says so."""

    broker_epoch = 5

    def __init__(self) -> None:
        self.next_producer_id = 3000

    async def call(self, command: AllocateProducerIds, timeout: float) -> AllocateProducerIdsReply:
        assert (command.broker_id, command.broker_epoch) == (1, 5)
        assert timeout > 0
        first = self.next_producer_id
        self.next_producer_id = self.next_producer_id + 1000
        return AllocateProducerIdsReply(first, 1000)


async def test_metadata_are_new_enough_when_the_controllers_record_has_arrived() -> None:
    metadata = MetadataCache()
    controller = Controller()
    waiting = asyncio.ensure_future(MetadataBarrier(1, metadata, cast(Any, controller)).catch_up())
    for next_producer_id in (3000, 3999):
        metadata.publish(MetadataImage(next_producer_id=next_producer_id))
        await asyncio.sleep(0)
        await asyncio.sleep(0)
        assert not waiting.done()
    metadata.publish(MetadataImage(next_producer_id=4000))
    async with asyncio.timeout(10):
        await waiting


async def test_metadata_that_do_not_follow_are_no_ground_for_a_decision(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(metadata_barrier, "TIMEOUT", 0.01)
    with pytest.raises(KafkaError) as late:
        await MetadataBarrier(1, MetadataCache(), cast(Any, Controller())).catch_up()
    assert late.value.code is ErrorCode.REQUEST_TIMED_OUT
