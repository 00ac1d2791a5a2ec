"""Checks that consumers never go backwards and never skip an existing record.

Transaction markers, aborted records and compaction leave legitimate offset gaps. Skipped offsets are
therefore stored as a *gap* and judged at the end, against the reads of other consumers.
"""

from array import array
from bisect import bisect_right
from collections.abc import Callable

from chaos.judge.findings import Anomaly, Findings
from chaos.judge.history import Polled
from chaos.judge.ledger import JudgedPartition, JudgedPartitions, PolledRange

VisibleOffsets = Callable[[JudgedPartition, bool], list[int]]
"""The sorted offsets that a consumer must see in a partition: committed records only, or all."""

_COMMITTED_ONLY = 1
_INTERNAL = 2


class _Position:
    """One client's position in each partition of its current assignment."""

    __slots__ = ("assignment", "number", "offsets", "received")

    def __init__(self, number: int, assignment: int) -> None:
        self.number = number
        self.assignment = assignment
        self.offsets: dict[int, int] = {}
        self.received: dict[int, range] = {}
        """The range of offsets that the client received."""


class _Gaps:
    """Skipped offsets of one partition: the offsets on both sides, the client and the kind of skip."""

    __slots__ = ("after", "before", "clients", "modes")

    def __init__(self) -> None:
        self.after = array("q")
        self.before = array("q")
        self.clients = array("i")
        self.modes = bytearray()


class PollOrder:
    """Consumes all polls in order. A new assignment resets the client's positions."""

    def __init__(self, partitions: JudgedPartitions, findings: Findings) -> None:
        self._partitions = partitions
        self._findings = findings
        self._positions: dict[str, _Position] = {}
        self._clients: list[str] = []
        self._gaps: dict[int, _Gaps] = {}

    def assigned(self, client: str, assignment: int) -> None:
        """Reset the client's positions for a new assignment."""
        position = self._positions.get(client)
        if position is None:
            self._positions[client] = _Position(len(self._clients), assignment)
            self._clients.append(client)
        elif position.assignment != assignment:
            self._positions[client] = _Position(position.number, assignment)

    def polled(self, poll: Polled, runs: list[PolledRange]) -> None:
        """Check the start and the offset order of each run."""
        self.assigned(poll.client, poll.assignment)
        position = self._positions[poll.client]
        polled: set[int] = set()
        for run in runs:
            number = run.partition.number
            offsets = run.offsets
            before = position.offsets.get(number)
            internal = number in polled
            polled.add(number)
            if before is None:
                before = offsets[0] - 1
                internal = True
            if list(offsets) != list(range(before + 1, before + 1 + len(offsets))):
                self._check_offsets(poll, run, before, internal)
            position.offsets[number] = offsets[-1]
            received = position.received.get(number) or offsets
            position.received[number] = range(min(received[0], *offsets), max(received[-1], *offsets) + 1)

    def _check_offsets(self, poll: Polled, run: PolledRange, before: int, internal: bool) -> None:
        for offset in run.offsets:
            if offset <= before:
                kind = Anomaly.INTERNAL_NONMONOTONIC_POLL if internal else Anomaly.EXTERNAL_NONMONOTONIC_POLL
                text = "{} got offset {} of {} after offset {} (at {:.3f} s)"
                self._findings.note(kind, text, poll.client, offset, run.partition, before, poll.at)
            elif offset != before + 1:
                self._keep(poll, run.partition, before, offset, internal)
            before = offset
            internal = True

    def _keep(
        self, poll: Polled, partition: JudgedPartition, after: int, before: int, internal: bool
    ) -> None:
        gaps = self._gaps.get(partition.number)
        if gaps is None:
            gaps = _Gaps()
            self._gaps[partition.number] = gaps
        gaps.after.append(after)
        gaps.before.append(before)
        gaps.clients.append(self._positions[poll.client].number)
        gaps.modes.append(_COMMITTED_ONLY * poll.committed_only + _INTERNAL * internal)

    def judge(self, findings: Findings, visible: VisibleOffsets) -> None:
        """Report gaps that contained a visible record."""
        for partition in self._partitions:
            gaps = self._gaps.get(partition.number)
            if gaps is None:
                continue
            offsets = (visible(partition, False), visible(partition, True))
            for after, before, client, mode in zip(
                gaps.after, gaps.before, gaps.clients, gaps.modes, strict=True
            ):
                there = offsets[mode & _COMMITTED_ONLY]
                first = bisect_right(there, after)
                if first < len(there) and there[first] < before:
                    internal = mode & _INTERNAL
                    kind = Anomaly.INTERNAL_POLL_SKIP if internal else Anomaly.EXTERNAL_POLL_SKIP
                    text = "{} went from offset {} of {} to {}, past {}"
                    findings.note(kind, text, self._clients[client], after, partition, before, there[first])

    def received(self, client: str, partition: JudgedPartition) -> range:
        """The range of offsets that a client received in its current assignment."""
        position = self._positions.get(client)
        return range(0) if position is None else position.received.get(partition.number, range(0))

    def passed(self, partition: JudgedPartition) -> list[tuple[int, int]]:
        """Offset ranges (after, before) that some consumer passed, sorted and merged."""
        gaps = self._gaps.get(partition.number)
        merged: list[tuple[int, int]] = []
        if gaps is not None:
            for after, before in sorted(zip(gaps.after, gaps.before, strict=True)):
                if merged and after <= merged[-1][1]:
                    merged[-1] = (merged[-1][0], max(before, merged[-1][1]))
                else:
                    merged.append((after, before))
        return merged
