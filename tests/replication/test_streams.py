"""Fetch streams: replies run ahead of the fetches within a window, and only fetches acknowledge."""

from collections import deque
from math import inf

import pytest
from msgspec.structs import replace

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.records import build_batch
from replication.fetches.backlog_window import BacklogWindow
from replication.fetches.fetch_messages import (
    MAX_REPLIES,
    ReplicaFetchReply,
    StreamFetch,
    decode_fetch,
    decode_reply,
    encode_fetch,
    encode_reply,
)
from replication.fetches.fetcher import FIRST_RETRY_AFTER
from replication.fetches.streams import CONGESTED_SPACING, REPLY_BYTES, RESTING_WAIT, SPACING, ReplyStream
from replication.log_starts import delete_records
from tests.replication.conftest import LAG, Bench
from tests.replication.test_damaged_replicas import rot

LEADER = 1
FOLLOWER = 2
WAIT = 0.5


class Line:
    """A stream between two brokers. Messages stay on the line until the test lets them arrive."""

    def __init__(
        self, partitions: int = 1, window: int = 10 << 20, partition_bytes: int = 1 << 20, **configs: object
    ) -> None:
        bench = Bench(2)
        self.bench = bench
        bench.create(*[(LEADER, FOLLOWER)] * partitions, **configs)
        self.limits = (window, partition_bytes)
        self.fetcher = bench.brokers[FOLLOWER].replicas.fetchers[LEADER]
        leader = bench.brokers[LEADER]
        self.stream = ReplyStream(leader.sessions, leader.replicas.up_to_date, WAIT)
        self.wait = WAIT
        self.fetches: deque[bytes] = deque()
        self.replies: deque[bytes] = deque()
        self.fetch()
        self.round_trip()
        self.serve()

    def next_fetch(self) -> StreamFetch:
        epoch = self.bench.brokers[FOLLOWER].epoch
        return self.fetcher.next_on_stream(epoch, self.bench.now, round(self.wait * 1000), *self.limits)

    def fetch(self) -> None:
        self.fetches.append(encode_fetch(self.next_fetch()))

    def reply(self) -> list[ReplicaFetchReply]:
        """Send the replies that are due."""
        sent = []
        while (collected := self.stream.next_reply(self.bench.now)) is not None:
            reply, slices = collected
            sent.append(reply)
            self.replies.append(b"".join([encode_reply(reply), *(piece.bytes() for piece in slices)]))
        return sent

    def serve(self, count: int | None = None) -> None:
        """Let fetches arrive."""
        for _ in range(len(self.fetches) if count is None else count):
            self.stream.receive(decode_fetch(memoryview(self.fetches.popleft())), self.bench.now)
            self.reply()

    def apply(self, count: int | None = None) -> None:
        """Let replies arrive. Each gets a fetch."""
        for _ in range(len(self.replies) if count is None else count):
            self.fetcher.apply(*decode_reply(memoryview(self.replies.popleft())), self.bench.now)
            self.fetch()

    def round_trip(self, times: int = 1) -> None:
        for _ in range(times):
            self.serve()
            self.apply()

    def produce(self, times: int = 1) -> None:
        """Append batches so slowly that each may get a reply of its own."""
        for _ in range(times):
            self.bench.now += SPACING
            self.bench.produce(LEADER)
            self.reply()

    @property
    def committed(self) -> int:
        return self.bench.partition(LEADER).high_watermark

    @property
    def copied(self) -> list[int]:
        return [offset for offset, _ in self.bench.log_of(FOLLOWER)]


@pytest.mark.parametrize("is_rotten", [True, False])
def test_a_refused_batch_ends_the_leaders_trust_in_its_fresh_batches(is_rotten: bool) -> None:
    line = Line()
    line.bench.produce(LEADER)
    if is_rotten:
        rot(line.bench, LEADER, 0, is_noticed=False)
    line.reply()
    line.round_trip(2)
    line.bench.now += 2 * FIRST_RETRY_AFTER
    line.reply()
    line.round_trip(2)
    integrity = line.bench.partition(LEADER).log.integrity
    assert (bool(integrity.damaged), integrity.is_fresh(0)) == (is_rotten, not is_rotten)


