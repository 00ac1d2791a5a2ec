"""Encodes a catalog as its differences from a base, so that a restore point repeats little.

The base is an earlier catalog's content, in a data object. A catalog takes over the base of its predecessor,
or else stores its own content as the new base. Each catalog has all differences from the base, so a reader
needs two objects, and no other catalog.
"""

import asyncio
import contextlib
from typing import Final

from crc32c import crc32c
from msgspec.structs import replace

from kraft.server.object_store.reading import read_extent
from kraft.server.object_store.store import ObjectStore
from logstore.remote.extents import DamagedObjectError, Extent, MissingObjectError
from replication.backups.catalog import Catalog, encode_base, encode_catalog, encode_differences
from replication.backups.names import data_number

SMALLEST_BASE: Final = 4096
"""Bytes below which a catalog stands alone. A file takes that much on a disk anyway."""
CATALOGS_PER_BASE: Final = 240
"""Limits the restore points that a damaged base takes with it: two hours at the default interval."""


async def encode_with_base(
    store: ObjectStore, catalog: Catalog, old_base: Extent | None, new_base_name: str
) -> tuple[Catalog, bytes]:
    """The catalog with its base, and the bytes of the catalog's object. Raises BucketError.

    The old base is read each time. That costs a request, and no catalog then rests on a base that is lost.
    """
    if old_base is not None:
        with contextlib.suppress(DamagedObjectError, MissingObjectError):
            content = await read_extent([store], old_base)
            data = await asyncio.to_thread(encode_differences, catalog, old_base, content)
            if _is_worth_keeping(old_base, catalog.name.number, len(data)):
                return replace(catalog, base=old_base), data
    content = await asyncio.to_thread(encode_base, catalog)
    if len(content) < SMALLEST_BASE:
        return catalog, encode_catalog(catalog)
    base = Extent(new_base_name, 0, len(content), crc32c(content))
    await store.put(new_base_name, content)
    return replace(catalog, base=base), await asyncio.to_thread(encode_differences, catalog, base, content)


def _is_worth_keeping(base: Extent, number: int, difference_bytes: int) -> bool:
    """Whether the catalogs since the base have cost less than a new base.

    The differences grow from nothing to their present size, so on average they had half that size.
    """
    catalogs = number - (data_number(base.object_name) or 0)
    return catalogs < CATALOGS_PER_BASE and catalogs * difference_bytes / 2 < base.size
