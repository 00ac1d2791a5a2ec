"""Compares a segment's index of aborted transactions with the segment's markers.

The index is a cache of the markers. Its checksum shows that the index is whole, and not that it is current:
the file may be an older copy, and a segment without aborts has no file at all.
"""

from kafkawire.records import ControlType
from logstore.segments.aborted import AbortedTransaction
from logstore.segments.segment import Segment
from logstore.segments.walk import Batch, Found


class AbortCheck:
    """Takes the findings of a walk through the whole segment. The walk begins without a pause.

    `may_lack_aborts` is only a suspicion, which a replay settles. A transaction without records needs no
    place in the index, and the segment alone does not show which transactions are open at its start.
    """

    def __init__(self, segment: Segment) -> None:
        self._unconfirmed = {aborted.last_offset: aborted for aborted in segment.aborted}
        self._decided: set[int] = set()
        """The producers whose last batch so far is a marker."""
        self._has_transactions = False
        self._has_hole = False
        self.may_lack_aborts = False

    @property
    def without_marker(self) -> list[AbortedTransaction]:
        """The transactions of the index that no marker aborts. They would hide committed records."""
        return list(self._unconfirmed.values())

    @property
    def disagrees(self) -> bool:
        """Whether the index may be wrong."""
        return self.may_lack_aborts or bool(self._unconfirmed)

    @property
    def may_hide_marker(self) -> bool:
        """Whether the segment has both transactions and a hole."""
        return self._has_transactions and self._has_hole

    def note(self, found: Found) -> None:
        """Take the next finding."""
        if not isinstance(found, Batch):
            self._has_hole = True
            self._excuse(found)
        elif found.control is not None:
            if found.control.kind is ControlType.ABORT:
                self._note_abort(found)
            self._decided.add(found.header.producer_id)
        elif found.header.is_transactional and not found.header.is_control:
            self._has_transactions = True
            self._decided.discard(found.header.producer_id)
        elif not found.header.record_count:
            self._excuse(found)

    def _note_abort(self, marker: Batch) -> None:
        producer_id = marker.header.producer_id
        known = self._unconfirmed.get(marker.start)
        if known is not None and known.producer_id == producer_id:
            del self._unconfirmed[marker.start]
            return
        # Compaction gives a marker its delete horizon once the transaction's records are gone.
        has_no_records = producer_id in self._decided or marker.header.has_delete_horizon
        self.may_lack_aborts |= not has_no_records

    def _excuse(self, found: Found) -> None:
        """Keep the transactions whose marker is lost, or was given up. Only the index knows their outcome."""
        if found.end - found.start == 1:
            self._unconfirmed.pop(found.start, None)
            return
        for offset in [offset for offset in self._unconfirmed if found.start <= offset < found.end]:
            del self._unconfirmed[offset]
