"""The nouns of the command line. A noun's module is imported when the noun is used."""

from __future__ import annotations

from typing import Final, NamedTuple


class NounEntry(NamedTuple):
    """The module that defines `noun`, and the noun's line in `kraft --help`."""

    module: str
    summary: str


SECTIONS: Final[dict[str, dict[str, NounEntry]]] = {
    "Topics and records": {},
    "Clients and access": {},
    "Cluster": {},
    "Views and contexts": {},
}
NOUNS: Final = {name: entry for section in SECTIONS.values() for name, entry in section.items()}
