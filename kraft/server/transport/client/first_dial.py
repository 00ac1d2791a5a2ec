"""Spreads the first handshakes of many links over time."""

import asyncio
from typing import Final

LONGEST_TURN: Final = 2.0
"""Seconds after which a dial lets the next one begin, so that silent peers do not hold up the others."""


class FirstDial:
    """The first attempt of a link that opens on demand. It waits for one of `turns`, which links share.

    Hundreds of handshakes at once would all be slow, time out together, and begin again.
    """

    def __init__(self, turns: asyncio.Semaphore) -> None:
        self.ended = asyncio.Event()
        self._turns = turns
        self._turn: asyncio.TimerHandle | None = None

    async def take_turn(self) -> None:
        """Return when the dial may begin."""
        await self._turns.acquire()
        self._turn = asyncio.get_running_loop().call_later(LONGEST_TURN, self._end_turn)

    def end(self) -> None:
        """Note that the attempt has succeeded or failed, or that the link was closed."""
        self._end_turn()
        self.ended.set()

    def _end_turn(self) -> None:
        if self._turn is not None:
            self._turn.cancel()
            self._turn = None
            self._turns.release()
