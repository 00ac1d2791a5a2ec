"""Finds and reads the log of the source's registry. Everything raises SourceError."""

from __future__ import annotations

from typing import Final, NamedTuple

import msgspec

from coordinator.schemas.formats import Kind, VersionValue, parse_key
from coordinator.schemas.names import context_of
from coordinator.schemas.values import Config, StoredSchema
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.private.mirrors import ProblemKind
from kafkawire.private.registry_import import PutVersion
from kafkawire.records import check_crc, records
from kafkawire.steps import Steps
from kraft.client.cluster import describe_topics
from kraft.schemas.moving.schemas_topic import USUAL_TOPIC, SchemasTopic
from kraft.schemas.moving.snapshot import Snapshot
from kraft.server.broker.base import BrokerBase
from kraft.server.broker.mirrors.source import EARLIEST, LATEST, SourceCluster, SourceError, check, records_of
from metadata.image import SCHEMAS
from replication.mirrors.comparison import source_headers

FETCH_BYTES: Final = 1 << 20
MAX_BATCH_BYTES: Final = 16 << 20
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
                    ProblemKind.SCHEMAS, f"{name} has several partitions, so it is no registry's"
                )
            return RegistryLog(name, topic.topic_id, topic.partitions[0].leader_epoch)
        for each in response.topics:
            if each.error_code != ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
                check(each.error_code, f"the registry's topic {name}")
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
        except (ValueError, msgspec.DecodeError):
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
                if schema := self._schemas.get((context_of(name), version.id)):  # or else a tombstone follows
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
    """The registry in `log`, up to `offset`."""

    def __init__(self, base: BrokerBase, source: SourceCluster, log: RegistryLog | None) -> None:
        self.log = log
        self.offset = -1
        self._base = base
        self._source = source
        self._topic = log.topic if log else ""
        self._reader = _OwnTopic() if self._topic == SCHEMAS else SchemasTopic()
        self.snapshot = self._reader.snapshot

    def problem(self) -> str:
        """See `SchemasTopic.problem`."""
        return (reason := self._reader.problem()) and f"in the source's {self._topic}, {reason}"

    async def catch_up(self) -> None:
        """Read up to the log's present end."""
        if self.log is None:
            return
        end = await self._offset_at(LATEST)
        if self.offset < end:
            self.offset = max(self.offset, await self._offset_at(EARLIEST))
        while (before := self.offset) < end:
            result = await self._source.read(self._topic, 0, before, FETCH_BYTES)
            check(result.error_code, f"the registry's topic {self._topic}")
            try:
                await self._base.turns.finish(self._replay(records_of(result)))
            except KafkaError as error:
                raise SourceError(
                    ProblemKind.SCHEMAS, f"{self._topic} cannot be read: {error.message}"
                ) from None
            if self.offset == before:
                raise SourceError(ProblemKind.UNREACHABLE, f"{self._topic} has no batch at offset {before}")

    async def _offset_at(self, timestamp: int) -> int:
        for offset in (await self._source.offsets([(self._topic, 0)], timestamp)).values():
            return offset
        raise SourceError(ProblemKind.UNREACHABLE, f"no leader of the source answers for {self._topic}")

    def _replay(self, batches: memoryview) -> Steps[None]:
        limit = self._base.configuration.number(_LIMIT)
        for at, header in source_headers(batches):
            if self.snapshot.size > limit:
                raise KafkaError(ErrorCode.POLICY_VIOLATION, f"its schemas exceed {_LIMIT}")
            if not check_crc(batches, at, header):
                raise KafkaError(ErrorCode.CORRUPT_MESSAGE, f"the batch at {header.base_offset} is damaged")
            for record in () if header.is_control else records(batches, at, limit=MAX_BATCH_BYTES):
                if record.offset >= self.offset:
                    self._reader.take(record.offset, record.key, record.value)
                yield
            self.offset = max(self.offset, header.next_offset)
