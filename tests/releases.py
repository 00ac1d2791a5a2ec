"""The releases and stored formats of `releases.toml`."""

from __future__ import annotations

import tomllib
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).parents[1]
_TABLES = tomllib.loads(Path(__file__).with_suffix(".toml").read_text("utf-8"))


class Row(NamedTuple):
    version: str
    format: int
    commit: str = ""
    """Empty for a version that is no release."""


ROWS = [Row(**row) for row in _TABLES["releases"]]
RELEASES = {row.version: row for row in ROWS if row.commit}
"""The released versions, oldest first."""
OLDEST, *_, LATEST = RELEASES
FORMATS = [int(each) for each in _TABLES["formats"]]


def number(version: str) -> list[int]:
    return [int(part) for part in version.split(".")]
