"""A mirrored partition on three replicas. The tests play the source."""

import pytest
from msgspec.structs import replace

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.private.mirrors import MirrorSettings, MirrorSource, MirrorState, ProblemKind
from kafkawire.records import ControlType, build_batch, build_control_batch, stamp
from kraft.server.broker.cluster.registration import highest_producer_id
from logstore.compaction.last_batches import LastBatches
from metadata.controller.commands.mirror_commands import (
    PartitionReport,
    ReportMirrorPartitions,
    SaveMirror,
    SourceTopic,
    StopMirrorTopics,
    SyncMirrorTopics,
    TruncateMirrorTopic,
)
from metadata.controller.mirrors.mirrors import saved_mirror
from metadata.image import MetadataImage
from metadata.levels import CLUSTER_VERSION, Level
from metadata.snapshot import decode_snapshot, encode_snapshot
from replication.mirrors.comparison import batch_before
from replication.mirrors.partition_copy import FETCH_BYTES, RETRY_AFTER, PartitionCopy
from replication.mirrors.stopping import append_stop_markers
from tests.replication.conftest import WALL_MS, Bench

SOURCE = SourceTopic("t", b"s" * 16, ("source",), 1, 3, leader_epoch=7)
PRODUCER = {"producer_id": 0, "producer_epoch": 0, "base_sequence": 0}
DAY_MS = 86_400_000


def batch(offset, *values, leader_epoch=7, **fields):
    records = [(WALL_MS, b"key", value) for value in values]
    return build_batch(records, base_offset=offset, leader_epoch=leader_epoch, **fields)


class Mirrored(Bench):
    def __init__(self, **configs):
        super().__init__()
        self.skipped = []
        self.compacted = []
        self.create((1, 2, 3), min_insync_replicas=2, **configs)
        self.topic_id = self.image.topics.by_name["t"].topic_id
        self.order(
            SaveMirror("old", MirrorSettings(), MirrorSource("source:9092", password="secret"), "source")
        )
        self.order(SyncMirrorTopics("old", (replace(SOURCE, empty_topic_id=self.topic_id),)))
        self.lead()

    @property
    def mirrored(self):
        return self.image.topics.by_name["t"].mirrored

    def order(self, command):
        assert not self.controller.ask(command, self.now).problems
        self.apply_metadata()

    def lead(self):
        self.replica = self.partition(self.state().leader)
        self.copy = PartitionCopy(
            self.replica,
            self.mirrored,
            lambda _, offsets: self.skipped.append(offsets),
            lambda _, count: self.compacted.append(count),
        )

    def stop(self, *, resets_producers=False):
        stopped_ms = self.mirrored.stopped_ms
        return append_stop_markers(self.replica, stopped_ms, self.now, resets_producers=resets_producers)

    def fail_over(self):
        self.fence(self.state().leader)
        self.apply_metadata()
        self.lead()

    def answer(self, records, end, start=0, now_ms=WALL_MS):
        """Answer the copy's next fetch; returns the kind of its problem."""
        self.now += RETRY_AFTER
        position = self.copy.position(self.now)
        list(self.copy.take(memoryview(records), start, end, self.now, now_ms))
        self.copy.answered(position, self.now, now_ms)
        return self.copy.problem and self.copy.problem.kind

    def replicate(self, times=3):
        for follower in set(self.state().isr) - {self.state().leader}:
            self.fetch(follower, self.state().leader, times, max_bytes=64 << 20)

    def offsets(self, number):
        return [offset for offset, _ in self.log_of(number)]

    def report(self, **values):
        report = PartitionReport(self.topic_id, 0, self.replica.leader_epoch, **values)
        self.order(ReportMirrorPartitions("old", (report,)))


