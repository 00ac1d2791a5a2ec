"""Checks that an offset fetch returns the last acknowledged commit or a later commit.

A group's offset for a partition is a register. Overlapping commits and fetches may take effect in either
order. An unanswered commit may take effect at any time after its request.
"""

from collections.abc import Iterable
from math import inf

from chaos.judge.findings import Anomaly, Findings
from chaos.judge.history import Committed, Ended, OffsetFetched, Outcome
from chaos.judge.transactions import Fate, JudgedTransaction

type _Register = tuple[str, str, int]
"""Group, topic, partition."""


class _Commits:
    """The possible values of one register."""

    __slots__ = ("done", "fetched", "possible")

    def __init__(self) -> None:
        self.done: list[Committed] = []
        """Acknowledged commits, in response order."""
        self.possible: dict[int, float] = {}
        """Offsets of unanswered commits, with the time of the first request for each."""
        self.fetched: list[tuple[OffsetFetched, Committed]] = []
        """Fetches not yet explained, each with the later commit that it contradicts."""


class OffsetCommits:
    """Consumes offset commits and fetches in response order."""

    def __init__(self) -> None:
        self._registers: dict[_Register, _Commits] = {}
        self.count = 0
        """Acknowledged commits."""

    def committed(self, event: Committed) -> None:
        """Record a commit outside of transactions."""
        register = self._of(event)
        if event.outcome is Outcome.ACKNOWLEDGED:
            self.count += 1
            register.done.append(event)
        elif event.outcome is Outcome.UNKNOWN:
            began = event.at if event.began is None else event.began
            register.possible[event.offset] = min(began, register.possible.get(event.offset, began))

    def ended(self, event: Ended, transaction: JudgedTransaction) -> None:
        """Apply a transaction's offset commits, which can take effect once its end is requested."""
        outcomes = {Fate.COMMITTED: Outcome.ACKNOWLEDGED, Fate.UNDECIDED: Outcome.UNKNOWN}
        outcome = outcomes.get(transaction.fate, Outcome.REFUSED)
        for commit in transaction.commits:
            began = transaction.asked if transaction.asked is not None else commit.at
            self.committed(commit._replace(at=event.at, began=began, outcome=outcome))

    def fetched(self, event: OffsetFetched) -> None:
        """Check a fetched offset; keep it for later if no known commit explains it."""
        register = self._of(event)
        last = self._last_before(register, event.began)
        if last is not None and event.offset != last.offset:
            register.fetched.append((event, last))

    def judge(self, findings: Findings, transactions: Iterable[JudgedTransaction]) -> None:
        """Report fetches that no commit explains, counting commits of `transactions` with unknown outcome."""
        unanswered = self._unanswered(transactions)
        for (group, topic, partition), register in self._registers.items():
            for event, last in register.fetched:
                if self._possible(register, event) or self._explained(register, event, last):
                    continue
                if unanswered.get((group, topic, partition, event.offset), inf) <= event.at:
                    continue
                text = "{} fetched {} for {}-{} (at {:.3f} s) after its commit of {} was acknowledged"
                offset = "no offset" if event.offset is None else f"offset {event.offset}"
                details = group, offset, topic, partition, event.at, last.offset
                findings.note(Anomaly.LOST_COMMIT, text, *details)

    def _of(self, event: Committed | OffsetFetched) -> _Commits:
        return self._registers.setdefault((event.group, event.topic, event.partition), _Commits())

    @staticmethod
    def _unanswered(
        transactions: Iterable[JudgedTransaction],
    ) -> dict[tuple[str, str, int, int | None], float]:
        """Request times of commits whose client died before the response, by register and offset."""
        asked: dict[tuple[str, str, int, int | None], float] = {}
        for transaction in transactions:
            if transaction.reported is Fate.OPEN and transaction.fate is Fate.UNDECIDED:
                for commit in transaction.commits:
                    began = commit.at if transaction.asked is None else transaction.asked
                    key = commit.group, commit.topic, commit.partition, commit.offset
                    asked[key] = min(began, asked.get(key, began))
        return asked

    @staticmethod
    def _last_before(register: _Commits, began: float) -> Committed | None:
        for commit in reversed(register.done):
            if commit.at <= began:
                return commit
        return None

    @staticmethod
    def _possible(register: _Commits, event: OffsetFetched) -> bool:
        """Whether an unanswered commit of the fetched offset began before the fetch returned."""
        return event.offset is not None and register.possible.get(event.offset, inf) <= event.at

    @staticmethod
    def _explained(register: _Commits, event: OffsetFetched, last: Committed) -> bool:
        """Whether another commit of the offset overlaps the time from `last`'s start to the fetch's end."""
        since = last.at if last.began is None else last.began
        return any(
            commit.offset == event.offset
            and commit.at >= since
            and (commit.began is None or commit.began <= event.at)
            for commit in register.done
        )
