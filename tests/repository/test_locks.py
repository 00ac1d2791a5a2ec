"""The lock files agree with pyproject.toml, and work with any package index."""

from __future__ import annotations

import tomllib
from pathlib import Path

import pytest
from packaging.requirements import Requirement

ROOT = Path(__file__).resolve().parents[2]
PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
RUNTIME = [
    Requirement(line)
    for group in (PROJECT["dependencies"], *PROJECT["optional-dependencies"].values())
    for line in group
]


def pins(lock: str) -> list[Requirement]:
    """Raises InvalidRequirement for an option, such as --index-url."""
    return [Requirement(line) for line in (ROOT / lock).read_text().splitlines() if not line.startswith("#")]


@pytest.mark.parametrize("lock", ["requirements.lock", "requirements-lowest.lock"])
def test_a_lock_has_exact_versions_and_no_address(lock: str) -> None:
    assert "://" not in (ROOT / lock).read_text()
    assert all([each.operator for each in pin.specifier] == ["=="] for pin in pins(lock))
    assert {each.name for each in RUNTIME} <= {pin.name for pin in pins(lock)}, "run `make lock`"


def test_the_lowest_lock_has_the_lower_bounds() -> None:
    locked = pins("requirements-lowest.lock")
    for wanted in RUNTIME:
        (bound,) = (each.version for each in wanted.specifier if each.operator == ">=")
        assert any(pin.name == wanted.name and bound in pin.specifier for pin in locked), wanted
