"""Adopts the catalogs that the metadata lack, before a coordinator's first round.

A coordinator may die between its put and its commit, and recovered metadata may be days old. Each stored
catalog is valid. Tiered records may be only in the newest, so the rounds go on from that catalog.
"""

from __future__ import annotations

from kraft.process.events import Events
from kraft.server.broker.bucket.access import BucketAccess
from kraft.server.broker.bucket.rounds.calls import Calls
from kraft.server.object_store.reading import list_catalogs
from metadata.controller.commands.bucket_commands import CommitCatalog


async def adopt_newer_catalog(access: BucketAccess, calls: Calls) -> None:
    """Commit the newest catalog of the prefix, unless its number is used. Raises BucketError, KafkaError."""
    bucket = access.image.bucket
    newer = [each for each in await list_catalogs(await access.store()) if each.number >= bucket.next_number]
    if not newer:
        return
    newest, point = newer[-1], next((str(each) for each in reversed(newer) if each.is_whole), "")
    # The lost commits may have revived objects.
    await calls.command(
        CommitCatalog(bucket.next_number, str(newest), newest.number + 1, point, revives=True)
    )
    Events("broker").info("backup.adopted", catalog=str(newest), expected=bucket.next_number)
