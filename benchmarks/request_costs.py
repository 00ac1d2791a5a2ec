"""The CPU that one request costs each of several nodes. Everything here blocks.

The nodes get the same prebuilt requests in short turns, so a change in the machine's speed affects all alike.
"""

import contextlib
from collections.abc import Sequence
from typing import NamedTuple

from benchmarks import clients
from benchmarks.clients import ClientFailedError
from benchmarks.machine import CpuMeter
from benchmarks.parts.wire import Wire
from benchmarks.rivals import Rival
from kafkawire.fetch import FetchPartition, FetchRequest
from kafkawire.frequent.fetch_client import decode_fetch_response, encode_fetch_request
from kafkawire.frequent.produce_client import encode_produce_request
from kafkawire.produce import ProducePartition, ProduceRequest
from kafkawire.records import build_batch

PRODUCE_VERSION = 9
FETCH_VERSION = 12
VALUE = bytes(1000)
TURNS = 15
FETCHES_PER_TURN = 40


class Shape(NamedTuple):
    """The records of 1 kB in a batch, and in a fetch."""

    batch: int
    fetch: int


SHAPES = (Shape(1000, 1000), Shape(16, 1008), Shape(1, 64))


def costs(nodes: Sequence[Rival]) -> dict[str, list[list[float]]]:
    """For each kind of request and each turn, the microseconds of CPU in the order of `nodes`."""
    found = {}
    for shape in SHAPES:
        topic = f"batches-of-{shape.batch}"
        records = FETCHES_PER_TURN * shape.fetch
        batch = memoryview(build_batch([(1_700_000_000_000, None, VALUE)] * shape.batch))
        fetch_bytes = len(batch) * shape.fetch // shape.batch
        # The fetches read a closed segment, whose records are never fresh.
        config = {"segment.bytes": str(fetch_bytes * (FETCHES_PER_TURN + 1)), "retention.ms": "-1"}
        for node in nodes:
            clients.create_topic(node.bootstrap, topic, config=config)
        produce = ProduceRequest(None, -1, 30_000, [ProducePartition(topic, 0, batch)])
        writes = [encode_produce_request(PRODUCE_VERSION, 0, produce)] * (records // shape.batch // 10)
        found[f"produce request of {shape.batch} kB"] = _in_turns(nodes, writes)
        reads = [_fetch(topic, offset, fetch_bytes) for offset in range(0, records, shape.fetch)]
        for node in nodes:
            _check_fetch(node, reads[-1], fetch_bytes)
        found[f"cached backlog, fetch of {shape.fetch} kB in batches of {shape.batch} kB"] = _in_turns(
            nodes, reads
        )
    return found


def _fetch(topic: str, offset: int, size: int) -> bytes:
    wanted = [FetchPartition(topic, 0, -1, offset, -1, -1, size)]
    return encode_fetch_request(FETCH_VERSION, 0, FetchRequest(-1, 500, 1, size, 0, 0, -1, wanted, [], ""))


def _connect(node: Rival) -> Wire:
    host, _, port = node.bootstrap.partition(":")
    return Wire(host, int(port))


def _check_fetch(node: Rival, request: bytes, size: int) -> None:
    with _connect(node) as wire:
        wire.socket.sendall(request)
        (result,) = decode_fetch_response(FETCH_VERSION, memoryview(wire.receive())).results
    if result.records.size != size:
        raise ClientFailedError(f"a fetch got {result.records.size} bytes, not {size}")


def _in_turns(nodes: Sequence[Rival], requests: Sequence[bytes]) -> list[list[float]]:
    """The first turn warms the nodes up, and does not count."""
    with contextlib.ExitStack() as stack:
        wires = [(node, stack.enter_context(_connect(node))) for node in nodes]
        return [[_turn(*each, requests) for each in wires] for _ in range(1 + TURNS)][1:]


def _turn(node: Rival, wire: Wire, requests: Sequence[bytes]) -> float:
    meter = CpuMeter(node.pids)
    for request in requests:
        wire.socket.sendall(request)
        wire.receive()
    return sum(cpu.total for cpu in meter.read().values()) / len(requests) * 1e6
