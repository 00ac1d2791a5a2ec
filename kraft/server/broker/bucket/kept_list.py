"""Reports the kept points that need a person: those with dropped records, and those that are damaged."""

from __future__ import annotations

from collections.abc import Container, Iterable, Mapping
from typing import Final, Protocol

from replication.backups.kept_points import holds_dropped_records
from replication.backups.names import CatalogName

MAX_NAMED: Final = 5


class _NoteProblem(Protocol):
    def __call__(self, subject: str, message: str | None, *, delays_backup: bool) -> None: ...


class KeptList:
    """The backup coordinator's list of kept points. Each new coordinator fills the list from the bucket.

    The list is empty on any other broker, since only the coordinator learns of a release.
    """

    def __init__(self, note_problem: _NoteProblem) -> None:
        self.points: set[CatalogName] = set()
        self._note_problem = note_problem
        self._faults: Mapping[CatalogName, str] = {}

    def add(self, catalogs: Iterable[CatalogName]) -> None:
        """Take the kept points among these catalogs."""
        self.points.update(name for name in catalogs if name.kept_as)
        self._report()

    def remove(self, released: Container[CatalogName]) -> None:
        """Forget catalogs that the bucket no longer has."""
        self.points = {point for point in self.points if point not in released}
        self._report()

    def clear(self) -> None:
        """End the report, since this broker is the coordinator no longer."""
        self.points.clear()
        self._report()

    def note_faults(self, faults: Mapping[CatalogName, str]) -> None:
        """Take the result of a check of all points: a reason for each damaged point."""
        self._faults = faults
        self._report()

    def _report(self) -> None:
        self._note_problem("dropped records", self._dropped_line(), delays_backup=False)
        self._note_problem("kept points", self._damage_line(), delays_backup=False)

    def _dropped_line(self) -> str | None:
        names = [point.kept_as for point in sorted(self.points) if holds_dropped_records(point.kept_as)]
        if not names:
            return None
        return (
            f"an unclean election has dropped uploaded records of a tiered topic. "
            f"They are kept in {_listed(names)}. "
            f"Save them with `kraft backups restore TOPIC --at {names[0]} --as NAME`, "
            f"and then run `kraft backups release {names[0]}`"
        )

    def _damage_line(self) -> str | None:
        damaged = sorted(self.points.intersection(self._faults))
        if not damaged:
            return None
        first, *others = (point.kept_as for point in damaged)
        also = f" Also damaged: {_listed(others)}." if others else ""
        return (
            f"the kept point {first} is damaged: {self._faults[damaged[0]]}.{also} "
            f"Put the object back, or run `kraft backups release {first}`"
        )


def _listed(names: Iterable[str]) -> str:
    distinct = list(dict.fromkeys(names))
    return ", ".join(distinct[:MAX_NAMED]) + (", and more" if len(distinct) > MAX_NAMED else "")
