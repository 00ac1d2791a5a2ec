"""Commands and the reply for delegation tokens. See also `all_commands`.

No command carries a token's password. A token is found by its `fingerprint`, a hash of the password.
"""

import msgspec

from metadata.records import DelegationTokenRecord


class CreateDelegationToken(msgspec.Struct, frozen=True):
    """Create a token, unless this id exists. Raises POLICY_VIOLATION beyond the limits of tokens.

    A `max_lifetime_ms` of 0 or less asks for the longest life.
    """

    token_id: str
    fingerprint: bytes
    owner: str
    requester: str
    renewers: tuple[str, ...] = ()
    max_lifetime_ms: int = -1
    requester_credentials: tuple[int, ...] = ()
    """The `created_offset` of each SCRAM credential of the requester, as a broker that may lag knows them."""


class RenewDelegationToken(msgspec.Struct, frozen=True):
    """Let a token last for `period_ms` from now; 0 or less asks for the longest period.

    Raises DELEGATION_TOKEN_NOT_FOUND, DELEGATION_TOKEN_EXPIRED and DELEGATION_TOKEN_OWNER_MISMATCH.
    """

    fingerprint: bytes
    principal: str
    period_ms: int


class ExpireDelegationToken(msgspec.Struct, frozen=True):
    """Let a token expire in `period_ms`, or remove it if the period is negative. Raises as a renewal does."""

    fingerprint: bytes
    principal: str
    period_ms: int


class DelegationTokenReply(msgspec.Struct, frozen=True):
    """The token after the change, and the offset of the decision's last record."""

    token: DelegationTokenRecord
    offset: int
