"""Checks that the replicas of a healed cluster have converged: identical logs and nothing in flight.

Every replica must then give the answer of the committed history under `read_committed`.
The expected answer comes from the batches as their leaders committed them, before any compaction, and from
their markers alone. A replica's answer comes from its log, its transaction indexes and its last stable
offset, as for a consumer.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager
from operator import attrgetter
from typing import NamedTuple

from chaos.cluster.checks.invariants import CheckedCluster, ReplicationInvariants, ViolationError
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.records import BatchHeader, ControlType, headers, read_header, records
from logstore.producers.producers import RESET_PRODUCER_ID
from logstore.segments.scan import control_of
from replication.leader import LeaderRole
from replication.partition import LocalReplica

FETCH_SIZES = (1, 1 << 20)
"""Bytes. A fetch of one batch and a fetch of a segment get different lists of aborted transactions."""


class StoredRecord(NamedTuple):
    """A record of a compacted log."""

    offset: int
    key: bytes | None
    value: bytes | None


def compare_replicas(
    view: CheckedCluster,
    invariants: ReplicationInvariants,
    exercised: Counter[str],
    inside: Callable[[int], AbstractContextManager[None]],
) -> list[str]:
    """Compare the replicas of a converged cluster. Raises ViolationError for a wrong answer.

    Returns the replicas that give no answer, because they wait for a repair. The reads run `inside` their
    broker's process, since a read may rebuild an index, and queue its sync.
    """
    unreadable = []
    for entry in view.image.topics.partitions():
        key = (entry.topic.topic_id.bytes, entry.number)
        written = invariants.committed_batches(key)
        start = invariants.pruned_to(key, entry.partition.replicas)
        expected = [batch for batch in visible_batches(written) if read_header(batch).next_offset > start]
        for broker_id in entry.partition.replicas:
            replica = view.replica(broker_id, key)
            assert replica is not None
            name = f"{entry.topic.name}-{entry.number} on {broker_id}"
            is_cleaned = invariants.cleaner_runs and replica.log.config.compacts
            try:
                with inside(broker_id):
                    end = invariants.committed(key)
                    problems = list(_problems(replica, expected, start, end, is_cleaned=is_cleaned))
            except KafkaError as error:
                if error.code is not ErrorCode.CORRUPT_MESSAGE:
                    raise
                unreadable.append(f"{name} is corrupt")
                continue
            if problems:
                raise ViolationError(f"under read_committed, {name} {problems[0]}")
            exercised["replicas compared"] += 1
            if is_cleaned and replica.log.size < sum(map(len, written)):
                internal = "internal " if entry.topic.name.startswith("__") else ""
                exercised[f"compacted {internal}replicas compared"] += 1
    return unreadable


def _problems(
    replica: LocalReplica, expected: list[bytes], start: int, end: int, *, is_cleaned: bool
) -> Iterator[str]:
    stable = replica.log.last_stable_offset(replica.high_watermark)
    if stable != end:
        yield f"has the last stable offset {stable}, not {end}"
    if replica.log.start_offset > start:
        yield f"starts at {replica.log.start_offset}, though no record was deleted"
        return
    for size in FETCH_SIZES:
        found = list(read_committed(replica, start, stable, size))
        if found and expected and is_erased_copy(found[0], expected[0], start):
            found[0] = expected[0]
        if found == expected:
            continue
        if is_cleaned:
            yield from wrong_keys(stored_records(found), stored_records(expected))
        else:
            extra = _offsets(set(found) - set(expected))
            missing = _offsets(set(expected) - set(found))
            yield f"wrongly shows the batches at {extra}, and hides those at {missing}"


def is_erased_copy(batch: bytes, original: bytes, start: int) -> bool:
    """Whether a batch is `original` without some of its first records, which lie below the offset `start`.

    If the log start offset divides a batch, erasure removes that batch's deleted records from the disk.
    """
    identity = attrgetter(
        "base_offset",
        "next_offset",
        "partition_leader_epoch",
        "producer_id",
        "producer_epoch",
        "base_sequence",
    )
    left = list(records(batch, 0))
    written = list(records(original, 0))
    erased = len(written) - len(left)
    return (
        erased > 0
        and written[erased - 1].offset < start
        and written[erased:] == left
        and identity(read_header(batch)) == identity(read_header(original))
    )


def wrong_keys(found: list[StoredRecord], expected: list[StoredRecord]) -> Iterator[str]:
    """The mistakes in a read of a compacted log."""
    committed = set(expected)
    for record in found:
        if record not in committed:
            yield f"shows {record}, which is not committed"
    final = _final(found)
    right = _final(expected)
    for key in {**final, **right}:
        if final.get(key) != right.get(key):
            yield f"ends with {final.get(key)}, and the committed history with {right.get(key)}"


def _final(read: list[StoredRecord]) -> dict[bytes | None, StoredRecord]:
    last = {record.key: record for record in read}
    return {key: record for key, record in last.items() if record.value is not None}


def stored_records(batches: Iterable[bytes]) -> list[StoredRecord]:
    """The records of whole batches."""
    return [
        StoredRecord(record.offset, record.key, record.value)
        for batch in batches
        for record in records(batch, 0)
    ]


def _offsets(batches: Iterable[bytes]) -> list[int]:
    return sorted(read_header(batch).base_offset for batch in batches)


def _is_abort(batch: bytes, header: BatchHeader) -> bool:
    control = control_of(batch, 0, header)
    return control is not None and control.kind is ControlType.ABORT


def visible_batches(written: list[bytes]) -> list[bytes]:
    """The data batches outside of transactions, and those whose producer's next marker is a commit."""
    commits: dict[int, bool] = {}
    visible = []
    for batch in reversed(written):
        header = read_header(batch)
        if header.is_control and header.producer_id == RESET_PRODUCER_ID:
            commits.clear()  # the earlier producers are another cluster's
        elif header.is_control:
            commits[header.producer_id] = not _is_abort(batch, header)
        elif not header.is_transactional or commits.get(header.producer_id):
            visible.append(batch)
    return visible[::-1]


