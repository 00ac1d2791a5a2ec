"""Writes the coordinator's signs of life, and says whether it may delete; see `replication.backups.signs`."""

import asyncio
import contextlib
from typing import Final

from kraft.server.backoff import Backoff
from kraft.server.broker.bucket.access import BucketAccess
from kraft.server.broker.bucket.store.listings import (
    IncompleteListingError,
    check_absent,
)
from kraft.server.broker.part import Part, Stage
from kraft.server.object_store.store import ObjectStore
from logstore.remote.extents import BucketError, StoreFullError
from metadata.configs.bucket_keys import BACKUP_INTERVAL, BACKUP_RETENTION
from metadata.levels import Level, allows
from replication.backups.signs import SIGNS, ForeignSigns, OwnSigns, Sign, sign_period_ms

FIRST_PAUSE: Final = 1.0
LONGEST_PAUSE: Final = 30.0
REPORTED_REFUSALS: Final = 3
"""Failed deletions in a row that make a problem."""
KEPT_SIGNS: Final = 2
"""A listing is not atomic. With two signs, it cannot miss both the new sign and the deleted one."""

_SUBJECT: Final = "clone"
_REFUSALS: Final = "deletion"


class DeletionGuard(Part):
    """Each deletion of catalogs or data asks `may_delete` first.

    Only a writer that takes back its own last put does not ask, since no catalog needs that object.
    """

    runs_from = Stage.UNFENCED

    def __init__(self, access: BucketAccess) -> None:
        self._access = access
        self._now = access.base.clock.monotonic
        self._broker_id = access.base.identity.node_id
        self._own = OwnSigns(self._broker_id, access.token())
        self._last_stored: Sign | None = None
        self._refusals = 0
        self._foreign = ForeignSigns(self._broker_id)
        self._listing = asyncio.Lock()

    async def may_delete(self) -> bool:
        """Whether no other copy of the cluster lives, by a new listing. Raises BucketError."""
        if not allows(self._access.image, Level.CHECKED_BACKUPS):
            return True  # nobody writes signs yet, so only the catalogs can show a clone
        if not self._foreign.are_silent(self._now()):
            return False
        await self._list(await self._access.store())
        return self._foreign.are_silent(self._now())

    async def look(self) -> None:
        """Bring `sees_clone` up to date, if the store answers."""
        if allows(self._access.image, Level.CHECKED_BACKUPS):
            with contextlib.suppress(BucketError):
                await self._list(await self._access.store())

    @property
    def sees_clone(self) -> bool:
        return self._foreign.suggest_clone

    def _duty(self) -> tuple[str, int, int]:
        """The bucket that needs this broker's signs, if any; their period; and the backup's retention."""
        access = self._access
        retention_ms = access.base.configuration.current(access.image, BACKUP_RETENTION)
        interval_ms = access.base.configuration.current(access.image, BACKUP_INTERVAL)
        url = access.coordinated_url if allows(access.image, Level.CHECKED_BACKUPS) else ""
        return url, sign_period_ms(interval_ms, retention_ms), retention_ms

    async def run(self) -> None:
        """See `Part`."""
        backoff = Backoff(FIRST_PAUSE, LONGEST_PAUSE)
        watched_url = ""
        while True:
            duty = self._duty()
            url, period_ms, retention_ms = duty
            if url != watched_url:
                self._foreign = ForeignSigns(self._broker_id)
                watched_url = url
                self._note_deletion(None)
            pause = period_ms / 1000 if url else None
            failure = None
            try:
                if url:
                    await self._sign(self._foreign.own_patience_ms(period_ms, retention_ms))
                backoff.reset()
            except BucketError as error:  # the rounds and the checks report a store that fails
                self._foreign.store_failed()
                failure = error
                if isinstance(error, StoreFullError):
                    await self._list_without_sign()
                pause = min(backoff.next(), period_ms / 1000)
            self._note_problem(url, failure)
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(pause):
                    while self._duty() == duty:
                        await self._access.base.metadata.changed()

    async def _sign(self, patience_ms: int) -> None:
        store = await self._access.store()
        sign = self._own.next(patience_ms, self._access.token())
        await store.put(str(sign), b"")
        self._last_stored = sign
        own = await self._list(store)
        outdated = own[:-KEPT_SIGNS]
        if self._foreign.are_silent(self._now()):
            outdated += sorted(self._foreign.present)
        try:
            if outdated:
                await store.delete([str(sign) for sign in outdated])
        except BucketError as error:  # the next sign tries again
            self._note_deletion(error)
        else:
            self._note_deletion(None)

    def _note_deletion(self, failure: BucketError | None) -> None:
        self._refusals = self._refusals + 1 if failure else 0
        if failure is None:
            self._access.note_problem(_REFUSALS, None)
        elif self._refusals == REPORTED_REFUSALS:
            problem = (
                f"the store refuses deletions, so removed records may stay in the bucket: {failure}. "
                "Check the permission to delete, and any lock or retention policy of the bucket"
            )
            self._access.note_problem(_REFUSALS, problem, delays_backup=False)

    async def _list_without_sign(self) -> None:
        """Let deletion go on in a full store, if no other writer's sign is there.

        A full store may refuse even an empty object, and only deletion makes room. Silence then proves
        nothing, so the wait for a foreign sign starts again with each refusal. But a writer that has ever
        signed leaves its last signs, until somebody has outwaited that writer.
        """
        with contextlib.suppress(BucketError):
            await self._list(await self._access.store())

    async def _list(self, store: ObjectStore) -> list[Sign]:
        """Note the foreign signs, and return the own signs that the store has, the oldest first."""
        async with self._listing:  # or an older listing could replace a newer one
            foreign = self._foreign
            expected = [*filter(None, [self._last_stored]), *sorted(foreign.present)]
            signs = {sign async for name, _ in store.list(SIGNS) if (sign := Sign.parse(name)) is not None}
            # A listing that hides a clone's signs would allow deletions at once.
            await check_absent(store, (str(sign) for sign in expected if sign not in signs))
            own = self._own.among(signs)
            foreign.listed(signs.difference(own), self._now())
        return own

    def _note_problem(self, url: str, failure: BucketError | None) -> None:
        problem = None
        if self._foreign.show_living_writer:
            problem = (
                f"two copies of this cluster write to {url}, so nothing is deleted there. Stop the clone. "
                f"Deletion resumes after {BACKUP_RETENTION}, or when you delete the objects in {SIGNS}/"
            )
        elif isinstance(failure, IncompleteListingError):
            problem = f"nothing is deleted, because {failure}"
        elif isinstance(failure, StoreFullError) and self._foreign.present:
            problem = (
                f"{url} is too full to store a liveness marker, so nothing is deleted there. "
                f"If no clone is running, delete the objects in {SIGNS}/"
            )
        self._access.note_problem(_SUBJECT, problem, delays_backup=False)
