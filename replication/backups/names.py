"""The names of the objects below a cluster's prefix.

Each name has a token that is never used again, so no object is overwritten. Each name begins with the number
of the first catalog that may refer to the object.
"""

import re
from typing import Final, NamedTuple

from metadata.records import KEPT_MARK

OWNERS: Final = "owners"
CATALOGS: Final = "catalogs"
DATA: Final = "data"

_TOKEN: Final = rf"[0-9a-z]+(?:{re.escape(KEPT_MARK)}[0-9a-z_-]+)?"
_CATALOG: Final = re.compile(rf"{CATALOGS}/([0-9]{{12}})-([0-9]{{1,15}})-({_TOKEN})\.(whole|partial)")
_DATA: Final = re.compile(rf"{DATA}/([0-9]{{12}})-[0-9a-z]+")


class CatalogName(NamedTuple):
    """The parts of a catalog's object name. A whole catalog is a restore point of the cluster."""

    number: int
    time_ms: int
    token: str
    is_whole: bool

    def __str__(self) -> str:
        kind = "whole" if self.is_whole else "partial"
        return f"{CATALOGS}/{self.number:012}-{self.time_ms}-{self.token}.{kind}"

    @property
    def kept_as(self) -> str:
        """The name of the kept point whose catalog this is, or empty."""
        return self.token.partition(KEPT_MARK)[2]

    def is_same_point(self, other: CatalogName) -> bool:
        """Whether both names stand for one restore point. Either may be a kept copy."""
        has_copy = bool(self.kept_as or other.kept_as)
        return self == other or (has_copy and self._replace(token=other.token) == other)

    def kept_copy(self, token: str, name: str) -> CatalogName:
        """The name for a copy of this catalog, which is kept as `name`. `token` must be new."""
        return self._replace(token=f"{token}{KEPT_MARK}{name}")

    @classmethod
    def parse(cls, name: str) -> CatalogName | None:
        """None for the name of any other object."""
        found = _CATALOG.fullmatch(name)
        return None if found is None else cls(int(found[1]), int(found[2]), found[3], found[4] == "whole")


def data_name(number: int, token: str) -> str:
    """The name of an object for the catalog `number`. `token` has digits and lower-case letters."""
    return f"{DATA}/{number:012}-{token}"


def data_number(name: str) -> int | None:
    """The catalog's number in a `data_name`; None for any other name."""
    found = _DATA.fullmatch(name)
    return None if found is None else int(found[1])
