"""Collects results from all shards of one broker."""

import asyncio
from collections.abc import Callable

from coordinator.decision import Shard
from kafkawire.errors import ErrorCode, KafkaError
from kraft.server.broker.coordination.runtime import CoordinatorRuntime


async def listing[S: Shard, R](
    runtime: CoordinatorRuntime[S], read: Callable[[S, float, int], list[R]]
) -> list[R]:
    """Concatenate `read(shard, now, now_ms)` over all local shards; see `CoordinatorRuntime.observe`.

    Shards that have just moved are listed by their new broker. Raises
    KafkaError(COORDINATOR_LOAD_IN_PROGRESS).
    """
    runtime.check_complete()
    found: list[R] = []
    for index in runtime.indices():
        try:
            found += await runtime.observe(index, read)
        except KafkaError as error:
            if error.code is not ErrorCode.NOT_COORDINATOR:
                raise
        await asyncio.sleep(0)  # a shard may have thousands of entries
    return found
