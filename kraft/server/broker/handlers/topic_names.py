"""Requests that refer to topics by name or by id, depending on their version."""

from collections.abc import Callable, Iterable
from uuid import UUID

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.steps import Steps
from kraft.server.stepping.steps import collect
from metadata.controller.topics.topic_names import MAX_NAME_LENGTH, check_name
from metadata.image import TopicImage, TopicsImage


def find_topic(topics: TopicsImage, name: str, topic_id: UUID | None, *, by_id: bool) -> TopicImage | None:
    """Find a topic by its id if `by_id`, else by its name; None if the topic is unknown."""
    if not by_id:
        return topics.get(name)
    return None if topic_id is None else topics.by_id.get(topic_id)


def are_same(names: Iterable[str], before: TopicsImage, now: TopicsImage) -> bool:
    """Whether the named topics still exist and have not been recreated."""
    if before is now:
        return True
    for name in set(names):
        was = before.get(name)
        present = now.get(name)
        if was is None or present is None or was.topic_id != present.topic_id:
            return False
    return True


def check_name_lengths(names: Iterable[str]) -> None:
    """Raise KafkaError(INVALID_TOPIC_EXCEPTION) for an overlong topic name.

    Commands repeat the name for each partition, so a small request could become gigabytes.
    """
    for name in names:
        if len(name) > MAX_NAME_LENGTH:
            check_name(name)


def why_missing(name: str) -> ErrorCode:
    """The error code for an unknown topic name, which may also be an invalid name."""
    try:
        check_name(name)
    except KafkaError as error:
        return error.code
    return ErrorCode.UNKNOWN_TOPIC_OR_PARTITION


def why_unknown(*, by_id: bool) -> ErrorCode:
    """The error code for an unknown topic."""
    return ErrorCode.UNKNOWN_TOPIC_ID if by_id else ErrorCode.UNKNOWN_TOPIC_OR_PARTITION


def by_topic[P, T](make: Callable[[str, list[P]], T], results: Iterable[tuple[str, P]]) -> Steps[list[T]]:
    """Group (topic, result of a partition) into the topics of a response, which `make` builds."""
    topics: dict[str, list[P]] = {}
    for name, result in results:
        topics.setdefault(name, []).append(result)
        yield
    return (yield from collect(make(name, partitions) for name, partitions in topics.items()))
