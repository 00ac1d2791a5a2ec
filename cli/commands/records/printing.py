"""Prints the records of `kraft consume`. A person gets marks in the text. A program gets only data."""

from collections.abc import Callable, Container, Iterable
from enum import StrEnum
from typing import Final

from cli.commands.records.rendering import RecordLayout
from cli.commands.records.template import RecordTemplate
from kraft.admin.operations.records.csv_rows import HOW_CHANGED, csv_header, csv_row
from kraft.admin.operations.records.decoding.values import DecodedValue
from kraft.admin.operations.records.scanning.several import ReadRecord
from kraft.admin.operations.target import REGISTRY_URL
from kraft.schemas.prefix import schema_id_of

MAX_PROBLEMS: Final = 10
"""Undecodable records that get a warning each."""
_REMARKS: Final = {
    "null": "a tombstone is printed as null; --output json keeps whole records",
    "binary": "a binary {0} is printed in hexadecimal; {1}",
    "long": "a binary {0} of 8 bytes is printed in hexadecimal; {1}",
    "framed": "a binary {0} is printed in hexadecimal; {1}, and -X " + REGISTRY_URL + "=URL may decode them",
    "escaped": "control characters in a {0} are printed as escapes; {1}",
}
_INT_FLAGS: Final = {"key": "--key-format int", "value": "--format int"}
_EXACT_FORMS: Final = {
    "key": "--key-format raw writes the bytes",
    "value": "--format raw writes the bytes",
    "header": "--output json keeps the bytes",
}


class RecordOutput(StrEnum):
    """The values of `kraft consume --output`."""

    TABLE = "table"
    JSON = "json"
    YAML = "yaml"
    NAME = "name"
    CSV = "csv"


class RecordPrinter:
    """Prints each record in a layout."""

    head = ""
    """The text before the first record."""

    def __init__(self, layout: RecordLayout) -> None:
        self._layout = layout

    def text(self, records: Iterable[ReadRecord]) -> str:
        """The records with their line ends. Raw bytes beyond UTF-8 are surrogates, as in `os.fsdecode`."""
        return "".join(map(self._record, records))

    def _record(self, record: ReadRecord) -> str:
        return self._layout.text(*record)


class CsvPrinter(RecordPrinter):
    """Prints the columns of the console's export. `warn` gets the first changed cell of each column."""

    def __init__(self, warn: Callable[[str], None], *, with_topic: bool) -> None:
        self._warn = warn
        self._reported: set[str] = set()
        self.head = csv_header(with_topic=with_topic)
        self._with_topic = with_topic

    def _record(self, record: ReadRecord) -> str:
        found = record.found
        row = csv_row(found, with_topic=self._with_topic)
        for column in row.changed:
            if column not in self._reported:
                self._reported.add(column)
                self._warn(
                    f"cells of the column {column} are changed {HOW_CHANGED}, first at "
                    f"{found.topic}-{found.partition}@{found.offset}; --output json keeps whole records"
                )
        return row.text


class DataPrinter(RecordPrinter):
    """Prints one value a line, or a template, without marks. `warn` gets each kind of remark once.

    `raw` may name `key` and `value`, whose bytes are then written as they are.
    """

    def __init__(
        self,
        layout: RecordLayout,
        template: RecordTemplate | None,
        raw: Container[str],
        warn: Callable[[str], None],
    ) -> None:
        super().__init__(layout)
        self._template = template
        self._raw = raw
        self._warn = warn
        self._remarked: set[tuple[str, str]] = set()
        self._problems = 0

    def _record(self, record: ReadRecord) -> str:
        found = record.found
        self._current = found
        if self._template is not None:
            return self._template.text(record, self._spelled)
        if record.stored.value is None and "value" not in self._raw:
            self._remark("null", "value")
            return "null\n"
        return self._spelled("value", found.value, record.stored.value) + "\n"

    def _spelled(self, part: str, value: DecodedValue, data: bytes | None) -> str:
        if part in self._raw:
            return (data or b"").decode(errors="surrogateescape")
        text = self._layout.unmarked(value)
        if value.problem:
            self._report(part, value.problem)
        if value.as_long is not None and part in _INT_FLAGS:
            self._remark("long", part, f"; {_INT_FLAGS[part]} reads it as {value.as_long}")
        elif value.format == "binary":
            has_id = not value.problem and schema_id_of(data or b"")
            self._remark("framed" if has_id else "binary", part)
        elif not value.is_json and text != value.text:
            self._remark("escaped", part)
        return text

    def _remark(self, kind: str, part: str, hint: str = "") -> None:
        if (kind, part) not in self._remarked:
            self._remarked.add((kind, part))
            self._warn(f"{self._place}: {_REMARKS[kind].format(part, _EXACT_FORMS[part])}{hint}")

    def _report(self, part: str, problem: str) -> None:
        self._problems += 1
        if self._problems <= MAX_PROBLEMS:
            self._warn(f"{self._place}: the {part} is printed undecoded: {problem}")
        elif self._problems == MAX_PROBLEMS + 1:
            self._warn("further records are printed undecoded; --output json names each problem")

    @property
    def _place(self) -> str:
        found = self._current
        return f"{found.topic}-{found.partition}@{found.offset}"
