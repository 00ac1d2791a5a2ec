"""Applies the records of Kafka's metadata log, from Kafka 3.0 to 4.4.

A record's value has three varints, and then fields in the compact encoding. The varints are the version of
this frame, the record's type, and the record's version. Sources: Kafka's
`metadata/src/main/resources/common/metadata` and `PartitionRegistration.merge`.
"""

from collections.abc import Callable
from functools import partial
from struct import Struct
from typing import Final
from uuid import UUID

from msgspec.structs import replace

from kafkawire.access.acls import Acl
from kafkawire.codec.reader import FieldReader
from kraft.server.takeover.model import KafkaMetadata, KafkaPartition, KafkaTopic
from metadata.records import (
    ClientQuotaRecord,
    ConfigRecord,
    ConfigResourceType,
    QuotaEntityPart,
    ScramMechanism,
    UserScramCredentialRecord,
)

_FRAME_VERSION: Final = 1
_DOUBLE: Final = Struct(">d")
_BEGIN = 23
_END = 24
_ABORT = 25
"""The types that frame a transaction of the controller (KIP-868)."""
_WITHOUT_EFFECT: Final = {0: 4, 1: 0, 7: 0, 8: 0, 16: 0, 17: 3, 20: 0, 27: 0, 29: 0}
"""The highest version of each type about nodes. The new nodes register themselves."""
_CHANGED_LISTS: Final = {
    0: "isr",
    2: "replicas",
    3: "removing",
    4: "adding",
    6: "eligible",
    7: "last_known_eligible",
}
"""The tags of a PartitionChangeRecord's lists."""
_CHANGED_LEADER: Final = 1
_MIGRATING: Final = (1, 2)
"""The states MIGRATION and PRE_MIGRATION of a move from ZooKeeper (KIP-866)."""


class UnknownRecordError(Exception):
    """A record has a frame, type or version of another release of Kafka."""


