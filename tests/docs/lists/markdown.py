"""The parts that the lists' pages share."""

from collections.abc import Iterable, Sequence

from tests.docs.wrapping import wrapped


def generated_page(title: str, source: str, parts: Iterable[str]) -> str:
    """A page of paragraphs, headings and tables. `source` tells an editor what to change instead."""
    notice = f"<!-- Written by `python -m tests.docs.lists` from {source}; do not edit. -->"
    return wrapped("\n\n".join([f"# {title}", notice, *parts]) + "\n")


def table(columns: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    return "\n".join(f"| {' | '.join(row)} |" for row in (columns, ["---"] * len(columns), *rows))


def as_code(names: Iterable[str]) -> str:
    return ", ".join(f"`{name}`" for name in names)
