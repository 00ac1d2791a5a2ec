"""Many producers that behave alike: `python -m chaos.harness.clients.neighbours PLAN`.

The process announces its readiness once all are connected. Their records are not judged.
"""

import argparse
import asyncio
import contextlib
import time
from collections.abc import AsyncIterator, Sequence
from pathlib import Path

import msgspec

from chaos.harness.clients.crew import CrewError
from chaos.harness.clients.logins import stored_login
from chaos.launch import module_command
from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.frequent.produce_client import encode_produce_request
from kafkawire.produce import ProducePartition, ProduceRequest
from kafkawire.protocol.configs.alter_client_quotas import AlterClientQuotasRequest
from kafkawire.records import build_batch
from kraft.client.cluster import ClusterClient
from kraft.client.connections import CONNECTION_FAILURES, Connection, dial_tcp, open_connection
from kraft.client.security.options import PLAINTEXT
from kraft.launch.children import ManagedProcess
from kraft.launch.local_cluster import HOST
from kraft.process.readiness import NodeAddresses, announce_ready
from kraft.system.parent_exit import die_with_parent

LIFETIME = 150.0
"""Seconds after which the process ends by itself."""
CONNECTING = 40
"""Connections that are opened at a time. Apache Kafka's listen queue has 50 places."""
UPLOAD_STEP = 0.5
"""Seconds between two pieces of a slow upload."""
UPLOAD_VERSION = 9


class Habit(msgspec.Struct, frozen=True):
    """What each producer does. A request has one record of `record_bytes` for each partition.

    The producer keeps `in_flight` requests in flight, and ignores throttle times. With `upload_rate`, it
    sends that many bytes a second instead, with acks=0.
    """

    client_id: str
    record_bytes: int
    in_flight: int = 5
    pause: float = 0.0
    """Seconds between a response and the next request."""
    upload_rate: int = 0


OVER_QUOTA = Habit("over-quota", 20_000)
QUOTA = 100_000
"""Bytes a second for all producers of OVER_QUOTA together."""
SLOW_UPLOADS = Habit("slow-uploads", 1_000_000, upload_rate=50_000)
SATURATING = Habit("saturating", 100)
STEADY = Habit("steady", 100, in_flight=1, pause=0.01)


class NeighboursPlan(msgspec.Struct, frozen=True):
    """`partitions` has the partitions to write, by their leader's port on loopback.

    Each of those brokers gets `count` connections. `logins` is as in `Task`.
    """

    habit: Habit
    count: int
    topic: str
    partitions: dict[int, list[int]]
    logins: str = ""


@contextlib.asynccontextmanager
async def neighbours(plan: NeighboursPlan, log: Path) -> AsyncIterator[None]:
    """Run the producers in a process of their own during the block. Raises StartError or CrewError."""
    command = module_command("chaos.harness.clients.neighbours", msgspec.json.encode(plan).decode())
    process = ManagedProcess(plan.habit.client_id, command, log)
    try:
        await process.start(timeout=None)
        yield
        if not process.running:
            raise CrewError(f"{process.name} ended early: {process.log_tail()}")
    finally:
        if process.running:
            await process.kill()


async def set_quota(client: ClusterClient, rate: float | None) -> None:
    """Limit the producers of OVER_QUOTA, or lift the limit. Raises KafkaError or CONNECTION_FAILURES."""
    make = AlterClientQuotasRequest.EntryData
    entry = make(
        entity=[make.EntityData(entity_type="client-id", entity_name=OVER_QUOTA.client_id)],
        ops=[make.OpData(key="producer_byte_rate", value=float(rate or 0), remove=rate is None)],
    )
    (result,) = (await client.call_any(ApiKey.ALTER_CLIENT_QUOTAS, AlterClientQuotasRequest([entry]))).entries
    if result.error_code:
        raise KafkaError(ErrorCode(result.error_code), result.error_message or "")


async def _connect(plan: NeighboursPlan, port: int) -> list[Connection]:
    security = stored_login(plan.logins, "admin", f"{HOST}:{port}").security() if plan.logins else PLAINTEXT
    connections: list[Connection] = []
    while left := plan.count - len(connections):
        connections += await asyncio.gather(
            *(
                open_connection(dial_tcp, HOST, port, plan.habit.client_id, LIFETIME, security)
                for _ in range(min(left, CONNECTING))
            )
        )
    return connections


def _request(plan: NeighboursPlan, partitions: Sequence[int]) -> ProduceRequest:
    batch = memoryview(build_batch([(round(time.time() * 1000), None, bytes(plan.habit.record_bytes))]))
    batches = [ProducePartition(plan.topic, index, batch) for index in partitions]
    return ProduceRequest(None, 0 if plan.habit.upload_rate else -1, 30_000, batches)


async def _produce(connection: Connection, request: ProduceRequest, pause: float) -> None:
    """Keep one request in flight, until the connection fails."""
    with contextlib.suppress(KafkaError, *CONNECTION_FAILURES):
        while True:
            await connection.send(ApiKey.PRODUCE, request)
            if pause:
                await asyncio.sleep(pause)


async def _upload(connection: Connection, frame: bytes, rate: int, head_start: float) -> None:
    """Send the frame again and again. The share `head_start` goes at once, to put the uploads out of step."""
    sent = 0
    count = round(len(frame) * head_start)
    with contextlib.suppress(*CONNECTION_FAILURES):
        await asyncio.sleep(head_start * UPLOAD_STEP)
        while True:
            transport = connection._open_transport()  # a client has no public way to send half a request
            if not transport.get_write_buffer_size():
                piece = frame[sent : sent + count]
                transport.write(piece)
                sent = (sent + len(piece)) % len(frame)
                count = round(rate * UPLOAD_STEP)
            await asyncio.sleep(UPLOAD_STEP)


async def _run(plan: NeighboursPlan, ready_fd: int) -> None:
    habit = plan.habit
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(LIFETIME), asyncio.TaskGroup() as group:
            connected = {port: await _connect(plan, port) for port in plan.partitions}
            announce_ready(ready_fd, NodeAddresses(0, (habit.client_id, 0)))
            for port, connections in connected.items():
                request = _request(plan, plan.partitions[port])
                frame = encode_produce_request(UPLOAD_VERSION, 1, request, habit.client_id)
                for number, connection in enumerate(connections):
                    if habit.upload_rate:
                        group.create_task(_upload(connection, frame, habit.upload_rate, number / plan.count))
                        continue
                    for _ in range(habit.in_flight):
                        group.create_task(_produce(connection, request, habit.pause))


def main() -> None:
    """Run the producers of one plan."""
    parser = argparse.ArgumentParser(prog="chaos.harness.clients.neighbours")
    parser.add_argument("plan")
    parser.add_argument("--ready-fd", type=int, required=True)
    parser.add_argument("--parent-pid", type=int, required=True)
    arguments = parser.parse_args()
    die_with_parent(arguments.parent_pid)
    asyncio.run(_run(msgspec.json.decode(arguments.plan, type=NeighboursPlan), arguments.ready_fd))


if __name__ == "__main__":
    main()
