"""Reports the kept points that hold dropped records, until a person releases them."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, Protocol

from replication.backups.kept_points import holds_dropped_records
from replication.backups.names import CatalogName

MAX_NAMED: Final = 5

_SUBJECT: Final = "dropped records"


class _NoteProblem(Protocol):
    def __call__(self, subject: str, message: str | None, *, delays_backup: bool) -> None: ...


class DroppedPoints:
    """The backup coordinator's list of these points. Each new coordinator fills the list from the bucket."""

    def __init__(self, note_problem: _NoteProblem) -> None:
        self._note_problem = note_problem
        self._points: set[CatalogName] = set()

    def add(self, catalogs: Iterable[CatalogName]) -> None:
        """Take the points with dropped records among these catalogs."""
        self._points.update(name for name in catalogs if holds_dropped_records(name.kept_as))
        self._report()

    def remove(self, name: str) -> None:
        """Follow the release of the kept point `name`."""
        self._points = {point for point in self._points if point.kept_as != name}
        self._report()

    def clear(self) -> None:
        """End the report, since this broker is the coordinator no longer."""
        self._points.clear()
        self._report()

    def _report(self) -> None:
        names = list(dict.fromkeys(point.kept_as for point in sorted(self._points)))
        problem = None
        if names:
            listed = ", ".join(names[:MAX_NAMED]) + (", and more" if len(names) > MAX_NAMED else "")
            problem = (
                f"an unclean election has dropped uploaded records of a tiered topic. "
                f"They are kept in {listed}. "
                f"Save them with `kraft backups restore TOPIC --at {names[0]} --as NAME`, "
                f"and then run `kraft backups release {names[0]}`"
            )
        self._note_problem(_SUBJECT, problem, delays_backup=False)
