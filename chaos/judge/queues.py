"""Checks the guarantees of share groups. `chaos.judge.deliveries` has the rules for a single record.

Deliveries and dead letters also count as reads in the ledger, which finds altered and aborted records.
"""

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Iterator
from itertools import accumulate
from math import inf

from chaos.judge.deliveries import Attempt, JudgedDelivery, JudgedSession, JudgedTask
from chaos.judge.findings import Anomaly, Findings
from chaos.judge.history import (
    MISSING,
    Acknowledging,
    Acquired,
    Answered,
    LettersRead,
    Polled,
    QueueDeclared,
    QueueDrained,
    QueueEvent,
    SessionIntact,
    StartFetched,
    TaskBegan,
)
from chaos.judge.ledger import READ_AS_COMMITTED, JudgedPartition, JudgedPartitions, Ledger
from chaos.judge.promises import Promises


class _Queue:
    """One share group. Records and start offsets are kept by partition."""

    def __init__(self, settings: QueueDeclared) -> None:
        self.settings = settings
        self.tasks: dict[int, dict[int, JudgedTask]] = defaultdict(lambda: defaultdict(JudgedTask))
        self.starts: dict[int, list[StartFetched]] = defaultdict(list)
        self.missing: dict[int, list[int]] = defaultdict(list)
        """The offsets whose dead letters have no record."""
        self.is_drained = False
        self._sessions: dict[tuple[str, int], JudgedSession] = {}

    def session(self, event: Acquired | Acknowledging | Answered | SessionIntact) -> JudgedSession:
        return self._sessions.setdefault((event.client, event.session), JudgedSession(event.client))

    def first_offset(self, index: int) -> float:
        """The offset from which the group owes each record an end."""
        if self.settings.from_first:
            return 0
        starts = (start.offset for start in self.starts[index] if start.offset >= 0)
        return min((*starts, *self.tasks[index]), default=inf)


class Queues:
    """All share groups of a history."""

    def __init__(self, partitions: JudgedPartitions, ledger: Ledger) -> None:
        self._partitions = partitions
        self._ledger = ledger
        self._queues: dict[str, _Queue] = {}
        self.deliveries = 0

    @property
    def dead_letters(self) -> int:
        """The number of records that have a dead letter."""
        partitions = [tasks for queue in self._queues.values() for tasks in queue.tasks.values()]
        return sum(bool(task.dead_letters) for tasks in partitions for task in tasks.values())

    def observe(self, event: QueueEvent) -> None:
        """Process an event. Raises ValueError if the event contradicts earlier events."""
        if isinstance(event, QueueDeclared):
            self._queues.setdefault(event.group, _Queue(event))
        if (queue := self._queues.get(event.group)) is None:
            raise ValueError(f"{event.client} uses share group {event.group}, which was not declared")
        match event:
            case Acquired():
                self._read(queue, event)
                self.deliveries += len(event.records)
                session = queue.session(event)
                for read, count in zip(event.records, event.counts, strict=True):
                    delivery = JudgedDelivery(session, event.broker, count, event.began, event.at)
                    queue.tasks[read.partition][read.offset].deliveries.append(delivery)
            case Acknowledging():
                for offset in event.offsets:
                    attempt = Attempt(queue.session(event), event.verdict, event.at)
                    queue.tasks[event.partition][offset].attempts.append(attempt)
            case Answered():
                for offset in event.offsets:
                    task = queue.tasks[event.partition][offset]
                    task.answered(queue.session(event), event.at, event.outcome)
            case SessionIntact():
                queue.session(event).intact_until = event.began
            case TaskBegan():
                queue.tasks[event.partition][event.offset].runs.append(event)
            case StartFetched():
                queue.starts[event.partition].append(event)
            case LettersRead():
                self._read_dead_letters(queue, event)
            case QueueDrained():
                queue.is_drained = True

    def _read_dead_letters(self, queue: _Queue, event: LettersRead) -> None:
        self._read(
            queue, event._replace(records=tuple(read for read in event.records if read.record != MISSING))
        )
        for read, count in zip(event.records, event.counts, strict=True):
            queue.tasks[read.partition][read.offset].dead_letters.append(count)
            if read.record == MISSING:
                queue.missing[read.partition].append(read.offset)

    def _read(self, queue: _Queue, event: Acquired | LettersRead) -> None:
        poll = Polled(event.client, event.at, 0, event.records, queue.settings.committed_only)
        for run in self._partitions.runs(event.records):
            self._ledger.read(poll, run.partition, run.offsets, run.numbers)

    def judge(self, findings: Findings, promises: Promises) -> None:
        """Report the anomalies of all share groups."""
        for group, queue in self._queues.items():
            for partition in self._partitions:
                if partition.topic != queue.settings.topic:
                    continue
                for offset, (kind, text) in self._anomalies(queue, partition, promises):
                    findings.note(kind, "offset {} of {} in queue {} {}", offset, partition, group, text)

    def _anomalies(
        self, queue: _Queue, partition: JudgedPartition, promises: Promises
    ) -> Iterator[tuple[int, tuple[Anomaly, str]]]:
        tasks = queue.tasks[partition.index]
        for offset, task in tasks.items():
            for anomaly in task.anomalies(queue.settings, is_drained=queue.is_drained):
                yield offset, anomaly
        yield from _below_start(tasks, queue.starts[partition.index])
        for offset in queue.missing[partition.index]:
            slot = partition.slots.get(offset)
            if not (partition.compacted if slot is None else promises.may_be_gone(partition, slot, offset)):
                yield offset, (Anomaly.ALTERED, "has a dead letter without the record")
        if not queue.is_drained:
            return
        first = queue.first_offset(partition.index)
        for offset, slot in partition.slots.items():
            task = tasks.get(offset) or JudgedTask()
            exists = task.deliveries or promises.is_due(slot) or self._ledger.seen[slot] & READ_AS_COMMITTED
            is_owed = exists and offset >= first and not promises.may_be_gone(partition, slot, offset)
            if is_owed and (end := task.bad_end()) is not None:
                yield offset, end


def _below_start(
    tasks: dict[int, JudgedTask], starts: list[StartFetched]
) -> Iterator[tuple[int, tuple[Anomaly, str]]]:
    times = [fetched.at for fetched in starts]
    highest = [-1, *accumulate((fetched.offset for fetched in starts), max)]
    for offset, task in tasks.items():
        for delivery in task.deliveries:
            if offset < (start := highest[bisect_left(times, delivery.began)]):
                text = f"was delivered at {delivery.at:.3f} s, after the start offset had reached {start}"
                yield offset, (Anomaly.START_WENT_BACK, text)
