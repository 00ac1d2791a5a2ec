"""Wakes a single waiting task, at a fraction of the cost of an event with a timeout."""

import asyncio


class Bell:
    """`ring` ends the current wait, or else the next wait. Only one task may wait at a time."""

    __slots__ = ("_rung", "_waiter")

    def __init__(self) -> None:
        self._rung = False
        self._waiter: asyncio.Future[None] | None = None

    def ring(self) -> None:
        """Wake the waiting task."""
        self._rung = True
        if self._waiter is not None and not self._waiter.done():
            self._waiter.set_result(None)

    async def wait(self, until: float) -> bool:
        """Wait for a ring until loop time `until`; return False on timeout."""
        loop = asyncio.get_running_loop()
        if not self._rung and loop.time() < until:
            waiter = loop.create_future()
            self._waiter = waiter
            timer = loop.call_at(until, _wake, waiter)
            try:
                await waiter
            finally:
                timer.cancel()
                self._waiter = None
        rung = self._rung
        self._rung = False
        return rung


def _wake(waiter: asyncio.Future[None]) -> None:
    if not waiter.done():
        waiter.set_result(None)
