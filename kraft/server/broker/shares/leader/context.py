"""What the share partitions of one broker have in common."""

from collections.abc import Awaitable, Callable
from typing import Final

from msgspec.structs import replace

from coordinator.share_state.values import ShareKey
from kraft.server.broker.record_work import RecordWork
from kraft.server.broker.shares.context import ShareContext
from kraft.server.broker.shares.leader.stored_batches import KeptBytes
from kraft.server.broker.shares.state.persister import StatePersister
from kraft.server.stepping.owned_tasks import OwnedTasks
from metadata.configs.share_settings import KnownShareSettings, ShareSettings
from metadata.levels import SHARE_VERSION, level_of

_DEAD_LETTERS_FROM: Final = 2
"""The level of `share.version` that has dead letters (KIP-1191)."""


class LeaderContext:
    """The broker, the stored states, and the groups' settings. `ShareGroupService` has the callbacks."""

    def __init__(
        self,
        broker: ShareContext,
        persister: StatePersister,
        tasks: OwnedTasks,
        report_missing: Callable[[ShareKey], Awaitable[bool]],
        find_claimers: Callable[[str, str], Awaitable[list[str] | None]],
    ) -> None:
        self.broker = broker
        self.persister = persister
        self.tasks = tasks
        self.report_missing = report_missing
        self.find_claimers = find_claimers
        self.records = RecordWork(broker.turns)
        self.kept = KeptBytes()
        self._settings = KnownShareSettings(broker.configuration.group_layers)

    def settings(self, group_id: str) -> ShareSettings:
        """The group's current settings."""
        image = self.broker.metadata.image
        settings = self._settings.of(image, group_id)
        if settings.dead_letter_topic and level_of(image, SHARE_VERSION) < _DEAD_LETTERS_FROM:
            return replace(settings, dead_letter_topic="")
        return settings

    def has_dead_letter_topic(self, group_id: str) -> bool:
        """Whether the group names a dead letter topic, whatever the level of `share.version`."""
        return bool(self._settings.of(self.broker.metadata.image, group_id).dead_letter_topic)
