"""Finds the Python blocks of the README and the SDK's pages."""

import re
import textwrap
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).resolve().parents[2]
PAGES = [ROOT / "README.md", *sorted((ROOT / "docs/sdk").glob("*.md"))]
BROKERS = re.compile(r"localhost:9092(,localhost:\d+)*")
BLOCK = re.compile(r"^ *```py(?:thon)?\n(.*?)^ *```$", re.MULTILINE | re.DOTALL)


class Snippet(NamedTuple):
    """A whole program, or a module of pytest tests."""

    page: Path
    number: int
    code: str

    def __str__(self) -> str:
        return re.sub(r"\W", "_", f"{self.page.relative_to(ROOT).with_suffix('')}_{self.number}")

    @property
    def has_tests(self) -> bool:
        return re.search(r"^(async )?def test_", self.code, re.MULTILINE) is not None

    def write(self, folder: Path, bootstrap: str = "localhost:9092") -> Path:
        path = folder / f"{self}.py"
        path.write_text(BROKERS.sub(bootstrap, self.code), encoding="utf-8")
        return path


def snippets_of(page: Path) -> list[Snippet]:
    blocks = BLOCK.findall(page.read_text(encoding="utf-8"))
    return [Snippet(page, number, textwrap.dedent(code)) for number, code in enumerate(blocks, 1)]


SNIPPETS = [snippet for page in PAGES for snippet in snippets_of(page)]
