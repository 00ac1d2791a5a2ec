"""Hundreds of clients that saturate one broker of a run: `python -m chaos.harness.clients.crowd PLAN`.

The process announces its readiness once each kind of client has been served. Its records are not judged.
The load bypasses the run's proxy, which also carries Raft's messages, and would be saturated first.
"""

import argparse
import asyncio
import contextlib
import time
from collections.abc import Awaitable, Callable

import msgspec

from chaos.harness.clients.logins import stored_login
from kafkawire.apis import ApiKey
from kafkawire.errors import KafkaError
from kafkawire.fetch import FetchPartition, FetchRequest
from kafkawire.frequent.group_traffic import CommittedPartition, CommittedTopic, OffsetCommitRequest
from kafkawire.frequent.metadata_client import MetadataRequest
from kafkawire.produce import ProducePartition, ProduceRequest
from kafkawire.protocol.groups.find_coordinator import FindCoordinatorRequest
from kafkawire.records import build_batch
from kraft.client.cluster import describe_topics
from kraft.client.connections import CONNECTION_FAILURES, Connection, dial_tcp, open_connection
from kraft.client.security.options import PLAINTEXT
from kraft.launch.local_cluster import HOST
from kraft.process.readiness import NodeAddresses, announce_ready
from kraft.system.parent_exit import die_with_parent

PRODUCERS = 160
OTHERS = 10
"""Clients of each other kind. All connections together fit into the 256 open files of macOS."""
IN_FLIGHT = 5
"""Requests that a producer sends at once, as Java's producer does when it has a backlog."""
WRITTEN_PARTITIONS = 16
PARTITION_BYTES = 1024
LIFETIME = 90.0
"""Seconds after which the process ends by itself."""
RETRY_PAUSE = 0.5


class CrowdPlan(msgspec.Struct, frozen=True):
    """The target of a crowd. `ports` has each broker's own port on loopback. `logins` is as in `Task`."""

    broker: int
    ports: dict[int, int]
    topic: str
    logins: str


class Crowd:
    """Each kind of client is a method that uses a new connection, until that connection fails."""

    def __init__(self, plan: CrowdPlan, on_ready: Callable[[], None]) -> None:
        self._plan = plan
        self._on_ready = on_ready
        address = f"{HOST}:{plan.ports[plan.broker]}"
        self._security = stored_login(plan.logins, "admin", address).security() if plan.logins else PLAINTEXT
        self._led: list[int] = []
        self._unserved = {ApiKey.PRODUCE, ApiKey.FETCH, ApiKey.OFFSET_COMMIT, ApiKey.METADATA}

    async def run(self) -> None:
        """Run all clients for LIFETIME."""
        others = [self._list_topics, self._consume, self._commit, self._learn_leaders]
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(LIFETIME), asyncio.TaskGroup() as group:
                for client in others * OTHERS + [self._produce] * PRODUCERS:
                    group.create_task(self._reconnecting(client))

    async def _reconnecting(self, client: Callable[[Connection], Awaitable[None]]) -> None:
        while True:
            try:
                with contextlib.closing(await self._connect(self._plan.broker)) as connection:
                    await client(connection)
            except (KafkaError, *CONNECTION_FAILURES):
                await asyncio.sleep(RETRY_PAUSE)

    async def _connect(self, broker: int) -> Connection:
        return await open_connection(
            dial_tcp, HOST, self._plan.ports[broker], "crowd", LIFETIME, self._security
        )

    def _note_served(self, key: ApiKey) -> None:
        if self._unserved == {key}:
            self._on_ready()
        self._unserved.discard(key)

    async def _led_partitions(self) -> list[int]:
        while not self._led:  # noqa: ASYNC110
            await asyncio.sleep(RETRY_PAUSE)
        return self._led

    async def _learn_leaders(self, connection: Connection) -> None:
        """Send a single request, so that this client reconnects all the time."""
        response = await connection.send(ApiKey.METADATA, MetadataRequest((self._plan.topic,)))
        for topic in describe_topics(response):
            self._led = [
                partition.index for partition in topic.partitions if partition.leader == self._plan.broker
            ]

    async def _list_topics(self, connection: Connection) -> None:
        while True:
            await connection.send(ApiKey.METADATA, MetadataRequest(None))
            self._note_served(ApiKey.METADATA)

    async def _produce(self, connection: Connection) -> None:
        batch = memoryview(build_batch([(round(time.time() * 1000), None, b"crowd")]))
        while True:
            written = (await self._led_partitions())[:WRITTEN_PARTITIONS]
            batches = [ProducePartition(self._plan.topic, index, batch) for index in written]
            request = ProduceRequest(None, -1, 30_000, batches)
            responses = await asyncio.gather(
                *[connection.send(ApiKey.PRODUCE, request) for _ in range(IN_FLIGHT)]
            )
            if not responses[0].results[0].error_code:
                self._note_served(ApiKey.PRODUCE)

    async def _consume(self, connection: Connection) -> None:
        """Read the start of all the broker's partitions again and again, without a fetch session."""
        while True:
            led = await self._led_partitions()
            request = FetchRequest(
                replica_id=-1,
                max_wait_ms=500,
                min_bytes=1,
                max_bytes=len(led) * PARTITION_BYTES,
                isolation_level=0,
                session_id=0,
                session_epoch=-1,
                partitions=[
                    FetchPartition(
                        topic=self._plan.topic,
                        partition=index,
                        current_leader_epoch=-1,
                        fetch_offset=0,
                        last_fetched_epoch=-1,
                        log_start_offset=-1,
                        max_bytes=PARTITION_BYTES,
                    )
                    for index in led
                ],
                forgotten=[],
                rack_id="",
            )
            response = await connection.send(ApiKey.FETCH, request)
            if any(not result.error_code for result in response.results):
                self._note_served(ApiKey.FETCH)

    async def _commit(self, connection: Connection) -> None:
        """Commit at the group's coordinator, until that broker refuses."""
        group = f"crowd-{self._plan.broker}"
        offsets = [CommittedPartition(index, 0, -1, "") for index in range(WRITTEN_PARTITIONS)]
        request = OffsetCommitRequest(
            group, -1, "", None, -1, [CommittedTopic(self._plan.topic, None, offsets)]
        )
        lookup = FindCoordinatorRequest(coordinator_keys=[group])
        (found,) = (await connection.send(ApiKey.FIND_COORDINATOR, lookup)).coordinators
        if not found.error_code:
            with contextlib.closing(await self._connect(found.node_id)) as coordinator:
                while True:
                    response = await coordinator.send(ApiKey.OFFSET_COMMIT, request)
                    if response.results[0].error_code:
                        break
                    self._note_served(ApiKey.OFFSET_COMMIT)
        await asyncio.sleep(RETRY_PAUSE)


def main() -> None:
    """Run one crowd."""
    parser = argparse.ArgumentParser(prog="chaos.harness.clients.crowd")
    parser.add_argument("plan")
    parser.add_argument("--ready-fd", type=int, required=True)
    parser.add_argument("--parent-pid", type=int, required=True)
    arguments = parser.parse_args()
    die_with_parent(arguments.parent_pid)
    plan = msgspec.json.decode(arguments.plan, type=CrowdPlan)
    asyncio.run(Crowd(plan, lambda: announce_ready(arguments.ready_fd, NodeAddresses(0, ("crowd", 0)))).run())


if __name__ == "__main__":
    main()
