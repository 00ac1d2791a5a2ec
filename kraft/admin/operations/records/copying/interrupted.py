"""Finds the records that an interrupted way back has stored without a journal entry.

The way back writes its records outside transactions, because a commit would leave a marker in the topic.
Only the journal's entries are transactions. Each portion of records takes three steps:

1. An entry announces the records, with their offsets in the source and their expected offsets in the
   destination. A fenced run fails here, before it writes a record.
2. An idempotent producer writes the records, in order within each partition.
3. An entry states the offsets that the records have got.

If the last entry is an announcement, each partition has some first part of the announced records. The next
run compares both topics to find that part, and then does step 3.

The interrupted run may only be suspended, and may write the rest when it wakes up. The journal cannot fence
that write. So the next run writes the rest itself, with the producer id and the sequence numbers of the
announcement. Each record then has one sequence number, whichever run sends it, and the leader stores each
sequence number once.

A leader forgets an idle producer, and a run may sleep for days. So a run sends announced records only within
a `SendWindow`, which opens before the run proves by the journal or by a comparison that they are missing.
"""

import asyncio
import hashlib
from collections.abc import Mapping, Sequence
from contextlib import aclosing
from typing import Final, NamedTuple

from kafkawire.compression import Compression
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.private.copy_journal import CopyCheckpoint, OffsetRun
from kraft.admin.operations.errors import FailureKind, OperationError
from kraft.admin.operations.records.copying.codecs import CodecTrail
from kraft.admin.operations.records.copying.journal import add_to_runs
from kraft.admin.operations.records.copying.topic_configs import TIMESTAMP_TYPE
from kraft.admin.operations.records.known_topics import known_topic
from kraft.admin.operations.records.producing import writing_options
from kraft.admin.operations.records.query import RecordQuery
from kraft.admin.operations.records.scanning.merge import Match
from kraft.admin.operations.records.scanning.ranges import format_cursor, offsets_at, require_online
from kraft.admin.operations.records.scanning.scan import TopicScan
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.offsets import EARLIEST, LATEST
from kraft.client.admin import Admin
from kraft.client.producing.batches import MAX_SEQUENCE, Producer
from kraft.client.producing.outbox import Outbox, ignore, wall_clock_ms

QUIET_SECONDS: Final = 3.0
"""The time without a write after which the records of a fenced or killed run count as arrived."""
SEND_WINDOW_MS: Final = 120_000
"""Kafka's default `delivery.timeout.ms`, which `producer.id.expiration.ms` must exceed."""


class SendWindow:
    """The time in which a run may send a portion. Only the wall clock goes on while a machine sleeps."""

    def __init__(self) -> None:
        self._opened_ms = wall_clock_ms()

    def reopen(self) -> None:
        """Begin the time anew."""
        self._opened_ms = wall_clock_ms()

    def check(self) -> None:
        """Raise KafkaError if the time is over."""
        if wall_clock_ms() - self._opened_ms > SEND_WINDOW_MS:
            reason = (
                f"the copy was suspended or slow for {SEND_WINDOW_MS // 1000} s in the middle of a batch of "
                "records"
            )
            raise KafkaError(ErrorCode.REQUEST_TIMED_OUT, reason)


class StoredPart(NamedTuple):
    """The announced records that a partition has. If `is_certain` is false, the partition may have more."""

    runs: list[OffsetRun]
    is_certain: bool


class PartitionTail(NamedTuple):
    """A destination's offsets since an announcement, its log start, and its records' contents by offset."""

    offsets: range
    log_start: int
    contents: Mapping[int, object]


def stored_part(announced: Sequence[int], source: Mapping[int, object], tail: PartitionTail) -> StoredPart:
    """Pair the `announced` offsets of the source with the offsets of the tail, by the records' contents.

    Retention or compaction may have removed a record on either side. Such a record is paired by its place
    alone. The place proves nothing if the tail also has a record of another producer.
    """
    runs: list[OffsetRun] = []
    compared: list[OffsetRun] | None = None  # the runs before the first pair that could not be compared
    has_other_record = False
    paired = 0
    is_compared = True
    # Compaction leaves a partition's last record, so the offsets behind that record are markers.
    stop = max(tail.log_start, max(tail.contents, default=-1) + 1)
    for offset in range(tail.offsets.start, min(stop, tail.offsets.stop)):
        if paired == len(announced):
            # A later record is another producer's. The removed records before it may have been so too.
            has_other_record |= not is_compared and max(tail.contents, default=-1) >= offset
            break
        expected = source.get(announced[paired])
        found = tail.contents.get(offset)
        is_compared = expected is not None and found is not None
        if not is_compared:
            compared = list(runs) if compared is None else compared
        elif expected != found:
            has_other_record = True
            continue
        add_to_runs(runs, announced[paired], offset)
        paired += 1
    if has_other_record and compared is not None:
        return StoredPart(compared, is_certain=False)
    return StoredPart(runs, is_certain=True)


