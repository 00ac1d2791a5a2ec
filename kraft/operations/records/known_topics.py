"""Looks up the topic that the SDK's fetcher or producer is about to use."""

from __future__ import annotations

from kraft.client.cluster import CachedTopic
from kraft.operations.target import Target
from kraft.operations.topics.lookup import require_topic


async def known_topic(target: Target, name: str) -> CachedTopic:
    """Describe a topic, and renew the SDK's cache, which may lack partitions or hold an old incarnation."""
    topic = target.cluster.topics[name] = await require_topic(target, name)
    return topic
