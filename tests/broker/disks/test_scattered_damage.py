"""All replicas are damaged in one segment. Each batch that has an intact copy is restored."""

import asyncio
from collections.abc import Iterator, Sequence
from types import SimpleNamespace
from typing import Any

import pytest

from kafkawire.records import headers
from kraft.process.clock import SystemClock
from kraft.server.broker.disks.log_directories import LogDirectories
from kraft.server.broker.disks.log_repairs import LogRepairs
from kraft.server.broker.disks.set_aside_copies import SET_ASIDE, SetAsideCopies
from kraft.server.broker.replication.replica_copies import CopyServer
from kraft.server.transport.messages import CallResult
from logstore.config import LogConfig
from logstore.rolling import roll
from logstore.steps import run
from metadata.image import PartitionImage
from replication.outbox import PendingWork
from replication.partition import LocalReplica
from replication.settings import ReplicationSettings
from tests.rotten_logs import Replica, batches_of, filled

KEY = (bytes(15) + b"\x01", 0)
LOWEST_OF_OFFSET = 7
MAGIC = 16
RECORDS = 70
"""Positions in a batch. A wrong magic byte hides the following batches too."""


class Broker:
    """One broker's replicas and metadata, and the link to that broker."""

    is_down = False

    def __init__(self, broker_id: int, replica: Replica, ids: tuple[int, ...]) -> None:
        log = replica.log
        self.log = log
        outbox = PendingWork(lambda: None)
        self.partition = LocalReplica(
            "t", KEY, log, broker_id, ReplicationSettings(), outbox, high_watermark=log.end_offset
        )
        self.image = SimpleNamespace(
            topics=SimpleNamespace(partition=lambda *_: PartitionImage(ids, ids, 0, 0, 0))
        )
        self.barred_winners = {}
        self.set_aside = SetAsideCopies(LogDirectories(replica.storage, ["/data"], SystemClock()))

    def __iter__(self) -> Iterator[LocalReplica]:
        return iter((self.partition,))

    def by_key(self, _key: object) -> LocalReplica:
        return self.partition

    def resume_unbarred(self, partition: LocalReplica) -> None:
        assert partition not in self.barred_winners

    async def call(self, method: str, value: Any, *, timeout: float) -> CallResult:
        await asyncio.sleep(0)
        if method == SET_ASIDE:
            reply = await self.set_aside.answer(None, value)
            return CallResult(reply.value, b"".join(reply.payload))
        here: Any = self
        reply = CopyServer(here, pytest.fail).copy(here, value)
        return CallResult(reply.value, b"".join(each.bytes() for each in reply.payload))


async def repaired(damage: Sequence[Sequence[int]], byte: int, **settings) -> list[bool]:
    """Damage these batches of each replica, and let each try one repair. Returns which are whole again."""
    replicas = filled(*[LogConfig(**settings)] * len(damage))
    first = replicas[0].log
    ids = tuple(range(len(damage)))
    expected = batches_of(first), first.aborted_transactions(0, first.end_offset)
    positions = [position for position, _ in headers(b"".join(expected[0]))]
    for replica, numbers in zip(replicas, damage, strict=True):
        roll(replica.log._content)
        replica.close_cleanly()
        for number in numbers:
            replica.storage.flip_bit(replica.segments()[0], 8 * (positions[number] + byte) + 7)
        replica.reopen()
        while replica.log.integrity.needs_scrub:
            run(replica.log.integrity.scrub(1000))
    brokers: dict[int, Any] = {each: Broker(each, replicas[each], ids) for each in ids}
    for broker_id, here in brokers.items():
        others = {each: peer for each, peer in brokers.items() if each != broker_id}
        await LogRepairs(here, here, others.get, SystemClock(), here.set_aside).repair(here.partition)
    whole = [each.log for each in brokers.values() if not each.log.integrity.damaged]
    for log in whole:
        assert (batches_of(log), log.aborted_transactions(0, log.end_offset)) == expected
    return [each.log in whole for each in brokers.values()]


@pytest.mark.parametrize("byte", [RECORDS, MAGIC])
@pytest.mark.parametrize(
    "damage",
    [
        [(1, 13), (5, 17), (9, 21)],
        [(2, 5), (3, 6), (4, 7)],
        [(1, 9, 20), (5, 13)],
        [(1, 2, 25), (2, 3, 25), (1, 3, 24)],
    ],
)
@pytest.mark.parametrize("keeps_entries", [False, True])
async def test_each_batch_comes_from_a_replica_that_has_it(damage, byte: int, keeps_entries: bool) -> None:
    assert all(await repaired(damage, byte, keeps_entries=keeps_entries))


@pytest.mark.parametrize("byte", [RECORDS, MAGIC])
async def test_a_batch_without_an_intact_copy_is_not_passed_over(byte: int) -> None:
    assert not any(await repaired([(2, 7), (4, 7), (7,)], byte))


async def test_a_batch_with_a_wrong_offset_does_not_pass_for_its_successor() -> None:
    assert all(await repaired([(3,), (2,), (20,)], LOWEST_OF_OFFSET))


async def test_a_compacted_log_takes_copies_that_no_cleaner_has_changed() -> None:
    assert all(await repaired([(1,), (5,), (9,)], RECORDS, cleanup_policy="compact", keeps_entries=True))
