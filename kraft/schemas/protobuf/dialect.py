"""Translates the text that Confluent's registry and Java serializers print into text that protoc takes.

- A map may be written out as a message with `option map_entry = true`, which protoc refuses.
- `(confluent.field_meta)` and its siblings need no import, and keep their meaning in `package io.confluent`.
- Their `tags` may get a list, where protoc wants one assignment for each tag.
"""

import re
from typing import Final

from google.protobuf.descriptor_pb2 import FileDescriptorProto
from msgspec import Struct

from kraft.schemas.protobuf.descriptors import messages_of, scope_of
from kraft.schemas.schema import InvalidSchemaError

MAX_DEPTH: Final = 64
"""Levels of braces, and dots in a name. protoc itself allows 31 levels of messages."""

_META_FILE: Final = "confluent/meta.proto"
META_OPTION: Final = r"confluent\.(?:file|message|field|enum|enum_value)_meta"

_TAG: Final = r'"[^"\\\n]*+"'
_TOKEN: Final = re.compile(
    rf"""//.*|/\*[\s\S]*?(?:\*/|\Z)|"(?:\\.|[^"\\\n])*+"?|'(?:\\.|[^'\\\n])*+'?
    |(?P<imported>\bimport\s*+(?:(?:public|option)\s*+)?["'](?:[\w./-]*/)?meta\.proto["'])
    |(?P<entry>\boption\s++map_entry\s*+=\s*+true\s*+;)
    |(?P<statement>\boption\s*+)?\(\.?(?P<tagged>{META_OPTION})\)\.tags\s*+=\s*+
        \[(?P<tags>\s*+{_TAG}(?:\s*+,\s*+{_TAG}){{0,99}}+)\s*+\]
    |\(\.?(?P<meta>{META_OPTION})\)
    |(?P<open>(?:\bmessage\s++(?P<message>\w++)\s*+)?\{{)
    |(?P<dot>\.)|(?P<name_end>[=;:,])
    |(?P<close>\}})""",
    re.VERBOSE,
)


class Translation(Struct, frozen=True):
    """A text for protoc, with the same line numbers as the original."""

    text: bytes
    entries: frozenset[tuple[str, ...]] = frozenset()
    """The messages that were marked as entries of maps, such as `("Order", "TagsEntry")`."""
    adds_meta_import: bool = False

    def restore_entries(self, file: FileDescriptorProto) -> frozenset[str]:
        """Mark the entries again in the compiled file, and return their qualified names."""
        restored = set()
        if self.entries:
            for name, message in messages_of(file).items():
                if tuple(name.removeprefix(f"{scope_of(file)}.").split(".")) not in self.entries:
                    continue
                if [(field.name, field.number) for field in message.field] != [("key", 1), ("value", 2)]:
                    raise InvalidSchemaError(
                        f"the map entry {name[1:200]} needs the fields key = 1 and value = 2"
                    )
                restored.add(name)
                message.options.map_entry = True
                message.ClearField("oneof_decl")  # `optional` makes a oneof, which an entry must not have
                for field in message.field:
                    field.ClearField("oneof_index")
                    field.ClearField("proto3_optional")
        return frozenset(restored)


def _assigned_tags(token: re.Match[str]) -> str:
    head, separator = ("option ", ";") if token["statement"] else ("", ",")
    parts = (f"{head}(.{token['tagged']}).tags = {tag}" for tag in re.findall(_TAG, token["tags"]))
    return separator.join(parts) + "\n" * token[0].count("\n")


def translated(text: str) -> Translation:
    """Translate a file's text. Raises InvalidSchemaError for deep nesting and for lone surrogates."""
    scopes: list[str] = []
    entries: set[tuple[str, ...]] = set()
    seen: set[str | None] = set()
    dots = 0

    def replacement(token: re.Match[str]) -> str:
        nonlocal dots
        seen.add(token.lastgroup)
        match token.lastgroup:
            case "open":
                scopes.append(token["message"] or "")
            case "dot":  # protoc needs quadratic time for `option (a).b.b.b… = 1`
                dots += 1
            case "name_end":
                dots = 0
            case "close":
                del scopes[-1:]
            case "entry" if scopes and all(scopes):
                entries.add(tuple(scopes))
                return re.sub(r"\S", " ", token[0])
            case "tags":
                return _assigned_tags(token)
            case "meta":
                return f"(.{token['meta']})"
        if max(len(scopes), dots) > MAX_DEPTH:
            raise InvalidSchemaError(f"the schema is nested more than {MAX_DEPTH} levels deep")
        return token[0]

    text = _TOKEN.sub(replacement, text)
    if adds_import := bool(seen & {"meta", "tags"}) and "imported" not in seen:
        text += f'\nimport "{_META_FILE}";'
    try:
        return Translation(text.encode(), frozenset(entries), adds_import)
    except UnicodeEncodeError:
        raise InvalidSchemaError("the schema is not valid Unicode") from None
