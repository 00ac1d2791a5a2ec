"""Validates the schema ids of produced records, for the topics that ask for it.

A tag is the bytes by which a record names its schema: an id or a GUID. Only accepted tags are remembered, and
no refusals, so a schema counts from the moment of its registration.
"""

import asyncio
from collections import OrderedDict, defaultdict
from collections.abc import Container, Sequence
from typing import Final

from coordinator.schemas.errors import RegistryError
from coordinator.schemas.names import bare
from kafkawire.aliases import Buffer
from kafkawire.batches.header import COMPRESSION_MASK
from kafkawire.batches.schema_tags import WORK_PER_STEP, FoundTags, other_tags, schema_of
from kafkawire.batches.unpacking import give_back, unpack, unpack_quickly
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.records import BATCH_OVERHEAD, BatchHeader, check_crc, read_header
from kafkawire.steps import Done, advance
from kraft.process.clock import Clock
from kraft.server.broker.record_work import RecordWork
from kraft.server.broker.registry.service import RegistryService
from logstore.preparation import LongPreparation
from logstore.record_checks import InvalidRecordsError
from logstore.steps import LogSteps, in_thread
from logstore.validation import check_client_batch, no_batch
from metadata.configs.validation_keys import SchemaRule
from replication.partition import LocalReplica

MEMORY_SECONDS: Final = 60.0
"""Time for which a permanently deleted version may still be accepted."""
MAX_REMEMBERED: Final = 100_000
LOOKUP_SECONDS: Final = 5.0


class SchemaValidation:
    """Validates the batches of one broker."""

    def __init__(self, registry: RegistryService, work: RecordWork, clock: Clock) -> None:
        self._registry = registry
        self._work = work
        self._clock = clock
        self._accepted: defaultdict[tuple[str, SchemaRule], set[bytes]] = defaultdict(set)
        self._last_accepted: OrderedDict[tuple[str, SchemaRule, bytes], None] = OrderedDict()
        """Tags that the registry accepted when it last answered. They pass while the registry is away."""
        self._count = 0
        self._forget_at = 0.0

    def begin(self, replica: LocalReplica, records: Buffer, acks: int, now: float) -> LongPreparation | None:
        """None if one step shows that the batch is valid. Otherwise the argument of `finish`.

        Raises KafkaError for a batch that the replica would refuse anyway.
        """
        if now >= self._forget_at or self._count >= MAX_REMEMBERED:
            self._accepted.clear()
            self._count = 0
            self._forget_at = now + MEMORY_SECONDS
        try:
            header = read_header(records)
        except KafkaError as error:
            raise no_batch(records, error) from None
        if self._is_known(replica, records, header):
            return None
        config = replica.log.config
        now_ms = self._clock.wall_ms()
        replica.check_append(acks)
        check_client_batch(records, header, config, now_ms)
        if not check_crc(records, 0, header):
            raise KafkaError(ErrorCode.CORRUPT_MESSAGE, "the checksum of the batch is wrong")
        return LongPreparation(records, header, config, now_ms)

    def _is_known(self, replica: LocalReplica, records: Buffer, header: BatchHeader) -> bool:
        """Whether one step shows that all records have tags that were accepted before."""
        count = header.record_count
        stored = memoryview(records)[BATCH_OVERHEAD:]
        if count > WORK_PER_STEP:
            return False
        try:
            is_compressed = header.attributes & COMPRESSION_MASK
            if (section := unpack_quickly(header.compression, stored) if is_compressed else stored) is None:
                return False
            for rule in replica.settings.schema_rules:
                accepted = self._accepted[replica.topic, rule]
                if not _finds_nothing_at_once(other_tags(section, count, rule.field, accepted)):
                    return False
        except KafkaError:
            return False
        return True

    async def finish(self, topic: str, rules: Sequence[SchemaRule], batch: LongPreparation) -> None:
        """Raise KafkaError unless the batch keeps the rules."""
        for rule in rules:
            accepted = self._accepted[topic, rule]
            while found := await self._work.search(_scan(batch, rule.field, accepted)):
                for tag in dict.fromkeys(tag for _, tag in found):
                    if tag not in accepted and not await self._belongs(tag, topic, rule):
                        raise _refusal(found, tag, topic, rule)
                    accepted.add(tag)
                    self._count += 1

    async def _belongs(self, tag: bytes, topic: str, rule: SchemaRule) -> bool:
        """Whether the tag's schema is registered under a subject that the rule allows for the topic."""
        if (schema := schema_of(tag)) is None:
            return False
        scope = min(rule.subjects(topic, ()), default="")  # none if the subject depends on the schema
        try:
            async with asyncio.timeout(LOOKUP_SECONDS):
                found = await self._registry.find(schema, scope)
        except RegistryError, TimeoutError:
            if (topic, rule, tag) in self._last_accepted:
                return True
            # Every producer retries after this code.
            raise KafkaError(ErrorCode.NOT_ENOUGH_REPLICAS, "the schema registry does not answer") from None
        self._last_accepted.pop((topic, rule, tag), None)
        if found is None:
            return False
        if rule.subjects(topic, found.schema.forms.record_names).isdisjoint(map(bare, found.subjects)):
            return False
        self._last_accepted[topic, rule, tag] = None
        if len(self._last_accepted) > MAX_REMEMBERED:
            self._last_accepted.popitem(last=False)
        return True


def _finds_nothing_at_once(steps: LogSteps[FoundTags]) -> bool:
    step = advance(steps)
    return isinstance(step, Done) and not step.result


def _scan(batch: LongPreparation, field: str, known: Container[bytes]) -> LogSteps[FoundTags]:
    header = batch.header
    stored = memoryview(batch.records)[BATCH_OVERHEAD:]
    if not header.compression:
        return (yield from other_tags(stored, header.record_count, field, known))
    unpacked = yield from in_thread(lambda: unpack(header.compression, stored))
    found = yield from other_tags(unpacked, header.record_count, field, known)
    yield from in_thread(lambda: give_back(unpacked))
    return found


def _refusal(found: FoundTags, refused: bytes, topic: str, rule: SchemaRule) -> InvalidRecordsError:
    """Name the records with the refused tag, and those without a tag. Other tags cost no further lookup."""
    (subject,) = rule.subjects(topic, ["<record name>"])
    foreign = f"the {rule.field}'s schema {schema_of(refused)} is not registered under the subject {subject}"
    missing = f"the {rule.field} has no schema id, and the topic needs one of the subject {subject}"
    errors = [
        (index, missing if schema_of(tag) is None else foreign)
        for index, tag in found
        if tag == refused or schema_of(tag) is None
    ]
    return InvalidRecordsError(ErrorCode.INVALID_RECORD, errors)
