"""A repair takes batches from stray logs, and a discard keeps what it drops."""

import pytest

from kafkawire.records import build_batch
from kraft.process.clock import SystemClock
from kraft.server.broker.disks import set_aside_copies
from kraft.server.broker.disks.log_repairs import LogRepairs
from logstore.config import LogConfig
from logstore.disk.files import read_whole, write_whole
from logstore.steps import run
from tests.broker.disks.test_scattered_damage import KEY, Broker
from tests.rotten_logs import NOW_MS, Replica, batches_of, verify_all

CONFIG = LogConfig(keeps_manifest=True, keeps_entries=True, renews_side_files=True)
COUNT = 40
LOST = (3, 4, 30)


def written(filler=b"x"):
    replica = Replica(CONFIG)
    for number in range(COUNT):
        replica.log.append_as_leader(build_batch([(NOW_MS, b"%02d" % number, filler * 40)]), 0, NOW_MS)
    return replica


def rotten(data, numbers):
    data = bytearray(data)
    for number in numbers:
        data[(number + 1) * len(data) // COUNT - 3] ^= 1
    return bytes(data)


def damaged():
    replica = written()
    expected = batches_of(replica.log)
    replica.close_cleanly()
    write_whole(replica.storage, replica.segments()[0], rotten(b"".join(expected), LOST))
    replica.reopen()
    verify_all(replica.log, run)
    return replica, expected


def put_aside(replica, name, data):
    replica.storage.make_directory(f"/data/{name}")
    write_whole(replica.storage, f"/data/{name}/{0:020}.log", data)


def repairs_of(replica, other):
    here = Broker(0, replica, (0, 1))
    peers = {1: Broker(1, other, (0, 1))}
    return LogRepairs(here, here, peers.get, SystemClock(), here.set_aside), here.partition


def stray_bytes(replica):
    storage = replica.storage
    strays = [f"/data/{name}" for name in storage.list("/data") if name.endswith("-stray")]
    return [
        read_whole(storage, f"{stray}/{name}")
        for stray in strays
        for name in storage.list(stray)
        if name.endswith(".log")
    ]


@pytest.mark.parametrize("holder", ["this broker", "another broker"])
async def test_a_repair_takes_the_batches_of_its_entries_from_stray_logs(holder, monkeypatch):
    monkeypatch.setattr(set_aside_copies, "_MAX_BYTES", 500)
    replica, expected = damaged()
    other = Replica(CONFIG)
    keeper = replica if holder == "this broker" else other
    put_aside(keeper, "t-0.unknown.1-stray", rotten(b"".join(expected), (0, 2, 4, 20, 29)))
    put_aside(keeper, "t-0.unknown.2-stray", rotten(b"".join(expected), (3, 30)))
    put_aside(keeper, "t-0.unknown-stray", b"".join(batches_of(written(b"y").log)))
    repairs, partition = repairs_of(replica, other)
    assert await repairs.repair(partition)
    assert batches_of(replica.log) == expected


async def test_a_stray_log_of_another_topic_of_that_name_is_no_source():
    replica, _ = damaged()
    put_aside(replica, "t-0.unknown-stray", b"".join(batches_of(written(b"y").log)))
    repairs, partition = repairs_of(replica, Replica(CONFIG))
    assert not await repairs.repair(partition)
    assert [(damage.start, damage.end) for damage in repairs.refused[KEY]] == [(3, 5), (30, 31)]


async def test_a_discard_keeps_the_damaged_bytes_and_the_batches_that_did_not_fit():
    replica, expected = damaged()
    other = written(b"y")
    repairs, partition = repairs_of(replica, other)
    await repairs.keep_before_discard(partition, range(3, 5))
    assert await repairs.repair(partition, range(3, 5))
    size = len(expected[0])
    own = rotten(b"".join(expected), LOST)[3 * size : 5 * size]
    assert sorted(stray_bytes(replica)) == sorted([own, b"".join(batches_of(other.log)[3:5])])
