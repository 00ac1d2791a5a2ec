"""Plants bugs by temporarily replacing a function, method or constant. The product has no hooks for this."""

import inspect
import pkgutil
import re
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from inspect import getattr_static
from pathlib import Path
from types import CodeType, FunctionType
from typing import Any

from chaos.simulation.scenario import RANDOM, Scenario

_SLIPS = re.compile(r"\b(?:TypeError|AttributeError|NameError)\b")

Replacement = tuple[Any, str, Any]
"""Owner (a module or a class), name, new value."""


class MisfitError(Exception):
    """A mutant no longer matches the code, so its failure proves nothing."""


def fits(problem: str) -> bool:
    """Whether a history failed because of the planted bug, not because of a signature mismatch."""
    return _SLIPS.search(problem) is None


@dataclass(frozen=True)
class Edit:
    """The text `wrong` in place of `right`, in the source of `function` (`module:name`)."""

    function: str
    right: str
    wrong: str

    def compiled(self) -> tuple[FunctionType, CodeType]:
        """The function, and its edited code. Raises MisfitError if the function lacks the text."""
        found = pkgutil.resolve_name(self.function)
        function = found.fget if isinstance(found, property) else found
        assert isinstance(function, FunctionType)
        source = inspect.getsource(function)
        path = inspect.getfile(function)
        if self.right not in source:
            raise MisfitError(f"{self.function} lacks {self.right!r}. Adapt the planted bug.")
        edited = Path(path).read_text("utf-8").replace(source, source.replace(self.right, self.wrong))
        codes = _nested(compile(edited, path, "exec"))
        return function, next(code for code in codes if code.co_qualname == function.__qualname__)


def _nested(code: CodeType) -> Iterator[CodeType]:
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield constant
            yield from _nested(constant)


@dataclass(frozen=True, slots=True)
class Mutant:
    """A known mistake. Histories of `scenario` often expose the bug, with any seeds."""

    description: str
    replacements: tuple[Replacement | Edit, ...]
    scenario: Scenario = RANDOM

    @contextmanager
    def applied(self) -> Iterator[None]:
        """Plant the bug inside the block. Raises MisfitError."""
        with ExitStack() as undo:
            for replacement in self.replacements:
                if isinstance(replacement, Edit):
                    function, code = replacement.compiled()
                    undo.callback(setattr, function, "__code__", function.__code__)
                    function.__code__ = code
                else:
                    undo.enter_context(replaced([replacement]))
            yield


@contextmanager
def replaced(replacements: Sequence[Replacement]) -> Iterator[None]:
    """Use the new values inside the block."""
    originals = [(owner, name, getattr_static(owner, name)) for owner, name, _ in replacements]
    for owner, name, value in replacements:
        setattr(owner, name, value)
    try:
        yield
    finally:
        for owner, name, value in originals:
            setattr(owner, name, value)
