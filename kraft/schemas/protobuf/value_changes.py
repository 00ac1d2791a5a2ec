"""Finds the changes of a field that the rules allow, but after which a reader sees other values."""

from collections.abc import Iterator
from typing import Final

from kraft.schemas.protobuf.fields import Field, Types
from kraft.schemas.schema import Finding

_WIDER: Final = {
    "bool": ("int32", "int64", "uint32", "uint64"),
    "enum": ("int32", "int64"),
    "int32": ("int64",),
    "uint32": ("int64", "uint64"),
    "sint32": ("sint64",),
    "string": ("bytes",),
    "map": ("message",),
}
"""The other kinds that hold every value of a kind."""

_LOSSES: Final = {
    "string": "bytes that are not UTF-8 make the record unreadable",
    "map": "entries with equal keys are lost",
    "enum": "numbers outside of the enum have no name, or are lost",
}
"""The consequence by the reader's kind."""


class ValueChanges:
    """Compares the values that a writer's and a reader's fields can have."""

    def __init__(self, writer: Types, reader: Types) -> None:
        self._writer = writer
        self._reader = reader
        self._compared_enums: set[tuple[str, str]] = set()

    def of_field(self, place: str, written: Field, read: Field, old: Field) -> Iterator[Finding]:
        """Warnings for two compatible fields. `old` is either field. An enum is reported at its first use."""
        if read.kind != written.kind and read.kind not in _WIDER.get(written.kind, ()):
            loss = _LOSSES.get(read.kind, "values that do not fit become other values")
            problem = f"{written.shown_type} is read as {read.shown_type}, so {loss}"
            remedy = f"Keep the type {old.shown_type}."
            yield Finding(place, "FIELD_TYPE_NARROWED", problem, remedy)
        if written.label == "repeated" and read.label != "repeated":
            problem = "a list is read as one value, so its items are dropped or merged"
            remedy = f"Keep the field {old.label}."
            yield Finding(place, "REPEATED_FIELD_READ_AS_SINGULAR", problem, remedy)
        if written.label == read.label == "singular":
            before = _default(written, self._writer)
            after = _default(read, self._reader)
            if before != after:
                problem = f"an absent value means {before!r} to the writer, and {after!r} to the reader"
                yield Finding(place, "FIELD_DEFAULT_CHANGED", problem, "Keep the default.")
        if written.kind == read.kind == "enum":
            yield from self._of_enum(place, written.type_name, read.type_name)

    def _of_enum(self, place: str, writers: str, readers: str) -> Iterator[Finding]:
        if (writers, readers) in self._compared_enums:
            return
        self._compared_enums.add((writers, readers))
        written = self._writer.enums[writers]
        read = self._reader.enums[readers]
        if moved := next(
            (name for name, number in written.items() if read.get(name, number) != number), None
        ):
            problem = f"{moved} is {written[moved]} to the writer, and {read[moved]} to the reader"
            yield Finding(place, "ENUM_VALUE_RENUMBERED", problem, f"Keep the number of {moved}.")
        known = set(read.values())
        if lost := next((name for name in written if name not in read and written[name] not in known), None):
            problem = f"the reader's enum lacks {lost} = {written[lost]}"
            yield Finding(place, "ENUM_VALUE_UNKNOWN", problem, "Keep the values of the enum.")


def _default(field: Field, types: Types) -> str:
    """The value of an absent field, spelled alike for compatible kinds."""
    if field.kind in ("string", "bytes"):
        return field.default or ""
    if field.kind == "enum":
        numbers = types.enums[field.type_name]
        return str(numbers[field.default or next(iter(numbers))])
    return {"false": "0", "true": "1"}.get(field.default or "", field.default or "0")
