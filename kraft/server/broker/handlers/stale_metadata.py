"""Keeps a broker that is disconnected from telling clients who leads, since its metadata are stale.

The protocol has no error that makes clients ask another broker, but a closed connection does. Metadata about
topics with one replica are still given: no other broker can lead those. So is the bare list of brokers, from
which a client learns whom else to ask.
"""

from collections.abc import Mapping
from typing import Any, Final

from kafkawire.apis import ApiKey
from kafkawire.protocol.cluster.metadata import MetadataRequest
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.network.dispatch import AskElsewhereError, MessageHandler, Request
from metadata.image import MetadataImage

_FROM_METADATA: Final = (
    ApiKey.METADATA,
    ApiKey.FIND_COORDINATOR,
    ApiKey.DESCRIBE_CLUSTER,
    ApiKey.DESCRIBE_TOPIC_PARTITIONS,
)
MAX_CHECKED: Final = 200
"""Topics of one request that are checked. A longer request is sent elsewhere."""


def withhold_when_disconnected(
    context: BrokerContext, handlers: Mapping[ApiKey, MessageHandler]
) -> dict[ApiKey, MessageHandler]:
    """The handlers, of which those that describe the cluster raise AskElsewhereError during a disconnect."""

    def guarded(handler: MessageHandler) -> MessageHandler:
        def handle(request: Request, message: Any) -> Any:
            if context.replicas.is_disconnected and not _cannot_be_stale(context.metadata.image, message):
                raise AskElsewhereError
            return handler(request, message)

        return handle

    return {
        key: guarded(unguarded) if key in _FROM_METADATA else unguarded for key, unguarded in handlers.items()
    }


def _cannot_be_stale(image: MetadataImage, message: object) -> bool:
    if not isinstance(message, MetadataRequest) or message.topics is None:
        return False
    if len(message.topics) > MAX_CHECKED:
        return False
    known = image.topics
    topics = (
        known.by_id.get(topic.topic_id) if topic.topic_id else known.get(topic.name or "")
        for topic in message.topics
    )
    return all(topic is not None and not topic.is_replicated for topic in topics)
