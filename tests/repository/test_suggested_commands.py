"""A command that a message suggests keeps each name as one word of the shell."""

import ast
import re
import shlex

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kafkawire.shell_words import shell_safe
from tests.repository.test_tidy import PACKAGES, nodes, parsed, sources

pytestmark = pytest.mark.xdist_group("sources")  # only one worker parses the repository

VALUE = "\0"
WITHIN_A_COMMAND = r"(^ *kraft|`kraft(-node)?) [^`]*"


def unquoted_commands(module: ast.Module) -> list[ast.expr]:
    """The texts that put a value into a command by an f-string, by `format` or by `+`."""
    examples = {
        inner
        for node in nodes(module)
        if isinstance(node, ast.keyword) and node.arg == "examples"
        for inner in ast.walk(node.value)
    }
    return [node for node in nodes(module) if node not in examples and has_unquoted_value(node)]


def has_unquoted_value(node: ast.AST) -> bool:
    match node:
        case ast.JoinedStr(values=parts):
            text = "".join(part.value if isinstance(part, ast.Constant) else VALUE for part in parts)
            return bool(re.search(WITHIN_A_COMMAND + VALUE, text))
        case ast.Constant(value=str(text)):
            return bool(re.search(WITHIN_A_COMMAND + r"\{\w*\}", text))
        case ast.BinOp(op=ast.Add(), left=ast.Constant(value=str(text))):
            return bool(re.search(WITHIN_A_COMMAND + "$", text))
    return False


def test_only_one_function_puts_values_into_commands():
    unquoted = [
        f"{name}:{node.lineno}"
        for name, path in sources(*PACKAGES)
        if re.search("[`\"'] *kraft(-node)? ", path.read_text(encoding="utf-8"))
        for node in unquoted_commands(parsed(path))
    ]
    assert not unquoted, 'write shell_safe(t"…") of kafkawire.shell_words:\n' + "\n".join(unquoted)


@pytest.mark.parametrize(
    ("source", "is_unquoted"),
    [
        ('f"Run `kraft groups delete {name}`."', True),
        ('f"kraft groups delete {name}"', True),
        ('"Run `kraft groups " f"delete {name}`."', True),
        ('"Run `kraft groups delete {name}`.".format(name=name)', True),
        ('"kraft groups delete " + name', True),
        ('f"Run `kraft groups list` to find {name}."', False),
        ('shell_safe(t"Run `kraft groups delete {name}`.")', False),
    ],
)
def test_an_unquoted_value_is_recognised(source, is_unquoted):
    assert bool(unquoted_commands(ast.parse(source))) == is_unquoted


@given(st.text())
def test_a_shell_gets_any_name_as_one_argument(name):
    words = shlex.split(shell_safe(t"kraft groups delete {name} --execute"))
    ending = ["--execute", "--", name] if name.startswith("-") else [name, "--execute"]
    assert words == ["kraft", "groups", "delete", *ending]


def test_only_the_values_within_commands_are_quoted():
    name = "a b"
    flags = ["--topic", name]
    text = shell_safe(t"{name!r} has {1500:,}: `kraft configs set {flags} key={name}`, or ask {name}.")
    assert text == "'a b' has 1,500: `kraft configs set --topic 'a b' 'key=a b'`, or ask a b."
