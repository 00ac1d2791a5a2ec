"""The checks of healed clusters. Each yields the things that are wrong, or not right yet."""

from collections import Counter
from collections.abc import Iterator, Mapping

from chaos.cluster.checks.convergence import StoredRecord, read_committed, stored_records, wrong_keys
from chaos.mirrors.sides import Side
from chaos.mirrors.workloads import MOVING, THROTTLED
from kafkawire.aliases import PartitionName


def unsettled(side: Side) -> Iterator[str]:
    """Replicas that are out of sync, and transactions that hang."""
    if not side.serves():
        yield "a broker does not serve"
    for name in side.partitions():
        topic = side.image.topics.by_name[name[0]]
        replicas = list(side.replicas(name))
        partition = topic.partitions[name[1]]
        end = side.ledger.end(name)
        if not len(partition.isr) == len(partition.replicas) == len(replicas) or partition.removing:
            yield f"{name} is not in sync: {partition}"
        may_hang = topic.is_read_only or name in side.ledger.unclean  # KAFKA-20716
        for replica in replicas:
            if not replica.log.end_offset == replica.high_watermark == end:
                yield f"{end} is committed, and not the end of {replica!r}"
            elif replica.log.first_undecided() is not None and not may_hang:
                yield f"a transaction hangs in {replica!r}"


def uncopied(copy: Side, source: Side) -> Iterator[str]:
    """Everything that a mirror has yet to copy, and the problems that the mirror reports."""
    for broker_id in copy.brokers:
        process = copy.machines[broker_id].process
        if process is not None and process.broker is not None:
            for progress in process.broker.context.mirrors.progress().values():
                yield from (f"broker {broker_id} reports {problem}" for problem in progress.problems)
    if copy.partitions() != source.partitions():
        yield f"the copy has the partitions {copy.partitions()}"
        return
    for name in source.partitions():
        original = next(source.replicas(name)).log
        for replica in copy.replicas(name):
            log = replica.log
            if log.end_offset != original.end_offset or log.start_offset < original.start_offset:
                yield (
                    f"the source has {original.start_offset} to {original.end_offset}, "
                    f"and {replica!r} starts at {log.start_offset}"
                )
            elif log.first_undecided() is not None and original.first_undecided() is None:
                yield f"a transaction hangs in {replica!r}"
    for key, offset in source.ledger.offsets.items():
        log = next(copy.replicas((key.topic, key.partition))).log
        expected = max(log.start_offset, min(offset, log.end_offset))
        found = copy.ledger.offsets.get(key)
        if key not in copy.ledger.moved and found != expected:
            yield f"{key} is {found} at the copy, and not {expected}"


def wrong_configs(copy: Side, source: Side) -> Iterator[str]:
    """Topics that the mirror has created with other configs than it should."""
    for topic in copy.topics():
        found, original = (side.image.configs.topic(topic.name) for side in (copy, source))
        if any(found.get(key) != (None if key == THROTTLED else value) for key, value in original.items()):
            yield f"{topic.name} has the configs {dict(found)}"


def wrong_answers(side: Side, origin: Side) -> Iterator[str]:
    """Replicas that do not show the committed records of `origin`, under `read_committed`."""
    for name in side.partitions():
        visible = origin.ledger.branches[name][-1].visible()
        for replica in side.replicas(name):
            start = replica.log.start_offset
            end = replica.log.last_stable_offset(replica.high_watermark)
            found = [
                record
                for record in stored_records(read_committed(replica, start, end, 1000))
                if record.offset >= start
            ]
            expected = [record for record in visible if start <= record.offset < end]
            side.faults.exercised["replicas compared"] += 1
            if replica.log.config.compacts:
                side.faults.exercised["compacted replicas compared"] += len(found) < len(expected)
                yield from (f"{replica!r} {fault}" for fault in wrong_keys(found, expected))
            elif found != expected:
                offsets = sorted({record.offset for record in set(found) ^ set(expected)})
                yield f"{replica!r} wrongly shows or hides the offsets {offsets}"


def broken_promises(side: Side, promises: Mapping[bytes, bool]) -> Iterator[str]:
    """Acknowledged values that are lost, hidden or repeated, and aborted values that show."""
    shown = Counter(
        record.value for name in side.partitions() for record in side.ledger.branches[name][-1].visible()
    )
    for value, is_committed in promises.items():
        if shown[value] != is_committed:
            fate = "acknowledged" if is_committed else "aborted"
            yield f"{value!r} was {fate}, and shows {shown[value]} times"


def left_behind(copy: Side, source: Side, promises: Mapping[bytes, bool]) -> Iterator[str]:
    """Acknowledged records that a planned promotion has lost or hidden, and outdated offsets."""
    for key, offset in source.ledger.offsets.items():
        start = max(side.ledger.starts[key.topic, key.partition] for side in (source, copy))
        found = copy.ledger.offsets.get(key, -1)
        has_moved = key.group_id == MOVING or key in copy.ledger.moved
        is_copied = offset <= found <= max(start, offset)  # an offset may rise to the log start
        if not has_moved and not is_copied:
            yield f"the planned promotion has left {key} at {found}, and not at {offset}"
    for name in source.partitions():
        arrived = set(copy.ledger.branches[name][-1].visible())
        for record in source.ledger.branches[name][-1].visible():
            if (
                record.value in promises
                and record.offset >= source.ledger.starts[name]
                and record not in arrived
            ):
                yield f"the planned promotion has left {record} of {name} behind"


def wrong_reads(side: Side, reads: Mapping[PartitionName, list[StoredRecord]]) -> Iterator[str]:
    """Records that a `read_committed` consumer should never have got."""
    for name, read in reads.items():
        visible = {record for branch in side.ledger.branches[name] for record in branch.visible()}
        side.faults.exercised["records read at a copy"] += len(read)
        yield from (
            f"{record} of {name} was read, and never committed" for record in read if record not in visible
        )
