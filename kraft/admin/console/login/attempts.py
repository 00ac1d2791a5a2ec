"""Slows down the guessing of passwords."""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable
from typing import Final

from kraft.admin.console.guard import MAX_REQUESTS, ApiError
from kraft.system.shielding import shielded

FAILURE_DELAY: Final = 1.0
MAX_WAITING: Final = 16
"""Attempts of one address, in progress or waiting."""


class LoginAttempts[T]:
    """Runs the attempts of an address one at a time. A refused attempt keeps its turn for FAILURE_DELAY."""

    def __init__(self) -> None:
        self._turns: dict[str, asyncio.Lock] = {}
        self._running: dict[asyncio.Task[T | ApiError], str] = {}

    async def run(self, address: str, attempt: Callable[[], Awaitable[T]]) -> T:
        """Await `attempt`, which may raise ApiError. A caller that leaves does not shorten the delay."""
        if len(self._running) >= MAX_REQUESTS or Counter(self._running.values())[address] >= MAX_WAITING:
            raise ApiError(429, "busy", "too many logins are waiting", "Try again later.")
        task = asyncio.create_task(self._in_turn(self._turns.setdefault(address, asyncio.Lock()), attempt))
        self._running[task] = address
        task.add_done_callback(self._forget)
        outcome = await shielded(task)
        if isinstance(outcome, ApiError):
            raise outcome
        return outcome

    async def _in_turn(self, turn: asyncio.Lock, attempt: Callable[[], Awaitable[T]]) -> T | ApiError:
        async with turn:
            try:
                return await attempt()
            except ApiError as error:
                await asyncio.sleep(FAILURE_DELAY)
                return error

    def _forget(self, task: asyncio.Task[T | ApiError]) -> None:
        address = self._running.pop(task)
        if address not in self._running.values():
            del self._turns[address]

    async def close(self) -> None:
        """Cancel all attempts."""
        for task in self._running:
            task.cancel()
        await asyncio.gather(*self._running, return_exceptions=True)
