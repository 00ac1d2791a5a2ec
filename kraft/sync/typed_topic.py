"""A synchronous topic's name and types."""

from kraft.sdk.topic import AsyncTopic


class SyncTypedTopic[K, V]:
    """The base of the synchronous `Topic`, on which transactions depend."""

    def __init__(self, twin: AsyncTopic[K, V]) -> None:
        self.twin = twin
        self.name = twin.name

    def __repr__(self) -> str:
        return repr(self.twin)
