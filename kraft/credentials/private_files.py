"""Writes files that hold secrets, and that a running program may read at any moment."""

import contextlib
import os
import tempfile
from pathlib import Path
from typing import Final

from kraft.system import files
from kraft.system.modes import under_rule

PRIVATE: Final = files.PRIVATE
PUBLIC: Final = files.PUBLIC


def replace_file(path: Path, text: str, mode: int = PRIVATE) -> None:
    """Write a file atomically. Raises OSError.

    An existing file keeps its owner, so that a node can still read what root has renewed. A new folder for
    a private file is private too.
    """
    if path.is_symlink():
        path = Path(os.path.realpath(path))
    path.parent.mkdir(under_rule(0o700) if mode == PRIVATE else 0o777, parents=True, exist_ok=True)
    descriptor, draft = tempfile.mkstemp(prefix=".", suffix=".new", dir=path.parent)
    try:
        with open(descriptor, "wb") as file:
            with contextlib.suppress(FileNotFoundError, PermissionError):
                files.take_owner(descriptor, path.stat())
            files.set_mode(descriptor, mode)
            file.write(os.fsencode(text))
            file.flush()
            files.sync_file(descriptor)
        files.replace(draft, path)
    except BaseException:
        Path(draft).unlink(missing_ok=True)
        raise
    with contextlib.suppress(OSError):  # some file systems cannot sync a directory
        files.sync_folder(path.parent)
