"""Finds the topics whose `min.insync.replicas` becomes 2 when the cluster reaches `cluster.version` 18."""

from typing import Final

from kraft.admin.operations.configs.reading import ConfigScope, is_set_in_file, topic_values
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.lookup import fetch_topics

SAFE_DEFAULTS_LEVEL: Final = 18
_MIN_ISR: Final = "min.insync.replicas"
_REPLICAS: Final = 3


async def rising_topics(target: Target) -> tuple[str, ...]:
    """The topics with three replicas whose minimum is the 1 that the cluster has stored by itself.

    The controller's file decides whether that 1 was chosen. A client sees only a broker's file, which should
    have the same value. Topics that the user may not describe are left out.
    """
    names = [
        topic.name
        for topic in await fetch_topics(target)
        if all(len(partition.replicas) >= _REPLICAS for partition in topic.partitions)
    ]
    described = await topic_values(target, names, [_MIN_ISR])
    rising = sorted(
        topic.name for topic in described.resources if topic.values(ConfigScope.CLUSTER).get(_MIN_ISR) == "1"
    )
    if not rising or await is_set_in_file(target, rising[0], _MIN_ISR):
        return ()
    return tuple(rising)
