"""Looks up topics in the metadata."""

from base64 import urlsafe_b64encode
from collections.abc import Callable, Iterable, Sequence
from typing import Final

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kafkawire.frequent.metadata_client import MetadataRequest, MetadataResponse
from kafkawire.private.copy_journal import JOURNAL_TOPIC
from kraft.admin.operations.errors import FailureKind, OperationError, check, invalid, suggestion, translated
from kraft.admin.operations.requests import check_lengths, wait_until_visible
from kraft.admin.operations.target import Target
from kraft.client.cluster import CachedTopic, describe_topics

PartitionKey = tuple[str, int]
"""A topic's name and a partition's index."""
COPY_JOURNAL: Final = JOURNAL_TOPIC
OFFSETS_TOPIC: Final = "__consumer_offsets"
TRANSACTIONS_TOPIC: Final = "__transaction_state"
STATE_TOPICS: Final = (OFFSETS_TOPIC, TRANSACTIONS_TOPIC, "__share_group_state", "__kraft_schemas")
"""The topics of the coordinators."""


def is_internal(topic: CachedTopic) -> bool:
    """Whether a topic belongs to the brokers or to these tools, and not to a user."""
    return topic.internal or topic.name == COPY_JOURNAL


async def fetch_topics(target: Target, names: Iterable[str] | None = None) -> list[CachedTopic]:
    """All topics, or those of `names` that exist, sorted by name. Also renews the list of brokers."""
    return describe_topics(await _metadata(target, None if names is None else sorted(set(names))))


async def require_topics(
    target: Target, names: Iterable[str], *, missing_ok: bool = False
) -> list[CachedTopic]:
    """The named topics, sorted by name. The error for an unknown topic suggests the nearest name."""
    response = await _metadata(target, sorted(set(names)))
    for topic in response.topics:
        if topic.error_code in (ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, ErrorCode.INVALID_TOPIC_EXCEPTION):
            if missing_ok:
                continue
            code = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
            near = suggestion(topic.name or "", (listed.name for listed in await fetch_topics(target)))
            reason = f"topic {topic.name!r} does not exist ({code.name})"
            raise OperationError(FailureKind.NOT_FOUND, reason, near or "See `kraft topics list`.", code)
        check(topic.error_code, f"the broker does not describe topic {topic.name!r}", needs="DESCRIBE")
    return describe_topics(response)


async def require_topic(target: Target, name: str) -> CachedTopic:
    """One topic, as in `require_topics`."""
    (topic,) = await require_topics(target, [name])
    return topic


def refuse_internal(topic: CachedTopic) -> None:
    """Raise OperationError for an internal topic.

    Apache Kafka deletes or grows such a topic on request. Groups then lose their offsets.
    """
    if topic.internal:
        reason = f"{topic.name} is an internal topic"
        raise invalid(reason, "Use `kraft groups` or `kraft transactions`.")


def select_partitions(topic: CachedTopic, indexes: Iterable[int] | None = None) -> list[PartitionKey]:
    """The chosen partitions, or all if none is chosen. Raises OperationError for an unknown index."""
    existing = range(len(topic.partitions))
    chosen = sorted(set(indexes or ())) or existing
    for index in chosen:
        if index not in existing:
            reason = f"topic {topic.name!r} has no partition {index}"
            raise OperationError(FailureKind.NOT_FOUND, reason, f"Choose from 0 to {len(existing) - 1}.")
    return [(topic.name, index) for index in chosen]


def id_text(uuid: bytes) -> str:
    """The id of a topic or a directory, as Kafka's tools print it."""
    return urlsafe_b64encode(uuid).decode().rstrip("=")


def topic_id_of(topic: CachedTopic) -> str:
    """The topic's id as text."""
    return id_text(topic.topic_id)


async def require_planned_topic(target: Target, name: str, topic_id: str) -> CachedTopic:
    """The topic of a plan. Raises OperationError if another topic has taken the name since."""
    topic = await require_topic(target, name)
    if topic_id_of(topic) != topic_id:
        raise OperationError(
            FailureKind.CONFLICT, f"topic {name!r} was recreated after the preview", "Make a new preview."
        )
    return topic


async def wait_for_topic(target: Target, name: str, shows: Callable[[CachedTopic | None], bool]) -> None:
    """Wait, within the timeout, until each broker `shows` a change of a topic. None is a missing topic."""

    def is_shown(response: MetadataResponse) -> bool:
        is_hidden = any(topic.error_code == ErrorCode.TOPIC_AUTHORIZATION_FAILED for topic in response.topics)
        return is_hidden or shows(next(iter(describe_topics(response)), None))

    await wait_until_visible(target, ApiKey.METADATA, MetadataRequest((name,)), MetadataResponse, is_shown)


async def _metadata(target: Target, names: Sequence[str] | None) -> MetadataResponse:
    check_lengths(names or ())
    with translated():
        return await target.cluster.metadata(names)
