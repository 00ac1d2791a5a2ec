"""Removes each sync in turn, and requires a test to fail after a simulated power loss.

    python -m tests.syncs.sweep [--sync=logstore/truncation.py] [PYTEST ARGUMENTS]

The tests are those of this folder, and those without processes whose module cuts the power. A first pass
notes the syncs that each test reaches. Each removal then runs in a fork, with the fastest of its tests first.
A failure without a power loss does not count, so a test that only counts syncs proves nothing.
"""

import mmap
import multiprocessing
import os
import re
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from itertools import groupby, zip_longest
from typing import NamedTuple

import pytest
from _pytest.runner import runtestprotocol
from hypothesis import Phase, settings

from chaos.simulation.planting import fits
from logstore.disk.memory import MemoryStorage
from tests.syncs.real_disk import RealDisk
from tests.syncs.sites import EXCUSE, ROOT, Site, all_sites, remove, watch

_HERE = ROOT / "tests" / "syncs"
_POWER_LOSS = "power loss"
_LOSES_POWER = re.compile(r"\.crash\(\)|\.crash if|power_lost=True|\blose_power\(")


class Run(NamedTuple):
    """One run of the test with this number."""

    test: int
    seconds: float
    failure: str | None
    has_lost_power: bool
    reached: frozenset[object]


class _Events:
    """The syncs and power losses of a test, in memory that the test's forks share."""

    def __init__(self, sites: Sequence[Site]) -> None:
        self._places = {event: place for place, event in enumerate((_POWER_LOSS, *sites))}
        self._flags = mmap.mmap(-1, len(self._places))

    def note(self, event: Site | str) -> None:
        self._flags[self._places[event]] = 1

    def take(self) -> frozenset[object]:
        seen = frozenset(event for event, place in self._places.items() if self._flags[place])
        self._flags[:] = bytes(len(self._places))
        return seen


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--sync", default="", help="a regular expression for the syncs to remove")
    parser.addoption("--patience", type=float, default=600.0, help="seconds for the tests of one sync")


@pytest.hookimpl(trylast=True)
def pytest_configure() -> None:
    settings.register_profile("unshrunk", settings(), phases=(Phase.explicit, Phase.generate))
    settings.load_profile("unshrunk")


def pytest_runtestloop(session: pytest.Session) -> bool:
    if session.testsfailed:
        raise session.Interrupted("errors during collection")
    options = session.config.option
    items = [
        each for each in session.items if each.path.parent == _HERE or not each.get_closest_marker("cluster")
    ]
    sites = [each for each in all_sites() if re.search(options.sync, str(each))]
    tested = [each for each in sites if not each.is_excused]
    runs: list[Run] = []
    for _, numbers in groupby(range(len(items)), lambda number: items[number].path):
        runs += _in_fork(None, _watching, items, list(numbers), tested) or []
    problems = [f"FAILS WITH ALL SYNCS {items[each.test].nodeid}" for each in runs if each.failure]
    runs = sorted(
        (each for each in runs if each.has_lost_power and not each.failure), key=lambda r: r.seconds
    )
    for site in tested:
        numbers = [each.test for each in runs if site in each.reached]
        failed = _in_fork(options.patience, _first_failure, items, numbers, site)
        if failed is None:
            problems.append(f"NOT NEEDED by its {len(numbers)} tests: {site}")
        else:
            print(f"{site}\n    {items[failed.test].nodeid}: {failed.failure:.100}", flush=True)
    print(*problems, sep="\n")
    print(f"{len(sites)} syncs, {len(sites) - len(tested)} with `{EXCUSE}`, {len(problems)} problems")
    session.testsfailed = len(problems)
    return True


def _in_fork[T](seconds: float | None, work: Callable[..., T], *arguments: object) -> T | None:
    """None if the work takes longer. Raises EOFError if the fork dies."""
    context = multiprocessing.get_context("fork")
    results, result = context.Pipe(duplex=False)

    def run() -> None:
        result.send(work(*arguments))
        os._exit(0)  # a failed test may have left a thread behind

    fork = context.Process(target=run)
    fork.start()
    result.close()
    try:
        return results.recv() if results.poll(seconds) else None
    finally:
        results.close()
        fork.kill()
        fork.join()


def _watching(items: Sequence[pytest.Item], numbers: list[int], sites: list[Site]) -> list[Run]:
    events = _Events(sites)
    watch(sites, events.note)
    return list(_runs(items, numbers, events))


def _first_failure(items: Sequence[pytest.Item], numbers: list[int], site: Site) -> Run | None:
    remove(site)
    runs = _runs(items, numbers, _Events(()))
    return next((each for each in runs if each.has_lost_power and each.failure and fits(each.failure)), None)


def _runs(items: Sequence[pytest.Item], numbers: list[int], events: _Events) -> Iterator[Run]:
    def noting(lose_power: Callable[..., object]) -> Callable[..., object]:
        def note_and_lose_power(*arguments: object) -> object:
            events.note(_POWER_LOSS)
            return lose_power(*arguments)

        return note_and_lose_power

    MemoryStorage.crash = noting(MemoryStorage.crash)
    RealDisk.lose_power = noting(RealDisk.lose_power)
    tests = [items[each] for each in numbers]
    for number, test, following in zip_longest(numbers, tests, tests[1:]):
        began = time.monotonic()
        reports = runtestprotocol(test, log=False, nextitem=following)
        failure = next((_reason(each) for each in reports if each.failed), None)
        seen = events.take()
        yield Run(number, time.monotonic() - began, failure, _POWER_LOSS in seen, seen)


def _reason(report: pytest.TestReport) -> str:
    crash = getattr(report.longrepr, "reprcrash", None)
    return (crash.message if crash else report.longreprtext).partition("\n")[0]


def main(arguments: list[str]) -> int:
    tests = sorted((ROOT / "tests").rglob("test_*.py"))
    modules = [str(each) for each in tests if _LOSES_POWER.search(each.read_text("utf-8"))]
    is_narrowed = any(each.startswith("tests/") for each in arguments)
    plugins = ("tests.syncs.sweep", "no:cacheprovider", "no:randomly", "no:unraisableexception")
    options = ["-q", "--tb=line", "-W", "ignore::pytest.PytestWarning", *(f"-p{each}" for each in plugins)]
    options += [f"--target={each}" for each in ("test", "test-rest", "test-full")]
    return pytest.main([*options, *arguments, *([] if is_narrowed else modules)])


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
