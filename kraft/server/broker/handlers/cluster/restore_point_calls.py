"""Answers the private calls of `kafkawire.private.restore_points`."""

from kafkawire.access.acls import CLUSTER_NAME, AclOperation, ResourceType
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.private.restore_points import (
    CopiesQuery,
    KeepPoint,
    PointChoice,
    PointQuery,
    ReleasePoint,
    Repair,
    VerifyStep,
)
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.network.dispatch import Request

METADATA_WAIT = 1.0
"""Seconds to wait for a bucket that another broker knows already."""


async def answer_point_call(
    context: BrokerContext,
    request: Request,
    asked: CopiesQuery | PointQuery | PointChoice | VerifyStep | Repair | KeepPoint | ReleasePoint,
    timeout: float,
) -> object:
    """The reply to a call, within about `timeout` seconds. Raises KafkaError."""
    rights = context.rights
    alter = (AclOperation.ALTER, ResourceType.CLUSTER, CLUSTER_NAME)
    if isinstance(asked, VerifyStep) and not rights.allows(request, *alter):
        raise KafkaError(ErrorCode.CLUSTER_AUTHORIZATION_FAILED)
    await context.metadata.wait_until(lambda image: bool(image.bucket.url), METADATA_WAIT)
    if not context.metadata.image.bucket.url:
        raise KafkaError(ErrorCode.INVALID_REQUEST, "this cluster has no bucket")
    inspector = context.bucket.service.inspector
    match asked:
        case PointQuery():
            return await inspector.list_points(asked, rights.topic_filter(request), timeout)
        case PointChoice():  # a verification covers all topics
            sees_all = rights.would_allow(request, *alter)
            may_describe = rights.topic_filter(request)
            return await inspector.describe(asked, lambda name: sees_all or may_describe(name), timeout)
        case VerifyStep():
            return await inspector.verify(asked, timeout)
        case CopiesQuery():
            return inspector.compare_copies(asked, rights.topic_filter(request))
        case KeepPoint() | ReleasePoint():
            return await context.bucket.service.keeping.forward(asked)
        case Repair():
            return inspector.repair(asked)
