"""Avro: fastavro is the reference, and pyruhvro is the fast decoder if it is installed."""

import json
import os
from decimal import Context, Decimal
from functools import partial
from importlib.util import find_spec
from io import BytesIO
from typing import Any, Final

import fastavro
import pyarrow as pa
import pyarrow.compute as pc
from fastavro import _read_py

from kraft.schemas.avro.codec import ParsedAvro
from kraft.schemas.avro.types import AvroTypes, Definition, branch_name, logical_type, short_name
from kraft.sdk.arrow.decoders.decoder import SchemaDecoder
from kraft.sdk.arrow.decoders.misfits import leniently
from kraft.sdk.arrow.decoders.shapes import (
    MAX_DEPTH,
    MAX_FIELDS,
    FieldBudget,
    Hints,
    Shape,
    list_shape,
    map_shape,
    same,
    struct_shape,
)
from kraft.sdk.arrow.decoders.times import NUMBERS_AS_TIMES, TEXTS_AS_TIMES
from kraft.sdk.arrow.untyped import as_text

_PLAIN: Final = {
    "null": Shape(pa.null(), is_fast=False),
    "boolean": Shape(pa.bool_()),
    "int": Shape(pa.int32()),
    "long": Shape(pa.int64()),
    "float": Shape(pa.float32()),
    "double": Shape(pa.float64()),
    "string": Shape(pa.string()),
    "enum": Shape(pa.string()),
    "bytes": Shape(pa.binary(), is_fast=False),
    "fixed": Shape(pa.binary(), is_fast=False),
}
_AS_JSON: Final = Shape(pa.string(), plain=as_text, is_fast=False)
_LITERAL_DEFAULTS: Final = ("boolean", "int", "long", "float", "double", "string", "enum")
"""The types whose default is written in the schema as the column would have it."""
_MOST_DIGITS: Final = 38
"""The precision of Iceberg's decimals. Longer decimals become text."""
_LARGEST_SCALE: Final = 100_000
_END_MARK: Final = os.urandom(8).hex()
"""Follows each value as one more field. pyruhvro ignores surplus bytes, but then misreads this field."""
_ENCODED_END_MARK: Final = bytes([2 * len(_END_MARK)]) + _END_MARK.encode()


