"""The ACLs of subjects, which are those of topics. So Kafka's tools manage them, and few users need more."""

import re
from collections.abc import Iterable
from typing import Final

from coordinator.schemas.errors import Code, RegistryError
from coordinator.schemas.names import bare
from coordinator.schemas.references import users_of
from coordinator.schemas.shard import RegistryShard
from coordinator.schemas.values import Version
from kafkawire.access.acls import CLUSTER_NAME, AclOperation, ResourceType
from kafkawire.steps import Steps
from kraft.server.security.access_control import AccessControl
from kraft.server.security.audit import AuditedAction, AuditedCaller

_SUFFIX: Final = re.compile(r"(?<=.)-(key|value)\Z")


def action_on(scope: str, operation: AclOperation) -> AuditedAction:
    """`T-key` and `T-value` count as the topic T, and any other subject as the topic of its own name.

    A context counts as the cluster.
    """
    if name := bare(scope):
        return AuditedAction(operation, ResourceType.TOPIC, _SUFFIX.sub("", name))
    return AuditedAction(operation, ResourceType.CLUSTER, CLUSTER_NAME)


class Rights:
    """The rights of one caller."""

    def __init__(self, access: AccessControl, caller: AuditedCaller, shard: RegistryShard) -> None:
        self._access = access
        self._caller = caller
        self._shard = shard

    def require(self, operation: AclOperation, scope: str, change: str | None = None) -> None:
        """Decide and audit. Raises RegistryError. `change` describes a change for the audit log."""
        action = action_on(scope, operation)
        if not self._access.allows(self._caller, action, change):
            needed = f"{operation.name} on {action.resource_type.name} {action.name}"
            raise RegistryError(Code.DENIED, f"{self._caller.principal} needs the permission {needed}.")

    def sees(self, subject: str) -> bool:
        """Whether lists show a subject."""
        access = self._access
        caller = self._caller
        return not access.enabled or access.would_allow(
            caller.principal, caller.address[0], action_on(subject, AclOperation.DESCRIBE)
        )

    def require_version(self, subject: str, number: int) -> Steps[None]:
        """Like `require`, to read a version. The reader of a schema may read what the schema refers to."""
        version = self._shard.version(subject, number)
        through = None if version is None else (yield from self._readable_through(version))
        self.require(AclOperation.DESCRIBE, through or subject)

    def first_readable(self, holders: Iterable[Version]) -> Steps[Version]:
        """The first version of an id that the caller may read. The refusal names no subject."""
        subject = ""
        for version in holders:
            if through := (yield from self._readable_through(version)):
                self.require(AclOperation.DESCRIBE, through)
                return version
            subject = subject or version.subject
            yield
        self._access.allows(self._caller, action_on(subject, AclOperation.DESCRIBE))  # for the audit log
        message = f"{self._caller.principal} needs the permission DESCRIBE on a topic of this schema."
        raise RegistryError(Code.DENIED, message)

    def _readable_through(self, version: Version) -> Steps[str | None]:
        """A subject that the caller sees: the version's own, or one that refers to the version."""
        if self.sees(version.subject):
            return version.subject
        for user in users_of(self._shard, version):
            if self.sees(user.subject):
                return user.subject
            yield
        return None
