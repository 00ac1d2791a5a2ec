"""Describes classes with fields: dataclasses, msgspec structs, pydantic models and their unions."""

from types import UnionType
from typing import Annotated, Any, Union, get_args, get_origin, get_type_hints

from msgspec import NODEFAULT, inspect

_MARKS = ("__struct_fields__", "__dataclass_fields__", "__pydantic_fields__", "__attrs_attrs__")


def has_fields(kind: object) -> bool:
    """Whether a type is a dataclass, a struct, a pydantic model or an attrs class."""
    return isinstance(kind, type) and any(hasattr(kind, mark) for mark in _MARKS)


def resolved(kind: Any) -> Any:
    """The type behind a NewType or a `type` statement."""
    while hasattr(kind, "__supertype__") or type(kind).__name__ == "TypeAliasType":
        kind = kind.__supertype__ if hasattr(kind, "__supertype__") else kind.__value__
    return kind


def union_members(kind: object) -> tuple[Any, ...]:
    """The members of a union, without annotations. Any other type is its only member."""
    kind = resolved(kind)
    if get_origin(kind) is Annotated:
        return union_members(get_args(kind)[0])
    if get_origin(kind) in (Union, UnionType):
        return tuple(member for argument in get_args(kind) for member in union_members(argument))
    return (kind,)


def event_classes(kind: object) -> tuple[type, ...]:
    """The members of a union of several classes with fields; empty for any other type."""
    members = union_members(kind)
    return members if len(members) > 1 and all(map(has_fields, members)) else ()


def event_class_of(value: object, classes: tuple[type, ...]) -> type:
    """The closest of a union's classes; raises TypeError for a value of another class."""
    for base in type(value).__mro__:
        if base in classes:
            return base
    for cls in classes:
        if cls.__qualname__ == type(value).__qualname__:
            raise redefined(cls)
    raise TypeError(f"Expected `{' | '.join(cls.__name__ for cls in classes)}`, got `{type(value).__name__}`")


def redefined(expected: type) -> TypeError:
    """The error for a value whose class has only the name of the expected class."""
    return TypeError(
        f"Expected `{expected.__name__}`, got another class of that name. If the class was defined again, as "
        "by a notebook's cell, call topic() again and make the value again"
    )


def model_fields(model: Any) -> list[inspect.Field]:
    """The fields of a pydantic model in msgspec's terms. A type that msgspec cannot describe is `Any`."""
    return [
        inspect.Field(
            name,
            asked_name(model, name) or stored_name(model, name, field.serialization_alias or name),
            _described(field.annotation),
            required=field.is_required(),
            default=NODEFAULT if field.is_required() or field.default_factory else field.default,
            default_factory=field.default_factory or NODEFAULT,
        )
        for name, field in model.model_fields.items()
    ]


def computed_fields(model: Any) -> list[inspect.Field]:
    """The computed fields of a pydantic model. They are optional, since older records lack them."""
    fields = []
    for name, field in model.model_computed_fields.items():
        kind = field.return_type
        wrapped = field.wrapped_property
        if type(kind).__name__ == "PydanticUndefinedType":  # the function's annotation has the type
            kind = get_type_hints(wrapped.fget if isinstance(wrapped, property) else wrapped.func)["return"]
        optional = inspect.UnionType((inspect.NoneType(), _described(kind)))
        fields.append(
            inspect.Field(
                name, asked_name(model, name) or field.alias or name, optional, required=False, default=None
            )
        )
    return fields


def _described(kind: object) -> inspect.Type:
    try:
        return inspect.type_info(kind)
    except TypeError:
        return inspect.AnyType()


def read_names(model: Any, name: str) -> list[str]:
    """The keys under which a pydantic model looks for a field. An `AliasPath` is no key."""
    alias = model.model_fields[name].validation_alias
    config = model.model_config
    if alias is None or config.get("validate_by_alias") is False:
        return [name]
    aliases = [choice for choice in getattr(alias, "choices", [alias]) if isinstance(choice, str)]
    return [*aliases, name] if config.get("populate_by_name") or config.get("validate_by_name") else aliases


def asked_name(model: Any, name: str) -> str | None:
    """The key that `serialize_by_alias` gives a field or a computed field. None without that setting."""
    if (by_alias := model.model_config.get("serialize_by_alias")) is None:
        return None
    field = model.model_fields.get(name)
    alias = model.model_computed_fields[name].alias if field is None else field.serialization_alias
    return str((by_alias and alias) or name)


def unreadable_names(model: Any) -> dict[str, str]:
    """For each `asked_name` that the model cannot read, the key that it reads. 0.20.0 stored that key."""
    names = {}
    for name in model.model_fields:
        asked = asked_name(model, name)
        readable = read_names(model, name)
        if asked is not None and readable and asked not in readable:
            names[asked] = readable[0]
    return names


def stored_name(model: Any, name: str, written: str) -> str:
    """A key under which the model reads a field: if possible, the key that pydantic has `written`."""
    readable = read_names(model, name)
    return written if written in readable or not readable else readable[0]
