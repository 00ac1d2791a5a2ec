"""Creates, as the super user, the resources that one principal's requests name."""

import time
import uuid
from dataclasses import dataclass, field
from typing import Any

from interop.security.acls import Kind
from interop.security.matrix.principals import SPARES, Principal
from interop.security.wire import Connection, Fields
from kafkawire.apis import ApiKey
from kafkawire.batches.builder import build_batch

UNKNOWN_ID = uuid.UUID(int=0xABCDEF)
BOTH = ("own", "foreign")

_SPARE = tuple(f"{side}-spare{number}" for side in BOTH for number in SPARES)
_MEMBERS = {"own-live": ("own",), "own-wide": BOTH, "foreign-live": ("own",)}
"""The consumer groups with a member, and the topics that the member reads."""
_RENEWABLE = "foreign-renewable"
_TRANSACTION_MS = 900_000


@dataclass(slots=True)
class Stage:
    """One principal's resources by role. `version` and `turn` describe the request that is being built."""

    principal: Principal
    ids: dict[str, uuid.UUID] = field(default_factory=dict)
    producers: dict[str, Fields] = field(default_factory=dict)
    tokens: dict[str, bytes] = field(default_factory=dict)
    version: int = 0
    turn: int = 1
    """Counts a probe's versions from 1, so that each version can use up another spare."""

    def topic(self, role: str = "own") -> str:
        """A topic's name."""
        return self.principal.resource(Kind.TOPIC, role)

    def group(self, role: str = "own") -> str:
        """A group's id."""
        return self.principal.resource(Kind.GROUP, role)

    def transaction(self, role: str = "own") -> str:
        """A transactional id."""
        return self.principal.resource(Kind.TRANSACTION, role)

    def user(self, role: str = "own") -> str:
        """The name of a user who never logs in."""
        return self.principal.resource(Kind.USER, role)

    def token_owners(self) -> dict[str, str]:
        """The owners of delegation tokens, by role. The principal may renew `foreign-renewable`."""
        return {"own-self": self.principal.name} | {role: self.user(role) for role in (*BOTH, _RENEWABLE)}

    def topic_id(self, role: str) -> uuid.UUID:
        """A topic's id. A missing topic has an id that the server does not know."""
        return self.ids.get(role, UNKNOWN_ID)

    def label(self, name: str | uuid.UUID) -> str:
        """The role of a name or topic id in a response. Other principals' resources are `others`."""
        if isinstance(name, uuid.UUID):
            roles = {known: role for role, known in self.ids.items()} | {UNKNOWN_ID: "unknown"}
            return roles.get(name, "others")
        if name == self.principal.name:
            return "own-self"
        if name.startswith(f"{self.principal.name}."):
            return name.rpartition(".")[2]
        return "others" if name.count(".") == 2 or name.startswith("__") else name


def batch(**producer: Any) -> bytes:
    """A batch of one record."""
    return build_batch([(int(time.time() * 1000), None, b"value")], **producer)


def token_for(owner: str) -> Fields:
    """A CreateDelegationToken request."""
    return {"owner_principal_type": "User", "owner_principal_name": owner}


async def prepare(root: Connection, principal: Principal) -> Stage:
    """Create the principal's ACLs and resources. Raises SetupError."""
    stage = Stage(principal)
    if acls := list(principal.acls()):
        await root.achieve(ApiKey.CREATE_ACLS, {"creations": acls})
    for role, owner in stage.token_owners().items():
        renewers = (
            [{"principal_type": "User", "principal_name": principal.name}] if role == _RENEWABLE else []
        )
        token = await root.achieve(ApiKey.CREATE_DELEGATION_TOKEN, {**token_for(owner), "renewers": renewers})
        stage.tokens[role] = token.hmac
    ids = await root.create_topics([stage.topic(role) for role in (*BOTH, *_SPARE)])
    stage.ids = {stage.label(name): topic_id for name, topic_id in ids.items()}
    for role in BOTH:
        data = [{"topic_id": stage.ids[role], "partition_data": [{"records": batch()}]}]
        await root.achieve(ApiKey.PRODUCE, {"acks": -1, "timeout_ms": 30_000, "topic_data": data})
    await _prepare_groups(root, stage)
    await _prepare_transactions(root, stage)
    return stage


async def _prepare_groups(root: Connection, stage: Stage) -> None:
    await root.achieve(ApiKey.FIND_COORDINATOR, {"coordinator_keys": [stage.group()]})
    offsets = [{"topic_id": stage.ids[role], "partitions": [{"committed_offset": 1}]} for role in BOTH]
    for role in (*BOTH, *_SPARE):
        await root.achieve(ApiKey.OFFSET_COMMIT, {"group_id": stage.group(role), "topics": offsets})
    for role, topics in _MEMBERS.items():
        join = joining(stage, role, subscribed_topic_names=[stage.topic(each) for each in topics])
        await root.until(
            ApiKey.CONSUMER_GROUP_HEARTBEAT,
            join,
            lambda got: got.assignment and got.assignment.topic_partitions,
        )
    starts = [{"topic_name": stage.topic(role), "partitions": [{"start_offset": 0}]} for role in BOTH]
    queue = {"group_id": stage.group("own-tasks"), "topics": starts}
    await root.achieve(ApiKey.ALTER_SHARE_GROUP_OFFSETS, queue)


def joining(stage: Stage, role: str, **subscription: Any) -> Fields:
    """The first heartbeat of a member of a consumer group."""
    member = {"member_id": "member", "rebalance_timeout_ms": 600_000, "topic_partitions": []}
    return {"group_id": stage.group(role), **member, **subscription}


async def _prepare_transactions(root: Connection, stage: Stage) -> None:
    """Begin transactions that hold both topics and the offsets of a group."""
    await root.achieve(ApiKey.FIND_COORDINATOR, {"key_type": 1, "coordinator_keys": [stage.transaction()]})
    for role in (*BOTH, "own-spare1", "own-spare2"):
        named = {"transactional_id": stage.transaction(role)}
        got = await root.achieve(
            ApiKey.INIT_PRODUCER_ID, {**named, "transaction_timeout_ms": _TRANSACTION_MS}
        )
        stage.producers[role] = {
            **named,
            "producer_id": got.producer_id,
            "producer_epoch": got.producer_epoch,
        }
        await root.achieve(ApiKey.ADD_PARTITIONS_TO_TXN, adding(stage, role, *BOTH))
    await root.achieve(ApiKey.ADD_OFFSETS_TO_TXN, {**stage.producers["own"], "group_id": stage.group()})


def adding(stage: Stage, role: str, *topics: str) -> Fields:
    """An AddPartitionsToTxn request."""
    fields = {
        **stage.producers[role],
        "topics": [{"name": stage.topic(each), "partitions": [0]} for each in topics],
    }
    return {f"v3_and_below_{name}": value for name, value in fields.items()}
