"""The names of priority topics, which senders, workers and brokers share.

A priority is an int, and a higher priority comes first. Priority 0 is the topic itself. Each other priority
has a topic of its own, whose name begins with the topic's name, so that a prefixed ACL covers both.
"""

import re

PRIORITIES = range(-9, 10)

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
