"""The checks of the topics that a replay writes to, and the choice of the groups that get its records."""

import asyncio
from collections.abc import Collection
from typing import Final

from kafkawire.access.acls import AclOperation
from kafkawire.errors import ErrorCode, KafkaError
from kraft.client.connections import CONNECTION_FAILURES
from kraft.client.errors import SecurityError
from kraft.sdk.config_requests import TOPIC, describe_configs, lacks_permission
from kraft.sdk.errors import DENIED, OpenTransactionError
from kraft.sdk.flows.replay.newer_records import RecordPlace, superseded_letters
from kraft.sdk.runtime import ClientRuntime

REPLACES_VALUES: Final = "each replayed record replaces the newest value of its key"


class ReplayDestinations:
    """Looks up each topic once for the records of `source`."""

    def __init__(self, runtime: ClientRuntime, source: str, *, all_groups: bool) -> None:
        self.unreadable: dict[str, KafkaError] = {}
        """The topics whose cleanup policy is unknown, each with the reason."""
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
        policy = ""
        try:
            policy = await self._cleanup_policy(topic)
        except KafkaError as error:
            self.unreadable[topic] = error
        self._is_compacted[topic] = "compact" in policy

    async def is_superseded(self, partition: int, offset: int, topic: str) -> bool:
        """Whether a dead letter's key had a newer record in the compacted `topic` at the first such question.

        Raises KafkaError, also if it is unknown whether the topic is compacted.
        """
        await self.check(topic)
        if topic in self.unreadable:
            raise self.unreadable[topic]
        if not self._is_compacted[topic]:
            return False
        if topic not in self._superseded:
            try:
                self._superseded[topic] = await superseded_letters(self._runtime, self._source, topic)
            except OpenTransactionError as error:
                advice = "End that transaction, because it may have newer records of the dead letters' keys."
                raise OpenTransactionError(f"{error.reason} {advice}", error.reason) from None
        return (partition, offset) in self._superseded[topic]

    def addressees(self, topic: str, groups: Collection[str | None]) -> set[str]:
        """The groups for a record that returns to a checked topic after failures in `groups`. Empty is all.

        In a compacted topic the record replaces the original. A group that has not read the original yet,
        and skips the replayed record, would get no value for the key.
        """
        is_for_all = self._all_groups or self._is_compacted[topic] or None in groups
        return set() if is_for_all else set(filter(None, groups))

    async def _cleanup_policy(self, topic: str) -> str:
        doubt = f"The configs of {topic!r} cannot be read. If it is compacted, {REPLACES_VALUES}."
        try:
            async with asyncio.timeout(self._cluster.options.request_timeout):
                if not await lacks_permission(self._cluster, topic, AclOperation.DESCRIBE_CONFIGS):
                    entries = await describe_configs(self._cluster, TOPIC, topic, ["cleanup.policy"])
                    return ",".join(str(entry.value) for entry in entries)
        except KafkaError as error:
            if error.code not in DENIED:
                raise
        except CONNECTION_FAILURES as error:
            raise KafkaError(ErrorCode.NETWORK_EXCEPTION, f"{doubt} Try again.") from error
        advice = "Ask the cluster's operator for DESCRIBE_CONFIGS on that topic."
        raise SecurityError(f"{doubt} {advice}", ErrorCode.TOPIC_AUTHORIZATION_FAILED)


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
