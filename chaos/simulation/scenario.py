"""Steers histories towards one kind of trouble, by fixing values that the seed would otherwise draw."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from msgspec import convert, to_builtins


@dataclass(frozen=True, slots=True)
class Scenario:
    """Fixed fields of a layer's shape and rates. The seed still draws all others, and all timing."""

    shape: Mapping[str, object] = field(default_factory=dict)
    rates: Mapping[str, object] = field(default_factory=dict)
    operation: str | None = None
    """The operator's action, in the layers operations and mirrors."""


RANDOM = Scenario()
"""Leaves everything to the seed."""


def override[Drawn](drawn: Drawn, fixed: Mapping[str, object]) -> Drawn:
    """A copy of a dataclass with the fixed values. Raises ValueError for an unknown field or a wrong type."""
    values = to_builtins(drawn)
    if unknown := fixed.keys() - values.keys():
        raise ValueError(f"{type(drawn).__name__} has no field {', '.join(sorted(unknown))}")
    return convert({**values, **fixed}, type(drawn))
