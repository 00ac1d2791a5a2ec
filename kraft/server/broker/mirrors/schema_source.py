"""Finds and reads the log of the source's registry. Everything raises SourceError."""

from typing import Final, NamedTuple

import msgspec

from coordinator.schemas.formats import Kind, VersionValue, parse_key
from coordinator.schemas.names import context_of
from coordinator.schemas.values import Config, StoredSchema
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.private.mirrors import ProblemKind
from kafkawire.private.registry_import import PutVersion
from kraft.client.cluster import describe_topics
from kraft.schemas.moving.schemas_topic import USUAL_TOPIC, SchemasTopic
from kraft.schemas.moving.snapshot import Snapshot
from kraft.server.broker.base import BrokerBase
from kraft.server.broker.mirrors.source import SourceCluster, SourceError, check
from kraft.server.broker.mirrors.source_log import SourceLog
from metadata.image import SCHEMAS

_LIMIT: Final = "schema.registry.max.bytes"


class RegistryLog(NamedTuple):
    """A log of the source. Another topic id or leader may have other records, and is read anew."""

    topic: str
    topic_id: bytes
    leader_epoch: int


async def find_registry_log(source: SourceCluster, named: str) -> RegistryLog | None:
    """The log of `MirrorSettings.schemas_topic`. None for a kraft-node whose registry is still unused."""
    is_kraft_node = not named and await source.has_registry()
    for name in (SCHEMAS, USUAL_TOPIC) if is_kraft_node else (named or USUAL_TOPIC,):
        response = await source.metadata([name])
        for topic in describe_topics(response):
            if len(topic.partitions) != 1:
                raise SourceError(
                    ProblemKind.SCHEMAS,
                    f"{name} has several partitions, so it is not a schema registry's topic",
                )
            return RegistryLog(name, topic.topic_id, topic.partitions[0].leader_epoch)
        for answer in response.topics:
            if answer.error_code != ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
                check(answer.error_code, f"the registry's topic {name}")
    if not is_kraft_node:
        raise SourceError(ProblemKind.SCHEMAS, f"the source has no topic {name}: pass --schemas-topic")
    return None


class _OwnTopic:
    """Like `SchemasTopic`, for the records of `coordinator.schemas.formats`."""

    def __init__(self) -> None:
        self.snapshot = Snapshot()
        self._schemas: dict[tuple[str, int], StoredSchema] = {}
        self._problem = ""

    def take(self, offset: int, key: bytes | None, value: bytes | None) -> None:
        try:
            self._apply(*parse_key(key or b""), value)
        except ValueError, msgspec.DecodeError:
            self._problem = f"the record at offset {offset} is unknown to this release: upgrade this cluster"

    def problem(self) -> str:
        return self._problem

    def _apply(self, kind: Kind, number: int, name: str, value: bytes | None) -> None:
        match kind:
            case Kind.SCHEMA if value:
                self._schemas[name, number] = msgspec.json.decode(value, type=StoredSchema)
            case Kind.SCHEMA:
                self._schemas.pop((name, number), None)
            case Kind.VERSION if value:
                version = msgspec.json.decode(value, type=VersionValue)
                schema = self._schemas.get((context_of(name), version.id))
                if schema:  # or else a tombstone follows
                    self.snapshot.put(
                        PutVersion(name, number, version.id, schema.content, schema.guid, version.deleted)
                    )
            case Kind.VERSION:
                self.snapshot.remove(name, number)
            case Kind.COUNTER:
                self.snapshot.counters[name] = int(value or b"")
            case Kind.CONFIG:
                self.snapshot.configure(name, msgspec.json.decode(value, type=Config) if value else None)


class SourceRegistry:
    """The registry in `log`, up to `offset`. `reads` counts the completed calls of `catch_up`."""

    def __init__(self, base: BrokerBase, source: SourceCluster, log: RegistryLog | None) -> None:
        self.log = log
        self.reads = 0
        self._first_end = 0
        self._base = base
        self._topic = log.topic if log else ""
        self._reader = _OwnTopic() if self._topic == SCHEMAS else SchemasTopic()
        self._records = SourceLog(base, source, self._topic, self._take)
        self.snapshot = self._reader.snapshot

    @property
    def offset(self) -> int:
        return self._records.offset

    @property
    def has_all_records(self) -> bool:
        """See `SourceLog`."""
        return self._records.has_all_records

    @property
    def may_lack_tombstones(self) -> bool:
        """Whether compaction has removed records between two reads, as during a long outage.

        The snapshot may then keep a version that the source has deleted. Only a new reader can tell.
        """
        return self.reads > 0 and self._records.last_gap_end > self._first_end

    def problem(self) -> str:
        """See `SchemasTopic.problem`."""
        reason = self._reader.problem()
        return f"in the source's {self._topic}, {reason}" if reason else ""

    async def catch_up(self) -> None:
        """Read up to the log's present end."""
        try:
            if self.log is not None:
                await self._records.catch_up()
        except SourceError:
            raise
        except KafkaError as error:
            raise SourceError(ProblemKind.SCHEMAS, f"{self._topic} cannot be read: {error.message}") from None
        if not self.reads:
            self._first_end = self.offset
        self.reads += 1

    def _take(self, offset: int, key: bytes | None, value: bytes | None) -> None:
        if self.snapshot.size > self._base.configuration.number(_LIMIT):
            raise KafkaError(ErrorCode.POLICY_VIOLATION, f"its schemas exceed {_LIMIT}")
        self._reader.take(offset, key, value)
