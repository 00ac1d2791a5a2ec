"""The releases and stored formats of `releases.toml`."""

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
ADDED_SETTINGS = {
    int(each): table["settings"] for each, table in _TABLES["formats"].items() if table.keys() == {"settings"}
}
"""The config keys of each level that adds nothing else. The sample before such a level stands for it."""
FORMATS = [int(each) for each in _TABLES["formats"] if int(each) not in ADDED_SETTINGS]
"""The formats that need a sample."""


def number(version: str) -> list[int]:
    return [int(part) for part in version.split(".")]
