"""Saturates three nodes with requests of 16 small batches, as Java's producers send them.

librdkafka puts only one partition into a request, so this load sends prebuilt requests.
"""

import contextlib
import selectors
import time
from collections import deque
from collections.abc import Iterator

from confluent_kafka.admin import AdminClient

from benchmarks.clients import TIMEOUT, ClientFailedError
from benchmarks.comparison.turns import Outcome, Side, Turn
from benchmarks.loads import wait_until
from benchmarks.parts.wire import Wire
from kafkawire.frequent.produce_client import decode_produce_response, encode_produce_request
from kafkawire.produce import ProducePartition, ProduceRequest
from kafkawire.records import build_batch

BATCHES = 16
PRODUCERS = 10
IN_FLIGHT = 5
REQUESTS = 50
"""The requests on each connection in a turn."""
VERSION = 9


class _Connection:
    """One producer's connection to one node."""

    def __init__(self, wire: Wire, request: bytes) -> None:
        self.wire = wire
        self._request = request
        self.sent_at: deque[float] = deque()
        self.unsent = 0

    def fill(self) -> None:
        while self.unsent and len(self.sent_at) < IN_FLIGHT:
            self.unsent -= 1
            self.sent_at.append(time.perf_counter())
            self.wire.socket.sendall(self._request)

    def receive_errors(self) -> set[int]:
        results = decode_produce_response(VERSION, memoryview(self.wire.receive())).results
        return {result.error_code for result in results if result.error_code}

    def is_served(self) -> bool:
        self.wire.socket.sendall(self._request)
        return not self.receive_errors()


@contextlib.contextmanager
def small_batches(side: Side) -> Iterator[Turn]:
    """Each node leads 16 partitions. A batch has one record of 100 bytes."""
    topic = side.new_topic(BATCHES * len(side.rival.processes), {"min.insync.replicas": "2"})
    cluster = AdminClient(dict(side.client)).list_topics(topic, TIMEOUT)
    partitions = cluster.topics[topic].partitions.values()
    batch = memoryview(build_batch([(round(time.time() * 1000), b"k", bytes(100))]))
    with contextlib.ExitStack() as stack:
        connections = []
        for broker in cluster.brokers.values():
            led = [ProducePartition(topic, each.id, batch) for each in partitions if each.leader == broker.id]
            request = encode_produce_request(VERSION, 1, ProduceRequest(None, -1, 30_000, led))
            for _ in range(PRODUCERS):
                wire = stack.enter_context(Wire(str(broker.host), broker.port))
                connections.append(_Connection(wire, request))
            wait_until(connections[-1].is_served, f"node {broker.id} refuses batches")
        yield lambda: _turn(side, connections)


def _turn(side: Side, connections: list[_Connection]) -> Outcome:
    waits: list[float] = []
    with selectors.DefaultSelector() as selector, side.metered("small batches") as measured:
        for connection in connections:
            selector.register(connection.wire.socket, selectors.EVENT_READ, connection)
            connection.unsent = side.scaled(REQUESTS)
            connection.fill()
        while len(waits) < side.scaled(REQUESTS) * len(connections):
            if not (ready := selector.select(TIMEOUT)):
                raise ClientFailedError("responses are missing")
            for key, _ in ready:
                if errors := key.data.receive_errors():
                    raise ClientFailedError(f"batches were refused with the errors {errors}")
                waits.append(time.perf_counter() - key.data.sent_at.popleft())
                key.data.fill()
    return Outcome.of(measured, len(waits), "request", waits)
