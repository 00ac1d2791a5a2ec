"""Runs `kraft top` under Textual's pilot, presses keys, and reads the screen."""

import asyncio
import contextlib
import re
from collections.abc import AsyncIterator

from textual import events
from textual.pilot import Pilot

from cli.frame.connection import ConnectionOptions
from cli.frame.invocation import Invocation
from cli.top.app import TopApp
from cli.top.navigation import TopNavigator
from tests.admin.frame.screen import seated
from tests.waiting import PATIENCE, until


class Seat:
    def __init__(self, pilot: Pilot, session: Invocation) -> None:
        self.pilot = pilot
        self.app = pilot.app
        self.terminal = session.terminal

    @property
    def screen(self) -> str:
        return "\n".join(each.text for each in self.app.canvas.lines)

    async def press(self, *keys: str) -> None:
        """Send all keys at once, as a slow ssh connection does, and wait until they have been handled."""
        for key in keys:
            self.app.post_message(events.Key(key, key if len(key) == 1 else None))
        handled = asyncio.get_running_loop().create_future()
        self.app.call_later(handled.set_result, None)
        await asyncio.wait([handled, self.app.navigator.end], return_when=asyncio.FIRST_COMPLETED)

    async def enter(self, text: str) -> None:
        await self.press(*text, "enter")

    async def sees(self, *patterns: str) -> None:
        """Wait until the screen matches all regular expressions."""

        def screen() -> str:
            end = self.app.navigator.end
            assert not end.done(), end.result()
            return self.screen

        await until(screen, lambda shown: all(re.search(pattern, shown) for pattern in patterns))


@contextlib.asynccontextmanager
async def top(
    cluster: str, *view: str, size: tuple[int, int] = (80, 24), timeout: float = PATIENCE
) -> AsyncIterator[Seat]:
    """`cluster` is an address or a context."""
    address, context = (cluster, None) if ":" in cluster else (None, cluster)
    session = Invocation(seated(), ConnectionOptions(address, context, timeout=timeout))
    async with session.resources, contextlib.aclosing(TopNavigator(session)) as navigator:
        await session.connect()
        navigator.start(view or ["cluster"])
        async with TopApp(navigator).run_test(size=size) as pilot:
            yield Seat(pilot, session)
    navigator.end.result()