def test_replies_run_ahead_and_only_fetches_commit() -> None:
    line = Line()
    line.produce(3)
    assert (len(line.replies), line.committed) == (3, 0)
    line.apply()
    assert (line.copied, line.committed) == ([0, 1, 2], 0)
    for committed in (1, 2, 3):
        line.serve(1)
        assert line.committed == committed
    assert not line.replies


def test_records_in_quick_succession_share_a_reply() -> None:
    line = Line()
    line.produce()
    for _ in range(3):
        line.bench.produce(LEADER)
        assert line.reply() == []
    line.bench.now = line.stream.wake_at
    assert [(entry.offset, entry.next_offset) for entry in line.reply()[0].partitions] == [(1, 4)]


def test_the_window_bounds_the_bytes_in_flight_and_a_limit_each_partition() -> None:
    window = 3 * REPLY_BYTES
    value = bytes(100_000)
    line = Line(partitions=2, window=window, partition_bytes=250_000)
    for index in [0, 1] * 20:
        line.bench.produce(LEADER, value, index=index)
    sent = line.reply()
    assert {tuple(entry.next_offset - entry.offset for entry in reply.partitions) for reply in sent} == {
        (2, 2)
    }
    assert window - REPLY_BYTES < sum(map(len, line.replies)) <= window
    assert line.stream.wake_at == inf
    line.round_trip(3)
    assert line.committed == 20


def test_a_small_window_takes_one_reply_and_any_batch() -> None:
    line = Line(window=0)
    line.produce(3)
    assert len(line.replies) == 1
    line.round_trip(4)
    assert line.committed == 3


def test_the_replies_in_flight_are_counted() -> None:
    line = Line()
    line.produce(MAX_REPLIES + 5)
    assert len(line.replies) == MAX_REPLIES


def test_a_high_watermark_waits_for_the_end_of_the_fetch_wait() -> None:
    line = Line()
    line.produce()
    line.round_trip(2)
    assert (line.committed, line.bench.partition(FOLLOWER).high_watermark) == (1, 0)
    assert line.stream.wake_at == line.bench.now + WAIT
    line.bench.now += WAIT
    line.reply()
    line.apply()
    assert line.bench.partition(FOLLOWER).high_watermark == 1


def test_nothing_is_appended_behind_a_damaged_reply() -> None:
    line = Line()
    line.produce(3)
    line.replies[1] = line.replies[1][:-1] + b"?"
    line.apply()
    line.serve()
    assert (line.copied, line.committed) == ([0], 1)
    line.produce()
    assert not line.replies, "the leader was told to stop"
    line.bench.now += FIRST_RETRY_AFTER
    line.fetch()
    line.round_trip(2)
    assert (line.copied, line.committed) == ([0, 1, 2, 3], 4)


@pytest.mark.parametrize("in_flight", [0, 2])
def test_a_log_that_has_shrunk_gets_no_gap(in_flight: int) -> None:
    line = Line()
    line.produce(2 + in_flight)
    line.apply(2)
    line.bench.partition(FOLLOWER).log.truncate_to(1)
    line.fetcher.follow(line.bench.partition(FOLLOWER))
    line.apply()
    line.fetch()
    line.round_trip(2)
    assert line.copied == list(range(2 + in_flight))


def test_a_refusal_in_flight_does_not_hit_a_later_start() -> None:
    line = Line()
    follower = line.bench.partition(FOLLOWER)
    follower.log.reset_to(7)
    line.fetcher.follow(follower)
    line.fetch()
    line.serve()
    assert len(line.replies) == 1
    follower.log.reset_to(0)
    line.fetcher.follow(follower)
    line.fetch()
    line.apply()
    line.produce()
    line.round_trip(2)
    assert line.committed == 1, "without a backoff"


