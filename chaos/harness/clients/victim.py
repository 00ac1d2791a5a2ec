"""A modest client whose waits show whether its neighbours, or a disk, hold up a broker.

Each second, the victim writes 100 small records and a large one to one partition, reads them, and asks for
metadata ten times. Each kind of request has a connection of its own. The victim retries nothing.
"""

import asyncio
import contextlib
import time
from bisect import bisect_right
from collections.abc import AsyncIterator, Awaitable, Iterator
from dataclasses import dataclass, field
from typing import NamedTuple

from kafkawire.apis import ApiKey
from kafkawire.batches.header import headers
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.fetch import FetchPartition, FetchRequest
from kafkawire.frequent.metadata_client import MetadataRequest
from kafkawire.produce import ProducePartition, ProduceRequest
from kafkawire.records import build_batch
from kraft.client.connections import (
    CONNECTION_FAILURES,
    Connection,
    dial_tcp,
    failure_reason,
    open_connection,
)
from kraft.client.security.options import PLAINTEXT, Security
from kraft.launch.local_cluster import HOST

SMALL = "a small write"
LARGE = "a write of 500 kB"
READ = "a read"
METADATA = "a Metadata request"
SMALL_BYTES = 100
LARGE_BYTES = 500_000
INTERVALS = {SMALL: 0.01, LARGE: 1.0, METADATA: 0.1}
"""Seconds between two requests, or records."""
FETCH_BYTES = 1024 * 1024
TIMEOUT = 60.0
GRACE = 2.0
"""Seconds that the last requests get after a watch. A request without a response counts until then."""


class Place(NamedTuple):
    """A partition, and the port of its leader on loopback."""

    port: int
    topic: str
    partition: int = 0


@dataclass(slots=True)
class Waits:
    """The seconds of each request, by kind. A read counts from its record's acknowledgement."""

    seconds: dict[str, list[float]] = field(
        default_factory=lambda: {kind: [] for kind in (SMALL, LARGE, READ, METADATA)}
    )
    failures: list[str] = field(default_factory=list)

    @property
    def longest(self) -> float:
        return max(max(durations, default=0.0) for durations in self.seconds.values())

    def starvation(self, patience: float, write_patience: float | None = None) -> Iterator[str]:
        """Describe each failure, and each kind of request that has once waited for longer than `patience`.

        `write_patience` replaces those seconds for writes.
        """
        limits = dict.fromkeys((SMALL, LARGE), write_patience or patience)
        yield from self.failures
        for kind, seconds in self.seconds.items():
            if not seconds:
                yield f"{kind} was never completed"
            elif max(seconds) > limits.get(kind, patience):
                yield f"{kind} waited for {max(seconds):.1f} s"


class Victim:
    """Works only during `watch`."""

    def __init__(self, place: Place, security: Security = PLAINTEXT) -> None:
        self._place = place
        self._security = security
        self._next_offset = 0
        self._is_ending = False
        self._acknowledged: list[tuple[int, float]] = []
        """Each batch's offset, with the time."""
        self._read: list[tuple[int, float]] = []
        """The reader's next offset, with the time."""

    @contextlib.asynccontextmanager
    async def watch(self) -> AsyncIterator[Waits]:
        """Work during the block. The waits are complete after it. Raises one of CONNECTION_FAILURES."""
        waits = Waits()
        self._is_ending = False
        self._acknowledged = []
        self._read = []
        with contextlib.ExitStack() as stack:
            connections = {}
            for kind in waits.seconds:
                opening = open_connection(dial_tcp, HOST, self._place.port, "victim", TIMEOUT, self._security)
                connections[kind] = stack.enter_context(contextlib.closing(await opening))
            reader = asyncio.create_task(_noting_failure(READ, self._consume(connections.pop(READ)), waits))
            senders = [
                asyncio.create_task(_noting_failure(kind, self._repeat(kind, connection, waits), waits))
                for kind, connection in connections.items()
            ]
            try:
                yield waits
                self._is_ending = True
                await asyncio.wait(senders, timeout=GRACE)
                await self._let_reader_finish()
            finally:
                for task in (reader, *senders):
                    task.cancel()
                await asyncio.wait([reader, *senders])
        waits.seconds[READ] += self._read_waits()

    async def _repeat(self, kind: str, connection: Connection, waits: Waits) -> None:
        """Keep one request in flight. What falls due meanwhile waits, and that wait counts."""
        interval = INTERVALS[kind]
        due = time.monotonic()
        while not self._is_ending:
            if (now := time.monotonic()) < due:
                await asyncio.sleep(min(due - now, 0.1))
                if (now := time.monotonic()) < due:
                    continue
                due = now  # a late timer is not the broker's fault
            began = [due + number * interval for number in range(1 + int((now - due) / interval))]
            due = began[-1] + interval
            try:
                await self._request(kind, connection, len(began))
            finally:
                waits.seconds[kind] += [time.monotonic() - start for start in began]

    async def _request(self, kind: str, connection: Connection, count: int) -> None:
        _, topic, partition = self._place
        if kind == METADATA:
            await connection.send(ApiKey.METADATA, MetadataRequest((topic,)))
            return
        values = [bytes(SMALL_BYTES)] * count if kind == SMALL else [bytes(LARGE_BYTES)]
        batch = build_batch([(round(time.time() * 1000), None, value) for value in values])
        request = ProduceRequest(None, -1, 30_000, [ProducePartition(topic, partition, memoryview(batch))])
        (result,) = (await connection.send(ApiKey.PRODUCE, request)).results
        _check(result.error_code)
        self._acknowledged.append((result.base_offset, time.monotonic()))

    async def _consume(self, connection: Connection) -> None:
        _, topic, partition = self._place
        while True:
            wanted = FetchPartition(
                topic=topic,
                partition=partition,
                current_leader_epoch=-1,
                fetch_offset=self._next_offset,
                last_fetched_epoch=-1,
                log_start_offset=-1,
                max_bytes=FETCH_BYTES,
            )
            request = FetchRequest(
                replica_id=-1,
                max_wait_ms=500,
                min_bytes=1,
                max_bytes=FETCH_BYTES,
                isolation_level=0,
                session_id=0,
                session_epoch=-1,
                partitions=[wanted],
                forgotten=[],
                rack_id="",
            )
            (result,) = (await connection.send(ApiKey.FETCH, request)).results
            _check(result.error_code)
            for _, header in headers(result.records.view):
                self._next_offset = header.next_offset
            self._read.append((self._next_offset, time.monotonic()))

    async def _let_reader_finish(self) -> None:
        last = max((offset for offset, _ in self._acknowledged), default=-1)
        deadline = time.monotonic() + GRACE
        while self._next_offset <= last and time.monotonic() < deadline:  # noqa: ASYNC110
            await asyncio.sleep(0.01)

    def _read_waits(self) -> Iterator[float]:
        ended = time.monotonic()
        for offset, acknowledged in self._acknowledged:
            index = bisect_right(self._read, offset, key=lambda read: read[0])
            yield max(0.0, (self._read[index][1] if index < len(self._read) else ended) - acknowledged)


async def _noting_failure(kind: str, work: Awaitable[None], waits: Waits) -> None:
    try:
        await work
    except (KafkaError, *CONNECTION_FAILURES) as error:
        waits.failures.append(f"{kind} failed: {failure_reason(error)}")


def _check(error_code: int) -> None:
    if error_code:
        raise KafkaError(ErrorCode(error_code), ErrorCode(error_code).name)
