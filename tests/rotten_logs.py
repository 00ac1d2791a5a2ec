"""Replicas of one log with bit rot, and the broker's repair procedure."""

import contextlib
import random
from collections.abc import Callable, Iterable, Sequence
from typing import Any

from msgspec.structs import replace

from kafkawire.errors import KafkaError
from kafkawire.records import ControlType, build_batch, build_control_batch, headers
from logstore.config import LogConfig
from logstore.disk.memory import MemoryStorage
from logstore.log import Log, Origin
from logstore.recovery.repair import RepairSteps, Wanted
from logstore.steps import LogStep

NOW_MS = 1_700_000_000_000
SMALL = LogConfig(segment_bytes=600, index_interval_bytes=150, checksums_epochs=True)
COMPACTED = replace(SMALL, cleanup_policy="compact")
WITH_ENTRIES = replace(SMALL, keeps_manifest=True, keeps_entries=True)
DIRECTORY = "/data/t-0"
COUNT = 24
PRODUCER = 7
DoAll = Callable[[Iterable[LogStep]], int]


def batches_of(log: Log) -> list[bytes]:
    """Every batch that can be read, one by one. Raises KafkaError(CORRUPT_MESSAGE)."""
    found = []
    offset = log.start_offset
    while offset < log.end_offset:
        got = log.read(offset, 400, up_to=log.end_offset)
        data = got.bytes()
        assert data, f"nothing at {offset}"
        found += [data[at : at + header.size] for at, header in headers(data)]
        offset = got.next_offset
    return found


class Replica:
    """A log that has its own storage and can be reopened."""

    def __init__(self, config: LogConfig = SMALL, storage: MemoryStorage | None = None) -> None:
        self.storage = storage or MemoryStorage(random.Random(3))
        self.config = config
        self.log = self.open()

    def open(self, **how: Any) -> Log:
        return Log.open(self.storage, DIRECTORY, self.config, now_ms=NOW_MS, **how)

    def close_cleanly(self) -> None:
        end = self.log.end_offset
        self.log.prepare_periodic_sync()
        for file in self.log.files_to_sync():
            file.sync()
        self.log.synced_to(end)
        self.log.close()

    def reopen(self) -> None:
        self.log = self.open(clean=True, recovery_point=self.log.end_offset)

    def segments(self) -> list[str]:
        return [f"{DIRECTORY}/{name}" for name in self.storage.list(DIRECTORY) if name.endswith(".log")]


def append(log: Log, number: int, epoch: int) -> None:
    """The batch of this number: every fourth belongs to a transaction."""
    in_transaction = number % 4 == 1
    if in_transaction:
        log.producers.verifications.grant(log.producers.verifications.start(PRODUCER, 0))
    producer: dict[str, Any] = {"producer_id": PRODUCER, "producer_epoch": 0, "transactional": True}
    batch = build_batch(
        [(NOW_MS + number, b"%d" % (number % 5), b"x" * 40)],
        **(producer | {"base_sequence": number // 4} if in_transaction else {}),
    )
    log.append_as_leader(batch, epoch, NOW_MS)


def filled(*configs: LogConfig, storage: MemoryStorage | None = None) -> list[Replica]:
    """Replicas with identical batches from three leader epochs, including an aborted transaction.

    The first replica uses `storage`.
    """
    leader, *others = [Replica(config, None if number else storage) for number, config in enumerate(configs)]
    for number in range(COUNT):
        append(leader.log, number, number // 8)
        if number in (COUNT // 2, COUNT - 1):
            marker = build_control_batch(
                ControlType.ABORT,
                timestamp=NOW_MS,
                producer_id=PRODUCER,
                producer_epoch=0,
                coordinator_epoch=0,
            )
            leader.log.append_as_leader(marker, number // 8, NOW_MS, origin=Origin.COORDINATOR)
    for other in others:
        other.log.append_as_follower(b"".join(batches_of(leader.log)))
    return [leader, *others]


def answer(steps: RepairSteps[bool], sources: Sequence[Log], do_all: DoAll) -> bool:
    """Take the steps of a repair, and offer it the batches of the `sources` in turn."""
    outcome = []

    def without_requests():
        try:
            while True:
                if isinstance(step := next(steps), Wanted):
                    any(_offer(step, source) for source in sources)
                else:
                    yield step
        except StopIteration as stop:
            outcome.append(stop.value)

    with contextlib.closing(steps):
        do_all(without_requests())
    return outcome[0]


def _offer(wanted: Wanted, source: Log) -> bool:
    with contextlib.suppress(KafkaError):
        if wanted.proof is None or source.epoch_at(wanted.proof[0]) == wanted.proof[1]:
            found = source.read(wanted.offset, 300, up_to=min(wanted.up_to, source.end_offset))
            return wanted.offset < source.end_offset and wanted.offer(found.bytes())
    return False


def repair(damaged: Log, healthy: Log | Sequence[Log], do_all: DoAll, given_up: range = range(0)) -> bool:
    """Repair a replica's first damaged segment as a broker does, without the network."""
    sources = [healthy] if isinstance(healthy, Log) else healthy
    is_repaired = False
    if damaged.integrity.damaged:
        steps = damaged.repair_segment(min(damaged.integrity.damaged), 1000, given_up)
        is_repaired = answer(steps, sources, do_all)
    for source in sources:
        if not is_repaired and damaged.integrity.ranges and damaged.view.is_compacted:
            is_repaired = answer(damaged.replace_compacted(1000), [source], do_all)
    do_all(damaged.lift_bar())
    return is_repaired


def repair_all(damaged: Log, healthy: Log | Sequence[Log], do_all: DoAll) -> None:
    """Verify and repair until no source helps any more."""
    while True:
        verify_all(damaged, do_all)
        sources = [healthy] if isinstance(healthy, Log) else healthy
        steps = (damaged.repair_segment(base, 1000) for base in damaged.integrity.damaged)
        if not any(answer(each, sources, do_all) for each in steps) and not repair(damaged, sources, do_all):
            return


def readable(log: Log) -> dict[int, bytes]:
    """The batches that reads return, by offset. Each batch has one record."""
    found = {}
    for offset in range(log.start_offset, log.end_offset):
        with contextlib.suppress(KafkaError):
            found[offset] = log.read(offset, 1, up_to=log.end_offset).bytes()
    return found


def verify_all(log: Log, do_all: DoAll) -> None:
    while log.integrity.needs_scrub:
        do_all(log.integrity.scrub(1000))


def rot(replica: Replica, path: str, byte: int) -> None:
    """Corrupt one byte of a closed log, then open the log."""
    replica.close_cleanly()
    replica.storage.flip_bit(path, 8 * byte)
    replica.reopen()


def clean_all(replica: Replica, do_all: DoAll) -> None:
    """Compact twice, much later: first aborted records go, then their marker and tombstones."""
    for turn in range(3):
        replica.close_cleanly()
        replica.reopen()
        replica.log.compaction.cleaned_to = 0
        later = NOW_MS + 2 * turn * COMPACTED.delete_retention_ms
        do_all(replica.log.compaction.clean(replica.log.end_offset, later, memory=1 << 20))
