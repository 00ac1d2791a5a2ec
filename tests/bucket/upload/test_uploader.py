"""The requests, limits and failures of a leader's uploads."""

import pytest
from msgspec.structs import replace

from kafkawire.records import ControlType
from kraft.server.broker.bucket.upload.puts import MAX_IN_FLIGHT
from kraft.server.broker.bucket.upload.uploader import Uploader
from logstore.config import LogConfig
from logstore.remote.remote_log import RemoteLog
from logstore.retention import remove_segments
from logstore.steps import run
from metadata.configs.bucket_keys import COPY_RATE
from replication.backups.catalog import CatalogTopic
from replication.tiers.limits import uploaded_end
from replication.topic_holds import configure_replica
from tests.bucket.upload.leaders import (
    COMPACTED,
    NOW_MS,
    Leader,
    clean,
    elect,
    end_transaction,
    fill,
    local_batches,
    offsets,
    retain,
    truncate,
    write,
)
from tests.bucket.upload.test_upload_histories import outcomes, table

small = pytest.mark.usefixtures("small_limits")
SHORT_SEGMENTS = LogConfig(segment_bytes=320)
"""Four batches of `fill`, as in a remote segment under `small_limits`."""


@pytest.fixture
def broker():
    return Leader()


def test_all_tails_take_one_put_even_at_a_new_leader_and_idle_logs_take_none(broker):
    replicas = [broker.host() for _ in range(50)]
    for _ in range(3):
        broker.uploader = Uploader(broker.access)
        for replica in replicas:
            elect(replica)
            assert not broker.uploader.has_work(replica)
            write(replica, producer=7)
            end_transaction(replica, 7)
            assert broker.uploader.has_work(replica)
        assert broker.round()
        assert broker.round()
    assert [verb for verb, _ in broker.store.requests] == ["put"] * 3
    assert all(map(broker.has_copy, replicas))


def test_a_slow_partition_has_few_segments(broker):
    replica = broker.host()
    for _ in range(127):
        write(replica, value=bytes(500), producer=7)
        end_transaction(replica, 7)
        assert broker.round()
        assert len(broker.store.segments(replica.log.remote)) <= 7
    assert broker.has_copy(replica)
    assert sum(map(len, broker.store.objects.values())) < 5 * replica.log.size


@small
def test_a_backlog_has_few_bytes_in_flight_and_shares_no_object(broker):
    large = broker.host()
    tiny = broker.host()
    fill(large, 400)
    fill(tiny, 1)
    assert broker.round()
    assert broker.has_copy(large)
    assert broker.store.most_in_flight <= MAX_IN_FLIGHT * 800
    assert len(large.log.remote.spans) < 12
    assert broker.store.objects[tiny.log.remote.spans[0].content.object_name] == local_batches(tiny.log)


@small
def test_short_budgets_go_to_all_logs_in_turn(broker):
    replicas = [broker.host() for _ in range(5)]
    for replica in replicas:
        fill(replica, 40)
    assert not any(broker.round(budget=0) for _ in range(10))
    assert [uploaded_end(replica) for replica in replicas] == [8] * 5


def test_the_rate_holds_across_rounds():
    broker = Leader({COPY_RATE: "1000000"})
    replica = broker.host()
    began = broker.monotonic()
    fill(replica, 100, size=99_000)
    assert [broker.round(budget=3.5) for _ in range(3)] == [False, False, True]
    assert 8.5 < broker.monotonic() - began < 10


@small
@pytest.mark.parametrize("failing", range(1, 13))
def test_a_failed_put_keeps_the_segments_before_it(broker, failing):
    replica = broker.host()
    for _ in range(40):
        write(replica, value=bytes(10), producer=7)
    broker.store.on_put = lambda number: number == failing
    assert broker.round() == (failing > 10), "the pages and the snapshot are put again"
    assert uploaded_end(replica) == min(40, 4 * (failing - 1))
    assert broker.access.problems == {"upload": "the store is away"}
    assert broker.round()
    assert broker.has_copy(replica)
    assert not broker.access.problems


@small
def test_another_attempt_at_a_catalog_uploads_nothing_twice(broker):
    fill(replica := broker.host(), 40)
    broker.upload()
    puts = broker.store.puts
    assert broker.round()
    assert (broker.store.puts, broker.has_copy(replica)) == (puts, True)


