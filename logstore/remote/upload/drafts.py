"""The states of a growing remote log. After a failed put, an upload falls back to its last stored state."""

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
    """A remote log that still lacks its new index pages, and the new layer of its producers' state."""

    remote: RemoteLog
    producer_layer: bytes
    """Empty if the log's stored layers have the state already."""


class Drafts:
    """The drafts of one remote log in one round. `stored` has the names of the round's stored objects."""

    def __init__(self, packer: Packer, stored: Set[str]) -> None:
        self._packer = packer
        self._stored = stored
        self._last_stored: Draft | None = None
        """The newest draft whose remote segments are all stored."""
        self._waiting: deque[tuple[Draft, str | None]] = deque()
        """The later drafts, each with the object of its newest segment."""
        self._placed: Draft | None = None
        self._needed: set[str] = set()

    def add(self, draft: Draft, object_name: str | None) -> None:
        """Add a draft that needs an object beyond those of the earlier drafts."""
        self._waiting.append((draft, object_name))
        self._confirm()

    def _confirm(self) -> None:
        while self._waiting:
            draft, object_name = self._waiting[0]
            if object_name is not None and object_name not in self._stored:
                return
            self._last_stored = draft
            self._waiting.popleft()

    def place(self) -> None:
        """Give the index pages and the producers' layer of the last draft to the packer."""
        draft = self._waiting[-1][0] if self._waiting else self._last_stored
        self._placed = draft
        self._needed = {name for _, name in self._waiting if name is not None}
        if draft is None:
            return
        spans = draft.remote.spans
        settled = len(spans) - len(small_tail(spans, 0))
        pages = folded(spans[:settled], lambda page: self._need(self._packer.add_page(page)))
        remote = replace(draft.remote, spans=pages + spans[settled:])
        if draft.producer_layer:
            layer = self._need(self._packer.add_snapshot(draft.producer_layer))
            remote = remote.with_producer_layers((*remote.producer_layers, layer))
        self._placed = Draft(remote, draft.producer_layer)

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
