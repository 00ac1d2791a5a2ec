"""Every replica learns of each tombstone and transaction marker, however long it was away."""

import pytest
from msgspec.structs import replace

from kafkawire.batches.control_records import ControlType, build_control_batch
from kafkawire.records import build_batch, headers, records
from logstore.log import Origin
from logstore.steps import run
from metadata.controller.commands.all_commands import ElectionType, ElectLeaders, RequestedPartition
from replication.missed_purges import purge_limit
from tests.replication.conftest import WALL_MS, Bench
from tests.rotten_logs import repair_all, verify_all

CURRENT = {b"kept": b"1", b"last": b"1"}


def append(bench, batch: bytes, leader: int = 1) -> None:
    partition = bench.partition(leader)
    partition.log.config = replace(partition.log.config, segment_bytes=100)  # a segment for each batch
    partition.append(bytearray(batch), 1, bench.now, WALL_MS, Origin.COORDINATOR)  # needs no verification


def put(bench, key: bytes, value: bytes | None, leader: int = 1, **producer) -> None:
    append(bench, build_batch([(WALL_MS, key, value)], **producer), leader)


def end(bench, producer_id: int, kind: ControlType) -> None:
    marker = build_control_batch(
        kind, timestamp=WALL_MS, producer_id=producer_id, producer_epoch=0, coordinator_epoch=0
    )
    append(bench, marker)


def cleaning(bench, number: int, days: int):
    partition = bench.partition(number)
    log = partition.log
    for file in log.files_to_sync():
        file.sync()
    log.synced_to(log.end_offset)
    log.expire_producers(WALL_MS + days * 86_400_000)
    log.compaction.cleaned_to = 0
    return log.compaction.clean(
        log.last_stable_offset(partition.high_watermark),
        WALL_MS + days * 86_400_000,
        memory=1 << 16,
        purge_below=purge_limit(partition.role, log),
    )


def purge(bench, number: int) -> None:
    """Clean until tombstones and markers have expired."""
    for days in (2, 4, 6):
        run(cleaning(bench, number, days))


def table(bench, number: int) -> dict[bytes, bytes]:
    """The keys that a `read_committed` consumer of this replica ends with."""
    log = bench.partition(number).log
    stable = log.last_stable_offset(log.end_offset)
    found = {}
    offset = log.start_offset
    aborted = {producer for producer, _ in log.aborted_transactions(offset, stable)}
    while offset < stable:
        data = log.read(offset, 1 << 20, up_to=stable).bytes()
        for position, header in headers(data):
            if not header.is_control and header.producer_id not in aborted:
                found.update((record.key, record.value) for record in records(data, position))
            offset = header.next_offset
    return {key: value for key, value in found.items() if value is not None}


@pytest.fixture(params=["tombstone", "abort"])
def away(request) -> Bench:
    """Broker 3 is fenced with a value or an open transaction. Brokers 1 and 2 have what ends it."""
    bench = Bench()
    bench.create((1, 2, 3), cleanup_policy="compact")
    if request.param == "tombstone":
        put(bench, b"gone", b"1")
    else:
        put(bench, b"gone", b"1", producer_id=7, producer_epoch=0, base_sequence=0, transactional=True)
    put(bench, b"kept", b"1")
    for follower in (2, 3):
        bench.fetch(follower, 1, times=4)
    bench.fence(3)
    bench.apply_metadata()
    if request.param == "tombstone":
        put(bench, b"gone", None)
    else:
        end(bench, 7, ControlType.ABORT)
    for _ in range(3):
        put(bench, b"last", b"1")
    bench.fetch(2, 1, times=8)
    return bench


def come_back(bench, number: int) -> None:
    bench.unfence(number)
    bench.apply_metadata()


def catch_up(bench, follower: int, leader: int) -> None:
    for _ in range(16):
        bench.now += 1
        bench.fetch(follower, leader)
        verify_all(bench.partition(leader).log, run)
    assert bench.partition(follower).log.end_offset == bench.partition(leader).log.end_offset


