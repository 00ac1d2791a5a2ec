"""Interprets the znodes in which Kafka 2.8 to 3.9 keeps its metadata. Kafka's `ZkData.scala` defines them."""

import base64
import contextlib
from collections.abc import Iterator, Mapping
from enum import IntEnum
from typing import Final, Literal
from urllib.parse import unquote_plus
from uuid import UUID

import msgspec

from kafkawire.access.acls import Acl, AclOperation, PatternType, Permission, ResourceType
from kraft.server.takeover.model import KafkaMetadata, KafkaPartition, KafkaTopic, TakeoverError
from metadata.records import (
    CLUSTER_DEFAULT,
    NO_LEADER,
    ClientQuotaRecord,
    ConfigRecord,
    ConfigResourceType,
    QuotaEntityPart,
    ScramMechanism,
    UserScramCredentialRecord,
)

_ACL_ROOTS: Final = {"/kafka-acl": PatternType.LITERAL, "/kafka-acl-extended/prefixed": PatternType.PREFIXED}
_QUOTA_TYPES: Final = {"users": "user", "clients": "client-id", "ips": "ip"}
"""The type of quota entity for each folder of `/config`."""
ROOTS: Final = (
    "/brokers/ids",  # comes first: if no broker runs by now, the other znodes no longer change
    "/cluster/id",
    "/migration",
    "/brokers/topics",
    "/admin/delete_topics",
    "/admin/reassign_partitions",
    "/config/topics",
    "/config/brokers",
    *(f"/config/{folder}" for folder in _QUOTA_TYPES),
    *_ACL_ROOTS,
    "/latest_producer_id_block",
    "/delegation_token/tokens",
)
"""The trees that `metadata_of` needs, in the order in which to read them."""

_DEFAULT_ENTITY: Final = "<default>"
_ENCRYPTED: Final = "encryptedPassword:"
"""A part of each value that Kafka has encrypted with its `password.encoder.secret`."""


class _Cluster(msgspec.Struct):
    id: str


class _Assignment(msgspec.Struct):
    partitions: dict[int, tuple[int, ...]]
    version: Literal[1, 2, 3] = 1
    topic_id: str | None = None
    adding_replicas: dict[int, tuple[int, ...]] = {}
    removing_replicas: dict[int, tuple[int, ...]] = {}


class _Leadership(msgspec.Struct):
    leader: int
    leader_epoch: int
    isr: tuple[int, ...]
    version: Literal[1] = 1


class _Settings(msgspec.Struct):
    config: dict[str, str]
    version: Literal[1] = 1


class _AclEntry(msgspec.Struct, rename="camel"):
    principal: str
    host: str
    operation: str
    permission_type: str


class _Acls(msgspec.Struct):
    acls: list[_AclEntry]
    version: Literal[1] = 1


class _ProducerIdBlock(msgspec.Struct):
    block_end: str
    version: Literal[1] = 1


class _Tree:
    """Copied znodes. Any that cannot be understood raises TakeoverError, so nothing is lost unnoticed."""

    def __init__(self, znodes: Mapping[str, bytes], connect: str) -> None:
        self._znodes = znodes
        self._connect = connect

    def below(self, root: str) -> list[str]:
        """The paths of all descendants of `root`, relative to `root`."""
        return sorted(path[len(root) + 1 :] for path in self._znodes if path.startswith(f"{root}/"))

    def read[T](self, path: str, shape: type[T]) -> T | None:
        """The JSON of a znode. None if the znode is absent or empty, as a mere parent is."""
        data = self._znodes.get(path)
        with self.interpreting(path):
            return msgspec.json.decode(data, type=shape) if data else None

    def settings(self, path: str) -> dict[str, str]:
        stored = self.read(path, _Settings)
        return {} if stored is None else stored.config

    @contextlib.contextmanager
    def interpreting(self, path: str) -> Iterator[None]:
        try:
            yield
        except (msgspec.DecodeError, ValueError, KeyError) as error:
            raise TakeoverError(
                f"the znode {path} of the ZooKeeper at {self._connect} has an unknown format ({error}). "
                "Correct it with Kafka's tools, or move the cluster with a mirror instead."
            ) from None


def metadata_of(znodes: Mapping[str, bytes], connect: str) -> KafkaMetadata:
    """Interpret the trees of `ROOTS`, which came from the ZooKeeper at `connect`. Raises TakeoverError."""
    tree = _Tree(znodes, connect)
    cluster = tree.read("/cluster/id", _Cluster)
    if cluster is None:
        raise TakeoverError(
            f"the ZooKeeper at {connect} has no Kafka cluster. Give it its former data, and set "
            "zookeeper.connect to Kafka's value, with the path after the port if Kafka had one."
        )
    if "/migration" in znodes:
        raise TakeoverError(
            f"the ZooKeeper at {connect} may be out of date, because a migration to KRaft has begun. Finish "
            "the migration with Kafka, or revert it and delete the znode /migration."
        )
    deleted = set(tree.below("/admin/delete_topics"))
    names = [name for name in tree.below("/brokers/topics") if "/" not in name and name not in deleted]
    topic_configs = [
        ConfigRecord(ConfigResourceType.TOPIC, name, key, value)
        for name in names
        for key, value in tree.settings(f"/config/topics/{name}").items()
    ]
    broker_configs, encrypted = _broker_configs(tree)
    dropped = [f"the topic {name}, which Kafka was deleting" for name in sorted(deleted)]
    dropped += encrypted
    if "/admin/reassign_partitions" in znodes:
        dropped.append("those reassignments of the znode /admin/reassign_partitions that have not begun")
    if tokens := len(tree.below("/delegation_token/tokens")):
        dropped.append(f"{tokens} delegation token{'' if tokens == 1 else 's'}")
    with tree.interpreting("/brokers/ids"):
        running_brokers = tuple(sorted(map(int, tree.below("/brokers/ids"))))
    return KafkaMetadata(
        cluster.id,
        topics=tuple(_topic(tree, name) for name in names),
        configs=(*topic_configs, *broker_configs),
        acls=tuple(dict.fromkeys(_acls(tree))),
        users=tuple(_users(tree)),
        quotas=tuple(_quotas(tree)),
        next_producer_id=_next_producer_id(tree),
        running_brokers=running_brokers,
        dropped=tuple(dropped),
    )


