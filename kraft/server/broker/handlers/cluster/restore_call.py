"""RESTORE_TOPIC: the broker reads one topic and writes another for the caller, with the caller's rights."""

from functools import partial

from kafkawire.access.acls import CLUSTER_NAME, AclOperation, ResourceType
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.private.backups import RestoredTopic, RestoreTopic
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.network.dispatch import Request


async def restore_topic(context: BrokerContext, request: Request, asked: RestoreTopic) -> RestoredTopic:
    """Raises KafkaError."""
    check_rights = partial(_check_rights, context, request)
    check_rights(asked.topic, asked.name)
    return await context.bucket.service.restores.restore(asked, check_rights)


def _check_rights(context: BrokerContext, request: Request, saved_name: str, new_name: str) -> None:
    rights = context.rights
    needed = [(AclOperation.READ, saved_name), (AclOperation.WRITE, new_name)]
    if not rights.would_allow(request, AclOperation.CREATE, ResourceType.CLUSTER, CLUSTER_NAME):
        needed.append((AclOperation.CREATE, new_name))
    for operation, name in needed:
        if rights.topic_refusal(request, operation, name) is not None:
            raise KafkaError(
                ErrorCode.TOPIC_AUTHORIZATION_FAILED,
                f"the restore needs {operation.name} on topic {name[:249]}",
            )
