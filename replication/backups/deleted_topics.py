"""The list of deleted topics that each catalog carries, so that a restore finds them without a search.

`Catalog.deleted` has the number of the last catalog with each deleted topic. A name can stand for several
topics in turn. Suppose that `orders` is deleted after catalog 7, and created again by its producer:

| event | `Catalog.deleted` |
| --- | --- |
| the topic is deleted | `{"orders": 7}` |
| the name is in use again | `{"orders/7": 7}` |
| the second topic is deleted after catalog 9 | `{"orders/7": 7, "orders": 9}` |

No topic's name has a slash. So 0.10.0, which looks up only plain names, passes the other keys on unread.
"""

from collections.abc import Mapping
from typing import Final, NamedTuple

from metadata.image import TopicImage
from replication.backups.catalog import Catalog

MAX_DELETED_TOPICS: Final = 10_000
"""Topics that were deleted earlier are found only by a time or a number."""


class Deletion(NamedTuple):
    """A deleted topic's name, and the number of the last catalog with that topic."""

    name: str
    last_number: int


def deletions(catalog: Catalog) -> list[Deletion]:
    """The topics that were deleted before the catalog, the oldest first."""
    found = [Deletion(key.partition("/")[0], number) for key, number in catalog.deleted.items()]
    return sorted(found, key=lambda deletion: deletion.last_number)


def deleted_topics(
    previous: Catalog | None, topics: Mapping[str, TopicImage], expired_below: int
) -> dict[str, int]:
    """`Catalog.deleted` for the successor of `previous`. The successor has `topics`, by name."""
    if previous is None:
        return {}
    known = deletions(previous)
    for topic_id, topic in previous.topics.items():
        still_exists = topic.name in topics and topics[topic.name].topic_id.bytes == topic_id
        if not still_exists and not topic.is_pending:
            known.append(Deletion(topic.name, previous.name.number))
    kept = [deletion for deletion in known if deletion.last_number >= expired_below][-MAX_DELETED_TOPICS:]
    latest_numbers = dict(kept)
    result = {}
    for name, number in kept:
        is_name_reused = name in topics or latest_numbers[name] != number
        result[f"{name}/{number}" if is_name_reused else name] = number
    return result


def topic_id_in(catalog: Catalog, name: str) -> bytes | None:
    """The id of the catalog's topic with this name. A topic whose restore is unfinished does not count."""
    for topic_id, topic in catalog.topics.items():
        if topic.name == name and not topic.is_pending:
            return topic_id
    return None


def last_numbers(catalog: Catalog, name: str) -> list[int]:
    """For each topic that has had this name, the number of its last catalog so far. The newest is first."""
    numbers = [deletion.last_number for deletion in deletions(catalog) if deletion.name == name]
    if topic_id_in(catalog, name) is not None:
        numbers.append(catalog.name.number)
    return numbers[::-1]
