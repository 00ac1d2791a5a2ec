"""Requests about records: produce, fetch, find offsets, delete."""

from collections.abc import Mapping

from kafkawire.apis import ApiKey
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.handlers.records.delete_records import DeleteRecordsHandler
from kraft.server.broker.handlers.records.fetch import FetchHandler
from kraft.server.broker.handlers.records.list_offsets import ListOffsetsHandler
from kraft.server.broker.handlers.records.offset_for_leader_epoch import OffsetForLeaderEpochHandler
from kraft.server.broker.handlers.records.produce import ProduceHandler
from kraft.server.broker.network.dispatch import FrameHandler, MessageHandler


def frame_handlers(context: BrokerContext, fetch: FetchHandler) -> Mapping[ApiKey, FrameHandler]:
    """Frequent requests: their handlers read and write the bytes themselves."""
    return {
        ApiKey.PRODUCE: ProduceHandler(context).handle,  # a method is cheaper to call than an object
        ApiKey.FETCH: fetch,
    }


def message_handlers(context: BrokerContext) -> Mapping[ApiKey, MessageHandler]:
    """Requests that are decoded as messages."""
    return {
        ApiKey.LIST_OFFSETS: ListOffsetsHandler(context),
        ApiKey.OFFSET_FOR_LEADER_EPOCH: OffsetForLeaderEpochHandler(context),
        ApiKey.DELETE_RECORDS: DeleteRecordsHandler(context),
    }
