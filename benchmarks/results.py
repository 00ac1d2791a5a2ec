"""The stored figures of each benchmark, from which the pages are written."""

import json
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from benchmarks.figures import Figure

FILE = Path(__file__).with_name("results.json")


@dataclass(frozen=True, slots=True)
class Result:
    """The latest run of one benchmark. `machine` is the line of `machine.describe`."""

    machine: str
    figures: Sequence[Figure]

    @property
    def version(self) -> str:
        """The version of kraft-node that was measured."""
        (version,) = re.findall(r"kraft-node ([^,]+)", self.machine)
        return str(version)

    def updated_by(self, newer: Result) -> Result:
        """The newer result, and the figures that it lacks if they are of the same machine and version."""
        if _without_load(self.machine) != _without_load(newer.machine):
            return newer
        in_page_order = {figure.name: figure for figure in (*self.figures, *newer.figures)}
        return Result(newer.machine, list(in_page_order.values()))


def _without_load(machine: str) -> str:
    return re.sub(r"[\d.]+ cores busy", "", machine)


def by_benchmark(figures: Sequence[Figure], machine: str) -> dict[str, Result]:
    """The figures of one run, by the name of their benchmark."""
    names = dict.fromkeys(figure.benchmark for figure in figures)
    return {name: Result(machine, [each for each in figures if each.benchmark == name]) for name in names}


def load() -> dict[str, Result]:
    """The stored results, by the name of their benchmark."""
    saved = json.loads(FILE.read_text(encoding="utf-8"))
    return {
        name: Result(result["machine"], [Figure.from_json(figure) for figure in result["figures"]])
        for name, result in saved.items()
    }


def save(results: Mapping[str, Result]) -> None:
    """Replace the stored results."""
    document = {
        name: {"machine": result.machine, "figures": [figure.as_json() for figure in result.figures]}
        for name, result in results.items()
    }
    FILE.write_text(json.dumps(document, indent=1, ensure_ascii=False) + "\n", encoding="utf-8")
