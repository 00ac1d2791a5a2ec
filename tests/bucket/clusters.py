"""Forked clusters whose bucket is a folder."""

from contextlib import asynccontextmanager
from pathlib import Path

from kafkawire.private.backups import CREATE_BACKUP, DESCRIBE_BACKUPS, CreateBackup
from kafkawire.private.call import Nothing
from replication.backups.catalog import base_of, decode_catalog
from replication.backups.names import CATALOGS
from tests.mirrors.sides import Side, running_side
from tests.waiting import FAILED_REQUESTS, until


@asynccontextmanager
async def bucket_cluster(directory: Path, brokers=1, settings=()):
    """A cluster in `directory`/nodes, whose bucket `directory`/bucket is turned on."""
    (folder := directory / "bucket").mkdir(parents=True, exist_ok=True)
    defaults = {"object.storage.url": folder.as_uri(), "backup.interval.ms": "200"}
    async with running_side(directory / "nodes", brokers, defaults | dict(settings)) as side:
        cluster = BucketCluster(side, folder)
        await cluster.back_up()
        yield cluster


class BucketCluster(Side):
    def __init__(self, side: Side, folder: Path):
        super().__init__(side.nodes, side.client)
        self.folder = folder
        self.url = folder.as_uri()

    async def status(self, broker=-1):
        return await until(lambda: self.call(DESCRIBE_BACKUPS, Nothing(), broker), despite=FAILED_REQUESTS)

    async def back_up(self):
        """Returns a restore point with all that is acknowledged."""
        ticket = ""

        async def ask():
            nonlocal ticket
            created = await self.call(CREATE_BACKUP, CreateBackup(ticket))
            ticket = created.ticket
            return created

        return (await until(ask, lambda seen: seen.restore_point, despite=FAILED_REQUESTS)).restore_point

    def catalog(self, point):
        path = next(self.folder.glob(f"{CATALOGS}/{point.number:012}-{point.time_ms}-*"))
        name = f"{CATALOGS}/{path.name}"
        data = path.read_bytes()
        base = base_of(name, data)
        return decode_catalog(name, data, (self.folder / base.object_name).read_bytes() if base else b"")
