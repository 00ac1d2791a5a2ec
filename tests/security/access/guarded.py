"""Nodes with an authorizer, whose users log in with PLAIN, and requests in exact bytes."""

import base64
import contextlib
import http.client
import json
import re
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import msgspec

from kafkawire.access.acls import CLUSTER_NAME, Acl, AclOperation, PatternType, Permission, ResourceType
from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kafkawire.protocol.security.create_acls import CreateAclsRequest
from kafkawire.protocol.security.delete_acls import DeleteAclsRequest
from kafkawire.records import build_batch
from metadata.configs.acl_keys import STANDARD_AUTHORIZER
from tests.node.protocol.conftest import TIMEOUT, Wire

USERS = ("admin", "stranger", "insider", *(f"user{number}" for number in range(60)))
_PASSWORDS = " ".join(f'user_{name}="secret"' for name in USERS)
SETTINGS = {
    "authorizer.class.name": STANDARD_AUTHORIZER,
    "super.users": "User:admin",
    "listener.security.protocol.map": "PLAINTEXT:SASL_PLAINTEXT",
    "sasl.enabled.mechanisms": "PLAIN",
    "listener.name.plaintext.plain.sasl.jaas.config": (
        f"org.apache.kafka.common.security.plain.PlainLoginModule required {_PASSWORDS};"
    ),
    "offsets.topic.num.partitions": "1",
    "share.coordinator.state.topic.num.partitions": "1",
    "transaction.state.log.num.partitions": "1",
    "group.initial.rebalance.delay.ms": "0",
    "group.consumer.assignment.interval.ms": "0",
}
BATCH = build_batch([(1_700_000_000_000, None, b"value")])

TOPIC_DENIED = ErrorCode.TOPIC_AUTHORIZATION_FAILED
GROUP_DENIED = ErrorCode.GROUP_AUTHORIZATION_FAILED
CLUSTER_DENIED = ErrorCode.CLUSTER_AUTHORIZATION_FAILED
TRANSACTION_DENIED = ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED


def logged_in(address: tuple[str, int], user: str) -> Wire:
    wire = Wire(address)
    try:
        assert wire.call(ApiKey.SASL_HANDSHAKE, 1, mechanism="PLAIN").error_code == 0
        login = wire.call(ApiKey.SASL_AUTHENTICATE, 2, auth_bytes=f"\0{user}\0secret".encode())
        assert login.error_code == 0
    except BaseException:
        wire.close()
        raise
    return wire


def rule(user: str, operation: str, kind: str, name: str = CLUSTER_NAME, permission: str = "ALLOW") -> Acl:
    return Acl(
        ResourceType[kind],
        name,
        PatternType.LITERAL,
        f"User:{user}",
        "*",
        AclOperation[operation],
        Permission[permission],
    )


def create_acls(admin: Wire, *acls: Acl) -> None:
    creations = [CreateAclsRequest.AclCreation(*acl) for acl in acls]
    assert codes_of(admin.call(ApiKey.CREATE_ACLS, 3, creations=creations)) == {0}


def create_topics(admin: Wire, *names: str) -> None:
    topics = [{"name": name, "num_partitions": 1, "replication_factor": 1} for name in names]
    assert codes_of(admin.call(ApiKey.CREATE_TOPICS, 7, topics=topics)) == {0}


def codes_of(message: Any) -> set[int]:
    """All error codes of a response, at any depth."""
    if isinstance(message, list):
        return set().union(*map(codes_of, message))
    if not isinstance(message, msgspec.Struct):
        return set()
    values = msgspec.structs.asdict(message)
    own = {value for name, value in values.items() if name.endswith("error_code")}
    return own | codes_of(list(values.values()))


@dataclass
class GuardedNode:
    """One node, with a super user's connection. Each test takes users that have no ACL yet."""

    address: tuple[str, int]
    node: tuple[str, int]
    log_path: Path
    admin: Wire
    names: Iterator[str] = field(default_factory=lambda: iter(USERS[3:]))
    opened: list[Wire] = field(default_factory=list)

    def connect(self, user: str) -> Wire:
        self.opened.append(logged_in(self.address, user))
        return self.opened[-1]

    def user(self, *grants: tuple[str, ...]) -> tuple[str, Wire]:
        """A new user with these grants, each as the arguments of `rule`."""
        name = next(self.names)
        if grants:
            create_acls(self.admin, *(rule(name, *each) for each in grants))
        return name, self.connect(name)

    def revoke(self, acl: Acl) -> None:
        response = self.admin.call(ApiKey.DELETE_ACLS, 3, filters=[DeleteAclsRequest.DeleteAclsFilter(*acl)])
        assert len(response.filter_results[0].matching_acls) == 1

    def metric(self, series: str) -> float:
        with contextlib.closing(http.client.HTTPConnection(*self.node, timeout=TIMEOUT)) as connection:
            login = base64.b64encode(b"admin:secret").decode()
            connection.request("GET", "/metrics?scope=node", headers={"Authorization": f"Basic {login}"})
            lines = connection.getresponse().read().decode().splitlines()
        return next(float(line.rpartition(" ")[2]) for line in lines if line.startswith(series))

    def events(self, name: str, **values: str) -> list[dict[str, str]]:
        return [each for each in events_in(self.log_path, name) if values.items() <= each.items()]


def events_in(log: Path, name: str) -> list[dict[str, str]]:
    """The values of each line of this event."""
    found = []
    for line in log.read_text(encoding="utf-8").splitlines():
        if line.split()[5:6] == [name]:
            pairs = re.findall(r' (\w+)=("(?:[^"\\]|\\.)*"|\S+)', line)
            found.append({key: json.loads(text) if text[0] == '"' else text for key, text in pairs})
    return found