def test_a_copy_begins_at_a_far_start_inside_a_batch():
    bench = Mirrored()
    far = 5_000_000_000
    bench.copy.position(bench.now)
    bench.copy.out_of_range(far + 1, far + 2, bench.now)
    assert bench.copy.position(bench.now).offset == far + 1
    assert bench.answer(batch(far, b"a", b"b"), far + 2, start=far + 1) is None
    bench.replicate(times=10)
    bench.answer(b"", far + 2, start=far + 1)
    bench.replicate()
    bench.restart(2)
    assert [(bench.partition(broker).log.start_offset, bench.offsets(broker)) for broker in (1, 2)] == [
        (far + 1, [far])
    ] * 2


@pytest.mark.parametrize(("policy", "offsets"), [("delete", [0, 1, 5]), ("compact", [0, 5])])
def test_only_a_compacted_copy_has_gaps(policy, offsets):
    bench = Mirrored(cleanup_policy=policy)
    bench.answer(batch(0, b"a") + batch(5, b"b") + batch(6, b"incomplete")[:-1], end=7)
    bench.restart(1)
    assert bench.offsets(1) == offsets


@pytest.mark.parametrize(
    ("bad", "kind"),
    [
        (batch(1, b"b")[:-1] + b"!", ProblemKind.DAMAGED),
        (batch(1 << 20, b"b"), ProblemKind.DAMAGED),
        (bytes(16) + b"\x01" + bytes(20), ProblemKind.OLD_FORMAT),
    ],
    ids=["checksum", "offset", "format"],
)
def test_a_bad_batch_stops_the_copy_until_the_source_has_a_good_one(bad, kind):
    bench = Mirrored()
    assert bench.answer(batch(0, b"a") + bad, end=2) is kind
    assert bench.offsets(1) == [0]
    bench.answer(batch(0, b"a"), end=2)
    assert bench.answer(batch(1, b"b"), end=2) is None
    assert bench.offsets(1) == [0, 1]


@pytest.mark.parametrize("end", [0, 1])
def test_records_above_the_responses_high_watermark_wait_for_the_next_fetch(end):
    bench = Mirrored()
    assert bench.answer(batch(0, b"a") + batch(1, b"b"), end=end) is None
    assert bench.copy.position(bench.now).offset == end


def test_a_copy_that_ends_in_a_gap_claims_no_epoch_of_the_source():
    bench = Mirrored(cleanup_policy="compact")
    bench.answer(batch(0, b"a"), end=1)
    next(bench.copy.take(memoryview(batch(5, b"b")), 0, 6, bench.now, WALL_MS))
    bench.copy.compare_again()
    assert bench.copy.position(bench.now)[:2] == (5, -1)


@pytest.mark.parametrize(("room", "position"), [(0, (1, 7)), (700_000, (2, -1))], ids=["none", "a part"])
def test_a_copy_names_an_epoch_only_for_its_last_batch_if_a_full_disk_ends_an_append(room, position):
    """The source's epoch 7 ends at offset 1. For a fetch of (2, 7), the source would report a truncation."""
    bench = Mirrored(cleanup_policy="compact", segment_bytes=1 << 20)
    value = bytes(600_000)
    bench.answer(batch(0, b"a"), end=1)
    storage = bench.brokers[1].host.storage
    storage.capacity = storage.used + room
    later = batch(1, value, leader_epoch=8) + batch(2, value, leader_epoch=8)
    assert bench.answer(later, end=3) is ProblemKind.UNWRITABLE
    bench.answer(batch(2, value, leader_epoch=8), end=3)  # compaction has left nothing to compare
    assert bench.copy.position(bench.now)[:2] == position


def test_a_divergence_outlasts_leaders_and_ends_with_one_truncation():
    bench = Mirrored()
    bench.answer(batch(0, b"a") + batch(1, b"lost"), end=2)
    bench.replicate()
    bench.copy.compare_again()
    assert bench.answer(batch(1, b"other") + batch(2, b"c"), end=3) is ProblemKind.DIVERGED
    bench.report(failure=bench.copy.failure)
    assert decode_snapshot(encode_snapshot(bench.image)) == bench.image
    bench.fail_over()
    assert bench.copy.position(bench.now + 100) is None

    bench.order(TruncateMirrorTopic("old", SOURCE, {0: 1}))
    assert [broker.kept for broker in bench.brokers.values()] == [[range(1, 2)]] * 3
    bench.lead()
    bench.answer(batch(0, b"a"), end=3)
    assert bench.answer(batch(1, b"other") + batch(2, b"c"), end=3) is None
    bench.replicate()
    bench.restart(3)
    assert bench.offsets(3) == [0, 1, 2]


