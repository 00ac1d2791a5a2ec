"""The checks of a healed cluster. Each yields the things that are wrong, or not right yet."""

from collections import Counter
from collections.abc import Iterator

from chaos.bucket.conditions import BY_AGE, EVENTS, SEGMENT_BYTES, TASKS
from chaos.bucket.judged_cluster import JudgedCluster
from chaos.bucket.ledger import local_batches
from chaos.bucket.operators import REVIVED
from chaos.bucket.workloads import EVENT_PARTITIONS, TRANSACTION
from chaos.cluster.checks.convergence import StoredRecord
from chaos.cluster.clients.workers import queue_of
from chaos.cluster.plan import TOPIC
from chaos.cluster.simulation import COPIES
from chaos.judge.history import Acknowledging, OffsetFetched, Sent, Verdict, record_of
from coordinator.group.formats import OffsetKey, decode_key, decode_offset
from metadata.image import CONSUMER_OFFSETS


def unrestored(own: JudgedCluster) -> Iterator[str]:
    """Topics that still need their backup."""
    return (
        f"the restore does not end: {topic.name} {topic.restored}"
        for topic in own.image.topics
        if topic.restored
    )


def unsettled(own: JudgedCluster) -> Iterator[str]:
    """Replicas that are out of sync, and transactions that hang."""
    if not own.serves():
        yield "a broker does not serve"
    for name in own.partitions():
        ledger = own.ledger(name)
        replicas = list(own.replicas(name))
        partition = own.image.topics.by_name[name[0]].partitions[name[1]]
        if not len(partition.isr) == len(partition.replicas) == len(replicas) or partition.removing:
            yield f"{name} is not in sync: {partition}"
        for replica in replicas:
            if not replica.log.end_offset == replica.high_watermark == ledger.last.end:
                yield f"{ledger.last.end} is committed, and not the end of {replica!r}"
            elif replica.log.first_undecided() is not None and not ledger.may_fork:  # KAFKA-20716
                yield f"a transaction hangs in {replica!r}"


def wrong_replicas(own: JudgedCluster) -> Iterator[str]:
    """Disks that have other bytes than the ledgers."""
    for name in own.partitions():
        ledger = own.ledger(name)
        for replica in own.replicas(name):
            start = replica.log.local_start_offset
            end = replica.high_watermark
            batches = local_batches(replica.log, start, end)
            yield from (
                f"{replica!r} {problem}" for problem in ledger.differences(ledger.last, batches, start, end)
            )
            if not start:
                yield from (
                    f"{replica!r} {problem}" for problem in ledger.lost_keys(ledger.last, batches, end)
                )


def unsaved(own: JudgedCluster) -> Iterator[str]:
    """Records that the newest restore point lacks, and deleted records that it still has."""
    if (point := own.catalogs.judged.get(own.image.bucket.restore_point)) is None:
        yield "there is no restore point"
        return
    for name in own.partitions():
        leader = next(own.replicas(name))
        ledger = own.ledger(name)
        copy = point.copies.get(leader.key)
        if copy is None or copy.remote.end_offset != ledger.last.end:
            yield f"{point.catalog.name} does not end with {leader!r}"
        elif copy.remote.start_offset < leader.log.start_offset:
            yield f"{point.catalog.name} starts before {leader!r}"


def undeleted(own: JudgedCluster) -> Iterator[str]:
    """Records that retention should have removed from the disks, or from their logs."""
    for name in own.partitions():
        ledger = own.ledger(name)
        for replica in own.replicas(name):
            log = replica.log
            config = replica.log.config
            size = sum(map(len, ledger.last.between(log.start_offset, log.end_offset)))
            if log.first_undecided() is not None:
                continue
            if ledger.is_tiered and log.local_start_offset < log.end_offset:
                yield f"{replica!r} keeps uploaded records from {log.local_start_offset} on"
            if ledger.is_tiered and log.start_offset < ledger.catalog_start:
                yield f"the start of {replica!r} has fallen from {ledger.catalog_start} to {log.start_offset}"
            if size and config.deletes and 0 <= config.retention_ms <= int(BY_AGE["retention.ms"]):
                yield f"{replica!r} keeps expired records from {log.start_offset} on"
            # Retention deletes whole segments, and a local one may be much larger than a remote one.
            oldest_segment = 0 if log.has_remote_head else log.view.segments[0].size
            if (
                0 <= config.retention_bytes < size - max(oldest_segment, 2 * SEGMENT_BYTES)
                and not ledger.may_have_gaps
            ):
                yield f"{replica!r} keeps {size} bytes"