async def find_stored(
    source: Target, topic: str, receiver: Target, name: str, announcement: CopyCheckpoint
) -> dict[int, StoredPart]:
    """The announced records that the destination `name` has, by partition. Raises one of FAILURES."""
    destination = await known_topic(receiver, name)
    ends = await _quiet_ends(receiver, name, list(announcement.announced))
    log_starts = await offsets_at(receiver, destination, ends, EARLIEST)
    configs = await Admin(receiver.cluster).effective_configs(name, [TIMESTAMP_TYPE])
    keeps_times = configs.get(TIMESTAMP_TYPE) != "LogAppendTime"
    parts = {}
    for partition, runs in announcement.announced.items():
        announced = _source_offsets(runs)
        read = range(announced[0], announced[-1] + 1)
        written = range(runs[0].destination, ends[partition])
        if written:
            originals = await read_contents(source, topic, partition, read, with_times=keeps_times)
            copies = await read_contents(receiver, name, partition, written, with_times=keeps_times)
            tail = PartitionTail(written, log_starts[partition], copies)
            parts[partition] = stored_part(announced, originals, tail)
    return parts


async def _quiet_ends(receiver: Target, name: str, partitions: Sequence[int]) -> dict[int, int]:
    """The partitions' ends, once they stand still. A fenced run may still be writing its last portion."""
    destination = await known_topic(receiver, name)
    now = asyncio.get_running_loop().time
    ends = await offsets_at(receiver, destination, partitions, LATEST)
    deadline = now() + receiver.timeout
    while True:
        await asyncio.sleep(QUIET_SECONDS)
        earlier = ends
        ends = await offsets_at(receiver, destination, partitions, LATEST)
        if ends == earlier:
            return ends
        if now() >= deadline:
            reason = f"the destination {name} keeps receiving writes, so an interrupted copy cannot continue"
            raise OperationError(FailureKind.CONFLICT, reason, "Stop its producers, and copy again.")


async def write_rest(
    source: Target,
    topic: str,
    receiver: Target,
    name: str,
    announcement: CopyCheckpoint,
    parts: Mapping[int, StoredPart],
    codec: Compression | None,
    window: SendWindow,
) -> dict[int, list[OffsetRun]]:
    """Write the announced records behind the stored `parts`, as the announcing run would. Returns their runs.

    A partition is left out if the source has lost one of its records, or if its stored part is uncertain.
    Raises one of FAILURES, such as OUT_OF_ORDER_SEQUENCE_NUMBER if the other run has written meanwhile.
    """
    if announcement.producer is None:  # the announcement of an earlier release
        return {}
    producer = Producer(*announcement.producer)

    async def identity() -> Producer:
        return producer

    outbox = Outbox(receiver.cluster, writing_options(receiver), identity, ignore, ignore, wall_clock_ms)
    outbox.check_each_send(window.check)
    written: dict[int, list[OffsetRun]] = {}
    try:
        for partition, announced in announcement.announced.items():
            part = parts.get(partition, StoredPart([], is_certain=True))
            stored = sum(run.length for run in part.runs)
            rest = _source_offsets(announced)[stored:]
            records = await _read_records(source, topic, partition, rest) if part.is_certain and rest else []
            if not records or len(records) < len(rest):
                continue
            sequence = (announcement.sequences[partition] + stored) & MAX_SEQUENCE
            outbox.continue_sequence(name, partition, producer, sequence)
            deliveries = [
                await outbox.add(
                    name, partition, key, value, timestamp, headers, own if codec is None else codec
                )
                for (_, (_, timestamp, key, value, headers)), own in records
            ]
            await outbox.flush()
            for offset, delivery in zip(rest, deliveries, strict=True):
                add_to_runs(written.setdefault(partition, []), offset, await delivery)
    finally:
        await outbox.close()
    return written


def _source_offsets(runs: Sequence[OffsetRun]) -> list[int]:
    return [run.source + index for run in runs for index in range(run.length)]


async def _read_records(
    source: Target, topic: str, partition: int, offsets: Sequence[int]
) -> list[tuple[Match, Compression]]:
    """The records at these ascending offsets, with their codecs."""
    cursor = format_cursor({partition: range(offsets[0], offsets[-1] + 1)})
    scan = await TopicScan.prepare(source, RecordQuery(topic, cursor=cursor))
    trail = CodecTrail()
    scan.trail = trail
    wanted = set(offsets)
    records = []
    async with aclosing(scan.matches()) as steps:
        async for matches in steps:
            for match in matches:
                _, record = match
                if record.offset in wanted:
                    records.append((match, trail.advance(partition, record.offset)))
    return records


def content_of(match: Match, *, with_time: bool = True) -> bytes:
    """A digest of a record's key, value, headers and timestamp."""
    _, (_, timestamp, key, value, headers) = match
    text = repr((timestamp if with_time else None, key, value, headers))
    return hashlib.blake2b(text.encode(), digest_size=16).digest()


async def read_contents(
    target: Target,
    topic: str,
    partition: int,
    offsets: range,
    *,
    with_times: bool = True,
    uncommitted: bool = True,
) -> dict[int, bytes]:
    """A digest of each record by its offset. By default aborted records count, since they take offsets."""
    query = RecordQuery(topic, cursor=format_cursor({partition: offsets}), uncommitted=uncommitted)
    scan = await TopicScan.prepare(target, query)
    require_online(topic, scan.resolved.offline)
    contents = {}
    async with aclosing(scan.matches()) as steps:
        async for matches in steps:
            for match in matches:
                _, record = match
                contents[record.offset] = content_of(match, with_time=with_times)
    return contents
