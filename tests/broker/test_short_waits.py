"""A client's first use of something waits for a silent controller once, and briefly."""

import asyncio

import pytest

from kafkawire.errors import ErrorCode, KafkaError
from kraft.server.broker.cluster import short_waits
from kraft.server.broker.cluster.short_waits import ShortWaits
from kraft.server.broker.transactions.producer_ids import ProducerIds
from metadata.controller.commands.all_commands import AllocateProducerIdsReply
from tests.waiting import until

FOREVER = 1e6


class PausedController:
    """Gives out blocks of one id, once it has resumed."""

    broker_epoch = 1

    def __init__(self):
        self.has_resumed = asyncio.Event()
        self.blocks = 0

    async def call(self, _command, _timeout):
        await self.has_resumed.wait()
        self.blocks += 1
        return AllocateProducerIdsReply(first_producer_id=self.blocks, length=1)


async def assert_refused(producer_ids):
    with pytest.raises(KafkaError) as refusal:
        await producer_ids.next()
    assert refusal.value.code is ErrorCode.COORDINATOR_LOAD_IN_PROGRESS


async def test_no_request_waits_after_a_failed_wait_until_the_controller_replies(monkeypatch):
    controller = PausedController()
    producer_ids = ProducerIds(1, controller, ShortWaits(is_enabled=True))
    monkeypatch.setattr(short_waits, "BRIEFLY", 0.001)
    await assert_refused(producer_ids)
    monkeypatch.setattr(short_waits, "BRIEFLY", FOREVER)
    await assert_refused(producer_ids)
    controller.has_resumed.set()
    assert await until(producer_ids.take) == 1
    assert await producer_ids.next() == 2


async def test_without_short_waits_the_work_goes_on_behind_the_refusal(monkeypatch):
    monkeypatch.setattr(short_waits, "BRIEFLY", FOREVER)
    controller = PausedController()
    producer_ids = ProducerIds(1, controller, ShortWaits(is_enabled=False))
    await assert_refused(producer_ids)
    controller.has_resumed.set()
    assert await until(producer_ids.take) == 1
