"""A pytest plugin: each test belongs to one target of the Makefile, which `--target` selects.

The first marker of TARGETS that a test has decides. A test without any of them starts no process, and belongs
to `make test`. To keep that target short, `make test-rest` takes over the modules that are listed in
`selection/deferred.txt`.

A module that cannot hold a test of the target is not imported. So a target needs only its own libraries.
"""

import functools
import re
from collections.abc import Collection, Generator
from pathlib import Path

import pytest

from tests.started_processes import noting_processes

TESTS = Path(__file__).parent
TARGETS = {
    "apache": "test-apache",
    "containers": "test-containers",
    "tools": "test-tools",
    "planted": "test-planted",
    "histories": "test-histories",
    "alone": "test-alone",
    "long": "test-long",
    "simulation": "test-simulations",
    "quick": "test",
    "cluster": "test-full",
}
"""The target of each marker."""
ALL_TARGETS = (*TARGETS.values(), "test-rest")

DEFERRED_LIST = TESTS / "selection" / "deferred.txt"
DEFERRED = {
    str(TESTS.parent / line) for line in DEFERRED_LIST.read_text().splitlines() if not line.startswith("#")
}

PROCESS_FOLDERS = tuple(f"{TESTS / name}/" for name in ("node", "interop", "cluster"))
"""Folders whose tests all have the `cluster` marker."""

PROTOCOL_FOLDER = f"{TESTS}/node/protocol/"
"""Its tests are quick, except for those with the `cluster` marker: they need more than the shared broker."""

SHARED_BROKER = "broker"
"""The fixture of PROTOCOL_FOLDER that may start a process for quick tests, once in a session."""


def target_of(path: str, markers: Collection[str]) -> str:
    """The target that runs a test of this module with these markers."""
    target = next((target for marker, target in TARGETS.items() if marker in markers), "test")
    return "test-rest" if target == "test" and path in DEFERRED else target


def possible_targets(path: str, source: str) -> set[str]:
    """The targets that the tests of a module can belong to, judged without an import."""
    assignment = re.search(r"^pytestmark = (\[[^]]*]|.*)", source, re.MULTILINE)
    of_all = set(re.findall(r"mark\.(\w+)", assignment[1])) if assignment else set()
    if path.startswith(PROCESS_FOLDERS) and not path.startswith(PROTOCOL_FOLDER):
        of_all.add("cluster")
    # Shared parameters bring `apache` and `cluster`.
    of_some = {"apache", "cluster", *re.findall(r"mark\.(\w+)", source)}
    return {target_of(path, of_all), *(target_of(path, {*of_all, marker}) for marker in of_some)}


@functools.cache
def _targets_below(path: Path) -> set[str]:
    if path.is_dir():
        return set().union(*map(_targets_below, path.rglob("test_*.py")))
    return possible_targets(str(path), path.read_text(encoding="utf-8"))


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--target", action="append", choices=ALL_TARGETS, help="a target of the Makefile")


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    has_tests = collection_path.is_dir() or collection_path.match("test_*.py")
    # Beside TESTS lie virtual environments, with thousands of folders.
    if config.option.target and has_tests and collection_path.is_relative_to(TESTS):
        return _targets_below(collection_path).isdisjoint(config.option.target) or None
    return None


def _target(item: pytest.Item) -> str:
    return target_of(str(item.path), {marker.name for marker in item.iter_markers()})


def pytest_itemcollected(item: pytest.Item) -> None:
    is_protocol = str(item.path).startswith(PROTOCOL_FOLDER)
    item.stash[_MAY_START] = _target(item) in ("test-apache", "test-containers", "test-tools") or bool(
        item.get_closest_marker("cluster") or (str(item.path).startswith(PROCESS_FOLDERS) and not is_protocol)
    )
    if is_protocol and not item.stash[_MAY_START]:
        item.add_marker(pytest.mark.quick)
    if is_protocol or item.stash[_MAY_START]:
        item.add_marker(pytest.mark.cluster)


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Keep the target's tests. Without a target, only `-m` selects those that need Java or containers."""
    wanted = set(config.option.target or ALL_TARGETS)
    for marker in ("apache", "containers"):
        if not config.option.target and marker not in config.option.markexpr:
            wanted.remove(TARGETS[marker])
    config.hook.pytest_deselected(items=[item for item in items if _target(item) not in wanted])
    # A test that its own target would not find stays, and fails in its setup.
    items[:] = [item for item in items if _target(item) in wanted or not _is_found(item)]


def _is_found(item: pytest.Item) -> bool:
    return _target(item) in _targets_below(item.path)


_MAY_START = pytest.StashKey[bool]()
_STARTED = pytest.StashKey[list[tuple[object, ...]]]()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item: pytest.Item) -> Generator[None, object, object]:
    """Fail a test that starts a process without the `cluster` marker, also in its fixtures."""
    assert _is_found(item), f"`make {_target(item)}` skips this module: write the test's marker in the module"
    if item.stash[_MAY_START]:
        return (yield)
    with noting_processes() as started:
        item.config.stash[_STARTED] = started
        result = yield
    assert not started, f"a test that starts processes needs the `cluster` marker: {started}"
    return result


pytest_runtest_setup = pytest_runtest_call
pytest_runtest_teardown = pytest_runtest_call


@pytest.hookimpl(wrapper=True)
def pytest_fixture_setup(
    fixturedef: pytest.FixtureDef[object], request: pytest.FixtureRequest
) -> Generator[None, object, object]:
    """Do not count the shared broker's process against the test that happens to come first."""
    started = request.config.stash.get(_STARTED, [])
    before = len(started)
    result = yield
    if (fixturedef.argname, fixturedef.scope) == (SHARED_BROKER, "session"):
        del started[before:]
    return result
