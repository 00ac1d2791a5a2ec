"""Tracks every record of a history: its send, outcome, offset and reads.

Numeric columns let two million records fit in memory. They are indexed by *slot*, a record's position in send
order. Each partition maps offsets to slots; acknowledgements and reads update that map alike.
"""

from array import array
from collections.abc import Iterable, Iterator, Sequence
from typing import cast

from chaos.judge.findings import Anomaly, Findings
from chaos.judge.history import ALTERED, Outcome, Polled, Read, Sent, Settled, Stored
from chaos.judge.transactions import NO_TRANSACTION, JudgedTransactions

NOWHERE = -1
EVERYWHERE = range(2**63)
READ = 1
READ_AS_COMMITTED = 2

PENDING, ACKNOWLEDGED, REFUSED, UNKNOWN = range(4)
_OUTCOMES = {Outcome.ACKNOWLEDGED: ACKNOWLEDGED, Outcome.REFUSED: REFUSED, Outcome.UNKNOWN: UNKNOWN}


class JudgedPartition:
    """One partition."""

    __slots__ = (
        "compacted",
        "found",
        "found_after",
        "index",
        "number",
        "read_back_to",
        "shown_whole",
        "slots",
        "topic",
        "trimmed_to",
    )

    def __init__(self, topic: str, index: int, number: int) -> None:
        self.topic = topic
        self.index = index
        self.number = number
        self.slots: dict[int, int] = {}
        """The record that was first seen at an offset."""
        self.trimmed_to = 0
        self.read_back_to = NOWHERE
        """The end that a final consumer has read up to, NOWHERE if none has."""
        self.shown_whole = False
        """Whether a final read_committed consumer has read the partition."""
        self.found = EVERYWHERE
        """The offset range in which the last final consumer found records. No records exist outside it."""
        self.found_after = 0
        """Number of sends before that read-back. `found` does not cover later sends."""
        self.compacted = False

    def __str__(self) -> str:
        return f"{self.topic}-{self.index}"


class Stream:
    """The records that one client sends to one partition."""

    __slots__ = ("client", "partition")

    def __init__(self, client: str, partition: JudgedPartition) -> None:
        self.client = client
        self.partition = partition


class PolledRange:
    """Consecutive records of one partition within a poll."""

    __slots__ = ("numbers", "offsets", "partition")

    def __init__(self, partition: JudgedPartition, records: Sequence[Read]) -> None:
        self.partition = partition
        _, _, self.offsets, self.numbers = zip(*records, strict=True)


class JudgedPartitions:
    """All partitions of a history."""

    def __init__(self) -> None:
        self._all: dict[tuple[str, int], JudgedPartition] = {}
        self._compacted: set[str] = set()

    def __iter__(self) -> Iterator[JudgedPartition]:
        return iter(self._all.values())

    def get(self, topic: str, index: int) -> JudgedPartition:
        """Return the partition, creating it on first use."""
        partition = self._all.get((topic, index))
        if partition is None:
            partition = JudgedPartition(topic, index, len(self._all))
            self._all[topic, index] = partition
            partition.compacted = topic in self._compacted
        return partition

    def compact(self, topic: str) -> None:
        """Mark all current and future partitions of `topic` as compacted."""
        self._compacted.add(topic)
        for partition in self._all.values():
            partition.compacted |= partition.topic == topic

    def runs(self, records: Sequence[Read]) -> Iterator[PolledRange]:
        """Split a poll's records at each change of partition."""
        start = 0
        for position in range(1, len(records)):
            if records[position][1] != records[start][1] or records[position][0] != records[start][0]:
                yield PolledRange(self.get(*records[start][:2]), records[start:position])
                start = position
        if records:
            yield PolledRange(self.get(*records[start][:2]), records[start:])


