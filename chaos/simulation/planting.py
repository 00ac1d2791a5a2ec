"""Plants bugs by temporarily replacing a function, method or constant. The product has no hooks for this."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from inspect import getattr_static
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


@dataclass(frozen=True, slots=True)
class Mutant:
    """A known mistake. Histories of `scenario` often expose the bug, with any seeds."""

    description: str
    replacements: tuple[Replacement, ...]
    scenario: Scenario = RANDOM

    def applied(self) -> AbstractContextManager[None]:
        """Plant the bug inside the block."""
        return replaced(self.replacements)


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
