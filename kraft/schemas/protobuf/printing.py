"""Prints a compiled file in the layout of Confluent's registry.

Messages always keep their order, because records name their type by its index.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from itertools import groupby
from typing import Any, Final

from google.protobuf.descriptor_pb2 import (
    EDITION_2023,
    EDITION_2024,
    DescriptorProto,
    EnumDescriptorProto,
    FieldDescriptorProto,
    FileDescriptorProto,
    ServiceDescriptorProto,
)

from kraft.schemas.limits import checked_size
from kraft.schemas.protobuf.compiling import Compiled
from kraft.schemas.protobuf.descriptors import (
    camel_case,
    has_own_json_name,
    label_of,
    messages_of,
    oneof_of,
    reserved_ranges,
    scope_of,
    type_of,
)
from kraft.schemas.protobuf.options import OptionPrinter, indented, listed, quoted
from kraft.schemas.protobuf.spelling import Place, Spelling
from kraft.schemas.schema import InvalidSchemaError

_MAX_FIELD_NUMBER: Final = 2**29 - 1
_MAX_ENUM_NUMBER: Final = 2**31 - 1
_EDITIONS: Final = {EDITION_2023: "2023", EDITION_2024: "2024"}
_VISIBILITIES: Final = {0: "", 1: "local ", 2: "export "}
"""The keywords of edition 2024 before a message or an enum, by their `SymbolVisibility`."""


def file_text(compiled: Compiled, *, normalize: bool) -> str:
    """The main file's text. `normalize` sorts its parts, qualifies its names, and writes maps as `map<…>`."""
    text = _Printer(compiled, normalize).file()
    checked_size(text)  # a registry must be able to parse the text that it stores
    return text


