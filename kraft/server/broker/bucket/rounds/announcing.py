"""Tells the controller of a catalog before the catalog is stored."""

from kraft.server.broker.bucket.rounds.calls import Calls
from metadata.controller.bucket.bucket import check_commit
from metadata.controller.commands.bucket_commands import AnnounceCatalog, CommitCatalog
from metadata.image import MetadataImage
from metadata.levels import Level, allows


async def announce(calls: Calls, image: MetadataImage, commit: CommitCatalog) -> MetadataImage:
    """Check that the commit can still succeed, and return the newest image. Raises KafkaError.

    A restore may choose any stored catalog, committed or not. If another round has won, the objects of this
    catalog may be about to expire. The announcement also lets a later coordinator tell the catalog from a
    clone's.
    """
    if allows(image, Level.RECORDED_DELETIONS):
        confirmed = await calls.command(AnnounceCatalog(commit))
    else:
        confirmed = await calls.confirmed_image()
    check_commit(confirmed, commit)
    return confirmed
