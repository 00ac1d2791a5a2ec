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
from collections.abc import Callable, Mapping, Sequence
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
from kraft.client.consuming.offset_lookup import TopicPartition
from kraft.iceberg.draft import Draft
from kraft.iceberg.reading import PATIENCE, TopicReader
from kraft.iceberg.rows import RowDecoder
from kraft.sdk.arrow.raw_columns import Span
from kraft.sdk.reading.open_transactions import describe_held, held_back, latest_offsets, require_stable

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


def _has_open_transaction(states: Mapping[TopicPartition, ProducerState]) -> bool:
    return any(state.open_from is not None for state in states.values())


def _boundaries(states: Mapping[TopicPartition, ProducerState]) -> dict[TopicPartition, object]:
    """What changes when a transaction begins or ends, but not while it grows."""
    return {key: state if state.open_from is None else state.open_from for key, state in states.items()}


class Moment:
    """The records of a query. All of them lie before `ends`, which each attempt may move."""

    def __init__(self) -> None:
        self.ends: Offsets = {}
        self.unsettled: set[int] = set()
        self.doubt: str | None = None
        """The reason why the moment may split a transaction."""
        self._first_ends: Offsets = {}
        self._of_producers: dict[int, tuple[Offsets, Mapping[TopicPartition, ProducerState]]] = {}

    def attempt(
        self, before: Look, watermarks: Offsets, is_committing: Mapping[int, bool], after: Look
    ) -> None:
        """Settle producers. Both middle arguments were found between the two looks."""
        if not self._first_ends:
            self._first_ends = watermarks
            self.unsettled = {*before, *after}
        self.ends = watermarks
        for producer in list(self.unsettled):
            states = after.get(producer, {})
            is_steady = _boundaries(before.get(producer, {})) == _boundaries(states)
            # A commit is acknowledged before its first marker, so only the coordinator may know of it.
            may_be_committing = is_committing.get(producer, may_be_half_committed(states))
            if is_steady and not may_be_committing:
                self._of_producers[producer] = watermarks, states
                self.unsettled.remove(producer)

    def end_for(self, partition: TopicPartition, producer: int) -> int:
        """The offset from which the query ignores a producer's records."""
        watermarks, states = self._of_producers.get(producer, (self._first_ends, {}))
        open_from = states[partition].open_from if partition in states else None
        return watermarks[partition] if open_from is None else open_from


async def fix_moment(
    cluster: ClusterClient, partitions: Sequence[TopicPartition], wait: float, *, stable_only: bool
) -> tuple[Moment, list[str]]:
    """The moment, and warnings. Raises OpenTransactionError if a transaction is open after `wait` seconds.

    With `stable_only`, the moment ends at once before each partition's first open transaction.
    """
    moment = Moment()
    deadline = asyncio.get_running_loop().time() + (0 if stable_only else wait)
    moment.doubt = await _settle(cluster, partitions, moment, deadline)
    if not stable_only:
        await require_stable(cluster, moment.ends, deadline)
        return moment, []
    if not (held := await held_back(cluster, moment.ends)):
        return moment, []
    moment.ends = {**moment.ends, **held}
    obstacle = await describe_held(cluster, held)
    return moment, [f"{obstacle}, so the result may have only a part of another transaction"]


async def _settle(
    cluster: ClusterClient, partitions: Sequence[TopicPartition], moment: Moment, deadline: float
) -> str | None:
    """Make attempts until all producers are settled, or else return the obstacle."""
    now = asyncio.get_running_loop().time
    deadline = max(deadline, now() + PATIENCE)
    while True:
        try:
            before = await _look(cluster, partitions)
            doubtful = [producer for producer, states in before.items() if _has_open_transaction(states)]
            watermarks, is_committing = await asyncio.gather(
                latest_offsets(cluster, partitions, stable=False), _are_committing(cluster, doubtful)
            )
            moment.attempt(before, watermarks, is_committing, await _look(cluster, partitions))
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
        moment.attempt({}, await latest_offsets(cluster, partitions, stable=False), {}, {})
    return problem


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


async def _are_committing(cluster: ClusterClient, producers: list[int]) -> dict[int, bool]:
    """Whether each producer's coordinator is writing commit markers. Lacks the producers that none lists."""
    is_committing: dict[int, bool] = {}

    async def ask(broker: int) -> None:
        with suppress(KafkaError, *CONNECTION_FAILURES):
            response = await cluster.call(
                broker, ApiKey.LIST_TRANSACTIONS, ListTransactionsRequest([], producers)
            )
            for entry in response.transaction_states:
                is_committing[entry.producer_id] = entry.transaction_state == "PrepareCommit"

    if producers:
        await asyncio.gather(*map(ask, list(cluster.brokers)))
    return is_committing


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
