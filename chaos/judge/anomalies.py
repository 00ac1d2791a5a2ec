"""Checks histories of simulated and real clusters for anomalies.

`Checker` is pure and incremental: it takes events one at a time, stores numeric columns, and judges on
demand. Uncertain cases, such as an unanswered commit or an unread offset, are not anomalies. Behaviour that
Kafka permits is also allowed: foreign records interleaved with a transaction's records (G0), and polls that
rewind or skip after a rebalance.
"""

from collections.abc import Callable, Iterable
from typing import Any, get_args

from chaos.judge.commits import OffsetCommits
from chaos.judge.copies import Copies
from chaos.judge.findings import Anomaly, Findings, Judgement, Totals
from chaos.judge.history import (
    Assigned,
    Committed,
    Compacted,
    Ended,
    Ending,
    Event,
    OffsetFetched,
    Outcome,
    Polled,
    QueueEvent,
    ReadBack,
    Sent,
    Settled,
    Stored,
    Trimmed,
)
from chaos.judge.ledger import ACKNOWLEDGED, NOWHERE, REFUSED, JudgedPartitions, Ledger
from chaos.judge.polls import PollOrder
from chaos.judge.promises import Promises
from chaos.judge.queues import Queues
from chaos.judge.transactions import Fate, JudgedTransactions

__all__ = ["Anomaly", "Checker", "Judgement", "Totals", "check"]


class Checker:
    """Consumes the events of a history in order."""

    def __init__(self) -> None:
        self._findings = Findings()
        self._partitions = JudgedPartitions()
        self._transactions = JudgedTransactions()
        self._ledger = Ledger(self._partitions, self._transactions, self._findings)
        self._polls = PollOrder(self._partitions, self._findings)
        self._commits = OffsetCommits()
        self._queues = Queues(self._partitions, self._ledger)
        self._polled = 0
        self._observers: dict[type[Event], Callable[[Any], None]] = {
            Sent: self._ledger.sent,
            Settled: self._ledger.settled,
            Stored: self._ledger.stored,
            Assigned: lambda event: self._polls.assigned(event.client, event.assignment),
            Polled: self._observe_poll,
            Ending: self._transactions.ending,
            Ended: self._observe_end,
            Committed: self._observe_commit,
            OffsetFetched: self._commits.fetched,
            ReadBack: self._observe_read_back,
            Trimmed: self._observe_trim,
            Compacted: lambda event: self._partitions.compact(event.topic),
            **dict.fromkeys(get_args(QueueEvent), self._queues.observe),
        }

    def observe(self, event: Event) -> None:
        """Process an event.

        Raises ValueError if it contradicts earlier events, which means a recording bug.
        """
        self._observers[type(event)](event)

    def judgement(self) -> Judgement:
        """Judge the history so far. More events may follow."""
        findings = self._findings.copy()
        promises = Promises(self._ledger, self._transactions, self._polls)
        self._ledger.judge_unsent_reads(findings)
        promises.judge(findings)
        self._polls.judge(findings, promises.visible)
        self._transactions.judge(findings)
        self._commits.judge(findings, self._transactions)
        Copies(self._ledger, self._transactions, promises).judge(findings, self._partitions)
        self._queues.judge(findings, promises)
        return findings.judgement(self._totals(promises.unjudged))

    def _totals(self, unjudged: int) -> Totals:
        fates = [transaction.fate for transaction in self._transactions]
        return Totals(
            sent=len(self._ledger),
            acknowledged=self._ledger.outcomes.count(ACKNOWLEDGED),
            refused=self._ledger.outcomes.count(REFUSED),
            read=len(self._ledger) - self._ledger.seen.count(0),
            polled=self._polled,
            unjudged=unjudged,
            not_read_back=sum(partition.read_back_to == NOWHERE for partition in self._partitions),
            transactions=len(fates),
            committed=fates.count(Fate.COMMITTED),
            aborted=fates.count(Fate.ABORTED),
            offset_commits=self._commits.count,
            deliveries=self._queues.deliveries,
            dead_letters=self._queues.dead_letters,
        )

    def _observe_poll(self, event: Polled) -> None:
        runs = list(self._partitions.runs(event.records))
        self._polls.polled(event, runs)
        for run in runs:
            self._ledger.read(event, run.partition, run.offsets, run.numbers)
        self._polled += len(event.records)

    def _observe_end(self, event: Ended) -> None:
        transaction = self._transactions.ended(event)
        self._commits.ended(event, transaction)

    def _observe_commit(self, event: Committed) -> None:
        if event.transaction is None:
            self._commits.committed(event)
        elif event.outcome is not Outcome.REFUSED:
            self._transactions.get(event.transaction).commits.append(event)

    def _observe_read_back(self, event: ReadBack) -> None:
        partition = self._partitions.get(event.topic, event.partition)
        partition.read_back_to = max(partition.read_back_to, event.end)
        partition.found = self._polls.received(event.client, partition)
        partition.found_after = len(self._ledger)
        partition.shown_whole |= event.committed_only

    def _observe_trim(self, event: Trimmed) -> None:
        partition = self._partitions.get(event.topic, event.partition)
        partition.trimmed_to = max(partition.trimmed_to, event.start)


def check(events: Iterable[Event]) -> Judgement:
    """Judge a whole history. Raises ValueError if it contradicts itself, which means a recording bug."""
    checker = Checker()
    for event in events:
        checker.observe(event)
    return checker.judgement()
