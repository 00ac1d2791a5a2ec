"""Checks whether one version of a file reads the data of another, by field numbers.

The rules have Confluent's names, which lead from the writer to the reader. In a FORWARD check, a message that
the new version adds is therefore MESSAGE_REMOVED. Problems and remedies speak of the old and the new version.
"""

from collections import deque
from collections.abc import Iterable, Iterator
from itertools import islice
from typing import Final

from kraft.schemas.protobuf.fields import Field, Types
from kraft.schemas.protobuf.value_changes import ValueChanges
from kraft.schemas.schema import Direction, Finding, Verdict

MAX_FINDINGS: Final = 100
"""Refusals in a verdict, and likewise warnings."""

_ENCODINGS: Final = {
    **dict.fromkeys(("int64", "uint32", "uint64", "bool", "enum"), "int32"),
    "sint64": "sint32",
    "sfixed32": "fixed32",
    "sfixed64": "fixed64",
    "string": "bytes",
    "map": "message",
}
"""Kinds that are encoded like another kind."""

_NESTING: Final = ("message", "group", "map")


def compare(new: Types, old: Types, direction: Direction) -> Verdict:
    """Compare the files' own messages, and the imported messages that their fields use."""
    if new.package != old.package:
        problem = f"the package changed from {old.package!r} to {new.package!r}"
        remedy = f"Keep the package {old.package}." if old.package else "Remove the package declaration."
        return Verdict((Finding("package", "PACKAGE_CHANGED", problem, remedy),))
    comparison = _Comparison(new, old, direction)
    refusals = tuple(islice(comparison.refusals(), MAX_FINDINGS))
    return Verdict(refusals, tuple(comparison.warnings))


class _Comparison:
    def __init__(self, new: Types, old: Types, direction: Direction) -> None:
        self._is_backward = direction == Direction.BACKWARD
        self._writer, self._reader = (old, new) if self._is_backward else (new, old)
        self._values = ValueChanges(self._writer, self._reader)
        self._pending: deque[tuple[str, str, str]] = deque()
        """Messages to compare: their place, the writer's name and the reader's name."""
        self._visited: set[tuple[str, str]] = set()
        self.warnings: list[Finding] = []

    def refusals(self) -> Iterator[Finding]:
        written = self._writer.own_messages
        read = self._reader.own_messages
        for name, message in written.items():
            outer = name.rpartition(".")[0]
            if message.options.map_entry:
                continue
            if name in read:
                self._visit(self._place(name), name, name)
            elif outer in read or outer not in written:
                problem, remedy = self._by_direction(
                    ("the message was removed", "Keep the message."),
                    ("the old version lacks the message", "Declare the message in a referenced schema."),
                )
                yield Finding(self._place(name), "MESSAGE_REMOVED", problem, remedy)
        while self._pending:
            place, writers, readers = self._pending.popleft()
            yield from self._message(place, self._writer.fields(writers), self._reader.fields(readers))

    def _by_direction[T](self, backward: T, forward: T) -> T:
        return backward if self._is_backward else forward

    def _place(self, name: str) -> str:
        return name.removeprefix(f".{self._writer.package}.").lstrip(".")

    def _visit(self, place: str, writers: str, readers: str) -> None:
        if (writers, readers) not in self._visited:
            self._visited.add((writers, readers))
            self._pending.append((place, writers, readers))

    def _warn(self, findings: Iterable[Finding]) -> None:
        self.warnings += islice(findings, MAX_FINDINGS - len(self.warnings))

    def _message(self, place: str, written: dict[int, Field], read: dict[int, Field]) -> Iterator[Finding]:
        old, new = self._by_direction((written, read), (read, written))
        for number, field in (old | new).items():
            at = f"{place}.{field.name}"
            if number in written and number in read:
                yield from self._field(at, written[number], read[number])
            elif field.label == "required":
                rule = "REQUIRED_FIELD_ADDED" if number in read else "REQUIRED_FIELD_REMOVED"
                if number in new:
                    yield Finding(at, rule, "a required field was added", "Make the field optional.")
                else:
                    yield Finding(at, rule, "a required field was removed", "Keep the field.")
        yield from _oneof_refusals(place, written, read, old)
        self._warn(_renumbered(place, old, new))

    def _field(self, place: str, written: Field, read: Field) -> Iterator[Finding]:
        old, new = self._by_direction((written, read), (read, written))
        if type_rule := _type_rule(written, read):
            problem = f"the type of field {new.number} changed from {old.shown_type} to {new.shown_type}"
            remedy = f"Keep the type {old.shown_type}, and add another field for the new type."
            yield Finding(place, type_rule, problem, remedy)
        if label_rule := _label_rule(written, read, old):
            problem = f"field {new.number} changed from {old.label} to {new.label}"
            yield Finding(place, label_rule, problem, f"Keep the field {old.label}.")
        if not type_rule and not label_rule:
            self._warn(self._values.of_field(place, written, read, old))
        if not type_rule and read.kind in _NESTING:
            inner = place if read.kind == "map" else self._place(read.type_name)
            self._visit(inner, written.type_name, read.type_name)


