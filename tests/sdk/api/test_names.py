"""The exports, their synchronous twins and the reference page agree."""

import ast
import inspect
from collections.abc import Mapping
from pathlib import Path
from typing import Any, get_overloads

import pytest

import kraft
from tests.sdk.api.reference_page import members, page, signature

PROTOCOLS = {
    "__aenter__": "__enter__",
    "__aexit__": "__exit__",
    "__aiter__": "__iter__",
    "__anext__": "__next__",
}


def test_type_checkers_see_every_export() -> None:
    nodes = ast.walk(ast.parse(inspect.getsource(kraft)))
    imports = [node for node in nodes if isinstance(node, ast.ImportFrom)]
    typed = {each.asname: node.module for node in imports for each in node.names if each.asname}
    assert typed.pop("__version__") == "kraft.version"
    assert typed == kraft._EXPORTS | dict.fromkeys(kraft._PACKAGES, "kraft")
    assert all(hasattr(kraft, name) for name in dir(kraft))


def test_one_except_clause_catches_every_error() -> None:
    errors = [getattr(kraft, name) for name in dir(kraft) if name.endswith("Error")]
    assert [each for each in errors if not issubclass(each, kraft.KafkaError)] == []


def test_every_asynchronous_class_has_a_twin() -> None:
    classes = {name: value for name in dir(kraft) if inspect.isclass(value := getattr(kraft, name))}
    awaited = {
        name for name, each in classes.items() if inspect.getmembers(each, inspect.iscoroutinefunction)
    }
    assert awaited - set(kraft.sync.__all__) == {"Serializer"}  # only the client awaits a serializer


def blocking_signatures(name: str, member: Any) -> list[str]:
    forms = [member] if isinstance(member, property) else [member, *get_overloads(member)]
    return [
        signature(name, each).removeprefix("async ").replace("Async", "").replace("Sync", "")
        for each in forms
    ]


@pytest.mark.parametrize("name", kraft.sync.__all__)
def test_twins_have_the_same_names_and_signatures(name: str) -> None:
    def described(value: Any) -> dict[str, list[str]]:
        functions = members(value) if inspect.isclass(value) else {name: value}
        return {each: blocking_signatures(each, function) for each, function in functions.items()}

    original = getattr(kraft, name)
    twin = getattr(kraft.sync, name)
    assert described(twin) == described(original)
    for awaited, blocking in PROTOCOLS.items():
        is_mapping = blocking == "__iter__" and inspect.isclass(original) and issubclass(original, Mapping)
        assert hasattr(twin, blocking) == (hasattr(original, awaited) or is_mapping)


def test_the_reference_is_up_to_date() -> None:
    written = (Path(__file__).parents[3] / "docs/sdk/reference.md").read_text(encoding="utf-8")
    is_current = written == page() + "\n"
    assert is_current, "run: make generate"
