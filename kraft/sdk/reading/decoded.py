"""Stands in for the topic of records that have no client: copies, and the records of unit tests."""

import copy
import sys
from collections.abc import Callable
from functools import reduce
from operator import or_
from typing import Any

from kraft.sdk.errors import DeserializationError
from kraft.sdk.record_types import has_fields, union_members
from kraft.sdk.serializers import Serializer
from kraft.sdk.typed_topic import TypedTopic


class DecodedTopic[K, V]:
    """Deserialized keys and values by offset. Serializers are functions, which no other process can get."""

    key_serializer = Serializer[Any](bytes, bytes)
    value_serializer = key_serializer
    types: tuple[Any, Any] = None, None
    """The type of the keys and the type of the values, for the columns of an Arrow table."""

    def __init__(self) -> None:
        self.keys: dict[int, K | DeserializationError | None] = {}
        self.values: dict[int, V | DeserializationError] = {}

    def add(self, offset: int, record: Any) -> None:
        """Store a record's key and value. A DeserializationError is raised when the part is used."""
        self.keys[offset] = _outcome(lambda: record.key)
        self.values[offset] = _outcome(lambda: record.value)

    def keep_types(self, source: TypedTopic[K, V] | DecodedTopic[K, V]) -> None:
        """Remember those types of the source that another process can import."""
        key, value = declared_types(source)
        self.types = _portable(key), _portable(value)

    def decode_key(self, data: bytes | None, partition: int, offset: int, headers: object = ()) -> K | None:  # noqa: ARG002
        """The key at `offset`; raises DeserializationError."""
        if isinstance(key := self.keys[offset], DeserializationError):
            raise copy.copy(key)
        return key

    def decode_value(self, data: bytes | None, partition: int, offset: int, headers: object = ()) -> V:  # noqa: ARG002
        """The value at `offset`; raises DeserializationError."""
        if isinstance(value := self.values[offset], DeserializationError):
            raise copy.copy(value)
        return value


def declared_types[K, V](source: TypedTopic[K, V] | DecodedTopic[K, V]) -> tuple[Any, Any]:
    """The type of the keys and the type of the values. An unknown type is None."""
    if isinstance(source, DecodedTopic):
        return source.types
    return source.key_serializer.value_type, source.value_serializer.value_type


def _portable(kind: object) -> object:
    """The type without annotations, if all its members are classes that pickle finds by their names."""
    members = union_members(kind)
    for member in members:
        if member not in (bytes, str, int) and not has_fields(member):
            return None
        found: object = sys.modules.get(member.__module__)
        for name in member.__qualname__.split("."):
            found = getattr(found, name, None)
        if found is not member:
            return None
    return reduce(or_, members)


def _outcome[T](decode: Callable[[], T]) -> T | DeserializationError:
    try:
        return decode()
    except DeserializationError as error:
        return error
