"""Collects the size of the schema registry, and a broker's responses for it."""

from kraft.server.broker.registry.registry import Registry
from kraft.server.metrics.catalogue import RegistryMetrics
from kraft.server.metrics.exposition import Exposition


async def collect_registry(registry: Registry, out: Exposition) -> None:
    """An unused registry has no series."""
    for status, count in sorted(registry.responses.items()):
        out.add(RegistryMetrics.RESPONSES, count, str(status))
    if (shard := registry.runtime.shard(0)) is not None:
        out.add(RegistryMetrics.SUBJECTS, len(shard.subjects))
        out.add(RegistryMetrics.SCHEMAS, len(shard.schemas))
        out.add(RegistryMetrics.MEMORY, shard.memory)
