"""Cuts a stream of bytes into JSON objects, in time that is linear in the bytes."""

import re
from collections.abc import Iterator
from typing import Final

from kraft.server.http_api.errors import RestError

_BETWEEN: Final = re.compile(rb"[ \t\r\n\xef\xbb\xbf]*")
"""White space, and the byte order marks of joined files."""
_PLAIN: Final = re.compile(rb'[^"{}]*')
_TEXT: Final = re.compile(rb'[^"\\]*(?:\\.[^"\\]*)*', re.DOTALL)
_QUOTE, _OPEN, _CLOSE = b'"{}'


class ObjectSplitter:
    """Finds the objects' ends by their braces, and checks nothing else. `limit` is an object's bytes."""

    def __init__(self, limit: int) -> None:
        self.pending = bytearray()
        """The bytes of an unfinished object."""
        self._limit = limit
        self._scanned = 0
        self._depth = 0
        self._is_in_text = False

    def feed(self, data: bytes) -> Iterator[bytes]:
        """The objects that `data` completes. Raises RestError, after which the stream cannot go on."""
        pending = self.pending
        pending += data
        while True:
            if not self._depth:
                del pending[: self._end_of(_BETWEEN)]
                if pending and pending[0] != _OPEN:
                    raise RestError(400, "Each record must be a JSON object, without a list or commas.")
            at = self._end_of(_TEXT if self._is_in_text else _PLAIN)
            self._scanned = at
            if at >= self._limit:
                raise RestError(413, f"The record is longer than {self._limit:,} bytes.")
            if at == len(pending) or (mark := pending[at]) not in b'"{}':  # or half of an escape
                return
            self._scanned += 1
            self._is_in_text ^= mark == _QUOTE
            self._depth += (mark == _OPEN) - (mark == _CLOSE)
            if not self._depth:
                yield bytes(pending[: at + 1])
                del pending[: at + 1]
                self._scanned = 0

    def _end_of(self, pattern: re.Pattern[bytes]) -> int:
        found = pattern.match(self.pending, self._scanned)
        assert found is not None, "each pattern matches an empty text"
        return found.end()
