"""Docstrings start with a name or a verb, type names mean one thing, and handlers have typed messages."""

from __future__ import annotations

import ast
import re
from collections import defaultdict

import pytest

import kraft.sync
from tests.repository.test_tidy import PACKAGES, ROOT, functions, nodes, parsed, sources

TYPE_NAME = re.compile(r"[A-Z]\w*[a-z]")
pytestmark = pytest.mark.xdist_group("sources")  # only one worker parses the repository

RIDDLE = re.compile(r"\s*(What|Who|Whom|Whose|How|Where|Which|Whoever|Whatever|See the module)\b")


def test_no_docstring_starts_with_a_question_word() -> None:
    riddles = []
    for name, path in sources(*PACKAGES, "tests", "benchmarks", "interop"):
        for node in nodes(parsed(path)):
            match node:
                case ast.Expr(ast.Constant(str(text))) if RIDDLE.match(text):
                    riddles.append(f"{name}:{node.lineno}")
    assert not riddles, "start with the thing's name or a verb:\n" + "\n".join(riddles)


def test_no_comment_in_another_language_starts_with_a_question_word() -> None:
    files = [
        path
        for folder in ("interop", "kraft", "tests")
        for path in (ROOT / folder).rglob("*")
        if path.suffix in {".go", ".java", ".js", ".mjs", ".css"}
    ]
    assert files
    comment = re.compile(r"(//|/\*\*?)[\s*]*" + RIDDLE.pattern)
    assert [path for path in files if comment.search(path.read_text(encoding="utf-8"))] == []


def type_names(path):
    """The public classes and type aliases of a module, without deprecated aliases."""
    lines = path.read_text(encoding="utf-8").split("\n")
    for node in parsed(path).body:
        match node:
            case ast.Assign(value=ast.Call(ast.Name("TypeVar" | "ParamSpec"))):
                pass
            case ast.ClassDef(name) if not name.startswith("_"):
                yield name
            case ast.Assign([ast.Name(name)]) | ast.AnnAssign(ast.Name(name)):
                if TYPE_NAME.match(name) and not lines[node.lineno - 1].endswith("# deprecated"):
                    yield name


def test_no_two_types_of_the_product_share_a_name() -> None:
    """A hand-written message has the name of its declaration, and `kraft.sync` repeats the SDK's names."""
    homes = defaultdict(list)
    for file, path in sources(*PACKAGES):
        for name in type_names(path):
            is_twin = file.startswith("kraft/sync/") and name in kraft.sync.__all__
            if not is_twin and not file.startswith("kafkawire/protocol/"):
                homes[name].append(file)
    assert {name: files for name, files in homes.items() if len(files) > 1} == {}


def test_no_handler_has_any_in_a_signature() -> None:
    untyped = [
        f"{name}:{function}"
        for name, path in sources("kraft/broker/handlers")
        for function, node in functions(parsed(path))
        if any(re.search(r"\bAny\b", ast.unparse(part)) for part in (node.args, node.returns))
    ]
    assert untyped == []
