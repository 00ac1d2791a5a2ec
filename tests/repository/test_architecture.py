"""ARCHITECTURE.md shows the layers that the import contracts enforce. It and its tables name real code."""

import re
import tomllib
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
PAGE = (ROOT / "ARCHITECTURE.md").read_text(encoding="utf-8")
TABLES = [ROOT / f"docs/design/{name}.md" for name in ("code-map", "extending", "words", "decisions")]
PAGE_AND_TABLES = PAGE + "".join(path.read_text(encoding="utf-8") for path in TABLES)
PACKAGES = ("coordinator", "kafkawire", "kraft", "logstore", "metadata", "replication")
CONTRACTS = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))["tool"]["importlinter"][
    "contracts"
]


def test_the_picture_of_the_layers_is_that_of_the_contracts() -> None:
    enforced = [layer for each in CONTRACTS if each["type"] == "layers" for layer in each["layers"]]
    section = PAGE.partition("## Layers")[2].partition("\n## ")[0]
    pictures = "".join(re.findall(r"```text\n(.*?)```", section, re.DOTALL))
    drawn = [line.split("  ")[0] for line in pictures.splitlines()]
    assert drawn == enforced


def test_every_file_and_folder_that_the_pages_name_exists() -> None:
    named = set(re.findall(r"`((?:\w+/)+(?:\w+\.py)?)`", PAGE_AND_TABLES))
    assert len(named) > 20
    assert {name for name in named if not (ROOT / name).exists()} == set()


def test_every_class_and_member_that_the_pages_name_exists() -> None:
    named = set(re.findall(r"`([A-Z][a-z]\w*)(?:\.(\w+))?`", PAGE_AND_TABLES))
    assert len(named) > 20
    paths = [path for package in PACKAGES for path in (ROOT / package).rglob("*.py")]
    source = "".join(path.read_text(encoding="utf-8") for path in paths)
    classes = re.findall(r"^class (\w+)(.*\n(?:[ )].*\n|\n)*)", source, re.MULTILINE)
    there = {
        (name, member)
        for name, body in classes
        for member in ("", *re.findall(r"(?:def |^    |self\.)(\w+)(?:\(|:| =)", body, re.MULTILINE))
    }
    assert named - there == set()
