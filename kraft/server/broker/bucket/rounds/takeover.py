"""Finds the catalog from which the rounds go on, when the metadata and the prefix disagree.

A coordinator may die between its put and its commit, and recovered metadata may be days old. Each stored
catalog is valid. Tiered records may be only in the newest, so the rounds go on from that catalog.
"""

from __future__ import annotations

from kraft.process.events import Events
from kraft.server.broker.bucket.access import BucketAccess
from kraft.server.broker.bucket.rounds.calls import Calls
from kraft.server.object_store.reading import list_catalogs
from metadata.controller.commands.bucket_commands import CommitCatalog
from replication.backups.lineage import is_overtaken


async def adopt_newer_catalog(access: BucketAccess, calls: Calls) -> int:
    """Commit the newest catalog of the prefix, unless its number is used. Raises BucketError, KafkaError.

    A clone's catalogs are not adopted. The result is then the first number beyond them, and otherwise 0.
    """
    bucket = access.image.bucket
    names = await list_catalogs(await access.store(), with_kept=True)
    if access.coordinated_url:  # another broker would not learn of a release
        access.kept_list.add(names)
    newer = [name for name in names if name.number >= bucket.next_number and not name.kept_as]
    if not newer:
        return 0
    if is_overtaken(newer, bucket):
        return newer[-1].number + 1
    newest = newer[-1]
    newer_whole = [name for name in newer if name.is_whole]
    commit = CommitCatalog(
        expected=bucket.next_number,
        catalog=str(newest),
        next_number=newest.number + 1,
        restore_point=str(newer_whole[-1]) if newer_whole else "",
        revives=True,  # any of the lost commits may have been a revival
        expired_below=bucket.expired_below,
    )
    await calls.command(commit)
    Events("broker").info("backup.adopted", catalog=str(newest), expected=bucket.next_number)
    return 0