@pytest.mark.parametrize(
    ("days", "offset", "kind"), [(2, 5, ProblemKind.MISSED_TOMBSTONES), (2, 1, None), (0, 5, None)]
)
def test_only_compaction_during_a_long_standstill_may_hide_tombstones(days, offset, kind):
    bench = Mirrored(cleanup_policy="compact")
    bench.answer(batch(0, b"a"), end=1)
    assert bench.answer(batch(offset, b"b"), end=6, now_ms=WALL_MS + days * DAY_MS) is kind


def test_a_copy_that_may_have_missed_tombstones_goes_on_once_the_metadata_say_so():
    bench = Mirrored(cleanup_policy="compact")
    later_ms = WALL_MS + 2 * DAY_MS
    bench.answer(batch(0, b"a"), end=1)
    bench.answer(batch(5, b"b"), end=6, now_ms=later_ms)
    assert bench.copy.position(bench.now + 100) is None
    bench.report(failure=bench.copy.failure)
    assert bench.copy.position(bench.now + 100) is not None
    bench.answer(batch(0, b"a"), end=6, now_ms=later_ms)  # the comparison of the last batch
    assert bench.answer(batch(5, b"b"), end=6, now_ms=later_ms) is None
    assert (bench.offsets(1), bench.compacted) == ([0, 1, 5], [4])

    bench.order(TruncateMirrorTopic("old", SOURCE, {0: 5}))
    assert (bench.mirrored.missed_tombstones, bench.mirrored.failures) == ((0,), {})
    bench.order(TruncateMirrorTopic("old", SOURCE, {0: 0}))
    assert bench.mirrored.missed_tombstones == ()


@pytest.mark.parametrize(("offset", "kind"), [(1, ProblemKind.MISSED_TOMBSTONES), (0, None)])
def test_a_truncation_does_not_hide_the_age_of_the_records_that_it_keeps(offset, kind):
    """The old site of a reversal has the keys of last week, and the active site has compacted since."""
    bench = Mirrored(cleanup_policy="compact")
    now_ms = WALL_MS + 7 * DAY_MS
    bench.answer(batch(0, b"a"), end=1)
    bench.replicate()
    bench.order(TruncateMirrorTopic("old", SOURCE, {0: offset}))
    truncated_now = replace(bench.mirrored, since_ms=now_ms, cut_ms=now_ms)
    bench.copy = PartitionCopy(bench.replica, truncated_now, lambda *_: None, lambda *_: None)
    if offset:
        bench.answer(batch(0, b"a"), end=6, now_ms=now_ms)  # the comparison of the last batch
    assert bench.answer(batch(5, b"b"), end=6, now_ms=now_ms) is kind


def test_a_copy_that_moves_but_stays_far_behind_may_miss_tombstones():
    bench = Mirrored(cleanup_policy="compact")
    half_a_day_ms = DAY_MS // 2
    for offset in range(3):
        assert bench.answer(batch(offset, b"a"), end=9, now_ms=WALL_MS + offset * half_a_day_ms) is None
    problem = bench.answer(batch(5, b"b"), end=9, now_ms=WALL_MS + 3 * half_a_day_ms)
    assert problem is ProblemKind.MISSED_TOMBSTONES


