"""Decides what the broker may do for a group's dead letters: what their sponsor may do directly."""

from kafkawire.access.acls import CLUSTER_NAME, AclOperation, ResourceType
from kafkawire.errors import ErrorCode, KafkaError
from kraft.server.broker.shares.context import ShareContext
from kraft.server.security.audit import AuditedAction
from metadata.configs.sponsors import sponsor_of


class DeadLetterRights:
    """The present rights of a group's sponsor. A group without a sponsor has all rights."""

    def __init__(self, context: ShareContext, group_id: str) -> None:
        self._control = context.access
        self._sponsor = sponsor_of(context.metadata.image.configs.group(group_id))

    def may_hold(self, topic: str) -> bool:
        """Whether waiting dead letters may hold back the retention of the records' topic."""
        return self._allows(AclOperation.ALTER_CONFIGS, topic)

    def check_copying(self, topic: str, dead_letter_topic: str) -> None:
        """Raise KafkaError unless records of `topic` may be copied to `dead_letter_topic`."""
        self._check(AclOperation.READ, topic)
        self._check(AclOperation.WRITE, dead_letter_topic)

    def check_creation(self, dead_letter_topic: str) -> None:
        """Raise KafkaError unless `dead_letter_topic` may be created."""
        if not self._allows(AclOperation.CREATE, CLUSTER_NAME, ResourceType.CLUSTER):
            self._check(AclOperation.CREATE, dead_letter_topic)

    def _allows(self, operation: AclOperation, name: str, kind: ResourceType = ResourceType.TOPIC) -> bool:
        sponsor = self._sponsor
        return sponsor is None or self._control.would_allow(
            sponsor.principal, sponsor.host, AuditedAction(operation, kind, name)
        )

    def _check(self, operation: AclOperation, topic: str) -> None:
        if self._sponsor is not None and not self._allows(operation, topic):
            reason = f"{self._sponsor.principal} has set up the dead letters, and needs {operation.name}"
            raise KafkaError(ErrorCode.TOPIC_AUTHORIZATION_FAILED, f"{reason} on {topic}")
