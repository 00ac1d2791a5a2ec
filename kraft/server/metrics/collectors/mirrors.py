"""Collects a broker's share of each mirror."""

from collections import Counter

from kafkawire.private.mirrors import ProblemKind
from kraft.server.broker.broker import BrokerServer
from kraft.server.metrics.catalogue import MirrorMetrics
from kraft.server.metrics.exposition import Exposition, label


async def collect_mirrors(broker: BrokerServer, out: Exposition) -> None:
    """Add the series of the mirrors. An unknown lag has no series."""
    mirrors = broker.metadata.image.mirrors
    for name, progress in broker.context.mirrors.progress().items():
        if name not in mirrors:
            continue
        out.add(MirrorMetrics.PAUSED, mirrors[name].settings.is_paused, name)
        out.add(MirrorMetrics.COPIED, progress.copied_bytes, name)
        out.add(MirrorMetrics.SKIPPED, sum(progress.skipped.values()), name)
        problems = Counter(problem.kind for problem in progress.problems)
        for kind in ProblemKind:
            out.add(MirrorMetrics.PROBLEMS, problems[kind], name, kind.value)
        named = label("mirror", name)
        async for chunk in out.chunks(progress.partitions):
            rows = [
                (f'{named},topic="{partition.topic}",partition="{partition.partition}"', partition)
                for partition in chunk
            ]
            await out.add_rows(
                [MirrorMetrics.LAG],
                [
                    (key, [max(0, partition.source_end - partition.end)])
                    for key, partition in rows
                    if partition.source_end is not None
                ],
            )
            await out.add_rows(
                [MirrorMetrics.LAG_TIME],
                [(key, [partition.lag_ms / 1000]) for key, partition in rows if partition.lag_ms is not None],
            )
