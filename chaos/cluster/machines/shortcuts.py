"""Two shortcuts that make a history cheaper.

Identical idle polls would be much of a history's work. The simulation therefore lengthens the polling
intervals. All intervals stay below the session timeout.

All nodes apply the same records to the same images. Records and images are immutable, so nodes share them.
"""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import cache
from types import ModuleType

from chaos.simulation.planting import replaced
from kraft.client import cluster
from kraft.server.broker import broker
from kraft.server.broker.cluster import controller_client
from kraft.server.broker.metadata import feed as metadata_feed
from kraft.server.broker.transactions import coordinator
from metadata import loader
from metadata.image import MetadataImage
from metadata.records import MetadataRecord

PAUSES: tuple[tuple[ModuleType, str, float], ...] = (
    (broker, "TICK_INTERVAL", 0.4),
    (controller_client, "RETRY_BACKOFF", 0.2),
    (metadata_feed, "RETRY_BACKOFF", 0.1),
    (coordinator, "WATCH_INTERVAL", 1.5),
    (cluster, "FIRST_BACKOFF", 0.03),
    (cluster, "LAST_BACKOFF", 0.3),
)
"""Module, constant name, and simulated value in seconds."""


@contextmanager
def longer_pauses() -> Iterator[None]:
    """Use the longer polling intervals inside the block. Computation takes no virtual time."""
    with replaced([*PAUSES, (broker, "runnable_time", float)]):
        yield


@contextmanager
def shared_images() -> Iterator[None]:
    """Cache decoded records and the resulting images inside the block."""
    names = vars(loader)
    decode = names["decode_record"]
    replay = names["replay"]
    known: dict[tuple[int, ...], tuple[MetadataImage, Sequence[MetadataRecord], MetadataImage]] = {}

    def replayed(image: MetadataImage, records: Sequence[MetadataRecord], first_offset: int) -> MetadataImage:
        key = (id(image), first_offset, *map(id, records))
        found = known.get(key)
        if found is None:
            # The key holds object ids; keep the objects alive so that the ids are not reused.
            found = (image, records, replay(image, records, first_offset))
            known[key] = found
        return found[2]

    names["decode_record"] = cache(decode)
    names["replay"] = replayed
    try:
        yield
    finally:
        names["decode_record"] = decode
        names["replay"] = replay
