"""Compares the clock of a starting node with two witnesses: the node's last write, and the other nodes.

A clock that is years ahead would let a leader delete all records as expired, and its followers would follow.
Each HTTP response has its sender's date, so the check works with any release and needs no valid certificate.
A clock that jumps ahead under a running node is checked likewise, with the monotonic clock as first witness.
Silence ends no doubt: a node that has ceased to answer counts with its last answer.
"""

import asyncio
import contextlib
from collections.abc import Callable, Collection, Iterable
from email.utils import parsedate_to_datetime
from pathlib import Path
from typing import Final

import aiohttp
from yarl import URL

from kraft.process.clock import Clock
from kraft.process.events import Events
from kraft.server.config import Address
from kraft.server.system.expiry_clock import MAX_STEP_MS, ExpiryClock
from kraft.server.transport.client.names import SharedLookupResolver
from logstore.checkpoints import HIGH_WATERMARKS

DAY_MS: Final = 86_400_000
TOLERANCE_MS: Final = DAY_MS
"""A hardware clock in local time is off by less."""
SETTLING: Final = 600.0
"""Seconds that NTP gets after a start. Offsets and tokens do not expire earlier either, by default."""
ANSWER_TIMEOUT: Final = 1.0
RETRY_INTERVAL: Final = 2.0
JUMP_INTERVAL: Final = 10.0
"""Seconds between two looks for a jump. `ExpiryClock` disregards a jump at once."""
MAX_ASKED: Final = 16


