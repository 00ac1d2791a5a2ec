"""The timetable delivers each delayed record once, in order and on time, with any capacity."""

import random

import pytest

from kraft.sdk.flows.timetable import Timetable

Log = list[tuple[bytes, int | None]]
"""The name and due time of each record; None is a tombstone."""


def read(table: Timetable, log: Log, start: int) -> int:
    for offset, (name, due) in enumerate(log[start:], start):
        if due is None:
            table.remove(name)
        else:
            table.add(name, offset, due, 1, name)
    return len(log)


def test_only_the_earliest_records_that_fit_are_held() -> None:
    table = Timetable(2)
    read(table, [(b"c", 30), (b"a", 10), (b"d", 40), (b"b", 20)], 0)
    assert (table.next_due, table.take(9, limit=9)) == (10, [])
    assert table.take(99, limit=9) == [b"a", b"b"]
    assert table.needs_pass


@pytest.mark.parametrize("capacity", [0, 3, 1000])
def test_due_records_leave_once_and_in_order_through_passes_and_restarts(capacity: int) -> None:
    for chance in map(random.Random, range(10)):
        table = Timetable(capacity)
        position = 0
        log = []
        waiting = {}
        for now in range(30):
            for _ in range(chance.randrange(4)):
                name = b"%d" % len(log)
                waiting[name] = now + chance.randrange(-5, 12)
                log.append((name, waiting[name]))
            if chance.random() < 0.1:
                table = Timetable(capacity)
                position = 0
            position = read(table, log, position)
            delivered = []
            while table.needs_pass or table.next_due <= now:
                if table.needs_pass:
                    table.begin_pass()
                    position = read(table, log, 0)
                taken = table.take(now, limit=2)
                delivered += taken
                log += [(name, None) for name in taken]
            assert delivered == sorted((name for name in waiting if waiting[name] <= now), key=waiting.get)
            waiting = {name: due for name, due in waiting.items() if due > now}


def test_a_take_ends_with_the_record_that_reaches_the_byte_limit() -> None:
    table = Timetable(1000)
    for offset, size in enumerate([500, 60, 60, 60]):
        table.add(bytes([offset]), offset, 0, size, offset)
    assert [table.take(0, limit=9, most_bytes=100) for _ in range(4)] == [[0], [1, 2], [3], []]
