"""Plants a bug by swapping the code of one function for an edited copy."""

from __future__ import annotations

import inspect
import pkgutil
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from types import CodeType

import pytest

from chaos.simulation.planting import MisfitError


@dataclass(frozen=True)
class PlantedEdit:
    """With the text `wrong` in place of `right` in `function` (`module:name`), the test must fail."""

    function: str
    right: str
    wrong: str
    test_file: str
    test_name: str

    @property
    def node_id(self) -> str:
        return f"tests/{self.test_file}::{self.test_name}"

    def plant(self, patch: pytest.MonkeyPatch) -> None:
        """Raises MisfitError if the function lacks the text."""
        found = pkgutil.resolve_name(self.function)
        function = found.fget if isinstance(found, property) else found
        source, path = inspect.getsource(function), inspect.getfile(function)
        if self.right not in source:
            raise MisfitError(f"{self.function} lacks {self.right!r}. Adapt tests/planted/bugs.py.")
        edited = Path(path).read_text("utf-8").replace(source, source.replace(self.right, self.wrong))
        codes = _nested(compile(edited, path, "exec"))
        patch.setattr(
            function, "__code__", next(each for each in codes if each.co_qualname == function.__qualname__)
        )


def _nested(code: CodeType) -> Iterator[CodeType]:
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield constant
            yield from _nested(constant)
