"""Protobuf: Google's library is the reference, and ptars is the fast decoder if it is installed.

ptars has its own ideas of enums, well-known types and damaged bytes. So Google's library checks and encodes
each message again, and ptars reads these bytes with a descriptor of bare numbers, texts and messages.
"""

import json
from collections.abc import Callable
from importlib.util import find_spec
from typing import Any, Final

import pyarrow as pa
import pyarrow.compute as pc
from google.protobuf import descriptor_pb2, descriptor_pool, json_format, message_factory
from google.protobuf.descriptor import FieldDescriptor as Field

from kraft.sdk.arrow.decoders.decoder import SchemaDecoder
from kraft.sdk.arrow.decoders.misfits import leniently
from kraft.sdk.arrow.decoders.shapes import (
    MAX_DEPTH,
    MOMENT,
    FieldBudget,
    Hints,
    Shape,
    fields_of,
    list_shape,
    map_shape,
    struct_shape,
)

_SCALARS: Final = {
    Field.CPPTYPE_BOOL: Shape(pa.bool_()),
    Field.CPPTYPE_INT32: Shape(pa.int32()),
    Field.CPPTYPE_INT64: Shape(pa.int64()),
    Field.CPPTYPE_UINT32: Shape(pa.uint32(), lambda numbers: numbers.cast(pa.int64())),
    Field.CPPTYPE_UINT64: Shape(pa.uint64(), lambda numbers: numbers.cast(pa.decimal128(20, 0))),
    Field.CPPTYPE_FLOAT: Shape(pa.float32()),
    Field.CPPTYPE_DOUBLE: Shape(pa.float64()),
    Field.CPPTYPE_STRING: Shape(pa.string()),
}
_AS_JSON: Final = Shape(
    pa.string(),
    plain=lambda message: json.dumps(json_format.MessageToDict(message, preserving_proto_field_name=True)),
    is_fast=False,
)
_FREE_FORM: Final = "google/protobuf/struct.proto"
_WRAPPERS: Final = "google/protobuf/wrappers.proto"


class ProtobufDecoder(SchemaDecoder):
    """Decodes one type of message."""

    def __init__(self, descriptor: Any) -> None:
        self._parse = message_factory.GetMessageClass(descriptor).FromString
        self._budget = FieldBudget()
        self.shape = self._fields(descriptor, (descriptor.full_name,))
        self._handler: Any = None
        if self.shape.is_fast and find_spec("ptars"):
            import ptars

            file = descriptor_pb2.FileDescriptorProto(name="bare.proto", package="bare", syntax="proto2")
            name = _add_bare(file, descriptor)
            pool = descriptor_pool.DescriptorPool()
            pool.Add(file)
            bare = pool.FindMessageTypeByName(name)
            self._handler = ptars.HandlerPool([bare.file]).get_for_message(bare)

    def read(self, body: bytes) -> object:
        """See `SchemaDecoder`."""
        return self._parse(body)

    def fast(self, bodies: pa.Array) -> pa.Array | None:
        """See `Decoder`."""
        if self._handler is None:
            return None
        canonical = []
        for message in map(self._parse, bodies.to_pylist()):
            message.DiscardUnknownFields()
            canonical.append(message.SerializePartialToString())
        batch = self._handler.list_to_record_batch(canonical)
        batch.validate(full=True)
        return self.shape.finish(batch.to_struct_array())

    def _fields(self, message: Any, outer: tuple[str, ...]) -> Shape:
        optional = {field.name for field in message.fields if field.has_presence}

        def read(value: Any, name: str) -> Any:
            return None if name in optional and not value.HasField(name) else getattr(value, name)

        shapes = {field.name: self._field(field, outer) for field in message.fields}
        return struct_shape(shapes, read, {field.name: _hints(field) for field in message.fields})

    def _field(self, field: Any, outer: tuple[str, ...]) -> Shape:
        self._budget.spend()
        if field.message_type is not None and field.message_type.GetOptions().map_entry:
            return map_shape(*(self._value(part, outer) for part in field.message_type.fields))
        shape = self._value(field, outer)
        if _is_repeated(field):
            return list_shape(shape)
        if field.has_presence:
            return shape
        default = pa.scalar(field.default_value, shape.stored)  # the encoding leaves a default out
        return shape._replace(finish=lambda values: shape.finish(values.fill_null(default)))

    def _value(self, field: Any, outer: tuple[str, ...]) -> Shape:
        if field.enum_type is not None:
            return Shape(pa.int32(), _enum_names(field.enum_type))
        if field.type == Field.TYPE_BYTES:
            return Shape(pa.binary())
        if (message := field.message_type) is None:
            return _SCALARS[field.cpp_type]
        has_no_columns = self._budget.is_spent or not message.fields or message.file.name == _FREE_FORM
        if has_no_columns or message.full_name in outer or len(outer) >= MAX_DEPTH:
            return _AS_JSON
        shape = self._fields(message, (*outer, message.full_name))
        if message.full_name == "google.protobuf.Timestamp":
            return shape._replace(finish=lambda structs: leniently(_moments, shape.finish(structs)))
        if message.file.name == _WRAPPERS:
            return shape._replace(finish=lambda structs: fields_of(shape.finish(structs))["value"])
        return shape._replace(is_fast=shape.is_fast and field.type != Field.TYPE_GROUP)


def _hints(field: Any) -> Hints:
    """A field that keeps its number and its type is the same field, whatever its name."""
    message = field.containing_type.full_name
    aliases = (f"{message} field {field.number} type {field.type}",)
    if field.has_presence:
        return Hints(aliases, has_default=field.has_default_value)
    if _is_repeated(field):
        is_map = field.message_type is not None and field.message_type.GetOptions().map_entry
        return Hints(aliases, message, {} if is_map else [])
    default = field.default_value if field.enum_type is None else field.enum_type.values[0].name
    return Hints(aliases, message, default)


def _is_repeated(field: Any) -> bool:
    return bool(field.is_repeated if hasattr(field, "is_repeated") else field.label == Field.LABEL_REPEATED)


def _enum_names(enum: Any) -> Callable[[pa.Array], pa.Array]:
    """A number without a name becomes its digits."""
    numbers = pa.array([value.number for value in enum.values], pa.int32())
    names = pa.array([value.name for value in enum.values], pa.string())
    return lambda found: pc.coalesce(names.take(pc.index_in(found, numbers)), found.cast(pa.string()))


def _moments(structs: pa.Array) -> pa.Array:
    seconds, nanos = structs.flatten()
    whole = pc.multiply_checked(seconds, 1_000_000)
    return pc.add_checked(whole, pc.divide(nanos.cast(pa.int64()), 1000)).cast(MOMENT)


def _add_bare(file: Any, message: Any) -> str:
    """Add a message with the same encoding, but without enums, maps and defaults. Returns its full name."""
    bare = file.message_type.add(name=f"M{len(file.message_type)}")
    for field in message.fields:
        added = bare.field.add(
            name=field.name,
            json_name=f"f{field.number}",
            number=field.number,
            type=Field.TYPE_INT32 if field.enum_type is not None else field.type,
            label=Field.LABEL_REPEATED if _is_repeated(field) else Field.LABEL_OPTIONAL,
        )
        if field.message_type is not None:
            added.type_name = f".{_add_bare(file, field.message_type)}"
    return f"bare.{bare.name}"
