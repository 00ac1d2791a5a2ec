"""The programs of this folder leave out no command and no flag that `offered/` lists for 20c9c22."""

import ast
import re
from pathlib import Path

import pytest

from tests.released.running_node import OFFERED


@pytest.fixture(scope="module")
def syntax() -> list[ast.AST]:
    """The syntax nodes of all programs."""
    paths = [OFFERED.with_name("conftest.py"), *OFFERED.parent.glob("test_*.py")]
    return [
        node for path in paths if path != Path(__file__) for node in ast.walk(ast.parse(path.read_bytes()))
    ]


def offered(file: str) -> set[tuple[str, str]]:
    """The pairs of the lines `owner: name name …`."""
    lines = (line.split(":") for line in (OFFERED / file).read_text().splitlines())
    return {(owner, name) for owner, names in lines for name in names.split() or [""]}


def test_every_command_and_flag_is_used(syntax: list[ast.AST]) -> None:
    texts = (ast.unparse(node) for node in syntax if isinstance(node, ast.Constant | ast.JoinedStr))
    lines = "\n".join(text.removeprefix("f").strip("'\"") + " " for text in texts)
    unused = [
        (command, flag)
        for command, flag in offered("commands.txt")
        if not re.search(f"^{command} .*{flag} ", lines, re.MULTILINE)
    ]
    assert unused == []
