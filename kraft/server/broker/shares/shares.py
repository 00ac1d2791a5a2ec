"""The share coordinator and the share groups' shell, wired to one broker and loaded at their first use."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from kraft.server.broker.shares.context import APPLY, FORGET, RESTORE, ShareContext
from kraft.server.transport.server.handlers import Handlers
from metadata.delta import MetadataDelta
from metadata.image import SHARE_GROUP_STATE
from metadata.levels import Level, allows

if TYPE_CHECKING:
    from kraft.server.broker.shares.groups.service import ShareGroupService
    from kraft.server.broker.shares.state.persister import StatePersister


class ShareCoordination:
    """Forwards the broker's events to the parts that are loaded."""

    def __init__(self, world: ShareContext) -> None:
        self._world = world
        self._states: StatePersister | None = None
        self._groups: ShareGroupService | None = None
        self._is_used = asyncio.Event()
        world.groups.share_service = self.groups

    def states(self) -> StatePersister:
        """The stored state of all share partitions, wherever their coordinators are."""
        if self._states is None:
            from kraft.server.broker.shares.state.persister import StatePersister

            self._states = StatePersister(self._world)
            self._is_used.set()
        return self._states

    def groups(self) -> ShareGroupService:
        """The share groups that this broker coordinates."""
        if self._groups is None:
            from kraft.server.broker.shares.groups.service import ShareGroupService

            self._groups = ShareGroupService(self._world, self.states())
        return self._groups

    def register(self, handlers: Handlers) -> None:
        """Register the handlers of other brokers' calls."""
        handlers.handle(APPLY, lambda _link, value: self.states().coordinator.handle(value))
        handlers.handle(FORGET, lambda _link, value: self.states().forget_locally(value))
        handlers.handle(RESTORE, lambda _link, name: self.groups().restore(name))

    def reconcile(self) -> None:
        """See `CoordinatorRuntime.reconcile`."""
        world = self._world
        # Below the level, a topic of that name is a client's. `metadata_changed` notices the new level.
        if self._states is not None or (
            SHARE_GROUP_STATE in world.replicas.topics and allows(world.metadata.image, Level.QUEUES)
        ):
            self.states().coordinator.runtime.reconcile()

    def metadata_changed(self, delta: MetadataDelta) -> None:
        """Apply a published image."""
        if delta.old.features is not delta.new.features:
            self.reconcile()
        if self._states is not None and delta.deleted_topics:
            self._states.coordinator.topics_deleted()

    async def run(self) -> None:
        """Work from the first use until cancelled."""
        try:
            await self._is_used.wait()
            await self.states().coordinator.runtime.run()
        finally:
            if self._states is not None:
                await self._states.tasks.close()

    def close(self) -> None:
        """Unload all shards at shutdown."""
        if self._states is not None:
            self._states.coordinator.runtime.close()
