"""Writes the figures of the pages from the stored results: `python -m benchmarks.pages`."""

import itertools
from collections.abc import Mapping
from pathlib import Path

from benchmarks import results, summary, tables
from benchmarks.results import Result

USERS_PAGE = Path(__file__).parents[1] / "docs" / "benchmarks.md"
FRONT_PAGE = Path(__file__).parents[1] / "README.md"
RESULTS_PAGE = Path(__file__).with_name("RESULTS.md")
BEGIN = "<!-- written by `python -m benchmarks.pages`: begin -->"
END = "<!-- written: end -->"


def rendered(stored: Mapping[str, Result]) -> dict[Path, str]:
    """The text of each page, with these results between its two marks."""
    names = [name for name in tables.SUBJECTS if name in stored]
    full_tables = []
    for machine, group in itertools.groupby(names, lambda name: stored[name].machine):
        of_machine = list(group)
        figures = [figure for name in of_machine for figure in stored[name].figures]
        full_tables.append(tables.markdown_tables(figures, of_machine, machine))
    headline = summary.headline(stored["beside_kafka"], stored["suites"])
    written = {
        FRONT_PAGE: f"{headline}\n\n{summary.comparison(stored)}",
        USERS_PAGE: summary.markdown(stored),
        RESULTS_PAGE: "\n\n".join(full_tables),
    }
    return {page: _with_tables(page.read_text(encoding="utf-8"), text) for page, text in written.items()}


def renew(new_results: Mapping[str, Result]) -> None:
    """Store these results in place of the same benchmarks' earlier results, and write the pages."""
    stored = results.load()
    for name, result in new_results.items():
        runs_in_parts = name in (summary.LOADS, "neighbours") and name in stored
        stored[name] = stored[name].updated_by(result) if runs_in_parts else result
    results.save(stored)
    for page, text in rendered(stored).items():
        page.write_text(text, encoding="utf-8")


def _with_tables(page: str, text: str) -> str:
    return f"{page[: page.index(BEGIN)]}{BEGIN}\n\n{text}\n\n{page[page.index(END) :]}"


if __name__ == "__main__":
    renew({})
