"""Makes short-lived things at a steady pace, and counts the outcomes. The only clock is the event loop's."""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from itertools import count
from random import Random
from typing import Final

from kafkawire.errors import KafkaError
from kraft.client.connections import CONNECTION_FAILURES

PATIENCE: Final = 60.0
"""Seconds that one thing may take. The machine may be busy."""
MOST_AT_ONCE: Final = 8
"""Things of one kind in progress. A slow cluster gets fewer things, and no backlog."""


class ChurnError(Exception):
    """The cluster has given a wrong response to a short-lived thing."""


@dataclass(frozen=True, slots=True)
class Kind:
    """A kind of short-lived thing. `make` gets a new number, and is called `rate` times a second.

    One call makes `things` things. A call fails with ChurnError, KafkaError or one of CONNECTION_FAILURES.
    """

    name: str
    rate: float
    make: Callable[[int], Awaitable[None]]
    things: int = 1


@dataclass(slots=True)
class Tally:
    """The things that succeeded and failed, and the latest failure, by the name of their kind."""

    succeeded: Counter[str] = field(default_factory=Counter)
    failed: Counter[str] = field(default_factory=Counter)
    last_failures: dict[str, str] = field(default_factory=dict)


class Churn:
    """Runs kinds side by side. No number is used twice, so each thing has a name of its own."""

    def __init__(self, kinds: Sequence[Kind], rng: Random) -> None:
        self.kinds = kinds
        self.tally = Tally()
        self._rng = rng
        self._numbers = {kind.name: count() for kind in kinds}

    async def run(self, seconds: float) -> None:
        """Begin things for `seconds`, at least one of each kind, and wait until all have ended."""
        end = asyncio.get_running_loop().time() + seconds
        async with asyncio.TaskGroup() as tasks:
            for kind in self.kinds:
                tasks.create_task(self._keep_pace(kind, end, tasks))

    async def _keep_pace(self, kind: Kind, end: float, tasks: asyncio.TaskGroup) -> None:
        now = asyncio.get_running_loop().time
        room = asyncio.Semaphore(MOST_AT_ONCE)
        due = now()
        while True:
            await room.acquire()
            tasks.create_task(self._make_one(kind)).add_done_callback(lambda _: room.release())
            due += self._rng.uniform(0.8, 1.2) / kind.rate
            if max(due, now()) >= end:
                return
            await asyncio.sleep(due - now())

    async def _make_one(self, kind: Kind) -> None:
        try:
            async with asyncio.timeout(PATIENCE):
                await kind.make(next(self._numbers[kind.name]))
        except (ChurnError, KafkaError, *CONNECTION_FAILURES) as failure:
            self.tally.failed[kind.name] += kind.things
            self.tally.last_failures[kind.name] = str(failure) or type(failure).__name__
        else:
            self.tally.succeeded[kind.name] += kind.things
