"""Stores a union of event classes as JSON objects, in which one field names the class.

The tag's field is a field that every class declares as a `Literal` with values of its own. Otherwise the
field is `type`, and a class without that field gets its name as tag: `{"type":"Paid","cents":1250}`.
"""

from collections.abc import Callable
from contextlib import suppress
from typing import Any

import msgspec
from msgspec import inspect

from kraft.sdk.record_types import event_class_of

JsonFunctions = tuple[Callable[[Any], bytes], Callable[[bytes], Any]]
"""An encoder and a decoder."""

_DEFAULT_FIELD = "type"


class EventTags:
    """The tag's `field`, and the `tags` of each class; raises TypeError if two classes look alike."""

    def __init__(self, classes: tuple[type, ...]) -> None:
        declared = {cls: _declared_tags(cls) for cls in classes}
        shared = [name for name in declared[classes[0]] if all(name in tags for tags in declared.values())]
        distinct = [name for name in shared if _are_distinct([tags[name] for tags in declared.values()])]
        self.field = distinct[0] if distinct and _DEFAULT_FIELD not in distinct else _DEFAULT_FIELD
        self.tags = {cls: declared[cls].get(self.field) or (self._name(cls),) for cls in classes}
        if not _are_distinct(list(self.tags.values())):
            raise TypeError(
                f"two classes have the same tag. Give each a Literal of its own as `{self.field}`"
            )

    def tag_of(self, value: object, cls: type) -> object:
        """The tag of a value that has not written its tag, such as a struct that omits its defaults."""
        if len(self.tags[cls]) == 1:
            return self.tags[cls][0]
        described: Any = inspect.type_info(cls)
        return next(
            getattr(value, field.name) for field in described.fields if field.encode_name == self.field
        )

    def _name(self, cls: type) -> str:
        described: Any = inspect.type_info(cls)
        if getattr(described, "array_like", False) or getattr(described, "forbid_unknown_fields", False):
            raise TypeError(f"`{cls.__name__}` has no room for a tag. Declare every struct with tag=True")
        if any(field.encode_name == self.field for field in described.fields):
            raise TypeError(
                f"the field `{self.field}` of `{cls.__name__}` does not name the class. Give every class a "
                f'field such as `kind: Literal["{cls.__name__}"]`'
            )
        return cls.__name__


def _declared_tags(cls: type) -> dict[str, tuple[object, ...]]:
    described: Any = inspect.type_info(cls)
    tags: dict[str, tuple[object, ...]] = {}
    if getattr(described, "tag", None) is not None and not described.array_like:
        tags[described.tag_field] = (described.tag,)
    if not getattr(described, "array_like", False):
        for field in described.fields:
            if isinstance(field.type, inspect.LiteralType):
                tags[field.encode_name] = field.type.values
    return tags


def _are_distinct(tags: list[tuple[object, ...]]) -> bool:
    return len({tag for class_tags in tags for tag in class_tags}) == sum(map(len, tags))


def union_functions(functions: dict[type, JsonFunctions]) -> JsonFunctions:
    """The encoder and decoder of a union, from those of its classes; raises TypeError."""
    classes = tuple(functions)
    events = EventTags(classes)
    decoders = {tag: functions[cls][1] for cls, tags in events.tags.items() for tag in tags}
    tagged = msgspec.defstruct("Event", [("tag", Any, None)], rename={"tag": events.field})
    peek: Any = msgspec.json.Decoder(tagged).decode

    def encode(value: object) -> bytes:
        cls = event_class_of(value, classes)
        data = functions[cls][0](value)
        if (tag := peek(data).tag) is None:
            start = msgspec.json.encode({events.field: events.tag_of(value, cls)})
            return start if data == b"{}" else b"%b,%b" % (start[:-1], data[1:])
        if tag not in events.tags[cls]:
            raise ValueError(f"The tag {tag!r} does not name `{cls.__name__}` - at `$.{events.field}`")
        return data

    def decode(data: bytes) -> object:
        tag = peek(data).tag
        if isinstance(tag, str | int) and tag in decoders:
            return decoders[tag](data)
        if tag is None and len(fitting := _fitting(functions, data)) == 1:
            return fitting[0]  # as a topic with only one of the classes has written
        found = "no tag" if tag is None else repr(tag)[:100]
        raise ValueError(
            f"Expected one of {', '.join(map(repr, decoders))}, got {found} - at `$.{events.field}`"
        )

    return encode, decode


def _fitting(functions: dict[type, JsonFunctions], data: bytes) -> list[object]:
    values = []
    for _, decode in functions.values():
        with suppress(msgspec.ValidationError):
            values.append(decode(data))
    return values
