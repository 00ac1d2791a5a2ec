"""Lets the replicas on this broker become what the metadata say, beside everything else that it does.

1. An image is taken in at once.
2. Replicas whose logs are open change their roles on the event loop, a slice at a time.
3. Missing logs are opened, old ones in threads, and their replicas begin.

Clients are told of the image after the first slice, and of new partitions once their logs are open. If they
ask for a replica whose turn has not come, it changes then (see `Replicas`).
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable
from typing import Final

from kraft.broker.disks.spread_steps import aside
from kraft.broker.peers.visible_metadata import without_unopened
from kraft.clock import Clock
from kraft.events import Events
from logstore.steps import LogSteps
from metadata.image import EMPTY_IMAGE, MetadataImage
from replication.replicas import Replicas

SLICE: Final = 0.005
"""Seconds of the event loop that changes take in each of its passes."""
LOOKS_AT_ONCE: Final = 1000
"""Partitions whose deadlines are looked at before others get their turn: a few milliseconds."""
TRUST_DISK: Final = 0.25
"""Seconds for which a disk that has answered a thread is expected to answer the event loop as well."""
SHOW_EVERY: Final = 0.1
"""Seconds after which clients are told of the topics whose logs were opened meanwhile."""
SHOW_SHARE: Final = 0.05
"""The most of all time that this telling may take: with thousands of topics it costs milliseconds, and many
more where the processor is busy."""


class ReplicaChanges:
    """`show` is given each image that clients may be told of. `roles_changed` is called before that."""

    def __init__(
        self,
        replicas: Replicas,
        clock: Clock,
        show: Callable[[MetadataImage], None],
        roles_changed: Callable[[], None],
    ) -> None:
        self._replicas = replicas
        self._clock = clock
        self._show = show
        self._roles_changed = roles_changed
        self._image = self._shown = self._whole = EMPTY_IMAGE
        self._show_again_at = 0.0
        self._late = asyncio.Event()
        self._unopened = asyncio.Event()
        self._events = Events("broker")

    def take(self, image: MetadataImage) -> None:
        """Begin to become what this image says. Most images ask for little, which is done at once. Raises
        StorageError."""
        self._image = image
        changed = self._replicas.begin(image, self._clock.monotonic())
        if changed:
            self._events.info("partitions.changed", offset=image.offset, **changed)
        if self._change_roles():
            self._late.set()
        if self._replicas.unopened_topics():
            self._unopened.set()
        self._show_visible()

    async def run(self) -> None:
        """Do what takes longer, until cancelled. Raises StorageError."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self._go_on_changing())
            group.create_task(self._open_logs())

    async def look_at_deadlines(self, now: float) -> None:
        """Let the partitions look at theirs. To be called several times a second."""
        for number, _ in enumerate(self._replicas.tick_steps(now), 1):
            if number % LOOKS_AT_ONCE == 0:
                await asyncio.sleep(0)

    def _change_roles(self) -> bool:
        """Change roles for a slice; whether there are more to change."""
        now = self._clock.monotonic
        until = now() + SLICE
        with contextlib.closing(self._replicas.change_roles()) as steps:
            for _ in steps:
                if now() >= until:
                    return True
        return False

    async def _go_on_changing(self) -> None:
        while True:
            await self._late.wait()
            self._late.clear()
            await asyncio.sleep(0)
            if self._change_roles():
                self._late.set()
            self._roles_changed()

    async def _open_logs(self) -> None:
        while True:
            await self._unopened.wait()
            self._unopened.clear()
            with contextlib.closing(self._replicas.open_logs()) as steps:
                await self._take_steps(steps)
            self._show_visible()

    async def _take_steps(self, steps: LogSteps[None]) -> None:
        """New logs are created on the event loop as long as the disk is quick: a thread would give up the
        interpreter at each of many small system calls, and get it back only when the loop is idle."""
        now = self._clock.monotonic
        trusted_until = float("-inf")
        for step in steps:
            if step is None:
                if now() > self._show_again_at:
                    self._show_visible()
            elif step.is_short and now() < trusted_until:
                step()
                await asyncio.sleep(0)
            else:
                await aside(step)
                trusted_until = now() + TRUST_DISK

    def _show_visible(self) -> None:
        began = self._clock.monotonic()
        self._show_what_is_open()
        ended = self._clock.monotonic()
        self._show_again_at = ended + max(SHOW_EVERY, (ended - began) / SHOW_SHARE)

    def _show_what_is_open(self) -> None:
        self._roles_changed()
        unopened = self._replicas.unopened_topics()
        if not unopened:
            self._shown = self._whole = self._image
        elif self._whole is EMPTY_IMAGE:
            return  # a broker that has just started serves nobody before all its logs are open
        else:
            self._shown = without_unopened(self._image, unopened, self._shown, self._whole)
        self._show(self._shown)
