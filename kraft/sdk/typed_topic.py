"""A topic's name and types: checks and serializes outgoing records, and deserializes incoming records."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from datetime import UTC, datetime, timedelta
from typing import Generic, TypeAlias, TypeVar, cast

from kraft.client.producing.outbox import Headers
from kraft.sdk.errors import DeserializationError, SerializationError, UsageError
from kraft.sdk.runtime import ClientRuntime
from kraft.sdk.sender import EncodedRecord
from kraft.sdk.serializers import Serializer

K = TypeVar("K")
V = TypeVar("V")
T = TypeVar("T")

HeadersLike: TypeAlias = Mapping[str, bytes | str | None] | Sequence[tuple[str, bytes | str | None]]
"""Headers as a mapping, or as pairs if a name repeats. Text is stored as UTF-8."""

_EPOCH = datetime.fromtimestamp(0, UTC)


class TypedTopic(Generic[K, V]):
    """The base of `Topic`, on which readers and transactions depend."""

    def __init__(self, runtime: ClientRuntime, name: str, key: Serializer[K], value: Serializer[V]) -> None:
        if not isinstance(name, str) or not re.fullmatch(r"(?!\.\.?$)[A-Za-z0-9._-]{1,249}", name):
            raise UsageError(f"{name!r} is not a topic name. Use 1 to 249 letters, digits, '.', '_' or '-'.")
        self.runtime = runtime
        self.name = name
        self.key_serializer = key.bind(name, is_key=True)
        self.value_serializer = value.bind(name, is_key=False)
        self._prepared = False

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
        self.runtime.check()
        if not self._prepared:
            await self._prepare_encoding()
        return EncodedRecord(
            self.name,
            self.encode_value(value),
            self.encode_key(key),
            None if headers is None else encode_headers(headers),
            checked_partition(partition),
            None if timestamp is None else epoch_ms(timestamp),
        )

    async def _prepare_encoding(self) -> None:
        await self.key_serializer.prepare_encoding()
        await self.value_serializer.prepare_encoding()
        self._prepared = True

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

    def _encode(self, serializer: Serializer[T], content: T, part: str) -> bytes:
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
        await self.key_serializer.prepare_decoding(each for each in keys if each is not None)
        await self.value_serializer.prepare_decoding(each for each in values if each is not None)

    def decode_key(self, data: bytes | None, partition: int, offset: int) -> K | None:
        """Deserialize the key of the record at `partition` and `offset`; raises DeserializationError."""
        try:
            return None if data is None else self.key_serializer.decode(data)
        except Exception as error:  # a user's function may raise anything
            raise self._unreadable("key", partition, offset, error) from error

    def decode_value(self, data: bytes | None, partition: int, offset: int) -> V:
        """Deserialize the value of the record at `partition` and `offset`; raises DeserializationError."""
        if data is None:
            if self.value_serializer.nullable:
                return cast(V, None)
            raise DeserializationError(
                f"The record at offset {offset} of {self.name}-{partition} is a tombstone. "
                "To read tombstones as None, use value=kraft.optional(...)."
            )
        try:
            return self.value_serializer.decode(data)
        except Exception as error:  # a user's function may raise anything
            raise self._unreadable("value", partition, offset, error) from error

    def _unreadable(self, part: str, partition: int, offset: int, error: Exception) -> DeserializationError:
        return DeserializationError(
            f"Cannot deserialize the {part} at offset {offset} of {self.name}-{partition}: {_reason(error)}. "
            f"Correct the type in topic({part}=...), or catch this error to skip the record."
        )


def _reason(error: Exception) -> str:
    return (str(error).rstrip(".") if isinstance(error, TypeError | ValueError) else "") or repr(error)


def encode_headers(headers: HeadersLike) -> Headers:
    """Copy headers into the producer's form; raises UsageError."""
    try:
        return [_header(*pair) for pair in (headers.items() if isinstance(headers, Mapping) else headers)]
    except (TypeError, ValueError):
        raise UsageError(f"headers={headers!r} is wrong. Map each name to bytes, str or None.") from None


def _header(name: str, content: bytes | str | None) -> tuple[str, bytes | None]:
    str.encode(name)  # a wrong name must fail before it joins a batch
    if isinstance(content, str):
        return name, content.encode()
    return name, None if content is None else bytes(memoryview(content))


def checked_partition(partition: int | None) -> int | None:
    """Return a partition number or None; raises UsageError for anything else."""
    if partition is not None and (not isinstance(partition, int) or partition < 0):
        raise UsageError(f"partition={partition!r} is wrong. Pass an int from 0, or leave the argument out.")
    return partition


def epoch_ms(moment: datetime | int) -> int:
    """A moment in milliseconds since 1970. A naive datetime is local time. Raises UsageError."""
    if isinstance(moment, datetime):
        moment = (moment.astimezone(UTC) - _EPOCH) // timedelta(milliseconds=1)
    if not isinstance(moment, int) or not 0 <= moment < 1 << 63:
        raise UsageError(
            f"{moment!r} is not a timestamp. Pass a datetime, or milliseconds since 1970 as int."
        )
    return moment
