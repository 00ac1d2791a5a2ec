"""Serializers turn keys and values into bytes and back. A Python type selects its serializer."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import reduce
from operator import or_
from types import NoneType, UnionType
from typing import (
    TYPE_CHECKING,
    Any,
    Literal,
    Union,
    cast,
    get_args,
    get_origin,
    overload,
)
from uuid import UUID

from kraft.sdk.errors import UsageError
from kraft.sdk.frame_values import is_frame_value, native_value
from kraft.sdk.json_types import json_functions
from kraft.sdk.record_types import event_classes, resolved
from kraft.sdk.round_trip import wrong_type

if TYPE_CHECKING:
    from typing_extensions import TypeForm

    from kraft.sdk.runtime import ClientRuntime


JsonValue = Mapping[str, "JsonValue"] | Sequence["JsonValue"] | str | int | float | bool | None
"""The type of the values of `kraft.JSON`."""

PlainKey = bytes | str | int | UUID
"""The keys that a topic without a key type accepts. Such a topic reads keys as bytes."""


class Serializer[T]:
    """Your own format, from two functions: `Serializer(Order.to_bytes, Order.from_bytes)`.

    Any exception of `encode` becomes a SerializationError, and of `decode` a DeserializationError.
    """

    nullable = False
    """Whether None is a value, which is stored as a tombstone."""
    value_type: Any = None
    """The type of the values, if known. The columns of an Arrow table follow from the type."""
    stored_form: Literal["json", "plain"] | None = None
    """Whether the stored bytes are the JSON of that type, or the plain form of a scalar such as `str`."""
    _reads_id_header = False
    """Whether a payload gets the schema's prefix from its record's header."""

    def __init__(self, encode: Callable[[T], bytes], decode: Callable[[bytes], T]) -> None:
        self.encode = encode
        self.decode = decode

    def _for_client(self, runtime: ClientRuntime) -> Serializer[T]:  # noqa: ARG002
        """Return the serializer for the topics of one client."""
        return self

    def _enter_generation(self, generation: int) -> None:
        """Drop the schema ids of an earlier `ClientRuntime.schema_generation`."""

    def bind(self, topic: str, *, is_key: bool) -> Serializer[T]:  # noqa: ARG002
        """Return the serializer for one topic's keys or values. A subclass may keep state for each topic."""
        return self

    async def prepare_encoding(self) -> None:
        """Run before the first `encode`, and again after a failure or when a new cluster has been found.

        A subclass may register its schema.
        """

    async def prepare_decoding(self, payloads: Iterable[bytes]) -> None:
        """Run before `decode` gets these payloads. A subclass may fetch their schemas."""


type ValueType[T] = type[T] | Serializer[T]
"""A class or a serializer. A union is a `TypeForm`, which mypy infers only in an overload of its own."""


def _of_type[T](
    kind: object, serializer: Serializer[T], form: Literal["json", "plain"] = "plain"
) -> Serializer[T]:
    serializer.value_type = kind
    serializer.stored_form = form
    return serializer


class _Nullable(Serializer[Any]):
    nullable = True

    def __init__(self, inner: Serializer[Any]) -> None:
        # The preparation may replace the inner serializer's functions.
        super().__init__(lambda value: inner.encode(value), lambda data: inner.decode(data))  # noqa: PLW0108
        self._inner = inner
        self.value_type = inner.value_type
        self.stored_form = inner.stored_form
        self._reads_id_header = inner._reads_id_header

    def _for_client(self, runtime: ClientRuntime) -> Serializer[Any]:
        return _Nullable(self._inner._for_client(runtime))

    def _enter_generation(self, generation: int) -> None:
        self._inner._enter_generation(generation)

    def bind(self, topic: str, *, is_key: bool) -> Serializer[Any]:
        return _Nullable(self._inner.bind(topic, is_key=is_key))

    async def prepare_encoding(self) -> None:
        await self._inner.prepare_encoding()

    async def prepare_decoding(self, payloads: Iterable[bytes]) -> None:
        await self._inner.prepare_decoding(payloads)


@overload
def optional[T](kind: ValueType[T]) -> Serializer[T | None]:
    """For a class or a serializer."""