class Ledger:
    """Columns of all sent records, updated by sends, delivery reports and reads."""

    def __init__(
        self, partitions: JudgedPartitions, transactions: JudgedTransactions, findings: Findings
    ) -> None:
        self._partitions = partitions
        self._transactions = transactions
        self._findings = findings
        self._slot_of: dict[int, int] = {}
        self._stream_of: dict[tuple[str, str, int], int] = {}
        self._misread: set[tuple[int, ...]] = set()
        """Wrong records and offsets already reported, so that repeated reads count once."""
        self._unsent_reads: dict[int, list[tuple[Polled, JudgedPartition, int]]] = {}
        """Reads of record numbers with no send so far."""
        self.streams: list[Stream] = []
        self.copies: dict[int, int] = {}
        """Slots of copies, and the numbers of their originals."""
        self.numbers = array("q")
        self.stream = array("i")
        self.keys = array("q")
        self.transaction = array("q")
        self.offsets = array("q")
        self.outcomes = bytearray()
        self.seen = bytearray()

    def __len__(self) -> int:
        return len(self.numbers)

    def sent(self, event: Sent) -> None:
        """Add a new record. Raises ValueError if its number is taken."""
        client, _, record, topic, index, key, transaction, copy_of = event
        slot = len(self.numbers)
        if self._slot_of.setdefault(record, slot) != slot or record < 0:
            raise ValueError(f"record {record} of {client} was already sent: record numbers must be unique")
        self.numbers.append(record)
        stream = self._stream_of.get((client, topic, index))
        if stream is None:
            stream = len(self.streams)
            self._stream_of[client, topic, index] = stream
            self.streams.append(Stream(client, self._partitions.get(topic, index)))
        self.stream.append(stream)
        self.keys.append(key)
        if transaction is None:
            self.transaction.append(NO_TRANSACTION)
        else:
            self.transaction.append(transaction)
            self._transactions.began(transaction, client)
        self.offsets.append(NOWHERE)
        self.outcomes.append(PENDING)
        self.seen.append(0)
        if copy_of is not None:
            self.copies[slot] = copy_of
        if self._unsent_reads:
            for poll, partition, offset in self._unsent_reads.pop(record, ()):
                self.read(poll, partition, (offset,), (record,))

    def settled(self, event: Settled) -> None:
        """Note a record's outcome. Raises ValueError if the record was not sent, or has another outcome."""
        client, _, record, outcome, offset = event
        slot = self._settle(client, record, _OUTCOMES[outcome])
        if outcome is Outcome.ACKNOWLEDGED and offset is not None and offset >= 0:
            self._found(slot, self.streams[self.stream[slot]].partition, offset)

    def stored(self, event: Stored) -> None:
        """Note the outcome of a batch. Raises ValueError as `settled` does."""
        client, _, records, base_offset = event
        slots = [self._settle(client, record, ACKNOWLEDGED) for record in records]
        if slots and base_offset is not None and base_offset >= 0:
            partition = self.streams[self.stream[slots[0]]].partition
            known = self.offsets
            holders = partition.slots
            for offset, slot in enumerate(slots, base_offset):
                if known[slot] == NOWHERE and offset not in holders:
                    known[slot] = offset
                    holders[offset] = slot
                else:
                    self._found(slot, partition, offset)

    def read(
        self, poll: Polled, partition: JudgedPartition, offsets: Sequence[int], numbers: Sequence[int]
    ) -> None:
        """Note the records that a poll returned from `partition`."""
        slots = list(map(self._slot_of.get, numbers))
        if None in slots or slots != list(map(partition.slots.get, offsets)):
            right = self._check_each(poll, partition, offsets, numbers)
        else:
            right = cast(list[int], slots)
        if poll.committed_only:
            self._shown_as_committed(poll, right)
        else:
            for slot in right:
                self.seen[slot] |= READ

    def _check_each(
        self, poll: Polled, partition: JudgedPartition, offsets: Sequence[int], numbers: Sequence[int]
    ) -> list[int]:
        """Check a poll's records one by one if they differ from those known; return the valid slots."""
        right = []
        for offset, number in zip(offsets, numbers, strict=True):
            slot = self._slot_of.get(number)
            if slot is None:
                self._unknown(poll, partition, offset, number)
            elif self.streams[self.stream[slot]].partition is not partition:
                self._in_wrong_partition(slot, partition, offset)
            else:
                self._found(slot, partition, offset)
                right.append(slot)
        return right

    def _shown_as_committed(self, poll: Polled, slots: Iterable[int]) -> None:
        for slot in slots:
            self.seen[slot] = READ | READ_AS_COMMITTED
            transaction = self.transaction[slot]
            if transaction != NO_TRANSACTION:
                self._transactions.read(transaction, self.numbers[slot], poll.client, poll.transaction)

    def _settle(self, client: str, record: int, outcome: int) -> int:
        slot = self._slot_of.get(record)
        if slot is None:
            raise ValueError(f"{client} got a result for record {record}, which was not sent")
        if self.outcomes[slot] not in (PENDING, UNKNOWN):
            raise ValueError(f"{client} got a second result for record {record}")
        self.outcomes[slot] = outcome
        return slot

    def judge_unsent_reads(self, findings: Findings) -> None:
        """Report values that were read but never sent."""
        for number, reads in self._unsent_reads.items():
            _, partition, offset = reads[0]
            text = "{} at offset {} holds record {}, which was never sent"
            findings.note(Anomaly.ALTERED, text, partition, offset, number)

    def _found(self, slot: int, partition: JudgedPartition, offset: int) -> None:
        """Note the record at `offset`; check for a duplicate and for another record at the same offset."""
        known = self.offsets[slot]
        if known == NOWHERE:
            self.offsets[slot] = offset
        elif known != offset and self._is_first_report(slot, offset):
            text = "record {} is at offsets {} and {} of {}"
            self._findings.note(Anomaly.DUPLICATE, text, self.numbers[slot], known, offset, partition)
        holder = partition.slots.setdefault(offset, slot)
        if holder != slot and self._is_first_report(partition.number, offset, slot):
            text = "{} at offset {} holds record {}, and record {}"
            numbers = self.numbers[holder], self.numbers[slot]
            self._findings.note(Anomaly.INCONSISTENT_OFFSET, text, partition, offset, *numbers)

    def _unknown(self, poll: Polled, partition: JudgedPartition, offset: int, number: int) -> None:
        if number != ALTERED:
            self._unsent_reads.setdefault(number, []).append((poll, partition, offset))
        elif self._is_first_report(partition.number, offset, ALTERED):
            text = "{} at offset {} holds a value that matches no sent record"
            self._findings.note(Anomaly.ALTERED, text, partition, offset)

    def _in_wrong_partition(self, slot: int, partition: JudgedPartition, offset: int) -> None:
        if self._is_first_report(partition.number, offset, slot):
            meant = self.streams[self.stream[slot]].partition
            text = "{} at offset {} holds record {}, which was sent to {}"
            self._findings.note(Anomaly.ALTERED, text, partition, offset, self.numbers[slot], meant)

    def _is_first_report(self, *what: int) -> bool:
        known = what in self._misread
        self._misread.add(what)
        return not known
