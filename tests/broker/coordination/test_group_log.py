"""The log lines of groups, and their limits."""

import asyncio
import logging
from collections import Counter
from typing import Any

import pytest

from coordinator.group.events import Expiry, JoinReason, MemberEvent
from kraft.server.broker.groups.group_log import (
    LINES_OF_A_KIND,
    LINES_OF_ALL_GROUPS,
    LONGEST_TEXT,
    PERIOD,
    GroupLog,
)


@pytest.fixture
def log(clock: Any, caplog: pytest.LogCaptureFixture) -> GroupLog:
    caplog.set_level(logging.INFO, "kraft.groups")
    return GroupLog(clock)


def joins(count: int, group_id: str = "g") -> list[MemberEvent]:
    return [MemberEvent(group_id, JoinReason.NEW, f"m{number}") for number in range(count)]


def omitted(caplog: Any) -> list[dict[str, Any]]:
    return [each.kraft_fields for each in caplog.records if each.message == "group.lines.omitted"]


async def test_a_flood_of_joins_hides_no_expiry_and_no_other_group(
    log: GroupLog, clock: Any, caplog: Any
) -> None:
    log.write([*joins(1000), MemberEvent("g", Expiry.HEARTBEAT, "late"), *joins(1, "other")])
    assert Counter(caplog.messages) == {"member.joined": LINES_OF_A_KIND + 1, "member.expired": 1}
    clock.advance(PERIOD)
    log.write(joins(1))
    assert omitted(caplog) == [{"group": "g", "lines": 1000 - LINES_OF_A_KIND}]
    assert caplog.messages[-1] == "member.joined"


async def test_omitted_lines_are_counted_though_nothing_else_happens(
    log: GroupLog, clock: Any, caplog: Any
) -> None:
    log.write(joins(1))
    clock.advance(PERIOD - 0.001)
    for number in range(LINES_OF_ALL_GROUPS + 6):
        log.write(joins(1, f"g{number}"))
    assert len(caplog.records) == LINES_OF_ALL_GROUPS
    period_over = asyncio.Event()
    asyncio.get_running_loop().call_later(0.002, period_over.set)  # timers run in their order
    await period_over.wait()
    assert omitted(caplog) == [{"group": "*", "lines": 7}]


async def test_the_texts_of_clients_are_cut(log: GroupLog, caplog: Any) -> None:
    long = "x" * 30_000
    log.write([MemberEvent(long, JoinReason.NEW, long, long, long, "/::1", long)])
    (record,) = caplog.records
    assert max(map(len, record.kraft_fields.values())) == LONGEST_TEXT
