"""A timetable in a temporary file, for a backlog that does not fit into memory.

With only its memory, a relay reads the whole delay topic once for each buffer of records that it delivers.
With this file it reads the topic once. SQLite deletes the file when it is closed, or when the process ends.
"""

import math
from collections.abc import Callable
from typing import Any, Final

import msgspec

MAX_BYTES = 2**30
_PAGE_BYTES: Final = 4096


class TimetableFileError(Exception):
    """The file is full, or cannot be written. Its content is then incomplete."""


class TimetableFile[R]:
    """Holds all undelivered records. The methods are those of `Timetable`, and raise TimetableFileError.

    A record is a tuple. `from_fields` gets its fields back, with lists in the place of tuples.
    """

    def __init__(self, from_fields: Callable[..., R]) -> None:
        self._from_fields = from_fields
        try:
            import sqlite3  # some builds of Python lack this module
        except ImportError as error:
            raise TimetableFileError(str(error)) from error
        self._database = sqlite3.connect("", isolation_level=None)
        self._database.executescript(f"""
            pragma page_size = {_PAGE_BYTES};
            pragma max_page_count = {MAX_BYTES // _PAGE_BYTES};
            pragma journal_mode = off;
            create table waiting (position integer primary key, name blob unique, due_ms, size, record);
            create index by_time on waiting (due_ms);
        """)

    @property
    def next_due(self) -> float:
        [(due_ms,)] = self._run("select min(due_ms) from waiting")
        return math.inf if due_ms is None else int(due_ms)

    def add(self, name: bytes, offset: int, due_ms: int, size: int, record: R) -> None:
        self._run(
            "replace into waiting values (?, ?, ?, ?, ?)",
            offset,
            name,
            due_ms,
            size,
            msgspec.msgpack.encode(record),
        )

    def remove(self, name: bytes) -> None:
        self._run("delete from waiting where name = ?", name)

    def take(self, now_ms: int, limit: int, most_bytes: float = math.inf) -> list[R]:
        due = "select name, size from waiting where due_ms <= ? order by due_ms, position limit ?"
        records = []
        for name, size in self._run(due, now_ms, limit):
            [(stored,)] = self._run("select record from waiting where name = ?", name)
            records.append(self._from_fields(*msgspec.msgpack.decode(stored)))
            self.remove(name)
            most_bytes -= size
            if most_bytes <= 0:
                break
        return records

    def close(self) -> None:
        self._database.close()

    def _run(self, statement: str, *parameters: object) -> list[Any]:
        try:
            return self._database.execute(statement, parameters).fetchall()
        except self._database.Error as error:
            raise TimetableFileError(str(error)) from error
