"""A topic's name and types: checks and serializes outgoing records, and deserializes incoming records."""

from __future__ import annotations

import re
from collections.abc import AsyncIterable, Callable, Iterable, Iterator, Mapping
from datetime import datetime
from itertools import islice
from typing import TYPE_CHECKING, Any, cast

from kraft.schemas.prefix import KEY_ID_HEADER, VALUE_ID_HEADER, with_header_prefix
from kraft.sdk.errors import DeserializationError, SerializationError, UsageError
from kraft.sdk.outgoing import (
    EncodedChunk,
    EncodedRecord,
    HeadersLike,
    checked_partition,
    encode_headers,
    epoch_ms,
)
from kraft.sdk.runtime import ClientRuntime
from kraft.sdk.serializers import BYTES, Serializer

if TYPE_CHECKING:
    from kafkawire.batches.columns import RecordHeaders


StoredParts = tuple[bytes | None, bytes | None, "RecordHeaders"]
"""The key, the value and the headers of a record."""

_CHUNK_RECORDS = 2000
_CHUNK_BYTES = 256 * 1024
_FIRST_CHUNK_RECORDS = 32


def checked_name(name: str) -> str:
    """Return a legal topic name; raises UsageError for anything else."""
    if not isinstance(name, str) or not re.fullmatch(r"(?!\.\.?$)[A-Za-z0-9._-]{1,249}", name):
        raise UsageError(f"{name!r} is not a topic name. Use 1 to 249 letters, digits, '.', '_' or '-'.")
    return name