def test_a_replica_that_was_away_during_a_purge_is_copied_anew(away):
    purge(away, 1)
    come_back(away, 3)
    catch_up(away, 3, 1)
    assert table(away, 3) == table(away, 1) == CURRENT


@pytest.mark.parametrize("is_noticed", [False, True])
def test_a_replica_that_was_away_is_not_emptied_before_its_leader_is_repaired(away, is_noticed):
    purge(away, 1)
    leader = away.partition(1).log
    verify_all(leader, run)
    kept = leader.read(1, 1, up_to=leader.end_offset)
    away.brokers[1].host.storage.flip_bit(kept.file.path, 8 * (kept.position + kept.size - 2))
    if is_noticed:
        leader.integrity.mark_all_unchecked()
        verify_all(leader, run)
    come_back(away, 3)
    for _ in range(8):
        away.now += 1
        away.fetch(3, 1)
        verify_all(leader, run)
    assert (away.brokers[3].truncated, away.partition(3).log.end_offset) == ([], 2)
    repair_all(leader, away.partition(3).log, run)
    catch_up(away, 3, 1)
    assert table(away, 3) == table(away, 1) == CURRENT


def test_a_replica_that_missed_only_a_compaction_keeps_its_log(away):
    run(cleaning(away, 1, days=2))
    come_back(away, 3)
    catch_up(away, 3, 1)
    assert (table(away, 3), away.brokers[3].truncated) == (CURRENT, [])


def test_a_leader_purges_nothing_that_a_live_follower_lacks(away):
    come_back(away, 3)
    away.lose_connection(3, 1)
    away.ask(3, 1)  # the reply is lost
    purge(away, 1)
    away.lose_connection(3, 1)
    catch_up(away, 3, 1)
    assert (table(away, 3), away.brokers[3].truncated) == (CURRENT, [])
    purge(away, 1)
    assert away.partition(1).log.compaction.purged_to == 3


def test_a_purge_between_a_fetch_and_its_reply_is_noticed(away):
    run(cleaning(away, 1, days=2))
    run(cleaning(away, 1, days=2))
    running = cleaning(away, 1, days=6)  # began while broker 3 was fenced
    come_back(away, 3)
    away.lose_connection(3, 1)
    fetcher = away.brokers[3].replicas.fetchers[1]
    leader = away.brokers[1]
    request = away.next_fetch(3, 1)
    session = leader.sessions.receive(request, leader.replicas.up_to_date, away.now)
    run(running)
    reply, slices = session.collect(1 << 20, may_wait=False)
    fetcher.apply(reply, memoryview(b"".join(piece.bytes() for piece in slices)), away.now)
    catch_up(away, 3, 1)
    assert table(away, 3) == CURRENT


def test_a_copy_continues_while_the_leader_cleans(away):
    purge(away, 1)
    come_back(away, 3)
    for _ in range(20):
        away.now += 1
        away.fetch(3, 1, max_bytes=1)
        verify_all(away.partition(1).log, run)
        purge(away, 1)
    assert (table(away, 3), len(away.brokers[3].truncated)) == (CURRENT, 1)


@pytest.mark.parametrize("power_lost", [False, True])
def test_a_replica_that_copied_a_purged_log_remembers_the_purge_as_leader(away, power_lost):
    purge(away, 1)
    away.partition(2).restart_at(0)
    away.lose_connection(2, 1)
    catch_up(away, 2, 1)
    for file in away.partition(2).log.files_to_sync():
        file.sync()
    away.restart(2, power_lost=power_lost)
    away.apply_metadata()
    away.partition(2).needs_comparison = False
    catch_up(away, 2, 1)
    away.alter(1)
    away.fence(1)
    come_back(away, 3)
    assert away.state().leader == 2
    catch_up(away, 3, 2)
    assert table(away, 3) == CURRENT


