"""The registry's state, which only records change."""

from bisect import bisect_left, insort
from collections.abc import Callable, Iterable
from operator import attrgetter
from typing import Final

import msgspec

from coordinator.decision import FOREVER, LogRecord, TransactionMarker
from coordinator.schemas.errors import Code, RegistryError
from coordinator.schemas.formats import Kind, VersionValue, parse_key
from coordinator.schemas.names import context_of, qualified
from coordinator.schemas.values import Config, Mode, SchemaId, StoredSchema, Version
from kafkawire.errors import ErrorCode, KafkaError
from metadata.image import NEVER_RESTORED
from metadata.records import FreshIdsRecord

ENTRY_BYTES: Final = 500
"""The memory of a record's objects and index entries, beside its texts."""
_STRING_BYTES: Final = 40

_NUMBER: Final = attrgetter("number")
_SCHEMAS: Final = msgspec.json.Decoder(StoredSchema)
_VERSIONS: Final = msgspec.json.Decoder(VersionValue)


class RegistryShard:
    """A `Shard` without timers. Only `replay` changes the attributes.

    A context that has had no id yet begins at `first_id`.
    """

    def __init__(self, fresh_ids: FreshIdsRecord = NEVER_RESTORED, first_id: int = 1) -> None:
        self._fresh_ids = fresh_ids
        self._first_id = first_id
        self._counter_offsets: dict[str, int] = {}
        self.schemas: dict[SchemaId, StoredSchema] = {}
        self.versions: dict[str, list[Version]] = {}
        """By subject, oldest first, with the soft-deleted versions."""
        self.counters: dict[str, int] = {}
        """The highest id that each context has ever had."""
        self.configs: dict[str, Config] = {}
        self.modes: dict[str, Mode] = {}

        self.subjects: list[str] = []
        """The keys of `versions`, sorted."""
        self.holders: dict[SchemaId, list[tuple[str, int]]] = {}
        """The subjects and versions that have an id, sorted."""
        self.referrers: dict[tuple[str, int], list[SchemaId]] = {}
        """The schemas that refer to a subject's version."""
        self.by_guid: dict[str, list[SchemaId]] = {}
        self.by_printed: dict[str, list[SchemaId]] = {}
        """By the digest `Forms.printed`."""
        self.memory = 0
        """An estimate, in bytes."""
        self._weights: dict[bytes, int] = {}

    def version(self, subject: str, number: int) -> Version | None:
        """A version, which may be soft-deleted."""
        versions = self.versions.get(subject, [])
        at = bisect_left(versions, number, key=_NUMBER)
        return versions[at] if at < len(versions) and versions[at].number == number else None

    def next_id(self, context: str) -> SchemaId:
        """The id of a context's next new schema.

        A restored cluster skips ids, because its origin may have given out more ids after the backup. It
        skips them once: only while the context's counter is still the record that came from the backup.
        """
        fresh = self._fresh_ids
        counter_offset = self._counter_offsets.get(context)
        is_restored = counter_offset is not None and 0 <= counter_offset < fresh.schemas_end
        last = self.counters.get(context, self._first_id - 1)
        skipped = fresh.skipped_schema_ids if is_restored else 0
        return SchemaId(context, max(last + skipped + 1, fresh.first_schema_id))

    def check_room(self, records: Iterable[LogRecord], limit: int) -> None:
        """Raise RegistryError if the records would let `memory` grow beyond `limit`. Deletes always pass."""
        growth = sum(_weight(record) - self._weights.get(record.key, 0) for record in records)
        if growth > 0 and self.memory + growth > limit:
            raise RegistryError(
                Code.NOT_PERMITTED,
                "The registry is full. Delete subjects permanently, or raise schema.registry.max.bytes.",
            )

    def replay(self, record: LogRecord) -> None:
        """See `Shard`."""
        try:
            self._apply(*parse_key(record.key), record.value, record.offset)
        except (ValueError, msgspec.DecodeError) as error:
            raise KafkaError(ErrorCode.CORRUPT_MESSAGE, f"a record of the registry: {error}") from None
        weight = _weight(record)
        self.memory += weight - self._weights.get(record.key, 0)
        _put(self._weights, record.key, weight or None)

    def _apply(self, kind: Kind, number: int, name: str, value: bytes | None, offset: int) -> None:
        match kind:
            case Kind.SCHEMA:
                self._put_schema(SchemaId(name, number), _SCHEMAS.decode(value) if value else None)
            case Kind.VERSION:
                self._remove_version(name, number)
                if value:
                    stored = _VERSIONS.decode(value)
                    schema_id = SchemaId(context_of(name), stored.id)
                    self._add_version(Version(name, number, schema_id, stored.deleted, offset))
            case Kind.COUNTER:
                self.counters[name] = int(value or b"")
                self._counter_offsets[name] = offset
            case Kind.CONFIG:
                _put(self.configs, name, msgspec.json.decode(value, type=Config) if value else None)
            case Kind.MODE:
                _put(self.modes, name, msgspec.json.decode(value, type=Mode) if value else None)

    def _put_schema(self, schema_id: SchemaId, new: StoredSchema | None) -> None:
        if (old := self.schemas.get(schema_id)) is not None:
            self._update_indexes(schema_id, old, _remove_entry)
        if new is not None:
            self._update_indexes(schema_id, new, _add_entry)
        _put(self.schemas, schema_id, new)

    def _update_indexes(self, schema_id: SchemaId, schema: StoredSchema, update: Callable[..., None]) -> None:
        update(self.by_guid, schema.guid, schema_id)
        update(self.by_printed, schema.forms.printed, schema_id)
        for reference in schema.content.references:
            target = qualified(reference.subject, schema_id.context), reference.version
            update(self.referrers, target, schema_id)

    def _add_version(self, version: Version) -> None:
        if version.subject not in self.versions:
            insort(self.subjects, version.subject)
        insort(self.versions.setdefault(version.subject, []), version, key=_NUMBER)
        _add_entry(self.holders, version.schema_id, (version.subject, version.number))

    def _remove_version(self, subject: str, number: int) -> None:
        if (version := self.version(subject, number)) is None:
            return
        _remove_entry(self.holders, version.schema_id, (subject, number))
        versions = self.versions[subject]
        del versions[bisect_left(versions, number, key=_NUMBER)]
        if not versions:
            del self.versions[subject]
            del self.subjects[bisect_left(self.subjects, subject)]

    def replay_marker(self, marker: TransactionMarker) -> None:
        """No transaction writes here."""

    def loaded(self, now: float, now_ms: int) -> None:
        """Nothing to do."""

    def tick(self, now: float, now_ms: int) -> Iterable[None]:  # noqa: ARG002 - see the protocol
        """Nothing is ever due."""
        return ()

    def resumed(self, now: float) -> None:
        """Nothing to do."""

    def next_deadline(self) -> float:
        """See `Shard`."""
        return FOREVER


def _weight(record: LogRecord) -> int:
    """The memory of a record's state. One wide character can widen a whole string to four bytes each."""
    if (value := record.value) is None:
        return 0
    strings = (value.count(b'"') - value.count(b'\\"')) // 2
    texts = 2 * len(record.key) + len(value) * (1 if value.isascii() else 4)
    return ENTRY_BYTES + texts + strings * _STRING_BYTES


def _put[K, V](values: dict[K, V], key: K, value: V | None) -> None:
    if value is None:
        values.pop(key, None)
    else:
        values[key] = value


def _add_entry[K, Entry: tuple[str, int]](index: dict[K, list[Entry]], key: K, entry: Entry) -> None:
    insort(index.setdefault(key, []), entry)


def _remove_entry[K, Entry: tuple[str, int]](index: dict[K, list[Entry]], key: K, entry: Entry) -> None:
    entries = index[key]
    del entries[bisect_left(entries, entry)]
    if not entries:
        del index[key]
