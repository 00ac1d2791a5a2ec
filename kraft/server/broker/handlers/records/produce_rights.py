"""Checks a producer's rights: WRITE on the transactional id of a transactional batch, then on the topic."""

from collections.abc import Iterable

from kafkawire.access.acls import AclOperation, ResourceType
from kafkawire.batches.header import FLAGS_AT, TRANSACTIONAL
from kafkawire.codec.primitives import TopicRef
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.produce import ProducePartition, ProduceRequest
from kafkawire.records import BATCH_OVERHEAD
from kraft.server.broker.access.rights import ClientRights
from kraft.server.broker.network.dispatch import Request

_WRITE = AclOperation.WRITE


def check_batch(
    rights: ClientRights, request: Request, produce: ProduceRequest, topic: TopicRef, flags: int
) -> None:
    """Raise KafkaError unless the client may append a batch with these attributes to the topic."""
    if flags & TRANSACTIONAL and not _may_use_transaction(rights, request, produce):
        raise KafkaError(ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED)
    if code := rights.topic_refusal(request, _WRITE, topic):
        raise KafkaError(code)


def lacks_transaction(
    rights: ClientRights, request: Request, produce: ProduceRequest, parts: Iterable[ProducePartition]
) -> bool:
    """Whether one of these batches is transactional, and the client may not use the request's id."""
    return any(map(_is_transactional, parts)) and not _may_use_transaction(rights, request, produce)


def _may_use_transaction(rights: ClientRights, request: Request, produce: ProduceRequest) -> bool:
    name = produce.transactional_id
    return name is not None and rights.allows(request, _WRITE, ResourceType.TRANSACTIONAL_ID, name)


def _is_transactional(part: ProducePartition) -> bool:
    records = part.records
    return records is not None and len(records) >= BATCH_OVERHEAD and bool(records[FLAGS_AT] & TRANSACTIONAL)
