"""Producer ids in blocks from the controller (KIP-730)."""

import asyncio

from kafkawire.errors import KafkaError
from kraft.server.broker.cluster.controller_client import ControllerClient
from metadata.controller.commands.all_commands import AllocateProducerIds, AllocateProducerIdsReply

ALLOCATION_TIMEOUT = 10.0
_RETRY_BACKOFF = 0.05


class ProducerIds:
    """Hands out each id once. Concurrent callers share one request for a block."""

    def __init__(self, broker_id: int, controller: ControllerClient) -> None:
        self._broker_id = broker_id
        self._controller = controller
        self._free = iter(range(0))
        self._refilling = asyncio.Lock()

    def take(self) -> int | None:
        """An id, or None if the block is used up."""
        return next(self._free, None)

    async def next(self) -> int:
        """An id, from a new block if need be; raises KafkaError when no controller answers."""
        async with self._refilling:
            producer_id = self.take()
            if producer_id is not None:
                return producer_id
            await self._refill(-1)
            return next(self._free)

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
