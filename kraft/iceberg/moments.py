"""Fixes which records a query sees, so that it sees each transaction completely or not at all.

End offsets cannot do that. A commit reaches its partitions one after another, and the transactions of
different producers overlap within a partition. But one producer's transactions follow each other, so each
producer gets its own ends, which lie between two of its transactions.

An attempt looks at the producers of all partitions, takes the high watermarks, and looks again. A producer
is settled if it has neither begun nor ended a transaction in between, and no commit of it is under way. Its
ends are then the start of its open transaction, or else the high watermark. Other producers need another
attempt. A table's snapshot must be chosen before this, so that it has no part of a later transaction.
"""

import asyncio
from collections import defaultdict
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from itertools import groupby
from typing import Final, NamedTuple

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.private.iceberg import TableSettings
from kafkawire.protocol.transactions.describe_producers import DescribeProducersRequest
from kafkawire.protocol.transactions.list_transactions import ListTransactionsRequest
from kraft.client.cluster import CachedTopic, ClusterClient
from kraft.client.connections import CONNECTION_FAILURES
from kraft.client.consuming.lazy_records import LazyRecords
from kraft.client.consuming.offset_lookup import LATEST, OffsetLookup, TopicPartition
from kraft.iceberg.draft import Draft
from kraft.iceberg.reading import PATIENCE, TopicReader
from kraft.iceberg.rows import RowDecoder
from kraft.sdk.arrow.raw_columns import Span

_PAUSE: Final = 0.02
_LASTING_ERRORS: Final = (ErrorCode.UNSUPPORTED_VERSION, ErrorCode.TOPIC_AUTHORIZATION_FAILED)
Offsets = Mapping[TopicPartition, int]


class ProducerState(NamedTuple):
    """A transactional producer in one partition. `open_from` is the first offset of its open transaction."""

    epoch: int
    last_sequence: int
    open_from: int | None


Look = Mapping[int, Mapping[TopicPartition, ProducerState]]
"""By producer id."""


def may_be_half_committed(states: Mapping[TopicPartition, ProducerState]) -> bool:
    """Whether a producer has an open transaction in only some of its partitions.

    The others may have the commit marker already, or may not be part of it. Only the coordinator knows.
    """
    return {state.open_from is None for state in states.values()} == {True, False}


def _boundaries(states: Mapping[TopicPartition, ProducerState]) -> dict[TopicPartition, object]:
    """What changes when a transaction begins or ends, but not while it grows."""
    return {key: state if state.open_from is None else state.open_from for key, state in states.items()}


class Moment:
    """The records of a query. All of them lie before `ends`, which each attempt may move."""

    def __init__(self) -> None:
        self.ends: Offsets = {}
        self.unsettled: set[int] = set()
        self._first_ends: Offsets = {}
        self._of_producers: dict[int, tuple[Offsets, Mapping[TopicPartition, ProducerState]]] = {}

    def attempt(
        self, before: Look, watermarks: Offsets, not_committing: Collection[int], after: Look
    ) -> None:
        """Settle producers. Both middle arguments were found between the two looks."""
        if not self._first_ends:
            self._first_ends = watermarks
            self.unsettled = {*before, *after}
        self.ends = watermarks
        for producer in list(self.unsettled):
            states = after.get(producer, {})
            is_steady = _boundaries(before.get(producer, {})) == _boundaries(states)
            if is_steady and (producer in not_committing or not may_be_half_committed(states)):
                self._of_producers[producer] = watermarks, states
                self.unsettled.remove(producer)

    def end_for(self, partition: TopicPartition, producer: int) -> int:
        """The offset from which the query ignores a producer's records."""
        watermarks, states = self._of_producers.get(producer, (self._first_ends, {}))
        open_from = states[partition].open_from if partition in states else None
        return watermarks[partition] if open_from is None else open_from


async def fix_moment(
    cluster: ClusterClient, partitions: Sequence[TopicPartition], wait: float
) -> tuple[Moment, list[str]]:
    """The moment, and warnings. Waits up to `wait` seconds for the transactions that are open at it."""
    moment = Moment()
    warnings = []
    if problem := await _settle(cluster, partitions, moment):
        warnings.append(f"the result may have only a part of a recent transaction: {problem}")
    now = asyncio.get_running_loop().time
    deadline = now() + wait
    while True:
        stable = await _ends(cluster, partitions, committed_only=True)
        held = {key: stable[key] for key in partitions if stable[key] < moment.ends[key]}
        if not held or now() >= deadline:
            break
        await asyncio.sleep(5 * _PAUSE)
    if held:
        hidden = sum(moment.ends[key] - held[key] for key in held)
        (topic, number) = min(held)
        others = f" and {len(held) - 1} more" if len(held) > 1 else ""
        warnings.append(
            f"an open transaction holds back the last {hidden:,} offsets of {topic}-{number}{others}: the "
            "result lacks any committed records among them, also parts of other transactions. "
            "Wait longer with --wait, or see `kraft transactions list --open`"
        )
        moment.ends = {**moment.ends, **held}
    return moment, warnings


