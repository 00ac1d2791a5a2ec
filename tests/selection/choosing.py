"""Writes `deferred.txt` from the measurements of `make select-tests`.

The choice is greedy: `make test` gets the module that adds the most lines for each CPU second, again and
again, until its line coverage is within MAX_LOSS of that of all measured modules.
"""

import json
from collections import defaultdict
from collections.abc import Iterator
from types import CodeType

from tests.selection.kept import ALWAYS_KEPT
from tests.selection.measuring import COLLECTION, MEASUREMENTS, PACKAGES, ROOT
from tests.targets import DEFERRED_LIST

MAX_LOSS = 0.029
"""The share of the product's lines that only the deferred modules may cover."""
IMPORT_SECONDS = 0.1
"""What the collection of a module costs in all workers together, roughly."""
HEADER = (
    "# These modules run in `make test-rest`, and not in `make test`. `make select-tests` writes this list."
)

Lines = set[tuple[str, int]]


def read_measurements() -> tuple[dict[str, Lines], dict[str, float]]:
    """The executed lines and the CPU seconds of each module."""
    lines: dict[str, Lines] = defaultdict(set)
    seconds: dict[str, float] = defaultdict(lambda: IMPORT_SECONDS)
    for path in MEASUREMENTS.iterdir():
        for entry in map(json.loads, path.read_text().splitlines()):
            lines[entry["module"]] |= {
                (file, line) for file, numbers in entry["lines"].items() for line in numbers
            }
            seconds[entry["module"]] += entry["seconds"]
    return lines, seconds


def _lines_of(code: CodeType) -> Iterator[int]:
    yield from (line for _, _, line in code.co_lines() if line)
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from _lines_of(constant)


def count_executable_lines() -> int:
    sources = [path for package in PACKAGES for path in (ROOT / package).rglob("*.py")]
    return sum(len(set(_lines_of(compile(path.read_bytes(), path, "exec")))) for path in sources)


def choose_deferred(lines: dict[str, Lines], seconds: dict[str, float], allowed_loss: float) -> list[str]:
    """The modules without which at most `allowed_loss` lines go uncovered."""
    kept = {module for module in lines if module.startswith((COLLECTION, *ALWAYS_KEPT))}
    uncovered = set().union(*lines.values()).difference(*(lines[module] for module in kept))
    gains = {module: lines[module] & uncovered for module in sorted(lines.keys() - kept)}
    while len(uncovered) > allowed_loss:
        gained = gains.pop(max(gains, key=lambda module: len(gains[module]) / seconds[module]))
        uncovered -= gained
        for gain in gains.values():
            gain -= gained
    return list(gains)


def main() -> None:
    lines, seconds = read_measurements()
    total = count_executable_lines()
    deferred = choose_deferred(lines, seconds, MAX_LOSS * total)
    DEFERRED_LIST.write_text("\n".join([HEADER, *deferred, ""]))
    for title, modules in (("all measured", lines.keys()), ("make test", lines.keys() - deferred)):
        covered = set().union(*(lines[module] for module in modules))
        cost = sum(seconds[module] for module in modules)
        print(
            f"{title}: {len(modules) - 1} modules, {cost:.0f} CPU s, line coverage {len(covered) / total:.1%}"
        )


if __name__ == "__main__":
    main()