@small
def test_records_that_are_deleted_after_the_snapshot_point_reach_the_bucket(broker):
    replica = broker.host(SHORT_SEGMENTS)
    for _ in range(3):
        fill(replica, 40)
        snapshots = broker.snapshot()
        data = local_batches(replica.log)
        replica.log.request_start(replica.high_watermark)
        broker.store.on_put = lambda _: retain(replica)
        assert broker.round(snapshots)
        assert broker.store.batches(replica.log.remote) == data
    assert broker.round()
    assert (replica.log.remote.spans, broker.uploader.has_work(replica)) == ((), False)


def test_only_deleted_records_leave_the_disk_while_the_store_is_away(broker):
    fill(replica := broker.host(SHORT_SEGMENTS), 8)
    retain(replica, 2 * NOW_MS)
    assert replica.log.first_segment_offset == 0, "the catalog is unknown"
    assert broker.round()
    fill(replica, 32)
    broker.store.on_put = lambda _: True
    assert not broker.round()
    retain(replica, 2 * NOW_MS)
    assert replica.log.first_segment_offset == 8
    replica.log.request_start(20)
    retain(replica, 2 * NOW_MS)
    assert replica.log.first_segment_offset == 20


@pytest.mark.parametrize("batch", [0, 3, 7])
@pytest.mark.parametrize("byte", [3, 7, 9, 11, 15, 16, 19, 26, 70])
def test_a_damaged_batch_is_reported_and_stops_only_its_log(broker, batch, byte):
    replica = broker.host(SHORT_SEGMENTS)
    other = broker.host()
    fill(replica, 8)
    fill(other, 1)
    intact = local_batches(replica.log)
    path = f"{replica.log.directory}/{batch // 4 * 4:020}.log"
    broker.storage.flip_bit(path, 8 * (batch % 4 * len(intact) // 8 + byte))
    assert not broker.round()
    assert uploaded_end(replica) <= batch
    assert intact.startswith(broker.store.batches(replica.log.remote))
    assert replica.log.integrity.has_findings
    assert broker.access.problems["upload"].startswith("t-0: ")
    assert broker.has_copy(other)
    replica.log.request_start(8)
    fill(replica, 1)
    assert broker.round(), "DeleteRecords is a remedy"


@small
def test_a_log_that_moves_is_uploaded_and_a_deleted_log_is_not(broker):
    moved = broker.host(SHORT_SEGMENTS)
    deleted = broker.host(SHORT_SEGMENTS)
    fill(moved, 40)
    fill(deleted, 40)

    def change(number):
        if number == 2:
            deleted.close()
            deleted.log.close(clean=False)
            broker.storage.make_directory("/other/t")
            run(moved.log.copy_to("/other/t").steps())
            broker.storage.rename(moved.log.directory, "/data/remains")
            moved.log.relocate("/other/t", "/data/remains")

    broker.store.on_put = change
    assert not broker.round()
    assert broker.has_copy(moved)
    assert deleted.log.remote.end_offset < 40


@pytest.mark.parametrize("batches", [2, 4, 6])
def test_another_history_of_the_same_epoch_replaces_the_remote_log(broker, batches):
    fill(first := broker.host(), 4)
    assert broker.round()
    fill(second := broker.host(key=first.key), batches, size=11)
    assert broker.round()
    assert broker.has_copy(second)


@small
def test_a_damaged_object_is_uploaded_again(broker):
    fill(replica := broker.host(), 40)
    assert broker.round()
    lost = broker.store.segments(replica.log.remote)[5]
    del broker.store.objects[lost.content.object_name]
    broker.access.damaged[replica.key] = lost.base_offset
    assert broker.uploader.has_work(replica)
    assert broker.round()
    assert broker.has_copy(replica)
    assert not broker.uploader.has_work(replica)


@small
def test_a_repair_needs_no_other_segment(broker):
    fill(replica := broker.host(), 40)
    assert broker.round()
    *_, before, last = broker.store.segments(replica.log.remote)
    name = before.content.object_name
    position = before.content.position
    damaged = bytearray(broker.store.objects[name])
    damaged[position] ^= 1
    broker.store.objects[name] = bytes(damaged)
    broker.access.damaged[replica.key] = last.base_offset
    assert broker.round()


@small
def test_a_lost_index_page_does_not_stop_the_log_start(broker):
    fill(replica := broker.host(), 40)
    assert broker.round()
    del broker.store.objects[replica.log.remote.spans[0].content.object_name]
    replica.log.request_start(5)
    assert broker.round()
    assert replica.log.remote.start_offset == 5


@small
def test_an_unfinished_repair_keeps_the_records_that_other_replicas_may_have_offloaded(broker):
    fill(replica := broker.host(LogConfig(remote_storage_enable=True)), 40)
    assert broker.round()
    broker.access.damaged[replica.key] = 4
    broker.store.puts = 0
    broker.store.on_put = lambda number: number == 3
    assert not broker.round()
    assert uploaded_end(replica) == 40


@small
def test_no_renewal_replaces_records_that_are_offloaded_meanwhile(broker):
    replica = broker.host(COMPACTED)
    fill(replica, 100)
    assert broker.round()
    clean(replica)
    log = replica.log
    log.config = LogConfig(remote_storage_enable=True)
    fill(replica, 100)
    remote = replace(log.remote, renewal=RemoteLog())
    log.remote = remote
    broker.access.catalog.topics[replica.key[0]] = CatalogTopic("t", (remote,))

    def offload(_):
        if not log.has_remote_head:
            remove_segments(log._content, 1, 100, offloads=True)

    broker.store.on_put = offload
    assert broker.round()
    assert (log.remote.start_offset, log.has_remote_head) == (0, True)


def test_tiered_records_stay_and_lost_tiered_records_leave_a_gap(broker):
    stale = broker.host(SHORT_SEGMENTS)
    replica = broker.host(SHORT_SEGMENTS, stale.key)
    for leader in (stale, replica):
        fill(leader, 16)
    assert broker.round()
    remove_segments(stale.log._content, 3, 16, offloads=True)
    remove_segments(replica.log._content, 1, 16, offloads=True)
    truncate(replica, 6)
    fill(replica, 3)
    assert broker.round()
    assert offsets(broker.store.batches(replica.log.remote)) == list(range(9))
    elect(stale, leader=2)
    truncate(stale, 16)
    broker.hosted.partitions[stale.key] = stale
    assert broker.round()
    assert offsets(broker.store.batches(stale.log.remote)) == [*range(6), *range(12, 16)]
    assert not broker.uploader.has_work(stale)


@small
def test_a_compacted_log_is_renewed_over_several_whole_rounds(broker):
    replica = broker.host(COMPACTED)
    sizes = []
    renewing = 0
    for number in range(300):
        write(replica, b"%d" % (number % 20))
        clean(replica)
        assert broker.round()
        sizes.append(replica.log.remote.size / replica.log.size)
        renewing += replica.log.remote.renewal is not None
    assert max(sizes) < 3
    assert renewing > 20


def test_gaps_count_as_compacted_although_the_log_has_forgotten_its_cleaning(broker):
    fill(replica := broker.host(COMPACTED), 11)
    configure_replica(replica, replace(replica.settings, has_bucket=False))
    clean(replica)
    replica.log.compaction.cleaned_to = 0
    assert broker.round()
    assert offsets(broker.store.batches(replica.log.remote)) == [4, 9, 10]
    assert replica.log.remote.compacted_to == 9


def test_the_cleaner_waits_until_the_bucket_has_the_marker(broker):
    replica = broker.host(COMPACTED)
    write(replica, b"a", b"old")
    write(replica, b"a", b"new", producer=7)
    fill(replica, 10)
    assert broker.round()
    end_transaction(replica, 7, ControlType.COMMIT)
    clean(replica)
    assert b"old" in local_batches(replica.log)
    assert broker.round()
    clean(replica)
    assert b"old" not in local_batches(replica.log)


@small
def test_a_leader_that_has_purged_a_tombstone_does_not_continue_an_older_copy(broker):
    purged = broker.host(COMPACTED)
    whole = broker.host(COMPACTED, purged.key)
    configure_replica(purged, replace(purged.settings, has_bucket=False))
    for key, value in ((b"gone", b"v"), (b"gone", None), (b"k", b"v")):
        for replica in (purged, whole):
            write(replica, key, value)
            fill(replica, 10)
        clean(purged)
    assert not broker.round(budget=0)
    elect(purged)
    broker.hosted.partitions[purged.key] = purged
    assert broker.round()
    assert list(table(outcomes(broker.store.batches(purged.log.remote), 0)[0])) == [b"k"]


def test_a_point_is_not_whole_if_its_records_were_erased_before_their_upload(broker):
    write(replica := broker.host(), count=3)
    log = replica.log
    snapshots = broker.snapshot()
    log.request_start(1)
    run(log.erasure.prepare(1))
    log.sync()
    run(log.erasure.erase(1, 3))
    assert not broker.round(snapshots)
    assert broker.round()
    assert broker.has_copy(replica)
