"""The parts that all share partitions of a broker share."""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine
from typing import Any

from msgspec.structs import replace

from kraft.server.broker.context import BrokerContext
from kraft.server.broker.record_work import RecordWork
from kraft.server.broker.shares.leader.stored_batches import KeptBytes
from metadata.configs.share_settings import KnownShareSettings, ShareSettings
from metadata.levels import SHARE_VERSION, level_of

_DEAD_LETTERS_FROM = 2
"""The level of `share.version` that has dead letters (KIP-1191)."""


class LeaderContext:
    """The broker, the stored states, the groups' settings, and the background tasks."""

    def __init__(self, context: BrokerContext) -> None:
        self.context = context
        self.now = context.clock.monotonic
        self.loop = asyncio.get_running_loop()
        self.states = context.share_states()
        self.records = RecordWork(context.turns)
        self.kept = KeptBytes()
        self._settings = KnownShareSettings(context.configuration.group_layers)
        self._tasks: dict[asyncio.Task[None], None] = {}

    def settings(self, group_id: str) -> ShareSettings:
        """The group's current settings."""
        image = self.context.metadata.image
        settings = self._settings.of(image, group_id)
        if settings.dead_letter_topic and level_of(image, SHARE_VERSION) < _DEAD_LETTERS_FROM:
            return replace(settings, dead_letter_topic="")
        return settings

    def wants_letters(self, group_id: str) -> bool:
        """Whether the group names a dead letter topic, whatever the level of `share.version`."""
        return bool(self._settings.of(self.context.metadata.image, group_id).dead_letter_topic)

    def spawn(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        """Run work until it ends or is cancelled. Its failure is a failure of the node."""
        task = self.loop.create_task(work)
        self._tasks[task] = None
        task.add_done_callback(self._ended)
        return task

    def _ended(self, task: asyncio.Task[None]) -> None:
        del self._tasks[task]
        if not task.cancelled() and (error := task.exception()) is not None:
            self.context.on_storage_failure(error)

    async def tasks_ended(self) -> None:
        """Wait for the end of the cancelled tasks."""
        if self._tasks:
            await asyncio.wait(self._tasks)
