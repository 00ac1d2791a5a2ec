"""An answered request frees its buffers at once. The garbage collector counts objects, and ignores bytes."""

import contextlib
import gc
from collections.abc import Iterator
from pathlib import Path

import pytest

from benchmarks.holds.long_requests import long_request
from kafkawire.apis import ApiKey
from kafkawire.compression import Compression
from kafkawire.errors import ErrorCode
from kafkawire.records import build_batch
from kraft.launch.local_cluster import plan_cluster
from kraft.server.broker.record_work import USUAL_BYTES
from kraft.server.stepping import scheduler
from tests.broker.handlers.test_requests_in_steps import BATCHES, ask
from tests.own_nodes import OwnNodes

LARGE = 300_000


@contextlib.contextmanager
def garbage() -> Iterator[list[object]]:
    """Keep the new objects that only the garbage collector would free. `gc.collect` fills the list."""
    gc.freeze()
    gc.set_debug(gc.DEBUG_SAVEALL)
    try:
        yield gc.garbage
    finally:
        gc.set_debug(0)
        gc.garbage.clear()


async def test_checked_batches_are_not_left_to_the_garbage_collector(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(scheduler, "TURN", 0)
    cases = {
        "valid": (b"key", LARGE, Compression.NONE, ErrorCode.NONE),
        "without keys": (None, LARGE, Compression.NONE, ErrorCode.INVALID_RECORD),
        "highly compressed": (b"key", USUAL_BYTES, Compression.GZIP, ErrorCode.NONE),
    }
    left = {}
    async with contextlib.AsyncExitStack() as stack:
        nodes = OwnNodes(plan_cluster(1, 1, tmp_path), stack, tmp_path, {"log.cleanup.policy": "compact"})
        await nodes.start(nodes.plan.nodes)
        port = nodes.plan.nodes[0].kafka_port
        await ask(port, long_request(ApiKey.METADATA, "topics", 1, 1))
        for name, (key, size, compression, code) in cases.items():
            records = build_batch([(1, key, bytes(size // 1000))] * 1000, compression=compression)
            frame = long_request(ApiKey.PRODUCE, BATCHES, 1, 12, acks=1, records=records)
            with garbage() as found:
                assert (await ask(port, frame)).responses[0].partition_responses[0].error_code == code
                gc.collect()
                left[name] = any(type(each) is memoryview and len(each) >= LARGE for each in found)
    assert left == dict.fromkeys(cases, False)
