"""Counts the situations in which implementations of Raft go wrong, so that a test can demand them."""

from collections import Counter
from typing import Final

from kraft.server.quorum.driver import QuorumDriver
from kraft.server.quorum.storage.journal import Journal

LEADS_AGAIN: Final = "a process leads again"
LEADS_AFTER_TRUNCATION: Final = "a process leads again, and has lost entries of its last leadership"
OLD_ENTRY: Final = "an old term's uncommitted entry is on a majority"
OLD_ENTRY_REPLACED: Final = "an old term's entry is replaced after it was on a majority"
CHANGE_WHILE_LEADING_AGAIN: Final = "the voters change while a process leads again"
CHANGE_BESIDE_OLD_ENTRY: Final = "the voters change while an old term's entry is on a majority"
CASES: Final = (
    LEADS_AGAIN,
    LEADS_AFTER_TRUNCATION,
    OLD_ENTRY,
    OLD_ENTRY_REPLACED,
    CHANGE_WHILE_LEADING_AGAIN,
    CHANGE_BESIDE_OLD_ENTRY,
)


def has_entry(log: Journal, index: int, term: int) -> bool:
    """Whether a log has this entry, outside its snapshot."""
    return log.first_index <= index <= log.last_index and log.term_at(index) == term


class HardCases:
    """Watches all nodes of one history. A case counts once for each term."""

    def __init__(self) -> None:
        self._met: set[tuple[str, int]] = set()
        self._logs: dict[int, Journal] = {}
        self._committed = 0
        self._led: dict[QuorumDriver, tuple[int, int]] = {}
        """The last term that each process has led, and its last index in that term."""
        self._on_majority: set[tuple[int, int]] = set()
        """The index and term of old entries whose fate is open."""

    @property
    def counts(self) -> Counter[str]:
        return Counter(case for case, _ in self._met)

    def after_event(self, node_id: int, driver: QuorumDriver) -> None:
        """Look at a running node after an event."""
        log = driver.log
        self._logs[node_id] = log
        term = driver.leading_term
        if term is None:
            return
        earlier, last_index = self._led.get(driver, (term, 0))
        self._led[driver] = term, log.last_index
        if earlier != term:
            self._met.add((LEADS_AGAIN, term))
            if last_index >= log.first_index and not has_entry(log, last_index, earlier):
                self._met.add((LEADS_AFTER_TRUNCATION, term))
        self._note_commit(log, driver.committed_index, term)
        is_changing = log.voters_index > self._committed
        if is_changing and (LEADS_AGAIN, term) in self._met:
            self._met.add((CHANGE_WHILE_LEADING_AGAIN, term))
        if (entry := self._old_entry_on_majority(driver, term)) is not None:
            self._on_majority.add(entry)
            self._met.add((OLD_ENTRY, term))
            if is_changing:
                self._met.add((CHANGE_BESIDE_OLD_ENTRY, term))

    def _note_commit(self, log: Journal, committed: int, term: int) -> None:
        self._committed = max(self._committed, committed)
        for entry in [entry for entry in self._on_majority if log.first_index <= entry[0] <= committed]:
            self._on_majority.remove(entry)
            if not has_entry(log, *entry):
                self._met.add((OLD_ENTRY_REPLACED, term))

    def _old_entry_on_majority(self, leader: QuorumDriver, term: int) -> tuple[int, int] | None:
        """The last such entry that no leader has committed: figure 8 (c) of the Raft paper."""
        log = leader.log
        voters = leader.voters
        found = None
        for index in range(max(self._committed, log.first_index) + 1, log.last_index + 1):
            entry = index, log.term_at(index)
            if entry[1] == term:
                break
            logs = (self._logs[node_id] for node_id in voters.ids if node_id in self._logs)
            if (
                sum(index <= voter_log.synced_index and has_entry(voter_log, *entry) for voter_log in logs)
                < voters.majority
            ):
                break
            found = entry
        return found
