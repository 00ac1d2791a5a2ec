"""The interfaces by which a security layer gives the console its users and their permissions."""

from collections.abc import Mapping
from typing import Final, Literal, Protocol

import msgspec

from kafkawire.access.acls import CLUSTER_NAME, AclOperation

GuardedResource = Literal["CLUSTER", "TOPIC", "GROUP", "TRANSACTIONAL_ID"]

EVERY: Final = "*"
"""The name that stands for all resources of a type."""


class ConsoleUser(msgspec.Struct, frozen=True):
    """A principal such as `User:alice`, and the IP address from which the principal calls."""

    principal: str
    host: str


class ResourceAction(msgspec.Struct, frozen=True):
    """An operation on a resource, as in Kafka's ACLs. In a route, `{topic}` names an argument."""

    operation: AclOperation
    resource_type: GuardedResource
    name: str = CLUSTER_NAME

    def __str__(self) -> str:
        return f"{self.operation.name} on {self.resource_type} {self.name}"


class ConsoleAuthenticator(Protocol):
    """Finds the user of a request. `challenge` is the WWW-Authenticate header of a refusal."""

    challenge: str

    async def authenticate(self, headers: Mapping[str, str]) -> str | None:
        """The principal, or None if the credentials are missing or wrong."""


class ConsoleAuthorizer(Protocol):
    """Decides on actions. The name EVERY asks whether all resources of the type allow the operation."""

    def allows(self, user: ConsoleUser, action: ResourceAction) -> bool:
        """Decide from memory, since a list asks about each row. As in Kafka, READ should imply DESCRIBE."""