class AvroDecoder(SchemaDecoder):
    """Decodes with the writer's schema. Raises ValueError for a schema that has no columns."""

    def __init__(self, schema: ParsedAvro) -> None:
        self._schema = schema
        self._budget = FieldBudget()
        self._names = 0
        root = schema.types.root
        survey = _Survey(schema.types)
        # The compiled reader has no limit of depth, so a deep value would end the process.
        self._read: Any = _read_py.schemaless_reader if survey.is_recursive else fastavro.schemaless_reader
        shape = self._shape(root, ())
        self._is_record = pa.types.is_struct(shape.stored)
        self.shape = shape if self._is_record else struct_shape({"value": shape}, lambda value, _: value)
        self._bare = fastavro.parse_schema(self._without_logical_types(root, {}))
        self._fast_text: str | None = None
        if shape.is_fast and schema.types.expand(root)["type"] == "record" and find_spec("pyruhvro"):
            record = self._without_logical_types(root, None)
            record["fields"].append({"name": f"end_{_END_MARK}", "type": "string"})
            self._fast_text = json.dumps(record)

    def read(self, body: bytes) -> object:
        """See `SchemaDecoder`."""
        if self._schema.is_raw:
            return body
        stream = BytesIO(body)
        value = self._read(stream, self._bare, None, return_record_name=True)
        if surplus := len(body) - stream.tell():
            raise ValueError(f"{surplus} bytes follow the value")
        return value

    def fast(self, bodies: pa.Array) -> pa.Array | None:
        """See `Decoder`."""
        if self._fast_text is None:
            return None
        import pyruhvro

        marked = pc.binary_join_element_wise(bodies, _ENCODED_END_MARK, b"")
        batch = pyruhvro.deserialize_array(marked.to_pylist(), self._fast_text)
        marks = batch.column(batch.num_columns - 1)
        if pc.equal(marks, _END_MARK).true_count != len(bodies):
            return None
        batch.validate(full=True)
        return self.shape.finish(batch.to_struct_array().cast(self.shape.stored))

    def _without_logical_types(self, schema: Any, defined: dict[str, str] | None) -> Any:
        """The bare encoding. Without `defined`, it is for pyruhvro.

        Each use of a named type is then written out under a new name. An int becomes a long, which has the
        same encoding: pyruhvro would cut a larger number to 32 bits, whereas the cast in `fast` refuses it.
        """
        full = self._schema.types.expand(schema)
        kind = full["type"]
        if kind == "union":
            return [self._without_logical_types(branch, defined) for branch in full["branches"]]
        if kind in ("array", "map"):
            inner = "items" if kind == "array" else "values"
            return {"type": kind, inner: self._without_logical_types(full[inner], defined)}
        if kind == "int" and defined is None:
            return "long"
        if kind not in ("record", "enum", "fixed"):
            return kind
        if defined is not None and full["name"] in defined:
            return defined[full["name"]]
        self._names += 1
        bare = {"type": kind, "name": f"T{self._names}" if defined is None else _flat(full["name"])}
        if defined is not None:
            defined[full["name"]] = bare["name"]
        bare |= {key: full[key] for key in ("symbols", "size") if key in full}
        if kind == "record":
            bare["fields"] = [
                {"name": field["name"], "type": self._without_logical_types(field["type"], defined)}
                for field in full["fields"]
            ]
        return bare

    def _shape(self, schema: Any, outer: tuple[str, ...]) -> Shape:
        """`outer` names the enclosing types. A record inside itself becomes JSON text."""
        full = self._schema.types.expand(schema)
        kind = full["type"]
        if kind != "union":
            self._budget.spend()
        if kind in _PLAIN:
            return _scalar(full)
        has_no_columns = kind == "record" and bool(outer) and (self._budget.is_spent or not full["fields"])
        if has_no_columns or len(outer) >= MAX_DEPTH or full.get("name") in outer:
            return _AS_JSON._replace(plain=lambda value: as_text(_without_branch_names(value)))
        if kind == "union":
            return self._union(full["branches"], outer)
        if kind == "map":
            return map_shape(_PLAIN["string"], self._shape(full["values"], (*outer, "")))
        if kind == "array":
            return list_shape(self._shape(full["items"], (*outer, "")))
        fields = {
            field["name"]: self._shape(field["type"], (*outer, full["name"])) for field in full["fields"]
        }
        hints = {field["name"]: self._hints(field, _first_name(full)) for field in full["fields"]}
        return struct_shape(fields, dict.get, hints)

    def _hints(self, field: Definition, record_name: str) -> Hints:
        full = self._schema.types.expand(field["type"])
        listed = field.get("aliases")
        aliases = tuple(map(str, listed)) if isinstance(listed, list) else ()
        default = field.get("default")
        has_default = default is not None
        if full["type"] in ("union", "null"):
            return Hints(aliases, has_default=has_default)
        is_literal = full["type"] in _LITERAL_DEFAULTS and not full.keys() & {"logicalType", "connect.name"}
        return Hints(
            aliases, record_name, default if is_literal or default in ([], {}) else None, has_default
        )

    def _union(self, branches: list[Any], outer: tuple[str, ...]) -> Shape:
        """An optional value is its type. Several records are a struct, and other unions are text."""
        present = [branch for branch in branches if branch != "null"]
        if len(present) == 1:
            only = self._shape(present[0], outer)
            return only._replace(
                plain=lambda value: only.plain(value[1] if isinstance(value, tuple) else value),
                is_fast=only.is_fast and len(branches) == 2,
            )
        if not present or any(self._schema.types.expand(branch)["type"] != "record" for branch in present):
            return _AS_JSON._replace(plain=lambda value: as_text(_without_branch_names(value)))
        names = [branch_name(branch) for branch in present]
        is_unique = len(set(map(short_name, names))) == len(names)
        labels = {(short_name(name) if is_unique else _flat(name)): _flat(name) for name in names}
        fields = {label: self._shape(branch, outer) for label, branch in zip(labels, present, strict=True)}
        shape = struct_shape(fields, lambda value, label: value[1] if value[0] == labels[label] else None)
        return shape._replace(is_fast=False)


