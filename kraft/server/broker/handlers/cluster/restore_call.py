"""RESTORE_TOPIC: the broker reads one topic and writes another for the caller, with the caller's rights."""

from kafkawire.access.acls import CLUSTER_NAME, AclOperation, ResourceType
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.private.backups import RestoredTopic, RestoreTopic
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.network.dispatch import Request


async def restore_topic(context: BrokerContext, request: Request, asked: RestoreTopic) -> RestoredTopic:
    """Raises KafkaError."""
    rights = context.rights
    needed = [(AclOperation.READ, asked.topic), (AclOperation.WRITE, asked.name)]
    if not rights.would_allow(request, AclOperation.CREATE, ResourceType.CLUSTER, CLUSTER_NAME):
        needed.append((AclOperation.CREATE, asked.name))
    for operation, name in needed:
        if rights.topic_refusal(request, operation, name) is not None:
            raise KafkaError(
                ErrorCode.TOPIC_AUTHORIZATION_FAILED,
                f"the restore needs {operation.name} on topic {name[:249]}",
            )
    return await context.bucket.service.restores.restore(asked)
