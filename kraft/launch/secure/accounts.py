"""Gives a running cluster SCRAM users and ACLs, by Kafka's requests. Requests raise KafkaError."""

import hashlib
import secrets
from collections.abc import Collection, Iterable, Mapping
from typing import Any, Final, NamedTuple

from kafkawire.access.acls import ANY, WILDCARD, Acl, AclOperation, PatternType, Permission, ResourceType
from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.protocol.security.alter_user_scram_credentials import AlterUserScramCredentialsRequest
from kafkawire.protocol.security.create_acls import CreateAclsRequest
from kafkawire.protocol.security.delete_acls import DeleteAclsRequest
from kafkawire.protocol.security.describe_acls import DescribeAclsRequest
from kafkawire.protocol.security.describe_user_scram_credentials import DescribeUserScramCredentialsRequest
from kraft.client.cluster import ClusterClient

ITERATIONS: Final = 4100
"""Not a usual count. Brokers list only the count of a credential, which thus reveals a changed password."""

_DIGESTS: Final = {1: "sha256", 2: "sha512"}
"""The digest of each SCRAM mechanism, by Kafka's code."""


def allow(user: str, operation: AclOperation, resource_type: ResourceType, prefix: str = "") -> Acl:
    """The ACL that allows an operation on the resources whose names begin with `prefix`."""
    pattern = PatternType.PREFIXED if prefix else PatternType.LITERAL
    return Acl(
        resource_type=resource_type,
        resource_name=prefix or WILDCARD,
        pattern_type=pattern,
        principal=f"User:{user}",
        host=WILDCARD,
        operation=operation,
        permission=Permission.ALLOW,
    )


class Credential(NamedTuple):
    """A SCRAM credential as brokers list it."""

    user: str
    mechanism: int
    iterations: int


class Accounts(NamedTuple):
    """The users and the ACLs of a cluster."""

    credentials: frozenset[Credential]
    acls: frozenset[Acl]

    def without(self, other: Accounts) -> Accounts:
        """The credentials and ACLs that `other` lacks."""
        return Accounts(self.credentials - other.credentials, self.acls - other.acls)


def accounts_of(users: Iterable[str], acls: Iterable[Acl]) -> Accounts:
    """The accounts in which each user has a credential of both mechanisms."""
    credentials = frozenset(Credential(user, code, ITERATIONS) for user in users for code in _DIGESTS)
    return Accounts(credentials, frozenset(acls))


async def read_accounts(client: ClusterClient, broker: int) -> Accounts:
    """The accounts that one broker knows."""
    request = DescribeUserScramCredentialsRequest(users=None)
    users = await client.call(broker, ApiKey.DESCRIBE_USER_SCRAM_CREDENTIALS, request)
    every_acl = DescribeAclsRequest(
        resource_type_filter=ANY,
        resource_name_filter=None,
        pattern_type_filter=ANY,
        principal_filter=None,
        host_filter=None,
        operation=ANY,
        permission_type=ANY,
    )
    acls = await client.call(broker, ApiKey.DESCRIBE_ACLS, every_acl)
    _check([users, acls])
    return Accounts(
        frozenset(
            Credential(result.user, info.mechanism, info.iterations)
            for result in users.results
            for info in result.credential_infos
        ),
        frozenset(_acl(resource, acl) for resource in acls.resources for acl in resource.acls),
    )


def _acl(resource: Any, entry: Any) -> Acl:
    return Acl(
        resource_type=ResourceType(resource.resource_type),
        resource_name=resource.resource_name,
        pattern_type=PatternType(resource.pattern_type),
        principal=entry.principal,
        host=entry.host,
        operation=AclOperation(entry.operation),
        permission=Permission(entry.permission_type),
    )


async def add_accounts(
    client: ClusterClient, broker: int, accounts: Accounts, passwords: Mapping[str, str]
) -> None:
    """Create ACLs, then create or replace credentials."""
    if accounts.acls:
        creations = [CreateAclsRequest.AclCreation(*acl) for acl in sorted(accounts.acls)]
        _check((await client.call(broker, ApiKey.CREATE_ACLS, CreateAclsRequest(creations))).results)
    for credentials in _by_mechanism(accounts.credentials):
        upsertions = [_upsertion(credential, passwords[credential.user]) for credential in credentials]
        await _alter_users(client, broker, AlterUserScramCredentialsRequest(upsertions=upsertions))


async def remove_accounts(client: ClusterClient, broker: int, accounts: Accounts) -> None:
    """Delete ACLs and credentials."""
    if accounts.acls:
        filters = [DeleteAclsRequest.DeleteAclsFilter(*acl) for acl in accounts.acls]
        _check((await client.call(broker, ApiKey.DELETE_ACLS, DeleteAclsRequest(filters))).filter_results)
    deletion = AlterUserScramCredentialsRequest.ScramCredentialDeletion
    for credentials in _by_mechanism(accounts.credentials):
        deletions = [deletion(credential.user, credential.mechanism) for credential in credentials]
        await _alter_users(client, broker, AlterUserScramCredentialsRequest(deletions=deletions))


def _by_mechanism(credentials: Collection[Credential]) -> list[list[Credential]]:
    """Kafka accepts only one change of a user in a request."""
    groups = ([credential for credential in credentials if credential.mechanism == code] for code in _DIGESTS)
    return [group for group in groups if group]


def _upsertion(
    credential: Credential, password: str
) -> AlterUserScramCredentialsRequest.ScramCredentialUpsertion:
    salt = secrets.token_bytes(32)
    salted = hashlib.pbkdf2_hmac(
        _DIGESTS[credential.mechanism], password.encode(), salt, credential.iterations
    )
    return AlterUserScramCredentialsRequest.ScramCredentialUpsertion(*credential, salt, salted)


async def _alter_users(client: ClusterClient, broker: int, request: AlterUserScramCredentialsRequest) -> None:
    _check((await client.call(broker, ApiKey.ALTER_USER_SCRAM_CREDENTIALS, request)).results)


def _check(results: Iterable[Any]) -> None:
    for result in results:
        if result.error_code:
            raise KafkaError(ErrorCode(result.error_code), result.error_message or "")
