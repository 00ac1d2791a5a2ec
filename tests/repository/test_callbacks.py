"""A node's parts get their callbacks when they are made. A forgotten later assignment would be silent.

An optional observer adds itself to a list or tuple instead.
"""

from __future__ import annotations

import ast
from collections.abc import Iterator

import pytest

from tests.repository.test_tidy import nodes, parsed, sources

pytestmark = pytest.mark.xdist_group("sources")


def late_callbacks(tree: ast.Module) -> Iterator[tuple[int, str]]:
    """The attributes that hold a place for a callback, or that get a callback from another object."""
    for node in nodes(tree):
        match node:
            case ast.AnnAssign(target=ast.Attribute(attr=name), annotation=annotation, value=value):
                if ast.unparse(annotation).startswith("Callable[") and not isinstance(value, ast.Attribute):
                    yield node.lineno, name
            case ast.Assign(targets=targets, value=value):
                for target in targets:
                    if isinstance(target, ast.Attribute) and _is_late(target, value):
                        yield node.lineno, target.attr


def _is_late(target: ast.Attribute, value: ast.expr) -> bool:
    if ast.unparse(target.value) == "self":
        return isinstance(value, ast.Lambda) and isinstance(value.body, ast.Constant)
    return ast.unparse(value).startswith(("lambda", "partial(")) or target.attr.startswith(("on_", "when_"))


def test_no_callback_is_assigned_later() -> None:
    found = {
        f"{file}:{line}": name
        for file, path in sources("kraft/server")
        for line, name in late_callbacks(parsed(path))
    }
    assert found == {}


@pytest.mark.parametrize(
    ("code", "is_late"),
    [
        ("self.done: Callable[[], None] = lambda: None", True),
        ("self.find: Callable[[], int] | None = None", True),
        ("self.done = lambda: None", True),
        ("driver.on_failure = self._fail", True),
        ("self.links.search = partial(discover, servers)", True),
        ("slot.on_lost = (self._leave,)", True),
        ("slot.on_lost += (self._leave,)", False),
        ("self._on_failure = on_failure", False),
        ("self.observers: list[Callable[[], None]] = []", False),
    ],
)
def test_the_search_finds_each_form(code: str, is_late: bool) -> None:
    assert bool(list(late_callbacks(ast.parse(code)))) == is_late