class _Printer:
    def __init__(self, compiled: Compiled, normalize: bool) -> None:
        file = compiled.main
        self._file = file
        self._normalize = normalize
        self._options = OptionPrinter(compiled)
        source = None if normalize else compiled.source
        self._spelling = Spelling(source.text, file.source_code_info.location) if source else Spelling()
        self._imports = file.dependency[:-1] if source and source.adds_meta_import else file.dependency
        # protoc refuses a map's features on an entry that is written out.
        self._maps = {
            name: entry
            for name, entry in _maps_of(file)
            if normalize
            or name not in compiled.written_entries
            or entry.field[0].options.HasField("features")
        }

    def file(self) -> str:
        file = self._file
        if file.syntax == "editions" and file.edition not in _EDITIONS:
            raise InvalidSchemaError("expected proto2, proto3, edition 2023 or edition 2024")
        syntax = (
            f'edition = "{_EDITIONS[file.edition]}";'
            if file.syntax == "editions"
            else f'syntax = "{file.syntax or "proto2"}";'
        )
        public = set(file.public_dependency)
        option_imports: Iterable[str] = getattr(file, "option_dependency", ())  # from protobuf 6.31 on
        imports = self._sorted(enumerate(self._imports), lambda numbered: quoted(numbered[1]))
        messages = [
            _block(_head("message", message), self._message(message, at, scope_of(file)))
            for at, message in _parts(file, (), "message_type")
        ]
        sections = _sections(
            [syntax, f"package {file.package};"] if file.package else [syntax],
            [f"import {quoted(name)};" for index, name in imports if index not in public]
            + [f"import public {quoted(name)};" for index, name in imports if index in public]
            + [f"import option {quoted(name)};" for name in self._sorted(option_imports, quoted)],
            self._option_lines(file, ()),
            [*messages, *self._enums(file, ())],
            self._extends(file, ()),
            self._sorted((self._service(service, at) for at, service in _parts(file, (), "service")), str),
        )
        return f"{sections}\n"

    def _sorted[T](self, items: Iterable[T], key: Callable[[T], Any]) -> list[T]:
        return sorted(items, key=key) if self._normalize else list(items)

    def _message(self, message: DescriptorProto, place: Place, scope: str) -> str:
        name = f"{scope}.{message.name}"
        fields: list[str] = []
        members: dict[int, list[str]] = {}
        groups: dict[str, str] = {}
        """A group declares a message, so its field stands among the nested messages."""
        for at, field in self._sorted(_parts(message, place, "field"), lambda placed: placed[1].number):
            if (oneof := oneof_of(field)) is not None:
                members.setdefault(oneof, []).append(self._field(field, at))
            elif field.type == field.TYPE_GROUP and field.type_name.rpartition(".")[0] == name:
                head = f"{label_of(field, self._file.syntax)}group {field.type_name.rpartition('.')[2]}"
                groups[field.type_name] = f"{head} = {field.number}{self._bracketed(field, at)}"
            else:
                fields.append(self._field(field, at))
        oneofs = _parts(message, place, "oneof_decl")
        nested = [
            _block(
                groups.get(f"{name}.{nested.name}", _head("message", nested)), self._message(nested, at, name)
            )
            for at, nested in _parts(message, place, "nested_type")
            if f"{name}.{nested.name}" not in self._maps
        ]
        return _sections(
            self._reserved(message, _MAX_FIELD_NUMBER),
            self._option_lines(message, place),
            fields,
            (self._oneof(*oneofs[index], lines) for index, lines in members.items()),
            self._extension_ranges(message, place),
            self._extends(message, place),
            [*nested, *self._enums(message, place)],
        )

    def _extension_ranges(self, message: DescriptorProto, place: Place) -> Iterator[str]:
        for at, extensions in self._sorted(
            _parts(message, place, "extension_range"), lambda placed: placed[1].start
        ):
            numbers = _range(extensions.start, extensions.end - 1, _MAX_FIELD_NUMBER)
            yield f"extensions {numbers}{self._bracketed(extensions, at)};"

    def _oneof(self, place: Place, oneof: Any, members: list[str]) -> str:
        return _block(f"oneof {oneof.name}", _sections(self._option_lines(oneof, place), members))

    def _field(self, field: FieldDescriptorProto, place: Place) -> str:
        if field.type == field.TYPE_GROUP:
            raise InvalidSchemaError("a group in a oneof or an extension is not supported: use a message")
        at = (*place, field.TYPE_NAME_FIELD_NUMBER)
        if entry := self._maps.get(field.type_name):
            key, value = map(type_of, entry.field)
            kind = f"map<{key}, {self._spelling.type_at(at, value)}>"
        else:
            label = label_of(field, self._file.syntax) if oneof_of(field) is None else ""
            kind = label + self._spelling.type_at(at, type_of(field))
        return f"{kind} {field.name} = {field.number}{self._bracketed(field, place)};"

    def _enums(self, owner: FileDescriptorProto | DescriptorProto, place: Place) -> Iterator[str]:
        for at, enum in self._sorted(_parts(owner, place, "enum_type"), lambda placed: placed[1].name):
            default, *others = _parts(enum, at, "value")  # the first value is the default, and stays first
            values = [
                f"{value.name} = {value.number}{self._bracketed(value, value_at)};"
                for value_at, value in (default, *self._sorted(others, lambda placed: placed[1].number))
            ]
            body = _sections(self._reserved(enum, _MAX_ENUM_NUMBER) + self._option_lines(enum, at) + values)
            yield _block(_head("enum", enum), body)

    def _extends(self, owner: FileDescriptorProto | DescriptorProto, place: Place) -> Iterator[str]:
        def extendee(part: tuple[Place, FieldDescriptorProto]) -> str:
            at, field = part
            return self._spelling.type_at((*at, field.EXTENDEE_FIELD_NUMBER), field.extendee)

        fields = self._sorted(
            _parts(owner, place, "extension"), lambda placed: (extendee(placed), placed[1].number)
        )
        for name, members in groupby(fields, extendee):
            yield _block(f"extend {name}", "\n".join(self._field(field, at) for at, field in members))

    def _service(self, service: ServiceDescriptorProto, place: Place) -> str:
        methods = []
        for at, method in _parts(service, place, "method"):
            request = self._spelling.type_at((*at, method.INPUT_TYPE_FIELD_NUMBER), method.input_type)
            response = self._spelling.type_at((*at, method.OUTPUT_TYPE_FIELD_NUMBER), method.output_type)
            head = f"rpc {method.name} ({'stream ' if method.client_streaming else ''}{request})"
            head += f" returns ({'stream ' if method.server_streaming else ''}{response})"
            options = "\n".join(self._option_lines(method, at))
            methods.append(f"{_block(head, options) if options else head};")
        return _block(f"service {service.name}", _sections(self._option_lines(service, place), methods))

    def _reserved(self, owner: DescriptorProto | EnumDescriptorProto, most: int) -> list[str]:
        numbers = [_range(first, last, most) for first, last in self._sorted(reserved_ranges(owner), min)]
        names = [name if self._file.syntax == "editions" else quoted(name) for name in owner.reserved_name]
        return [f"reserved {reserved};" for reserved in numbers + self._sorted(names, str)]

    def _assignments(self, owner: Any, place: Place) -> list[str]:
        found = list(_pseudo_options(owner, place)) if isinstance(owner, FieldDescriptorProto) else []
        if owner.HasField("options"):
            at = (*place, owner.OPTIONS_FIELD_NUMBER)
            found += [((*at, number), text) for number, text in self._options.assignments(owner.options)]
        found.sort(key=lambda placed: self._spelling.position(placed[0]))
        return self._sorted((text for _, text in found), lambda text: text.partition(" ")[0])

    def _option_lines(self, owner: Any, place: Place) -> list[str]:
        return [f"option {assignment};" for assignment in self._assignments(owner, place)]

    def _bracketed(self, owner: Any, place: Place) -> str:
        options = self._assignments(owner, place)
        if len(options) > 1:
            return f" {listed('[]', options)}"
        return f" [{options[0]}]" if options else ""


