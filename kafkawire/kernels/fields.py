"""A cursor over the fields of one message.

Produce and Fetch requests are decoded without this cursor.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import lru_cache
from struct import Struct
from typing import Any, Final

from kafkawire.codec.primitives import invalid, read_unsigned, skip_tags

_LONGEST_TEXT: Final = 0x7FFF
"""Bytes; Kafka's bound on a string in both encodings."""

_INT8: Final = Struct(">b")
_INT16: Final = Struct(">h")
_INT32: Final = Struct(">i")
_INT64: Final = Struct(">q")
_UUID: Final = Struct("16s")


@lru_cache(64)
def _int32s(count: int) -> Struct:
    return Struct(f">{count}i")


class FieldReader:
    """Reads fields in order, in the plain or the compact encoding (KIP-482).

    Every method raises IndexError or struct.error at the end of the data, KafkaError(INVALID_REQUEST) for
    invalid lengths, and UnicodeDecodeError for invalid UTF-8.
    """

    __slots__ = ("_compact", "_data", "position")

    def __init__(self, data: memoryview, *, compact: bool, position: int = 0) -> None:
        self.position = position
        self._data = data
        self._compact = compact

    def int8(self) -> int:
        value: int = _INT8.unpack_from(self._data, self.position)[0]
        self.position += 1
        return value

    def int16(self) -> int:
        value: int = _INT16.unpack_from(self._data, self.position)[0]
        self.position += 2
        return value

    def int32(self) -> int:
        value: int = _INT32.unpack_from(self._data, self.position)[0]
        self.position += 4
        return value

    def int64(self) -> int:
        value: int = _INT64.unpack_from(self._data, self.position)[0]
        self.position += 8
        return value

    def fields(self, struct: Struct) -> tuple[Any, ...]:
        """Several fields of fixed size at once."""
        values = struct.unpack_from(self._data, self.position)
        self.position += struct.size
        return values

    def peek(self, size: int) -> memoryview:
        """Up to `size` of the next bytes, which stay unread."""
        return self._data[self.position : self.position + size]

    def uuid(self) -> bytes:
        value: bytes = _UUID.unpack_from(self._data, self.position)[0]
        self.position += 16
        return value

    def string(self) -> str:
        text = self.nullable_string()
        if text is None:
            raise invalid("null in a non-nullable string")
        return text

    def nullable_string(self) -> str | None:
        length = self._varint() - 1 if self._compact else self.int16()
        if length == -1:
            return None
        data = self._data
        position = self.position
        end = position + length
        self.position = end
        if not 0 <= length <= _LONGEST_TEXT or end > len(data):
            raise invalid(f"a text of {length} bytes")
        return str(data[position:end], "utf-8") if length else ""

    def nullable_bytes(self) -> memoryview | None:
        """Read nullable bytes as a view, without copying."""
        return self._content(self._count())

    def int32s(self) -> tuple[int, ...]:
        """Read an int32 array. Null counts as empty."""
        count = self._count()
        if count <= 0:
            if count < -1:
                raise invalid(f"an array of {count} items")
            return ()
        if count * 4 > len(self._data) - self.position:
            raise invalid(f"an array of {count} items")
        values = _int32s(count).unpack_from(self._data, self.position)
        self.position += 4 * count
        return values

    def items(self) -> Iterator[int]:
        """The indexes of an array's items: read one item in each iteration. Null counts as empty."""
        return iter(self.nullable_items() or ())

    def nullable_items(self) -> range | None:
        """Like `items`; None for null. An item has one byte at least, so a hostile count ends here."""
        count = self._count()
        if count < -1 or count > len(self._data) - self.position:
            raise invalid(f"an array of {count} items")
        return None if count < 0 else range(count)

    def required_items(self, most: int) -> range:
        """Like `items`, but rejects null and more than `most` items."""
        count = self._count()
        if not 0 <= count <= most or count > len(self._data) - self.position:
            raise invalid(f"an array of {count} items")
        return range(count)

    def skip_tags(self) -> None:
        """Skip the tagged fields at the cursor."""
        if self._compact:
            if self._data[self.position] == 0:
                self.position += 1
            else:
                self.position = skip_tags(self._data, self.position)

    def tags(self) -> dict[int, FieldReader]:
        """The tagged fields at the cursor, by tag; none in the plain encoding."""
        if not self._compact:
            return {}
        if self._data[self.position] == 0:  # hardly anything is tagged
            self.position += 1
            return {}
        found: dict[int, FieldReader] = {}
        for _ in range(self._varint()):
            tag = self._varint()
            content = self._content(self._varint())
            assert content is not None
            found[tag] = FieldReader(content, compact=True)
        return found

    def memoized[T](self, read: Callable[[FieldReader], T]) -> Callable[[], T]:
        """Bind `read` to this cursor, for items that often repeat.

        Keeps the latest item for each first byte. An item with the same bytes is skipped, and shares the
        result. The result must therefore be immutable, and depend only on the bytes that `read` consumes.
        """
        data = self._data
        latest: dict[int, tuple[bytes, T]] = {}

        def read_item() -> T:
            start = self.position
            if known := latest.get(data[start]):
                encoded, item = known
                end = start + len(encoded)
                if data[start:end].tobytes() == encoded:
                    self.position = end
                    return item
            item = read(self)
            latest[data[start]] = data[start : self.position].tobytes(), item
            return item

        return read_item

    def _varint(self) -> int:
        value: int = self._data[self.position]
        if value < 0x80:
            self.position += 1
            return value
        value, self.position = read_unsigned(self._data, self.position)
        return value

    def _count(self) -> int:
        return self._varint() - 1 if self._compact else self.int32()

    def _content(self, length: int) -> memoryview | None:
        if length < 0:
            if length < -1:
                raise invalid(f"a field of {length} bytes")
            return None
        end = self.position + length
        if end > len(self._data):
            raise invalid(f"{length} bytes do not fit")
        content = self._data[self.position : end]
        self.position = end
        return content
