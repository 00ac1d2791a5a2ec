"""The tests that the log's design page names as its evidence exist."""

import re
from pathlib import Path

ROOT = Path(__file__).parents[2]


def test_each_test_in_the_table_of_deletions_exists() -> None:
    named = set(re.findall(r"`(test_\w+)`", (ROOT / "docs/design/log.md").read_text()))
    sources = "".join(path.read_text() for path in (ROOT / "tests").rglob("test_*.py"))
    assert named
    assert not named - set(re.findall(r"def (test_\w+)", sources))
