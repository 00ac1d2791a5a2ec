"""Docstrings start with a name or a verb, class names mean one thing, and handlers have typed messages."""

from __future__ import annotations

import ast
import re
from collections import defaultdict

from tests.repository.test_tidy import PACKAGES, functions, parsed, sources

RIDDLE = re.compile(r"\s*(What|Who|Whom|Whose|How|Where|Which|Whoever|Whatever|See the module)\b")


def test_no_docstring_starts_with_a_question_word() -> None:
    riddles = []
    for name, path in sources(*PACKAGES, "tests", "benchmarks", "interop"):
        for node in ast.walk(parsed(path)):
            match node:
                case ast.Expr(ast.Constant(str(text))) if RIDDLE.match(text):
                    riddles.append(f"{name}:{node.lineno}")
    assert not riddles, "start with the thing's name or a verb:\n" + "\n".join(riddles)


def test_no_two_classes_of_the_product_share_a_name() -> None:
    """Declared messages are exempt: the hand-written form of a message has Kafka's name too."""
    homes = defaultdict(list)
    for name, path in sources(*PACKAGES):
        for node in parsed(path).body:
            if isinstance(node, ast.ClassDef) and not name.startswith("kafkawire/protocol/"):
                homes[node.name].append(name)
    assert {name: files for name, files in homes.items() if len(files) > 1 and name[0] != "_"} == {}


def test_no_handler_has_any_in_a_signature() -> None:
    untyped = [
        f"{name}:{function}"
        for name, path in sources("kraft/broker/handlers")
        for function, node in functions(parsed(path))
        if any(re.search(r"\bAny\b", ast.unparse(part)) for part in (node.args, node.returns))
    ]
    assert untyped == []
