"""Turns the bytes of a user's file into text. A byte order mark names the encoding; otherwise it is UTF-8.

No other encoding is guessed, since a wrong guess would silently change a password or a name.
"""

import json
import re
from typing import Final

WIDE_ENCODINGS: Final = ("utf-16", "utf-32")
"""The encodings whose ASCII characters take several bytes. Windows' PowerShell writes UTF-16."""

_MARK_AT_LINE_START: Final = re.compile("^\ufeff", re.MULTILINE)
"""Files that were joined have a byte order mark at the start of each part."""


class NotTextError(ValueError):
    """A file's bytes are not text. The message goes after the file's name."""

    def __init__(self) -> None:
        super().__init__("it is not text in UTF-8, and has no byte order mark that fits its encoding")


def encoding_of(start: bytes) -> str:
    """The encoding of a file that begins with these bytes."""
    encoding = json.detect_encoding(start)  # without a mark, it would guess from zero bytes
    return encoding if encoding in WIDE_ENCODINGS else "utf-8"


def decode_text(data: bytes) -> str:
    """The text of a file, without byte order marks. Raises NotTextError."""
    try:
        text = data.decode(encoding_of(data))
    except UnicodeDecodeError:
        raise NotTextError from None
    if "\0" in text:  # as in UTF-16 without a mark
        raise NotTextError
    return _MARK_AT_LINE_START.sub("", text)


def decode_ascii_format(data: bytes) -> str:
    """The text of a format that needs only ASCII, such as PEM. An invalid byte in a comment does no harm."""
    return _MARK_AT_LINE_START.sub("", data.decode(encoding_of(data), "replace"))
