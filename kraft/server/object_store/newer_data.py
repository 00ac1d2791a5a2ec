"""Reads the catalogs after a chosen restore point, to say what that point leaves out."""

import contextlib
from collections.abc import Sequence
from typing import Final

from msgspec.structs import replace

from kafkawire.private.backups import NewerData
from kafkawire.private.restore_points import DeletedTopic, PointList
from kraft.server.object_store.reading import read_catalog
from kraft.server.object_store.store import ObjectStore
from logstore.remote.extents import BucketError
from metadata.image import INTERNAL_TOPICS
from replication.backups.catalog import Catalog
from replication.backups.choice import attempts_at, choose_catalog
from replication.backups.deleted_topics import deletions
from replication.backups.names import CatalogName
from replication.backups.newer_data import point_of, records_beyond

MAX_READ_CATALOGS: Final = 20
LISTED_DELETIONS: Final = 100


async def find_newer_data(
    store: ObjectStore, names: Sequence[CatalogName], chosen: Catalog
) -> NewerData | None:
    """The data in the sorted listing `names` beyond the catalog `chosen`. None without a later catalog.

    The newest catalog has the last records of each topic that still exists. Each topic that was deleted
    meanwhile has its last records in another catalog, which the newest catalog names. The count is a lower
    bound if one of these catalogs cannot be read, or if they are too many.
    """
    later = [name for name in names if name > chosen.name and not name.is_same_point(chosen.name)]
    if not later:
        return None
    # A listing does not show which attempt at the newest number was committed.
    wanted = [name for name in reversed(later) if name.number == later[-1].number]
    records_by_topic: dict[bytes, int] = {}
    read_count = 0
    is_lower_bound = False
    while read_count < min(len(wanted), MAX_READ_CATALOGS):
        name = wanted[read_count]
        read_count += 1
        try:
            catalog = await read_catalog(store, str(name))
        except BucketError:
            is_lower_bound = True
            wanted += [earlier for earlier in later if earlier < name and earlier not in wanted][-1:]
            continue
        _count_records(chosen, catalog, records_by_topic)
        last_numbers = {deletion.last_number for deletion in deletions(catalog)}
        wanted += [last for last in reversed(later) if last.number in last_numbers and last not in wanted]
    is_lower_bound |= read_count < len(wanted)
    newest = later[-1]
    has_own_number = choose_catalog(store.url, names, number=newest.number).is_same_point(newest)
    records = sum(records_by_topic.values())
    return NewerData(point_of(newest), records, is_lower_bound, None if has_own_number else str(newest))


def _count_records(chosen: Catalog, later: Catalog, records_by_topic: dict[bytes, int]) -> None:
    for topic_id, topic in later.topics.items():
        if topic.name not in INTERNAL_TOPICS and not topic.is_pending:
            in_chosen = chosen.topics.get(topic_id)
            if in_chosen is not None and in_chosen.is_pending:
                in_chosen = None
            records = records_beyond(in_chosen, topic)
            records_by_topic[topic_id] = max(records, records_by_topic.get(topic_id, 0))


async def with_choices(store: ObjectStore, names: Sequence[CatalogName], listed: PointList) -> PointList:
    """Add the choices of a restore to a list: the last whole point, and the deleted topics.

    `names` is the sorted listing. A damaged catalog must not hide the list, so its part is left out.
    """
    if not names:
        return listed
    whole = [name for name in names if name.is_whole]
    if whole and whole[-1] != names[-1]:
        with contextlib.suppress(BucketError):
            catalog = await read_catalog(store, str(whole[-1]))
            newer = await find_newer_data(store, names, catalog)
            listed = replace(listed, last_whole=point_of(catalog.name), newer=newer)
    with contextlib.suppress(BucketError):
        newest = await read_catalog(store, str(names[-1]))
        deleted = [
            DeletedTopic(name, point_of(attempts[0]))
            for name, number in reversed(deletions(newest)[-LISTED_DELETIONS:])
            if (attempts := attempts_at(names, number))
        ]
        listed = replace(listed, deleted_topics=tuple(deleted))
    return listed
