"""Reads the paths in the manifests of an Iceberg table, which are Avro container files.

Any broker can become the backup coordinator, or serve a restore. So this needs no library of an extra, and
knows only the types that manifests have.
"""

import zlib
from collections.abc import Iterator
from itertools import islice
from typing import Any, Final

import msgspec

from kafkawire.codec.varints import read_varlong
from kafkawire.errors import KafkaError

_MAGIC: Final = b"Obj\x01"
_SYNC_BYTES: Final = 16
_DELETED: Final = 2
"""The status of a manifest entry whose file has left the table."""


def live_paths(data: bytes) -> list[str]:
    """The manifests of a manifest list, or the live files of a manifest. Raises ValueError."""
    try:
        return [path for path, status in _entries_of_file(_Reader(data)) if status != _DELETED]
    except (LookupError, TypeError, KafkaError, zlib.error, msgspec.DecodeError) as error:
        raise ValueError(f"it is not valid Avro ({type(error).__name__})") from None


def _entries_of_file(file: _Reader) -> Iterator[tuple[str, int | None]]:
    if file.fixed(len(_MAGIC)) != _MAGIC:
        raise ValueError("it is not an Avro file")
    header = {file.sized(): file.sized() for _ in file.items()}
    schema = msgspec.json.decode(header[b"avro.schema"])
    sync = file.fixed(_SYNC_BYTES)
    while not file.is_at_end:
        count = file.number()
        block = _Reader(zlib.decompress(file.sized(), -zlib.MAX_WBITS))
        # A manifest's block usually has one entry, whose long statistics are then never parsed.
        entries = list(islice(_entries_of_block(block, schema, count), count))
        if len(entries) != count or file.fixed(_SYNC_BYTES) != sync:
            raise ValueError("a block is incomplete")
        yield from entries


def _entries_of_block(block: _Reader, schema: Any, count: int) -> Iterator[tuple[str, int | None]]:
    for _ in range(count):
        status = None
        for name, value in block.scalars(schema, ""):
            if name == "status":
                status = value
            elif name in ("manifest_path", "file_path"):
                yield value.decode(), status


class _Reader:
    def __init__(self, data: bytes) -> None:
        self._data = data
        self._position = 0

    @property
    def is_at_end(self) -> bool:
        return self._position == len(self._data)

    def number(self) -> int:
        number, self._position = read_varlong(self._data, self._position)
        return number

    def fixed(self, size: int) -> bytes:
        if not 0 <= size <= len(self._data) - self._position:
            raise ValueError("a value is incomplete")
        self._position += size
        return self._data[self._position - size : self._position]

    def sized(self) -> bytes:
        return self.fixed(self.number())

    def items(self) -> Iterator[int]:
        """Yields before each item of an array or a map, which the caller then reads."""
        while count := self.number():
            if count < 0:
                self.number()  # the size of these items in bytes
            yield from range(abs(count))

    def scalars(self, schema: Any, name: str) -> Iterator[tuple[str, Any]]:
        """The scalars within one value, each with the name of its field. Nulls are left out."""
        match schema:
            case "null":
                pass
            case "int" | "long":
                yield name, self.number()
            case "string" | "bytes":
                yield name, self.sized()
            case list():
                yield from self.scalars(schema[self.number()], name)
            case {"type": "record", "fields": fields}:
                for field in fields:
                    yield from self.scalars(field["type"], field["name"])
            case {"type": "array", "items": item}:
                for _ in self.items():
                    yield from self.scalars(item, name)
            case _:
                raise ValueError(f"the field {name} has an unknown type")
