"""No reader of a running broker waits for the disk on the event loop."""

from __future__ import annotations

import sys
from collections import Counter
from traceback import walk_stack
from typing import Any

import pytest

from chaos.cluster.machines.loops import current_process
from logstore.disk.memory import MemoryFile
from logstore.segments.loads import Load

FRESH_FOR = 4.0
MAY_WAIT = {
    "Log.open",
    "Log.from_summary",
    "Log.close_with_summary",
    "Log.truncate_to",
    "LogContent.swap",
    "CutRecords.keep",
    "Segment.rebuild_indexes",
}
"""Changes of a log's files, which are atomic. docs/storage.md names them."""


def callers() -> list[tuple[str, str]]:
    frames = walk_stack(sys._getframe(2))
    return [(frame.f_globals["__name__"], frame.f_code.co_qualname) for frame, _ in frames]


class Witness:
    """Counts the functions that have caused loads, and the calls that have read cold bytes on a loop."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.loading: set[str] = set()
        self.waiting: Counter[str] = Counter()
        self._writes: dict[object, list[tuple[float, int]]] = {}
        for owner, name, note in (
            (MemoryFile, "read_at", self._read),
            (MemoryFile, "write_at", self._write),
            (Load, "__init__", lambda *_: self.loading.update(name for _, name in callers())),
        ):
            monkeypatch.setattr(owner, name, self._noting(getattr(owner, name), note))

    @staticmethod
    def _noting(method: Any, note: Any) -> Any:
        return lambda *arguments: note(*arguments) or method(*arguments)

    def _write(self, file: MemoryFile, position: int, _data: bytes) -> None:
        if file.path.endswith(".log"):
            self._writes.setdefault(file._inode, []).append((current_process().time(), position))

    def _read(self, file: MemoryFile, position: int, size: int) -> None:
        size = min(size, file.size() - position)
        if not file.path.endswith((".log", ".index")) or file._storage.cache.has(file, position, size):
            return
        stack = callers()
        names = [name for _, name in stack]
        outer = next(module for module, _ in stack if module.startswith(("kraft.", "chaos.")))
        if outer.startswith(("chaos.", "kraft.server.quorum")) and "LocalReplica.read" not in names:
            return  # a thread, or a check
        since = current_process().time() - FRESH_FOR
        is_fresh = any(at >= since and start <= position for at, start in self._writes.get(file._inode, ()))
        if not is_fresh and MAY_WAIT.isdisjoint(names):
            self.waiting[" < ".join(names[1:14])] += 1
