"""Finds the files in the folders that `kraft diff` and `kraft apply` are given."""

from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Final

from kraft.admin.operations.errors import invalid

_SUFFIXES: Final = (".yaml", ".yml")
_NEVER_DESCRIPTIONS: Final = frozenset({".git", ".hg", ".venv"})


class DescriptionFiles:
    """The named files, and the YAML files of the named folders. Raises OperationError or OSError.

    Links are followed, and a file that several paths reach counts once.
    """

    def __init__(self, given: Iterable[Path]) -> None:
        self._folders: list[Path] = []
        self._by_target: dict[Path, Path] = {}
        for path in given:
            for file in self._of_folder(path) if path.is_dir() else [path]:
                self._by_target.setdefault(file.resolve(), file)
        self.chosen = list(self._by_target.values())

    def _of_folder(self, folder: Path) -> list[Path]:
        self._folders.append(folder)
        files = _walk(folder, set(), with_hidden=False)
        found = [file for file in files if file.suffix.lower() in _SUFFIXES]
        if not found:
            raise invalid(f"{folder} has no *.yaml or *.yml", "Name a file.")
        return found

    def skipped(self) -> Iterator[Path]:
        """The other files of the folders. A link to nothing may stand for any files, and is refused."""
        visited: set[Path] = set()
        for folder in self._folders:
            for file in _walk(folder, visited, with_hidden=True):
                if file.is_file():
                    if file.resolve() not in self._by_target:
                        yield file
                elif file.is_symlink() and not _is_hidden(file):
                    raise invalid(f"the link {file} leads to no file or folder", "Repair or delete the link.")


def _walk(folder: Path, visited: set[Path], *, with_hidden: bool) -> Iterator[Path]:
    """Unlike `rglob`, this raises OSError for a folder that it cannot list."""
    if (target := folder.resolve()) in visited:
        return
    visited.add(target)
    for path in sorted(folder.iterdir()):
        if path.name in _NEVER_DESCRIPTIONS or (_is_hidden(path) and not with_hidden):
            continue
        if path.is_dir():
            yield from _walk(path, visited, with_hidden=with_hidden)
        else:
            yield path


def _is_hidden(path: Path) -> bool:
    return path.name.startswith(".")
