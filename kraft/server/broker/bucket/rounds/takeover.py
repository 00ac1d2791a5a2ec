"""Finds the catalog from which the rounds go on, when the metadata and the prefix disagree.

A coordinator may die between its put and its commit, and recovered metadata may be days old. Tiered records
may be only in the newest catalog, so the rounds go on from there. A catalog that this cluster has not
announced may also be a clone's, and `unknown_catalog` makes sure that it removes no record.
"""

from kraft.process.events import Events
from kraft.server.broker.bucket.access import BucketAccess
from kraft.server.broker.bucket.rounds.calls import Calls
from kraft.server.broker.bucket.rounds.unknown_catalog import reconcile
from kraft.server.broker.bucket.store.listings import checked_catalogs
from metadata.controller.bucket.urls import check_is_current_url
from metadata.controller.commands.bucket_commands import CommitCatalog
from metadata.levels import Level, allows
from replication.backups.lineage import is_overtaken


async def adopt_newer_catalog(access: BucketAccess, calls: Calls) -> int:
    """Commit the newest catalog of the prefix, unless its number is used. Raises BucketError, KafkaError.

    A clone's catalogs are not adopted. The result is then the first number beyond them, and otherwise 0.
    """
    store = await access.store()
    names = await checked_catalogs(store, access.image.bucket)
    access.kept_list.add(store.url, names)
    image = access.image
    if names and names[-1].number >= image.bucket.next_number:  # this broker may lack the announcement
        image = await calls.confirmed_image()
    bucket = image.bucket
    check_is_current_url(bucket, store.url)
    newer = [name for name in names if name.number >= bucket.next_number and not name.kept_as]
    if not newer:
        return 0
    if is_overtaken(newer, bucket):
        return newer[-1].number + 1
    newest = newer[-1]
    if str(newest) in bucket.announced:
        newer = [name for name in newer if str(name) in bucket.announced]
    elif allows(image, Level.RECORDED_DELETIONS) and await reconcile(access, calls, image, newest):
        return 0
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
