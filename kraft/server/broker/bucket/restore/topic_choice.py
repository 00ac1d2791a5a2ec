"""Chooses the catalog from which one topic is restored, and finds what that choice leaves out.

1. A name may have belonged to several topics in turn. The caller's id, number or time decides between them.
   Otherwise the latest topic counts. The other topics are named in the result.
2. The newest catalog with that topic counts, whether or not it is whole. So the partitions of other topics
   never hold the restore back.
3. The topic's own partitions may be behind in that catalog. The last whole catalog then counts instead if it
   has as many records of the topic, since a whole catalog splits no transaction.
"""

import contextlib
from collections.abc import Collection, Sequence
from typing import Final, NamedTuple

from kafkawire.private.backups import NewerData, RestoreTopic, TopicInBackup
from kafkawire.shell_words import shell_safe
from kraft.server.data_directories import id_text
from kraft.server.object_store.reading import read_catalog
from kraft.server.object_store.store import ObjectStore
from logstore.remote.extents import BucketError
from metadata.image import TRANSACTION_STATE
from replication.backups.catalog import Catalog, CatalogTopic
from replication.backups.choice import attempts_at, choose_catalog, newest_up_to, time_of
from replication.backups.deleted_topics import last_numbers, topic_id_in
from replication.backups.names import CatalogName
from replication.backups.newer_data import point_of, records_beyond

MAX_OTHER_TOPICS: Final = 5
"""The other topics of the name that are described. Each costs the read of a catalog."""
MAX_SEARCHED_TOPICS: Final = 50
"""The topics of the name that are searched for an id."""


class TopicInCatalog(NamedTuple):
    """A catalog, and the id of one of its topics."""

    catalog: Catalog
    topic_id: bytes

    @property
    def topic(self) -> CatalogTopic:
        return self.catalog.topics[self.topic_id]

    @property
    def records(self) -> int:
        return sum(log.end_offset - log.start_offset for log in self.topic.partitions)

    @property
    def may_split_transactions(self) -> bool:
        """Whether the topic's partitions, and the outcomes of its open transactions, lack a common moment."""
        if self.topic.behind:
            return any(log.producers is not None for log in self.topic.partitions)
        has_open_transactions = any(log.undecided_from is not None for log in self.topic.partitions)
        are_outcomes_behind = any(
            topic.behind for topic in self.catalog.topics.values() if topic.name == TRANSACTION_STATE
        )
        return has_open_transactions and are_outcomes_behind


class TopicChoice(NamedTuple):
    """The chosen topic and catalog. The other fields are those of `RestoredTopic`."""

    chosen: TopicInCatalog
    newer: NewerData | None
    other_topics: tuple[TopicInBackup, ...]
    other_topic_count: int