def test_a_follower_that_must_sync_takes_one_reply_at_a_time() -> None:
    line = Line()
    line.produce(2)
    line.bench.configure(flush_messages=1)
    line.bench.apply_metadata()
    line.round_trip(2)
    for _ in range(3):
        line.produce(2)
        line.bench.sync(LEADER)
        assert line.committed <= line.bench.partition(FOLLOWER).log.recovery_point
        committed = line.committed
        line.bench.sync(FOLLOWER)
        line.fetch()
        line.round_trip(2)
        assert line.committed > committed


def test_a_follower_on_a_long_line_stays_in_sync_under_constant_load() -> None:
    line = Line()
    line.produce(10)
    for _ in range(30):
        line.bench.now += WAIT / 2
        line.produce()
        line.apply(1)
        line.serve(1)
    progress = line.bench.leader(LEADER).followers[FOLLOWER]
    assert len(line.replies) >= 10
    assert progress.keeps_pace
    assert line.bench.now - progress.caught_up_at < LAG * 0.6


def test_a_throttled_follower_has_one_reply_in_flight() -> None:
    rate = {"follower.replication.throttled.rate": "1000"}
    bench = Bench(2, brokers=rate)
    bench.create((LEADER, FOLLOWER), follower_replication_throttled_replicas="*")
    fetcher = bench.brokers[FOLLOWER].replicas.fetchers[LEADER]
    assert fetcher.next_on_stream(0, bench.now, 0, 1, 1).max_replies == MAX_REPLIES
    bench.fence(FOLLOWER)
    bench.apply_metadata()
    fetcher.reset()
    assert fetcher.next_on_stream(0, bench.now, 0, 1, 1).max_replies == 1


def test_a_stream_ends_with_its_session() -> None:
    line = Line()
    line.fetcher.reset()
    leader = line.bench.brokers[LEADER]
    ReplyStream(leader.sessions, leader.replicas.up_to_date).receive(line.next_fetch(), line.bench.now)
    with pytest.raises(KafkaError) as caught:
        line.reply()
    assert caught.value.code is ErrorCode.FETCH_SESSION_ID_NOT_FOUND


@pytest.mark.parametrize("wrong", [{"applied": 1}, {"applied": -1}, {"session_id": 0}, {"session_epoch": 9}])
def test_a_fetch_out_of_turn_is_refused(wrong: dict[str, int]) -> None:
    line = Line()
    with pytest.raises(KafkaError):
        line.stream.receive(replace(line.next_fetch(), **wrong), line.bench.now)


@pytest.mark.parametrize(
    "data", [b"", b"\x00", b"\x00\x00\x00\x09\x90", b"\x00\x00\x00\x01\xc1", b"\x91\xc0"]
)
def test_malformed_bytes_are_refused(data: bytes) -> None:
    for decode in (decode_fetch, decode_reply):
        with pytest.raises(KafkaError) as caught:
            decode(memoryview(data))
        assert caught.value.code is ErrorCode.INVALID_REQUEST


def line_with_epochs_in_a_gap(*, has_level: bool) -> Line:
    """The leader's epochs 0, 1 and 2 begin at 0, 3 and 6. A release before 0.6.0 has left offsets 0 and 9."""
    line = Line(cleanup_policy="compact")
    bench = line.bench
    log = line.bench.partition(LEADER).log
    for epoch in (0, 0, 0, 1, 1, 1, 2, 2, 2, 2):
        log.append_as_leader(build_batch([(1, b"k", b"v")]), epoch, 1)
    kept = b"".join(log.read(offset, 1, up_to=10).bytes() for offset in (0, 9))
    log._content.segments.active.file.truncate(0)
    log._content.segments.active.file.write_at(0, kept)
    log.sync()
    bench.brokers[LEADER].host.storage.remove(log._content.segments.active.entries.path)
    for _ in range(2):  # raises the leader epoch past 2
        bench.fence(FOLLOWER)
        bench.restart(LEADER, clean=True)
    bench.restart(FOLLOWER)
    log = bench.partition(LEADER).log
    log.config = replace(log.config, keeps_manifest=has_level)
    line.fetcher = bench.brokers[FOLLOWER].replicas.fetchers[LEADER]
    line.stream = ReplyStream(bench.brokers[LEADER].sessions, bench.brokers[LEADER].replicas.up_to_date)
    line.fetches.clear()
    line.replies.clear()
    line.fetch()
    return line


