"""The checks of the topics that a replay writes to, and the choice of the groups that get its records."""

import asyncio
from collections.abc import Collection
from contextlib import suppress
from typing import Final

from kafkawire.access.acls import AclOperation
from kafkawire.errors import KafkaError
from kraft.client.connections import CONNECTION_FAILURES
from kraft.sdk.config_requests import TOPIC, describe_configs, lacks_permission
from kraft.sdk.flows.replay.newer_records import RecordPlace, superseded_letters
from kraft.sdk.runtime import ClientRuntime

REPLACES_VALUES: Final = "each replayed record replaces the newest value of its key"


class ReplayDestinations:
    """Looks up each topic once for the records of `source`. `notes` has the doubts so far."""

    def __init__(self, runtime: ClientRuntime, source: str, *, all_groups: bool) -> None:
        self.notes: list[str] = []
        self._runtime = runtime
        self._cluster = runtime.cluster
        self._source = source
        self._superseded: dict[str, set[RecordPlace]] = {}
        self._all_groups = all_groups
        self._is_compacted: dict[str, bool] = {}

    async def check(self, topic: str) -> None:
        """Look up a topic that gets records."""
        if topic in self._is_compacted:
            return
        policy = await self._cleanup_policy(topic)
        self._is_compacted[topic] = "compact" in (policy or "")
        if policy is None:
            self.notes.append(
                f"the configs of {topic} cannot be read; in a compacted topic, {REPLACES_VALUES}"
            )

    async def is_superseded(self, partition: int, offset: int, topic: str) -> bool:
        """Whether a dead letter's key had a newer record in the compacted `topic` at the first such question.

        Raises KafkaError.
        """
        await self.check(topic)
        if not self._is_compacted[topic]:
            return False
        if topic not in self._superseded:
            self._superseded[topic] = await superseded_letters(self._runtime, self._source, topic)
        return (partition, offset) in self._superseded[topic]

    def addressees(self, topic: str, groups: Collection[str | None]) -> set[str]:
        """The groups for a record that returns to a checked topic after failures in `groups`. Empty is all.

        In a compacted topic the record replaces the original. A group that has not read the original yet,
        and skips the replayed record, would get no value for the key.
        """
        is_for_all = self._all_groups or self._is_compacted[topic] or None in groups
        return set() if is_for_all else set(filter(None, groups))

    async def _cleanup_policy(self, topic: str) -> str | None:
        with suppress(KafkaError, *CONNECTION_FAILURES):
            async with asyncio.timeout(self._cluster.options.request_timeout):
                if not await lacks_permission(self._cluster, topic, AclOperation.DESCRIBE_CONFIGS):
                    for entry in await describe_configs(self._cluster, TOPIC, topic, ["cleanup.policy"]):
                        return str(entry.value)
        return None


def superseded_text(count: int) -> str:
    """Say that `count` dead letters are not sent."""
    letters = "1 dead letter whose key has" if count == 1 else f"{count:,} dead letters whose keys have"
    return f"Left out: {letters} a newer record in the compacted topic."


def audience_text(addressees: Collection[set[str]]) -> str | None:
    """Say who reads returned records, from the `addressees` of each topic. None if no record returns."""
    if not any(addressees):
        return "All groups and clients will read the records again." if addressees else None
    text = (
        f"The records are for {', '.join(sorted(set().union(*addressees)))}: the SDK's other groups skip them"
    )
    if not all(addressees):
        text += ", except in a compacted topic or where a dead letter names no group"
    return f"{text}. Other clients, and readers without a group, will read them again."
