"""Lists, sets and deletes SCRAM credentials (KIP-554). A password is salted before it is sent."""

import hashlib
import secrets
from collections.abc import Sequence
from typing import Final, NamedTuple

import msgspec

from kafkawire.apis import ApiKey
from kafkawire.protocol.security.alter_user_scram_credentials import (
    AlterUserScramCredentialsRequest,
    AlterUserScramCredentialsResponse,
)
from kafkawire.protocol.security.describe_user_scram_credentials import (
    DescribeUserScramCredentialsRequest,
    DescribeUserScramCredentialsResponse,
)
from kraft.admin.operations.access.acls import list_acls
from kraft.admin.operations.access.misread_names import misread_user
from kraft.admin.operations.errors import FailureKind, OperationError, check, invalid, not_found
from kraft.admin.operations.name_patterns import is_pattern
from kraft.admin.operations.requests import ask_any, ask_controller, wait_until_visible
from kraft.admin.operations.target import Target


class _Mechanism(NamedTuple):
    code: int
    digest: str


DEFAULT_MECHANISM: Final = "SCRAM-SHA-512"
_MECHANISMS: Final = {"SCRAM-SHA-256": _Mechanism(1, "sha256"), DEFAULT_MECHANISM: _Mechanism(2, "sha512")}
ITERATIONS: Final = range(4096, 16384 + 1)
_SALT_BYTES: Final = 32
_ALL_USERS: Final = DescribeUserScramCredentialsRequest(users=[])
"""Null means all users too, but Apache Kafka sends no response when it denies that request."""


class UserCredential(msgspec.Struct, frozen=True, order=True):
    """A user's credential for one mechanism. Brokers never return the secret parts."""

    user: str
    mechanism: str
    iterations: int


async def list_credentials(target: Target) -> tuple[UserCredential, ...]:
    """The credentials of all users, sorted."""
    response = await ask_any(
        target, ApiKey.DESCRIBE_USER_SCRAM_CREDENTIALS, _ALL_USERS, DescribeUserScramCredentialsResponse
    )
    check(response.error_code, response.error_message, needs="DESCRIBE")
    return tuple(sorted(_credentials(response)))


class PasswordPlan(msgspec.Struct, frozen=True):
    """The credentials that get a new password, and the user's credentials that keep their password.

    `inherited_acls` counts the ACLs that name a new user already, such as those of a deleted user.
    """

    changed: tuple[UserCredential, ...]
    kept: tuple[UserCredential, ...]
    replaces_password: bool = False
    inherited_acls: int = 0


async def plan_password(
    target: Target, user: str, mechanisms: Sequence[str] = (), iterations: int | None = None
) -> PasswordPlan:
    """Preview a new password.

    Without `mechanisms`, all credentials of the user change, and a new user gets DEFAULT_MECHANISM.
    """
    if not user:
        raise invalid("the user's name is empty", "Name a user.")
    if iterations is not None and iterations not in ITERATIONS:
        raise invalid(
            f"Kafka refuses {iterations} iterations", f"Choose from {ITERATIONS[0]} to {ITERATIONS[-1]}."
        )
    existing = {
        credential.mechanism: credential.iterations
        for credential in await list_credentials(target)
        if credential.user == user
    }
    if not existing:
        _check_new_name(user)
    chosen = parse_mechanisms(mechanisms) or list(existing) or [DEFAULT_MECHANISM]
    return PasswordPlan(
        tuple(UserCredential(user, name, iterations or existing.get(name, ITERATIONS[0])) for name in chosen),
        tuple(UserCredential(user, name, count) for name, count in existing.items() if name not in chosen),
        replaces_password=any(name in existing for name in chosen),
        inherited_acls=0 if existing else await _count_acls(target, user),
    )


async def _count_acls(target: Target, user: str) -> int:
    try:
        acls = await list_acls(target)
    except OperationError as error:
        if error.kind is not FailureKind.UNSUPPORTED:
            raise
        return 0  # the cluster has no authorizer
    return sum(acl.principal == f"User:{user}" for acl in acls)


def _check_new_name(user: str) -> None:
    if is_pattern(user):
        raise invalid(f"{user!r} would be a literal user name, not a pattern", "Name one user.")
    if misreading := misread_user(user, "Name one user."):
        raise invalid(*misreading)


async def set_credential(target: Target, credential: UserCredential, password: str) -> None:
    """Create or replace a credential. Kafka accepts only one change of a user in a request."""
    (code, digest) = _MECHANISMS[credential.mechanism]
    salt = secrets.token_bytes(_SALT_BYTES)
    salted = hashlib.pbkdf2_hmac(digest, password.encode(), salt, credential.iterations)
    upsertion = AlterUserScramCredentialsRequest.ScramCredentialUpsertion(
        credential.user, code, credential.iterations, salt, salted
    )
    await _alter(target, AlterUserScramCredentialsRequest(upsertions=[upsertion]), credential)


async def plan_user_deletion(
    target: Target, user: str, mechanisms: Sequence[str] = ()
) -> tuple[UserCredential, ...]:
    """The credentials to delete: those of `mechanisms`, or else all credentials of the user."""
    chosen = parse_mechanisms(mechanisms)
    credentials = await list_credentials(target)
    existing = {credential.mechanism: credential for credential in credentials if credential.user == user}
    if not existing:
        raise not_found("user", user, (credential.user for credential in credentials))
    for name in chosen:
        if name not in existing:
            reason = f"user {user!r} has no {name} credential"
            raise OperationError(FailureKind.NOT_FOUND, reason, "See `kraft users list`.")
    return tuple(existing[name] for name in chosen or existing)


async def delete_credential(target: Target, credential: UserCredential) -> None:
    """Delete a credential. On Apache Kafka, open connections stay logged in."""
    code = _MECHANISMS[credential.mechanism].code
    deletion = AlterUserScramCredentialsRequest.ScramCredentialDeletion(credential.user, code)
    await _alter(target, AlterUserScramCredentialsRequest(deletions=[deletion]), credential)


def parse_mechanisms(texts: Sequence[str]) -> list[str]:
    """The names of mechanisms in upper case, sorted. Raises OperationError."""
    for text in texts:
        if text.upper() not in _MECHANISMS:
            raise invalid(f"{text!r} is not a SCRAM mechanism", f"Choose {' or '.join(_MECHANISMS)}.")
    return sorted({text.upper() for text in texts})


async def _alter(
    target: Target, request: AlterUserScramCredentialsRequest, credential: UserCredential
) -> None:
    response = await ask_controller(
        target,
        ApiKey.ALTER_USER_SCRAM_CREDENTIALS,
        request,
        AlterUserScramCredentialsResponse,
        codes=lambda got: (result.error_code for result in got.results),
    )
    for result in response.results:
        check(result.error_code, result.error_message, needs="ALTER")
    await wait_until_visible(
        target,
        ApiKey.DESCRIBE_USER_SCRAM_CREDENTIALS,
        _ALL_USERS,
        DescribeUserScramCredentialsResponse,
        lambda got: (credential in _credentials(got)) == bool(request.upsertions),
    )


def _credentials(response: DescribeUserScramCredentialsResponse) -> list[UserCredential]:
    names = {mechanism.code: name for name, mechanism in _MECHANISMS.items()}
    return [
        UserCredential(result.user, names[info.mechanism], info.iterations)
        for result in response.results
        for info in result.credential_infos
        if info.mechanism in names
    ]
