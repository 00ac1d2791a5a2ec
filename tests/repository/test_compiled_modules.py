"""The modules of the compiled build avoid code that mypyc runs differently. See docs/development.md."""

import ast
import os
import re
import subprocess
import sys
import tomllib
from collections import Counter
from collections.abc import Iterator
from importlib.machinery import EXTENSION_SUFFIXES
from pathlib import Path

import pytest
from packaging.requirements import Requirement

ROOT = Path(__file__).resolve().parents[2]
PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))
HOOK = PROJECT["tool"]["hatch"]["build"]["targets"]["wheel"]["hooks"]["custom"]


CONSUMERS = {"all", "any", "dict", "extend", "frozenset", "join", "list", "max", "min", "next", "set"}
CONSUMERS |= {"sorted", "sum", "tuple", "update"}
"""The functions for whose argument mypyc compiles a generator expression to a loop."""


def breaches(source: str) -> Iterator[str]:
    nodes = list(ast.walk(ast.parse(source)))
    calls = [node for node in nodes if isinstance(node, ast.Call) and node.args]
    consumed = {call.args[0] for call in calls if ast.unparse(call.func).split(".")[-1] in CONSUMERS}
    for node in nodes:
        match node:
            case ast.GeneratorExp() if node not in consumed:
                yield f"line {node.lineno} has a lazy generator expression"
            case ast.BinOp(ast.Call(ast.Attribute(attr="keys")), _, ast.Call(ast.Attribute(attr="keys"))):
                pass  # two views give a set, as their types say
            case ast.Attribute(attr="held" | "descriptor" | "pinned"):
                yield f"line {node.lineno} holds a descriptor"
            case ast.Attribute(ast.Name("msgspec"), "field"):
                yield f"line {node.lineno} uses msgspec.field"
            case ast.BinOp(right=ast.Call(ast.Attribute(attr="keys" | "items"))):
                yield f"line {node.lineno} combines a set with a view"
            case ast.FunctionDef() | ast.AsyncFunctionDef():
                for name, count in Counter(narrowed_attributes(node)).items():
                    if count > 1:
                        yield f"{node.name} tests {name} twice"
                is_context = any("contextmanager" in ast.unparse(each) for each in node.decorator_list)
                if not is_context and any(map(yields_before_cleaning_up, ast.walk(node))):
                    yield f"{node.name} cleans up after a yield"
                for name in deleted_variables(node):
                    yield f"{node.name} keeps {name} alive until its del"


def narrowed_attributes(function: ast.AST) -> Iterator[str]:
    for node in ast.walk(function):
        match node:
            case ast.Compare(ast.Attribute() as tested, [ast.Is() | ast.IsNot()], [ast.Constant(None)]):
                yield ast.unparse(tested)
            case ast.Call(ast.Name("isinstance"), [ast.Attribute() as tested, _]):
                yield ast.unparse(tested)


def deleted_variables(function: ast.AST) -> list[str]:
    """The local variables that a function deletes. The `del` of an unused parameter keeps nothing alive."""
    names = [node for node in ast.walk(function) if isinstance(node, ast.Name)]
    assigned = {name.id for name in names if isinstance(name.ctx, ast.Store)}
    return [name.id for name in names if isinstance(name.ctx, ast.Del) and name.id in assigned]


def yields_before_cleaning_up(node: ast.AST) -> bool:
    cleans_up = isinstance(node, ast.With) or (isinstance(node, ast.Try) and bool(node.finalbody))
    return cleans_up and any(isinstance(each, ast.Yield | ast.YieldFrom) for each in ast.walk(node))


@pytest.mark.parametrize("module", HOOK["modules"])
def test_a_compiled_module_keeps_the_rules(module: str) -> None:
    assert list(breaches((ROOT / module).read_text(encoding="utf-8"))) == []


@pytest.mark.parametrize(
    ("source", "breach"),
    [
        ("held = file.descriptor()", "line 1 holds a descriptor"),
        ("a: list[int] = msgspec.field(default_factory=list)", "line 1 uses msgspec.field"),
        ("def f(a):\n if a.b is None:\n  a.fill()\n  return a.b is None", "f tests a.b twice"),
        ("a = frozenset() & b.keys()", "line 1 combines a set with a view"),
        ("a = (each for each in b)", "line 1 has a lazy generator expression"),
        ("def f(a):\n with a:\n  yield", "f cleans up after a yield"),
        ("def f(a):\n del a\n b = set()\n yield\n del b", "f keeps b alive until its del"),
    ],
)
def test_a_breach_is_recognised(source: str, breach: str) -> None:
    assert list(breaches(source)) == [breach]


@pytest.mark.cluster
@pytest.mark.parametrize(
    ("program", "variables", "expected"),
    [
        ("pass", {}, "source"),
        ("compiled.load()", {}, "compiled"),
        ("compiled.load()", {"KAFKAWIRE_UNCOMPILED": "1"}, "source"),
        ("import kafkawire.frames; compiled.load()", {}, "source"),
    ],
)
def test_only_a_process_that_asks_first_finds_compiled_modules(tmp_path, program, variables, expected):
    for name in ("logstore.log", "kafkawire.frames"):
        (tmp_path / f"{name}{EXTENSION_SUFFIXES[0]}").touch()
    before = f"from kraft import compiled; compiled.FOLDER = {str(tmp_path)!r}"
    after = "from importlib.util import find_spec; print(find_spec('logstore.log').origin)"
    command = [sys.executable, "-c", f"{before}; {program}; {after}"]
    origin = Path(subprocess.check_output(command, env=os.environ | variables, text=True).strip())
    assert origin.parent == (tmp_path if expected == "compiled" else ROOT / "logstore")


def test_users_compile_with_the_versions_that_are_tested() -> None:
    locked = dict(re.findall(r"(?m)^([\w-]+)==(\S+)", (ROOT / "requirements.lock").read_text()))
    for wanted in map(Requirement, HOOK["compiler"] + HOOK["typed-dependencies"]):
        assert locked[wanted.name] in wanted.specifier
