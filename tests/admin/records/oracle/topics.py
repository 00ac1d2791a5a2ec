"""Writes untidy topics from a seed, and notes each acknowledged record for the model."""

import json
import random
from contextlib import AsyncExitStack
from decimal import Decimal

from kraft.admin.operations.records.copying.journal import wait_until_stable
from kraft.admin.operations.target import Target
from kraft.client.producer import IdempotentProducer
from kraft.client.transactions import TransactionalProducer, TransactionOptions
from kraft.sdk.config_requests import TOPIC, alter_configs
from tests.admin.records.oracle.model import Selection, Written, WrittenTopic, latest_by_key
from tests.admin.records.stored import EPOCH, fill, stored
from tests.waiting import PATIENCE, until

PARTITIONS = 3
_DAY_MS = 86_400_000
_PRICES = ("9.50", "120.00", "45.00", "0.05", "1000.10", "10.00")
_KEYS = 9


class TopicGenerator:
    """Timestamps are random, with many ties. Each key keeps to one partition."""

    def __init__(self, target: Target, stack: AsyncExitStack, name: str, seed: int) -> None:
        self.topic = WrittenTopic(name)
        self._target = target
        self._stack = stack
        self._chance = random.Random(seed)
        self._earliest_ms = EPOCH
        self._count = 0

    async def create(self, *, compacted: bool = False) -> None:
        configs = {}
        if compacted:
            configs = {
                "cleanup_policy": "compact",
                "segment_ms": str(_DAY_MS),
                "min_cleanable_dirty_ratio": "0",
                "delete_retention_ms": str(100_000 * _DAY_MS),
            }
        await fill(self._target, self.topic.name, partitions=PARTITIONS, **configs)
        self._plain = await self._stack.enter_async_context(IdempotentProducer(self._target.cluster))

    async def write(self, count: int) -> None:
        for _ in range(count):
            await self._send(self._plain, "committed")

    async def compact(self) -> None:
        """Close the segments by much later records, and wait for the cleaner."""
        survivors = sorted(latest_by_key(self.topic.records), key=lambda record: record.offset)
        assert len(survivors) < len(self.topic.records)
        self.topic.records = survivors
        self._earliest_ms += 2 * _DAY_MS
        for partition in range(PARTITIONS):
            await self._send(self._plain, "committed", key_number=_KEYS + partition)
        await until(
            lambda: stored(self._target, self.topic.name),
            lambda partitions: sum(map(len, partitions)) == len(self.topic.records),
        )
        # A transaction marker has the present time, and so would close the next segment for the cleaner.
        never = str(100_000 * _DAY_MS)
        configs = {"segment.ms": never, "min.compaction.lag.ms": never}
        await alter_configs(self._target.cluster, TOPIC, self.topic.name, configs)

    async def transact(self) -> None:
        """Write a committed and an aborted transaction that overlap, with plain records in between."""
        committing = await self._begin("committed")
        aborting = await self._begin("aborted")
        senders = [(committing, "committed"), (aborting, "aborted"), (self._plain, "committed")] * 5
        for producer, fate in self._chance.sample(senders, len(senders)):
            await self._send(producer, fate)
        await aborting.abort()
        await committing.commit()
        assert await wait_until_stable(self._target, self.topic.name, PATIENCE)

    async def leave_open(self) -> None:
        """Begin a transaction in two partitions, with records that are newer than any selection's start."""
        self._open = await self._begin("open")
        for partition in self._chance.sample(range(PARTITIONS), 2):
            await self._send(self._open, "open", key_number=partition, after_ms=100_000)
            await self._send(self._plain, "committed", key_number=partition)
        await self.write(4)

    async def abort(self) -> None:
        """Abort the transaction of `leave_open`, without waiting for its markers."""
        await self._open.abort()
        for record in self.topic.records:
            if record.fate == "open":
                record.fate = "aborted"

    def selections(self) -> list[Selection]:
        """Everything, and then the conditions in several combinations. The times are those of records."""
        chance = self._chance
        times = sorted({record.timestamp for record in self.topic.records if record.fate == "committed"})
        since = chance.choice(times[1 : len(times) // 2])
        before = chance.choice(times[len(times) // 2 : -1])
        return [
            Selection(),
            Selection(since=since),
            Selection(since=since, until=before, partitions=tuple(chance.sample(range(PARTITIONS), 2))),
            Selection(until=before, least_price=Decimal(chance.choice(("10", "45.0", "100")))),
        ]

    async def _begin(self, fate: str) -> TransactionalProducer:
        name = f"{self.topic.name}-{self._count}-{fate}"
        limits = TransactionOptions(timeout=600)
        producer = TransactionalProducer(self._target.cluster, name, transactions=limits)
        await self._stack.enter_async_context(producer)
        await producer.init()
        producer.begin()
        return producer

    async def _send(self, producer, fate: str, *, key_number: int | None = None, after_ms: int = 0) -> None:
        chance = self._chance
        self._count += 1
        if key_number is None:
            key_number = chance.randrange(_KEYS)
        key = f"k{key_number}"
        partition = key_number % PARTITIONS
        timestamp = self._earliest_ms + after_ms + 1000 * chance.randrange(20)
        price = chance.choice(_PRICES)
        number = None if chance.random() < 0.15 else self._count
        value = None if number is None else json.dumps({"n": number, "price": price}).encode()
        delivery = await producer.send(
            self.topic.name, value, key=key.encode(), partition=partition, timestamp_ms=timestamp
        )
        offset = await delivery
        self.topic.records.append(Written(partition, offset, timestamp, key, number, Decimal(price), fate))
