"""Repacks the newest catalog once in each upkeep period. `kraft.server.object_store.repacking` says how.

The survey may take minutes, so it runs beside the rounds. The copies are made within the rounds, a step in
each, because a catalog may gain only objects with its own number.
"""

from functools import partial
from typing import Final, NamedTuple

from kraft.server.broker.bucket.access import BucketAccess
from kraft.server.object_store.reading import read_extent
from kraft.server.object_store.repacking import RepackStep, Survey, survey
from logstore.remote.extents import BucketError
from metadata.configs.bucket_keys import BACKUP_INTERVAL, COPY_RATE
from replication.backups.catalog import Catalog, CatalogTopic
from replication.backups.names import CatalogName, data_name

_PROBLEM: Final = "repacked copies"


class Repacked(NamedTuple):
    """A round's topics after a step of the work `before`, and the work that is left then."""

    topics: dict[bytes, CatalogTopic]
    before: Survey | None = None
    left: Survey | None = None


class Repacking:
    """The repacking of the bucket that this broker coordinates."""

    def __init__(self, access: BucketAccess) -> None:
        self._access = access
        self._work: Survey | None = None
        self._surveyed_ms = 0
        self._finished_ms: int | None = None
        """The time of the last survey whose work is done, if this coordinator has made one."""
        self._surveyed: CatalogName | None = None
        self._damage: str | None = None
        self.used_number = 0
        """The highest number in the name of a kept point's object.

        Expiry considers an object only once a catalog has the object's number. So a round writes that catalog
        even in an idle cluster.
        """

    def restart(self) -> None:
        """Forget the work of an earlier time as coordinator."""
        self._work = None
        self._finished_ms = None
        self._surveyed = None
        self._damage = None
        self._access.note_problem(_PROBLEM, None)

    @property
    def has_work(self) -> bool:
        return self._work is not None

    def repacked_ms(self, before: Catalog | None, now_ms: int) -> int:
        """`Catalog.repacked_ms` for the successor of `before`."""
        if self._finished_ms is not None:
            return self._finished_ms
        return now_ms if before is None else before.repacked_ms

    async def survey_if_due(self) -> None:
        """Raises BucketError. No request is made while the catalog is the one of the last survey."""
        access = self._access
        catalog = self._access.catalog
        if catalog is None or self.has_work or any(access.image.topics.restored()):
            return
        now_ms = access.base.directories.expiry.now_ms()
        # A time in the future stems from a wrong clock, and must not put the repacking off.
        is_due = abs(now_ms - self.repacked_ms(catalog, now_ms)) >= access.upkeep_period_ms
        if not is_due or (catalog.name == self._surveyed and self._damage is None):
            return
        store = await access.store()
        work = await survey(store, partial(read_extent, [store]), catalog)
        self._surveyed = catalog.name
        self._surveyed_ms = now_ms
        self._damage = None
        self._note_left(work)

    async def step(self, number: int, topics: dict[bytes, CatalogTopic]) -> Repacked:
        """Do some work for the catalog `number`. A failure leaves the topics as they are."""
        access = self._access
        work = self._work
        if work is None:
            return Repacked(topics)
        current = partial(access.base.configuration.current, access.image)
        most_bytes = max(1, current(COPY_RATE) * current(BACKUP_INTERVAL) // 1000)
        try:
            store = await access.store()
            step = RepackStep(
                store, partial(read_extent, [store]), lambda: data_name(number, access.token()), most_bytes
            )
            moved, left = await step.run(work, topics)
        except BucketError as error:
            self._note_problem(str(error))
            return Repacked(topics)
        self._damage = step.damage or self._damage
        return Repacked(moved, work, left)

    def confirm(self, step: Repacked) -> None:
        """Note that the committed catalog has the topics of this step."""
        if step.left is not None and step.before is self._work:
            self._note_left(step.left)

    def _note_left(self, work: Survey) -> None:
        self._work = work if work.offsets else None
        if self._work is None:
            self._finished_ms = self._surveyed_ms
        self._note_problem(self._damage)

    def _note_problem(self, cause: str | None) -> None:
        line = cause and f"removed records stay in the bucket, because repacking fails: {cause}"
        self._access.note_problem(_PROBLEM, line, delays_backup=False)
