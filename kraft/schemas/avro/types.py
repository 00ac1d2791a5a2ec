"""The parsed form of an Avro schema, and the rules for names that checks and decoders share."""

from collections.abc import Container, Mapping
from typing import Any, Final, NamedTuple

Definition = dict[str, Any]
"""A schema with a `type`. A union has the type `union`, and `branches`."""

PRIMITIVES: Final = ("null", "boolean", "int", "long", "float", "double", "bytes", "string")
NAMED: Final = ("record", "enum", "fixed")
PROMOTIONS: Final = {
    "int": ("long", "float", "double"),
    "long": ("float", "double"),
    "float": ("double",),
    "string": ("bytes",),
    "bytes": ("string",),
}
"""For a writer's type, the other types that read its values."""
INTEGERS: Final = {"int": range(-(1 << 31), 1 << 31), "long": range(-(1 << 63), 1 << 63)}


class AvroTypes(NamedTuple):
    """A schema as JSON with full names, and the named types that it may refer to. fastavro has this form."""

    root: Any
    named: Mapping[str, Any]

    def expand(self, schema: Any) -> Definition:
        """The definition of a schema, which may be a name or a union."""
        if isinstance(schema, list):
            return {"type": "union", "branches": schema}
        full: Definition = self.named.get(schema, {"type": schema}) if isinstance(schema, str) else schema
        return {**full, "type": "record"} if full["type"] == "error" else full


def is_portable_name(name: str) -> bool:
    """Whether Avro's specification allows a name. Java also allows letters beyond ASCII."""
    return name.isascii() and name.isidentifier()


def short_name(name: str) -> str:
    """A name without its namespace."""
    return name.rpartition(".")[2]


def namespace_of(name: str) -> str:
    """The namespace of a full name, or the empty text."""
    return name.rpartition(".")[0]


def branch_name(schema: str | Definition) -> str:
    """The name of a type in a union. A union has each name once."""
    if isinstance(schema, str):
        return schema
    return str(schema["name"] if schema["type"] in NAMED else schema["type"])


def has_name(schema: Definition, name: str, *, aliases_are_full: bool = False) -> bool:
    """Whether a writer's full name is the schema's name or alias. Only a full alias has a namespace."""
    aliases = schema.get("aliases", ())
    is_alias = name in aliases if aliases_are_full else short_name(name) in map(short_name, aliases)
    return is_alias or short_name(name) == short_name(schema["name"])


def written_names(field: Definition, written: Container[str]) -> list[str]:
    """The writer's fields that a reader's field matches. The field's own name comes before its aliases."""
    return [name for name in (field["name"], *field.get("aliases", ())) if name in written]


def logical_type(schema: Definition) -> str:
    """The logical type, or the empty text."""
    name = schema.get("logicalType")
    return name if isinstance(name, str) else ""


def logical_family(schema: Definition) -> str:
    """The logical type without its unit."""
    return logical_type(schema).removesuffix("-millis").removesuffix("-micros")
