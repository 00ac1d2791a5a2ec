"""Checks the values of `cordoned.log.dirs` against `log.dirs` (KIP-1066)."""

import os
from collections.abc import Sequence
from typing import Final

ALL_DIRECTORIES: Final = "*"
"""The value that stands for every log directory."""


def directory_named(name: str, log_dirs: Sequence[str]) -> str | None:
    """The entry of `log.dirs` that a client or a setting calls `name`, or None."""
    wanted = os.path.abspath(name) if name else None
    return next((path for path in log_dirs if os.path.abspath(path) == wanted), None)


def check_cordoned(names: Sequence[str], log_dirs: Sequence[str], known: Sequence[str] = ()) -> None:
    """Raise ValueError unless `names` are in `log_dirs` or `known`, or are `*` alone."""
    if ALL_DIRECTORIES in names:
        if len(names) > 1:
            raise ValueError("* means all log directories, and must be the only entry")
        return
    for name in names:
        if name not in known and directory_named(name, log_dirs) is None:
            raise ValueError(f"{name[:200]} is not in log.dirs. Choose from {', '.join(log_dirs)}")