def test_a_copy_waits_for_its_followers_and_for_min_insync_replicas():
    bench = Mirrored()
    for offset in (0, 1):
        assert not bench.copy.awaits_followers()
        bench.answer(batch(offset, bytes(FETCH_BYTES)), end=3)
    assert bench.copy.awaits_followers()
    bench.replicate(times=4)
    assert not bench.copy.awaits_followers()
    assert bench.replica.deletable_end() == 0
    bench.fence(2, 3)
    bench.apply_metadata()
    assert bench.answer(batch(2, b"c"), end=3) is ProblemKind.UNWRITABLE


def test_a_lag_that_a_command_has_found_stays_known_until_the_next_fetch():
    bench = Mirrored()
    bench.answer(batch(0, b"a"), end=1)
    bench.copy.progress(WALL_MS, fresh_end=3)
    assert bench.copy.progress(WALL_MS).source_end == 3
    bench.answer(b"", end=2)
    assert bench.copy.progress(WALL_MS).source_end == 2


def test_a_restart_never_allocates_above_a_copied_producer():
    bench = Mirrored()
    bench.answer(batch(0, b"a", **PRODUCER | {"producer_id": 900}), end=1)
    bench.replicate()
    assert highest_producer_id([bench.replica], bench.image) == -1
    bench.order(StopMirrorTopics("old"))
    bench.report(stop_offset=bench.stop())
    bench.produce(1, b"own", **PRODUCER | {"producer_id": 5})
    assert highest_producer_id([bench.replica], bench.image) == 5


def test_a_promotion_takes_an_offset_only_for_an_open_transaction():
    bench = Mirrored()
    bench.answer(batch(0, b"a", **PRODUCER), end=1)
    bench.order(StopMirrorTopics("old"))
    assert (bench.stop(), bench.replica.log.end_offset) == (1, 1)

    bench = Mirrored()
    bench.answer(batch(0, b"open", transactional=True, **PRODUCER), end=1)
    bench.order(StopMirrorTopics("old"))
    assert (bench.stop(), bench.stop(), bench.replica.log.end_offset) == (1, 1, 2)
    assert bench.replica.log.first_undecided() is None


@pytest.mark.parametrize("policy", ["delete", "compact,delete"])
@pytest.mark.parametrize(("first", "skipped"), [(5, range(1, 5)), (4, range(1, 4))], ids=["whole", "inside"])
def test_a_copy_goes_on_at_the_start_of_a_source_that_has_passed_it(policy, first, skipped):
    bench = Mirrored(cleanup_policy=policy)
    later_ms = WALL_MS + 2 * DAY_MS
    bench.answer(batch(0, b"a"), end=1)
    bench.copy.out_of_range(5, 7, bench.now)
    assert bench.copy.position(bench.now)[:2] == (5, -1)
    assert bench.answer(batch(first, *[b"b"] * (7 - first)), end=7, start=5, now_ms=later_ms) is None
    bench.replicate()
    bench.answer(b"", end=7, start=5, now_ms=later_ms)
    bench.replicate()
    logs = [bench.partition(broker).log for broker in (1, 2, 3)]
    assert [(log.start_offset, log.end_offset) for log in logs] == [(5, 7)] * 3
    assert bench.skipped == [skipped]


def test_a_cluster_below_level_12_that_counts_producers_from_0_ends_transactions_and_producers_once():
    bench = Mirrored()
    bench.answer(
        batch(0, b"a", **PRODUCER) + batch(1, b"open", transactional=True, **PRODUCER | {"producer_id": 1}),
        end=2,
    )
    bench.replicate()
    bench.order(StopMirrorTopics("old"))
    assert bench.stop(resets_producers=True) == 2
    with pytest.raises(KafkaError) as refused:
        bench.produce(1)
    assert refused.value.code is ErrorCode.NOT_ENOUGH_REPLICAS
    bench.fetch(2, 1, max_bytes=1)  # only the first marker
    bench.fail_over()
    for _ in range(2):
        assert bench.stop(resets_producers=True) == 2
    bench.replicate()
    bench.report(stop_offset=2)
    assert bench.mirrored.state is MirrorState.STOPPED
    assert bench.replica.read(0, 1 << 20, read_committed=True).aborted == [(1, 1)]
    assert LastBatches().holds(batch_before(bench.replica, 4))
    assert bench.produce(2, b"a", **PRODUCER).first_offset == 4
    bench.restart(3)
    assert bench.partition(3).log.producers.get(0) is None


