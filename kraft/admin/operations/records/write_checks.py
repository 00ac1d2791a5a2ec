"""Checks records that a broker accepts, but that may not have the effect that is meant.

Records that retention would delete at once are refused, and so are keys that the default partitioner would
put beside their earlier records. The other doubts become notes.
"""

from collections.abc import Iterator, Mapping
from contextlib import aclosing, suppress
from typing import Final, Self

import msgspec
from msgspec.structs import replace

from kafkawire.access.acls import AclOperation
from kraft.admin.operations.errors import FAILURES, FailureKind, OperationError, explain_failure
from kraft.admin.operations.records.copying.topic_configs import PINNED_KEYS, TIMESTAMP_TYPE, retention_limit
from kraft.admin.operations.records.decoding.values import plain_value
from kraft.admin.operations.records.known_topics import known_topic
from kraft.admin.operations.records.producing import ProduceReport, RecordDraft, produce_records
from kraft.admin.operations.records.query import RecordQuery
from kraft.admin.operations.records.scanning.scan import TopicScan
from kraft.admin.operations.safe_text import counted, shortened
from kraft.admin.operations.target import Target
from kraft.admin.operations.units import format_duration, format_size, format_time
from kraft.admin.operations.visibility import lacks_on_topic
from kraft.client.admin import Admin
from kraft.client.producing.outbox import wall_clock_ms
from kraft.client.producing.partitioners import Partitioner

MAX_KEYS: Final = 10_000
"""The keys of tombstones, and of other records, that are looked for in the topic."""
SAMPLE_RECORDS: Final = 200
"""The newest records of a topic, which show its partitioner."""
SEARCH_SECONDS: Final = 3.0
"""The time for which a topic is searched for the keys of tombstones."""
_TELLING_KEYS: Final = 8
"""Fewer keys may fit a partitioner by chance."""
_DAY_MS: Final = 86_400_000


class _Sightings(msgspec.Struct):
    """The result of a search from a topic's end."""

    is_live: dict[tuple[bytes, int], bool] = {}
    """Whether a written key's newest record in a partition has a value."""
    had_value: bool = False
    """Whether any record of a written key has a value."""
    others: dict[bytes, int] = {}
    """The partitions of some keys that were not written."""
    scanned: int = 0
    is_complete: bool = False


