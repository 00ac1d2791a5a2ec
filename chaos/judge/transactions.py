"""Tracks the known outcomes of transactions and their read dependencies."""

from collections.abc import Iterator
from enum import Enum

from chaos.judge.cycles import strongly_connected
from chaos.judge.findings import Anomaly, Findings
from chaos.judge.history import Committed, Ended, Ending, Outcome

NO_TRANSACTION = -1


class Fate(Enum):
    """The outcome of a transaction."""

    OPEN = "open"
    COMMITTED = "committed"
    ABORTED = "aborted"
    UNDECIDED = "undecided"
    """The commit was requested, but the response was lost or the client died first."""


class JudgedTransaction:
    """One transaction: its outcome, its offset commits, and premature reads of its records."""

    __slots__ = ("asked", "client", "commits", "early", "ending", "reported", "seen")

    def __init__(self) -> None:
        self.client: str | None = None
        self.reported = Fate.OPEN
        """The outcome reported to the client."""
        self.ending: bool | None = None
        """Whether the last requested end was a commit; None if no request was recorded."""
        self.asked: float | None = None
        """Time of the commit request; None if not recorded."""
        self.seen = False
        """Whether a read_committed consumer read one of the records, not counting premature reads."""
        self.commits: list[Committed] = []
        self.early: dict[int, str] = {}
        """Records read before the end was requested, with their readers."""

    def end(self, event: Ended) -> None:
        """Record the outcome. Only an acknowledged commit resolves an earlier unanswered commit."""
        if event.commit and event.outcome is Outcome.ACKNOWLEDGED:
            self.reported = Fate.COMMITTED
        elif self.reported is Fate.OPEN:
            unknown = event.commit and event.outcome is Outcome.UNKNOWN
            self.reported = Fate.UNDECIDED if unknown else Fate.ABORTED

    @property
    def fate(self) -> Fate:
        """The outcome. Without a response, a commit is UNDECIDED and an abort is ABORTED."""
        if self.reported is not Fate.OPEN or self.ending is None:
            return self.reported
        return Fate.UNDECIDED if self.ending else Fate.ABORTED

    @property
    def committed(self) -> bool:
        """Whether the commit was acknowledged or proven by a read."""
        return self.fate is Fate.COMMITTED or (self.fate is Fate.UNDECIDED and self.seen)


class JudgedTransactions:
    """All transactions of a history, by their number."""

    def __init__(self) -> None:
        self._all: dict[int, JudgedTransaction] = {}
        self._reads_from: set[tuple[int, int]] = set()

    def __iter__(self) -> Iterator[JudgedTransaction]:
        return iter(self._all.values())

    def get(self, number: int) -> JudgedTransaction:
        """Return transaction `number`, creating it on first use."""
        found = self._all.get(number)
        if found is None:
            found = JudgedTransaction()
            self._all[number] = found
        return found

    def began(self, number: int, client: str) -> None:
        """Record a send in the transaction."""
        self.get(number).client = client

    def ending(self, event: Ending) -> None:
        """Record a commit or abort request."""
        transaction = self.get(event.transaction)
        transaction.ending = event.commit
        if event.commit and transaction.asked is None:
            transaction.asked = event.at

    def ended(self, event: Ended) -> JudgedTransaction:
        """Record a commit or abort response."""
        transaction = self.get(event.transaction)
        transaction.end(event)
        return transaction

    def read(self, number: int, record: int, reader: str, into: int | None) -> None:
        """Record that `reader` read `record` as committed, within transaction `into` if given."""
        transaction = self.get(number)
        if transaction.fate is Fate.OPEN and transaction.asked is None:
            if reader == transaction.client or record not in transaction.early:
                transaction.early[record] = reader
        else:
            transaction.seen = True
        if into is not None and into != number:
            self._reads_from.add((number, into))

    def judge(self, findings: Findings) -> None:
        """Report isolation anomalies between transactions."""
        for number, transaction in self._all.items():
            if transaction.early and transaction.fate is not Fate.ABORTED:
                for record, reader in transaction.early.items():
                    self._early(findings, number, transaction, record, reader)
        edges: dict[int, list[int]] = {}
        for writer, reader_number in sorted(self._reads_from):
            if (
                self._all[writer].fate is not Fate.ABORTED
                and self.get(reader_number).fate is not Fate.ABORTED
            ):
                edges.setdefault(writer, []).append(reader_number)
        for circle in strongly_connected(edges):
            names = ", ".join(map(str, sorted(circle)[:5]))
            findings.note(Anomaly.READ_CYCLE, "{} transactions read from each other: {}", len(circle), names)

    def _early(
        self, findings: Findings, number: int, transaction: JudgedTransaction, record: int, reader: str
    ) -> None:
        own = reader == transaction.client
        if own or transaction.asked is not None:
            text = "{} read record {} of {} transaction {} before its commit was requested"
            findings.note(Anomaly.UNCOMMITTED_READ, text, reader, record, "its own" if own else "the", number)
