"""Writes decoded records as text. Control characters are always escaped, and only a screen cuts values."""

import re
from collections.abc import Iterator
from typing import Final, NamedTuple

import msgspec

from cli.terminal.documents import OutputFormat, as_yaml
from cli.terminal.tables import paint
from kafkawire.records import DecodedRecord
from kraft.admin.operations.records.decoding.decoders import FoundRecord
from kraft.admin.operations.records.decoding.values import MALFORMED, DecodedValue
from kraft.admin.operations.records.json_lines import format_line
from kraft.admin.operations.safe_text import printable, printable_json
from kraft.admin.operations.units import format_size, format_time

SCREEN_TEXT: Final = 2000
"""Characters of a value that a screen shows, unless the user asks for whole values."""
_TOKEN: Final = re.compile(
    r'("[^"\\]*(?:\\.[^"\\]*)*")(?=\s*:)|("[^"\\]*(?:\\.[^"\\]*)*"?)|(-?[0-9][0-9.eE+-]*)|(true|false|null)'
)
_TOKEN_STYLES: Final = ("", "blue", "green", "cyan", "magenta")


class RecordLayout(NamedTuple):
    """The printed format of records. Without `output`, a line has only the value.

    `pretty` indents JSON, and gives each header its own lines. `with_topic` names the topic in each row.
    """

    output: OutputFormat | None
    styled: bool = False
    pretty: bool = False
    with_topic: bool = False

    def text(self, found: FoundRecord, stored: DecodedRecord) -> str:
        """A record with its line end."""
        match self.output:
            case None:
                return f"{self.value(found.value)}\n"
            case OutputFormat.TABLE:
                return self.row(found)
            case OutputFormat.NAME:
                return f"{printable(found.topic)}-{found.partition}@{found.offset}\n"
            case OutputFormat.JSON:
                line = format_line(found, stored).decode()
                return f"{self._highlighted(msgspec.json.format(line) if self.pretty else line)}\n"
            case OutputFormat.YAML:
                return _yaml_item(format_line(found, stored))

    def row(self, found: FoundRecord) -> str:
        """Time, partition and offset, key, headers and value, with a line end."""
        time = format_time(found.timestamp) if found.timestamp >= 0 else "-"
        brief = RecordLayout(None)
        key = "-" if found.key.format == "null" else brief.value(found.key)
        place = (
            f"{f'{printable(found.topic)}-' if self.with_topic else ''}{found.partition}@{found.offset:<5}"
        )
        parts = [self._paint(f"{time}  {place}", "dim"), self._paint(key, "bold")]
        if self.pretty:
            lines = (self._paint(line, "dim") for line in header_lines(found))
            return "\n".join(["  ".join(parts), *lines, self.value(found.value)]) + "\n"
        if headers := ", ".join(
            f"{printable(header.name)}={brief.value(header.value)}" for header in found.headers
        ):
            parts.append(self._paint(f"[{headers}]", "dim"))
        return "  ".join([*parts, self.value(found.value)]) + "\n"

    def value(self, value: DecodedValue) -> str:
        """A value, with marks in angle brackets if the value is null, binary, broken or cut."""
        if value.format == "null":
            return self._paint("<null>", "yellow")
        text = self.unmarked(value)
        if value.format == "binary":
            text = f"{self._paint('<binary>', 'yellow')} {text}"
        if value.as_long is not None:
            text += self._paint(f" <as int: {value.as_long}>", "yellow")
        if value.truncated:
            text += self._paint(f"… <cut: {format_size(value.size)} in all>", "yellow")
        return f"{text} {self._paint(f'<{printable(value.problem)}>', 'red')}" if value.problem else text

    def unmarked(self, value: DecodedValue) -> str:
        """A value without any mark. Null is empty, and a binary value begins with `0x`."""
        text = value.text
        if value.is_json and not value.truncated:
            if self.pretty or not text.isprintable():
                text = printable_json(msgspec.json.format(text, indent=2 if self.pretty else -1))
        else:
            text = printable(text, keep="\t\n" if self.pretty else "\t")
        if value.is_json:
            return self._highlighted(text)
        return f"0x{text}" if value.format == "binary" else text

    def _paint(self, text: str, style: str) -> str:
        return paint(text, style) if self.styled else text

    def _highlighted(self, document: str) -> str:
        if not self.styled:
            return document
        return _TOKEN.sub(lambda token: paint(token[0], _TOKEN_STYLES[token.lastindex or 0]), document)


def header_lines(found: FoundRecord) -> Iterator[str]:
    """A line for each header. The further lines of a value, such as a stack trace, are indented."""
    for header in found.headers:
        value = header.value
        if has_lines := "\n" in value.text.strip():  # a lone line end stays visible as an escape
            value = msgspec.structs.replace(value, text=value.text.replace("\r\n", "\n").removesuffix("\n"))
        first, *rest = RecordLayout(None, pretty=has_lines).value(value).split("\n")
        yield f"{printable(header.name)}: {first}"
        yield from (f"  {line.expandtabs(4)}" for line in rest)


def _yaml_item(line: bytes) -> str:
    try:
        return as_yaml([msgspec.json.decode(line)])
    except MALFORMED:  # too deep, or a number out of range; JSON is YAML too
        return f"- {line.decode()}\n"
