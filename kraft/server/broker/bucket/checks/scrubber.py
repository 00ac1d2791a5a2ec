"""Decides when the bucket is scanned for damage.

- The backup coordinator scans once in `backup.verify.interval.ms`, and downloads `backup.verify.bytes`.
- Any broker scans after one of its reads has met a bad object, which other partitions may share.
- Any broker scans for a few seconds when a person asks whether the backup is healthy.
- A round scans the logs that a restored topic takes over; see `scan_restored_logs`.
- The `Mender` scans before it ends a finding; see `scan_for_objects`.
"""

import asyncio
import contextlib
from collections.abc import Container
from contextlib import aclosing
from typing import Final

from kafkawire.errors import KafkaError
from kraft.server.backoff import Backoff
from kraft.server.broker.bucket.access import BucketAccess
from kraft.server.broker.bucket.checks.scanning import check_catalogs, scan_objects
from kraft.server.broker.bucket.rounds.calls import Calls
from kraft.server.broker.part import Part, Stage
from logstore.remote.extents import BucketError
from metadata.configs.bucket_keys import VERIFY_BYTES, VERIFY_INTERVAL
from metadata.image import MetadataImage

FIRST_SCAN_AFTER: Final = 600.0
"""Seconds after which a broker's first scan is due at the latest, so that restarts prevent no scan."""
SUSPECTS_PAUSE = 60.0
"""Seconds between two scans for suspects."""
REQUESTED_SCAN: Final = 2.0
"""Seconds after which a scan for a person ends. The regular scan covers the rest of a large bucket."""
FIRST_PAUSE: Final = 1.0
LONGEST_PAUSE: Final = 600.0

_SUBJECT: Final = "verification"


class Scrubber(Part):
    """Runs the scans, and reports their findings to `KnownDamage`."""

    runs_from = Stage.UNFENCED

    def __init__(self, access: BucketAccess, calls: Calls) -> None:
        self._access = access
        self._calls = calls
        self._now = access.base.clock.monotonic
        self._is_due = asyncio.Event()
        self._on_request = asyncio.Lock()
        self._started_at = self._now()
        self._scanned_at: float | None = None
        self._suspects_due_at = self._started_at
        self._retry_at = self._suspects_due_at
        self._examined: set[str] = set()
        """The suspects of the last scan. Clients retry their reads, which must not cause further scans."""
        self._sample: int | None = None
        """The number of the next sample of `backup.verify.bytes`."""
        self._interval = 0.0
        self._is_coordinator = False

    def metadata_received(self, image: MetadataImage) -> None:
        """See `Part`."""
        self._interval = self._access.base.configuration.current(image, VERIFY_INTERVAL) / 1000
        self._is_coordinator = bool(self._access.coordinated_url)
        if not self._is_coordinator:
            self._access.note_problem(_SUBJECT, None)

    def tick(self, now: float) -> None:
        """See `Part`."""
        if now >= self._retry_at and (self._is_regular_scan_due(now) or self._has_new_suspects(now)):
            self._is_due.set()

    def _is_regular_scan_due(self, now: float) -> bool:
        if not self._is_coordinator:
            return False
        if self._scanned_at is None:
            return now >= self._started_at + min(self._interval, FIRST_SCAN_AFTER)
        return now >= self._scanned_at + self._interval

    def _has_new_suspects(self, now: float) -> bool:
        damage = self._access.damage
        if not damage.entries:
            self._examined.clear()
        damage.suspects -= self._examined
        return bool(damage.suspects) and now >= self._suspects_due_at

    async def run(self) -> None:
        """See `Part`."""
        backoff = Backoff(FIRST_PAUSE, LONGEST_PAUSE)
        while True:
            await self._is_due.wait()
            problem = None
            try:
                await self._scan_what_is_due()
                backoff.reset()
            except (BucketError, KafkaError) as error:
                problem = f"the bucket cannot be verified: {error}"
                self._retry_at = self._now() + min(backoff.next(), self._interval)
            self._access.note_problem(
                _SUBJECT, problem if self._is_coordinator else None, delays_backup=False
            )
            self._is_due.clear()

    async def _scan_what_is_due(self) -> None:
        damage = self._access.damage
        is_regular = self._is_regular_scan_due(self._now())
        suspects = frozenset(damage.suspects)
        if self._access.image.bucket.url and await self._has_catalogs():
            await self._scan(self._next_sample() if is_regular else range(0), suspects)
        damage.suspects -= suspects
        if suspects:
            self._examined = set(suspects)
            self._suspects_due_at = self._now() + SUSPECTS_PAUSE
        if is_regular:
            self._scanned_at = self._now()

    def _next_sample(self) -> range:
        """The bytes to download. The clock chooses the first sample, so a restart does not begin at 0."""
        access = self._access
        sample_bytes = access.base.configuration.current(access.image, VERIFY_BYTES)
        if not sample_bytes or access.catalog is None:
            return range(0)
        if self._sample is None:
            self._sample = int(access.base.clock.wall_ms() / 1000 / self._interval)
        self._sample += 1
        samples = sum(log.size for log in access.catalog.remote_logs()) // sample_bytes + 1
        start = self._sample % samples * sample_bytes
        return range(start, start + sample_bytes)

    async def check_on_request(self, timeout: float) -> str | None:
        """Ask the store, for a command. Returns the cause if the store does not answer within `timeout`."""
        url = self._access.image.bucket.url
        has_answered = False
        if not url:
            return None
        try:
            async with asyncio.timeout(timeout), self._on_request:
                has_catalogs = await self._has_catalogs()
                has_answered = True
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(REQUESTED_SCAN):
                        if has_catalogs:
                            await self._scan(range(0), ())
        except TimeoutError:
            return None if has_answered else f"{url} has not responded within {timeout:g} s"
        except (BucketError, KafkaError) as error:
            return str(error)
        return None

    async def _has_catalogs(self) -> bool:
        url = self._access.image.bucket.url
        findings = await check_catalogs(self._access, self._calls)
        if url == self._access.image.bucket.url:
            self._access.damage.report(findings)
        return not findings

    async def _scan(self, downloaded: range, suspects: Container[str]) -> None:
        async with aclosing(scan_objects(self._access, downloaded=downloaded, suspects=suspects)) as scan:
            async for findings in scan:
                self._access.damage.report(findings)