def test_a_copy_that_began_at_a_replica_without_the_purge_starts_again(away):
    """Broker 3 gets a value from broker 1, whose successor has purged the value's tombstone."""
    away.fetch(2, 1)
    purge(away, 2)
    come_back(away, 3)
    away.fence(1)
    away.apply_metadata()
    catch_up(away, 3, 2)
    assert table(away, 3) == CURRENT


def test_an_electable_replica_is_never_emptied():
    """A rotten cleaner checkpoint of an earlier format claims that everything is purged."""
    bench = Bench()
    bench.create((1, 2), cleanup_policy="compact")
    put(bench, b"kept", b"1")
    bench.fetch(2, 1, times=2)
    put(bench, b"last", b"1")
    compaction = bench.partition(1).log.compaction
    compaction.cleaned_to = 2
    bench.leader(1).followers[2].purges = -1
    bench.lose_connection(2, 1)
    catch_up(bench, 2, 1)
    assert (compaction.purged_to, table(bench, 2), bench.brokers[2].truncated) == (2, CURRENT, [])


def test_a_replica_whose_compacted_records_are_truncated_is_copied_anew():
    """Broker 1 has dropped a value for a later value, which an unclean election then takes away."""
    bench = Bench()
    bench.create((1, 2), cleanup_policy="compact")
    put(bench, b"kept", b"1")
    bench.fetch(2, 1, times=2)
    bench.fence(2)
    bench.apply_metadata()
    for key in (b"kept", b"other", b"other"):
        put(bench, key, b"2")
    run(cleaning(bench, 1, days=0))
    bench.fence(1)
    bench.unfence(2)
    bench.controller.ask(ElectLeaders(ElectionType.UNCLEAN, (RequestedPartition("t", 0),)), bench.now)
    come_back(bench, 1)
    put(bench, b"last", b"1", leader=2)
    catch_up(bench, 1, 2)
    assert table(bench, 1) == table(bench, 2) == CURRENT


@pytest.mark.parametrize("policy", ["compact", "delete"])
def test_a_copy_of_a_purged_log_that_is_truncated_is_copied_anew(policy):
    """Broker 3 lacks a value whose deletion an unclean election takes back. Broker 3 has never cleaned."""
    bench = Bench()
    bench.create((1, 2, 3), cleanup_policy="compact")
    put(bench, b"kept", b"1")
    put(bench, b"last", b"1")
    bench.fetch(2, 1, times=4)
    bench.fence(2, 3)
    bench.apply_metadata()
    for key, value in ((b"kept", None), (b"other", b"1"), (b"other", b"1")):
        put(bench, key, value)
    purge(bench, 1)
    come_back(bench, 3)
    catch_up(bench, 3, 1)
    bench.configure(cleanup_policy=policy)
    bench.fence(3, 1)
    bench.unfence(2)
    bench.controller.ask(ElectLeaders(ElectionType.UNCLEAN, (RequestedPartition("t", 0),)), bench.now)
    come_back(bench, 3)
    catch_up(bench, 3, 2)
    assert table(bench, 3) == table(bench, 2) == CURRENT


def test_a_copy_that_begins_inside_a_batch_remembers_the_purge():
    bench = Bench()
    bench.create((1, 2), cleanup_policy="compact,delete")
    bench.fence(2)
    bench.apply_metadata()
    append(bench, build_batch([(WALL_MS, b"deleted", b"1"), (WALL_MS, b"kept", b"1")]))
    for key, value in ((b"gone", None), (b"last", b"1"), (b"last", b"1")):
        put(bench, key, value)
    purge(bench, 1)
    leader = bench.partition(1).log
    leader.request_start(1)
    leader.config = replace(leader.config, segment_bytes=1 << 20)
    leader.compaction.cleaned_to = 0
    run(leader.compaction.clean(leader.end_offset, WALL_MS, memory=1 << 16))  # one segment, so one reply
    come_back(bench, 2)
    catch_up(bench, 2, 1)
    assert bench.partition(2).log.compaction.purged_to == leader.compaction.purged_to == 3
