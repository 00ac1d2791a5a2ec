"""Tells a new leader when no further claim can come, so that its grace ends early.

The group's coordinator names the *claimers*: the members that subscribe to the topic, and know claims. Each
claimer *reports* in a fetch that it has nothing left to claim in the partition.
"""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Iterable
from contextlib import suppress
from typing import Final

from kraft.server.backoff import Backoff

FIRST_PAUSE: Final = 0.05
LONGEST_PAUSE: Final = 0.5
"""Seconds between two questions to the coordinator, which may be moving. A claimer may leave meanwhile."""


class RollCall:
    """The claimers that one share partition awaits. `on_complete` is called when none is left.

    `find_claimers` returns None while the coordinator does not answer. `reported` lists the members whose
    share sessions have reported.
    """

    def __init__(
        self,
        find_claimers: Callable[[], Awaitable[Collection[str] | None]],
        reported: Callable[[], Iterable[str]],
        on_complete: Callable[[], None],
    ) -> None:
        self._find_claimers = find_claimers
        self._reported = reported
        self._on_complete = on_complete
        self._awaited: set[str] | None = None

    async def run(self, seconds: float) -> None:
        """Follow the group's members, for at most `seconds`. A member that joins later is not awaited."""
        backoff = Backoff(FIRST_PAUSE, LONGEST_PAUSE)
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                while self._awaited is None or self._awaited:
                    if (claimers := await self._find_claimers()) is not None:
                        awaited = set(claimers).difference(self._reported())
                        self._keep(awaited if self._awaited is None else awaited & self._awaited)
                    await asyncio.sleep(backoff.next())

    def note_report(self, member: str) -> None:
        """Await this member no longer."""
        if self._awaited:
            self._keep(self._awaited - {member})

    def _keep(self, awaited: set[str]) -> None:
        self._awaited = awaited
        if not awaited:
            self._on_complete()
