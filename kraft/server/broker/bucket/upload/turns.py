"""Shares a round's time, and the broker's rate of uploads, among the logs."""

import asyncio
import math
from collections import deque
from collections.abc import Iterable
from itertools import count
from typing import Final

from kafkawire.aliases import TopicIdPartition
from kafkawire.errors import KafkaError
from kraft.server.broker.bucket.access import BucketAccess
from kraft.server.broker.bucket.upload.log_upload import LogUpload, UploadContext
from kraft.server.stepping.spread import RECHECK
from logstore.remote.extents import BucketError
from logstore.remote.upload.basis import OvertakenError
from metadata.configs.bucket_keys import COPY_RATE

_BURST: Final = 0.01
"""Seconds by which uploads may be ahead of their rate."""


class UploadTurns:
    """Lets the logs add one remote segment each, in turn. The next round goes on where this round ends."""

    def __init__(self, access: BucketAccess) -> None:
        self._access = access
        self._now = access.base.clock.monotonic
        self._turns = count(1)
        self._last_turns: dict[TopicIdPartition, int] = {}
        self._bytes_ahead = 0.0
        """The uploaded bytes that the rate had not covered at `_measured_at`."""
        self._measured_at = self._now()
        self.failures: list[str] = []
        """A line for each log that has failed in this round."""

    def begin_round(self, keys: Iterable[TopicIdPartition]) -> None:
        """Forget the failures, and all partitions but these."""
        self._last_turns = {key: self._last_turns.get(key, 0) for key in keys}
        self.failures = []

    async def serve(
        self,
        context: UploadContext,
        uploads: Iterable[LogUpload],
        deadline: float,
        most_bytes: float = math.inf,
    ) -> int:
        """Advance the uploads until they end, a limit is reached, or a put fails. Returns the bytes."""
        waiting = deque(sorted(uploads, key=lambda upload: self._last_turns[upload.replica.key]))
        total = 0
        while waiting and context.puts.failure is None:
            rate = await self._wait_for_rate(deadline)
            if not rate:
                break
            upload = waiting.popleft()
            self._last_turns[upload.replica.key] = next(self._turns)
            if (size := await self._advance(upload, rate)) is not None:
                self._bytes_ahead += size
                total += size
                if not upload.is_done:
                    waiting.append(upload)
            await context.puts.send()
            await context.pace.pause()
            if self._now() >= deadline or total >= most_bytes:
                break
        return total

    async def _wait_for_rate(self, deadline: float) -> int:
        """Wait until the rate allows an upload. Returns the rate in bytes a second, or 0 at the deadline."""
        while True:
            rate = self._access.base.configuration.current(self._access.image, COPY_RATE)
            now = self._now()
            self._bytes_ahead = max(0.0, self._bytes_ahead - rate * (now - self._measured_at))
            self._measured_at = now
            if self._bytes_ahead <= rate * _BURST:
                return rate
            if now >= deadline:
                return 0
            await asyncio.sleep(min(self._bytes_ahead / rate, RECHECK))

    async def _advance(self, upload: LogUpload, most_bytes: int) -> int | None:
        """None if the log gets no further in this round."""
        try:
            with self._access.base.directories.states.tolerating():
                return await upload.advance(most_bytes)
        except OvertakenError:
            pass
        except (BucketError, KafkaError) as error:
            self.failures.append(f"{upload.replica.topic}-{upload.replica.index}: {error}")
        return None
