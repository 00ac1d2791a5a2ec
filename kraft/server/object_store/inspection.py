"""Lists, describes and verifies restore points, for a broker and for a command without a cluster."""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Literal

from msgspec.structs import replace

from kafkawire.private.backups import RestorePoint
from kafkawire.private.restore_points import (
    KeptPoint,
    PointChoice,
    PointContent,
    PointList,
    PointQuery,
    PointTopic,
    VerifiedStep,
    VerifyCursor,
    VerifyStep,
)
from kraft.server.object_store.counting import CountedStore, StoreCounters
from kraft.server.object_store.newer_data import find_newer_data, with_choices
from kraft.server.object_store.reading import list_catalogs, read_catalog, read_extent
from kraft.server.object_store.secrets import metadata_of
from kraft.server.object_store.store import ObjectStore
from kraft.server.object_store.table_checks import TableVerification, saved_tables
from kraft.server.object_store.verification import verify_step
from logstore.remote.extents import BucketError, DamagedObjectError, MissingObjectError
from metadata.configs.bucket_keys import SECRETS_KEY
from replication.backups.catalog import Catalog, CatalogTopic
from replication.backups.choice import choose_catalog
from replication.backups.names import CatalogName


class Inspection:
    """Answers the reading calls of `kafkawire.private.restore_points`. Methods raise BucketError.

    The catalog of a verification stays in memory from its first step to its last.
    """

    def __init__(
        self, url: str, open_url: Callable[[str], Awaitable[ObjectStore]], secrets_key: str | None
    ) -> None:
        self.url = url
        self.secrets_key = secrets_key
        self._open = open_url
        self._verified: tuple[Catalog, TableVerification] | None = None

    async def list_points(self, query: PointQuery) -> PointList:
        """A point for each number: the attempt that a restore would choose."""
        store = await self._open(self.url)
        listing = await list_catalogs(store, with_kept=True)
        # Of several attempts at one number, the last whole attempt remains in the dictionary.
        whole_last = sorted(listing, key=lambda name: name.is_whole)
        names = sorted({name.number: name for name in whole_last}.values(), reverse=True)
        chosen = [name for name in names if query.before_ms is None or name.time_ms <= query.before_ms]
        oldest = _point(names[-1]) if names else None
        listed = PointList(store.url, len(names), oldest, tuple(map(_point, chosen[: query.last])))
        kept = (KeptPoint(name.kept_as, _point(name)) for name in reversed(listing) if name.kept_as)
        return await with_choices(store, listing, replace(listed, kept=tuple(kept)))

    async def describe(self, choice: PointChoice, expected: CatalogName | None = None) -> PointContent:
        """The topics of the catalog that a restore would choose, if the `expected` catalog were there."""
        store = await self._open(self.url)
        names = [*await list_catalogs(store, with_kept=True), *filter(None, [expected])]
        name = choose_catalog(store.url, names, at_ms=choice.at_ms, number=choice.number)
        catalog = await _read(store, str(name))
        topics = await asyncio.to_thread(_topics, catalog)
        secrets: Literal["none", "encrypted", "left out"]
        if catalog.secrets is None:
            secrets = "none"
        elif catalog.secrets:
            secrets = "encrypted"
        else:
            secrets = "left out"
        return PointContent(
            url=store.url,
            restore_point=_point(name),
            catalog=str(name),
            cluster_id=catalog.cluster_id,
            secrets=secrets,
            origins=catalog.origins,
            topics=tuple(topics),
            newer=await find_newer_data(store, sorted(set(names)), catalog),
        )

    async def verify(self, step: VerifyStep) -> VerifiedStep:
        """The first step checks the metadata, and the others check the logs and then the tables."""
        if CatalogName.parse(step.catalog) is None:
            raise BucketError(f"{step.catalog[:100]!r} is not the name of a catalog")
        store = await self._open(self.url)
        if self._verified is None or str(self._verified[0].name) != step.catalog:
            catalog = await _read(store, step.catalog)
            image = await asyncio.to_thread(metadata_of, catalog, None)
            self._verified = catalog, TableVerification(image, len(catalog.topics), self._open)
        catalog, tables = self._verified
        if step.cursor is None:
            await asyncio.to_thread(_check_metadata, catalog, self.secrets_key)
            return VerifiedStep(VerifyCursor(), warnings=self._warnings(catalog))
        asked = StoreCounters()
        stores = [store, *[CountedStore(await self._open(url), asked) for url in catalog.origins]]
        topics = set(step.topics)
        if step.cursor.topic < tables.first_place:
            done = await verify_step(catalog, partial(read_extent, stores), step.cursor, topics)
            done = replace(done, cursor=done.cursor or tables.cursor_from(tables.first_place, topics))
        else:
            done = await tables.step(store, step.cursor, topics)
        if asked.requests:
            done = replace(
                done, warnings=(f"the restore point may need objects of {', '.join(catalog.origins)}",)
            )
        if done.damages:
            await _read(store, step.catalog)  # an expired catalog goes before its objects
        if done.cursor is None:
            self._verified = None
        return done

    def _warnings(self, catalog: Catalog) -> tuple[str, ...]:
        doubts = {
            "some partitions are from an earlier moment": not catalog.name.is_whole,
            "the restore point lacks the cluster's passwords and other secrets": catalog.secrets == b"",
            f"the secrets were not decrypted: set {SECRETS_KEY}": catalog.secrets and not self.secrets_key,
        }
        return tuple(line for line, applies in doubts.items() if applies)


async def _read(store: ObjectStore, name: str) -> Catalog:
    advice = "Earlier points may be intact. For a new point, run `kraft backups create --execute`."
    try:
        return await read_catalog(store, name)
    except MissingObjectError:
        raise MissingObjectError(f"{name} is missing, or has just expired. {advice}") from None
    except DamagedObjectError as error:
        raise DamagedObjectError(f"{error}. {advice}") from None


def _check_metadata(catalog: Catalog, key: str | None) -> None:
    for topic in metadata_of(catalog, key).topics:
        logs = catalog.topics.get(topic.topic_id.bytes)
        if logs is None or len(logs.partitions) < len(topic.partitions):
            raise DamagedObjectError(f"{catalog.name} is damaged: it lacks partitions of {topic.name}")


def _point(name: CatalogName) -> RestorePoint:
    return RestorePoint(name.number, name.time_ms, name.is_whole)


def _topics(catalog: Catalog) -> list[PointTopic]:
    table_sizes = {}
    with contextlib.suppress(BucketError):  # a verification reports metadata that cannot be read
        table_sizes = {name: table.size for name, table in saved_tables(metadata_of(catalog, None)).items()}
    saved = (topic for topic in catalog.topics.values() if not topic.is_pending)
    return sorted(
        (_topic(topic, table_sizes.get(topic.name, 0)) for topic in saved), key=lambda topic: topic.name
    )


def _topic(topic: CatalogTopic, table_size: int) -> PointTopic:
    logs = topic.partitions
    records = sum(log.end_offset - log.start_offset for log in logs)
    size = sum(log.size for log in logs)
    is_left_out = topic.left_out_ends is not None
    return PointTopic(
        name=topic.name,
        partitions=len(logs),
        records=records,
        size=size,
        behind=len(topic.behind),
        is_left_out=is_left_out,
        table_size=table_size,
    )
