"""Decodes a value to the JSON of Avro's specification, as Java's tools print it.

A union's value has its branch as a label, bytes are texts in Latin-1, and logical types keep their stored
form. fastavro's readers do not tell which branch a writer chose.
"""

import math
import struct
from collections.abc import Iterator, Sequence
from decimal import Decimal
from io import BytesIO
from typing import Any

import msgspec
from fastavro.io.binary_decoder import BinaryDecoder

from kraft.schemas.avro.codec import ParsedAvro
from kraft.schemas.avro.types import AvroTypes, Definition, branch_name


def read_standard_json(schema: ParsedAvro, body: bytes) -> bytes:
    """Translate a value to JSON; raises ValueError."""
    if schema.is_raw:
        return msgspec.json.encode(body.decode("latin-1"))
    stream = BytesIO(body)
    try:
        document = _Decoding(schema.types, stream).value(schema.types.root)
    except (EOFError, LookupError, TypeError, OverflowError, struct.error) as error:
        raise ValueError("the bytes do not fit the schema") from error
    if rest := len(body) - stream.tell():
        raise ValueError(f"{rest} bytes follow the value")
    return msgspec.json.encode(document)


class _Decoding:
    def __init__(self, types: AvroTypes, stream: BytesIO) -> None:
        self._types = types
        self._decoder: Any = BinaryDecoder(stream)  # type: ignore[no-untyped-call]

    def value(self, declared: Any) -> object:
        schema = self._types.expand(declared)
        match schema["type"]:
            case "union":
                branch = self._types.expand(self._chosen(schema["branches"]))
                return None if branch["type"] == "null" else {branch_name(branch): self.value(branch)}
            case "record":
                return {field["name"]: self.value(field["type"]) for field in schema["fields"]}
            case "array":
                return [self.value(schema["items"]) for _ in self._items()]
            case "map":
                return {self._decoder.read_utf8(): self.value(schema["values"]) for _ in self._items()}
        return self._scalar(schema)

    def _scalar(self, schema: Definition) -> object:
        decoder = self._decoder
        match schema["type"]:
            case "enum":
                return self._chosen(schema["symbols"])
            case "string":
                return decoder.read_utf8()
            case "bytes":
                return decoder.read_bytes().decode("latin-1")
            case "fixed":
                return decoder.read_fixed(schema["size"]).decode("latin-1")
            case "int" | "long":
                return decoder.read_long()
            case "boolean":
                return decoder.read_boolean()
            case "float" | "double":
                number = decoder.read_float() if schema["type"] == "float" else decoder.read_double()
                return number if math.isfinite(number) else str(Decimal(number))
        return None

    def _chosen[T](self, choices: Sequence[T]) -> T:
        index: int = self._decoder.read_long()
        if index < 0:
            raise IndexError(index)
        return choices[index]

    def _items(self) -> Iterator[int]:
        """Yield before each item of an array or a map."""
        while count := self._decoder.read_long():
            if count < 0:
                self._decoder.read_long()  # the block's size in bytes
            yield from range(abs(count))
