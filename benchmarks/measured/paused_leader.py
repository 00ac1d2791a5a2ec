"""Write outage when a leader is paused with SIGSTOP: its connections stay open but unresponsive.

The cluster's part lasts until another broker leads and accepts a record with acks=all. A plain connection to
a running broker measures it. A producer may wait longer for its in-flight requests to the paused broker.
librdkafka abandons them after socket.timeout.ms: a minute by default, 1 s here.
"""

import asyncio
import signal
import time
from collections.abc import Sequence

from benchmarks.bench import Bench
from benchmarks.clients import ClientFailedError
from benchmarks.figures import Figure
from benchmarks.parts.wire import Wire
from benchmarks.scene import TIMEOUT, TOPIC, Scene, figures, scene, trials
from kafkawire.apis import ApiKey
from kafkawire.frequent.produce_client import decode_produce_response, encode_produce_request
from kafkawire.produce import ProducePartition, ProduceRequest
from kafkawire.protocol.cluster.metadata import MetadataRequest
from kafkawire.records import build_batch
from kraft.launch.local_cluster import HOST

SOCKET_TIMEOUT_MS = 1000
METADATA_VERSION = 9
PRODUCE_VERSION = 9


async def measure(bench: Bench) -> Sequence[Figure]:
    """Measure the cluster's outage and the producer's wait in the same trials."""
    accepted: list[float] = []
    async with scene(bench, {"socket.timeout.ms": SOCKET_TIMEOUT_MS}) as setup:
        waits = await trials("pause a leader", bench.rounds(5, 2), lambda: _pause(setup, accepted), bench)
    client = f"socket.timeout.ms={SOCKET_TIMEOUT_MS}"
    return [
        *figures("leader paused: time until another broker accepts writes", accepted),
        *figures(f"leader paused: a producer's wait with {client}", waits),
    ]


async def _pause(setup: Scene, accepted: list[float]) -> float:
    leader = await setup.leader()
    ports = {
        node.node_id: node.kafka_port for node in setup.cluster.plan.nodes if node.kafka_port is not None
    }
    paused = next(node_id for node_id in ports if setup.cluster.processes[node_id] is leader)
    await setup.traffic.flows(time.perf_counter())
    struck = time.perf_counter()
    leader.send_signal(signal.SIGSTOP)
    try:
        accepted.append(await asyncio.to_thread(accepted_again, ports, paused) - struck)
        await setup.traffic.flows(time.perf_counter())
        return setup.traffic.longest_gap(struck)
    finally:
        leader.send_signal(signal.SIGCONT)


def accepted_again(ports: dict[int, int], paused: int) -> float:
    """The time at which a leader other than `paused` accepts a record with acks=all."""
    deadline = time.monotonic() + TIMEOUT
    witness = next(port for node_id, port in ports.items() if node_id != paused)
    with Wire(HOST, witness) as wire:
        while (leader := _leader(wire)) in (paused, -1):
            if time.monotonic() > deadline:
                raise ClientFailedError(f"{paused} still leads")
            time.sleep(0.02)
    batch = memoryview(build_batch([(round(time.time() * 1000), None, b"accepted")]))
    request = ProduceRequest(None, -1, 30_000, [ProducePartition(TOPIC, 0, batch)])
    with Wire(HOST, ports[leader]) as wire:
        while time.monotonic() < deadline:
            wire.socket.sendall(encode_produce_request(PRODUCE_VERSION, 1, request, "benchmark"))
            (result,) = decode_produce_response(PRODUCE_VERSION, memoryview(wire.receive())).results
            if not result.error_code:
                return time.perf_counter()
            time.sleep(0.02)
    raise ClientFailedError(f"the new leader returned error {result.error_code}")


def _leader(wire: Wire) -> int:
    metadata = MetadataRequest
    request = metadata(topics=[metadata.MetadataRequestTopic(name=TOPIC)], allow_auto_topic_creation=False)
    (topic,) = wire.call(ApiKey.METADATA, METADATA_VERSION, request).topics
    return int(topic.partitions[0].leader_id)
