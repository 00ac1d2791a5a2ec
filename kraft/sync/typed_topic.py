"""A synchronous topic's name and types."""

from __future__ import annotations

from typing import Generic

from kraft.sdk.topic import AsyncTopic
from kraft.sdk.typed_topic import K, V


class SyncTypedTopic(Generic[K, V]):
    """The base of the synchronous `Topic`, on which transactions depend."""

    def __init__(self, twin: AsyncTopic[K, V]) -> None:
        self.twin = twin
        self.name = twin.name

    def __repr__(self) -> str:
        return repr(self.twin)
