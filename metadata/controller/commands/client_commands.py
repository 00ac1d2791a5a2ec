"""Commands and replies for quotas (KIP-546) and SCRAM credentials (KIP-554). See also `all_commands`.

A reply's `offset` is the decision's last record, or -1. A broker shows the change once it has applied that
offset.
"""

from typing import NamedTuple

import msgspec

from kafkawire.errors import ErrorCode
from metadata.records import QuotaEntityPart


class QuotaOp(NamedTuple):
    """One quota of an entity; value None removes it."""

    key: str
    value: float | None


class QuotaAlteration(NamedTuple):
    """The quota changes for one entity."""

    entity: tuple[QuotaEntityPart, ...]
    ops: tuple[QuotaOp, ...]


class AlterClientQuotas(msgspec.Struct, frozen=True):
    """Change quotas, independently for each entity."""

    entries: tuple[QuotaAlteration, ...]
    validate_only: bool = False


class QuotaResult(msgspec.Struct, frozen=True):
    """The result for one entity."""

    entity: tuple[QuotaEntityPart, ...]
    error_code: ErrorCode = ErrorCode.NONE
    error_message: str | None = None


class AlterClientQuotasReply(msgspec.Struct, frozen=True):
    """One result per entry, in the order of the command."""

    entries: tuple[QuotaResult, ...]
    offset: int = -1


class ScramDeletion(NamedTuple):
    """A credential to remove. `mechanism` may be an unknown number."""

    user: str
    mechanism: int


class ScramUpsertion(NamedTuple):
    """A credential to set. The password was salted by the client."""

    user: str
    mechanism: int
    iterations: int
    salt: bytes
    salted_password: bytes


class AlterUserScramCredentials(msgspec.Struct, frozen=True):
    """Change credentials, independently for each user. A user may appear only once."""

    deletions: tuple[ScramDeletion, ...] = ()
    upsertions: tuple[ScramUpsertion, ...] = ()


class ScramResult(msgspec.Struct, frozen=True):
    """The result for one user."""

    user: str
    error_code: ErrorCode = ErrorCode.NONE
    error_message: str | None = None


class AlterUserScramCredentialsReply(msgspec.Struct, frozen=True):
    """One result per user."""

    users: tuple[ScramResult, ...]
    offset: int = -1
