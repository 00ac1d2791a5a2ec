"""Finds the command lines of the pages and of `--help`."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator
from pathlib import Path

from typer.main import get_command

from cli.app import app
from cli.frame.help import HelpPage
from tests.docs.snippets import ROOT

REFERENCE = ROOT / "docs/admin/reference.md"
PAGES = [
    ROOT / "README.md",
    *sorted({*ROOT.glob("docs/**/*.md"), *ROOT.glob("examples/**/*.md")} - {REFERENCE}),
]
PROGRAMS = ("kraft", "kraft-node")

_CODE = re.compile(r"^ *```(\w*)\n(.*?)^ *```$|^ {4}([^\n]*)$", re.MULTILINE | re.DOTALL)
_CALL = re.compile(r"(^|[|;&(] *|\b(until|do) )(\w+=\S+ )*kraft(-node)? [a-z-]")
_PREPARATION = re.compile(r"(echo|printf|export|jq|seq) ")


def lines_of(page: Path) -> list[str]:
    """The lines that call the program, and the lines of `sh` blocks that prepare their input."""
    lines = []
    for language, block, indented in _CODE.findall(page.read_text(encoding="utf-8").replace("\\\n", "")):
        for written in (block or indented).splitlines():
            line = written.strip().removeprefix("$ ")
            if _CALL.search(line) or (language == "sh" and _PREPARATION.match(line)):
                lines.append(line)
    return lines


def calls_in(line: str) -> Iterator[list[str]]:
    """The arguments of each call of the program in a line."""
    words = shlex.shlex(line, posix=True, punctuation_chars=True)
    words.whitespace_split = True
    command: list[str] = []
    for word in [*words, ";"]:
        if word.strip(words.punctuation_chars) or not word:
            command.append(word)
            continue
        if command and command[0] in PROGRAMS:
            yield command[1:]
        command = []


def all_commands() -> dict[str, HelpPage]:
    """Each command by its words, such as `topics list`."""
    found = {}
    for noun, command in get_command(app).commands.items():
        verbs = getattr(command, "commands", {"": command})
        found |= {f"{noun} {verb}".strip(): each for verb, each in verbs.items()}
    return found
