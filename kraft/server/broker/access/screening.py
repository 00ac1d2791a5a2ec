"""One request on its way through the checks to its handler."""

from collections.abc import Callable, Generator, Iterable
from typing import Any, Final, NamedTuple
from uuid import UUID

from kafkawire.access.acls import CLUSTER_NAME, AclOperation, ResourceType
from kafkawire.authorized_operations import ON_CLUSTER, ON_GROUP, ON_TOPIC
from kafkawire.codec.declarations import Message
from kafkawire.errors import ErrorCode
from kafkawire.steps import Steps
from kraft.server.broker.context import AdminContext, BrokerContext
from kraft.server.broker.network.dispatch import MessageHandler, Request

_CODES: Final = {
    ResourceType.TOPIC: ErrorCode.TOPIC_AUTHORIZATION_FAILED,
    ResourceType.GROUP: ErrorCode.GROUP_AUTHORIZATION_FAILED,
    ResourceType.CLUSTER: ErrorCode.CLUSTER_AUTHORIZATION_FAILED,
    ResourceType.TRANSACTIONAL_ID: ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
}
_OPERATIONS: Final = {
    ResourceType.TOPIC: ON_TOPIC,
    ResourceType.GROUP: ON_GROUP,
    ResourceType.CLUSTER: ON_CLUSTER,
}
_SHOWN_PRINCIPAL: Final = 100
"""Characters of the principal in a message. A response repeats the message for each item."""


class Denial(NamedTuple):
    """The error of a refused request or item. The message names no resource, which may be hidden."""

    code: ErrorCode
    message: str | None = None


UNKNOWN_ID: Final = Denial(ErrorCode.UNKNOWN_TOPIC_ID)


class Screening:
    """A request, its client's rights, and its handler. Methods named `check…` return None if allowed."""

    __slots__ = ("context", "handler", "request")

    def __init__(self, context: AdminContext, request: Request, handler: MessageHandler) -> None:
        self.context = context
        self.request = request
        self.handler = handler

    @property
    def broker(self) -> BrokerContext:
        """The context of a request that only brokers serve."""
        assert isinstance(self.context, BrokerContext)
        return self.context

    def check(
        self, operation: AclOperation, kind: ResourceType, name: str, change: str | None = None
    ) -> Denial | None:
        """Decide, and tell the audit log. `change` describes a change, and must hold no secret."""
        rights = self.context.rights
        if change is None:
            allowed = rights.allows(self.request, operation, kind, name)
        else:
            allowed = rights.allows_change(self.request, operation, kind, name, change)
        if allowed:
            return None
        principal = self.request.connection.session.principal[:_SHOWN_PRINCIPAL]
        resource = kind.name.lower().replace("_", " ")
        return Denial(
            _CODES[kind], f"Authorization failed: {principal} needs {operation.name} on the {resource}."
        )

    def check_topic(
        self, operation: AclOperation, name: str | None, change: str | None = None
    ) -> Denial | None:
        """Like `check`. None stands for an unknown id, which must not reach a handler that may know it."""
        return UNKNOWN_ID if name is None else self.check(operation, ResourceType.TOPIC, name, change)

    def check_cluster_or_topic(self, operation: AclOperation, name: str, change: str | None) -> Denial | None:
        """Like `check`, for an operation that is allowed on every topic if it is allowed on the cluster."""
        if self.would_allow(operation, ResourceType.CLUSTER, CLUSTER_NAME):
            return self.check(operation, ResourceType.CLUSTER, CLUSTER_NAME, change)
        return self.check(operation, ResourceType.TOPIC, name, change)

    def would_allow(self, operation: AclOperation, kind: ResourceType, name: str) -> bool:
        """Decide without a record."""
        return self.context.rights.would_allow(self.request, operation, kind, name)

    def sees(self, kind: ResourceType, name: str) -> bool:
        """Whether a list may show the resource."""
        return self.would_allow(AclOperation.DESCRIBE, kind, name)

    def operations(self, kind: ResourceType, name: str) -> frozenset[AclOperation]:
        """The client's authorized operations on a resource."""
        return frozenset(
            operation for operation in _OPERATIONS[kind] if self.would_allow(operation, kind, name)
        )

    def name_of(self, topic_id: UUID | None) -> str | None:
        """The name of the topic with this id; None if the id is unknown."""
        return None if topic_id is None else self.context.rights.topic_name(topic_id.bytes)

    async def handle(self, message: Message) -> Any:
        """The handler's response."""
        result = self.handler(self.request, message)
        if isinstance(result, Generator):
            return await self.context.turns.finish(result, self.request.connection)
        return result if isinstance(result, Message) else await result

    async def finish[T](self, steps: Steps[T]) -> T:
        """Take steps in turns with other requests, at the cost of the client's request time."""
        return await self.context.turns.finish(steps, payer=self.request.connection)

    async def split[T](
        self, items: Iterable[T], check: Callable[[T], Denial | None]
    ) -> tuple[list[T], list[tuple[T, Denial]]]:
        """The allowed items, and the other items with their errors."""
        return await self.finish(_split(items, check))

    async def keep[T](self, items: Iterable[T], test: Callable[[T], bool]) -> list[T]:
        """The items that pass the test, for a read. The read ends if its client leaves."""
        return await self.context.turns.finish(_keep(items, test), self.request.connection)


def _split[T](
    items: Iterable[T], check: Callable[[T], Denial | None]
) -> Steps[tuple[list[T], list[tuple[T, Denial]]]]:
    allowed = []
    refused = []
    for item in items:
        denial = check(item)
        if denial is None:
            allowed.append(item)
        else:
            refused.append((item, denial))
        yield
    return allowed, refused


def _keep[T](items: Iterable[T], test: Callable[[T], bool]) -> Steps[list[T]]:
    kept = []
    for item in items:
        if test(item):
            kept.append(item)
        yield
    return kept


def refuse_partitions[T](
    refused: Iterable[tuple[T, Denial]],
    indexes: Callable[[T], Iterable[int]],
    make_partition: Callable[[int, Denial], Any],
    make_topic: Callable[[T, list[Any]], Any],
) -> Steps[list[Any]]:
    """The topics of a response, in which each requested partition has its topic's error."""
    topics = []
    for topic, denial in refused:
        partitions = []
        for index in indexes(topic):
            partitions.append(make_partition(index, denial))
            yield
        topics.append(make_topic(topic, partitions))
        yield
    return topics


def partition_indexes(topic: Any) -> Iterable[int]:
    """The indexes of a requested topic whose partitions are structs."""
    return (partition.partition_index for partition in topic.partitions)
