"""A deferred module is loaded at its first use, and then works as the real module."""

from __future__ import annotations

import importlib
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from cli.deferred_modules import deferred

NAME = "deferred_by_a_test"


@pytest.fixture(autouse=True)
def _module(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    (tmp_path / f"{NAME}.py").write_text("text = 'abc'\ndef double(n): return 2 * n\n")
    monkeypatch.syspath_prepend(tmp_path)
    yield
    sys.modules.pop(NAME, None)


def test_listed_names_load_the_module_when_they_are_used() -> None:
    with deferred({NAME: ("double", "text"), "no_such_module": ()}):
        module = importlib.import_module(NAME)
        double, text = module.double, module.text
    assert NAME not in sys.modules
    assert (double(n=2), text.upper()) == (4, "ABC")
    assert sys.modules[NAME] is not module


def test_another_name_loads_the_module_at_once() -> None:
    with deferred({NAME: ()}):
        assert importlib.import_module(NAME).text == "abc"
    assert "double" in vars(sys.modules[NAME])


def test_a_loaded_module_stays() -> None:
    module = importlib.import_module(NAME)
    with deferred({NAME: ("double",)}):
        assert importlib.import_module(NAME) is module
    assert sys.modules[NAME] is module
