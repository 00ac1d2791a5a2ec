"""Reads a topic's values for a test's assertions, with a client of its own."""

from collections.abc import Mapping
from typing import Any

from kraft.sdk.typed_topic import TypedTopic
from kraft.sync.client import connect
from kraft.sync.typed_topic import SyncTypedTopic


def stored_values(
    settings: Mapping[str, Any], topic: str | TypedTopic[Any, Any] | SyncTypedTopic[Any, Any], value: Any
) -> list[Any]:
    """All committed values. A topic object brings its own type, and its client may be closed."""
    if isinstance(topic, SyncTypedTopic):
        topic = topic.twin
    if isinstance(topic, TypedTopic):
        value = topic.value_serializer if value is None else value
        topic = topic.name
    with connect(settings) as k:
        return k.topic(topic, value=bytes if value is None else value).values()