async def _settle(cluster: ClusterClient, partitions: Sequence[TopicPartition], moment: Moment) -> str | None:
    """Make attempts until all producers are settled, or else return the obstacle."""
    now = asyncio.get_running_loop().time
    deadline = now() + PATIENCE
    while True:
        try:
            before = await _look(cluster, partitions)
            doubtful = [producer for producer, states in before.items() if may_be_half_committed(states)]
            watermarks, not_committing = await asyncio.gather(
                _ends(cluster, partitions, committed_only=False), _not_committing(cluster, doubtful)
            )
            moment.attempt(before, watermarks, not_committing, await _look(cluster, partitions))
        except (KafkaError, *CONNECTION_FAILURES) as error:
            problem = f"a leader does not list its producers: {error}"
            if isinstance(error, KafkaError) and error.code in _LASTING_ERRORS:
                break
            await cluster.refresh({key.topic for key in partitions})
        else:
            if not moment.unsettled:
                return None
            problem = (
                f"producer {min(moment.unsettled)} was committing at every check, "
                "or you lack DESCRIBE on its transactional id"
            )
        if now() >= deadline:
            break
        await asyncio.sleep(_PAUSE)
    if not moment.ends:
        moment.attempt({}, await _ends(cluster, partitions, committed_only=False), (), {})
    return problem


async def _ends(
    cluster: ClusterClient, partitions: Sequence[TopicPartition], *, committed_only: bool
) -> Offsets:
    async with asyncio.timeout(PATIENCE):
        found = await OffsetLookup(cluster, PATIENCE, committed_only=committed_only).by_time(
            partitions, LATEST
        )
    return {key: result.offset for key, result in found.items()}


async def _look(cluster: ClusterClient, partitions: Sequence[TopicPartition]) -> Look:
    led: defaultdict[int, defaultdict[str, list[int]]] = defaultdict(lambda: defaultdict(list))
    for name, number in partitions:
        if (leader := cluster.known_leader(name, number)) is None:
            raise KafkaError(ErrorCode.LEADER_NOT_AVAILABLE)
        led[leader.node_id][name].append(number)
    look: defaultdict[int, dict[TopicPartition, ProducerState]] = defaultdict(dict)

    async def ask(broker: int) -> None:
        topics = [DescribeProducersRequest.TopicRequest(*entry) for entry in led[broker].items()]
        response = await cluster.call(broker, ApiKey.DESCRIBE_PRODUCERS, DescribeProducersRequest(topics))
        for topic in response.topics:
            for partition in topic.partitions:
                if partition.error_code:
                    raise KafkaError(ErrorCode.of(partition.error_code))
                key = TopicPartition(topic.name, partition.partition_index)
                for producer in partition.active_producers:
                    start = producer.current_txn_start_offset
                    has_marker = producer.coordinator_epoch >= 0
                    if start >= 0 or has_marker:
                        look[producer.producer_id][key] = ProducerState(
                            producer.producer_epoch, producer.last_sequence, start if start >= 0 else None
                        )

    await asyncio.gather(*map(ask, led))
    return look


async def _not_committing(cluster: ClusterClient, producers: list[int]) -> set[int]:
    """Those of the producers for which a coordinator confirms that it is writing no commit markers."""
    confirmed: set[int] = set()

    async def ask(broker: int) -> None:
        with suppress(KafkaError, *CONNECTION_FAILURES):
            response = await cluster.call(
                broker, ApiKey.LIST_TRANSACTIONS, ListTransactionsRequest([], producers)
            )
            listed = response.transaction_states
            confirmed.update(
                entry.producer_id for entry in listed if entry.transaction_state != "PrepareCommit"
            )

    if producers:
        await asyncio.gather(*map(ask, list(cluster.brokers)))
    return confirmed


class MomentReader(TopicReader):
    """Reads only the records of a moment. `on_read` gets a partition and the offset reached in it."""

    def __init__(
        self,
        cluster: ClusterClient,
        topic: CachedTopic,
        decoder: RowDecoder,
        moment: Moment,
        on_read: Callable[[TopicPartition, int], None],
    ) -> None:
        super().__init__(cluster, topic.name, topic.topic_id, decoder)
        self._moment = moment
        self._on_read = on_read

    async def add(self, draft: Draft, settings: TableSettings, partition: int, records: LazyRecords) -> None:
        """See `TopicReader`."""
        key = TopicPartition(self._topic, partition)
        start = 0

        def is_visible(span: Span) -> bool:
            header = span[0].header
            return header.base_offset < self._moment.end_for(key, header.producer_id)

        for are_visible, spans in groupby(records.spans(), is_visible):
            stop = start + sum(len(wanted) for _, wanted in spans)
            if are_visible:
                await super().add(draft, settings, partition, records.part(start, stop))
            start = stop
        if len(records):
            self._on_read(key, records.offset(-1) + 1)
