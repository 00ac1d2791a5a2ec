"""Gives the cluster the bucket that its settings name, by the rules of `metadata.controller.bucket.urls`."""

import asyncio
import contextlib
from typing import Final

from kafkawire.errors import KafkaError
from kraft.process.events import Events
from kraft.server.backoff import Backoff
from kraft.server.broker.bucket.access import BucketAccess
from kraft.server.broker.bucket.rounds.calls import Calls
from kraft.server.broker.part import Part, Stage
from kraft.server.object_store.reading import read_catalog
from logstore.remote.extents import BucketError
from metadata.configs.bucket_keys import STORE_URL
from metadata.controller.bucket.urls import check_move, dependent_topic, move_target, wanted_url
from metadata.controller.commands.bucket_commands import SetBucket
from metadata.levels import FOUNDING, Level, require

FIRST_PAUSE: Final = 0.25
LONGEST_PAUSE: Final = 30.0
FOUNDING_WAIT: Final = 60.0


class Claiming(Part):
    """Claims a prefix before the metadata name it. So a mistyped URL changes nothing."""

    runs_from = Stage.UNFENCED

    def __init__(self, access: BucketAccess, calls: Calls) -> None:
        self._access = access
        self._calls = calls

    async def run(self) -> None:
        """See `Part`."""
        backoff = Backoff(FIRST_PAUSE, LONGEST_PAUSE)
        now = self._access.base.clock.monotonic
        began = now()
        while True:
            seen = self._inputs()
            pause = None
            try:
                problem = await self._settle()
                backoff.reset()
            except (BucketError, KafkaError) as error:
                problem = error.message if isinstance(error, KafkaError) else str(error)
                pause = backoff.next()
            # A new cluster gets its level when the last controller has started.
            is_early = FOUNDING in self._access.image.features and now() < began + FOUNDING_WAIT
            self._access.note_problem(STORE_URL, None if is_early else problem)
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(pause):
                    while self._inputs() == seen:
                        await self._access.base.metadata.changed()

    def _inputs(self) -> object:
        image = self._access.image
        settings = image.configs.cluster_defaults, self._access.settings
        return image.bucket.url, move_target(image), image.features, settings

    async def _settle(self) -> str | None:
        """Set the bucket if that is due. Returns a line if this broker's own value does not count."""
        image = self._access.image
        own = self._access.configured_url
        url = wanted_url(image, own)
        if url != image.bucket.url and not move_target(image):  # a move is the job of `Moving`
            require(image, Level.BUCKET, STORE_URL)
            check_move(image, url)
            if image.bucket.catalog and dependent_topic(image) is not None:  # a move needs the old bucket
                await read_catalog(await self._access.open(image.bucket.url), image.bucket.catalog)
            if url:
                await self._access.claim(url)
            await self._calls.command(SetBucket(url))
            Events("broker").info("bucket.changed", url=url, before=image.bucket.url)
        if own in ("", url):
            return None
        return (
            f"this broker has {STORE_URL}={own}, but the cluster's bucket stays {url}. "
            "Correct the setting, or move the backup by setting the URL as a dynamic default of all brokers"
        )
