"""Answers the private calls of `kafkawire.private.iceberg`. Each call needs its right on the topic."""

from kafkawire.access.acls import ResourceType
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.private.call import Nothing, PrivateCall
from kafkawire.private.iceberg import (
    DESCRIBE_PURGES,
    DROP_TABLE,
    MAX_READ_BYTES,
    OPEN_TABLE,
    FlushTable,
    OpenedTable,
    TableFileRange,
)
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.iceberg.settings import table_settings
from kraft.server.broker.network.dispatch import Request
from logstore.remote.extents import BucketError
from metadata.image import TopicImage


async def answer_iceberg_call[A, R](
    context: BrokerContext,
    request: Request,
    call: PrivateCall[A, R],
    asked: Nothing | str | FlushTable | TableFileRange,
) -> object:
    """The reply to a call. Raises KafkaError."""
    service = context.iceberg.loaded
    if isinstance(asked, Nothing):
        return [] if service is None else await service.statuses(context.rights.topic_filter(request))
    topic = _allowed_topic(context, request, call, asked if isinstance(asked, str) else asked.topic)
    if call.name == DESCRIBE_PURGES.name:
        return _purges(context, topic)
    table = service.tables.by_id.get(topic.topic_id.bytes) if service else None
    record = table.record if table else None
    if call.name == OPEN_TABLE.name:
        settings = table_settings(context.configuration, context.metadata.image, topic)
        return OpenedTable(settings, *record.version) if record else OpenedTable(settings)
    if service is None or table is None or record is None:
        if isinstance(asked, FlushTable):
            return False  # the table may be about to begin
        raise KafkaError(ErrorCode.INVALID_REQUEST, f"the topic {topic.name} has no Iceberg table")
    if isinstance(asked, FlushTable):
        return await service.flush(table, asked.ticket)
    if call.name == DROP_TABLE.name:
        await service.drop(record)
        return Nothing()
    assert isinstance(asked, TableFileRange)
    try:
        folder = await service.folder(record)
        get = folder.get_if_verified if asked.needs_checksums else folder.get
        data = await get(asked.name, asked.position, min(asked.size, MAX_READ_BYTES))
    except BucketError as error:
        raise KafkaError(ErrorCode.INVALID_REQUEST, str(error)) from None
    if data is None:
        raise KafkaError(ErrorCode.CORRUPT_MESSAGE, f"{asked.name} has no checksums")
    return data


def _allowed_topic[A, R](
    context: BrokerContext, request: Request, call: PrivateCall[A, R], name: str
) -> TopicImage:
    right = (call.needs, ResourceType.TOPIC, name)
    if call.changes:
        is_allowed = context.rights.allows_change(request, *right, "drop the Iceberg table")
    else:
        is_allowed = context.rights.allows(request, *right)
    if not is_allowed:
        raise KafkaError(ErrorCode.TOPIC_AUTHORIZATION_FAILED)
    topic = context.metadata.image.topics.get(name)
    if topic is None:
        raise KafkaError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
    return topic


def _purges(context: BrokerContext, topic: TopicImage) -> dict[int, int]:
    led = (index for index, partition in enumerate(topic.partitions) if partition.leader == context.node_id)
    replicas = {index: context.replicas.by_key((topic.topic_id.bytes, index)) for index in led}
    return {index: replica.log.view.purged_to for index, replica in replicas.items() if replica is not None}
