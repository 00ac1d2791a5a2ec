"""Admits the records that a source holds although its present configs would refuse them.

Such records are older than the configs. The records are checked before they are sent: a refusal would abort
the transaction, and consumers without `read_committed` would see its other records twice.
"""

from collections.abc import Callable, Sequence
from typing import Final

from kafkawire.compression import Compression
from kafkawire.records import build_batch
from kraft.admin.operations.configs.changes import alter_configs
from kraft.admin.operations.configs.reading import ConfigScope
from kraft.admin.operations.errors import OperationError
from kraft.admin.operations.records.copying.topic_configs import (
    FUTURE_LIMIT,
    INHERITED_KEYS,
    NO_LIMIT,
    PAST_LIMIT,
    is_compacted,
)
from kraft.admin.operations.records.scanning.merge import Match
from kraft.admin.operations.target import Target
from kraft.client.admin import Admin
from kraft.client.producing.batches import BATCH_OVERHEAD, headers_size, record_size
from kraft.client.producing.outbox import wall_clock_ms

_SIZE_LIMIT: Final = "max.message.bytes"
_MARGIN_MS: Final = 60_000
"""Allows for the brokers' clocks, and for the time until a record arrives."""


class OlderRecords:
    """Raises the limits of the destination `name`, until `aclose`.

    A limit that is stricter than the source's limit is an operator's choice, and stays.
    """

    def __init__(self, receiver: Target, name: str, note: Callable[[str], None]) -> None:
        self._receiver = receiver
        self._name = name
        self._note = note
        self._limits: dict[str, int] = {}
        self._originals: dict[str, str | None] = {}
        self._needs_keys = False
        self._has_left_out = False

    async def load(self, source: Target, topic: str) -> None:
        """Read the configs of both topics."""
        before = await Admin(source.cluster).effective_configs(topic, INHERITED_KEYS)
        after = await Admin(self._receiver.cluster).effective_configs(self._name, INHERITED_KEYS)
        self._needs_keys = is_compacted(before) and is_compacted(after)
        self._limits = {
            key: int(after[key])
            for key in (_SIZE_LIMIT, PAST_LIMIT, FUTURE_LIMIT)
            if key in after and int(after[key]) >= int(before.get(key, NO_LIMIT))
        }

    def storable(self, matches: list[Match]) -> list[Match]:
        """Leave out a compacted topic's records without a key, as the source's next compaction does."""
        if not self._needs_keys:
            return matches
        for partition, record in matches:
            if record.key is None and not self._has_left_out:
                self._has_left_out = True
                self._note(
                    f"{self._name}: records without a key are left out, as by compaction; "
                    f"the first has offset {record.offset} of partition {partition}"
                )
        return [match for match in matches if match[1].key is not None]

    async def admit(self, matches: list[Match], codecs: Sequence[Compression]) -> None:
        """Raise each limit that would refuse one of the records."""
        now = wall_clock_ms()
        if times := [record.timestamp for _, record in matches if record.timestamp != -1]:
            for key, distance in ((PAST_LIMIT, now - min(times)), (FUTURE_LIMIT, max(times) - now)):
                limit = self._limits.get(key, NO_LIMIT)
                if limit < NO_LIMIT and distance > max(limit // 2, limit - _MARGIN_MS):
                    await self._raise(key, NO_LIMIT)
        limit = self._limits.get(_SIZE_LIMIT, NO_LIMIT)
        sizes = [
            len(build_batch([(timestamp, key, value, headers)], compression=codec))
            for (_, (_, timestamp, key, value, headers)), codec in zip(matches, codecs, strict=True)
            if BATCH_OVERHEAD + record_size(key, value) + (headers_size(headers) if headers else 0) > limit
        ]
        if max(sizes, default=0) > limit:
            await self._raise(_SIZE_LIMIT, 2 * max(sizes))

    async def _raise(self, key: str, limit: int) -> None:
        if key not in self._originals:
            self._originals[key] = (await Admin(self._receiver.cluster).topic_configs(self._name)).get(key)
            self._note(
                f"{self._name}: {key}={self._limits[key]} is raised while records beyond it are copied"
            )
        await alter_configs(self._receiver, ConfigScope.TOPIC, {self._name: {key: str(limit)}})
        self._limits[key] = limit

    async def aclose(self) -> None:
        """Restore the limits."""
        if self._originals:
            try:
                await alter_configs(self._receiver, ConfigScope.TOPIC, {self._name: self._originals})
            except OperationError as error:
                self._note(f"{self._name}: {', '.join(self._originals)} may stay raised: {error.reason}")