def _topic(tree: _Tree, name: str) -> KafkaTopic:
    path = f"/brokers/topics/{name}"
    assignment = tree.read(path, _Assignment)
    with tree.interpreting(path):
        if assignment is None:
            raise ValueError("it is empty")
        encoded_id = assignment.topic_id
        topic_id = None if encoded_id is None else UUID(bytes=base64.urlsafe_b64decode(f"{encoded_id}=="))
    partitions = {}
    for number, replicas in sorted(assignment.partitions.items()):
        state = tree.read(f"{path}/partitions/{number}/state", _Leadership) or _Leadership(NO_LEADER, 0, ())
        partitions[number] = KafkaPartition(
            replicas,
            state.isr,
            max(state.leader, NO_LEADER),  # Kafka also uses -2
            state.leader_epoch,
            adding=assignment.adding_replicas.get(number, ()),
            removing=assignment.removing_replicas.get(number, ()),
        )
    return KafkaTopic(name, topic_id, partitions)


def _broker_configs(tree: _Tree) -> tuple[list[ConfigRecord], list[str]]:
    """The readable settings of brokers, and a phrase for each encrypted setting."""
    configs = []
    encrypted = []
    for name in tree.below("/config/brokers"):
        is_default = name == _DEFAULT_ENTITY
        for key, value in tree.settings(f"/config/brokers/{name}").items():
            if _ENCRYPTED in value:
                owner = "all brokers" if is_default else f"broker {name}"
                encrypted.append(f"the setting {key} of {owner}, which Kafka has encrypted")
            else:
                resource = CLUSTER_DEFAULT if is_default else name
                configs.append(ConfigRecord(ConfigResourceType.BROKER, resource, key, value))
    return configs, encrypted


def _is_credential(key: str) -> bool:
    """Tells a user's SCRAM credentials from the user's quotas, which share one znode."""
    return key.startswith("SCRAM-")


def _users(tree: _Tree) -> Iterator[UserScramCredentialRecord]:
    for name in tree.below("/config/users"):
        path = f"/config/users/{name}"
        for key, text in tree.settings(path).items():
            if not _is_credential(key):
                continue
            with tree.interpreting(path):
                fields = dict(field.split("=", 1) for field in text.split(","))
                salt, stored_key, server_key = (
                    base64.b64decode(fields[field], validate=True)
                    for field in ("salt", "stored_key", "server_key")
                )
                mechanism = ScramMechanism.of(key)
                iterations = int(fields["iterations"])
            yield UserScramCredentialRecord(
                unquote_plus(name), mechanism, salt, stored_key, server_key, iterations
            )


def _quotas(tree: _Tree) -> Iterator[ClientQuotaRecord]:
    """A path alternates between types and URL-encoded names, as in `users/ann/clients/<default>`."""
    for folder in _QUOTA_TYPES:
        for below in tree.below(f"/config/{folder}"):
            path = f"/config/{folder}/{below}"
            steps = [folder, *below.split("/")]
            for key, text in tree.settings(path).items():
                if _is_credential(key):
                    continue
                with tree.interpreting(path):
                    entity = sorted(
                        QuotaEntityPart(
                            _QUOTA_TYPES[kind], None if name == _DEFAULT_ENTITY else unquote_plus(name)
                        )
                        for kind, name in zip(steps[::2], steps[1::2], strict=True)
                    )
                    value = float(text)
                yield ClientQuotaRecord(tuple(entity), key, value)


def _acls(tree: _Tree) -> Iterator[Acl]:
    """A path has the resource's type, and then its name, which may contain slashes."""
    for root, pattern in _ACL_ROOTS.items():
        for below in tree.below(root):
            path = f"{root}/{below}"
            (kind, _, name) = below.partition("/")
            stored = tree.read(path, _Acls)
            if stored is not None:
                for entry in stored.acls:
                    with tree.interpreting(path):
                        resource_type = _code(ResourceType, kind)
                        operation = _code(AclOperation, entry.operation)
                        permission = _code(Permission, entry.permission_type)
                    yield Acl(
                        resource_type=resource_type,
                        resource_name=name,
                        pattern_type=pattern,
                        principal=entry.principal,
                        host=entry.host,
                        operation=operation,
                        permission=permission,
                    )


def _code[Code: IntEnum](codes: type[Code], word: str) -> Code:
    """The code for a word such as `DescribeConfigs`. Raises KeyError."""
    return {code.name.replace("_", ""): code for code in codes}[word.upper()]


def _next_producer_id(tree: _Tree) -> int:
    path = "/latest_producer_id_block"
    block = tree.read(path, _ProducerIdBlock)
    with tree.interpreting(path):
        return 0 if block is None else int(block.block_end) + 1
