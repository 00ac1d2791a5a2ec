"""Commands and replies for ACLs. See also `all_commands`.

A reply's `offset` is the decision's last record. A broker obeys the change once it has applied that offset.
"""

from typing import NamedTuple

import msgspec

from kafkawire.access.acls import Acl, AclFilter
from kafkawire.errors import ErrorCode


class AclCreation(NamedTuple):
    """An ACL as a client has sent it. Its codes may be unknown."""

    resource_type: int
    resource_name: str
    pattern_type: int
    principal: str
    host: str
    operation: int
    permission: int


class CreateAcls(msgspec.Struct, frozen=True):
    """Create ACLs, independently of each other. An ACL that exists is no error."""

    creations: tuple[AclCreation, ...]


class DeleteAcls(msgspec.Struct, frozen=True):
    """Delete the ACLs that match any of the filters."""

    filters: tuple[AclFilter, ...]


class AclResult(msgspec.Struct, frozen=True):
    """The result of one creation, or of one filter with the ACLs that it has deleted."""

    error_code: ErrorCode = ErrorCode.NONE
    error_message: str | None = None
    deleted: tuple[Acl, ...] = ()


class AclsReply(msgspec.Struct, frozen=True):
    """One result for each creation or filter, in the order of the command."""

    results: tuple[AclResult, ...]
    offset: int = -1
