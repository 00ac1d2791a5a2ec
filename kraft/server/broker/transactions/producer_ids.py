"""Producer ids in blocks from the controller (KIP-730)."""

import asyncio

from kafkawire.errors import ErrorCode, KafkaError
from kraft.server.broker.cluster.controller_client import ControllerClient
from kraft.server.broker.cluster.short_waits import ShortWaits
from metadata.controller.commands.all_commands import AllocateProducerIds, AllocateProducerIdsReply

ALLOCATION_TIMEOUT = 10.0
_RETRY_BACKOFF = 0.05


class ProducerIds:
    """Hands out each id once. Concurrent callers share one request for a block."""

    def __init__(self, broker_id: int, controller: ControllerClient, short_waits: ShortWaits) -> None:
        self._broker_id = broker_id
        self._controller = controller
        self._short_waits = short_waits
        self._free = iter(range(0))
        self._next_block: asyncio.Task[None] | None = None
        self._refilling = asyncio.Lock()

    def take(self) -> int | None:
        """An id, or None if the block is used up."""
        return next(self._free, None)

    async def next(self) -> int:
        """An id, from a new block if need be. Raises KafkaError if that block does not arrive soon."""
        while (producer_id := self.take()) is None:
            if self._next_block is None or self._next_block.done():
                self._next_block = asyncio.create_task(self._ask_for_block())
                self._short_waits.watch(self._next_block)
            if not await self._short_waits.ends_soon(self._next_block):
                raise KafkaError(ErrorCode.COORDINATOR_LOAD_IN_PROGRESS, "no producer id is allocated yet")
        return producer_id

    async def _ask_for_block(self) -> None:
        async with self._refilling:
            await self._refill(-1)

    async def allocate_above(self, highest: int, next_producer_id: int) -> None:
        """Ensure that all future ids exceed `highest`, an id in a local log.

        The controllers' `next_producer_id` is too low if they were restored from an older copy.
        """
        while highest >= next_producer_id:
            try:
                async with self._refilling:
                    await self._refill(highest)
                return
            except KafkaError:  # no controller is active just now
                await asyncio.sleep(_RETRY_BACKOFF)

    async def _refill(self, above: int) -> None:
        command = AllocateProducerIds(self._broker_id, self._controller.broker_epoch, above)
        reply = await self._controller.call(command, ALLOCATION_TIMEOUT)
        assert isinstance(reply, AllocateProducerIdsReply)
        self._free = iter(range(reply.first_producer_id, reply.first_producer_id + reply.length))
