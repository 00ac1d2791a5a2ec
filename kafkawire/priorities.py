"""The names of priority topics and delay topics, which senders, workers and brokers share.

A priority is an int, and a higher priority comes first. Priority 0 is the topic itself. Each other priority
has a topic of its own, whose name begins with the topic's name, so that a prefixed ACL covers both.
"""

import re

PRIORITIES = range(-9, 10)
DELAY_PREFIX = "kraft-delayed."
"""The start of the name of the topic in which a topic's delayed records wait."""

_LONGEST_NAME = 249
_NAME = re.compile(r"(.+)\.priority-(plus|minus)-([1-9])")


def priority_topic(topic: str, priority: int) -> str:
    """The topic that holds the tasks of `topic` with one of the `PRIORITIES`."""
    if not priority:
        return topic
    sign = "plus" if priority > 0 else "minus"
    return f"{topic}.priority-{sign}-{abs(priority)}"


def split_priority(name: str) -> tuple[str, int]:
    """Undo `priority_topic`. Any other name has priority 0."""
    if (match := _NAME.fullmatch(name)) is None:
        return name, 0
    return match[1], int(match[3]) if match[2] == "plus" else -int(match[3])


def priority_topics_of(topic: str) -> list[str]:
    """The names that the topic's priority topics can have, highest priority first."""
    names = (priority_topic(topic, priority) for priority in reversed(PRIORITIES) if priority)
    return [] if split_priority(topic)[1] else [name for name in names if len(name) <= _LONGEST_NAME]


def served_topic(name: str) -> str:
    """The topic to which the records of a priority or delay topic were sent. Any other topic is itself."""
    return split_priority(name.removeprefix(DELAY_PREFIX))[0]


def side_topics_of(topic: str) -> list[str]:
    """The names of the priority and delay topics that can hold records which were sent to `topic`."""
    if topic.startswith(DELAY_PREFIX):
        return []
    ranked = priority_topics_of(topic)
    return [*ranked, *(DELAY_PREFIX + name for name in (topic, *ranked))]
