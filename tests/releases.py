"""The releases and stored formats, as the one table in CONTRIBUTING.md lists them."""

from __future__ import annotations

import re
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).parents[1]


class Row(NamedTuple):
    version: str
    commit: str
    """The release's commit, or words such as `unreleased`."""
    format: int


ROWS = [
    Row(version, commit, int(stored_format))
    for version, commit, stored_format in re.findall(
        r"^\| (\d+\.\d+\.\d+) \| ([^|]+) \| (\d+) \|",
        (ROOT / "CONTRIBUTING.md").read_text("utf-8"),
        re.MULTILINE,
    )
]
RELEASES = {row.version: row for row in ROWS if re.fullmatch(r"[0-9a-f]{7,40}", row.commit)}
"""The released versions, oldest first."""
OLDEST, *_, LATEST = RELEASES


def number(version: str) -> list[int]:
    return [int(part) for part in version.split(".")]
