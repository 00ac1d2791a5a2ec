"""Computes metadata images once for all simulated nodes.

All nodes decode the same records and apply them to the same images. Records and images are immutable, so
nodes in one process can share them.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import cache

from metadata import loader
from metadata.image import MetadataImage
from metadata.records import MetadataRecord


@contextmanager
def shared_images() -> Iterator[None]:
    """Cache decoded records and the resulting images inside the block."""
    names = vars(loader)
    decode, replay = names["decode_record"], names["replay"]
    known: dict[tuple[int, ...], tuple[MetadataImage, Sequence[MetadataRecord], MetadataImage]] = {}

    def replayed(image: MetadataImage, records: Sequence[MetadataRecord], first_offset: int) -> MetadataImage:
        key = (id(image), first_offset, *map(id, records))
        found = known.get(key)
        if found is None:
            # The key holds object ids; keep the objects alive so that the ids are not reused.
            found = known[key] = (image, records, replay(image, records, first_offset))
        return found[2]

    names["decode_record"] = cache(decode)
    names["replay"] = replayed
    try:
        yield
    finally:
        names["decode_record"] = decode
        names["replay"] = replay
