"""A worker that does what the SDK avoids: it overstays locks, vanishes, and stays with a deposed leader.

The worker sends its own requests, in both acquire modes, and has one partition in each share session. It
sends no heartbeats, because a leader does not check assignments.
"""

import asyncio
import contextlib
import random
from collections.abc import Callable, Mapping
from typing import Any
from uuid import UUID

from msgspec.structs import replace

from chaos.judge.history import SessionIntact
from chaos.queues.members import FETCH_WAIT, outcome_for
from chaos.queues.tap import Tap, TappedCluster, acquired_in
from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.frequent.metadata_client import MetadataRequest
from kraft.client.connections import CONNECTION_FAILURES
from kraft.client.sharing.acknowledgements import GAP, RENEW, Acknowledgement, Acknowledgements
from kraft.client.sharing.capacity import Ask
from kraft.client.sharing.deliveries import Acquired, Outcome, PartitionId
from kraft.client.sharing.requests import SessionRequests

TIMEOUT = 6.0
PAUSE = 0.3
"""Seconds between two share sessions."""
MAX_BYTES = 1024 * 1024
HABITS = {"finish": 66, "dawdle": 10, "renew": 7, "overstay": 5, "idle": 4, "vanish": 4, "close": 4}
"""The weights of what a worker does with the records of a fetch."""
NAPS = {"finish": 2, "nap": 1}
"""The habits of a worker that falls behind."""
NAP = 3.5
"""Seconds. Long enough for the cleanings that remove an aborted transaction."""


async def misbehave(
    cluster: TappedCluster,
    rng: random.Random,
    is_stopped: Callable[[], bool],
    habits: Mapping[str, int] = HABITS,
) -> None:
    """Run one share session after the other."""
    queue = cluster.witness.queue
    purpose = cluster.new_purpose("unruly")
    while not is_stopped():
        index = rng.randrange(queue.partitions)
        with contextlib.suppress(KafkaError, *CONNECTION_FAILURES):
            await cluster.refresh([queue.topic])
            if (leader := cluster.known_leader(queue.topic, index)) is not None:
                place = PartitionId(UUID(bytes=cluster.topics[queue.topic].topic_id), index)
                tap = await cluster.tap(leader.node_id, purpose)
                with contextlib.closing(tap.connection):
                    await _Session(cluster, tap, place, rng).run(is_stopped, habits)
        await asyncio.sleep(PAUSE)


class _Session:
    """One share session of a new member. Any error ends the session."""

    def __init__(self, cluster: TappedCluster, tap: Tap, place: PartitionId, rng: random.Random) -> None:
        self._witness = cluster.witness
        self._tap = tap
        self._place = place
        self._rng = rng
        self._requests = SessionRequests(cluster.witness.queue.group, f"{rng.getrandbits(64):x}", MAX_BYTES)
        self._epoch = -1

    async def run(self, is_stopped: Callable[[], bool], habits: Mapping[str, int]) -> None:
        rng = self._rng
        lock = self._witness.queue.lock
        self._epoch = await self._leader_epoch()
        unsent: Acknowledgements = {}
        while not is_stopped():
            acquired = await self._fetch(unsent)
            unsent = {}
            (habit,) = rng.choices(list(habits), list(habits.values()))
            if habit == "close":
                await self._call(ApiKey.SHARE_ACKNOWLEDGE, self._requests.close())
            if habit in ("close", "vanish"):
                return
            if acquired.deliveries and habit in ("dawdle", "renew", "overstay"):
                await self._hold(0.6 * lock)
                if habit == "renew":
                    renewals = [
                        Acknowledgement(delivery.offset, delivery.offset, RENEW)
                        for delivery in acquired.deliveries
                    ]
                    await self._acknowledge({self._place: renewals})
                if habit != "dawdle":
                    await self._hold(0.7 * lock)
            unsent = self._verdicts(acquired)
            if unsent and (habit in ("idle", "nap") or rng.random() < 0.5):
                await self._acknowledge(unsent)
                unsent = {}
            if habit in ("idle", "nap"):
                await asyncio.sleep(lock if habit == "idle" else NAP)

    def _verdicts(self, acquired: Acquired) -> Acknowledgements:
        listed = [
            Acknowledgement(delivery.offset, delivery.offset, outcome_for(delivery, self._rng))
            for delivery in acquired.deliveries
        ]
        listed += [Acknowledgement(offsets[0], offsets[-1], GAP) for offsets in acquired.gaps]
        listed += [
            Acknowledgement(offsets[0], offsets[-1], Outcome.RELEASE) for offsets in acquired.unreadable
        ]
        return {self._place: sorted(listed)} if listed else {}

    async def _fetch(self, acknowledgements: Acknowledgements) -> Acquired:
        ask = Ask(records=self._rng.choice((1, 3, 10)), wait=FETCH_WAIT)
        request = self._requests.fetch({self._place: None}, ask, acknowledgements)
        response = await self._call(
            ApiKey.SHARE_FETCH, replace(request, share_acquire_mode=self._rng.randrange(2))
        )
        for part in (part for topic in response.responses for part in topic.partitions):
            if part.error_code:
                raise KafkaError(ErrorCode.of(part.error_code))
        return acquired_in(response, self._witness.queue.topic)

    async def _acknowledge(self, acknowledgements: Acknowledgements) -> None:
        await self._call(ApiKey.SHARE_ACKNOWLEDGE, self._requests.acknowledge(acknowledgements))

    async def _call(self, key: ApiKey, request: object) -> Any:
        async with asyncio.timeout(TIMEOUT):
            response = await self._tap.send(key, request)
        if response.error_code:
            raise KafkaError(ErrorCode.of(response.error_code))
        return response

    async def _hold(self, seconds: float) -> None:
        """Keep the records, then tell the judge whether the broker had to keep the locks."""
        await asyncio.sleep(seconds)
        client, queue, now, note = self._witness
        began = now()
        if await self._leader_epoch() == self._epoch:
            note(SessionIntact(client, now(), queue.group, self._tap.session, began))

    async def _leader_epoch(self) -> int:
        """The epoch that the session's own broker knows. A response also proves the connection."""
        request = MetadataRequest((self._witness.queue.topic,))
        response = await self._tap.connection.call(ApiKey.METADATA, request, TIMEOUT)
        for part in response.topics[0].partitions:
            if part.partition == self._place.partition:
                return int(part.leader_epoch)
        raise KafkaError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
