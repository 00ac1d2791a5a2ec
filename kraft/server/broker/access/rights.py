"""Answers whether the client of a request may do something."""

from collections.abc import Callable

from kafkawire.access.acls import AclOperation, ResourceType
from kafkawire.apis import SERVED_APIS
from kafkawire.codec.primitives import TopicRef
from kafkawire.errors import ErrorCode
from kraft.server.broker.metadata.cache import MetadataCache
from kraft.server.broker.network.dispatch import Request
from kraft.server.broker.network.session import ClientSession
from kraft.server.security.access_control import AccessControl
from kraft.server.security.audit import AuditedAction, AuditedCaller
from metadata.image import TopicsImage

_WRITE = AclOperation.WRITE
_DELAY_PREFIX = "kraft-delayed."
"""The SDK's relays copy the records of such a topic to the topic that has the rest of the name."""


class ClientRights:
    """The rights of one broker's clients. `topics` gives all topics, also those whose logs are not open.

    Without an authorizer, every question is answered with yes. Frequent requests test `enabled` instead.
    """

    def __init__(
        self, control: AccessControl, metadata: MetadataCache, topics: Callable[[], TopicsImage]
    ) -> None:
        self.control = control
        self.audit = control.audit
        self.enabled = control.enabled
        self._metadata = metadata
        self._topics = topics

    def allows(self, request: Request, operation: AclOperation, kind: ResourceType, name: str) -> bool:
        """Decide a read or a write. The audit log gets each denial, and a connection's first grant."""
        session = request.connection.session
        key = (operation, kind, name)
        grants = session.grants
        acls = self._metadata.image.acls
        if key in grants and grants.acls is acls and grants.principal is session.principal:
            return True
        if not self.control.allows(caller_of(request), AuditedAction(*key)):
            return False
        grants.remember(key, name, acls, session.principal)
        return True

    def allows_change(
        self, request: Request, operation: AclOperation, kind: ResourceType, name: str, change: str
    ) -> bool:
        """Decide a change, and record it. `change` describes the change, and must hold no secret."""
        return self.control.allows(caller_of(request), AuditedAction(operation, kind, name), change)

    def was_allowed(self, request: Request, operation: AclOperation, kind: ResourceType, name: str) -> bool:
        """Whether an earlier `allows` still holds. A fast path leaves other requests to its general path."""
        session = request.connection.session
        grants = session.grants
        acls = self._metadata.image.acls
        return (
            (operation, kind, name) in grants
            and grants.acls is acls
            and grants.principal is session.principal
        )

    def has_written(self, session: ClientSession, topic: TopicRef) -> bool:
        """Like `was_allowed`, for a `topic_refusal` of WRITE. Every produced batch asks."""
        grants = session.grants
        return (
            topic in grants.written
            and grants.acls is self._metadata.image.acls
            and grants.principal is session.principal
        )

    def would_allow(self, request: Request, operation: AclOperation, kind: ResourceType, name: str) -> bool:
        """Decide without a record: for the entries of a list, or for the first of two sufficient rights."""
        session = request.connection.session
        return self.control.would_allow(
            session.principal, session.address[0], AuditedAction(operation, kind, name)
        )

    def topic_refusal(self, request: Request, operation: AclOperation, topic: TopicRef) -> ErrorCode | None:
        """Like `allows`, for a topic's name or id. Returns the error code, or None if the client may go on.

        An unknown id is refused here, because the topic might be known by the time the handler looks.
        WRITE on a delay topic needs WRITE on its topic too.
        """
        session = request.connection.session
        key = (operation, topic)
        grants = session.grants
        acls = self._metadata.image.acls
        if key in grants and grants.acls is acls and grants.principal is session.principal:
            return None
        name = self.topic_name(topic)
        if name is None:
            return ErrorCode.UNKNOWN_TOPIC_ID
        if not self.control.allows(caller_of(request), AuditedAction(operation, ResourceType.TOPIC, name)):
            return ErrorCode.TOPIC_AUTHORIZATION_FAILED
        served = name
        while operation is _WRITE and served.startswith(_DELAY_PREFIX):
            served = served.removeprefix(_DELAY_PREFIX)
            if not self.allows(request, operation, ResourceType.TOPIC, served):
                return ErrorCode.TOPIC_AUTHORIZATION_FAILED
        grants.remember(key, name, acls, session.principal)
        if operation is _WRITE and key in grants:
            grants.written.add(topic)
        return None

    def topic_filter(self, request: Request) -> Callable[[str], bool]:
        """A test whether the client may describe a topic, which follows later changes of the ACLs."""
        session = request.connection.session
        principal = session.principal
        host = session.address[0]
        return lambda name: self.control.would_allow(
            principal, host, AuditedAction(AclOperation.DESCRIBE, ResourceType.TOPIC, name)
        )

    def topic_name(self, topic: TopicRef) -> str | None:
        """The name by which ACLs know a topic; None for an unknown id."""
        if isinstance(topic, str):
            return topic
        found = self._topics().find(topic)
        return None if found is None else found.name


def caller_of(request: Request) -> AuditedCaller:
    """The client and its request, as the audit log shows them."""
    session = request.connection.session
    header = request.header
    name = SERVED_APIS[header.api_key].name
    return AuditedCaller(session.principal, session.address, session.listener, name, header.client_id or "")
