"""The topics from which a queue takes tasks: the application's topics, and their priority topics."""

from collections.abc import Sequence

from kraft.client.sharing.priorities import rank, split_priority
from kraft.sdk.errors import UsageError
from kraft.sdk.typed_topic import TypedTopic


class QueueTopics[K, V]:
    """With `is_strict`, the topics of one priority are served in the order of `topics`."""

    def __init__(self, topics: Sequence[TypedTopic[K, V]], *, is_strict: bool) -> None:
        self.given = tuple(topic.name for topic in topics)
        if not topics or len(set(self.given)) < len(topics):
            raise UsageError(f"queue() got the topics {list(self.given)}. Pass one or more, each once.")
        self.types = {topic.name: topic for topic in topics}
        """The types of each known topic. A priority topic has the types of its topic."""
        self._places = {name: place if is_strict else 0 for place, name in enumerate(self.given)}
        self.ranks = {name: rank(split_priority(name)[1], place) for name, place in self._places.items()}

    def add(self, name: str) -> None:
        """Add a priority topic of a given topic."""
        topic, priority = split_priority(name)
        self.types.setdefault(name, self.types[topic])
        self.ranks.setdefault(name, rank(priority, self._places[topic]))

    @property
    def is_ranked(self) -> bool:
        """Whether some topic comes before another topic."""
        return len(set(self.ranks.values())) > 1