def read_committed(replica: LocalReplica, start: int, end: int, size: int) -> Iterator[bytes]:
    """The data batches that a consumer keeps from fetches of `size` bytes. Raises KafkaError."""
    log = replica.log
    offset = start
    while offset < end and (found := log.read(offset, size, up_to=end)).size:
        aborted = log.aborted_transactions(offset, found.next_offset)
        yield from kept_by_consumer(found.bytes(), aborted)
        offset = found.next_offset


def kept_by_consumer(data: bytes, aborted: Iterable[tuple[int, int]]) -> Iterator[bytes]:
    """The data batches of one fetch that are not in the `aborted` transactions: producer ids and offsets."""
    announced = sorted(aborted, key=lambda transaction: -transaction[1])
    aborting: set[int] = set()
    for position, header in headers(data):
        batch = data[position : position + header.size]
        while announced and announced[-1][1] <= header.last_offset:
            aborting.add(announced.pop()[0])
        if header.is_control:
            if _is_abort(batch, header):
                aborting.discard(header.producer_id)
        elif not (header.is_transactional and header.producer_id in aborting):
            yield batch


def problems(view: CheckedCluster, invariants: ReplicationInvariants) -> Iterator[str]:
    """Reasons why the replicas have not converged; empty if they have."""
    for entry in view.image.topics.partitions():
        name = f"{entry.topic.name}-{entry.number}"
        key = (entry.topic.topic_id.bytes, entry.number)
        if set(entry.partition.isr) != set(entry.partition.replicas):
            yield f"{name} has the ISR {entry.partition.isr} of {entry.partition.replicas}"
        if entry.partition.adding or entry.partition.removing:
            yield f"{name} is being moved"
        committed = invariants.committed(key)
        for broker_id in entry.partition.replicas:
            partition = view.replica(broker_id, key)
            if partition is None:
                yield f"{broker_id} has no replica of {name}"
            elif not partition.log.end_offset == partition.high_watermark == committed:
                yield f"{broker_id} has {partition!r}, {committed} is committed"
            elif (broker_id == entry.partition.leader) != isinstance(partition.role, LeaderRole):
                yield f"{broker_id} is wrong about its role: {partition!r}"
            elif partition.log.first_undecided() is not None:
                yield f"{broker_id} has an open transaction in {name}"
            elif refusal := refusal_of(partition):
                yield f"{broker_id} is in sync, but answers a consumer of {name} with {refusal.name}"


def refusal_of(replica: LocalReplica) -> ErrorCode | None:
    """The error that a replica's state gives a consumer at the log start. No file is read."""
    start = replica.log.start_offset
    try:
        if not isinstance(replica.role, LeaderRole):
            replica.check_readable(start, -1)
        replica.log.compaction.check_not_erased(start)
    except KafkaError as error:
        return error.code
    return None