def unexpired(own: JudgedCluster) -> Iterator[str]:
    """Restore points and objects that an idle cluster should have deleted."""
    if len(kept := own.catalogs.kept()) > 1:
        yield f"{kept[0].catalog.name} does not expire"
    yield from own.catalogs.leftovers()


def unrecovered(own: JudgedCluster) -> Iterator[str]:
    """Problems that idle brokers still report, and memory that these brokers should free."""
    for broker in filter(None, map(own.broker, own.brokers)):
        yield from (
            f"a broker reports: {line}"
            for line in broker.context.bucket.service.access.problem_lines(only_delays=False)
        )
        if size := broker.context.bucket.service.reads.cache.size:
            yield f"an idle broker keeps {size} bytes for remote reads"


def _visible(own: JudgedCluster, topic: str) -> list[StoredRecord]:
    return [
        record for name in own.partitions() if name[0] == topic for record in own.ledger(name).last.visible()
    ]


def torn_transactions(own: JudgedCluster) -> Iterator[str]:
    """Transactions that show in part, and acknowledged writes that do not show once."""
    for topic in (EVENTS, REVIVED):
        if topic not in own.image.topics or own.ledger((topic, 0)).may_fork:
            continue
        visible = _visible(own, topic)
        counts = Counter((record.key, record.value) for record in visible)
        # A topic's restore takes the newest records, also from a partial point, and then warns of this.
        least_parts = 1 if own.ledger((topic, 0)).may_split_transactions else EVENT_PARTITIONS
        for (key, value), count in counts.items():
            is_torn = key == TRANSACTION and not least_parts <= count <= EVENT_PARTITIONS
            if is_torn or (key is None and count > 1):
                yield f"{value!r} shows {count} times in {topic}"
        shown = {record.value for record in visible}
        for value, is_committed in own.promises.items():
            if (value in shown) != is_committed and (topic == EVENTS or not is_committed):
                yield f"{value!r} is wrongly {'missing' if is_committed else 'shown'} in {topic}"


def wrong_copies(own: JudgedCluster) -> Iterator[str]:
    """Inputs of the exactly-once application that do not have one output, and outputs without an input."""
    originals = {event.record: event.copy_of for event in own.events() if isinstance(event, Sent)}
    inputs = Counter(record_of(record.value, record.key or b"") for record in _visible(own, TOPIC))
    outputs = Counter(
        originals[record_of(record.value, record.key or b"")] or 0 for record in _visible(own, COPIES)
    )
    for record in inputs | outputs:
        if not inputs[record] == outputs[record] == 1:
            yield f"record {record} is {inputs[record]} times in the input, and has {outputs[record]} outputs"


def wrong_offsets(own: JudgedCluster) -> Iterator[str]:
    """Fetched offsets that differ from the committed offsets, or lie ahead of their logs."""
    stored = {
        key: decode_offset(record.value, record.offset).offset if record.value else None
        for record in _visible(own, CONSUMER_OFFSETS)
        if record.key and isinstance(key := decode_key(record.key), OffsetKey)
    }
    fetched = (event for event in own.context.recorder.events if isinstance(event, OffsetFetched))
    for key, offset in {
        OffsetKey(event.group, event.topic, event.partition): event.offset for event in fetched
    }.items():
        end = own.ledger((key.topic, key.partition)).last.end
        if offset != stored.get(key) or (offset or 0) > end:
            yield f"{key} is {offset}; the group has committed {stored.get(key)}, and the log ends at {end}"


def lost_tasks(own: JudgedCluster) -> Iterator[str]:
    """Tasks of a drained queue that no worker has accepted, and that have no dead letter."""
    sent = (
        event
        for event in own.events()
        if isinstance(event, Acknowledging) and event.verdict is Verdict.ACCEPT
    )
    accepted = {offset for event in sent for offset in event.offsets}
    dead = {record.value for record in _visible(own, queue_of(own.context).dead_letters)}
    for task in _visible(own, TASKS):
        if task.offset not in accepted and task.value not in dead:
            yield f"the task at {task.offset} is lost"
