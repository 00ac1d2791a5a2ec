"""Moves a cluster with tiered topics to another bucket: copy first, and switch last.

1. The backup coordinator copies the objects of the newest catalog, and reads each copy back. The old bucket
   is still the cluster's bucket, so rounds add objects meanwhile. The copy is repeated until it is quick.
2. The rounds pause. The coordinator copies the last objects and the catalog, and each broker reads there.
3. The controller switches the URL, if that URL is still wanted and that catalog is still the newest.

Nothing depends on the new bucket before the last step, and nothing on the old bucket after it. So a move has
no state but the setting: an operator cancels it by taking the setting back, and a new coordinator starts
again at the first step, where it only reads the existing copies.
"""

import asyncio
import contextlib
from math import inf
from typing import Final

from kafkawire.errors import KafkaError
from kraft.process.events import Events
from kraft.server.backoff import Backoff
from kraft.server.broker.bucket.access import BucketAccess
from kraft.server.broker.bucket.rounds.calls import TRY_STORE, Calls, TryStore, serving_brokers
from kraft.server.broker.part import Part, Stage
from kraft.server.object_store.copying import CopyProgress, ObjectCopy
from kraft.server.object_store.reading import read_catalog
from kraft.server.object_store.verification import BAD_OBJECT
from logstore.remote.extents import BucketError
from metadata.configs.bucket_keys import COPY_RATE
from metadata.controller.bucket.urls import check_move, move_target, wanted_url
from metadata.controller.commands.bucket_commands import FinishMove
from metadata.records import BucketRecord
from replication.backups.catalog import Catalog

FIRST_PAUSE: Final = 0.25
LONGEST_PAUSE: Final = 30.0
QUICK_COPY = 60.0
"""Seconds within which the new objects must have been copied before the rounds pause."""
SWITCH_TIMEOUT = 180.0
"""Seconds for which the rounds pause at most."""
RECOVERED_AFTER: Final = 300.0

_SUBJECT: Final = "move"
_SPEED: Final = "speed of the move"


class Moving(Part):
    """Runs a `_Move` while this broker is the backup coordinator, and the settings name another bucket."""

    runs_from = Stage.UNFENCED

    def __init__(self, access: BucketAccess, calls: Calls) -> None:
        self._access = access
        self._calls = calls
        calls.serve(TRY_STORE, lambda asked: access.check_readable(asked.url, asked.object_name))

    def _wanted_move(self) -> tuple[str, str] | None:
        """The old URL and the new URL."""
        new_url = move_target(self._access.image)
        return (self._access.image.bucket.url, new_url) if new_url and self._access.coordinated_url else None

    async def run(self) -> None:
        """See `Part`."""
        access = self._access
        events = Events("broker")
        while True:
            while (urls := self._wanted_move()) is None:
                await access.base.metadata.changed()
            old_url, new_url = urls
            events.info("bucket.moving", url=new_url, before=old_url)
            async with asyncio.TaskGroup() as group:
                task = group.create_task(_Move(access, self._calls, old_url, new_url).run())
                while self._wanted_move() == urls:
                    await access.base.metadata.changed()
                task.cancel()
            access.note_problem(_SUBJECT, None)
            access.note_problem(_SPEED, None)
            if access.image.bucket.url == new_url:
                events.info("bucket.changed", url=new_url, before=old_url)
            elif wanted_url(access.image, "") != new_url:
                events.warning("bucket.move_cancelled", url=new_url)


class _Move:
    """One coordinator's work on one move. Each coroutine but `run` raises BucketError and KafkaError."""

    def __init__(self, access: BucketAccess, calls: Calls, old_url: str, new_url: str) -> None:
        self._access = access
        self._calls = calls
        self._old_url = old_url
        self._new_url = new_url
        self._progress = CopyProgress()

    async def run(self) -> None:
        """Try until the cluster has switched."""
        backoff = Backoff(FIRST_PAUSE, LONGEST_PAUSE)
        while True:
            # An attempt may copy for hours. If it outlasts the timeouts, the last failure is over.
            recovery = asyncio.get_running_loop().call_later(
                RECOVERED_AFTER, self._access.note_problem, _SUBJECT, None
            )
            try:
                return await self._attempt()
            except (BucketError, KafkaError) as error:
                self._report(error.message if isinstance(error, KafkaError) else str(error))
            except TimeoutError:
                self._report(f"the last objects were not copied within {SWITCH_TIMEOUT:g} s")
            finally:
                recovery.cancel()
            await asyncio.sleep(backoff.next())

    def _report(self, cause: str | None, subject: str = _SUBJECT) -> None:
        line = f"the move to {self._new_url} is blocked: {cause}"
        self._access.note_problem(subject, line, delays_backup=False)

    async def _attempt(self) -> None:
        access = self._access
        check_move(access.image, self._new_url)
        await access.claim(self._new_url)
        await self._let_each_broker_read(None)
        copy = ObjectCopy(
            [await access.open(self._old_url)], await access.open(self._new_url), self._progress
        )
        await self._catch_up(copy)
        async with access.round_lock, asyncio.timeout(SWITCH_TIMEOUT):
            await self._switch(copy, (await self._calls.confirmed_image()).bucket)

    async def _catch_up(self, copy: ObjectCopy) -> None:
        now = self._access.base.clock.monotonic
        last_duration = inf
        while last_duration > QUICK_COPY:
            await self._progress.compare_with(await self._access.open(self._new_url))
            began = now()
            await self._copy_records(copy, self._access.image.bucket)
            duration = now() - began
            if duration >= last_duration:
                self._report(
                    f"the backup grows faster than it is copied. Lower {COPY_RATE} for a while", _SPEED
                )
            else:
                self._access.note_problem(_SPEED, None)
            last_duration = duration

    async def _copy_records(self, copy: ObjectCopy, bucket: BucketRecord) -> None:
        try:
            await copy.copy_logs((await self._read(bucket.catalog)).remote_logs())
        except BAD_OBJECT as error:
            raise BucketError(f"{error}. Run `kraft backups repair`") from None
        if bucket.restore_point not in ("", bucket.catalog):
            with contextlib.suppress(*BAD_OBJECT):  # see `_switch`
                await copy.copy_logs((await self._read(bucket.restore_point)).remote_logs())

    async def _switch(self, copy: ObjectCopy, bucket: BucketRecord) -> None:
        restore_point = bucket.restore_point
        if restore_point not in ("", bucket.catalog):  # the newest catalog is partial
            try:
                await copy.copy_catalog(await self._read(restore_point))
            except BAD_OBJECT:  # no repair reaches an earlier point, so that point stays behind
                restore_point = ""
        await copy.copy_catalog(await self._read(bucket.catalog))
        await self._let_each_broker_read(bucket.catalog)
        await self._calls.command(FinishMove(self._new_url, bucket.catalog, restore_point))

    async def _read(self, catalog: str) -> Catalog:
        return await read_catalog(await self._access.open(self._old_url), catalog)

    async def _let_each_broker_read(self, object_name: str | None) -> None:
        """Another broker may have other credentials, or may lack the volume."""
        requests = dict.fromkeys(serving_brokers(self._access.image), TryStore(self._new_url, object_name))
        _, failures = await self._calls.ask_each(TRY_STORE, requests)
        if failures:
            raise BucketError(f"on broker {min(failures)}, {failures[min(failures)]}")