class WriteCheck:
    """Sees the records for one topic, before or after they are written. `notes` grows with each doubt.

    `configs` is empty if the login may not read them. `partitioner` is None unless the user has named one.
    With `may_expire`, the user wants the records even if retention deletes them at once.
    """

    def __init__(
        self,
        target: Target,
        topic: str,
        partitions: int,
        configs: Mapping[str, str],
        partitioner: Partitioner | None,
        *,
        may_expire: bool = False,
    ) -> None:
        self.configs = configs
        self.is_compacted = "compact" in configs.get("cleanup.policy", "")
        self.notes: list[str] = []
        self._target = target
        self._topic = topic
        self._partitions = partitions
        self._partitioner = partitioner or Partitioner.MURMUR2
        self._has_named_partitioner = partitioner is not None
        self._may_expire = may_expire
        self._key_notes: list[str] | None = None
        """None until the topic has been searched for the keys so far."""
        self._expired_before = wall_clock_ms() - (
            retention_limit(configs, "retention.ms") if configs else _DAY_MS
        )
        self._doubts_time = False
        self._size = 0
        self._values = 0
        self._deleted: dict[bytes, int] = {}
        self._updated: dict[bytes, int] = {}
        self._placed: dict[bytes, int] = {}
        """Some of the keys whose records name their partition."""
        self._uses_hash = False

    @classmethod
    async def prepare(
        cls, target: Target, topic: str, partitioner: Partitioner | None = None, *, may_expire: bool = False
    ) -> Self:
        """Look up the topic; raises OperationError."""
        partitions = len((await known_topic(target, topic)).partitions)
        configs: Mapping[str, str] = {}
        with suppress(*FAILURES):  # a login that may write need not have the right to describe configs
            if not await lacks_on_topic(target, topic, AclOperation.DESCRIBE_CONFIGS):
                configs = await Admin(target.cluster).effective_configs(topic, PINNED_KEYS)
        return cls(target, topic, partitions, configs, partitioner, may_expire=may_expire)

    def see(self, draft: RecordDraft) -> None:
        """Take note of a record, and of a doubt about its time. Raises OperationError if it has expired."""
        key = draft.key
        value = draft.value
        partition = draft.partition
        if (
            draft.timestamp is not None
            and not self._doubts_time
            and (doubt := self._of_time(draft.timestamp))
        ):
            self._doubts_time = True
            self.notes.append(doubt)
        self._size += len(key or b"") + len(value or b"")
        self._values += value is not None
        if key is None:
            return
        if partition is not None and len(self._placed) < SAMPLE_RECORDS:
            self._placed[key] = partition
        keys = self._deleted if value is None else self._updated
        if (value is None or self.is_compacted) and len(keys) < MAX_KEYS:
            self._key_notes = None
            self._uses_hash |= partition is None
            keys[key] = (
                self._partitioner.partition_of(key, self._partitions) if partition is None else partition
            )

    def require_room(self) -> None:
        """Raise OperationError if the records so far, written at once, exceed the topic's retention."""
        if (excess := self._of_size()) and not self._may_expire:
            advice = "Raise retention.bytes first, or accept the loss with `produce --allow-expired`."
            raise OperationError(FailureKind.REFUSED, excess, advice)

    async def require_placement(self) -> list[str]:
        """Look for the keys so far in the topic, and return the doubts about them.

        Raises OperationError if the default partitioner misses their partitions.
        """
        if self._key_notes is not None:
            return self._key_notes
        notes = []
        if self._deleted or (self._updated and self._partitions > 1):
            try:
                seen = await self._search()
            except FAILURES as failure:
                if self._deleted:
                    reason = explain_failure(failure).reason
                    notes.append(
                        f"cannot check that the tombstones go to the partitions of their keys: {reason}"
                    )
            else:
                notes += self._of_keys(seen)
        self._key_notes = notes
        return notes

    async def finish(self) -> tuple[str, ...]:
        """Return all notes; raises as `require_placement`."""
        return (*self.notes, *self._of_all_records(), *await self.require_placement())

    def _of_time(self, timestamp: int) -> str | None:
        if self.configs.get(TIMESTAMP_TYPE) == "LogAppendTime":
            return f"{self._topic} replaces the given timestamps ({TIMESTAMP_TYPE}=LogAppendTime)"
        if not 0 <= timestamp < self._expired_before:
            return None
        subject = f"records of {format_time(timestamp)}"
        if not self.configs:
            return f"the configs of {self._topic} cannot be read; its retention may soon delete {subject}"
        if self._may_expire:
            return None
        raise OperationError(
            FailureKind.REFUSED,
            f"{subject} are past the retention of {self._topic} "
            f"({format_duration(int(self.configs['retention.ms']))}), and would be deleted within minutes",
            "Raise retention.ms first, or write new timestamps: `produce --timestamp now`, or `replay` "
            "without --keep-timestamps. `produce --allow-expired` writes them as they are.",
        )

    def _of_size(self) -> str | None:
        room = retention_limit(self.configs, "retention.bytes") * self._partitions
        if self._size <= room:
            return None
        return (
            f"the records have {format_size(self._size)}, and retention.bytes of {self._topic} "
            f"keeps {format_size(room)}: the first records may be deleted"
        )

    def _of_all_records(self) -> Iterator[str]:
        if not self._may_expire and (excess := self._of_size()):
            yield excess
        if self._deleted and not self._values and self.configs and not self.is_compacted:
            yield f"{self._topic} is not compacted, so a tombstone removes no record"
        is_spread = len(set(self._placed.values())) > 1 and len(self._placed) >= _TELLING_KEYS
        if is_spread and not self._fitting(self._placed):
            yield (
                f"the kept partitions do not match the keys in the {self._partitions} partitions of "
                f"{self._topic}, so a key's next record may go elsewhere. To place records by key, use "
                "`produce --repartition`, or `replay` without --keep-partitions."
            )

    async def _search(self) -> _Sightings:
        limit = None if self._deleted else SAMPLE_RECORDS
        query = RecordQuery(
            self._topic, newest_first=True, limit=limit, max_seconds=SEARCH_SECONDS, stable_only=True
        )
        scan = await TopicScan.prepare(self._target, query)
        seen = _Sightings()
        async with aclosing(scan.matches()) as steps:
            async for matches in steps:
                for partition, (_, _, key, value, _) in matches:
                    if key is not None and (key in self._deleted or key in self._updated):
                        seen.is_live.setdefault((key, partition), value is not None)
                        seen.had_value |= value is not None
                    elif key is not None and value is not None and len(seen.others) < SAMPLE_RECORDS:
                        seen.others[key] = partition
        seen.scanned = scan.matched
        seen.is_complete = scan.cursor is None and not scan.resolved.offline
        return seen

    def _of_keys(self, seen: _Sightings) -> Iterator[str]:
        written = self._updated | self._deleted
        missed = {key: at for (key, at), is_live in seen.is_live.items() if is_live and at != written[key]}
        fitting = self._fitting(seen.others) if self._uses_hash and len(seen.others) >= _TELLING_KEYS else []
        if missed:
            key, partition = next(iter(missed.items()))
            kind = "tombstone" if key in self._deleted else "new record"
            more = f", and the same holds for {counted(len(missed) - 1, 'other key')}" * (len(missed) > 1)
            sure = [
                partitioner
                for partitioner in self._fitting(missed)
                if partitioner in fitting or len(missed) >= _TELLING_KEYS
            ]
            flag = f"the producers' --partitioner, or use `produce --partition {partition}`"
            yield self._misplaced(
                f"key {_shown(key)} keeps its value in partition {partition}, because the {kind} goes to "
                f"partition {written[key]}{more}",
                f"Pass {f'--partitioner {sure[0]}' if sure else flag}.",
            )
        elif fitting and set(fitting).isdisjoint(self._fitting(written)):
            yield self._misplaced(
                f"the keys of {self._topic} are placed by {fitting[0]}, and the new records are not",
                f"Pass --partitioner {fitting[0]}.",
            )
        elif self._deleted and not self._values and not seen.had_value:
            where = (
                self._topic if seen.is_complete else f"the newest {seen.scanned:,} records of {self._topic}"
            )
            first, *others = self._deleted
            yield f"no value for {'the keys' if others else 'key ' + _shown(first)} was found in {where}"

    def _misplaced(self, reason: str, advice: str) -> str:
        """The note for partitions that the user has chosen. Raises OperationError for any others."""
        if self._uses_hash and not self._has_named_partitioner:
            raise OperationError(FailureKind.REFUSED, reason, advice)
        return f"{reason}. {advice}"

    def _fitting(self, places: Mapping[bytes, int]) -> list[Partitioner]:
        """The partitioners that put each key into its partition."""
        return [
            partitioner
            for partitioner in Partitioner
            if all(partitioner.partition_of(key, self._partitions) == at for key, at in places.items())
        ]


def _shown(key: bytes) -> str:
    decoded = plain_value(key)
    return shortened(f"0x{decoded.text}" if decoded.format == "binary" else repr(decoded.text), 100)


async def produce_checked(
    target: Target, topic: str, draft: RecordDraft, partitioner: Partitioner = Partitioner.MURMUR2
) -> ProduceReport:
    """Check and write one record, and report the doubts; raises OperationError."""
    named = None if partitioner is Partitioner.MURMUR2 else partitioner
    check = await WriteCheck.prepare(target, topic, named)
    check.see(draft)
    notes = await check.finish()
    return replace(await produce_records(target, topic, [draft], partitioner), notes=notes)