class TopicSearch:
    """The search for one request. Each coroutine raises BucketError.

    `names` are the catalogs that may be restored, sorted. `newest` is the newest committed catalog.
    """

    def __init__(
        self, store: ObjectStore, names: Sequence[CatalogName], newest: Catalog | None, asked: RestoreTopic
    ) -> None:
        self._store = store
        self._names = names
        self._newest = newest
        self._asked = asked

    async def choose(self, priority_topics: Collection[str] = ()) -> TopicChoice:
        """Choose by the rules of this module. The newer records include those of the `priority_topics`."""
        chosen = await self._find_asked()
        if self._asked.number is None and chosen.topic.behind:
            chosen = await self._prefer_whole(chosen)
        if chosen.catalog is self._newest:  # the replicas will need the stored copy, which may be damaged
            await read_catalog(self._store, str(chosen.catalog.name))
        numbers = self._last_numbers(self._newest)
        # The topics of one name follow each other. So the first one to end from here on is the chosen topic.
        own_last = min((last for last in numbers if last >= chosen.catalog.name.number), default=None)
        other_lasts = [last for last in numbers if last != own_last]
        newer = None if own_last is None else await self._newer_data(chosen, own_last, priority_topics)
        others = []
        for last in other_lasts[:MAX_OTHER_TOPICS]:
            with contextlib.suppress(BucketError):  # the count still tells of this topic
                other = await self._read_number(last)
                others.append(
                    TopicInBackup(id_text(other.topic_id), point_of(other.catalog.name), other.records)
                )
        return TopicChoice(chosen, newer, tuple(others), len(other_lasts))

    def _last_numbers(self, catalog: Catalog | None) -> list[int]:
        """The numbers of `last_numbers` whose catalogs have not expired."""
        if catalog is None:
            return []
        kept = {name.number for name in self._names}
        numbers = last_numbers(catalog, self._asked.topic)
        return [number for number in numbers if number in kept or number == catalog.name.number]

    async def _find_asked(self) -> TopicInCatalog:
        asked = self._asked
        if asked.number is not None:
            found = await self._read_number(asked.number)
            if not self._has_asked_id(found):
                raise BucketError(
                    f"the topic {asked.topic} of restore point {asked.number} has the id "
                    f"{id_text(found.topic_id)}. Leave out --id or --at"
                )
            return found
        if asked.at_ms is None and self._newest is not None:
            latest = self._newest
        else:
            latest = await self._read(newest_up_to(self._store.url, self._names, asked.at_ms))
        numbers = self._last_numbers(latest)
        if not numbers:
            # The list of deleted topics ends with the retention time, and kept points are older.
            has_kept_points = any(name.kept_as for name in self._names)
            advice = ". Kept points may have the topic: see `kraft backups list`" if has_kept_points else ""
            raise BucketError(f"{self._lacks_topic(latest.name)}{advice}")
        for number in numbers[:MAX_SEARCHED_TOPICS]:
            found = (
                self._topic_in(latest) if number == latest.name.number else await self._read_number(number)
            )
            if self._has_asked_id(found):
                return found
        raise BucketError(
            f"no topic {asked.topic} with the id {asked.topic_id} was found. "
            "Leave out --id to see the topics of this name, or choose a point with --at"
        )

    def _has_asked_id(self, found: TopicInCatalog) -> bool:
        return self._asked.topic_id in (None, id_text(found.topic_id))

    async def _prefer_whole(self, chosen: TopicInCatalog) -> TopicInCatalog:
        earlier = [name for name in self._names if name.is_whole and name.number < chosen.catalog.name.number]
        if earlier:
            with contextlib.suppress(BucketError):  # the chosen catalog needs no other
                whole = await self._read_number(earlier[-1].number)
                if whole.topic_id == chosen.topic_id and not records_beyond(whole.topic, chosen.topic):
                    return whole
        return chosen

    async def _newer_data(
        self, chosen: TopicInCatalog, last_number: int, priority_topics: Collection[str]
    ) -> NewerData | None:
        if last_number == chosen.catalog.name.number:
            return None
        try:
            last = await self._read_number(last_number)
        except BucketError:
            return NewerData(point_of(attempts_at(self._names, last_number)[0]), 0, is_lower_bound=True)
        if last.topic_id != chosen.topic_id:
            return None
        records = records_beyond(chosen.topic, last.topic)
        for topic_id, later in last.catalog.topics.items():
            if later.name in priority_topics and not later.is_pending:
                earlier = chosen.catalog.topics.get(topic_id)
                records += records_beyond(None if earlier is None or earlier.is_pending else earlier, later)
        return NewerData(point_of(last.catalog.name), records) if records else None

    async def _read_number(self, number: int) -> TopicInCatalog:
        """The topic of the asked name in the catalog `number`."""
        if self._newest is not None and number == self._newest.name.number:
            return self._topic_in(self._newest)
        # Without an attempt, `choose_catalog` raises the error that names the existing numbers.
        attempts = attempts_at(self._names, number) or [
            choose_catalog(self._store.url, self._names, number=number)
        ]
        return self._topic_in(await self._read(attempts[0]))

    async def _read(self, name: CatalogName) -> Catalog:
        if self._newest is not None and name.number == self._newest.name.number:
            return self._newest
        return await read_catalog(self._store, str(name))

    def _topic_in(self, catalog: Catalog) -> TopicInCatalog:
        topic_id = topic_id_in(catalog, self._asked.topic)
        if topic_id is None:
            raise self._lacks_topic(catalog.name)
        return TopicInCatalog(catalog, topic_id)

    def _lacks_topic(self, name: CatalogName) -> BucketError:
        return BucketError(
            shell_safe(
                t"the restore point {name.number}, from {time_of(name)}, has no topic {self._asked.topic}. "
                t"`kraft backups describe --at {name.number}` lists its topics"
            )
        )
