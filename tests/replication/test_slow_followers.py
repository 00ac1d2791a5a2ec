"""A leader sends each record about once, however slowly its follower writes."""

from collections.abc import Callable

import pytest

from logstore.log import Busy
from replication.fetches import streams
from replication.fetches.fetch_messages import FetchMode, decode_reply
from replication.fetches.fetcher import BATCHES_PER_STEP
from tests.replication.test_streams import FOLLOWER, LEADER, Line
from tests.served_logs import finish_changes, serve


def line_with_backlog(monkeypatch: pytest.MonkeyPatch, replies: int, batches_per_reply: int) -> Line:
    """As in a broker, ten replies fit the window, and a thread writes a quarter of a reply or more."""
    line = Line()
    for _ in range(replies * batches_per_reply):
        line.bench.produce(LEADER, b"a value")
    reply_bytes = line.bench.partition(LEADER).log.size // replies
    monkeypatch.setattr(streams, "REPLY_BYTES", reply_bytes)
    line.limits = (10 * reply_bytes, reply_bytes)
    serve(line.bench.partition(FOLLOWER).log, reply_bytes // 4)
    line.fetch()
    return line


def catch_up(line: Line, is_slow: Callable[[int], bool]) -> float:
    """Return the bytes sent per byte of the log. A slow write outlasts all replies in flight."""
    leader = line.bench.partition(LEADER)
    follower = line.bench.partition(FOLLOWER)
    sent = 0
    writes = 0

    def finish_write() -> None:
        finish_changes(follower.log)
        line.bench.brokers[FOLLOWER].replicas.resume_after_change(follower)

    while follower.log.end_offset < leader.log.end_offset:
        line.serve()
        assert line.replies
        while line.replies:
            reply, records = decode_reply(memoryview(line.replies.popleft()))
            sent += len(records)
            for step in line.fetcher.apply_steps(reply, records, line.bench.now):
                if isinstance(step, Busy):
                    writes += 1
                    if not is_slow(writes):
                        finish_write()
            line.fetch()
        if follower.log.busy() is not None:
            finish_write()
            line.fetch()
    assert line.bench.log_of(FOLLOWER) == line.bench.log_of(LEADER)
    return sent / leader.log.size


@pytest.mark.parametrize(("period", "limit"), [(1, 1.05), (2, 1.05), (7, 1.3), (19, 1.3), (45, 1.3)])
def test_slow_writes_cost_little_traffic(monkeypatch: pytest.MonkeyPatch, period: int, limit: float) -> None:
    line = line_with_backlog(monkeypatch, replies=300, batches_per_reply=1)
    assert catch_up(line, lambda write: write % period == 0) <= limit


def test_a_reply_of_several_steps_is_not_sent_again_for_each_step(monkeypatch: pytest.MonkeyPatch) -> None:
    line = line_with_backlog(monkeypatch, replies=5, batches_per_reply=3 * BATCHES_PER_STEP)
    assert catch_up(line, lambda _: True) < 2  # the first window has the whole log


def test_a_follower_streams_again_after_one_slow_write(monkeypatch: pytest.MonkeyPatch) -> None:
    line = line_with_backlog(monkeypatch, replies=60, batches_per_reply=1)
    catch_up(line, lambda write: write == 1)
    line.fetcher.follow(line.bench.partition(FOLLOWER))
    assert [asked.mode for asked in line.next_fetch().changed] == [FetchMode.GO_ON]
