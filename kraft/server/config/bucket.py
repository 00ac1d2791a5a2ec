"""Checks a bucket's URL against a node's own directories."""

from __future__ import annotations

import os
from collections.abc import Iterable
from pathlib import PurePath

from metadata.configs.store_urls import StoreUrl


def check_outside(url: str, log_dirs: Iterable[str]) -> None:
    """Raise ValueError if a `file://` URL and a log directory contain each other."""
    if (directory := StoreUrl.parse(url).directory) is None:
        return
    for each in map(os.path.abspath, log_dirs):
        if PurePath(directory).is_relative_to(each) or PurePath(each).is_relative_to(directory):
            raise ValueError(
                f"the backup would share a directory with the logs in {each}. Use another volume"
            )
