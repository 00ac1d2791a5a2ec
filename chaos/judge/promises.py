"""Checks the guarantees for each record, in one pass over the complete history."""

from bisect import bisect_right

from chaos.judge.findings import Anomaly, Findings
from chaos.judge.ledger import (
    ACKNOWLEDGED,
    NOWHERE,
    READ,
    READ_AS_COMMITTED,
    REFUSED,
    JudgedPartition,
    Ledger,
)
from chaos.judge.polls import PollOrder
from chaos.judge.transactions import NO_TRANSACTION, Fate, JudgedTransactions


class Promises:
    """Judges the state of a history at one moment."""

    def __init__(self, ledger: Ledger, transactions: JudgedTransactions, polls: PollOrder) -> None:
        self._ledger = ledger
        self._transactions = transactions
        self._polls = polls
        self._newest: dict[int, dict[int, int]] = {}
        self._passed: dict[int, list[tuple[int, int]]] = {}
        self.unjudged = 0
        """Records that must exist but that no consumer tried to read."""

    def judge(self, findings: Findings) -> None:
        """Report lost records, records that should have been invisible, and reordered sends."""
        ledger = self._ledger
        last: list[int] = [NOWHERE] * len(ledger.streams)
        columns = zip(ledger.seen, ledger.outcomes, ledger.offsets, ledger.stream, strict=True)
        for slot, (seen, outcome, offset, stream) in enumerate(columns):
            if seen:
                if outcome == REFUSED or seen & READ_AS_COMMITTED:
                    self._judge_shown(findings, slot)
                partition = ledger.streams[stream].partition
                if offset not in partition.found and slot < partition.found_after and self.is_due(slot):
                    self._judge_gone(findings, slot, partition)
            elif self.is_due(slot):
                self._judge_missing(findings, slot)
            if outcome == ACKNOWLEDGED and offset != NOWHERE:
                if last[stream] != NOWHERE and ledger.offsets[last[stream]] > offset:
                    self._wrong_order(findings, last[stream], slot)
                last[stream] = slot

    def is_due(self, slot: int) -> bool:
        """Whether the record is guaranteed to exist and be visible to read_committed consumers."""
        outcome = self._ledger.outcomes[slot]
        number = self._ledger.transaction[slot]
        if number == NO_TRANSACTION or outcome == REFUSED:
            return outcome == ACKNOWLEDGED
        transaction = self._transactions.get(number)
        return transaction.fate is Fate.COMMITTED or (transaction.committed and outcome == ACKNOWLEDGED)

    def visible(self, partition: JudgedPartition, committed_only: bool) -> list[int]:
        """Sorted offsets of records that were read and must still exist."""
        ledger = self._ledger
        offsets = [
            offset
            for offset, slot in partition.slots.items()
            if ledger.seen[slot]
            and ledger.outcomes[slot] != REFUSED
            and not (committed_only and self._is_undecided(slot))
            and not self.may_be_gone(partition, slot, offset)
        ]
        offsets.sort()
        return offsets

    def _is_undecided(self, slot: int) -> bool:
        number = self._ledger.transaction[slot]
        return number != NO_TRANSACTION and not self._transactions.get(number).committed

    def _judge_shown(self, findings: Findings, slot: int) -> None:
        ledger = self._ledger
        number = ledger.numbers[slot]
        transaction = ledger.transaction[slot]
        partition = ledger.streams[ledger.stream[slot]].partition
        if ledger.outcomes[slot] == REFUSED:
            text = "record {} was refused, and read from {} at offset {}"
            findings.note(Anomaly.ABORTED_READ, text, number, partition, ledger.offsets[slot])
        elif transaction != NO_TRANSACTION and self._transactions.get(transaction).fate is Fate.ABORTED:
            text = "record {} of {}, offset {}, was read as committed; its transaction {} was aborted"
            details = number, partition, ledger.offsets[slot], transaction
            findings.note(Anomaly.ABORTED_READ, text, *details)

    def _judge_missing(self, findings: Findings, slot: int) -> None:
        ledger = self._ledger
        stream = ledger.streams[ledger.stream[slot]]
        offset = ledger.offsets[slot]
        partition = stream.partition
        if self.may_be_gone(partition, slot, offset):
            return
        if offset != NOWHERE and (offset < partition.read_back_to or self._was_passed(partition, offset)):
            text = "record {} of {} was acknowledged at offset {} of {}, and is missing"
            findings.note(Anomaly.LOST_WRITE, text, ledger.numbers[slot], stream.client, offset, partition)
        elif partition.read_back_to != NOWHERE:
            text = "record {} of {} was acknowledged{}; it is missing from {}, which ends at {}"
            where = "" if offset == NOWHERE else f" at offset {offset}"
            details = ledger.numbers[slot], stream.client, where, partition, partition.read_back_to
            findings.note(Anomaly.UNSEEN, text, *details)
        else:
            self.unjudged += 1

    def _judge_gone(self, findings: Findings, slot: int, partition: JudgedPartition) -> None:
        """Judge a record that once existed but lies outside the range that a final consumer found."""
        ledger = self._ledger
        offset = ledger.offsets[slot]
        if not self.may_be_gone(partition, slot, offset):
            text = "record {} of {} was acknowledged, read at offset {} of {}, and has since disappeared"
            client = ledger.streams[ledger.stream[slot]].client
            findings.note(Anomaly.LOST_WRITE, text, ledger.numbers[slot], client, offset, partition)

    def _was_passed(self, partition: JudgedPartition, offset: int) -> bool:
        passed = self._passed.get(partition.number)
        if passed is None:
            passed = self._polls.passed(partition)
            self._passed[partition.number] = passed
        nearest = bisect_right(passed, (offset, -1)) - 1
        return nearest >= 0 and passed[nearest][0] < offset < passed[nearest][1]

    def may_be_gone(self, partition: JudgedPartition, slot: int, offset: int) -> bool:
        """Whether retention or compaction may have removed the record.

        With either, an unknown offset proves nothing.
        """
        if partition.trimmed_to > max(offset, 0):
            return True
        if not partition.compacted:
            return False
        if self._is_undecided(slot) and not self.is_due(slot):
            return True
        newest = self._newest.get(partition.number)
        if newest is None:
            newest = self._newest_of_keys(partition)
            self._newest[partition.number] = newest
        return offset < newest.get(self._ledger.keys[slot], NOWHERE)

    def _newest_of_keys(self, partition: JudgedPartition) -> dict[int, int]:
        ledger = self._ledger
        newest: dict[int, int] = {}
        for offset, slot in partition.slots.items():
            stored = ledger.seen[slot] & READ or ledger.outcomes[slot] == ACKNOWLEDGED
            if stored and not self._is_undecided(slot):
                key = ledger.keys[slot]
                newest[key] = max(offset, newest.get(key, NOWHERE))
        return newest

    def _wrong_order(self, findings: Findings, before: int, slot: int) -> None:
        ledger = self._ledger
        transaction = ledger.transaction[slot]
        internal = transaction != NO_TRANSACTION and ledger.transaction[before] == transaction
        kind = Anomaly.INTERNAL_NONMONOTONIC_SEND if internal else Anomaly.EXTERNAL_NONMONOTONIC_SEND
        stream = ledger.streams[ledger.stream[slot]]
        text = "{} sent record {} after record {} to {}, and they lie at offsets {} and {}"
        numbers = ledger.numbers[slot], ledger.numbers[before]
        offsets = ledger.offsets[slot], ledger.offsets[before]
        findings.note(kind, text, stream.client, *numbers, stream.partition, *offsets)
