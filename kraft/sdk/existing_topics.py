"""Decides whether an existing topic can stand in for the topic that a caller wanted to create."""

import math
from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Final

from kafkawire.access.acls import AclOperation
from kafkawire.errors import KafkaError
from kraft.sdk.config_requests import lacks_permission
from kraft.sdk.errors import DENIED
from kraft.sdk.runtime import ClientRuntime

_POLICY: Final = "cleanup.policy"
_MIN_ISR: Final = "min.insync.replicas"
_RETENTION: Final = ("retention.ms", "retention.bytes")
_KEYS: Final = (_POLICY, _MIN_ISR, *_RETENTION)


async def shortfalls(
    runtime: ClientRuntime, name: str, replicas: int | None, configs: Mapping[str, str]
) -> list[str]:
    """Each way in which the topic is less safe than `replicas` and `configs`, such as "1 replica, not 3".

    Settings that the client may not read pass. Raises KafkaError.
    """
    found = []
    if replicas is not None:
        topic = await runtime.admin.topic(name)
        fewest = min(len(partition.replicas) for partition in topic.partitions)
        if 0 < fewest < replicas:  # Event Hubs lists no replicas
            found.append(f"{fewest} {'replica' if fewest == 1 else 'replicas'}, not {replicas}")
    if configs.keys() & _KEYS and not await lacks_permission(
        runtime.cluster, name, AclOperation.DESCRIBE_CONFIGS
    ):
        try:
            actual = await runtime.admin.effective_configs(name, _KEYS)
        except KafkaError as error:
            if error.code not in DENIED:
                raise
            return found
        found += (f"{key}={actual[key]}, not {configs[key]}" for key in weaker_keys(actual, configs))
    return found


def weaker_keys(actual: Mapping[str, str], wanted: Mapping[str, str]) -> Iterator[str]:
    """The `wanted` keys by whose `actual` values the topic may lose a record that the caller would keep."""
    named = wanted.keys() & actual.keys()
    policy = _policy(actual)
    expires = "delete" in policy and any(_limit(actual.get(key, "")) < math.inf for key in _RETENTION)
    if _POLICY in named:
        unwanted = policy - _policy(wanted)
        if "compact" in unwanted or ("delete" in unwanted and expires):
            yield _POLICY
    if _MIN_ISR in named and _limit(actual[_MIN_ISR]) < _limit(wanted[_MIN_ISR]):
        yield _MIN_ISR
    for key in _RETENTION:
        if key in named and expires and _limit(actual[key]) < _limit(wanted[key]):
            yield key


def _policy(configs: Mapping[str, str]) -> set[str]:
    return {word.strip() for word in configs.get(_POLICY, "").split(",")}


def _limit(text: str) -> float:
    """The number in a setting. A negative number means no limit, and so may a text that is no number."""
    with suppress(ValueError):
        return math.inf if float(text) < 0 else float(text)
    return math.inf
