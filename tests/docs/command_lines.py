"""Finds the command lines of the pages and of `--help`."""

import re
from pathlib import Path

from typer.main import get_command

from cli.app import app
from cli.frame.help import HelpPage
from tests.docs.snippets import ROOT

REFERENCE = ROOT / "docs/admin/reference.md"
TUTORIAL = ROOT / "docs/tutorial.md"
"""The tutorial starts a cluster of its own, in test_tutorial.py."""
PAGES = [
    ROOT / "README.md",
    *sorted({*ROOT.glob("docs/**/*.md"), *ROOT.glob("examples/**/*.md")} - {REFERENCE, TUTORIAL}),
]
PROGRAMS = ("kraft", "kraft-node")
APACHE_NEEDS = ("an authorizer", "Apache Kafka", "Apache Kafka 4", "a hanging one")
"""Lines with these needs run in tests/admin/commands/test_apache_lines.py."""

_CODE = re.compile(r"^ *```(\w*)\n(.*?)^ *```$|^ {4}([^\n]*)$", re.MULTILINE | re.DOTALL)
_CALL = re.compile(r"(^|[|;&(] *|\b(until|do) )(\w+=\S+ )*kraft(-node)? [a-z-]")
_PREPARATION = re.compile(r"(echo|printf|export|jq|seq|curl -f) ")


class ShownLine(str):
    """A command of a `console` block, below which the page shows the output."""

    __slots__ = ()


def is_call(line: str) -> bool:
    return _CALL.search(line) is not None


def lines_of(page: Path) -> list[str]:
    """The lines that call the program, and the lines of `sh` blocks that prepare input or run `curl -f`."""
    lines: list[str] = []
    for language, block, indented in _CODE.findall(page.read_text(encoding="utf-8").replace("\\\n", "")):
        for written in (block or indented).splitlines():
            line = written.strip().removeprefix("$ ")
            if language == "console":
                lines += [ShownLine(line)] if written.startswith("$ ") and is_call(line) else []
            elif is_call(line) or (language == "sh" and _PREPARATION.match(line)):
                lines.append(line)
    return lines


def need_of(line: str) -> str:
    """The words after `# needs`, if any."""
    return line.partition("# needs ")[2]


def all_scripts() -> dict[str, list[str]]:
    """The lines of each page and of each `--help`."""
    pages = {str(page.relative_to(ROOT)): lines_of(page) for page in PAGES}
    return pages | {f"{name} --help": command.examples for name, command in all_commands().items()}


def all_commands() -> dict[str, HelpPage]:
    """Each command by its words, such as `topics list`."""
    found = {}
    for noun, command in get_command(app).commands.items():
        verbs = getattr(command, "commands", {"": command})
        if group := getattr(command, "verbs", None):
            verbs = {**verbs, **group.commands}
        found |= {f"{noun} {verb}".strip(): each for verb, each in verbs.items()}
    return found
