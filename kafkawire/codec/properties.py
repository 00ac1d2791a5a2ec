"""The syntax of Java properties files, which configure Kafka's nodes and clients."""

import codecs
import re
from collections.abc import Iterator

from kafkawire.codec.text_files import WIDE_ENCODINGS, decode_ascii_format, encoding_of

_ESCAPES = {"t": "\t", "n": "\n", "r": "\r", "f": "\f"}


def decode_properties(data: bytes) -> str:
    """The text of a properties file. A line that is not UTF-8 is Latin-1, as Java's format defines.

    Each line is decoded by itself, so that a comment in Latin-1 does not garble a value in UTF-8.
    """
    if encoding_of(data) in WIDE_ENCODINGS:
        return decode_ascii_format(data)
    return "".join(map(_decode_line, data.splitlines(keepends=True)))


def _decode_line(line: bytes) -> str:
    line = line.removeprefix(codecs.BOM_UTF8)
    try:
        return line.decode()
    except UnicodeDecodeError:
        return line.decode("latin-1")


def escaped_properties(text: str) -> Iterator[tuple[int, str, str]]:
    """Yield the line number, key and value of each property. Key and value still need `unescape`."""
    for number, line in _logical_lines(text):
        separator = re.search(r"(?<!\\)(?:\\\\)*(\s*[=:]\s*|\s+)", line)
        key, value = (
            (line, "") if separator is None else (line[: separator.start(1)], line[separator.end(1) :])
        )
        yield number, key, value


def _logical_lines(text: str) -> Iterator[tuple[int, str]]:
    """Numbered lines, with backslash continuations joined and comments and blank lines dropped."""
    joined = ""
    start = 0
    for number, raw in enumerate(re.split(r"\r\n?|\n", text), 1):
        line = raw.lstrip()
        if not joined:
            if not line or line[0] in "#!":
                continue
            start = number
        joined += line
        if (len(joined) - len(joined.rstrip("\\"))) % 2:
            joined = joined[:-1]
            continue
        yield start, joined
        joined = ""
    if joined:
        yield start, joined


def unescape(text: str) -> str:
    """Resolve backslash escapes; raises ValueError."""

    def character(match: re.Match[str]) -> str:
        escape = match[1]
        if escape == "u":
            raise ValueError(r"\u needs four hexadecimal digits. Write \\ for a backslash")
        return chr(int(escape[1:], 16)) if escape[0] == "u" else _ESCAPES.get(escape, escape)

    unescaped = re.sub(r"\\(u[0-9a-fA-F]{4}|.)", character, text)
    # Java writes a character above U+FFFF as two escapes.
    return unescaped.encode("utf-16", "surrogatepass").decode("utf-16", "surrogatepass")