class MetadataReplay:
    """Kafka's metadata after the records so far."""

    def __init__(self) -> None:
        self._names: dict[UUID, str] = {}
        self._partitions: dict[UUID, dict[int, KafkaPartition]] = {}
        self._configs: dict[tuple[ConfigResourceType, str], dict[str, str]] = {}
        self._acls: dict[bytes, Acl] = {}
        self._users: dict[tuple[str, int], UserScramCredentialRecord] = {}
        self._quotas: dict[tuple[tuple[QuotaEntityPart, ...], str], float] = {}
        self._tokens: set[str] = set()
        self._next_producer_id = 0
        self._features: dict[str, int] = {}
        self._transaction: list[Callable[[], None]] | None = None
        self.is_migrating = False
        self._types: dict[int, tuple[int, Callable[[FieldReader, int], None]]] = {
            2: (0, self._topic),
            3: (2, self._partition),
            4: (0, self._config),
            5: (2, self._partition_change),
            9: (0, self._topic_removal),
            10: (0, self._token),
            11: (0, self._user),
            12: (0, self._feature),
            14: (0, self._quota),
            15: (0, self._producer_ids),
            18: (0, self._acl),
            19: (0, self._acl_removal),
            21: (0, self._migration),
            22: (0, self._user_removal),
            26: (0, self._token_removal),
            28: (0, self._eligible_removal),
        }
        """The highest version and the effect of each type."""

    def apply(self, value: bytes) -> None:
        """Raises UnknownRecordError. A malformed record raises whatever its decoding does."""
        frame, kind, version = value[:3]
        if frame != _FRAME_VERSION:
            raise UnknownRecordError(f"frame version {frame}")
        if kind in (_BEGIN, _END, _ABORT) and version == 0:
            ended = self._transaction
            self._transaction = [] if kind == _BEGIN else None
            if ended and kind == _END:
                for change in ended:
                    change()
        elif kind in self._types and version <= self._types[kind][0]:
            fields = FieldReader(memoryview(value), compact=True, position=3)
            change = partial(self._types[kind][1], fields, version)
            if self._transaction is None:
                change()
            else:
                self._transaction.append(change)
        elif version > _WITHOUT_EFFECT.get(kind, -1):
            raise UnknownRecordError(f"type {kind} and version {version}")

    def result(self, cluster_id: str) -> KafkaMetadata:
        """The metadata without an unfinished transaction, which Kafka's next controller would abort."""
        return KafkaMetadata(
            cluster_id=cluster_id,
            topics=tuple(
                KafkaTopic(name, topic_id, self._partitions[topic_id])
                for topic_id, name in self._names.items()
            ),
            configs=tuple(
                ConfigRecord(*resource, *setting)
                for resource, settings in self._configs.items()
                for setting in settings.items()
            ),
            acls=tuple(self._acls.values()),
            users=tuple(self._users.values()),
            quotas=tuple(ClientQuotaRecord(*key, value) for key, value in self._quotas.items()),
            next_producer_id=self._next_producer_id,
            allows_streams_groups=self._features.get("streams.version", 0) > 0,
            dropped=(f"delegation tokens: {len(self._tokens)}",) if self._tokens else (),
        )

    def _topic(self, fields: FieldReader, _: int) -> None:
        name = fields.string()
        topic_id = UUID(bytes=fields.uuid())
        self._names[topic_id] = name
        self._partitions[topic_id] = {}

    def _topic_removal(self, fields: FieldReader, _: int) -> None:
        topic_id = UUID(bytes=fields.uuid())
        del self._partitions[topic_id]
        self._configs.pop((ConfigResourceType.TOPIC, self._names.pop(topic_id)), None)

    def _partition(self, fields: FieldReader, version: int) -> None:
        number = fields.int32()
        topic_id = UUID(bytes=fields.uuid())
        replicas, isr, removing, adding = (fields.int32s() for _ in range(4))
        leader, leader_epoch, _partition_epoch = (fields.int32() for _ in range(3))
        if version >= 1:
            for _directory in fields.items():
                fields.uuid()
        tags = fields.tags()
        eligible, last_known = (tags[tag].int32s() if tag in tags else () for tag in (1, 2))
        self._partitions[topic_id][number] = KafkaPartition(
            replicas=replicas,
            isr=isr,
            leader=leader,
            leader_epoch=leader_epoch,
            adding=adding,
            removing=removing,
            eligible=eligible,
            last_known_eligible=last_known,
        )

    def _partition_change(self, fields: FieldReader, _: int) -> None:
        number = fields.int32()
        partitions = self._partitions[UUID(bytes=fields.uuid())]
        tags = fields.tags()
        lists = {name: tags[tag].int32s() for tag, name in _CHANGED_LISTS.items() if tag in tags}
        changed = replace(partitions[number], **lists)
        if _CHANGED_LEADER in tags:
            leader = tags[_CHANGED_LEADER].int32()
            changed = replace(changed, leader=leader, leader_epoch=changed.leader_epoch + 1)
        partitions[number] = changed

    def _eligible_removal(self, fields: FieldReader, _: int) -> None:
        name = fields.string()
        for topic_id, partitions in self._partitions.items():
            if name in ("", self._names[topic_id]):
                for number in partitions:
                    partitions[number] = replace(partitions[number], eligible=(), last_known_eligible=())

    def _config(self, fields: FieldReader, _: int) -> None:
        settings = self._configs.setdefault((ConfigResourceType(fields.int8()), fields.string()), {})
        name = fields.string()
        value = fields.nullable_string()
        if value is None:
            settings.pop(name, None)
        else:
            settings[name] = value

    def _user(self, fields: FieldReader, _: int) -> None:
        name = fields.string()
        mechanism = ScramMechanism(fields.int8())
        salt, stored_key, server_key = (bytes(fields.nullable_bytes() or b"") for _ in range(3))
        self._users[name, mechanism] = UserScramCredentialRecord(
            name, mechanism, salt, stored_key, server_key, fields.int32()
        )

    def _user_removal(self, fields: FieldReader, _: int) -> None:
        self._users.pop((fields.string(), fields.int8()), None)

    def _feature(self, fields: FieldReader, _: int) -> None:
        name = fields.string()
        self._features[name] = fields.int16()

    def _quota(self, fields: FieldReader, _: int) -> None:
        parts = []
        for _part in fields.items():
            parts.append(QuotaEntityPart(fields.string(), fields.nullable_string()))
            fields.skip_tags()
        key = tuple(sorted(parts, key=lambda part: part.entity_type)), fields.string()
        (value,) = fields.fields(_DOUBLE)
        is_removed = fields.int8()
        if is_removed:
            self._quotas.pop(key, None)
        else:
            self._quotas[key] = value

    def _producer_ids(self, fields: FieldReader, _: int) -> None:
        _broker = fields.int32()
        _broker_epoch = fields.int64()
        self._next_producer_id = fields.int64()

    def _acl(self, fields: FieldReader, _: int) -> None:
        acl_id = fields.uuid()
        kind = fields.int8()
        name = fields.string()
        pattern = fields.int8()
        entry = fields.string(), fields.string(), fields.int8(), fields.int8()
        try:
            self._acls[acl_id] = Acl.from_codes(kind, name, pattern, *entry)
        except ValueError as error:
            raise UnknownRecordError(f"an ACL in which {error}") from None

    def _acl_removal(self, fields: FieldReader, _: int) -> None:
        self._acls.pop(fields.uuid(), None)

    def _token(self, fields: FieldReader, _: int) -> None:
        _owner = fields.string()
        _requester = fields.string()
        for _renewer in fields.items():
            fields.string()
        _issued = fields.int64()
        _longest = fields.int64()
        _expiry = fields.int64()
        self._tokens.add(fields.string())

    def _token_removal(self, fields: FieldReader, _: int) -> None:
        self._tokens.discard(fields.string())

    def _migration(self, fields: FieldReader, _: int) -> None:
        self.is_migrating = fields.int8() in _MIGRATING
