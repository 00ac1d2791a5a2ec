"""The order of each key, and the offsets that concurrent handling may commit."""

import random

from kraft.client.consuming.offset_lookup import TopicPartition
from kraft.sdk.flows.key_queues import KeyedJob, KeyQueues

FIRST = TopicPartition("t", 0)
SECOND = TopicPartition("t", 1)


def queued(keys: str, capacity: int = 1000) -> KeyQueues:
    """Queue a record of one byte for each letter; a dash stands for a record without a key."""
    queues = KeyQueues(capacity)
    for offset, key in enumerate(keys):
        queues.add(KeyedJob(key, FIRST, offset, None if key == "-" else key.encode(), 1))
    return queues


def started(queues: KeyQueues, now: float = 0) -> list[KeyedJob]:
    return list(iter(lambda: queues.start(now), None))


def test_one_record_of_each_key_runs_and_records_without_a_key_are_independent() -> None:
    assert [job.offset for job in started(queued("aab--b"))] == [0, 2, 3, 4]


def test_a_retry_holds_back_its_key_and_the_offset() -> None:
    queues = queued("aab")
    a, b = started(queues)
    queues.retry(a, at=5)
    assert queues.finish(b, "dead letter") == (0, [])
    assert started(queues, 4.9) == []
    assert started(queues, 5) == [a]
    assert queues.finish(a) == (1, [])
    assert queues.finish(queues.start(5)) == (3, ["dead letter"])


def test_winding_down_fills_the_gaps_and_starts_nothing_newer() -> None:
    queues = queued("aabac")
    a = queues.start(0)
    b = queues.start(0)
    queues.wind_down([FIRST, SECOND])
    queues.finish(a)
    queues.finish(b)
    assert FIRST in queues
    (gap,) = started(queues)
    assert queues.finish(gap) == (3, [])
    assert FIRST not in queues
    assert started(queues) == []


def test_a_dropped_record_is_not_mistaken_for_the_same_offset_read_again() -> None:
    queues = queued("abc")
    a = queues.start(0)
    b = queues.start(0)
    queues.retry(b, at=1)
    assert not queues.follows(FIRST, 0)
    queues.drop([FIRST])
    queues.add(again := KeyedJob("a", FIRST, 0, b"a", 1))
    assert not queues.holds(a)
    assert started(queues, 2) == [again]


def test_a_full_partition_leaves_the_others_their_share_and_dead_letters_count() -> None:
    queues = queued("ab", capacity=4)
    assert not queues.full
    queues.add(KeyedJob("c", SECOND, 0, b"c", 1))
    a, b, _ = started(queues)
    queues.finish(b, "dead letter")
    assert queues.full == {FIRST}
    queues.finish(a)
    assert not queues.full


def test_in_any_order_of_events_keys_stay_ordered_and_offsets_pass_only_finished_records() -> None:
    for chance in map(random.Random, range(100)):
        keys = "".join(chance.choices("abc", k=20))
        queues = queued(keys)
        running = []
        unfinished = set(range(20))
        dead_letters = []
        while unfinished:
            running += started(queues)
            job = running.pop(chance.randrange(len(running)))
            assert job.offset == min(each for each in unfinished if keys[each] == job.record)
            if chance.random() < 0.3:
                queues.retry(job, at=0)
                continue
            unfinished.remove(job.offset)
            offset, passed = queues.finish(job, None if job.offset % 3 else job.offset)
            dead_letters += passed
            assert offset == min(unfinished, default=20)
            assert dead_letters == list(range(0, offset, 3))


def test_partitions_take_turns() -> None:
    queues = queued("-" * 100)
    queues.start(0)
    for offset in range(2):
        queues.add(KeyedJob("quiet", SECOND, offset, None, 1))
    assert [job.partition for job in started(queues)[:5]] == [FIRST, SECOND, FIRST, SECOND, FIRST]


def test_output_that_fills_the_share_lets_only_the_oldest_record_run() -> None:
    queues = queued("abcd", capacity=100)
    a = queues.start(0)
    b = queues.start(0)
    queues.retry(a, at=5)
    assert queues.finish(b, "large", 100) == (0, [])
    assert started(queues) == []
    assert started(queues, 5) == [a]
    assert queues.finish(a, "small", 1) == (2, ["small", "large"])
    assert [job.offset for job in started(queues)] == [2, 3]


def test_a_batch_keeps_its_records_through_a_retry_a_wind_down_and_a_halving() -> None:
    queues = queued("aaa")
    first = queues.start(0)
    assert len(queues.gather(first, 5)) == 3
    queues.add(KeyedJob("a", FIRST, 3, b"a", 1))
    queues.retry(first, at=0)
    assert len(queues.gather(queues.start(0), 5)) == 3
    queues.wind_down([FIRST])
    queues.halve(first)
    assert len(queues.gather(queues.start(0), 5)) == 1
    assert queues.finish(first) == (1, [])
    second = queues.start(0)
    assert (len(queues.gather(second, 5)), second.attempts) == (2, 3)
    assert queues.finish(second) == (3, [])
    assert FIRST not in queues
