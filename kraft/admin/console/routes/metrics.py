"""The route that serves Prometheus metrics of any Kafka cluster, from the shared samples."""

import asyncio
from collections.abc import AsyncGenerator
from typing import Final

from kraft.admin.console.api.call import ApiCall
from kraft.admin.console.api.route import StreamedBody
from kraft.admin.console.sampling import DELAY_TOPIC_SECONDS
from kraft.admin.operations.errors import FailureKind, OperationError
from kraft.admin.operations.queues.depths import read_depths
from kraft.process.clock import SystemClock

TEXT: Final = "text/plain"


async def get_metrics(call: ApiCall) -> StreamedBody:
    """Serve the brokers, offsets, lags and queues in Prometheus' text format.

    The status is 503 while the cluster is unreachable. A node serves its own metrics at this path.
    """
    from kraft.admin.console.exporter import ClusterSample, exposition

    view = await call.console.sampling.view()
    if view.error is not None:
        raise OperationError(FailureKind.UNAVAILABLE, view.error, "See `kraft cluster`.")
    watcher = call.console.sampling.watcher
    sample = ClusterSample(
        view, watcher.metadata, watcher.traffic.measures, watcher.topics, watcher.groups, watcher.queues
    )
    reader = call.console.sampling.delay_topics
    depths = await read_depths(
        call.target, reader, sample.queues.queues, sample.metadata, DELAY_TOPIC_SECONDS
    )
    sample = sample._replace(depths=depths)

    async def chunks() -> AsyncGenerator[bytes]:
        yield await asyncio.to_thread(exposition, sample, SystemClock().wall_ms())

    return StreamedBody(TEXT, chunks())