class TypedTopic[K, V]:
    """The base of `Topic`, on which readers and transactions depend."""

    def __init__(self, runtime: ClientRuntime, name: str, key: Serializer[K], value: Serializer[V]) -> None:
        self.runtime = runtime
        self.name = checked_name(name)
        self.key_serializer = key._for_client(runtime).bind(name, is_key=True)
        self.value_serializer = value._for_client(runtime).bind(name, is_key=False)
        self._prepared_in: int | None = None
        """The client's `cluster_generation` in which the serializers have registered their schemas."""
        self._is_raw = self.value_serializer is BYTES
        parts = ((KEY_ID_HEADER, self.key_serializer), (VALUE_ID_HEADER, self.value_serializer))
        self._stale_headers = {name for name, serializer in parts if serializer._reads_id_header}
        self._writes_schema_ids = bool(self._stale_headers)

    @property
    def is_prepared(self) -> bool:
        """Whether the serializers have registered their schemas for the client's present cluster."""
        return self._prepared_in == self.runtime.cluster_generation

    def __repr__(self) -> str:
        return f"<Topic {self.name}>"

    async def encode(
        self,
        value: V,
        *,
        key: K | None = None,
        headers: HeadersLike | None = None,
        partition: int | None = None,
        timestamp: datetime | int | None = None,
    ) -> EncodedRecord:
        """Check and serialize a record; raises SerializationError, UsageError or ClientClosedError."""
        await self.prepare_encoding()
        return self.encode_prepared(value, key, headers, partition, timestamp)

    def encode_prepared(
        self,
        value: V,
        key: K | None,
        headers: HeadersLike | None,
        partition: int | None,
        timestamp: datetime | int | None,
    ) -> EncodedRecord:
        """`encode` after `prepare_encoding`. Any thread may call this method."""
        return EncodedRecord(
            self.name,
            self.encode_value(value),
            self.encode_key(key),
            None if headers is None else self._encode_headers(headers),
            checked_partition(partition),
            None if timestamp is None else epoch_ms(timestamp),
        )

    async def prepare_encoding(self) -> None:
        """Check that the client is open, and let the serializers register their schemas in each cluster."""
        self.runtime.check()
        while not self.is_prepared:
            generation = self.runtime.cluster_generation
            self._drop_outdated_ids()
            await self.key_serializer.prepare_encoding()
            await self.value_serializer.prepare_encoding()
            self._prepared_in = generation
            if self._writes_schema_ids:
                self.runtime.topics_with_schema_ids.add(self.name)
            self.runtime.check()

    def _drop_outdated_ids(self) -> None:
        if self._writes_schema_ids:
            generation = self.runtime.schema_generation()
            self.key_serializer._enter_generation(generation)
            self.value_serializer._enter_generation(generation)

    def encode_chunks(
        self,
        values: Iterable[V],
        key: Callable[[V], K | None] | None,
        headers: HeadersLike | None,
        partition: int | None,
    ) -> Iterator[EncodedChunk]:
        """Serialize values in chunks of about a batch. Earlier values are yielded before an error."""
        if isinstance(values, AsyncIterable) and not isinstance(values, Iterable):
            raise UsageError("kraft.sync cannot await values. Pass a list, or use kraft.connect.")
        if isinstance(values, str | bytes | Mapping) or not isinstance(values, Iterable):
            raise UsageError(f"send_many got a single {type(values).__name__}. Pass a list, or call send.")
        if key is not None and not callable(key):
            raise UsageError("The key of send_many is a function of the value: key=lambda order: order.id.")
        encoded_headers = None if headers is None else self._encode_headers(headers)
        partition = checked_partition(partition)
        remaining = iter(values)
        wanted = _FIRST_CHUNK_RECORDS
        while True:
            encoded: list[bytes | None] = []
            keys: list[bytes | None] = []
            try:
                for value in islice(remaining, wanted):
                    data: Any = value if self._is_raw and type(value) is bytes else self.encode_value(value)
                    if key is not None:
                        keys.append(self.encode_key(key(value)))
                    encoded.append(data)
            finally:
                if encoded:
                    yield EncodedChunk(self.name, encoded, keys or None, encoded_headers, partition)
            if len(encoded) < wanted:
                return
            size = sum(map(len, filter(None, encoded)))
            wanted = min(_CHUNK_RECORDS, wanted * _CHUNK_BYTES // (size + 1) + 1)

    def _encode_headers(self, headers: HeadersLike) -> list[tuple[str, bytes | None]]:
        """A forwarded header with a schema's GUID would override the id that the serializer writes."""
        pairs = encode_headers(headers)
        return (
            [header for header in pairs if header[0] not in self._stale_headers]
            if self._stale_headers
            else pairs
        )

    def encode_key(self, key: K | None) -> bytes | None:
        """Serialize a key; raises SerializationError."""
        return None if key is None else self._encode(self.key_serializer, key, "key")

    def encode_value(self, value: V) -> bytes | None:
        """Serialize a value; raises SerializationError."""
        if value is not None:
            return self._encode(self.value_serializer, value, "value")
        if not self.value_serializer.nullable:
            raise SerializationError(
                f"The value for topic {self.name!r} is None. For tombstones, use value=kraft.optional(...)."
            )
        return None

    def _encode[T](self, serializer: Serializer[T], content: T, part: str) -> bytes:
        try:
            data = serializer.encode(content)
            return data if type(data) is bytes else bytes(memoryview(data))
        except Exception as error:  # a user's function may raise anything
            raise SerializationError(
                f"Cannot serialize the {part} for topic {self.name!r}: {_reason(error)}. "
                f"Correct the {part}, or the type in topic({part}=...)."
            ) from error

    async def prepare_decoding(self, keys: Iterable[bytes | None], values: Iterable[bytes | None]) -> None:
        """Let the serializers fetch schemas. Only a serializer that needs schemas iterates its payloads."""
        self._drop_outdated_ids()
        await self.key_serializer.prepare_decoding(key for key in keys if key is not None)
        await self.value_serializer.prepare_decoding(value for value in values if value is not None)

    async def prepare_records(self, records: Callable[[], Iterable[StoredParts]]) -> None:
        """`prepare_decoding` for whole records, whose headers may name their schemas."""

        def payloads(serializer: Serializer[Any], header: str) -> Iterator[bytes]:
            for key, value, headers in records():
                if (data := key if header == KEY_ID_HEADER else value) is not None:
                    yield _payload(serializer, data, headers, header)

        await self.prepare_decoding(
            payloads(self.key_serializer, KEY_ID_HEADER), payloads(self.value_serializer, VALUE_ID_HEADER)
        )

    def decode_key(
        self, data: bytes | None, partition: int, offset: int, headers: RecordHeaders = ()
    ) -> K | None:
        """Deserialize the key of the record at `partition` and `offset`; raises DeserializationError."""
        if headers and data is not None:
            data = _payload(self.key_serializer, data, headers, KEY_ID_HEADER)
        try:
            return None if data is None else self.key_serializer.decode(data)
        except Exception as error:  # a user's function may raise anything
            raise self._unreadable("key", partition, offset, error) from error

    def decode_value(self, data: bytes | None, partition: int, offset: int, headers: RecordHeaders = ()) -> V:
        """Deserialize the value of the record at `partition` and `offset`; raises DeserializationError."""
        if data is None:
            if self.value_serializer.nullable:
                return cast(V, None)
            raise DeserializationError(
                f"The record at offset {offset} of {self.name}-{partition} is a tombstone. "
                "To read tombstones as None, use value=kraft.optional(...).",
                self.name,
                partition,
                offset,
            )
        if headers:
            data = _payload(self.value_serializer, data, headers, VALUE_ID_HEADER)
        try:
            return self.value_serializer.decode(data)
        except Exception as error:  # a user's function may raise anything
            raise self._unreadable("value", partition, offset, error) from error

    def _unreadable(self, part: str, partition: int, offset: int, error: Exception) -> DeserializationError:
        return DeserializationError(
            f"Cannot deserialize the {part} at offset {offset} of {self.name}-{partition}: {_reason(error)}. "
            f"Correct the type in topic({part}=...), or catch this error to skip the record.",
            self.name,
            partition,
            offset,
        )


def _payload(serializer: Serializer[Any], data: bytes, headers: RecordHeaders, name: str) -> bytes:
    return (serializer._reads_id_header and with_header_prefix(data, headers, name)) or data


def _reason(error: Exception) -> str:
    return (str(error).rstrip(".") if isinstance(error, TypeError | ValueError) else "") or repr(error)
