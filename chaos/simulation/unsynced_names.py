"""The names of a simulated disk, and what a power loss leaves of them.

The creation, rename or removal of a file or directory is durable only after a sync of the directory that has
the name. A sync of the file itself does not help. Of each directory's later changes, a power loss keeps a
prefix, whatever it keeps in other directories. A rename between two directories is kept or lost in both.
The names at the top stand for mount points, and are durable at once.
"""

from collections import deque
from collections.abc import Callable, Iterator
from typing import Any


class _Directory:
    """An entry is a `_Directory`, or a file's inode."""

    __slots__ = ("durable", "entries", "unsynced")

    def __init__(self) -> None:
        self.entries: dict[str, Any] = {}
        self.durable: dict[str, Any] = {}
        self.unsynced: deque[_Change] = deque()


class _Change:
    """One operation. Each edit gives a name in a directory its new entry, or None."""

    __slots__ = ("directories", "edits")

    def __init__(self, *edits: tuple[_Directory, str, Any]) -> None:
        self.edits = edits
        self.directories = tuple(dict.fromkeys(directory for directory, _, _ in edits))


class UnsyncedNames:
    """Follows the operations that have succeeded on a storage."""

    def __init__(self) -> None:
        self._root = _Directory()

    def created(self, path: str, inode: object) -> None:
        """Note a new file."""
        self._change((*self._place(path), inode))

    def created_directory(self, path: str) -> None:
        """Note a new, empty directory."""
        self.created(path, _Directory())

    def removed(self, path: str) -> None:
        """Note the removal of a file or of an empty directory."""
        self._change((*self._place(path), None))

    def renamed(self, old: str, new: str) -> None:
        """Note the rename of a file or directory."""
        source, name = self._place(old)
        self._change((source, name, None), (*self._place(new), source.entries[name]))

    def sync(self, directory: str) -> None:
        """Make the names of a directory durable."""
        found = self._directory(directory)
        if found.unsynced:
            _keep(found.unsynced[-1])

    def lose_power(self, draw_kept: Callable[[int], int]) -> None:
        """Undo the unsynced changes of each directory, except for the first `draw_kept(count)`."""
        directories = self._reachable()
        for directory in directories:
            if directory.unsynced and (kept := draw_kept(len(directory.unsynced))):
                _keep(directory.unsynced[kept - 1])
        for directory in directories:
            directory.unsynced.clear()
            directory.entries = dict(directory.durable)

    def files(self) -> dict[str, Any]:
        """The inodes by path."""
        return {path: entry for path, entry in _walk("", self._root) if not isinstance(entry, _Directory)}

    def directories(self) -> dict[str, set[str]]:
        """The names in each directory, by path."""
        return {
            path: {name.lstrip("/") for name in entry.entries}
            for path, entry in _walk("", self._root)
            if isinstance(entry, _Directory)
        }

    def _directory(self, path: str) -> _Directory:
        if not path:
            return self._root
        parent, name = self._place(path)
        found: _Directory = parent.entries[name]
        return found

    def _place(self, path: str) -> tuple[_Directory, str]:
        parent, _, name = path.rpartition("/")
        return self._directory(parent), name if parent else path  # a name at the top keeps its slash

    def _change(self, *edits: tuple[_Directory, str, Any]) -> None:
        change = _Change(*edits)
        for directory, name, entry in edits:
            _set(directory.entries, name, entry)
        for directory in change.directories:
            directory.unsynced.append(change)
        if self._root in change.directories:
            _keep(change)

    def _reachable(self) -> list[_Directory]:
        """The directories that may have a name after a power loss."""
        found = [self._root]
        seen = set(found)
        for directory in found:
            named = (entry for change in directory.unsynced for _, _, entry in change.edits)
            for entry in (*directory.durable.values(), *named):
                if isinstance(entry, _Directory) and entry not in seen:
                    seen.add(entry)
                    found.append(entry)
        return found


def _keep(change: _Change) -> None:
    """Make a change durable, after the earlier changes of its directories."""
    for directory in change.directories:
        while directory.unsynced[0] is not change:
            _keep(directory.unsynced[0])
    for directory in change.directories:
        directory.unsynced.popleft()
    for directory, name, entry in change.edits:
        _set(directory.durable, name, entry)


def _set(entries: dict[str, Any], name: str, entry: object) -> None:
    if entry is None:
        del entries[name]
    else:
        entries[name] = entry


def _walk(path: str, entry: object) -> Iterator[tuple[str, Any]]:
    yield path, entry
    if isinstance(entry, _Directory):
        for name, child in entry.entries.items():
            yield from _walk(f"{path}/{name}" if path else name, child)
