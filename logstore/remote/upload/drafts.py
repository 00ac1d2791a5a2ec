"""The states of a growing remote log. After a failed put, an upload falls back to its last stored state."""

from __future__ import annotations

from collections import deque
from collections.abc import Set
from typing import NamedTuple

from msgspec.structs import replace

from logstore.remote.extents import Extent
from logstore.remote.remote_log import RemoteLog
from logstore.remote.spans import folded
from logstore.remote.upload.merging import small_tail
from logstore.remote.upload.packing import Packer


class Draft(NamedTuple):
    """A remote log without its new index pages and its `snapshot`, which is empty without producers."""

    remote: RemoteLog
    snapshot: bytes


class Drafts:
    """The drafts of one remote log in one round. `stored` has the names of the round's stored objects."""

    def __init__(self, packer: Packer, stored: Set[str]) -> None:
        self._packer = packer
        self._stored = stored
        self._safe: Draft | None = None
        self._waiting: deque[tuple[Draft, str | None]] = deque()
        self._placed: Draft | None = None
        self._needed: set[str] = set()

    def add(self, draft: Draft, object_name: str | None) -> None:
        """Add a draft that needs an object beyond those of the earlier drafts."""
        self._waiting.append((draft, object_name))
        self._confirm()

    def _confirm(self) -> None:
        while self._waiting and ((name := self._waiting[0][1]) is None or name in self._stored):
            self._safe, _ = self._waiting.popleft()

    def place(self) -> None:
        """Give the index pages and the snapshot of the last draft to the packer."""
        self._placed = draft = self._waiting[-1][0] if self._waiting else self._safe
        self._needed = {name for _, name in self._waiting if name is not None}
        if draft is None:
            return
        spans = draft.remote.spans
        settled = len(spans) - len(small_tail(spans, 0))
        pages = folded(spans[:settled], lambda page: self._need(self._packer.add_page(page)))
        producers = self._need(self._packer.add_snapshot(draft.snapshot)) if draft.snapshot else None
        remote = replace(draft.remote, spans=pages + spans[settled:], producers=producers)
        self._placed = Draft(remote, draft.snapshot)

    def _need(self, extent: Extent) -> Extent:
        self._needed.add(extent.object_name)
        return extent

    def fall_back(self) -> None:
        """After all puts have ended: if the placed draft lacks an object, place the last stored draft."""
        if self.outcome is None:
            self._confirm()
            self._waiting.clear()
            self.place()

    @property
    def outcome(self) -> Draft | None:
        """The placed draft, if all its objects are stored. Its remote log is ready for a catalog."""
        return self._placed if self._needed <= self._stored else None
