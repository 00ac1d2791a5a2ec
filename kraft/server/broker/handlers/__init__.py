"""Handlers of clients' requests: a folder for each subject, a file for each request."""

from collections.abc import Mapping

from kafkawire.apis import ApiKey
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.handlers import (
    cluster,
    configs,
    groups,
    records,
    security,
    shares,
    telemetry,
    topics,
    transactions,
)
from kraft.server.broker.handlers.records.fetch import FetchHandler
from kraft.server.broker.network.dispatch import FrameHandler, MessageHandler
from kraft.server.broker.transactions.producer_ids import ProducerIds


def frame_handlers(context: BrokerContext, fetch: FetchHandler) -> Mapping[ApiKey, FrameHandler]:
    """Frequent requests: their handlers read and write the bytes themselves."""
    return {
        **records.frame_handlers(context, fetch),
        **groups.frame_handlers(context),
        **shares.frame_handlers(context),
        **cluster.frame_handlers(context),
    }


def message_handlers(context: BrokerContext, producer_ids: ProducerIds) -> Mapping[ApiKey, MessageHandler]:
    """Requests that are decoded as messages: all but `frame_handlers`."""
    return {
        **records.message_handlers(context),
        **topics.message_handlers(context),
        **groups.message_handlers(context),
        **shares.message_handlers(context),
        **transactions.message_handlers(context, producer_ids),
        **configs.message_handlers(context),
        **cluster.message_handlers(context),
        **security.message_handlers(context),
        **telemetry.message_handlers(context),
    }
