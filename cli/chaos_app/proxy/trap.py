"""Holds the requests that a fault aims at."""

import asyncio
from collections.abc import AsyncIterator, Callable

from cli.chaos_app.proxy.exchange import Exchange
from cli.chaos_app.traffic import Commit, Write

Aim = Callable[[Write | Commit], bool]


class Trap:
    """Catches each request that fits the aim, and calls `on_catch`. `close` releases them all."""

    def __init__(self, aim: Aim, on_catch: Callable[[], None]) -> None:
        self._aim = aim
        self._on_catch = on_catch
        self._caught: list[Exchange] = []
        self._unseen: asyncio.Queue[Exchange] = asyncio.Queue()
        self._is_open = True

    def offer(self, exchange: Exchange) -> None:
        """Catch the exchange, or release it at once."""
        if self._is_open and self._aim(exchange.meaning):
            self._caught.append(exchange)
            self._unseen.put_nowait(exchange)
            self._on_catch()
        else:
            exchange.release()

    async def catch(self) -> Exchange:
        """Wait for the next request."""
        return await self._unseen.get()

    async def catch_for(self, seconds: float) -> AsyncIterator[Exchange]:
        """Yield the next request, and all others that come within this time after it."""
        first = await self.catch()
        deadline = asyncio.get_running_loop().time() + seconds
        yield first
        while True:
            try:
                async with asyncio.timeout_at(deadline):
                    exchange = await self.catch()
            except TimeoutError:
                return
            yield exchange

    def describe_all(self, outcome: str) -> None:
        """Say in the timeline what has become of all caught requests."""
        for exchange in self._caught:
            exchange.describe(outcome)

    def stop_catching(self) -> None:
        """Let further requests pass, and keep the caught ones."""
        self._is_open = False

    def close(self) -> None:
        """Catch no further request, and release the caught ones."""
        self.stop_catching()
        for exchange in self._caught:
            exchange.release()