def _type_rule(written: Field, read: Field) -> str | None:
    if _ENCODINGS.get(written.kind, written.kind) != _ENCODINGS.get(read.kind, read.kind):
        is_scalar = written.kind not in _NESTING and read.kind not in _NESTING
        return "FIELD_SCALAR_KIND_CHANGED" if is_scalar else "FIELD_KIND_CHANGED"
    # An entry is named after its field, and a field may be renamed.
    if (
        read.kind in _NESTING
        and written.local_type != read.local_type
        and {written.kind, read.kind} != {"map"}
    ):
        return "FIELD_NAMED_TYPE_CHANGED"
    return None


def _label_rule(written: Field, read: Field, old: Field) -> str | None:
    if written.label == read.label:
        return None
    if old.kind not in (*_NESTING, "string", "bytes"):
        return "FIELD_NUMERIC_LABEL_CHANGED"
    return "REQUIRED_FIELD_ADDED" if read.label == "required" else None


def _oneof_refusals(
    place: str, written: dict[int, Field], read: dict[int, Field], old: dict[int, Field]
) -> Iterator[Finding]:
    """Oneofs count by their members, so a reader may rename or split a oneof."""
    kept = {field.oneof for field in read.values()} | {
        written[number].oneof for number in written if number in read
    }
    origins: dict[str, str | int] = {
        field.oneof: field.oneof
        for number, field in written.items()
        if field.oneof and number in read and read[number].oneof == field.oneof
    }
    """For each oneof of the reader, the writer's oneof or the number that its fields come from."""
    for number, field in written.items():
        target = read[number].oneof if number in read else None
        origin = field.oneof or number
        if number not in read and field.oneof and field.oneof in kept:
            rule = "ONEOF_FIELD_REMOVED"
            problem = f"the reader lacks this field of the oneof {field.oneof}"
        elif not target or origins.setdefault(target, origin) == origin:
            continue
        elif origins[target] == target:
            rule = "FIELD_MOVED_TO_EXISTING_ONEOF"
            problem = f"only the reader has the field in the oneof {target}, which keeps one value"
        else:
            rule = "MULTIPLE_FIELDS_MOVED_TO_ONEOF"
            problem = (
                f"the writer can set several fields of the reader's oneof {target}, which keeps one value"
            )
        if number in old and old[number].oneof:
            remedy = f"Keep the fields of the oneof {old[number].oneof} in that oneof."
        else:
            remedy = "Declare the field outside of the oneof."
        yield Finding(f"{place}.{field.name}", rule, problem, remedy)


def _renumbered(place: str, old: dict[int, Field], new: dict[int, Field]) -> Iterator[Finding]:
    numbers = {value.name: value.number for value in old.values()}
    for field in new.values():
        if (number := numbers.get(field.name, field.number)) != field.number:
            problem = f"the number changed from {number} to {field.number}, so the field loses its values"
            yield Finding(f"{place}.{field.name}", "FIELD_RENUMBERED", problem, f"Keep the number {number}.")
