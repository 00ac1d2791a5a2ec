"""Looks up the topic that the SDK's fetcher or producer is about to use."""

from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.lookup import require_topic
from kraft.client.cluster import CachedTopic


async def known_topic(target: Target, name: str) -> CachedTopic:
    """Describe a topic, and renew the SDK's cache, which may lack partitions or hold an old incarnation."""
    topic = await require_topic(target, name)
    target.cluster.topics[name] = topic
    return topic