def _maps_of(file: FileDescriptorProto) -> Iterator[tuple[str, DescriptorProto]]:
    """The entries that `map<…>` can stand for. An entry that a text writes out may have any name or use."""
    messages = messages_of(file)
    uses = Counter(field.type_name for message in messages.values() for field in message.field)
    for scope, message in messages.items():
        for field in message.field:
            name = field.type_name
            entry = messages.get(name)
            is_map = entry and entry.options.map_entry and field.label == field.LABEL_REPEATED
            if is_map and uses[name] == 1 and name == f"{scope}.{camel_case(f'_{field.name}')}Entry":
                yield name, messages[name]


def _pseudo_options(field: FieldDescriptorProto, place: Place) -> Iterator[tuple[Place, str]]:
    if field.HasField("default_value"):
        text = field.default_value  # already escaped for bytes
        literal = {field.TYPE_STRING: quoted(text), field.TYPE_BYTES: f'"{text}"'}.get(field.type, text)
        yield (*place, field.DEFAULT_VALUE_FIELD_NUMBER), f"default = {literal}"
    if has_own_json_name(field):
        yield (*place, field.JSON_NAME_FIELD_NUMBER), f"json_name = {quoted(field.json_name)}"


def _parts(owner: Any, place: Place, attribute: str) -> list[tuple[Place, Any]]:
    """The items of one of a descriptor's lists, with their places."""
    number = owner.DESCRIPTOR.fields_by_name[attribute].number
    return [((*place, number, index), part) for index, part in enumerate(getattr(owner, attribute))]


def _sections(*sections: Iterable[str]) -> str:
    return "\n\n".join(filter(None, map("\n".join, sections)))


def _head(keyword: str, declared: DescriptorProto | EnumDescriptorProto) -> str:
    visibility = getattr(declared, "visibility", 0)  # from protobuf 6.31 on
    return f"{_VISIBILITIES[visibility]}{keyword} {declared.name}"


def _block(head: str, body: str) -> str:
    return f"{head} {{\n{indented(body)}\n}}" if body else f"{head} {{}}"


def _range(first: int, last: int, most: int) -> str:
    if first == last:
        return str(first)
    return f"{first} to max" if last == most else f"{first} to {last}"