@overload
def optional[T](kind: TypeForm[T]) -> Serializer[T | None]:
    """For a union."""


def optional(kind: Any) -> Serializer[Any]:
    """Allow None beside the values of `kind`. None is a tombstone: a compacted topic deletes the key."""
    return _Nullable(serializer_for(kind))


def _encode_bytes(value: bytes) -> bytes:
    if not isinstance(value, (bytes, bytearray, memoryview)):
        raise wrong_type(bytes, value)
    return bytes(value)


def _encode_str(value: str) -> bytes:
    if not isinstance(value, str):
        raise wrong_type(str, value)
    return value.encode()


def _encode_int(value: int) -> bytes:
    if not isinstance(value, int) or isinstance(value, bool):
        if is_frame_value(value) and type(number := native_value(value)) is int:
            return _encode_int(number)
        raise wrong_type(int, value)
    return value.to_bytes(8, signed=True)


def _decode_int(data: bytes) -> int:
    if len(data) not in (4, 8):
        raise ValueError(f"Expected an integer of 4 or 8 bytes, got {len(data)} bytes")
    return int.from_bytes(data, signed=True)


def _encode_uuid(value: UUID) -> bytes:
    if not isinstance(value, UUID):
        raise wrong_type(UUID, value)
    return str(value).encode()


def _encode_plain_key(key: PlainKey) -> bytes:
    if type(key) is bytes:
        return key
    if isinstance(key, str):
        return key.encode()
    if isinstance(key, int) or (is_frame_value(key) and hasattr(key, "denominator")):  # numpy's integers
        return _encode_int(cast(int, key))
    return _encode_uuid(key) if isinstance(key, UUID) else _encode_bytes(key)


BYTES = _of_type(bytes, Serializer(_encode_bytes, bytes))
PLAIN_KEY: Serializer[PlainKey] = _of_type(bytes, Serializer(_encode_plain_key, bytes))

JSON: Serializer[JsonValue] = _of_type(Any, Serializer(*json_functions(Any)), "json")
"""Any JSON document, without a schema: `k.topic("events", value=kraft.JSON)`. None is a tombstone."""
JSON.nullable = True

_SCALARS: dict[object, Serializer[Any]] = {
    bytes: BYTES,
    str: _of_type(str, Serializer(_encode_str, bytes.decode)),
    int: _of_type(int, Serializer(_encode_int, _decode_int)),
    UUID: _of_type(UUID, Serializer(_encode_uuid, lambda data: UUID(data.decode()))),
}
"""The formats of Java's ByteArraySerializer, StringSerializer, LongSerializer and UUIDSerializer."""


_INNER_UNION = (
    "A union needs a field that names the class. Dataclasses get that field only as the topic's own type; "
    "inside a list or a field, use msgspec structs with tag=True, or pydantic models."
)
_OTHER_TYPES = (
    "Use a dataclass, a msgspec struct, a pydantic model, a union of these, bytes, str, int, kraft.JSON, or "
    "kraft.Serializer(encode, decode)."
)


def serializer_for[T](kind: ValueType[T]) -> Serializer[T]:
    """The serializer of a type; raises UsageError for a type without a JSON form."""
    if isinstance(kind, Serializer):
        return kind
    declared = resolved(kind)  # a NewType has the format of its base
    try:
        members = [member for member in get_args(declared) if member is not NoneType]
        if len(members) == 1 and len(get_args(declared)) == 2 and declared == members[0] | None:
            return _Nullable(serializer_for(members[0]))
        if NoneType in get_args(declared) and event_classes(rest := _without_none(declared)):
            return _Nullable(serializer_for(rest))
        if declared in _SCALARS:
            return _SCALARS[declared]
        return _of_type(declared, Serializer(*json_functions(declared)), "json")
    except (TypeError, NameError) as error:
        advice = _INNER_UNION if re.search("dataclass|must be tagged", str(error)) else _OTHER_TYPES
        raise UsageError(f"{kind!r} cannot be the type of a topic: {error}. {advice}") from None


def _without_none(kind: object) -> Any:
    if get_origin(kind) not in (Union, UnionType):
        return kind
    return reduce(or_, [member for member in get_args(kind) if member is not NoneType])
