"""Logs the joins, leaves, expiries and rebalances of groups, at a bounded rate."""

import asyncio
from collections import Counter
from collections.abc import Iterable
from typing import Final, assert_never

from coordinator.group.events import (
    Departure,
    Expiry,
    GroupAssigned,
    GroupConverted,
    GroupEvent,
    GroupTooLarge,
    JoinReason,
    MemberEvent,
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

_TOO_LARGE_REMEDY: Final = (
    "raise max.message.bytes of the topic __consumer_offsets, use group.protocol=consumer, or split the group"
)
_ANY_GROUP: Final = "*"


class GroupLog:
    """The log of all groups of a broker. Lines beyond the limits are counted when their period ends."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._log = Events("groups")
        self._period_ends = -PERIOD
        self._total = 0
        self._written: Counter[tuple[str, type]] = Counter()
        self._omitted: Counter[str] = Counter()
        self._summary: asyncio.TimerHandle | None = None

    def write(self, events: Iterable[GroupEvent]) -> None:
        """Log the events of one decision."""
        now = self._clock.monotonic()
        if now >= self._period_ends:
            self._summarise()
            self._period_ends = now + PERIOD
            self._total = 0
            self._written.clear()
        for event in events:
            kind = event.group_id, type(event.reason if isinstance(event, MemberEvent) else event)
            if self._written[kind] >= LINES_OF_A_KIND:
                self._omitted[event.group_id] += 1
            elif self._total >= LINES_OF_ALL_GROUPS:
                self._omitted[_ANY_GROUP] += 1
            else:
                self._written[kind] += 1
                self._total += 1
                self._line(event)
        if self._omitted and self._summary is None:
            self._summary = asyncio.get_running_loop().call_later(self._period_ends - now, self._summarise)

    def _summarise(self) -> None:
        if self._summary is not None:
            self._summary.cancel()
            self._summary = None
        for group_id, lines in self._omitted.items():
            self._log.info("group.lines.omitted", group=group_id[:LONGEST_TEXT], lines=lines)
        self._omitted.clear()

    def _line(self, event: GroupEvent) -> None:
        log = self._log.bind(group=event.group_id[:LONGEST_TEXT])
        match event:
            case MemberEvent():
                _member_line(log, event)
            case RebalanceBegan(_, protocol, epoch, reason):
                log.info("group.rebalancing", protocol=protocol, epoch=epoch, reason=reason[:LONGEST_TEXT])
            case GroupAssigned(_, protocol, epoch, members, assignor):
                name = assignor[:LONGEST_TEXT]
                log.info("group.assigned", protocol=protocol, epoch=epoch, members=members, assignor=name)
            case GroupConverted(_, protocol):
                log.info("group.converted", protocol=protocol)
            case GroupTooLarge(_, members, size, limit):
                log.warning(
                    "group.too_large", members=members, bytes=size, limit=limit, remedy=_TOO_LARGE_REMEDY
                )
            case _:
                assert_never(event)


def _member_line(log: Events, event: MemberEvent) -> None:
    texts = {
        "member": event.member_id,
        "instance": event.instance_id,
        "client": event.client_id,
        "host": event.client_host.removeprefix("/"),
        "client_reason": event.client_reason,
    }
    log = log.bind(**{name: text[:LONGEST_TEXT] for name, text in texts.items() if text})
    match event.reason:
        case JoinReason():
            log.info("member.joined", reason=event.reason.value)
        case Departure():
            log.info("member.left", reason=event.reason.value)
        case Expiry():
            log.info("member.expired", reason=event.reason.value)
        case _:
            assert_never(event.reason)
