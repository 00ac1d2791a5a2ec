"""Reads files and pipes without blocking the event loop, and splits them into lines."""

import asyncio
import codecs
import os
import stat
from contextlib import suppress
from io import BufferedIOBase
from typing import Final

from kafkawire.codec.text_files import WIDE_ENCODINGS, encoding_of
from kraft.admin.operations.errors import invalid
from kraft.admin.operations.units import format_size
from kraft.system.loops import read_available

MAX_LINE: Final = 128 * 1024 * 1024
_CHUNK: Final = 64 * 1024
_LONGEST_MARK: Final = 4
"""The bytes of UTF-32's byte order mark."""
_END_OF_FILE: Final = b"\x1a"
"""The last byte of a file from the `copy` command of Windows."""


class InputStream:
    """A binary stream. `size` is known only for a regular file, and `position` counts the bytes read."""

    def __init__(self, stream: BufferedIOBase) -> None:
        self.position = 0
        self.size: int | None = None
        self._stream = stream
        with suppress(OSError):
            status = os.fstat(stream.fileno())
            self.size = status.st_size if stat.S_ISREG(status.st_mode) else None

    def rewind(self) -> None:
        """Go back to the first byte that was read. Only a regular file can do that."""
        self._stream.seek(-self.position, os.SEEK_CUR)
        self.position = 0

    async def read(self) -> bytes:
        """The next available bytes; empty at the end."""
        if self.size is None:
            chunk = await read_available(self._stream, _CHUNK)
        else:
            await asyncio.sleep(0)
            chunk = self._stream.read1(_CHUNK)
        self.position += len(chunk)
        return chunk

    async def read_all(self) -> bytes:
        """All bytes, up to MAX_LINE."""
        content = bytearray()
        while chunk := await self.read():
            content += chunk
            _check_length(content, MAX_LINE)
        return bytes(content)


class LineSplitter:
    """Splits at LF or CRLF, or at CR if the input has no LF.

    Bytes stay as they are, unless a byte order mark names UTF-16 or UTF-32. Such text becomes UTF-8.
    With `keeps_returns`, a line keeps the CR of its CRLF.
    """

    def __init__(self, limit: int = MAX_LINE, *, keeps_returns: bool = False) -> None:
        self._limit = limit
        self._stripped = b"" if keeps_returns else b"\r"
        self._head: bytes | None = b""
        """The first bytes, which are buffered until the encoding is known."""
        self._decoder: codecs.IncrementalDecoder | None = None
        self._rest = bytearray()
        self._has_line_feed = False

    def feed(self, chunk: bytes) -> list[bytes]:
        """The lines that this chunk completes. An empty chunk ends the input. Raises OperationError."""
        data = self._transcoded(chunk)
        self._rest += data
        lines = []
        if b"\n" in data:
            *lines, rest = bytes(self._rest).split(b"\n")
            self._rest = bytearray(rest)
            self._has_line_feed = True
        _check_length(self._rest, self._limit)
        if not chunk and (rest := bytes(self._rest).removesuffix(_END_OF_FILE)):
            lines += [rest] if self._has_line_feed else rest.splitlines()
        # Concatenated files have a byte order mark at the start of each part.
        return [line.rstrip(self._stripped).removeprefix(codecs.BOM_UTF8) for line in lines]

    def _transcoded(self, chunk: bytes) -> bytes:
        data = chunk
        if self._head is not None:
            data = self._head + chunk
            self._head = data
            # No mark has a line feed, so a short first line need not wait.
            if chunk and len(data) < _LONGEST_MARK and b"\n" not in data:
                return b""
            self._head = None
            encoding = encoding_of(data)
            if encoding in WIDE_ENCODINGS:
                self._decoder = codecs.getincrementaldecoder(encoding)()
        try:
            return data if self._decoder is None else self._decoder.decode(data, not chunk).encode()
        except UnicodeDecodeError as error:
            raise invalid(f"the input is not valid {error.encoding}", "Save the file as UTF-8.") from None


def _check_length(content: bytearray, limit: int) -> None:
    if len(content) > limit:
        raise invalid(f"a record of the input exceeds {format_size(limit)}", "Split the input into lines.")
