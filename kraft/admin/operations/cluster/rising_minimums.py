"""Finds the topics whose `min.insync.replicas` rises when the cluster reaches `cluster.version` 18."""

from typing import Final, NamedTuple

from kraft.admin.operations.configs.reading import ConfigScope, topic_values, value_in_file
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.lookup import fetch_topics

SAFE_DEFAULTS_LEVEL: Final = 18
_MIN_ISR: Final = "min.insync.replicas"
_REPLICAS: Final = 3


class Rise(NamedTuple):
    """Topics, and their new minimum."""

    topics: tuple[str, ...] = ()
    minimum: int = 2


async def rising_minimums(target: Target) -> Rise:
    """The replicated topics whose minimum is the 1 that the cluster has stored by itself, if it rises.

    They get the value of the controller's file. If that file has none, those with three replicas get 2.
    A client sees only a broker's file, which should have the same value. Topics that the user may not
    describe are left out.
    """
    factors = {
        topic.name: min((len(partition.replicas) for partition in topic.partitions), default=0)
        for topic in await fetch_topics(target)
    }
    replicated = [name for name, factor in factors.items() if factor > 1]
    described = await topic_values(target, replicated, [_MIN_ISR])
    unchosen = sorted(
        topic.name for topic in described.resources if topic.values(ConfigScope.CLUSTER).get(_MIN_ISR) == "1"
    )
    if not unchosen:
        return Rise()
    in_file = await value_in_file(target, unchosen[0], _MIN_ISR)
    if in_file is None:
        return Rise(tuple(name for name in unchosen if factors[name] >= _REPLICAS))
    return Rise(tuple(unchosen), int(in_file)) if int(in_file) > 1 else Rise()
