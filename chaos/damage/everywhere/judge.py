"""The judge: each committed record with an intact copy is served at its offset, and nothing false is.

The judge has two exceptions. The history itself stays within the elections' waits, and elects cleanly.

- A batch above a replica's recovery point may have no intact copy. The records behind that hole may then be
  set aside in a stray log.
- The replicas of a compacted log may have compacted differently, or have lost the entries that would show
  that they are alike. Unless one replica is intact, the records that are damaged on any replica may then be
  given up. But a batch that equals its entry on another replica is demanded, even if that replica was away
  during a purge.

A batch without an entry counts as an intact copy only if recovery can find it; see `copies`.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from math import inf

from chaos.cluster.checks.convergence import StoredRecord, stored_records
from chaos.cluster.checks.invariants import ViolationError
from chaos.damage.everywhere.copies import Copy, ReplicaCopies
from chaos.damage.everywhere.ledger import Ledger, Written
from kafkawire.records import check_crc, read_header


class Judge:
    """Knows the `replicas` right after the damage. Each batch that is acknowledged later is demanded too."""

    def __init__(self, ledger: Ledger, replicas: Sequence[ReplicaCopies], *, compacts: bool) -> None:
        self._ledger = ledger
        self._replicas = replicas
        self._compacts = compacts
        self._earlier = set(ledger.acknowledged())
        copies = [
            copy for replica in replicas for copy in replica.copies if self._original(copy) in self._earlier
        ]
        self._intact = {self._original(copy): copy.data for copy in copies if copy.is_intact}
        intact = set(stored_records(copy.data for copy in copies if copy.is_intact))
        damaged = [copy for copy in copies if not copy.is_intact]
        are_known_alike = (
            all(replica.keeps_entries for replica in replicas) and not self._have_compacted_differently()
        )
        if compacts and not are_known_alike and not self._has_intact_replica():
            unmatched = list(self._without_equal_copy())
            self.lost = {self._original(copy) for copy in unmatched}
            self._lost_records = set(stored_records(copy.data for copy in unmatched))
        else:
            self.lost = {self._original(copy) for copy in damaged} - self._intact.keys()
            self._lost_records = set(stored_records(copy.data for copy in damaged)) - intact
        self.hole = min(self._holes(), default=inf)
        """The first offset without an intact copy that lies above a replica's recovery point."""

    def _original(self, copy: Copy) -> Written:
        return self._ledger.batches[copy.header.base_offset, copy.header.partition_leader_epoch]

    def _without_equal_copy(self) -> Iterator[Copy]:
        """The damaged copies, except those whose entry matches an intact copy on another replica."""
        intact = {copy.data for replica in self._replicas for copy in replica.copies if copy.is_intact}
        for replica in self._replicas:
            for copy in replica.copies:
                has_entry = replica.keeps_entries and copy.header.next_offset <= replica.recovery_point
                is_repairable = copy.is_intact or (has_entry and copy.data in intact)
                if not is_repairable and self._original(copy) in self._earlier:
                    yield copy

    def _have_compacted_differently(self) -> bool:
        logs = [replica.copies for replica in self._replicas if replica.copies]
        pairs = (
            (one, other)
            for first in logs
            for second in logs
            for one, other in zip(first, second, strict=False)
        )
        return any(one.data != other.data and self._original(one) in self._earlier for one, other in pairs)

    def _has_intact_replica(self) -> bool:
        end = max(batch.header.next_offset for batch in self._earlier)
        return any(
            replica.copies
            and replica.copies[-1].header.next_offset >= end
            and all(c.is_intact for c in replica.copies)
            for replica in self._replicas
        )

    def _holes(self) -> Iterator[int]:
        for replica in self._replicas:
            for copy in replica.copies:
                if copy.header.next_offset > replica.recovery_point and self._original(copy) in self.lost:
                    yield copy.header.base_offset

    # -- what is demanded -------------------------------------------------------------------------

    def is_demanded(self, batch: Written) -> bool:
        """Whether the log must keep a batch, unless retention or compaction removes it."""
        if batch not in self._earlier:
            return batch.is_acknowledged
        return batch not in self.lost and batch.header.base_offset < self.hole

    def may_give_up(self, start: int, end: int) -> bool:
        """Whether a range of offsets has a batch of which no replica has an intact copy."""
        return any(batch.header.base_offset < end and start < batch.header.next_offset for batch in self.lost)

    def keeps_marker(self, marker: Written | None) -> bool:
        """Whether a transaction's marker is left, or a synced entry that restores the marker."""
        if marker is None or self.is_demanded(marker):
            return marker is not None
        end = marker.header.next_offset
        return end <= self.hole and any(
            replica.keeps_entries and end <= replica.recovery_point for replica in self._replicas
        )

    # -- what is served ---------------------------------------------------------------------------

    def check_served(self, name: str, batch: bytes, *, read_committed: bool) -> None:
        """Check a batch that a consumer has got, at any time."""
        header = read_header(batch)
        where = f"{name} serves, at offset {header.base_offset} in epoch {header.partition_leader_epoch},"
        if not check_crc(batch, 0, header):
            raise ViolationError(f"{where} a corrupt batch")
        if not header.record_count:
            return
        written = self._ledger.batches.get((header.base_offset, header.partition_leader_epoch))
        if written is None or not set(stored_records([batch])) <= set(stored_records([written.stored])):
            raise ViolationError(f"{where} records that were never written there")
        if read_committed and written.transaction is not None and not written.transaction.commits:
            raise ViolationError(f"{where} an uncommitted transaction under read_committed")
        if not written.is_acknowledged:
            for other in filter(self.is_demanded, self._earlier):
                if header.base_offset < other.header.next_offset:
                    raise ViolationError(f"{where} a batch that was never committed")

    def missing(
        self,
        served: Iterable[bytes],
        start: int,
        is_set_aside: Callable[[bytes], bool],
        *,
        read_committed: bool,
    ) -> Iterator[str]:
        """The mistakes in a read of the whole log. Retention may have deleted the records below `start`."""
        found = set(stored_records(served))
        visible = self._visible()
        last_of_key = {record.key: record for record, batch in visible if self._is_certain(batch)}
        newest = {record.key: record for record, _ in visible}
        for record, batch in self._records(read_committed=read_committed):
            is_replaced = self._compacts and (record.value is None or newest.get(record.key) != record)
            if record in found or record.offset < start or record in self._lost_records or is_replaced:
                continue
            if self._compacts and batch.transaction and not self.keeps_marker(batch.transaction.marker):
                continue  # without its marker the transaction is aborted, and compaction removes its records
            if self.is_demanded(batch):
                yield f"lacks offset {record.offset}, which has an intact copy"
            elif batch not in self.lost and batch in self._intact and not is_set_aside(self._intact[batch]):
                yield f"lacks offset {record.offset} behind a hole, and no stray log has it"
        if self._compacts and read_committed:
            for key, record in {
                record.key: record for record in sorted(found, key=lambda record: record.offset)
            }.items():
                if record.value is not None and record.offset < last_of_key.get(key, record).offset:
                    yield f"ends with offset {record.offset} for a key that {last_of_key[key]} has replaced"

    def _is_certain(self, batch: Written) -> bool:
        """Whether a `read_committed` consumer must see the batch."""
        transaction = batch.transaction
        is_committed = transaction is None or (transaction.commits and self.keeps_marker(transaction.marker))
        return is_committed and self.is_demanded(batch)

    def _visible(self) -> list[tuple[StoredRecord, Written]]:
        """The records that may replace earlier records in a compaction, also the unacknowledged ones."""
        return [
            (record, batch)
            for batch in self._ledger.batches.values()
            if not batch.header.is_control and (batch.transaction is None or batch.transaction.commits)
            for record in stored_records([batch.stored])
        ]

    def _records(self, *, read_committed: bool) -> Iterator[tuple[StoredRecord, Written]]:
        for batch in self._ledger.acknowledged():
            is_hidden = read_committed and batch.transaction is not None and not self._is_certain(batch)
            if not batch.header.is_control and not is_hidden:
                yield from ((record, batch) for record in stored_records([batch.stored]))
