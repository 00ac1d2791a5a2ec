"""Gathers the brokers' problems with the bucket. A broker without a bucket answers too, and loads nothing."""

import asyncio
from collections.abc import Iterable
from typing import Final

from kafkawire.errors import KafkaError
from kafkawire.private.backups import BackupEnd, BackupProblem
from kraft.server.broker.base import BrokerBase
from kraft.server.transport.errors import PeerError
from metadata.configs.bucket_keys import STORE_URL
from metadata.image import EMPTY_IMAGE, MetadataImage
from metadata.levels import Level, allows

PROBLEMS: Final = "bucket.problems"
"""The call that returns a broker's lines; with True, only those that may delay a restore point."""
TIMEOUT: Final = 2.0


async def gather_problems(
    base: BrokerBase, own: Iterable[str], *, only_delays: bool = False
) -> list[BackupProblem]:
    """The lines of this broker, and of the other active brokers."""
    image = base.metadata.image
    own_id = base.identity.node_id

    async def ask(broker_id: int) -> Iterable[str]:
        if broker_id == own_id:
            return own
        if not allows(image, Level.BUCKET) or (peer := base.broker_links.peer(broker_id)) is None:
            return ()
        try:
            return list((await peer.call(PROBLEMS, only_delays, timeout=TIMEOUT)).value)
        except PeerError, KafkaError:
            return [f"broker {broker_id} does not reply to broker {own_id}"] if image.bucket.url else ()

    brokers = sorted({own_id, *(broker.broker_id for broker in image.active_brokers())})
    replies = zip(brokers, await asyncio.gather(*map(ask, brokers)), strict=True)
    return [BackupProblem(broker_id, line) for broker_id, lines in replies for line in dict.fromkeys(lines)]


def backup_end(image: MetadataImage) -> BackupEnd | None:
    """The reason why a cluster that had a backup has none. None with a bucket, or if there never was one."""
    has_written_catalogs = image.bucket.next_number > EMPTY_IMAGE.bucket.next_number
    if image.bucket.url or not (has_written_catalogs or image.restore.catalog):
        return None
    if image.configs.cluster_defaults.get(STORE_URL) == "":
        return "turned off"
    return "restored" if image.restore.catalog else "removed"