class _Survey:
    """Visits all types of a schema, also those that become JSON text.

    Raises ValueError if a few bytes could stand for countless values, as five bytes do for a billion nulls.
    """

    def __init__(self, types: AvroTypes) -> None:
        self.is_recursive = False
        self._types = types
        self._records: dict[str, int | None] = {}
        """The result for each record, or None during the record's visit."""
        self._free_values(types.root)

    def _free_values(self, schema: Any) -> int:
        """The number of values in a type that takes no bytes, and 0 for any other type."""
        full = self._types.expand(schema)
        match full["type"]:
            case "record":
                return self._of_record(full)
            case "array" if self._free_values(full["items"]):
                raise ValueError("the schema has an array whose items take no bytes")
            case "map":
                self._free_values(full["values"])
            case "union":
                for branch in full["branches"]:
                    self._free_values(branch)
        return int(full["type"] == "null" or (full["type"] == "fixed" and full["size"] == 0))

    def _of_record(self, record: Definition) -> int:
        name = record["name"]
        if name not in self._records:
            self._records[name] = None
            counts = [self._free_values(field["type"]) for field in record["fields"]]
            if sum(counts) > MAX_FIELDS:
                raise ValueError(f"the schema has more than {MAX_FIELDS} fields that take no bytes")
            self._records[name] = 1 + sum(counts) if all(counts) else 0
        self.is_recursive |= self._records[name] is None
        return self._records[name] or 0


def _first_name(record: Definition) -> str:
    """The full name under which earlier versions of a record may have been written."""
    aliases = record.get("aliases")
    namespace = record["name"].rpartition(".")[0]
    if not isinstance(aliases, list) or not aliases:
        return str(record["name"])
    return f"{namespace}.{aliases[0]}" if namespace and "." not in str(aliases[0]) else str(aliases[0])


def _flat(name: str) -> str:
    return name.replace(".", "__")


def _without_branch_names(value: Any) -> Any:
    """fastavro returns a named branch of a union as a pair of its name and its value."""
    if isinstance(value, tuple):
        return _without_branch_names(value[1])
    if isinstance(value, dict):
        return {name: _without_branch_names(part) for name, part in value.items()}
    return list(map(_without_branch_names, value)) if isinstance(value, list) else value


def _scalar(full: Definition) -> Shape:
    kind = full["type"]
    shape = _PLAIN[full["type"]]
    meaning = logical_type(full) or str(full.get("connect.name"))
    if kind in ("int", "long"):
        return shape._replace(finish=partial(leniently, NUMBERS_AS_TIMES.get(meaning, same)))
    if kind == "string":
        return shape._replace(finish=partial(leniently, TEXTS_AS_TIMES.get(meaning, same)))
    if kind in ("bytes", "fixed") and meaning == "decimal":
        decimal = decimal_shape(full["precision"], full.get("scale", 0))

        def decimals(unscaled: pa.Array) -> pa.Array:
            return pa.array(map(decimal.item, unscaled.to_pylist()), decimal.stored)

        return shape._replace(finish=partial(leniently, decimals))
    return shape


def decimal_shape(precision: int, scale: int) -> Shape:
    """A decimal that is stored as the bytes of its unscaled value. Raises ValueError for an absurd scale."""
    if abs(scale) > _LARGEST_SCALE:
        raise ValueError(f"a decimal has a scale beyond {_LARGEST_SCALE}")

    def number(data: bytes) -> Decimal:
        if len(data) > 1000:
            raise ValueError("a decimal has more than 1000 bytes")
        return Decimal(int.from_bytes(data, signed=True)).scaleb(-scale, Context(prec=2500))

    if not 0 <= scale <= precision <= _MOST_DIGITS:  # Kafka Connect allows any scale, and Parquet does not
        return Shape(pa.string(), plain=lambda data: str(number(data)), is_fast=False)
    return Shape(pa.decimal128(precision, scale), plain=number, is_fast=False)
