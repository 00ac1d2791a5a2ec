"""Logs the joins, leaves, expiries and rebalances of groups, at a bounded rate."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Iterable
from typing import Final, assert_never

from coordinator.group.happenings import (
    Departure,
    Expiry,
    GroupAssigned,
    GroupConverted,
    Happening,
    JoinReason,
    MemberHappening,
    RebalanceBegan,
)
from kraft.process.clock import Clock
from kraft.process.events import Events

PERIOD: Final = 10.0
"""Seconds to which the limits apply."""
LINES_OF_A_KIND: Final = 10
"""Limit of one group's lines of one event. A flood of joins therefore hides no expiry."""
LINES_OF_ALL_GROUPS: Final = 500
LONGEST_TEXT: Final = 300
"""Characters that are kept of a text. Clients choose ids and reasons."""

_ANY_GROUP: Final = "*"


class GroupLog:
    """The log of all groups of a broker. Lines beyond the limits are counted when their period ends."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._events = Events("groups")
        self._period_ends = -PERIOD
        self._total = 0
        self._written: Counter[tuple[str, type]] = Counter()
        self._omitted: Counter[str] = Counter()
        self._summary: asyncio.TimerHandle | None = None

    def write(self, happenings: Iterable[Happening]) -> None:
        """Log the happenings of one decision."""
        now = self._clock.monotonic()
        if now >= self._period_ends:
            self._summarise()
            self._period_ends, self._total = now + PERIOD, 0
            self._written.clear()
        for each in happenings:
            kind = each.group_id, type(each.reason if isinstance(each, MemberHappening) else each)
            if self._written[kind] >= LINES_OF_A_KIND:
                self._omitted[each.group_id] += 1
            elif self._total >= LINES_OF_ALL_GROUPS:
                self._omitted[_ANY_GROUP] += 1
            else:
                self._written[kind] += 1
                self._total += 1
                self._line(each)
        if self._omitted and self._summary is None:
            self._summary = asyncio.get_running_loop().call_later(self._period_ends - now, self._summarise)

    def _summarise(self) -> None:
        if self._summary is not None:
            self._summary.cancel()
            self._summary = None
        for group_id, lines in self._omitted.items():
            self._events.info("group.lines.omitted", group=group_id[:LONGEST_TEXT], lines=lines)
        self._omitted.clear()

    def _line(self, happening: Happening) -> None:
        events = self._events.bind(group=happening.group_id[:LONGEST_TEXT])
        match happening:
            case MemberHappening():
                _member_line(events, happening)
            case RebalanceBegan(_, protocol, epoch, reason):
                events.info("group.rebalancing", protocol=protocol, epoch=epoch, reason=reason[:LONGEST_TEXT])
            case GroupAssigned(_, protocol, epoch, members, assignor):
                name = assignor[:LONGEST_TEXT]
                events.info("group.assigned", protocol=protocol, epoch=epoch, members=members, assignor=name)
            case GroupConverted(_, protocol):
                events.info("group.converted", protocol=protocol)
            case _:
                assert_never(happening)


def _member_line(events: Events, happening: MemberHappening) -> None:
    texts = {
        "member": happening.member_id,
        "instance": happening.instance_id,
        "client": happening.client_id,
        "host": happening.client_host.removeprefix("/"),
        "client_reason": happening.client_reason,
    }
    events = events.bind(**{name: text[:LONGEST_TEXT] for name, text in texts.items() if text})
    match happening.reason:
        case JoinReason():
            events.info("member.joined", reason=happening.reason.value)
        case Departure():
            events.info("member.left", reason=happening.reason.value)
        case Expiry():
            events.info("member.expired", reason=happening.reason.value)
        case _:
            assert_never(happening.reason)
