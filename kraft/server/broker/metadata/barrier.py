"""Ensures that this broker has all metadata committed before a given moment.

Metadata reach each broker at a different time. A topic that is missing from an image may be deleted or brand
new. Before an irreversible decision about a missing topic, the image must be up to date.
"""

from kafkawire.errors import ErrorCode, KafkaError
from kraft.server.broker.cluster.controller_client import ControllerClient
from kraft.server.broker.metadata.cache import MetadataCache
from metadata.controller.commands.all_commands import AllocateProducerIds, AllocateProducerIdsReply

TIMEOUT = 5.0
"""Seconds to wait for the controller's reply, and again for its record."""


class MetadataBarrier:
    """Asks the active controller to commit a record, and waits for that record to arrive.

    The record allocates a block of producer ids that stays unused. Every release knows this command, and
    there are 2^63 ids. A deposed controller cannot commit the record.
    """

    def __init__(self, broker_id: int, metadata: MetadataCache, controller: ControllerClient) -> None:
        self._broker_id = broker_id
        self._metadata = metadata
        self._controller = controller

    async def catch_up(self) -> None:
        """Return when the image has everything that was committed before the call.

        Raises KafkaError if no controller replies, or if the image does not catch up in time.
        """
        command = AllocateProducerIds(self._broker_id, self._controller.broker_epoch)
        reply = await self._controller.call(command, TIMEOUT)
        assert isinstance(reply, AllocateProducerIdsReply)
        end = reply.first_producer_id + reply.length
        if not await self._metadata.wait_until(lambda image: image.next_producer_id >= end, TIMEOUT):
            raise KafkaError(ErrorCode.REQUEST_TIMED_OUT, "the metadata did not arrive in time")
