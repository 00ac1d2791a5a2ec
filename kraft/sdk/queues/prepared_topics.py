"""Lets a member fetch only from the topics for which its group was set up.

A topic with a new id may lie in a new cluster. The group has no settings there, and would skip the waiting
tasks.
"""

import asyncio
from collections.abc import Awaitable, Callable

from kafkawire.errors import KafkaError
from kraft.client.retries import RESTARTS, Backoff
from kraft.client.sharing.deliveries import PartitionId
from kraft.client.sharing.member import ShareMember
from kraft.sdk.errors import explained


class PreparedTopics:
    """The topics of one member. `set_up` configures the group for a topic; `on_failure` gets its refusal."""

    def __init__(
        self,
        member: ShareMember,
        set_up: Callable[[str], Awaitable[None]],
        on_failure: Callable[[KafkaError], object],
    ) -> None:
        self._member = member
        self._set_up = set_up
        self._on_failure = on_failure
        self._ids: dict[str, bytes] = {}
        """The id that each topic had when the group was set up for it."""
        self._renewals: dict[str, asyncio.Task[None]] = {}
        self._is_closed = False
        member.may_fetch = self._may_fetch

    async def prepare(self, topic: str) -> None:
        """Set up the group for the topic that has this name now."""
        known = self._member.cluster.topics.get(topic)
        await self._set_up(topic)
        self._ids[topic] = known.topic_id if known else b""

    def is_prepared(self, topic: str) -> bool:
        """Whether the group was set up for the topic that has this name now."""
        known = self._member.cluster.topics.get(topic)
        return known is not None and self._ids.get(topic) == known.topic_id

    def _may_fetch(self, topic: str, place: PartitionId) -> bool:
        if self._ids.get(topic) == place.topic_id.bytes:
            return True
        if topic not in self._renewals and not self._is_closed:
            self._renewals[topic] = asyncio.create_task(self._renew(topic))
        return False

    async def _renew(self, topic: str) -> None:
        try:
            with explained():
                await self.prepare(topic)
        except KafkaError as error:
            if not error.code.retriable:
                self._on_failure(error)
                return
            await Backoff(RESTARTS).pause()
        del self._renewals[topic]
        self._member.reroute()

    async def close(self) -> None:
        """End the set-ups that are under way."""
        self._is_closed = True
        if renewals := list(self._renewals.values()):
            for renewal in renewals:
                renewal.cancel()
            await asyncio.wait(renewals)
