"""The lock files agree with pyproject.toml, and work with any package index."""

import tomllib
from pathlib import Path

import pytest
from packaging.requirements import Requirement
from packaging.version import Version

ROOT = Path(__file__).resolve().parents[2]
PYPROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())
PROJECT = PYPROJECT["project"]
TOOLS = [
    Requirement(line)
    for group in PYPROJECT["dependency-groups"].values()
    for line in group
    if isinstance(line, str)
]
RUNTIME = [
    Requirement(line)
    for group in (PROJECT["dependencies"], *PROJECT["optional-dependencies"].values())
    for line in group
]
WITHOUT_MAJOR_VERSIONS = {"fsspec", "regex", "pywin32"}
"""These libraries number their releases by date or by build."""


def pins(lock: str) -> list[Requirement]:
    """Raises InvalidRequirement for an option, such as --index-url."""
    return [Requirement(line) for line in (ROOT / lock).read_text().splitlines() if not line.startswith("#")]


@pytest.mark.parametrize("lock", ["requirements.lock", "requirements-lowest.lock"])
def test_a_lock_has_exact_versions_and_no_address(lock: str) -> None:
    assert "://" not in (ROOT / lock).read_text()
    assert all([each.operator for each in pin.specifier] == ["=="] for pin in pins(lock))


@pytest.mark.parametrize("lock", ["requirements.lock", "requirements-lowest.lock"])
def test_a_lock_has_an_allowed_version_of_each_library_and_tool(lock: str) -> None:
    locked = [(pin.name, each.version) for pin in pins(lock) for each in pin.specifier]
    for wanted in RUNTIME + TOOLS:
        assert any(name == wanted.name and version in wanted.specifier for name, version in locked), (
            f"{wanted}: run `make lock`"
        )


def test_the_lowest_lock_has_the_lower_bounds() -> None:
    locked = pins("requirements-lowest.lock")
    for wanted in RUNTIME:
        (bound,) = (each.version for each in wanted.specifier if each.operator == ">=")
        assert any(pin.name == wanted.name and bound in pin.specifier for pin in locked), wanted


@pytest.mark.parametrize("wanted", {str(each): each for each in RUNTIME}.values(), ids=str)
def test_no_bound_admits_a_major_version_that_no_test_has_run(wanted: Requirement) -> None:
    """An install without a lock file gets the newest version that the bounds allow."""
    locked = (pin for pin in pins("requirements.lock") if pin.name == wanted.name)
    tested = max(Version(each.version) for pin in locked for each in pin.specifier)
    bounds = [Version(each.version) for each in wanted.specifier if each.operator == "<"]
    is_bounded = any(bound <= Version(str(tested.major + 1)) for bound in bounds)
    assert is_bounded or wanted.name in WITHOUT_MAJOR_VERSIONS, f"the tests run {tested}"


def test_users_compile_the_kernels_with_the_versions_that_are_tested() -> None:
    hook = PYPROJECT["tool"]["hatch"]["build"]["targets"]["wheel"]["hooks"]["custom"]
    locked = {pin.name: exact.version for pin in pins("requirements.lock") for exact in pin.specifier}
    for wanted in map(Requirement, hook["compiler"]):
        assert locked[wanted.name] in wanted.specifier
