"""The reasons for which a view's fields may give a wrong answer. A query's use of each field decides."""

from collections import defaultdict
from collections.abc import Callable, Iterator
from typing import NamedTuple

from kraft.iceberg.field_usage import Use

UseOfName = Callable[[str], Use]


class _FieldDoubt(NamedTuple):
    field: str
    uses: Use
    reason: str


class FieldDoubts:
    """Collects the doubts while a view is written. `aliases` has the further names of each field."""

    def __init__(self) -> None:
        self.aliases: dict[str, set[str]] = defaultdict(set)
        self._doubts: list[_FieldDoubt] = []

    def add(self, uses: Use, reason: str, field: str) -> None:
        """Doubt a query that has any of the `uses` of a field."""
        self._doubts.append(_FieldDoubt(field, uses, reason))

    def use(self, field: str, use_of: UseOfName) -> Use:
        """A query's uses of a field, under all of its names."""
        uses = use_of(field)
        for alias in self.aliases[field]:
            uses |= use_of(alias)
        return uses

    def reasons(self, use_of: UseOfName) -> Iterator[str]:
        """The doubts about one query."""
        return (doubt.reason for doubt in self._doubts if self.use(doubt.field, use_of) & doubt.uses)
