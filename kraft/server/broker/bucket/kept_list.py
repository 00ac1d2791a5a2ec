"""Knows the kept points, and reports those that need a person: dropped records, forks and damage."""

from collections.abc import Iterable, Mapping
from typing import Final, Protocol

from kafkawire.private.backups import KEPT_FAULT
from kafkawire.shell_words import shell_safe
from metadata.image import EMPTY_IMAGE, MetadataImage
from replication.backups.kept_points import (
    holds_dropped_records,
    marks_fork,
    recorded_points,
    released_points,
)
from replication.backups.names import CatalogName

MAX_NAMED: Final = 5


class _NoteProblem(Protocol):
    def __call__(self, subject: str, message: str | None, *, delays_backup: bool) -> None: ...


class KeptList:
    """The backup coordinator's list of kept points: those in the metadata, and those seen in a listing.

    Only a release removes a point from the list. The list is empty on any other broker.
    """

    def __init__(self, note_problem: _NoteProblem) -> None:
        self.points: set[CatalogName] = set()
        self.unrecorded: set[CatalogName] = set()
        """The points that the metadata lack, as after an upgrade or a recovery of the metadata."""
        self._image = EMPTY_IMAGE
        self._note_problem = note_problem
        self._faults: Mapping[CatalogName, str] = {}

    def follow(self, image: MetadataImage, *, is_coordinator: bool) -> None:
        """Take the points that an image records."""
        before = self._image
        self._image = image if is_coordinator else EMPTY_IMAGE
        if self._image.bucket.url != before.bucket.url:
            self._update(())
        elif self._image.kept_points is not before.kept_points:
            self._update(self.unrecorded)

    def add(self, url: str, catalogs: Iterable[CatalogName]) -> None:
        """Take the kept points among these catalogs of the bucket `url`."""
        if url == self._image.bucket.url:
            self._update(self.unrecorded.union(name for name in catalogs if name.kept_as))

    def remove(self, released: Iterable[CatalogName]) -> None:
        """Forget released points. Below level 14, the metadata do not record a release."""
        self._update(self.unrecorded.difference(released))

    def _update(self, seen: Iterable[CatalogName]) -> None:
        recorded = recorded_points(self._image)
        self.unrecorded = set(seen) - recorded - released_points(self._image)
        self.points = recorded | self.unrecorded
        self._report()

    def note_faults(self, faults: Mapping[CatalogName, str]) -> None:
        """Take the result of a check of all points: a reason for each damaged point."""
        self._faults = faults
        self._report()

    def _report(self) -> None:
        self._note_problem("dropped records", self._dropped_line(), delays_backup=False)
        self._note_problem("fork", self._fork_line(), delays_backup=False)
        self._note_problem("kept points", self._damage_line(), delays_backup=False)

    def _dropped_line(self) -> str | None:
        names = [point.kept_as for point in sorted(self.points) if holds_dropped_records(point.kept_as)]
        if not names:
            return None
        return shell_safe(
            t"the bucket has records that a tiered topic lacks, after an unclean election, a clone or a "
            t"return to old disk images. "
            t"They are kept in {_listed(names)}. "
            t"Save them with `kraft backups restore TOPIC --at {names[0]} --as NAME --execute`, "
            t"and then run `kraft backups release {names[0]} --execute`"
        )

    def _fork_line(self) -> str | None:
        names = [point.kept_as for point in sorted(self.points) if marks_fork(point.kept_as)]
        if not names:
            return None
        return shell_safe(
            t"the bucket had restore points that this cluster has no record of. Either a clone has used the "
            t"bucket, this cluster is a clone, or it has returned to old disk images. Tiered topics may have "
            t"gained or lost records, and older points may have expired. "
            t"Compare the topics with {_listed(names)}, "
            t"and then release each, as with `kraft backups release {names[0]} --execute`"
        )

    def _damage_line(self) -> str | None:
        damaged = sorted(self.points.intersection(self._faults))
        if not damaged:
            return None
        first, *others = (point.kept_as for point in damaged)
        also = f" Also damaged: {_listed(others)}." if others else ""
        return shell_safe(
            t"{KEPT_FAULT} {first} is damaged: {self._faults[damaged[0]]}.{also} "
            t"Put the object back, or run `kraft backups release {first} --execute`"
        )


def _listed(names: Iterable[str]) -> str:
    distinct = list(dict.fromkeys(names))
    return ", ".join(distinct[:MAX_NAMED]) + (", and more" if len(distinct) > MAX_NAMED else "")