def test_a_follower_keeps_the_leaders_epoch_starts_in_a_gap() -> None:
    line = line_with_epochs_in_a_gap(has_level=True)
    line.round_trip(2)
    line.bench.restart(FOLLOWER)
    assert line.copied == [0, 9]
    assert line.bench.partition(FOLLOWER).log.epoch_starts(0, 10, 10) == [(0, 0), (1, 3), (2, 6)]


def test_a_cluster_below_their_level_sends_no_epoch_starts() -> None:
    line = line_with_epochs_in_a_gap(has_level=False)
    line.serve()
    entries = [entry for reply in line.replies for entry in decode_reply(memoryview(reply))[0].partitions]
    assert [entry.epoch_starts for entry in entries] == [()]


def test_a_congested_leader_collects_records_for_fewer_replies() -> None:
    line = Line()
    line.bench.produce(LEADER)
    line.round_trip()
    line.serve()
    line.bench.produce(LEADER)
    assert line.stream.next_reply(line.bench.now, is_congested=True) is None
    assert line.bench.now < line.stream.wake_at <= line.bench.now + CONGESTED_SPACING
    assert line.stream.next_reply(line.stream.wake_at, is_congested=True) is not None


def test_a_backlog_does_not_queue_in_front_of_the_tail() -> None:
    line = Line(2)
    bench = line.bench
    behind = line.bench.partition(LEADER, 1)
    for _ in range(6):
        bench.produce(LEADER, bytes(600_000), index=1)
    behind.high_watermark = behind.log.end_offset  # as if the follower were out of sync
    bench.now += SPACING
    assert len(line.reply()) == 2, "the first batch counts as the tail, and one reply of backlog follows"
    bench.produce(LEADER)
    bench.now += SPACING
    assert [entry.partition for reply in line.reply() for entry in reply.partitions if entry.size] == [0]
    line.round_trip(8)
    assert bench.partition(FOLLOWER, 1).log.end_offset == 6


@pytest.mark.parametrize(("delay", "transfer", "most"), [(0.1, 0.01, 30), (0.001, 0.05, 3)])
def test_the_window_of_a_backlog_fits_its_line(delay: float, transfer: float, most: int) -> None:
    window = BacklogWindow()
    arrivals = deque[float]()
    now = 0.0
    free_at = 0.0
    for number in range(200):
        while not window.is_full:
            free_at = max(free_at, now) + transfer
            window.note_sent(number + len(arrivals), now)
            arrivals.append(free_at + delay)
        assert len(arrivals) <= most
        now = arrivals.popleft()
        window.note_applied(number, now)
    assert now < 1.25 * 200 * transfer + 5 * delay


def resting_line() -> tuple[Line, list[str]]:
    """A line with one record whose follower asks for the long wait, and the wake-ups of its session."""
    line = Line()
    wakes = []
    line.wait = RESTING_WAIT
    line.produce()
    for _ in range(3):
        line.round_trip()
        line.serve()
        line.bench.now += WAIT
        line.reply()
    assert line.stream.session is not None
    line.stream.session.wake = lambda: wakes.append("woken")
    return line, wakes


def test_a_resting_follower_has_the_high_watermark_and_gets_no_reply_until_its_wait_ends() -> None:
    line, _ = resting_line()
    assert line.bench.partition(FOLLOWER).high_watermark == line.committed == 1
    line.bench.now += RESTING_WAIT / 2
    assert not line.replies
    assert not line.reply()
    line.bench.now += RESTING_WAIT / 2
    assert [reply.partitions for reply in line.reply()] == [()]


def test_a_resting_follower_gets_records_at_once() -> None:
    line, wakes = resting_line()
    line.produce()
    assert wakes
    line.apply()
    assert line.copied == [0, 1]


def test_a_resting_follower_gets_a_new_log_start_at_once() -> None:
    line, wakes = resting_line()
    delete_records(line.bench.partition(LEADER), 1)
    assert wakes
    assert [each.log_start for reply in line.reply() for each in reply.partitions] == [1]
