"""Raises `max.message.bytes` of the namespace's existing topics.

No limit is lowered: a task that waits in a delay topic must still fit into its queue and its dead letter.
"""

import asyncio
import logging

from kafkawire.errors import KafkaError
from kafkawire.priorities import DELAY_PREFIX
from kraft.celery.options import LARGE_RECORD, TransportOptions
from kraft.sdk.config_requests import TOPIC, alter_configs, await_configs, leaders_of
from kraft.sdk.errors import RecordTooLargeError, explained
from kraft.sdk.flows.side_topics import REASON_BYTES
from kraft.sdk.runtime import ClientRuntime

_log = logging.getLogger(__name__)

_LIMIT = "max.message.bytes"
_WRAPPING = 1024
"""Bytes that a topic allows beyond a message, for the batch and for the headers of a delayed record."""
_USUAL_LIMIT = 1_000_000
_AT_ONCE = 16


class SizeLimits:
    """`of_tasks` is the limit for a queue's topic, or 0 for the cluster's default."""

    def __init__(self, runtime: ClientRuntime, options: TransportOptions) -> None:
        self._runtime = runtime
        self._options = options
        self.of_tasks = options.max_message_bytes + _WRAPPING if options.max_message_bytes else 0
        self.of_private = max(self.of_tasks, LARGE_RECORD)
        """The limit for an exchange's topic. A worker sends all its revoked ids in one message."""
        self._dead_letter = options.group.get("dead_letter", f"dlq.{options.namespace}")
        self._raised: set[str] = set()

    def _wanted(self, topic: str) -> int:
        namespace = self._options.namespace
        if topic.removeprefix(DELAY_PREFIX).startswith(f"{namespace}."):
            return self.of_tasks
        if topic.startswith(f"{namespace}-exchange.") or topic == self._options.exchange_topic(""):
            return self.of_private
        return self.of_tasks + REASON_BYTES if topic == self._dead_letter else 0

    async def apply_option(self) -> None:
        """Apply `max_message_bytes` to all existing topics."""
        if self.of_tasks:
            with explained():
                names = [
                    topic.name for topic in await self._runtime.admin.topics() if self._wanted(topic.name)
                ]
            for start in range(0, len(names), _AT_ONCE):
                await asyncio.gather(*map(self._raise, names[start : start + _AT_ONCE]))

    def check_task(self, size: int) -> None:
        """Refuse a message for a shared queue that exceeds `max_message_bytes`."""
        if (most := self._options.max_message_bytes) and size > most:
            raise RecordTooLargeError(
                f"A message of {size} bytes exceeds max_message_bytes={most}. Raise that transport option."
            )

    async def admit_private(self, topic: str, size: int) -> None:
        """Make room for a message in an exchange's topic that version 0.5.0 has created."""
        if size > _USUAL_LIMIT and topic not in self._raised:
            await self._raise(topic)

    async def _raise(self, topic: str) -> None:
        """A refusal is only logged, because a write reports whether its record was too large."""
        cluster = self._runtime.cluster
        wanted = {_LIMIT: str(self._wanted(topic))}
        try:
            with explained():
                async with asyncio.timeout(cluster.options.request_timeout):
                    limit = (await self._runtime.admin.effective_configs(topic, [_LIMIT])).get(_LIMIT)
                    if limit and int(limit) < int(wanted[_LIMIT]):
                        await alter_configs(cluster, TOPIC, topic, wanted)
                        await cluster.refresh([topic])
                        await await_configs(cluster, leaders_of(cluster, topic), TOPIC, topic, wanted)
        except KafkaError as error:
            _log.warning("cannot raise %s of %s to %s: %s", _LIMIT, topic, wanted[_LIMIT], error)
        else:
            self._raised.add(topic)