@pytest.mark.parametrize(
    "settings",
    [
        {"throttle": 0},
        {"replication_factor": 0},
        {"refresh_ms": 1},
        {"schemas_topic": "t" * 250},
        {"topics": ("t",) * 5001},
    ],
    ids=lambda settings: next(iter(settings)),
)
def test_settings_have_limits(settings):
    with pytest.raises(KafkaError) as refused:
        Mirrored().order(SaveMirror("old", MirrorSettings(**settings)))
    assert refused.value.code is ErrorCode.INVALID_REQUEST


def test_mirrors_are_limited_and_hide_their_passwords():
    bench = Mirrored()
    assert "secret" not in repr(bench.image)
    *fitting, last = (
        SaveMirror(f"m{number}", MirrorSettings(), MirrorSource("a:1"), "a") for number in range(100)
    )
    for command in fitting:
        bench.order(command)
    with pytest.raises(KafkaError, match="at most 100 mirrors"):
        bench.order(last)


def test_a_mirror_of_schemas_needs_their_level():
    command = SaveMirror("old", MirrorSettings(schemas=True), MirrorSource("a:1"), "a")
    with pytest.raises(KafkaError, match="version 10"):
        saved_mirror(MetadataImage(features={CLUSTER_VERSION: Level.MIRRORS}), "b", command)


def promoted_without_its_first_leader(committed):
    """Broker 1 is fenced, and has an open transaction that its followers have never copied."""
    bench = Mirrored(unclean_leader_election_enable="true")
    bench.answer(b"".join(batch(offset, b"a") for offset in range(committed)), end=committed)
    bench.replicate()
    bench.answer(batch(committed, b"late", transactional=True, **PRODUCER), end=committed + 1)
    bench.fail_over()
    bench.order(StopMirrorTopics("old"))
    bench.report(stop_offset=bench.stop(), log_end=bench.replica.log.end_offset)
    return bench


@pytest.mark.parametrize("committed", [0, 2])
def test_an_unclean_election_brings_back_no_copy_from_beyond_the_promotion(committed):
    bench = promoted_without_its_first_leader(committed)
    bench.fence(2, 3)
    bench.unfence(1)
    bench.apply_metadata()
    assert bench.partition(1).leads()
    assert (bench.offsets(1), bench.partition(1).log.first_undecided()) == ([*range(committed)], None)


def test_an_unclean_election_keeps_the_late_copies_that_end_a_transaction():
    bench = Mirrored(unclean_leader_election_enable="true")
    bench.answer(batch(0, b"open", transactional=True, **PRODUCER), end=1)
    bench.replicate()
    commit = bytearray(
        build_control_batch(
            ControlType.COMMIT, timestamp=WALL_MS - 1, producer_id=0, producer_epoch=0, coordinator_epoch=0
        )
    )
    stamp(commit, 0, 2, 7)
    bench.answer(batch(1, b"late") + commit, end=3)
    bench.fail_over()
    bench.order(StopMirrorTopics("old"))
    bench.report(stop_offset=bench.stop(), log_end=bench.replica.log.end_offset)
    bench.fence(2, 3)
    bench.unfence(1)
    bench.apply_metadata()
    assert (bench.offsets(1), bench.partition(1).log.first_undecided()) == ([0, 1, 2], None)


def test_a_later_leader_keeps_the_records_after_a_promotion():
    bench = promoted_without_its_first_leader(2)
    bench.produce(2, b"own")
    bench.replicate()
    bench.fence(2)
    bench.apply_metadata()
    assert bench.partition(3).leads()
    assert bench.offsets(3) == [0, 1, 2]
