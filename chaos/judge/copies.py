"""Consume, transform, produce: every record is copied once, in the transaction that commits past it."""

from chaos.judge.findings import Anomaly, Findings
from chaos.judge.ledger import NOWHERE, READ_AS_COMMITTED, REFUSED, JudgedPartitions, Ledger
from chaos.judge.promises import Promises
from chaos.judge.transactions import NO_TRANSACTION, Fate, JudgedTransactions


class Copies:
    """The copies in a history. Copiers copy every record from the start of a partition."""

    def __init__(self, ledger: Ledger, transactions: JudgedTransactions, promises: Promises) -> None:
        self._ledger = ledger
        self._transactions = transactions
        self._promises = promises

    def judge(self, findings: Findings, partitions: JudgedPartitions) -> None:
        """Report records that have two committed copies in one topic, or lack a required copy."""
        ledger = self._ledger
        self._judge_twice(findings)
        copied = {original for slot, original in ledger.copies.items() if self._may_be_there(slot)}
        for (topic, index), end in self._ends().items():
            partition = partitions.get(topic, index)
            for offset in self._promises.visible(partition, True):
                record = ledger.numbers[partition.slots[offset]]
                if offset < end and record not in copied:
                    text = "record {} at offset {} of {}, before the committed offset {}, has no copy"
                    findings.note(Anomaly.NOT_COPIED, text, record, offset, partition, end)

    def _judge_twice(self, findings: Findings) -> None:
        ledger = self._ledger
        copied: dict[tuple[str, int], int] = {}
        for slot, original in ledger.copies.items():
            if self._promises.is_due(slot) or self._was_shown(slot):
                topic = ledger.streams[ledger.stream[slot]].partition.topic
                first = copied.setdefault((topic, original), slot)
                if first != slot:
                    text = "record {} has two copies in {}: records {} and {}"
                    numbers = ledger.numbers[first], ledger.numbers[slot]
                    findings.note(Anomaly.COPIED_TWICE, text, original, topic, *numbers)

    def _ends(self) -> dict[tuple[str, int], int]:
        """Offsets committed by copying transactions, by source partition."""
        ends: dict[tuple[str, int], int] = {}
        copying = {self._ledger.transaction[slot] for slot in self._ledger.copies}
        for number in copying - {NO_TRANSACTION}:
            transaction = self._transactions.get(number)
            if transaction.fate is Fate.COMMITTED:
                for commit in transaction.commits:
                    key = commit.topic, commit.partition
                    ends[key] = max(commit.offset, ends.get(key, 0))
        return ends

    def _is_aborted(self, slot: int) -> bool:
        number = self._ledger.transaction[slot]
        aborted = number != NO_TRANSACTION and self._transactions.get(number).fate is Fate.ABORTED
        return aborted or self._ledger.outcomes[slot] == REFUSED

    def _was_shown(self, slot: int) -> bool:
        """Whether a consumer read the copy as committed, regardless of the producer's outcome."""
        number = self._ledger.transaction[slot]
        seen = self._ledger.seen[slot]
        if number == NO_TRANSACTION:
            return bool(seen) and not self._is_aborted(slot)
        return bool(seen & READ_AS_COMMITTED) and self._transactions.get(number).committed

    def _may_be_there(self, slot: int) -> bool:
        """False for aborted copies, and for undecided copies that the final read-back did not find."""
        if self._is_aborted(slot):
            return False
        if self._promises.is_due(slot) or self._was_shown(slot):
            return True
        partition = self._ledger.streams[self._ledger.stream[slot]].partition
        was_read_back = partition.shown_whole or (
            partition.read_back_to != NOWHERE and not self._ledger.seen[slot]
        )
        return not was_read_back
