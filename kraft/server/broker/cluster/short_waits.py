"""Decides how long a client's first use of something waits for the controller.

A connection's responses leave in order. So a request that waits also holds up the writes behind it, which
need no controller.
"""

import asyncio
from typing import Final

BRIEFLY: Final = 2.0
"""Seconds that a request waits for a controller that has replied lately."""
A_MOMENT: Final = 0.1
"""Seconds that suffice to send a command, although its reply may be late."""


class ShortWaits:
    """The waits of one broker. `is_enabled` is `short.waits.enable`."""

    def __init__(self, *, is_enabled: bool) -> None:
        self._is_enabled = is_enabled
        self.is_controller_silent = False
        """Whether a wait has failed, and no work has succeeded since."""

    @property
    def call_timeout(self) -> float:
        """The seconds for a call to the controller that ends with its request."""
        return A_MOMENT if self.is_controller_silent else BRIEFLY

    def watch(self, work: asyncio.Future[None]) -> None:
        """Take the outcome of shared work that needs the controller, even if no request waits for it."""
        work.add_done_callback(self._note_outcome)

    def _note_outcome(self, work: asyncio.Future[None]) -> None:
        if not work.cancelled() and work.exception() is None:
            self.is_controller_silent = False

    async def ends_soon(self, work: asyncio.Future[None]) -> bool:
        """Wait for watched work, if a request may. Raises the work's error. After False, the work goes on."""
        if not self._is_enabled or self.is_controller_silent:
            return False
        await asyncio.wait([work], timeout=BRIEFLY)
        if not work.done():
            self.is_controller_silent = True
            return False
        work.result()
        return True
