"""Keeps the metadata of a consumer's topics fresh, and matches a pattern against the cluster's topics."""

import asyncio
import logging
import math
import re
from collections.abc import Iterable, Sequence

from kafkawire.priorities import DELAY_PREFIX
from kraft.client.bell import Bell
from kraft.client.cluster import ClusterClient, describe_topics
from kraft.client.connections import CONNECTION_FAILURES
from kraft.client.consuming.offset_lookup import TopicPartition

_log = logging.getLogger(__name__)

TopicSelection = Sequence[str] | re.Pattern[str]
"""Topic names, or a pattern that matches whole names. A pattern never selects internal or delay topics."""

_MISSES = 3
"""Consecutive metadata responses without a topic before the topic counts as missing. A broker may lag."""


class WatchedTopics:
    """The topics of a subscription. `bell` rings after each refresh, at most `max_age` seconds apart."""

    def __init__(self, cluster: ClusterClient, topics: TopicSelection, max_age: float, bell: Bell) -> None:
        self.names: tuple[str, ...] = () if isinstance(topics, re.Pattern) else tuple(sorted(set(topics)))
        self.late: set[str] = set()
        """Topics that were created after the subscription. Reading starts at their first record."""
        self._pattern = topics if isinstance(topics, re.Pattern) else None
        self._cluster = cluster
        self._max_age = max_age
        self._bell = bell
        self._due = -math.inf if self._pattern else cluster.refreshed_at + max_age
        self._has_matched = False
        self._misses: dict[str, int] = {}
        self._existing: set[str] = set()
        self._refreshing: asyncio.Task[None] | None = None

    @property
    def missing(self) -> list[str]:
        """Subscribed topics that do not exist."""
        known = self._cluster.topics
        return [topic for topic, misses in self._misses.items() if misses >= _MISSES and topic not in known]

    def ids(self, partitions: Iterable[TopicPartition]) -> dict[str, bytes]:
        """The ids of the partitions' topics. An unknown topic has an empty id, which matches no topic."""
        known = self._cluster.topics
        return {topic: known[topic].topic_id if topic in known else b"" for topic, _ in partitions}

    def expire(self) -> None:
        """Make the next `look` refresh the metadata."""
        self._due = -math.inf

    def look(self, now: float) -> None:
        """Start a refresh if one is due. Raises the KafkaError of a failed refresh."""
        if self._refreshing is not None and self._refreshing.done():
            finished = self._refreshing
            self._refreshing = None
            finished.result()
        if self._refreshing is None and (now > self._due or self._misses or self._unknown()):
            self._refreshing = asyncio.create_task(self._refresh_and_back_off())
            self._refreshing.add_done_callback(lambda _: self._bell.ring())

    async def refresh(self) -> None:
        """Update `names` and the topics' metadata.

        Raises one of CONNECTION_FAILURES, or KafkaError for a named topic that the cluster refuses.
        """
        names = set(self.names)
        if self._pattern is not None:
            listed = describe_topics(await self._cluster.metadata(None))
            names -= set(self.missing)
            names |= {
                topic.name
                for topic in listed
                if not topic.internal
                and not topic.name.startswith(DELAY_PREFIX)
                and self._pattern.fullmatch(topic.name)
            }
        await self._cluster.refresh(names)
        if self._pattern is None:
            self._cluster.check_topics(self.names)
        if self._has_matched:
            self.late |= names - set(self.names)
        self.names = tuple(sorted(names))
        self._has_matched = True
        self._misses = {topic: self._misses.get(topic, 0) + 1 for topic in self._unknown()}
        for topic in sorted(self._existing.intersection(self.missing)):
            _log.warning("topic %s was deleted: its unread records are gone", topic)
        self._existing = self._existing.difference(self.missing) | names.difference(self._misses)
        self.late = (self.late | set(self._misses)) & names
        self._due = asyncio.get_running_loop().time() + self._max_age

    async def close(self) -> None:
        """Cancel a running refresh."""
        refreshing = self._refreshing
        self._refreshing = None
        if refreshing is not None:
            refreshing.cancel()
            await asyncio.gather(refreshing, return_exceptions=True)

    def _unknown(self) -> list[str]:
        return [topic for topic in self.names if topic not in self._cluster.topics]

    async def _refresh_and_back_off(self) -> None:
        try:
            await self.refresh()
            if not self._misses:
                return
            self._bell.ring()
        except CONNECTION_FAILURES:
            pass
        await asyncio.sleep(self._cluster.options.metadata_timeout)
