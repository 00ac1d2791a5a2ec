"""The actions that one connection was allowed, so that frequent requests need no new decision."""

from collections.abc import Hashable
from typing import Final

from kafkawire.codec.primitives import TopicRef

MAX_GRANTS: Final = 2048
"""Size at which a connection's grants are forgotten."""
MAX_NAME_LENGTH: Final = 255
"""Characters of the longest name that is remembered. Every legal topic name is shorter."""


class Grants(set[Hashable]):
    """Allowed actions. They hold only while the ACLs and the principal are these very objects."""

    __slots__ = ("acls", "principal", "written")

    def __init__(self) -> None:
        self.acls: object = None
        self.principal = ""
        self.written: set[TopicRef] = set()
        """The topics among the actions that allow WRITE. Every produced batch looks here, without a key."""

    def remember(self, key: Hashable, name: str, acls: object, principal: str) -> None:
        """Add an action on the resource `name`, which `acls` allow to `principal`."""
        if acls is not self.acls or principal is not self.principal or len(self) >= MAX_GRANTS:
            self.clear()
            self.written.clear()
            self.acls = acls
            self.principal = principal
        if len(name) <= MAX_NAME_LENGTH:
            self.add(key)
