"""Records once which statements each test reaches, and what the test costs.

A probe before each statement sets a byte of shared memory. Unlike a tracer, that hardly slows a test down,
and also sees the forks in which simulations run.
"""

import array
import ast
import base64
import bisect
import builtins
import functools
import itertools
import json
import mmap
import zlib
from collections import Counter, defaultdict
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from tests.mutation.forks import HANGS, Tests
from tests.mutation.functions import LiveFunctions, functions_in, keyed_statements, source_of
from tests.mutation.subject import HISTORIES

LONGEST_TEST = 8.0
"""CPU seconds. A longer test does not count."""


@dataclass(frozen=True)
class Reach:
    """What one test does without a mutant."""

    seconds: float
    keys: array.array[int]
    """Of the statements, sorted. A test that has failed reaches none."""

    def __contains__(self, key: int) -> bool:
        index = bisect.bisect_left(self.keys, key)
        return index < len(self.keys) and self.keys[index] == key


def recorded(file: Path, tests: Tests, live: LiveFunctions, paths: list[str]) -> dict[str, Reach]:
    """The reach of each test. Only runs the tests that `file` lacks, that failed, or that changed."""
    file.touch()
    rows = {row["test"]: row for row in map(json.loads, file.read_text().splitlines())}
    due = [test for test in tests.names if rows.get(test, {}).get("version") != _version(test)]
    with file.open("a") as output:
        for row in _record(due, tests, live, paths):
            rows[row["test"]] = row
            print(json.dumps(row), file=output, flush=True)
    return {
        test: Reach(rows[test]["seconds"], array.array("I", base64.b64decode(rows[test]["keys"])))
        for test in tests.names
    }


def likeliest_first(reaches: dict[str, Reach], key: int, path: str) -> list[str]:
    """The tests that reach a statement of a file.

    Modules and layers take turns, each with its cheapest tests first. A module's share of the time grows with
    the file's statements that it reaches, and that few others reach: such a module is about that file.
    """
    functions = functions_in(ast.parse(source_of(path)))
    of_file = {each for name, function in functions for each in keyed_statements(path, name, function)}
    reaching = sorted((reach.seconds, test) for test, reach in reaches.items() if key in reach)
    reached: dict[str, set[int]] = defaultdict(set)
    for _, test in reaching:
        reached[_group(test)] |= of_file.intersection(reaches[test].keys)
    rivals = Counter(itertools.chain.from_iterable(reached.values()))
    shares = {group: sum(1 / rivals[each] for each in keys) for group, keys in reached.items()}
    spent: Counter[str] = Counter()
    places = {}
    for seconds, test in reaching:
        group = _group(test)
        spent[group] += seconds
        places[test] = spent[group] / shares[group]
    return sorted(places, key=places.__getitem__)


def _group(test: str) -> str:
    return test.partition("::")[0]


def _version(test: str) -> int:
    return 0 if _group(test) in HISTORIES else _function_versions(_group(test)).get(_function(test), 0)


def _function(test: str) -> str:
    return test.partition("[")[0].partition("::")[2].replace("::", ".")


@functools.cache
def _function_versions(path: str) -> dict[str, int]:
    functions = functions_in(ast.parse(source_of(path)))
    return {name: zlib.crc32(ast.unparse(function).encode()) for name, function in functions}


def _record(due: list[str], tests: Tests, live: LiveFunctions, paths: list[str]) -> Iterator[dict]:
    if not due:
        return
    keys: list[int] = []
    modules = {path: _with_probes(path, keys) for path in paths}
    probes = mmap.mmap(-1, len(keys))

    def prepare() -> None:
        probes[:] = bytes(len(keys))
        builtins._probes_ = probes
        for path, module in modules.items():
            live.install(path, module)

    def observe() -> str:
        reached = array.array("I", sorted(itertools.compress(keys, probes[:])))
        probes[:] = bytes(len(keys))
        return base64.b64encode(reached).decode()

    print(f"Recording what {len(due)} tests reach.")
    left = dict.fromkeys(due, LONGEST_TEST)
    for _ in due:  # a test with a problem ends its fork
        for run in tests.run(dict(left), prepare, observe) if left else ():
            del left[run.test]
            if run.problem is not None:
                print(f"{run.test} does not count: {run.problem}")
            reached = run.observed if run.problem is None else ""
            version = _version(run.test) if run.problem in (None, HANGS) else None  # it may get fixed
            yield {"test": run.test, "version": version, "seconds": run.seconds, "keys": reached}


def _with_probes(path: str, keys: list[int]) -> ast.Module:
    """The module with a probe before each statement of its functions. Appends each probe's key to `keys`."""
    module = ast.parse(source_of(path))
    for name, function in functions_in(module):
        probes = {}
        for key, statement in keyed_statements(path, name, function).items():
            probe = ast.parse(f"_probes_[{len(keys)}] = 1").body[0]
            probes[statement] = ast.increment_lineno(probe, statement.lineno - 1)
            keys.append(key)
        for node in list(ast.walk(function)):
            for field, block in ast.iter_fields(node):
                if isinstance(block, list) and block and isinstance(block[0], ast.stmt):
                    setattr(node, field, [each for old in block for each in (probes[old], old)])
    return module
