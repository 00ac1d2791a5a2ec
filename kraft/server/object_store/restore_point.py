"""Reads and checks the catalog from which an entire cluster is restored."""

import asyncio
import contextlib
from collections.abc import Sequence
from typing import Final, NamedTuple

from kafkawire.private.backups import NewerData
from kraft.server.object_store.newer_data import find_newer_data
from kraft.server.object_store.reading import read_catalog
from kraft.server.object_store.secrets import authority_of, metadata_of
from kraft.server.object_store.store import ObjectStore
from logstore.remote.extents import BucketError, DamagedObjectError, MissingObjectError
from metadata.configs.bucket_keys import SECRETS_KEY
from metadata.configs.restore_keys import WITHOUT_SECRETS
from metadata.image import MetadataImage
from metadata.levels import CLUSTER_VERSION, NEWEST_LEVEL, level_of, too_new
from replication.backups.catalog import Catalog
from replication.backups.names import CatalogName

TRIED_CATALOGS: Final = 5
"""Catalogs that are read in search of an intact one."""


class OpenedPoint(NamedTuple):
    """A catalog with its metadata, the newest readable metadata in the backup, and the data in between."""

    catalog: Catalog
    image: MetadataImage
    newest: MetadataImage
    newer: NewerData | None


async def open_point(
    store: ObjectStore,
    names: Sequence[CatalogName],
    name: CatalogName,
    key: str | None,
    *,
    without_secrets: bool,
) -> OpenedPoint:
    """Read the catalog `name` of the sorted listing `names`. Raises BucketError, with a remedy."""
    try:
        catalog, image = await _read(store, name)
    except (DamagedObjectError, MissingObjectError) as error:
        earlier = await _last_intact(
            store, [other for other in names if other.is_whole and other.number < name.number]
        )
        remedy = "Put an intact copy there" if earlier is None else f"Use --at {earlier[0].name.number}"
        raise BucketError(f"{error}. {remedy}") from None
    if catalog.secrets is not None and not without_secrets:
        try:
            image = await _with_secrets(catalog, key)
        except BucketError as error:
            raise BucketError(
                f"{error}. To continue without the secrets, set {WITHOUT_SECRETS}=true"
            ) from None
    _, newest = await _last_intact(store, [other for other in names if other > name]) or (catalog, image)
    return OpenedPoint(catalog, image, newest, await find_newer_data(store, names, catalog))


async def find_authority(
    store: ObjectStore, names: Sequence[CatalogName], chosen: Catalog, key: str
) -> bytes | None:
    """The newest certificate authority that the key decrypts, from the chosen catalog on.

    The clients do not go back in time with the restore. After a rollover they trust only the new authority.
    """
    later = [name for name in names if name > chosen.name]
    for name in reversed(later[-TRIED_CATALOGS:]):
        with contextlib.suppress(BucketError):
            catalog = await read_catalog(store, str(name))
            if authority := await asyncio.to_thread(authority_of, catalog, key):
                return authority
    return await asyncio.to_thread(authority_of, chosen, key)


async def _read(store: ObjectStore, name: CatalogName) -> tuple[Catalog, MetadataImage]:
    catalog = await read_catalog(store, str(name))
    image = await asyncio.to_thread(metadata_of, catalog, None)
    if (level := level_of(image, CLUSTER_VERSION)) > NEWEST_LEVEL:
        raise BucketError(f"{name} has {too_new(level)}")
    return catalog, image


async def _with_secrets(catalog: Catalog, key: str | None) -> MetadataImage:
    if not catalog.secrets:
        raise BucketError(f"the backup lacks its users and other secrets: its cluster had no {SECRETS_KEY}")
    if not key:
        raise BucketError(f"the backup has encrypted users or other secrets, and {SECRETS_KEY} is not set")
    return await asyncio.to_thread(metadata_of, catalog, key)


async def _last_intact(
    store: ObjectStore, names: Sequence[CatalogName]
) -> tuple[Catalog, MetadataImage] | None:
    """A newer release may have written the later catalogs. The margins of the ids make up for those."""
    for name in reversed(names[-TRIED_CATALOGS:]):
        with contextlib.suppress(BucketError):
            return await _read(store, name)
    return None
