"""Finds the catalog from which the rounds go on, when the metadata and the prefix disagree.

A coordinator may die between its put and its commit, and recovered metadata may be days old. Each stored
catalog is valid. Tiered records may be only in the newest, so the rounds go on from that catalog.
"""

from __future__ import annotations

from kraft.process.events import Events
from kraft.server.broker.bucket.access import BucketAccess
from kraft.server.broker.bucket.rounds.calls import Calls
from kraft.server.object_store.reading import list_catalogs, read_catalog
from logstore.remote.extents import DamagedObjectError, MissingObjectError
from metadata.controller.commands.bucket_commands import CommitCatalog
from replication.backups.catalog import Catalog
from replication.backups.names import OWNERS


async def adopt_newer_catalog(access: BucketAccess, calls: Calls) -> None:
    """Commit the newest catalog of the prefix, unless its number is used. Raises BucketError, KafkaError."""
    bucket = access.image.bucket
    newer = [each for each in await list_catalogs(await access.store()) if each.number >= bucket.next_number]
    if not newer:
        return
    newest, point = newer[-1], next((str(each) for each in reversed(newer) if each.is_whole), "")
    # The lost commits may have revived objects.
    await calls.command(
        CommitCatalog(bucket.next_number, str(newest), newest.number + 1, point, True, bucket.expired_below)
    )
    Events("broker").info("backup.adopted", catalog=str(newest), expected=bucket.next_number)


async def is_lost(access: BucketAccess, catalog: str) -> bool:
    """Whether a catalog is damaged, or missing in a prefix that still has its marker. Raises BucketError."""
    store = await access.store()
    try:
        await read_catalog(store, catalog)
    except (MissingObjectError, DamagedObjectError):
        return bool([each async for each in store.list(OWNERS)])
    return False


async def load_or_begin_anew(access: BucketAccess, calls: Calls) -> Catalog | None:
    """The committed catalog. If it is lost, the disks give a new backup. Raises BucketError, KafkaError."""
    bucket = access.image.bucket
    try:
        return await access.current_catalog()
    except (MissingObjectError, DamagedObjectError) as error:
        if not await is_lost(access, bucket.catalog):
            raise
        await calls.command(CommitCatalog(bucket.next_number, "", bucket.next_number + 1))
        Events("broker").warning("backup.restarted", reason=str(error))
    return await access.current_catalog()
