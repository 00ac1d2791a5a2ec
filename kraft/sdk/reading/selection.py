"""Makes the reader of `Client.read` from topics, names or a pattern."""

import re
from collections.abc import Callable, Iterable
from functools import lru_cache

from kraft.sdk.errors import UsageError
from kraft.sdk.reading.options import ReadOptions
from kraft.sdk.reading.reader import TopicReader
from kraft.sdk.runtime import ClientRuntime
from kraft.sdk.typed_topic import TypedTopic

_CACHED_TOPICS = 10_000
"""Matching topics whose serializers a reader keeps."""


def reader_of[K, V](
    runtime: ClientRuntime,
    topics: str | re.Pattern[str] | Iterable[str | TypedTopic[K, V]],
    topic_named: Callable[[str], TypedTopic[K, V]],
    options: ReadOptions,
) -> TopicReader[K, V]:
    """Make a reader. `topic_named` supplies the types of topics that are given by name or pattern."""
    if isinstance(topics, re.Pattern):
        return TopicReader(runtime, topics, lru_cache(_CACHED_TOPICS)(topic_named), options)
    listed = topics if isinstance(topics, Iterable) and not isinstance(topics, str) else [topics]
    typed = [topic if isinstance(topic, TypedTopic) else topic_named(topic) for topic in listed]
    if not typed:
        raise UsageError("read() got no topic. Pass topics, their names, or a pattern from re.compile().")
    by_name = {topic.name: topic for topic in typed}
    return TopicReader(runtime, list(by_name), by_name.__getitem__, options)
