"""Reports failed reads once for each cause, however many clients retry."""

from collections.abc import Callable
from typing import Final

from logstore.remote.extents import BucketError, Extent
from logstore.remote.reads.cache import BAD_OBJECT

STORE: Final = "reads of tiered topics"
MAX_OBJECTS: Final = 10
"""Limit of the bad objects that are reported at a time."""
ENDS_AFTER_SUCCESS: Final = 10.0
ENDS_UNASKED: Final = 600.0
"""Seconds without a further failure after which a problem ends."""


class ReadProblems:
    """`note` is `BucketAccess.note_problem`."""

    def __init__(self, note: Callable[[str, str | None], None], now: Callable[[], float]) -> None:
        self._note = note
        self._now = now
        self._open: dict[str, tuple[float, Extent]] = {}
        """The end and the last failed extent of each subject."""

    def failed(self, extent: Extent, error: BucketError) -> None:
        """Note that a reader has met a failure."""
        subject = f"reads of {extent.object_name}" if isinstance(error, BAD_OBJECT) else STORE
        if subject not in self._open:
            if subject != STORE and len(self._open) >= MAX_OBJECTS:
                return
            self._note(subject, str(error))
        self._open[subject] = self._now() + ENDS_UNASKED, extent

    def succeeded(self, extent: Extent) -> None:
        """Note that the store has returned an intact extent."""
        for subject, (ends_at, failed) in self._open.items():
            if subject == STORE or failed == extent:
                self._open[subject] = min(ends_at, self._now() + ENDS_AFTER_SUCCESS), failed

    def expire(self) -> None:
        """End the problems that are over."""
        for subject, (ends_at, _) in tuple(self._open.items()):
            if ends_at <= self._now():
                del self._open[subject]
                self._note(subject, None)
