"""Derives an Avro schema from a Python type."""

from collections.abc import Sequence
from typing import Any

import msgspec
from msgspec import inspect

from kraft.schemas.avro.types import branch_name, is_portable_name
from kraft.sdk.record_types import computed_fields, event_classes, model_fields, unreadable_names
from kraft.sdk.schemas.defaults import is_json

_SIMPLE: dict[type, Any] = {
    inspect.NoneType: "null",
    inspect.BoolType: "boolean",
    inspect.IntType: "long",
    inspect.FloatType: "double",
    inspect.StrType: "string",
    inspect.DecimalType: "string",  # Avro's decimal needs a scale, which the type does not state
    inspect.BytesType: "bytes",
    inspect.UUIDType: {"type": "string", "logicalType": "uuid"},
    inspect.DateType: {"type": "int", "logicalType": "date"},
    inspect.TimeType: {"type": "long", "logicalType": "time-micros"},
    inspect.DateTimeType: {"type": "long", "logicalType": "timestamp-micros"},
}
_DEFAULT_TYPES: dict[type, tuple[str, ...]] = {
    type(None): ("null",),
    bool: ("boolean",),
    int: ("long", "double"),
    float: ("double",),
    str: ("string", "enum"),
    bytes: ("bytes",),
    list: ("array",),
    tuple: ("array",),
    dict: ("map",),
}
"""The Avro types that can have a value of a Python type as default."""


def avro_schema(kind: object) -> Any:
    """The schema as a JSON value; raises TypeError with the path of a field that Avro cannot hold."""
    if classes := event_classes(kind):  # msgspec describes only unions that have tags
        return _Derivation().schema(inspect.UnionType(tuple(map(inspect.type_info, classes))), "$")
    return _Derivation().schema(inspect.type_info(kind), "$")


class _Derivation:
    """Avro defines a record or enum once, and refers to its name afterwards."""

    def __init__(self) -> None:
        self._defined: dict[str, tuple[object, str]] = {}

    def schema(self, node: inspect.Type, path: str) -> Any:
        match node:
            case inspect.Metadata():
                return self.schema(node.type, path)
            case inspect.UnionType():
                return self._union(node.types, path)
            case inspect.CollectionType():
                return {"type": "array", "items": self.schema(node.item_type, path)}
            case inspect.DictType(key_type=inspect.StrType()):
                return {"type": "map", "values": self.schema(node.value_type, path)}
            case inspect.LiteralType() if len(set(map(type, node.values))) == 1:
                return self.schema(inspect.type_info(type(node.values[0])), path)
            case inspect.EnumType():
                return self._enum(node.cls, [member.value for member in node.cls], path)
            case (
                inspect.DataclassType()
                | inspect.TypedDictType()
                | inspect.StructType(array_like=False, tag=None)
            ):
                return self._record(node.cls, node.fields, path)
            case inspect.CustomType() if hasattr(node.cls, "model_fields"):
                return self._record(node.cls, [*model_fields(node.cls), *computed_fields(node.cls)], path)
            case _ if type(node) in _SIMPLE:
                return _SIMPLE[type(node)]
        raise TypeError(f"Cannot derive an Avro schema from the type at `{path}`")

    def _union(self, members: Sequence[inspect.Type], path: str) -> list[Any]:
        """Avro allows one branch for each unnamed type, whatever the logical types, and no inner union."""
        branches: dict[str, Any] = {}
        for member in members:
            schema = self.schema(member, path)
            for branch in schema if isinstance(schema, list) else [schema]:
                name = branch_name(branch)
                if branches.setdefault(name, branch) != branch and name not in self._defined:
                    raise TypeError(f"Avro stores two types of the union at `{path}` as `{name}`")
        return list(branches.values())

    def _define(self, cls: type, avro_type: str) -> bool:
        """Reserve a class's name. Returns False if the class is defined already."""
        is_new = cls.__name__ not in self._defined
        if self._defined.setdefault(_valid(cls.__name__), (cls, avro_type))[0] != cls:
            raise TypeError(f"Two types have the name {cls.__name__}")
        return is_new

    def _enum(self, cls: type, values: list[object], path: str) -> Any:
        if not all(isinstance(value, str) and is_portable_name(value) for value in values):
            return self.schema(inspect.type_info(type(values[0])), path)
        name = cls.__name__
        return {"type": "enum", "name": name, "symbols": values} if self._define(cls, "enum") else name

    def _record(self, cls: type, fields: Sequence[inspect.Field], path: str) -> Any:
        if not self._define(cls, "record"):
            return cls.__name__
        described = [self._field(field, path) for field in fields]
        former = unreadable_names(cls) if hasattr(cls, "model_fields") else {}
        for field in described:
            if field["name"] in former:
                field["aliases"] = [former[field["name"]]]
        return {"type": "record", "name": cls.__name__, "fields": described}

    def _field(self, field: inspect.Field, path: str) -> dict[str, Any]:
        schema = self.schema(field.type, f"{path}.{field.name}")
        described = {"name": _valid(field.encode_name), "type": schema}
        default = _constant_default(field)
        branches = schema if isinstance(schema, list) else [schema]
        for index, branch in enumerate(branches):
            if self._avro_type(branch) in _DEFAULT_TYPES.get(type(default), ()):
                branches.insert(0, branches.pop(index))  # a default belongs to a union's first branch
                return {
                    **described,
                    "default": default.decode("latin-1") if isinstance(default, bytes) else default,
                }
        return described

    def _avro_type(self, schema: Any) -> object:
        if isinstance(schema, dict):
            return schema["type"]
        return self._defined[schema][1] if schema in self._defined else schema


def _constant_default(field: inspect.Field) -> object:
    """A field's default, or NODEFAULT. A factory such as `uuid4` would change the schema at every start."""
    default = (
        field.default_factory()
        if field.default_factory in (list, dict, set, frozenset, tuple)
        else field.default
    )
    try:
        plain = msgspec.to_builtins(default, builtin_types=(bytes,), order="deterministic")
    except TypeError:
        return msgspec.NODEFAULT
    return plain if isinstance(plain, bytes) or is_json(plain) else msgspec.NODEFAULT


def _valid(name: str) -> str:
    if not is_portable_name(name):
        raise TypeError(f"{name!r} is not a name that Avro allows")
    return name