def last_write_ms(log_dirs: Iterable[str]) -> int | None:
    """The date at which a broker last stored its high watermarks, as it does when it stops."""
    dates = []
    for log_dir in log_dirs:
        with contextlib.suppress(OSError):
            dates.append(Path(log_dir, HIGH_WATERMARKS).stat().st_mtime_ns // 1_000_000)
    return max(dates, default=None)


def contradicting_lead(
    leads: Collection[int], *, by_majority: bool, tolerance_ms: int = TOLERANCE_MS
) -> int | None:
    """The milliseconds by which this clock is ahead of half of the nodes, or of most. Negative if behind.

    `leads` has this clock's lead over each other node that answers. This node counts too.
    """
    for sign in (1, -1):
        far = [lead for lead in leads if sign * lead > tolerance_ms]
        if 2 * len(far) >= len(leads) + 1 + by_majority:
            return min(far, key=abs)
    return None


class ClockCheck:
    """The check of one start. `expiry` stands while a witness finds the clock ahead."""

    def __init__(self, others: Collection[Address], written_ms: int | None, clock: Clock) -> None:
        self.expiry = ExpiryClock(clock)
        self._others = sorted(others)[:MAX_ASKED]
        self._written_ms = written_ms
        self._clock = clock
        self._settled_at = clock.monotonic() + SETTLING
        self._is_contradicted = False
        self._answers: dict[Address, int] = {}
        self._events = Events("node")

    async def wait_while_outvoted(self) -> None:
        """Wait while most nodes contradict the clock, unless the last write vouches for the clock.

        So nodes with wrong clocks cannot keep a good node from restarting.
        """
        leads: list[int] = []
        is_logged = False
        while self._written_ms is None or abs(self._clock.wall_ms() - self._written_ms) > TOLERANCE_MS:
            self._answers.clear()  # a node that is off keeps no other node from starting
            leads = await self._leads(self._others, self._answers)
            if (lead := contradicting_lead(leads, by_majority=True)) is None:
                break
            if not is_logged:
                self._events.error(
                    "node.waits_for_clock",
                    reason=_distance(lead, "most other nodes"),
                    advice=(
                        "Correct the wrong clock, for example with NTP. The node then starts automatically."
                    ),
                )
            leads = []
            is_logged = True
            await asyncio.sleep(RETRY_INTERVAL)
        self._settled_at = self._clock.monotonic() + SETTLING
        self.expiry.accept(self.expiry.jump_ms())
        self._judge(leads)

    async def run(self) -> None:
        """Go on until no doubt is left. After a power loss, the other nodes may answer only later."""
        while True:
            leads = await self._leads(self._others, self._answers)
            self._judge(leads)
            if self.expiry.limit_ms is None and (leads or not self._others or self._is_settled):
                return
            await asyncio.sleep(RETRY_INTERVAL)

    async def follow_jumps(self, members: Callable[[], Collection[Address]]) -> None:
        """Accept a jump that has lasted SETTLING seconds, unless half of the nodes have kept the old date.

        `members` returns the other machines of the cluster, of which one must answer. Runs until cancelled.
        """
        known_ms = 0
        settled_at = 0.0
        answers: dict[Address, int] = {}
        while True:
            await asyncio.sleep(JUMP_INTERVAL)
            jump_ms = self.expiry.jump_ms()
            now = self._clock.monotonic()
            if jump_ms > known_ms + MAX_STEP_MS:
                known_ms = jump_ms
                settled_at = now + SETTLING
                answers = {}
                reason = (
                    f"this machine's clock is {jump_ms / 1000:,.0f} s ahead of the date that the node trusts"
                )
                self._events.warning("node.clock_ahead", reason=reason)
            elif not jump_ms:
                known_ms = 0
            elif now >= settled_at:
                asked = sorted(members())[:MAX_ASKED]
                leads = await self._leads(asked, answers)
                if asked and not leads:
                    continue
                if (contradicting_lead(leads, by_majority=False, tolerance_ms=jump_ms // 2) or 0) <= 0:
                    self.expiry.accept(jump_ms)
                    known_ms = 0
                else:
                    self._disregard_small_lead(leads)

    def _disregard_small_lead(self, leads: Collection[int]) -> None:
        """Follow the other nodes' date without a hold: a cluster without NTP must go on compacting."""
        lead = contradicting_lead(leads, by_majority=False, tolerance_ms=MAX_STEP_MS) or 0
        if 0 < lead <= TOLERANCE_MS:
            self.expiry.disregard(lead)

    @property
    def _is_settled(self) -> bool:
        return self._clock.monotonic() >= self._settled_at

    def _judge(self, leads: Collection[int]) -> None:
        """Hold or release the expiry. Nodes that agree end no doubt: a power loss can reset all clocks."""
        now_ms = self._clock.wall_ms()
        was_held = self.expiry.limit_ms is not None
        of_nodes = contradicting_lead(leads, by_majority=False) or 0
        of_disk = 0 if self._written_ms is None or self._is_settled else now_ms - self._written_ms
        lead = max(of_nodes, of_disk)
        self.expiry.limit_ms = now_ms - lead if lead > TOLERANCE_MS else None
        if of_nodes > 0 and not self._is_contradicted:
            self._events.warning(
                "node.clock_disputed",
                reason=_distance(of_nodes, "other nodes"),
                advice="Correct the wrong clock. Until then, retention follows the earlier date.",
            )
        elif lead > TOLERANCE_MS and not was_held:
            self._events.info("node.expiry_held", reason=_distance(lead, "the node's last write"))
        self._is_contradicted = of_nodes > 0
        self._disregard_small_lead(leads)

    async def _leads(self, others: Collection[Address], answers: dict[Address, int]) -> list[int]:
        """This clock's lead over each node. `answers` keeps their last dates, less the monotonic time."""
        if not others:
            return []
        connector = aiohttp.TCPConnector(resolver=SharedLookupResolver(), force_close=True)
        timeout = aiohttp.ClientTimeout(ANSWER_TIMEOUT)
        async with aiohttp.ClientSession(connector=connector, timeout=timeout) as http:
            dates = await asyncio.gather(*(_date_ms(http, address) for address in others))
        steady_ms = round(self._clock.monotonic() * 1000)
        answers |= {
            address: date - steady_ms for address, date in zip(others, dates, strict=True) if date is not None
        }
        return [
            self._clock.wall_ms() - steady_ms - answers[address] for address in others if address in answers
        ]


async def _date_ms(http: aiohttp.ClientSession, address: Address) -> int | None:
    try:
        url = URL.build(scheme="http", host=address.host, port=address.port, path="/health")
        async with http.head(url) as response:
            return int(parsedate_to_datetime(response.headers["Date"]).timestamp() * 1000)
    except aiohttp.ClientError, OSError, ValueError, KeyError, OverflowError:
        return None


def _distance(lead_ms: int, witness: str) -> str:
    direction = "ahead of" if lead_ms > 0 else "behind"
    return f"this machine's clock is {abs(lead_ms) / DAY_MS:,.0f} days {direction} {witness}"
